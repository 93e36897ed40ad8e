package dev.tuplet;

import com.google.protobuf.TextFormat;
import dev.tuplet.v1.Change;
import dev.tuplet.v1.CommitRequest;
import dev.tuplet.v1.CommitResponse;
import dev.tuplet.v1.DefineRequest;
import dev.tuplet.v1.ListDefinitionsRequest;
import java.lang.System.Logger.Level;
import java.time.Duration;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.function.Consumer;

/** The methods of a {@link Space} that define tags, change records, and read pages. */
public abstract sealed class Grid extends Reads permits Space {
  Grid() {}

  /**
   * Commits one change of a transaction, and returns the sum of an increment, or else true. Empty
   * if no tuple matches.
   */
  abstract Optional<Object> edit(Duration wait, Consumer<Transaction> change);

  /** Returns the name of the space. */
  public abstract String name();

  /**
   * Gives a tag named fields, a key, an order or limits. Call it at each start. Fails with {@code
   * DEFINITION_INVALID} if existing tuples contradict the definition.
   *
   * <p>To change a definition, pass a higher version. With the same version, the call fails with
   * {@code DEFINITION_DIFFERS}. With a lower one, it changes nothing, and logs a warning.
   */
  public void define(Definition definition) {
    // The servers compare the names themselves if the definition has any.
    if (definition.encoded.getFieldsCount() == 0) definition.types().forEach(names()::check);
    var answer = call(DefineRequest.newBuilder().setDefinition(definition.encoded)).getDefine();
    names().learn(answer.hasNewer() ? answer.getNewer() : definition.encoded);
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
   * Sets the tuple of a unique key. The old one's lease, delay and failures continue. Fails with
   * {@code JOB_HAS_STEPS} if a step has run with the old fields, and with {@code TUPLE_BUSY} if it
   * stays claimed for 5 s.
   *
   * <p>A {@link Write} with a delay, which can be zero, debounces a job. It never waits: the record
   * changes at once, and the job starts over after the delay. A run that has begun finishes first,
   * with the old tuple. If a handler puts its own job after a cancel, the next run is cancelled
   * too, and the call fails with {@code JOB_CANCELLED}.
   */
  public void put(Record tuple) {
    var space = (Space) this;
    var write = space.checked(tuple);
    var steps = Scopes.HANDLER.get();
    boolean mayBeOwnJob = steps != null && write.delay() != null;
    if (Origins.mustReadFirst(space, write.tuple())) space.transact(tx -> tx.put(tuple));
    else {
      var put = write.encodePut(record -> Origins.encodeAlone(space, record));
      long id = commit(Change.newBuilder().setPut(put)).getWritten().getTupleId();
      mayBeOwnJob = mayBeOwnJob && steps.claim.id() == id;
    }
    if (mayBeOwnJob) steps.claim.keepCancel();
  }

  /**
   * Removes the tuple with a unique key, and returns 1, or 0 if there was none. The tag is the
   * class of a record, or a first field. Waits like {@link #put}.
   */
  public long delete(Object tag, Object key) {
    return commit(Transaction.deleting(tag, key)).getDeleted() ? 1 : 0;
  }

  /**
   * Atomically sets fields of the one match, and returns false if there is none. Its other fields
   * stay, and a job keeps its state. Fields, template and wait are as in {@link #increment}.
   *
   * <p>Fails with {@code UPDATE_AMBIGUOUS} if several tuples match or the record has a lease, and
   * with {@code JOB_HAS_STEPS} if a step has run with the old fields: see {@link UpdateOptions}.
   * Fails with {@code ROUTE_CHANGES} if the key would change.
   *
   * <p>Fails with {@code FIELD_MISMATCH} if the record would reject the result. If its constructor
   * has code, the call reads the tuple for that.
   */
  public boolean update(Template<?> template, Map<String, ?> values) {
    return update(template, values, UpdateOptions.defaults());
  }

  /** Like {@link #update(Template, Map)}, for a record with a lease or a job with steps. */
  public boolean update(Template<?> template, Map<String, ?> values, UpdateOptions options) {
    return edit(Duration.ZERO, tx -> tx.update(template, values, options)).isPresent();
  }

  /** Like {@link #update(Template, Map)}, for one field. */
  public boolean update(Template<?> template, String field, Object value) {
    return update(template, Collections.singletonMap(field, value));
  }

  /**
   * Adds to a number in a match, and returns the sum, or nothing if no tuple matches. The field is
   * a component or a position. The template needs plain values for its tag and its key. Waits like
   * {@link #put}, and checks the result like {@link #update(Template, Map)}.
   */
  public Optional<Number> increment(Template<?> template, String field, Number delta) {
    return edit(Duration.ZERO, tx -> tx.increment(template, field, delta)).map(Number.class::cast);
  }

  /**
   * Returns up to {@code limit} matches, as many as fit into 3.25 MiB, and a cursor, which never
   * expires. Pass null for the first page, and then the last cursor with the same query.
   */
  public <T extends Record> Page<T> readPage(
      Template<T> template, int limit, String cursor, State... states) {
    var request = limitedTo(limit).setPageToken(cursor == null ? "" : cursor);
    var answer = find(template, request, states);
    var next = answer.getNextPageToken().isEmpty() ? null : answer.getNextPageToken();
    return new Page<>(decode(template, answer), next);
  }

  private CommitResponse commit(Change.Builder change) {
    var request = CommitRequest.newBuilder();
    request.getTransactionBuilder().addChanges(change);
    return call(request).getCommit();
  }
}
