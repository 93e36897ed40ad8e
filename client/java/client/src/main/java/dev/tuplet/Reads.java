package dev.tuplet;

import com.google.protobuf.Message;
import dev.tuplet.v1.AggregateKind;
import dev.tuplet.v1.AggregateRequest;
import dev.tuplet.v1.CountRequest;
import dev.tuplet.v1.GetRequest;
import dev.tuplet.v1.ReadRequest;
import dev.tuplet.v1.ReadResponse;
import dev.tuplet.v1.Reply;
import dev.tuplet.v1.StoredTuple;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.Optional;

/**
 * The reads that a {@link Space} and a {@link Transaction} have in common. They find tuples in all
 * states but handed. On a space, pass states to narrow the search.
 *
 * <p>In a list, a tuple that does not fit its record throws {@code FIELD_MISMATCH} when you get
 * this element. {@link TupletException#condition} then has the tuple.
 */
public abstract sealed class Reads permits Grid, Transaction {
  /** A response holds up to this many tuples. A higher limit asks for all matches, or an error. */
  static final int LIMIT_MAX = 1_000;

  Reads() {}

  abstract Reply call(Message.Builder request);

  abstract Names names();

  /** Gets each tuple that a read returns. The record can be a {@link Misfit}. */
  <T extends Record> T noted(T record, dev.tuplet.v1.Tuple tuple, boolean isTaken) {
    return record;
  }

  /** Returns a match without removing it, or nothing. Does not wait. */
  public <T extends Record> Optional<T> readIfExists(Template<T> template) {
    return readMany(template, 1).stream().findFirst();
  }

  /** Returns the tuple with a unique key. For a key of several fields, pass a list of values. */
  public <T extends Record> Optional<T> get(Class<T> type, Object key) {
    return getMany(type, Collections.singletonList(key)).get(0);
  }

  /** Like {@link #get(Class, Object)}, without a class of your own. */
  public Optional<Tuple> get(Object tag, Object key) {
    return getMany(tag, Collections.singletonList(key)).get(0);
  }

  /** Like {@link #get(Class, Object)}, but reads up to 1,000 keys atomically. */
  public <T extends Record> List<Optional<T>> getMany(Class<T> type, List<?> keys) {
    return getMany(type, type, keys);
  }

  /** Like {@link #getMany(Class, List)}, without a class of your own. */
  public List<Optional<Tuple>> getMany(Object tag, List<?> keys) {
    return getMany(tag, Tuple.class, keys);
  }

  /**
   * Returns all matches. Fails with {@code REQUEST_TOO_LARGE} beyond 1,000 tuples or 3.25 MiB: use
   * {@link Space#readPage} for those.
   */
  public <T extends Record> List<T> readMany(Template<T> template, State... states) {
    var all = ReadRequest.newBuilder().setLimit(LIMIT_MAX + 1);
    return decode(template, find(template, all, states));
  }

  /** Returns only the first {@code limit} matches, 1 to 1,000. */
  public <T extends Record> List<T> readMany(Template<T> template, int limit, State... states) {
    return decode(template, find(template, limitedTo(limit), states));
  }

  /** Returns the number of matches. */
  public long count(Template<?> template, State... states) {
    var request = CountRequest.newBuilder().setTemplate(template.encoded);
    return call(template.named, request.addAllStates(Space.encode(states))).getCount().getCount();
  }

  /**
   * Adds up the numbers in a field of all matches. Returns a Long if they are whole and their sum
   * fits, and otherwise a Double. Fields are named as in {@link Template#orderBy}.
   */
  public Number sum(Template<?> template, String field, State... states) {
    return (Number) aggregate(AggregateKind.AGGREGATE_KIND_SUM, template, field, states).get();
  }

  /** Like {@link #sum}, for the lowest non-null value, typed as in {@link Tuple#fields}. */
  public Optional<Object> min(Template<?> template, String field, State... states) {
    return aggregate(AggregateKind.AGGREGATE_KIND_MIN, template, field, states);
  }

  /** Like {@link #min}, for the highest value. */
  public Optional<Object> max(Template<?> template, String field, State... states) {
    return aggregate(AggregateKind.AGGREGATE_KIND_MAX, template, field, states);
  }

  static ReadRequest.Builder limitedTo(int limit) {
    checkLimits(0, limit);
    return ReadRequest.newBuilder().setLimit(limit);
  }

  static void checkLimits(int min, int limit) {
    if (limit < 1 || limit > LIMIT_MAX)
      throw new IllegalArgumentException("limit must be 1 to 1,000, got " + limit);
    if (min < 0 || min > limit)
      throw new IllegalArgumentException("min must be 0 to " + limit + ", got " + min);
  }

  ReadResponse find(Template<?> template, ReadRequest.Builder request, State... states) {
    request.setTemplate(template.encoded).addAllStates(Space.encode(states));
    if (template.order != null) request.setOrder(template.order);
    return call(template.named, request).getRead();
  }

  /** Checks the names after the read, when they cannot be older than its tuples. */
  private Reply call(Class<?> type, Message.Builder read) {
    var reply = call(read);
    names().check(type);
    return reply;
  }

  <T extends Record> List<T> decode(Template<T> template, ReadResponse answer) {
    return Misfit.listing(decodeEach(template, answer.getFoundList(), false));
  }

  <T extends Record> List<T> decodeEach(
      Template<T> template, List<StoredTuple> found, boolean areTaken) {
    return found.stream()
        .map(each -> noted(Misfit.decode(template, each.getTuple()), each.getTuple(), areTaken))
        .toList();
  }

  private <T extends Record> List<Optional<T>> getMany(Object tag, Class<T> type, List<?> keys) {
    if (keys.isEmpty()) return List.of();
    var request = GetRequest.newBuilder().setTag(Values.encodeTag(tag));
    for (var key : keys) request.addKeys(Values.encode(FieldTypes.checkedKey(key)));
    var answer = call(type, request).getGet();
    var all = new ArrayList<>(decodeEach(Template.of(type), answer.getFoundList(), false));
    for (int at : answer.getMissingList()) all.add(at, null);
    return Misfit.listing(all, Optional::ofNullable);
  }

  private Optional<Object> aggregate(
      AggregateKind kind, Template<?> template, String field, State... states) {
    var type = FieldTypes.at(template.type, template.path(field));
    if (kind == AggregateKind.AGGREGATE_KIND_SUM) FieldTypes.checkNumber(field, type);
    else FieldTypes.checkSortable(field, type);
    var request = AggregateRequest.newBuilder().setKind(kind).setTemplate(template.encoded);
    request.setField(template.path(field)).addAllStates(Space.encode(states));
    return Optional.ofNullable(
        Values.decode(call(template.named, request).getAggregate().getValue()));
  }
}
