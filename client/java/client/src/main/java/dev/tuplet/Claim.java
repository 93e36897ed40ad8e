package dev.tuplet;

import dev.tuplet.v1.ClaimOptions;
import dev.tuplet.v1.ClaimRelease;
import dev.tuplet.v1.ReplaceRequest;
import dev.tuplet.v1.Report;
import dev.tuplet.v1.SettleItem;
import dev.tuplet.v1.SettleManyRequest;
import dev.tuplet.v1.StoredTuple;
import dev.tuplet.v1.TupleVersion;
import dev.tuplet.v1.Wait;
import dev.tuplet.v1.WatchClaimRequest;
import java.time.Duration;
import java.time.Instant;
import java.util.Arrays;
import java.util.Collections;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.locks.LockSupport;
import java.util.function.UnaryOperator;

/**
 * A claimed tuple. It stays in the space, but no other call can take it. The claim lasts until it
 * has an outcome or is closed. If the process dies, the tuple returns.
 *
 * @param <T> the type of the tuple
 */
public final class Claim<T extends Record> implements AutoCloseable {
  /** Pause before a rejected release, or saved progress without room, is sent again. */
  private static final long RETRY_MS = 1_000;

  /** Why a job ends early: it was stopped, has failed for good, or has missed its deadline. */
  public enum Cause {
    STOPPED,
    FAILED,
    LATE
  }

  /** The early end of a job. */
  public record Ending(Cause cause, String reason) {}

  /** A step of an earlier attempt. One that is not done may still have had its effect. */
  public record BegunStep(boolean isDone, Object result, String key) {}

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
  final TupleVersion version;
  final Changes changes;
  final Steps steps = new Steps(this);
  private final Space space;
  private final Template<T> template;
  private final AtomicBoolean hasOutcome = new AtomicBoolean();

  Claim(
      Space space, Template<T> template, StoredTuple stored, ClaimOptions options, Worker worker) {
    this.options = options;
    this.space = space;
    this.template = template;
    this.stored = stored;
    this.worker = worker;
    version = versionOf(stored);
    changes = new Changes(space, stored);
  }

  /** Returns the tuple. Throws IllegalArgumentException if it does not fit its record. */
  public T tuple() {
    return template.decode(stored.getTuple());
  }

  /** Returns the id of the tuple, which operators see. */
  public long id() {
    return stored.getTupleId();
  }

  /** Returns a fencing token for other systems: each claim of the tuple has a higher one. */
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

  /** Returns the steps of earlier attempts by name. In {@code onDead}, these are to be undone. */
  public Map<String, BegunStep> steps() {
    var all = new LinkedHashMap<String, BegunStep>();
    for (var step : stored.getJob().getStepsList()) {
      var taken = step.getTuplesList().stream().map(each -> Values.decodeTuple(each, Tuple.class));
      var result = step.getTuplesCount() > 0 ? taken.toList() : Values.decode(step.getResult());
      all.put(step.getName(), new BegunStep(true, result, steps.keyOf(step.getName())));
    }
    for (var name : stored.getJob().getBegunStepsList())
      all.put(name, new BegunStep(false, null, steps.keyOf(name)));
    return all;
  }

  /** Returns why earlier claims have failed: the last 5 reasons, oldest first. */
  public List<String> reasons() {
    return stored.getJob().getReasonsList();
  }

  /**
   * Returns why the claim has ended too early, if it has. Its results are then rejected. The reason
   * is usually {@code CLAIM_LOST}, {@code TUPLE_CANCELLED} or {@code TUPLE_STOPPED}.
   */
  public Optional<TupletException> lost() {
    return Optional.ofNullable(loss.getNow(null));
  }

