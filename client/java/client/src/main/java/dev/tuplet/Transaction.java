package dev.tuplet;

import com.google.protobuf.ByteString;
import com.google.protobuf.Message;
import dev.tuplet.v1.Change;
import dev.tuplet.v1.Delete;
import dev.tuplet.v1.FlushRequest;
import dev.tuplet.v1.Increment;
import dev.tuplet.v1.JobCancellation;
import dev.tuplet.v1.ReadRequest;
import dev.tuplet.v1.Reply;
import dev.tuplet.v1.Value;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collection;
import java.util.Collections;
import java.util.HashSet;
import java.util.IdentityHashMap;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.function.Function;

/**
 * One run of the function of {@link Space#transact}. Its reads see its earlier changes. Changes are
 * only collected, and take effect at the commit. Use it only in the thread of that function.
 *
 * <p>To wait, or after a conflict, a method throws an Error, which {@code catch (Exception e)} does
 * not catch. So do all later calls. If you catch it anyway, the run is still discarded. A run that
 * reads several partitions can see inconsistent data, but its result or exception then never
 * reaches the caller.
 *
 * <p>Changes return {@code Void}, so that one can be the whole function of {@link
 * Claim#complete(Claim.Completion)}.
 */
public final class Transaction extends Reads {
  /** Leaves the function of a run that is discarded. */
  static final class Discarded extends Error {
    private static final long serialVersionUID = 1;

    /** Null if the run waits. */
    final TupletException conflict;

    /** The template of a read, a take or an increment that waits, or null. */
    final transient Object missing;

    /** Its place in a wait queue. If that is empty, it waits until one of its checks fails. */
    final ByteString place;

    Discarded(TupletException conflict) {
      this(conflict, null, ByteString.EMPTY);
    }

    Discarded(TupletException conflict, Object missing, ByteString place) {
      super(
          "RUN_DISCARDED: this run of the transaction is discarded; do not catch this",
          null,
          false,
          false);
      this.conflict = conflict;
      this.missing = missing;
      this.place = place;
    }
  }

  /** Maximum number of tuples in one {@code takeMany}, and of changes in a commit. */
  private static final int TAKEN_MAX = 10_000;

  /** A read repeats at most this many changes and checks. With more, the run flushes them first. */
  private static final int REPEATED_MAX = 32;

  final dev.tuplet.v1.Transaction.Builder encoded;

  /** What its commit must pass: the checks of its reads, and that of its last flush. */
  final List<ByteString> checks = new ArrayList<>();

  /** Sent with the next read: the header, the last flush, and all later changes and checks. */
  private final dev.tuplet.v1.Transaction.Builder unflushed;

  /** The claims of {@link #complete}. */
  final List<Claim<?>> claims = new ArrayList<>();

  /** Once it is set, the run is discarded, even if its function catches the error. */
  volatile Discarded discarded;

  /** How long its function has run. */
  long tookNanos;

  /** The result of its last increment, if that has read its tuple. */
  Number sum;

  /** Null after the function has ended. */
  private volatile Thread thread = Thread.currentThread();

  /** The error of a call from another thread, which a future can have swallowed. */
  private volatile TupletException refused;

  /** The records that its reads have returned. */
  private final Set<Object> seen = Collections.newSetFromMap(new IdentityHashMap<>());

  private final Space space;
  private final Origins origins;

  /** Whether increments read their tuples, instead of adding a bound to their templates. */
  private final boolean readsCounters;

  /** The templates of the increments that have got such a bound. */
  private final Set<Object> bounded = new HashSet<>();

  /** The taken tuples that do not fit their records. */
  private final List<Misfit> misfits = new ArrayList<>();

  /** For each change, the template or the tuple that is its condition, or null. */
  private final List<Object> conditions = new ArrayList<>();

  /** The ids of the jobs that it cancels. */
  private final Set<Long> cancelled = new HashSet<>();

  /** {@code header} has no changes and no checks. */
  Transaction(
      Space space,
      dev.tuplet.v1.Transaction.Builder header,
      Origins origins,
      boolean readsCounters) {
    this.space = space;
    this.origins = origins;
    this.readsCounters = readsCounters;
    encoded = header;
    unflushed = header.clone();
  }

  /**
   * Returns a match without removing it. If there is none, or earlier waiters get it, discards this
   * run and waits in a wait queue. The function runs again when its turn comes, or when something
   * that it has read changes. In a worker, the job waits without its worker, and its handler later
   * runs again from the start.
   */
  public <T extends Record> T read(Template<T> template) {
    var answer = find(template, limitedTo(1).setWillWait(true));
    if (answer.getFoundCount() == 0) throw waitFor(template, answer.getPlace());
    return decode(template, answer).get(0);
  }

