package dev.tuplet;

import dev.tuplet.v1.ClaimRelease;
import dev.tuplet.v1.ClaimToken;
import dev.tuplet.v1.Report;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ThreadLocalRandom;
import java.util.function.BiConsumer;

/**
 * The jobs passed to one handler call: see {@link Space#batchWorker}. When the handler returns,
 * each job is completed without results, unless the handler has set another outcome here.
 *
 * @param <T> the type of the tuples
 */
public final class Batch<T extends Record> {
  /** The handler of a batch worker. */
  @FunctionalInterface
  public interface Handler<T extends Record> {
    /**
     * Does the work. If it throws, the jobs are retried in smaller batches, and only a job that
     * fails alone counts an error. But a {@link Failure} with {@code retryIn} counts for each job.
     */
    void handle(Batch<T> batch) throws Exception;
  }

  /** A step for several jobs. */
  @FunctionalInterface
  public interface Step<T, V> {
    /** Gets the jobs that have not finished the step. Returns a result for each, in this order. */
    List<? extends V> run(List<T> tuples, List<String> keys) throws Exception;
  }

  /** Set while the handler runs. */
  volatile Thread thread;

  private final List<Claim<T>> claims;
  private final Handler<T> handler;
  private final Map<Claim<T>, List<? extends Record>> results = new ConcurrentHashMap<>();
  private final Map<Claim<T>, Throwable> errors = new ConcurrentHashMap<>();

  /** The claims that are lost, and not only cancelled. */
  private final Set<ClaimToken> lost = new HashSet<>();

  private Batch(List<Claim<T>> claims, Handler<T> handler) {
    this.claims = claims;
    this.handler = handler;
    for (var claim : claims) claim.batch = this;
  }

  /** Each job that is ending runs alone. */
  static <T extends Record> List<Batch<T>> split(
      List<Claim<T>> claims, Handler<T> handler, dev.tuplet.Handler<T> onDead) {
    var batches = new ArrayList<Batch<T>>();
    var usual = claims.stream().filter(claim -> claim.ending().isEmpty()).toList();
    if (!usual.isEmpty()) batches.add(new Batch<>(usual, handler));
    for (var claim : claims)
      if (claim.ending().isPresent()) batches.add(new Batch<>(List.of(claim), single(onDead)));
    return batches;
  }

  static <T extends Record> Handler<T> single(dev.tuplet.Handler<T> handler) {
    return batch -> batch.complete(batch.claims.get(0), handler.handle(batch.claims.get(0)));
  }

  /** Returns the claims of the jobs. */
  public List<Claim<T>> claims() {
    return claims;
  }

  /** Returns the tuples of the jobs, in the same order. */
  public List<T> tuples() {
    return claims.stream().map(Claim::tuple).toList();
  }

  /** Sets the results that a job writes when the handler returns. */
  public void complete(Claim<T> claim, List<? extends Record> results) {
    Scopes.checkOutsideTransaction();
    this.results.put(claim, results == null ? List.of() : new ArrayList<>(results));
  }

  /** Fails a job when the handler returns. */
  public void fail(Claim<T> claim, Throwable error) {
    Scopes.checkOutsideTransaction();
    errors.put(claim, error);
  }

  /**
   * Like {@link Claim#step(String, Class, Claim.Step)}, with one call for all jobs. Returns the
   * result of each.
   */
  public <V> List<V> step(String name, Class<V> type, Step<T, V> step) throws Exception {
    Batch.Step<Claim<T>, V> body =
        (open, keys) -> step.run(open.stream().map(Claim::tuple).toList(), keys);
    return Steps.run(claims, name, type, body);
  }

  /** Notes that a job is cancelled or lost. Returns true when the last is lost. */
  synchronized boolean interrupt(ClaimToken version, TupletException why) {
    var claim = claims.stream().filter(each -> each.version.equals(version)).findAny().get();
    if (claim.hasOutcome()) {
      claim.missed = why;
      return false;
    }
    boolean isNew = claim.loss.complete(why);
    boolean isLost = !why.reason().equals("JOB_CANCELLED") && lost.add(version);
    if (isNew || isLost) interruptIfOver();
    return isLost && claims.stream().allMatch(c -> c.hasOutcome() || lost.contains(c.version));
  }

