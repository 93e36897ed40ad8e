package dev.tuplet;

import com.google.protobuf.ByteString;
import com.google.protobuf.Message;
import dev.tuplet.v1.Change;
import dev.tuplet.v1.Delete;
import dev.tuplet.v1.Increment;
import dev.tuplet.v1.Reply;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Optional;

/**
 * One run of the function of {@link Space#transact}. Its reads see its earlier changes. Changes are
 * only collected, and take effect at the commit. Use it only in the thread of that function.
 *
 * <p>To wait, or after a conflict, a method throws an Error, which {@code catch (Exception e)} does
 * not catch. If you catch it anyway, the run is still discarded. Such a run can see inconsistent
 * reads, but its result or exception never reaches the caller.
 */
public final class Transaction extends Reads {
  /** Leaves the function of a run that is discarded. */
  static final class Discarded extends Error {
    private static final long serialVersionUID = 1;

    /** Null if the run waits. */
    final TupletException conflict;

    /** The template of a read or take that waits, or null. */
    final transient Template<?> missing;

    Discarded(TupletException conflict, Template<?> missing) {
      super("the transaction runs again; do not catch this", null, false, false);
      this.conflict = conflict;
      this.missing = missing;
    }
  }

  final dev.tuplet.v1.Transaction.Builder encoded;
  final List<ByteString> checks = new ArrayList<>();

  /** The claims of {@link #complete}. */
  final List<Claim<?>> claims = new ArrayList<>();

  /** Once it is set, the run is discarded, even if its function catches the error. */
  Discarded discarded;

  /** Null after the function has ended. */
  volatile Thread thread = Thread.currentThread();

  private final Space space;

  /** For each change, the template or the tuple that is its condition, or null. */
  private final List<Object> conditions = new ArrayList<>();

  Transaction(Space space, long id, int conflicts) {
    this.space = space;
    encoded = dev.tuplet.v1.Transaction.newBuilder().setId(id).setConflicts(conflicts);
  }

  /** Returns a match without removing it. Without one, waits like {@link #retry}. */
  public <T extends Record> T read(Template<T> template) {
    return readIfExists(template).orElseThrow(() -> discard(null, template));
  }

  /** Returns a match, and removes it at the commit. Without one, waits like {@link #retry}. */
  public <T extends Record> T take(Template<T> template) {
    return takeMany(template, 1, 1).get(0);
  }

  /** Like {@link #take}, but returns nothing instead of waiting. */
  public <T extends Record> Optional<T> takeIfExists(Template<T> template) {
    return takeMany(template, 0, 1).stream().findFirst();
  }

  /** Takes up to {@code limit} matches. Waits like {@link #retry} until there are {@code min}. */
  public <T extends Record> List<T> takeMany(Template<T> template, int min, int limit) {
    if (min < 0 || min > limit)
      throw new IllegalArgumentException("min must be 0 to " + limit + ", got " + min);
    var tuples = new ArrayList<T>();
    // An answer can end early, because of its size or a preferred alternative.
    do {
      var answer = find(template, limitedTo(limit - tuples.size()).setForTake(true));
      if (answer.getFoundCount() > 0) add(Change.newBuilder().setTake(answer.getCheck()), null);
      else if (min > 0) throw discard(null, template);
      tuples.addAll(decode(template, answer));
    } while (tuples.size() < min);
    return tuples;
  }

  /**
   * Discards this run, and runs the function again when something that it has read changes. In a
   * worker, the job waits without its worker, and its handler later runs again from the start.
   *
   * @return never. The type allows {@code tx.get(type, key).orElseGet(tx::retry)}
   */
  public <V> V retry() {
    checkOpen();
    if (!checks.isEmpty()) throw discard(null, null);
    throw TupletException.invalid(
        "the transaction has read nothing, so it would wait forever", "Read first.");
  }

  /**
   * Adds a tuple, or a {@link Write}. If another one has its unique key, the transaction fails with
   * {@code KEY_EXISTS}.
   */
  public void write(Record tuple) {
    add(Change.newBuilder().setWrite(Write.of(tuple).encode()), tuple);
  }