  /** Returns a match, and removes it at the commit. Without one, waits like {@link #read}. */
  public <T extends Record> T take(Template<T> template) {
    return takeMany(template, 1, 1).get(0);
  }

  /** Like {@link #take}, but returns nothing instead of waiting. */
  public <T extends Record> Optional<T> takeIfExists(Template<T> template) {
    return takeMany(template, 0, 1).stream().findFirst();
  }

  /** Takes all matches. Fails with {@code REQUEST_TOO_LARGE} if there are more than 10,000. */
  public <T extends Record> List<T> takeMany(Template<T> template) {
    return takeAtLeast(template, 0);
  }

  /** Like {@link #takeMany(Template)}, but waits like {@link #read} for {@code min} matches. */
  public <T extends Record> List<T> takeAtLeast(Template<T> template, int min) {
    var tuples = takeEach(template, min, LIMIT_MAX);
    for (var more = tuples; !more.isEmpty(); ) {
      more = takeEach(template, 0, LIMIT_MAX);
      tuples.addAll(more);
      if (tuples.size() > TAKEN_MAX)
        throw new TupletException(
            "REQUEST_TOO_LARGE", "more than 10,000 tuples match", "Pass a limit.", true);
    }
    return Misfit.listing(tuples);
  }

  /** Takes up to {@code limit} matches. Waits like {@link #read} until it gets {@code min}. */
  public <T extends Record> List<T> takeMany(Template<T> template, int min, int limit) {
    return Misfit.listing(takeEach(template, min, limit));
  }

  private <T extends Record> List<T> takeEach(Template<T> template, int min, int limit) {
    checkLimits(min, limit);
    var tuples = new ArrayList<T>();
    // An answer can end early, because of its size or a preferred alternative.
    do {
      var request = limitedTo(limit - tuples.size()).setForTake(true);
      var answer = find(template, request.setMin(min - tuples.size()).setWillWait(min > 0));
      if (answer.getFoundCount() > 0) add(Change.newBuilder().setTake(answer.getCheck()), null);
      else if (min > 0) throw waitFor(template, answer.getPlace());
      tuples.addAll(decodeEach(template, answer.getFoundList(), true));
    } while (tuples.size() < min);
    return tuples;
  }

  /**
   * Discards this run, and runs the function again when something that it has read changes. A job
   * waits without its worker, as in {@link #read}. But there is no wait queue: a change wakes all
   * such transactions, so prefer {@link #read}, {@link #take} or {@link #incrementOrWait} if many
   * compete.
   *
   * @return never. The type allows {@code tx.get(type, key).orElseGet(tx::retry)}
   */
  public <V> V retry() {
    checkOpen();
    if (!checks.isEmpty()) throw waitFor(null, ByteString.EMPTY);
    throw TupletException.invalid(
        "the transaction has read nothing, so it would wait forever", "Read first.");
  }

  /**
   * Adds a tuple, or a {@link Write}. If another one has its unique key, the transaction fails with
   * {@code KEY_EXISTS}.
   */
  public Void write(Record tuple) {
    return add(Change.newBuilder().setWrite(space.checked(tuple).encode(origins::encode)), tuple);
  }

  /** Calls {@link #write} for each tuple. If one is invalid, adds none. */
  public Void writeMany(List<? extends Record> tuples) {
    var items = space.checked(tuples).stream().map(write -> write.encode(origins::encode)).toList();
    for (int at = 0; at < items.size(); at++)
      add(Change.newBuilder().setWrite(items.get(at)), tuples.get(at));
    return null;
  }

  /** See {@link Space#put}. */
  public Void put(Record tuple) {
    var write = space.checked(tuple);
    var key = origins.unreadKey(write.tuple());
    if (key != null) get(Values.tag(write.tuple().getClass()), key);
    return add(Change.newBuilder().setPut(write.encodePut(origins::encode)), null);
  }

  /**
   * See {@link Space#update(Template, Map)}. If no tuple matches at the commit, the transaction
   * fails with {@code CONDITION_FAILED}.
   */
  public Void update(Template<?> template, Map<String, ?> values) {
    return update(template, values, UpdateOptions.defaults());
  }

