package dev.tuplet;

import com.google.protobuf.ByteString;
import dev.tuplet.v1.Change;
import dev.tuplet.v1.ClaimOptions;
import dev.tuplet.v1.ClaimRelease;
import dev.tuplet.v1.ClaimToken;
import dev.tuplet.v1.Report;
import dev.tuplet.v1.SettleRequest;
import dev.tuplet.v1.Settlement;
import dev.tuplet.v1.StoredTuple;
import dev.tuplet.v1.Wait;
import dev.tuplet.v1.WatchClaimRequest;
import java.time.Duration;
import java.time.Instant;
import java.util.Arrays;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.locks.LockSupport;
import java.util.function.Consumer;
import java.util.function.Function;

/**
 * A claimed tuple. It stays in the space, but no other call can take it. The claim lasts until it
 * has an outcome or is closed. If the process dies, the tuple is put back.
 *
 * @param <T> the type of the tuple
 */
public final class Claim<T extends Record> implements AutoCloseable {
  /** Pause before a rejected release, or a step without room, is sent again. */
  private static final long RETRY_MS = 1_000;

  private static final int RESULTS_MAX = 10_000;

  /** Why a job ends early: a cancel, a permanent failure, its deadline or its lease. */
  public enum Cause {
    CANCELLED,
    FAILED,
    LATE,
    EXPIRED
  }

  /** The early end of a job. */
  public record Ending(Cause cause, String reason) {}

  /** A step of an earlier attempt. Even if it is not done, it may have taken effect. */
  public record BegunStep(boolean isDone, Object result, String key) {
    /** Returns the result as the type that the step has named. Null if it is not done. */
    public <V> V result(Class<V> type) {
      return Values.convert(result, type);
    }
  }

  /**
   * A step with a result.
   *
   * @param <V> the type of the result
   */
  @FunctionalInterface
  public interface Step<V> {
    /** Runs the step. The key is the same for each attempt. */
    V run(String key) throws Exception;
  }

  /** A step without a result. */
  @FunctionalInterface
  public interface Action {
    /** Runs the step. The key is the same for each attempt. */
    void run(String key) throws Exception;
  }

  /**
   * The function of a transaction that completes a claim, and returns its results. It is a Consumer
   * so that Java prefers it for an expression such as {@code tx -> List.of(result)}.
   */
  @FunctionalInterface
  public interface Completion extends Consumer<Transaction> {
    /** Returns a list of new tuples to write, or null. */
    Object apply(Transaction tx);

    @Override
    default void accept(Transaction tx) {
      tx.writeReturned(apply(tx));
    }
  }

  /** Completes if the claim ends too early. */
  final CompletableFuture<TupletException> loss = new CompletableFuture<>();

  /** Completes when the servers no longer have the claim. */
  final CompletableFuture<Void> ended = new CompletableFuture<>();

  /** Null for a claim in the client's session. */
  final Worker worker;

  /** The call of its handler. Null without a worker. */
  Batch<T> batch;

  final ClaimOptions options;
  final StoredTuple stored;
  final ClaimToken version;
  final Steps steps;
  final Origins origins;
  private final Space space;
  private final Template<T> template;
  private final AtomicBoolean hasOutcome = new AtomicBoolean();

  /** The job's turn in a wait queue. The first commit uses it up. */
  private volatile ByteString place;

  /** The end or the cancel that was reported while an outcome was on its way, or null. */
  volatile TupletException missed;

  /** Whether other claims had a tuple that a completion or a transactional step needed. */
  volatile boolean isContended;

  /** Whether a transactional step gave up waiting for room, because its worker is closing. */
  volatile boolean lacksRoom;

  Claim(
      Space space, Template<T> template, StoredTuple stored, ClaimOptions options, Worker worker) {
    this.options = options;
    this.space = space;
    this.template = template;
    this.stored = stored;
    this.worker = worker;
    steps = new Steps(this);
    if (worker != null) steps.stored.apply(worker.options.stepChanges);
    origins = new Origins(space).add(stored.getTuple(), Origins.Use.TAKEN);
    version = versionOf(stored);
    place = stored.getJob().getPlace();
  }

  /** Returns the tuple. Throws IllegalArgumentException if it does not fit its record. */
  public T tuple() {
    return template.decode(stored.getTuple());
  }

  /** Returns the id of the tuple, as shown to operators. */
  public long id() {
    return stored.getTupleId();
  }

