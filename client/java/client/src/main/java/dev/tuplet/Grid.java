package dev.tuplet;

import com.google.protobuf.Message;
import com.google.protobuf.TextFormat;
import dev.tuplet.v1.AggregateKind;
import dev.tuplet.v1.AggregateRequest;
import dev.tuplet.v1.DefineRequest;
import dev.tuplet.v1.DeleteRequest;
import dev.tuplet.v1.GetRequest;
import dev.tuplet.v1.ListDefinitionsRequest;
import dev.tuplet.v1.PutRequest;
import dev.tuplet.v1.ReadManyRequest;
import dev.tuplet.v1.Reply;
import java.lang.System.Logger.Level;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.Optional;

/** The methods of a {@link Space} that define tags, use their keys, and query many tuples. */
public abstract sealed class Grid permits Space {
  Grid() {}

  /** Returns the name of the space. */
  public abstract String name();

  abstract Reply call(Message.Builder request);

  /**
   * Gives a tag a key, an order or limits. Call it at each start. Fails with {@code
   * DEFINITION_INVALID} if existing tuples contradict the definition.
   *
   * <p>To change a definition, pass a higher version. With the same version, the call fails with
   * {@code DEFINITION_DIFFERS}. With a lower one, it changes nothing, and logs a warning.
   */
  public void define(Definition definition) {
    var answer = call(DefineRequest.newBuilder().setDefinition(definition.encoded)).getDefine();
    if (!answer.hasNewer()) return;
    var text = "space %s keeps its newer definition {%s}; to replace it, pass version %d";
    var kept = TextFormat.printer().shortDebugString(answer.getNewer());
    Sender.LOG.log(Level.WARNING, text.formatted(name(), kept, answer.getNewer().getVersion() + 1));
  }

  /** Returns the definitions of the space, sorted by tag: see docs/reference/api.md. */
  public List<dev.tuplet.v1.Definition> definitions() {
    return call(ListDefinitionsRequest.newBuilder()).getListDefinitions().getDefinitionsList();
  }

  /**
   * Writes a tuple, or a {@link Write} with a lease, in place of the one with the same unique key.
   * Returns its revision. If a worker or a transaction has the old tuple for 5 s, fails with {@code
   * TUPLE_BUSY}.
   */
  public long put(Record tuple) {
    return call(putting(tuple)).getPut().getWritten().getRevision();
  }

  /**
   * Like {@link #put(Record)}, but fails with {@code REVISION_CHANGED} unless the present tuple has
   * this revision. 0: unless the key has no tuple.
   */
  public long put(Record tuple, long ifRevision) {
    return call(putting(tuple).setIfRevision(ifRevision)).getPut().getWritten().getRevision();
  }

  /**
   * Returns the tuple with a unique key, also if it is claimed, delayed or dead. For a key of
   * several fields, pass a list of their values.
   */
  public <T extends Record> Optional<T> get(Class<T> type, Object key) {
    return getWithRevision(type, key).tuple();
  }

  /** Like {@link #get(Class, Object)}, without a class of your own. */
  public Optional<Tuple> get(Object tag, Object key) {
    return getWithRevision(tag, key).tuple();
  }

  /** Like {@link #get(Class, Object)}, with the revision for {@link #put(Record, long)}. */
  public <T extends Record> Stored<T> getWithRevision(Class<T> type, Object key) {
    return find(type, type, Collections.singletonList(key)).get(0);
  }

  /** Like {@link #getWithRevision(Class, Object)}, without a class of your own. */
  public Stored<Tuple> getWithRevision(Object tag, Object key) {
    return find(tag, Tuple.class, Collections.singletonList(key)).get(0);
  }

  /** Like {@link #get(Class, Object)}, for each of up to 1,000 keys at the same moment. */
  public <T extends Record> List<Optional<T>> getMany(Class<T> type, List<?> keys) {
    return find(type, type, keys).stream().map(Stored::tuple).toList();
  }

  /** Like {@link #getMany(Class, List)}, without a class of your own. */
  public List<Optional<Tuple>> getMany(Object tag, List<?> keys) {
    return find(tag, Tuple.class, keys).stream().map(Stored::tuple).toList();
  }

  /**
   * Removes the tuple with a unique key, and returns whether there was one. The tag is the class of
   * a record, or a first field. Waits like {@link #put(Record)}.
   */
  public boolean delete(Object tag, Object key) {
    return call(deleting(tag, key)).getDelete().getFound();
  }