  /** Like {@link #update(Template, Map)}, for a record with a lease or a job with steps. */
  public Void update(Template<?> template, Map<String, ?> values, UpdateOptions options) {
    var update = options.encoded.toBuilder().setTemplate(template.unsorted());
    var fields = new LinkedHashMap<Integer, Value>();
    for (var each : values.entrySet()) {
      int at = position(template, each.getKey());
      if (fields.put(at, Values.encode(template.fitted(at, each.getValue()))) != null)
        throw new IllegalArgumentException(
            "the update names the field " + each.getKey() + " twice");
    }
    names().check(template.named);
    boolean isNested =
        fields.values().stream().anyMatch(v -> v.hasRecordValue() || v.hasListValue());
    if (Edits.validates(template.type) || isNested && UnknownKeys.wereRead(template.type))
      for (var found : find(template, limitedTo(1)).getFoundList()) {
        var old = found.getTuple();
        for (var name : values.keySet()) {
          int at = position(template, name);
          var stored = Origins.field(old, template.path(name));
          fields.put(
              at,
              UnknownKeys.restore(name, fields.get(at), stored, FieldTypes.at(template.type, at)));
        }
        Edits.check(template, old, fields);
      }
    fields.forEach((at, value) -> update.addFieldsBuilder().setFieldIndex(at).setValue(value));
    return add(Change.newBuilder().setUpdate(update), template);
  }

  /** Like {@link #update(Template, Map)}, for one field. */
  public Void update(Template<?> template, String field, Object value) {
    return update(template, Collections.singletonMap(field, value));
  }

  /**
   * Cancels up to 1,000 matching jobs at the commit, and returns their number. Jobs that are
   * already ending do not count, so of several transactions only one gets a job. See {@link
   * Space#cancel(Template, String, State...)}.
   */
  public long cancel(Template<?> template, String reason) {
    int before = cancelled.size();
    var all = ReadRequest.newBuilder().setLimit(LIMIT_MAX + 1);
    for (var found : find(template, all).getFoundList()) {
      boolean isEnding = found.getJob().hasEnding() && !found.getJob().getReplaced();
      if (isEnding) continue;
      cancelled.add(found.getTupleId());
      var job = JobCancellation.newBuilder().setTupleId(found.getTupleId()).setReason(reason);
      add(Change.newBuilder().setCancel(job), null);
    }
    return cancelled.size() - before;
  }

  /** Like {@link #cancel(Template, String)}, without a reason. */
  public long cancel(Template<?> template) {
    return cancel(template, "");
  }

  /** See {@link Space#delete(Object, Object)}. */
  public Void delete(Object tag, Object key) {
    return add(deleting(tag, key), null);
  }

  /**
   * Adds to a number in a match. It reads nothing, so it causes no conflict, unless the constructor
   * of the record has code that must check the result. If no tuple matches at the commit, the
   * transaction fails with {@code CONDITION_FAILED}.
   *
   * <pre>{@code
   * tx.increment(books.where("left", Match.atLeast(1)), "left", -1);
   * }</pre>
   */
  public Void increment(Template<?> template, String field, Number delta) {
    return increment(template, field, delta, false);
  }

  /** Like {@link #increment}, but without a match, waits for its turn like {@link #read}. */
  public Void incrementOrWait(Template<?> template, String field, Number delta) {
    return increment(template, field, delta, true);
  }

  /**
   * Completes a claim of this space at the commit, such as a claim on a resource for slow work. Its
   * tuple is removed, unless the transaction changes it.
   */
  public Void complete(Claim<?> claim) {
    checkOpen();
    claim.check();
    add(Change.newBuilder().setComplete(claim.version), null);
    claims.add(claim);
    origins.add(claim.stored.getTuple(), Origins.Use.TAKEN);
    return null;
  }

  static Change.Builder deleting(Object tag, Object key) {
    var delete =
        Delete.newBuilder()
            .setTag(Values.encodeTag(tag))
            .setKey(Values.encode(FieldTypes.checkedKey(key)));
    return Change.newBuilder().setDelete(delete);
  }

  private Void increment(Template<?> template, String field, Number delta, boolean willWait) {
    int at = position(template, field);
    FieldTypes.checkNumber(field, FieldTypes.at(template.type, at));
    var increment = Increment.newBuilder().setTemplate(template.unsorted()).setWillWait(willWait);
    increment.setFieldIndex(at).setDelta(Values.encode(delta));
    names().check(template.named);
    var safe = Edits.validates(template.type) ? null : Edits.bounded(template, at, delta);
    if (safe != null && !safe.equals(template.encoded)) {
      // A waiter would wait for the added bound too.
      if (readsCounters || willWait) safe = null;
      else bounded.add(template);
    }
    if (safe != null) increment.setTemplate(safe);
    else {
      var answer = find(template, limitedTo(1).setWillWait(willWait));
      if (willWait && answer.getFoundCount() == 0) throw waitFor(template, answer.getPlace());
      for (var found : answer.getFoundList()) {
        sum = Edits.sum(Origins.field(found.getTuple(), template.path(field)), delta);
        if (sum != null) Edits.check(template, found.getTuple(), Map.of(at, Values.encode(sum)));
      }
    }
    return add(Change.newBuilder().setIncrement(increment), template);
  }