  /**
   * Returns a key with which other systems can ignore a repeated request. It is the same in each
   * attempt, and new when the job starts over, such as after a debounced put. Each step gets a key
   * of its own.
   */
  public String idempotencyKey() {
    long first = stored.getOriginalId() == 0 ? id() : stored.getOriginalId();
    return first + "-" + Values.instant(stored.getWrittenAt()).toEpochMilli();
  }

  /** Returns a fencing token for other systems: it increases with each claim of the tuple. */
  public long token() {
    return stored.getRevision();
  }

  /** Returns how many earlier claims have failed, by an exception or a crash. */
  public int failures() {
    return stored.getFailures();
  }

  /** Returns how many earlier claims have reported an error. */
  public int errors() {
    return failures() - crashes();
  }

  /** Returns how many earlier claims have timed out, or have lost their session. */
  public int crashes() {
    return stored.getJob().getCrashes();
  }

  /** In {@code onDead}, returns why the job ends early. */
  public Optional<Ending> ending() {
    if (!stored.getJob().hasEnding()) return Optional.empty();
    var ending = stored.getJob().getEnding();
    var cause = Cause.valueOf(ending.getCause().name().replace("ENDING_CAUSE_", ""));
    return Optional.of(new Ending(cause, ending.getReason()));
  }

  /**
   * Returns the steps of earlier attempts by name. In {@code onDead}, undo these steps. A handler
   * can skip a step that it has looked up here.
   */
  public Map<String, BegunStep> steps() {
    return steps.stored.list(steps::keyOf);
  }

  /** Like {@link WorkerOptions#stepChanges}, for this claim. Call it before the first step. */
  public void stepChanges(StepChanges changes) {
    steps.stored.apply(Objects.requireNonNull(changes));
  }

  /** Returns why earlier claims have failed: the last 5 reasons, oldest first. */
  public List<String> reasons() {
    return stored.getJob().getReasonsList();
  }

  /**
   * Returns why the claim was lost, if it was. Its results are then rejected. The reason is usually
   * {@code CLAIM_LOST}, {@code TUPLE_DELETED} or {@code JOB_CANCELLED}.
   */
  public Optional<TupletException> lost() {
    return Optional.ofNullable(loss.getNow(null));
  }

  /** Returns whether this program has completed, failed or released the claim. */
  public boolean hasOutcome() {
    return hasOutcome.get();
  }

  /**
   * Runs a step, and stores its result. A retry of the job gets this result, and skips the step. If
   * the process dies before the result is stored, the step runs again: pass the key to the other
   * system as an idempotency key.
   *
   * <p>The result of a step is final. If it throws, nothing is stored, and other steps fail with
   * {@code STEP_FAILED} until it has succeeded. To undo earlier steps, let it return its failure.
   *
   * @param name 1 to 200 characters. Each step of a handler needs its own
   * @param type the class of the result, which can be any field of a tuple. Put a list or a map
   *     into a record. The steps of a tuple can store 256 KiB in total
   * @throws IllegalStateException inside a transaction of Spring, which could roll the step back
   * @throws Exception what the step has thrown
   */
  public <V> V step(String name, Class<V> type, Step<? extends V> step) throws Exception {
    steps.checkAlone();
    Batch.Step<Claim<T>, V> body = (own, keys) -> Collections.singletonList(step.run(keys.get(0)));
    return Steps.run(List.of(this), name, type, body).get(0);
  }

  /**
   * Runs a step without a result: see {@link #step(String, Class, Step)}.
   *
   * @throws Exception what the step has thrown
   */
  public void step(String name, Action step) throws Exception {
    step(
        name,
        Object.class,
        key -> {
          step.run(key);
          return null;
        });
  }

  /**
   * Runs a step that is a {@linkplain Space#transact transaction}: its changes and its result
   * commit together, exactly once. If it fails with a definite error, other steps can follow. In a
   * worker, it waits like {@link #sleep}.
   */
  public <V> V transact(String name, Class<V> type, Function<Transaction, ? extends V> body) {
    return steps.transact(name, type, body);
  }

  /** Runs such a step without a result: see {@link #transact(String, Class, Function)}. */
  public void transact(String name, Consumer<Transaction> body) {
    transact(name, Object.class, Committer.returningNull(body));
  }

  /**
   * Pauses the job without a worker. Exits the handler by throwing an Error: do not catch it.
   * {@code finally} blocks run, but can change only the tags that this run has changed outside
   * steps. Their other calls throw it too. Later, any worker reruns the handler from the top, so
   * put all earlier side effects into steps.
   */
  public void sleep(String name, Duration time) {
    steps.await(lasting(name, time));
  }