  /**
   * Runs a step of the work, and stores its result. A retry of the work gets this result, and skips
   * the step. If the process dies before the result is stored, the step runs again: pass the key to
   * the other system, so that it recognizes the repetition.
   *
   * <p>The result of a step is final. If it throws, nothing is stored, and other steps fail with
   * {@code STEP_FAILED} until it has succeeded. To undo earlier steps, let it return its failure.
   *
   * @param name 1 to 200 characters. Each step of a handler needs its own
   * @param type the class of the result, which can be any field of a tuple. Put a list or a map
   *     into a record. The steps of a tuple can store 256 KiB together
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
   * Pauses the job without a worker. Leaves the handler with an Error: do not catch it. Later, any
   * worker runs the handler from its start, so put all earlier effects into steps.
   */
  public void sleep(String name, Duration time) {
    steps.await(lasting(name, time));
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
    return steps.await(wait).getTuplesList().stream().map(other::decode).toList();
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

  /**
   * Saves progress: a retry of the work gets this tuple instead. The claim continues, and {@link
   * #tuple} stays as it is. The tag and the key must stay the same.
   */
  public void save(T tuple) {
    var request = ReplaceRequest.newBuilder().setClaim(version).setTuple(Values.encodeTuple(tuple));
    while (true) {
      check();
      try {
        space.call(request);
        return;
      } catch (TupletException error) {
        // A worker waits for room. Otherwise its handler would run again.
        if (!error.isFull() || worker == null || !worker.isRunning()) throw error;
        extend(Values.duration(options.getTimeout()).plusMillis(RETRY_MS));
        LockSupport.parkNanos(RETRY_MS * 1_000_000);
      }
    }
  }

  /**
   * Changes another tuple in the step that completes this claim, and returns it as it was. Until
   * then, no other call can take it. After 5 seconds without a match, fails with {@code
   * TUPLE_MISSING} or {@code TUPLE_BUSY}.
   */
  public <U extends Record> U update(Template<U> other, UnaryOperator<U> change) {
    steps.checkOutsideOfStep();
    return changes.run(() -> changes.update(changes.require(other), other, change));
  }

  /** Like {@link #update}, but removes the other tuple, and returns it. */
  public <U extends Record> U take(Template<U> other) {
    steps.checkOutsideOfStep();
    return changes.run(() -> changes.remove(changes.require(other), other));
  }

  /** Like {@link #take(Template)}, but returns nothing if there is no match within this time. */
  public <U extends Record> Optional<U> take(Template<U> other, Duration wait) {
    steps.checkOutsideOfStep();
    return changes.run(() -> changes.find(other, wait).map(held -> changes.remove(held, other)));
  }

  /** Takes back all changes of {@link #update} and {@link #take}. */
  public void undo() {
    changes.undo();
  }

  /** Lets the claim time out this long from now. Does nothing if it has no timeout. */
  public void extend(Duration timeout) {
    if (ended.isDone()) check();
    var item = SettleItem.newBuilder().setExtend(Values.duration(timeout));
    if (options.hasTimeout()) Sender.join(send(item));
  }

  /** Removes the tuple and writes up to 10,000 results, all or nothing. */
  public void complete(Record... results) {
    complete(Arrays.asList(results));
  }

  /** Removes the tuple and writes up to 10,000 results, all or nothing. */
  public void complete(List<? extends Record> results) {
    check();
    end(changes.completion(results));
  }

  /** Puts the tuple back, and counts an error. A {@link Failure} sets how it is retried. */
  public void fail(Throwable error) {
    end(changes.undone().setFail(Failure.encode(error)));
  }

  /** Puts the tuple back without counting an error. */
  public void release() {
    release(Duration.ZERO);
  }

  /** Puts the tuple back without counting an error. It can be taken again after this pause. */
  public void release(Duration pause) {
    var release = ClaimRelease.newBuilder();
    if (!pause.isZero()) release.setRetryIn(Values.duration(pause));
    end(changes.undone().setRelease(release));
  }

  /**
   * Puts the tuple back, unless the claim has an outcome. Throws nothing. In a handler, it has no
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
    var release = changes.undone().setRelease(ClaimRelease.getDefaultInstance());
    if (hasOutcome()) return;
    var sent = end(Report.newBuilder().setSettle(release));
    sent.whenComplete((nothing, error) -> space.sender.later(RETRY_MS, this::abandon));
  }

  boolean hasOutcome() {
    return hasOutcome.get();
  }

  boolean isOver() {
    return hasOutcome() || loss.isDone();
  }

  static TupleVersion versionOf(StoredTuple tuple) {
    var version = TupleVersion.newBuilder().setTupleId(tuple.getTupleId());
    return version.setRevision(tuple.getRevision()).build();
  }

  void check() {
    if (loss.isDone()) throw loss.join().here();
    if (hasOutcome()) throw alreadyEnded();
  }

  /** Without a worker, asks the servers to report the end of the claim. */
  void watch() {
    var request = WatchClaimRequest.newBuilder().setClaim(version);
    var watched = space.send(request, Sender.FOREVER, Duration.ZERO);
    ended.thenRun(() -> watched.cancel(false));
    watched.whenComplete((reply, error) -> learn(hasOutcome() ? null : error));
  }

  void end(SettleItem.Builder item) {
    Sender.join(end(Report.newBuilder().setSettle(item)));
  }

  CompletableFuture<Void> end(Report.Builder report) {
    if (hasOutcome.getAndSet(true)) return CompletableFuture.failedFuture(alreadyEnded());
    if (batch != null && batch.isBusy()) worker.stream.busy.add(batch);
    return send(report)
        .whenComplete(
            (nothing, error) -> {
              // Without a worker, a claim continues after a rejected outcome.
              if (error == null || worker != null || loss.isDone()) ended.complete(null);
              else hasOutcome.set(false);
            });
  }

  CompletableFuture<Void> send(SettleItem.Builder item) {
    return send(Report.newBuilder().setSettle(item));
  }

  private CompletableFuture<Void> send(Report.Builder report) {
    var item = report.getSettleBuilder().setClaim(version).build();
    var sent = worker != null ? worker.stream.report(report) : settle(item);
    return sent.whenComplete((nothing, error) -> learn(error));
  }

  private CompletableFuture<Void> settle(SettleItem item) {
    var request = SettleManyRequest.newBuilder().addItems(item);
    var sent = space.send(request, Duration.ZERO, Sender.TIMEOUT_MAX);
    return sent.thenAccept(
        reply -> {
          var answer = reply.getSettleMany();
          if (answer.getLostCount() == 0) return;
          var reason = answer.getStoppedCount() > 0 ? "TUPLE_STOPPED" : "CLAIM_LOST";
          throw new TupletException(reason, "the claim has ended too early");
        });
  }

  private void learn(Throwable error) {
    var cause = Failure.unwrap(error);
    boolean isGone = TupletException.has(cause, "CLAIM_LOST", "TUPLE_CANCELLED", "SPACE_NOT_FOUND");
    if (isGone || TupletException.has(cause, "TUPLE_STOPPED"))
      loss.complete((TupletException) cause);
    if (isGone) ended.complete(null);
  }

  private static TupletException alreadyEnded() {
    return new TupletException("CLAIM_LOST", "the claim has already ended");
  }
}