  /** Like {@link #delete(Object, Object)}, with the condition of {@link #put(Record, long)}. */
  public boolean delete(Object tag, Object key, long ifRevision) {
    return call(deleting(tag, key).setIfRevision(ifRevision)).getDelete().getFound();
  }

  /**
   * Returns all matches in these states. Default: ready and claimed. Fails with {@code
   * REQUEST_TOO_LARGE} beyond 1,000 tuples or 3.5 MiB: use {@link #readPage} for those.
   */
  public <T extends Record> List<T> readMany(Template<T> template, State... states) {
    return read(template, ReadManyRequest.newBuilder(), states).tuples();
  }

  /** Returns only the first {@code limit} matches, 1 to 1,000. */
  public <T extends Record> List<T> readMany(Template<T> template, int limit, State... states) {
    return read(template, limitedTo(limit), states).tuples();
  }

  /**
   * Returns up to {@code limit} matches, as many as fit into 3.5 MiB, and a cursor, which never
   * expires. Pass null for the first page, and then the last cursor with the same query.
   */
  public <T extends Record> Page<T> readPage(
      Template<T> template, int limit, String cursor, State... states) {
    var request = limitedTo(limit);
    return read(template, request.setCursor(cursor == null ? "" : cursor), states);
  }

  /**
   * Adds up the numbers in a field of the tuples that {@link Space#count} would count. Returns a
   * Long if they are whole and their sum fits, and otherwise a Double. Fields are named as in
   * {@link Template#orderBy}.
   */
  public Number sum(Template<?> template, String field, State... states) {
    return (Number) aggregate(AggregateKind.AGGREGATE_KIND_SUM, template, field, states).get();
  }

  /** Like {@link #sum}, for the lowest value other than null, as in {@link Tuple#fields}. */
  public Optional<Object> min(Template<?> template, String field, State... states) {
    return aggregate(AggregateKind.AGGREGATE_KIND_MIN, template, field, states);
  }

  /** Like {@link #min}, for the highest value. */
  public Optional<Object> max(Template<?> template, String field, State... states) {
    return aggregate(AggregateKind.AGGREGATE_KIND_MAX, template, field, states);
  }

  private static PutRequest.Builder putting(Record tuple) {
    var item = Write.of(tuple).encode();
    if (item.hasDelay()) throw new IllegalArgumentException("put cannot delay a tuple; use write");
    var request = PutRequest.newBuilder().setTuple(item.getTuple());
    return item.hasLease() ? request.setLease(item.getLease()) : request;
  }

  private static DeleteRequest.Builder deleting(Object tag, Object key) {
    return DeleteRequest.newBuilder().setTag(Values.encodeTag(tag)).setKey(Values.encode(key));
  }

  private <T extends Record> List<Stored<T>> find(Object tag, Class<T> type, List<?> keys) {
    if (keys.isEmpty()) return List.of();
    var request = GetRequest.newBuilder().setTag(Values.encodeTag(tag));
    var answer = call(request.addAllKeys(Values.encodeAll(keys))).getGet();
    var all = new ArrayList<Stored<T>>();
    for (var found : answer.getFoundList()) {
      var tuple = Values.decodeTuple(found.getTuple(), type);
      all.add(new Stored<>(Optional.of(tuple), found.getRevision()));
    }
    for (int at : answer.getMissingList()) all.add(at, new Stored<>(Optional.empty(), 0));
    return all;
  }

  private static ReadManyRequest.Builder limitedTo(int limit) {
    // To the server, 0 means no limit.
    if (limit < 1) throw new IllegalArgumentException("limit must be 1 to 1,000, got " + limit);
    return ReadManyRequest.newBuilder().setMax(limit);
  }

  private <T extends Record> Page<T> read(
      Template<T> template, ReadManyRequest.Builder request, State... states) {
    request.setTemplate(template.encoded).addAllStates(Space.encode(states));
    if (template.order != null) request.setOrder(template.order);
    var answer = call(request.setWait(Values.duration(Duration.ZERO))).getReadMany();
    var tuples = answer.getFoundList().stream().map(found -> template.decode(found.getTuple()));
    return new Page<>(tuples.toList(), answer.getCursor().isEmpty() ? null : answer.getCursor());
  }

  private Optional<Object> aggregate(
      AggregateKind kind, Template<?> template, String field, State... states) {
    var request = AggregateRequest.newBuilder().setKind(kind).setTemplate(template.encoded);
    request.setField(template.path(field)).addAllStates(Space.encode(states));
    return Optional.ofNullable(Values.decode(call(request).getAggregate().getValue()));
  }
}