  /**
   * Like {@link #sleep}, but never returns, and stores no step: the handler runs again after this
   * time, and can snooze again. The job counts no failure.
   */
  public void snooze(Duration time) {
    steps.snooze(ClaimRelease.newBuilder().setRetryIn(lasting("", time).getTimeout()));
  }

  /** Like {@link #sleep}, but until a date, which can be in the past. */
  public void sleepUntil(String name, Instant until) {
    steps.await(until(name, until));
  }

  /** Like {@link #sleep}, but waits for a match and takes it. Each retry gets the same tuple. */
  public <U extends Record> U waitFor(String name, Template<U> other) {
    return waitFor(name, other, 1, null).get(0);
  }

  /** Takes {@code count} matches at once, or none after the timeout, which can be null. */
  public <U extends Record> List<U> waitFor(
      String name, Template<U> other, int count, Duration timeout) {
    var wait = timeout == null ? Wait.newBuilder().setName(name) : lasting(name, timeout);
    return await(wait, other, count);
  }

  /** Takes {@code count} matches at once, or none after a date, which can be in the past. */
  public <U extends Record> List<U> waitUntil(
      String name, Template<U> other, int count, Instant until) {
    return await(until(name, until), other, count);
  }

  private <U extends Record> List<U> await(Wait.Builder wait, Template<U> other, int count) {
    if (count == 0) return List.of();
    wait.setTemplate(other.unsorted()).setCount(count);
    space.names().check(other.named);
    var taken = steps.await(wait).getTuplesList();
    for (var tuple : taken) origins.add(tuple, Origins.Use.GONE);
    return Misfit.listing(taken.stream().map(tuple -> Misfit.decode(other, tuple)).toList());
  }

  /** A negative time counts as 0, because a handler can compute it from a past date. */
  private static Wait.Builder lasting(String name, Duration time) {
    var timeout = Values.duration(time.isNegative() ? Duration.ZERO : time);
    return Wait.newBuilder().setName(name).setTimeout(timeout);
  }

  private static Wait.Builder until(String name, Instant until) {
    var date = Values.encode(Objects.requireNonNull(until, "until")).getTimestampValue();
    return Wait.newBuilder().setName(name).setUntil(date);
  }

  /** Sets the claim to time out this long from now. Does nothing if it has no timeout. */
  public void extend(Duration timeout) {
    if (ended.isDone()) check();
    var item = Settlement.newBuilder().setExtend(Values.duration(timeout));
    try {
      if (options.hasTimeout()) Sender.join(send(item));
    } finally {
      steps.checkNotSuspended();
    }
  }

  /** Atomically removes the tuple and writes up to 10,000 results. */
  public void complete(Record... results) {
    complete(Arrays.asList(results));
  }

  /**
   * Atomically removes the tuple and writes up to 10,000 results. Fails with {@code KEY_EXISTS} if
   * another record has the unique key of a result: use {@link Transaction#put}.
   */
  public void complete(List<? extends Record> results) {
    checkCount(results);
    complete(transaction -> transaction.writeMany(results));
  }

  /**
   * Completes the claim in a {@linkplain Space#transact transaction}. The commit removes the tuple,
   * unless the function has changed it. A conflict reruns only the function. After {@code
   * CONDITION_FAILED} or {@code KEY_EXISTS}, the claim stays open. In a worker, it waits like
   * {@link #sleep}, and the handler must then return no results.
   */
  public void complete(Consumer<Transaction> body) {
    completeAndGet(Committer.returningNull(body));
  }

  /**
   * Like {@link #complete(Consumer)}, and writes the list of new tuples that the function returns.
   * Fails with {@code REQUEST_INVALID} for a single new tuple, or any other list.
   */
  public void complete(Completion body) {
    completeAndGet(Committer.returningNull(body));
  }

  /**
   * Like {@link #complete(Consumer)}, and returns the function's result. Fails with {@code
   * REQUEST_INVALID} if that is a new {@link Tuple} or a list with new records, which would not be
   * written.
   */
  public <V> V completeAndGet(Function<Transaction, V> body) {
    steps.checkCaller();
    if (steps.postponed != null) throw steps.postponed;
    // Semantics 5.26: a cancelled claim lasts until it is released.
    if (worker == null && loss.isDone()) abandon();
    check();
    Consumer<dev.tuplet.v1.Transaction> commit =
        all -> Sender.join(end(Sender.checked(Report.newBuilder().setCommit(all))));
    var committer = new Committer(space, commit, wait -> steps.leave(wait, 0), origins);
    return run(
        committer,
        transaction -> {
          V result = body.apply(transaction);
          transaction.checkReturned(result);
          transaction.prepend(Change.newBuilder().setComplete(version));
          return result;
        });
  }