  /** Whether only a run that reads its counters can tell why this commit has failed. */
  boolean mayHaveOverflowed(TupletException error) {
    return TupletException.has(error, "CONDITION_FAILED")
        && bounded.contains(error.condition().orElse(null));
  }

  private static int position(Template<?> template, String field) {
    if (!field.contains(".")) return Integer.parseInt(template.path(field));
    throw new IllegalArgumentException("cannot change the nested field " + field);
  }

  <V> V apply(Function<Transaction, V> body) {
    long beganNanos = System.nanoTime();
    Scopes.TRANSACTIONS.get().add(space);
    try {
      V result = body.apply(this);
      if (refused != null) throw refused.here();
      // The commit would remove a tuple that the program has never got.
      for (var misfit : misfits) if (!misfit.wasUsed().get()) throw misfit.error();
      return result;
    } finally {
      Scopes.TRANSACTIONS.get().remove(space);
      thread = null;
      tookNanos = System.nanoTime() - beganNanos;
    }
  }

  /** Writes what the function of {@link Claim#complete(Claim.Completion)} has returned. */
  void writeReturned(Object returned) {
    if (returned instanceof Collection<?> all && all.stream().allMatch(this::isNew))
      writeMany(all.stream().map(Record.class::cast).toList());
    else if (returned instanceof Collection || isNew(returned))
      throw TupletException.invalid(
          "the function of complete can return a list of new tuples, but has returned a single"
              + " tuple, another list, or tuples that it has read",
          "Write them with tx.write, or call completeAndGet.");
  }

  /** Throws if the result of {@link Claim#completeAndGet} looks like tuples to write. */
  void checkReturned(Object returned) {
    boolean isTuple = (returned instanceof Tuple || returned instanceof Write) && isNew(returned);
    if (isTuple || returned instanceof Collection<?> all && all.stream().anyMatch(this::isNew))
      throw TupletException.invalid(
          "the function of completeAndGet has returned new tuples, which it would not write",
          "To write them, call complete. To get them, return them in a record.");
  }

  private boolean isNew(Object value) {
    return value instanceof Record && !seen.contains(value);
  }

  @Override
  <T extends Record> T noted(T record, dev.tuplet.v1.Tuple tuple, boolean isTaken) {
    seen.add(record);
    origins.add(tuple, isTaken ? Origins.Use.TAKEN : Origins.Use.READ);
    if (isTaken && record instanceof Misfit misfit) misfits.add(misfit);
    return record;
  }

  @Override
  Names names() {
    return space.names();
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
    BorrowedTags.check(space, request);
    if (unflushed.getChangesCount() + unflushed.getChecksCount() > REPEATED_MAX) flush();
    var reply = send(request);
    var check = checkOf(reply);
    if (!check.isEmpty()) {
      checks.add(check);
      unflushed.addChecks(check);
    }
    return reply;
  }

  private void flush() {
    var check = send(FlushRequest.newBuilder()).getFlush().getCheck();
    checks.remove(unflushed.getFlushed());
    checks.add(check);
    unflushed.clearChanges().clearChecks().setFlushed(check);
  }

  private Reply send(Message.Builder request) {
    var field = request.getDescriptorForType().findFieldByName("transaction");
    request.setField(field, unflushed.build());
    try {
      return Sender.join(space.send(request, Duration.ZERO, space.sender.timeout));
    } catch (TupletException error) {
      if (TupletException.has(error, "CONFLICT")) throw discard(new Discarded(error));
      throw explain(error);
    }
  }

  private static ByteString checkOf(Reply reply) {
    if (reply.hasGet()) return reply.getGet().getCheck();
    if (reply.hasCount()) return reply.getCount().getCheck();
    return reply.hasAggregate() ? reply.getAggregate().getCheck() : reply.getRead().getCheck();
  }

  private Void add(Change.Builder change, Object condition) {
    checkOpen();
    encoded.addChanges(change);
    unflushed.addChanges(change);
    conditions.add(condition);
    return null;
  }

  /** Discards this run, so that it waits. */
  Discarded waitFor(Object missing, ByteString place) {
    return discard(new Discarded(null, missing, place));
  }

  private Discarded discard(Discarded why) {
    discarded = why;
    return why;
  }

  private void checkOpen() {
    // A resource whose close() threw the same instance would cause an IllegalArgumentException.
    if (discarded != null) throw new Discarded(null);
    if (thread == Thread.currentThread()) return;
    refused =
        TupletException.invalid(
            "the transaction has ended, or belongs to another thread",
            "Use it only inside its function, on the same thread. To read many keys, call"
                + " getMany.");
    throw refused;
  }
}