  /** Calls {@link #write} for each tuple. If one is invalid, adds none. */
  public void writeMany(List<? extends Record> tuples) {
    var items = tuples.stream().map(tuple -> Write.of(tuple).encode()).toList();
    for (int at = 0; at < items.size(); at++)
      add(Change.newBuilder().setWrite(items.get(at)), tuples.get(at));
  }

  /** See {@link Space#put}. */
  public void put(Record tuple) {
    add(putting(tuple), null);
  }

  /** See {@link Space#delete}. */
  public void delete(Object tag, Object key) {
    add(deleting(tag, key), null);
  }

  /**
   * Adds to a number in a match. It reads nothing, so it causes no conflict. If no tuple matches at
   * the commit, the transaction fails with {@code CONDITION_FAILED}.
   *
   * <pre>{@code
   * tx.increment(books.where("left", Match.atLeast(1)), "left", -1);
   * }</pre>
   */
  public void increment(Template<?> template, String field, Number delta) {
    add(incrementing(template, field, delta), template);
  }

  /**
   * Completes a claim of this space at the commit, such as a claim on a resource for slow work. Its
   * tuple is removed, unless the transaction changes it.
   */
  public void complete(Claim<?> claim) {
    claim.check();
    add(Change.newBuilder().setComplete(claim.version), null);
    claims.add(claim);
  }

  static Change.Builder putting(Record tuple) {
    return Change.newBuilder().setPut(Write.of(tuple).encodePut());
  }

  static Change.Builder deleting(Object tag, Object key) {
    var delete = Delete.newBuilder().setTag(Values.encodeTag(tag)).setKey(Values.encode(key));
    return Change.newBuilder().setDelete(delete);
  }

  static Change.Builder incrementing(Template<?> template, String field, Number delta) {
    if (field.contains("."))
      throw new IllegalArgumentException("cannot increment the nested field " + field);
    var increment = Increment.newBuilder().setTemplate(template.unsorted());
    increment.setFieldIndex(Integer.parseInt(template.path(field))).setDelta(Values.encode(delta));
    return Change.newBuilder().setIncrement(increment);
  }

  /** After the function: puts the end or the step of a claim before the other changes. */
  void prepend(Change.Builder change) {
    checkOpen();
    encoded.addChanges(0, change);
    conditions.add(0, null);
  }

  /** Adds to the error of a change what the program has passed for it. */
  TupletException explain(TupletException error) {
    boolean isKnown = error.change >= 0 && error.change < conditions.size();
    return isKnown ? error.about(conditions.get(error.change)) : error;
  }

  @Override
  Reply call(Message.Builder request) {
    checkOpen();
    Space.checkInterrupt();
    var field = request.getDescriptorForType().findFieldByName("transaction");
    request.setField(field, encoded.build());
    try {
      var reply = Sender.join(space.send(request, Duration.ZERO, space.sender.timeout));
      checks.add(checkOf(reply));
      return reply;
    } catch (TupletException error) {
      if (TupletException.has(error, "CONFLICT")) throw discard(error, null);
      throw explain(error);
    }
  }

  private static ByteString checkOf(Reply reply) {
    if (reply.hasGet()) return reply.getGet().getCheck();
    if (reply.hasCount()) return reply.getCount().getCheck();
    return reply.hasAggregate() ? reply.getAggregate().getCheck() : reply.getRead().getCheck();
  }

  private void add(Change.Builder change, Object condition) {
    checkOpen();
    encoded.addChanges(change);
    conditions.add(condition);
  }

  private Discarded discard(TupletException conflict, Template<?> missing) {
    discarded = new Discarded(conflict, missing);
    return discarded;
  }

  private void checkOpen() {
    if (thread != Thread.currentThread())
      throw TupletException.invalid(
          "the transaction has ended, or belongs to another thread",
          "Use it only inside its function, on the same thread.");
    if (discarded != null) throw discarded;
  }
}