  private <V> V run(Committer committer, Function<Transaction, V> body) {
    return ScopedValue.where(Scopes.STEP, List.of(this))
        .call(() -> committer.run(Sender.FOREVER, place, body));
  }

  /** Puts the tuple back, and counts an error. A {@link Failure} sets how it is retried. */
  public void fail(Throwable error) {
    steps.checkCaller();
    if (steps.postponed != null) release();
    else end(Settlement.newBuilder().setFail(Failure.encode(error)));
  }

  /** Puts the tuple back without counting an error. */
  public void release() {
    release(Duration.ZERO);
  }

  /** Puts the tuple back without counting an error. It can be taken again after this pause. */
  public void release(Duration pause) {
    steps.checkCaller();
    var release = ClaimRelease.newBuilder();
    if (!pause.isZero()) release.setRetryIn(Values.duration(pause));
    // A job that must run alone does so even if its handler has caught that signal.
    if (steps.postponed != null) end(Settlement.newBuilder().setRelease(steps.postponed.release));
    else end(Settlement.newBuilder().setRelease(release));
  }

  /**
   * Puts the tuple back, unless the claim has an outcome. Never throws. In a handler, it has no
   * effect.
   */
  @Override
  public void close() {
    // A handler that closed its claim would repeat its work forever.
    if (worker != null) return;
    abandon();
    var over = CompletableFuture.anyOf(ended, loss);
    over.completeOnTimeout(null, space.sender.timeout.toMillis(), TimeUnit.MILLISECONDS).join();
  }

  /** Contains no field but the tag, because the others can be large or secret. */
  @Override
  public String toString() {
    return "the tuple " + id() + " (" + Values.decode(stored.getTuple().getFields(0)) + ")";
  }

  /** Releases without waiting. Retries, because the claim would last as long as its session. */
  void abandon() {
    var release = Settlement.newBuilder().setRelease(ClaimRelease.getDefaultInstance());
    if (hasOutcome()) return;
    var sent = end(Report.newBuilder().setSettle(release));
    sent.whenComplete((nothing, error) -> space.sender.later(RETRY_MS, this::abandon));
  }

  boolean isOver() {
    return hasOutcome() || loss.isDone();
  }

  static ClaimToken versionOf(StoredTuple tuple) {
    var version = ClaimToken.newBuilder().setTupleId(tuple.getTupleId());
    return version.setRevision(tuple.getRevision()).build();
  }

  void check() {
    steps.checkNotSuspended();
    if (loss.isDone()) throw loss.join().here();
    if (hasOutcome()) throw alreadyEnded();
  }

  /** Without a worker, asks the servers to report the end of the claim. */
  void watch() {
    var request = WatchClaimRequest.newBuilder().setClaim(version);
    var watched = space.send(request, Sender.FOREVER, Duration.ZERO);
    ended.thenRun(() -> watched.cancel(false));
    watched.whenComplete(
        (reply, error) -> {
          if (!hasOutcome()) learn(error);
          else if (error instanceof TupletException why) missed = why;
        });
  }

  /** A debounced put has started this job over. If it was cancelled, so is its next run. */
  void keepCancel() {
    if (ending().isPresent()) return;
    var request = WatchClaimRequest.newBuilder().setClaim(version);
    try {
      space.call(request.setWait(Values.duration(Duration.ZERO)));
    } catch (TupletException error) {
      if (TupletException.has(error, "JOB_CANCELLED")) space.cancel(id());
      if (!TupletException.has(error, "CLAIM_LOST", "TUPLE_DELETED")) throw error;
    }
  }

  /** The report of a handler that has returned these results. */
  Report.Builder completion(List<? extends Record> results) {
    checkCount(results);
    var report = Report.newBuilder();
    var commit = report.getCommitBuilder().setPlace(place);
    commit.addChanges(Change.newBuilder().setComplete(version));
    for (var result : space.checked(results))
      commit.addChanges(Change.newBuilder().setWrite(result.encode(origins::encode)));
    return Sender.checked(report);
  }

  private static void checkCount(List<?> results) {
    if (results.size() > RESULTS_MAX)
      throw new TupletException("REQUEST_TOO_LARGE", "a job can have up to 10,000 results");
  }

  /** Runs a transaction whose first change is a step. */
  <V> V commitStep(Function<Transaction, V> body) {
    var committer = new Committer(space, this::sendStep, wait -> steps.leave(wait, 1), origins);
    V result = run(committer, body);
    place = ByteString.EMPTY;
    return result;
  }