  /**
   * Interrupts the handler if none of its jobs continues. After a cancel, its steps finish first.
   */
  synchronized void interruptIfOver() {
    for (var claim : claims)
      if (!claim.isOver() || claim.steps.isRunning() && !lost.contains(claim.version)) return;
    if (thread != null && !isBusy()) thread.interrupt();
  }

  /** Whether the handler still runs although it has ended all its jobs. */
  boolean isBusy() {
    return thread != null && claims.stream().allMatch(Claim::hasOutcome);
  }

  /** Calls the handler, and reports the end of each job. */
  void run() {
    thread = Thread.currentThread();
    // Only a job that is alone in its batch can wait.
    var steps = claims.get(0).steps;
    Scopes.HANDLER.set(steps);
    Throwable error = null;
    try {
      if (!claims.get(0).worker.mayBegin() || claims.stream().allMatch(Claim::isOver))
        throw new Steps.Postponed(ClaimRelease.newBuilder().setUnstarted(true));
      handler.handle(this);
    } catch (Throwable thrown) {
      error = Failure.unwrap(thrown);
    }
    Scopes.HANDLER.remove();
    steps.handlerEnded(error);
    // An interrupt must not reach the next handler in this thread.
    synchronized (this) {
      thread = null;
      Thread.interrupted();
    }
    boolean isPause = error instanceof Failure failure && failure.isPause();
    for (var claim : claims) {
      var own = error != null ? error : Failure.unwrap(errors.get(claim));
      end(claim, own, error != null && !isPause && claims.size() > 1);
    }
  }

  private void end(Claim<T> claim, Throwable error, boolean batchFailed) {
    var postponed = error instanceof Steps.Postponed own ? own : claim.steps.postponed;
    var report = Report.newBuilder();
    var item = report.getSettleBuilder();
    if (postponed != null) {
      claim.steps.awaitRunning();
      item.setRelease(postponed.release);
    } else if (claim.loss.isDone()) {
      item.setRelease(ClaimRelease.getDefaultInstance());
      if (error == null) reject(claim, claim.loss.join());
    } else if (claim.isContended && TupletException.has(error, "TUPLE_BUSY")) {
      // The pause is random, so that two jobs do not wait for each other again.
      var pause = Duration.ofMillis(ThreadLocalRandom.current().nextLong(1, 1_000));
      item.getReleaseBuilder().setRetryIn(Values.duration(pause));
    } else if (claim.lacksRoom && error instanceof TupletException full && full.isFull()) {
      item.getReleaseBuilder().setRetryIn(Values.duration(Duration.ofSeconds(5)));
    } else if (error != null) {
      claim.worker.failed(error, claim);
      item.setFail(Failure.encode(error));
      report.setBatchFailed(batchFailed);
    } else {
      try {
        report = claim.completion(results.getOrDefault(claim, List.of()));
      } catch (RuntimeException | Error invalid) {
        end(claim, Failure.ifUnstorable(invalid), false);
        return;
      }
    }
    boolean hasResults = report.hasCommit();
    BiConsumer<Void, Throwable> onReply =
        (nothing, rejection) -> {
          var why = Failure.unwrap(rejection);
          if (TupletException.leavesClaim(why)) end(claim, why, false);
          else if (why != null && hasResults) reject(claim, why);
        };
    if (!claim.hasOutcome()) claim.end(report).whenComplete(onReply);
    else if (hasResults && !results.getOrDefault(claim, List.of()).isEmpty())
      reject(claim, new Failure("the handler has ended the claim, so its results are ignored"));
  }

  /** Reports that results were not written, unless a client has asked for that. */
  private void reject(Claim<T> claim, Throwable why) {
    // With an unknown outcome, they have probably been written.
    if (!TupletException.has(why, "TUPLE_DELETED", "JOB_CANCELLED", "OUTCOME_UNKNOWN"))
      claim.worker.failed(why, claim);
  }
}