  private void sendStep(dev.tuplet.v1.Transaction step) {
    while (true) {
      try {
        var sent = space.commit(step, Sender.TIMEOUT_MAX);
        Sender.join(sent.whenComplete((reply, error) -> learn(error)));
        return;
      } catch (TupletException error) {
        if (worker == null) throw error;
        // A worker waits for room. If that takes too long, the node ends the claim.
        lacksRoom = error.isFull() && !worker.isRunning();
        if (!error.isFull() || lacksRoom) throw Failure.ifUnstorable(error);
        worker.stream.report(Report.newBuilder().setWaitingForRoom(version));
        LockSupport.parkNanos(RETRY_MS * 1_000_000);
        check();
      }
    }
  }

  /** The commit of another transaction will complete the claim. */
  void beginOutcome() {
    hasOutcome.set(true);
  }

  /** That commit has succeeded. */
  void completedElsewhere() {
    ended.complete(null);
    if (worker == null) return;
    // The node counts the job until it gets a report. That then finds no claim.
    var release = Settlement.newBuilder().setRelease(ClaimRelease.getDefaultInstance());
    if (batch.isBusy()) worker.stream.busy.add(batch);
    worker.stream.report(Report.newBuilder().setSettle(release.setClaim(version)));
  }

  /** The claim continues, because its outcome was rejected. */
  void reopen() {
    hasOutcome.set(false);
    // The thread that sets `missed` can have seen the outcome just now.
    space.sender.thread.execute(
        () -> {
          if (worker == null) learn(missed);
          else if (missed != null) worker.interrupt(version, missed);
        });
  }

  void end(Settlement.Builder item) {
    Sender.join(end(Report.newBuilder().setSettle(item)));
  }

  CompletableFuture<Void> end(Report.Builder report) {
    if (hasOutcome.getAndSet(true)) return CompletableFuture.failedFuture(alreadyEnded());
    if (batch != null && batch.isBusy()) worker.stream.busy.add(batch);
    return send(report)
        .whenComplete(
            (nothing, error) -> {
              // After other errors, the node fails the job of a worker.
              boolean continues =
                  worker != null
                      ? TupletException.leavesClaim(Failure.unwrap(error))
                      : error != null && !loss.isDone();
              if (continues) reopen();
              else ended.complete(null);
            });
  }

  CompletableFuture<Void> send(Settlement.Builder item) {
    return send(Report.newBuilder().setSettle(item));
  }

  private CompletableFuture<Void> send(Report.Builder report) {
    if (!report.hasCommit()) report.getSettleBuilder().setClaim(version);
    CompletableFuture<Void> sent;
    if (worker != null) sent = worker.stream.report(report);
    else sent = report.hasCommit() ? commit(report.getCommit()) : settle(report.getSettle());
    return sent.whenComplete((nothing, error) -> learn(error));
  }

  /** Releases a cancelled job, as the node does for a worker. */
  private CompletableFuture<Void> commit(dev.tuplet.v1.Transaction completion) {
    return space
        .commit(completion, Sender.TIMEOUT_MAX)
        .thenAccept(reply -> {})
        .exceptionallyCompose(
            error -> {
              var failed = CompletableFuture.<Void>failedFuture(error);
              if (!isOwn(Failure.unwrap(error), "JOB_CANCELLED")) return failed;
              var release = Settlement.newBuilder().setRelease(ClaimRelease.getDefaultInstance());
              var released = settle(release.setClaim(version).build());
              return released.exceptionally(lost -> null).thenCompose(nothing -> failed);
            });
  }

  private CompletableFuture<Void> settle(Settlement settlement) {
    var request = SettleRequest.newBuilder().setSettlement(settlement);
    return space.send(request, Duration.ZERO, Sender.TIMEOUT_MAX).thenAccept(reply -> {});
  }

  private void learn(Throwable error) {
    var cause = Failure.unwrap(error);
    if (TupletException.has(cause, "TUPLE_BUSY")) isContended = true;
    boolean isGone = isOwn(cause, "CLAIM_LOST", "TUPLE_DELETED", "SPACE_NOT_FOUND");
    if (isGone || isOwn(cause, "JOB_CANCELLED")) loss.complete((TupletException) cause);
    if (isGone) ended.complete(null);
  }

  /** The later changes of a commit can complete other claims. */
  private static boolean isOwn(Throwable error, String... reasons) {
    return TupletException.has(error, reasons) && ((TupletException) error).change <= 0;
  }

  private static TupletException alreadyEnded() {
    return new TupletException("CLAIM_LOST", "the claim has already ended");
  }
}
