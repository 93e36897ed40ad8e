package dev.tuplet;

import dev.tuplet.v1.WorkStart;
import java.lang.System.Logger.Level;
import java.time.Duration;
import java.util.Objects;
import java.util.concurrent.ThreadFactory;
import java.util.function.BiConsumer;
import java.util.function.Consumer;

/** The options of a worker. Each method returns a copy: {@code defaults().concurrency(8)}. */
public final class WorkerOptions {
  /** 2^32-1, as a uint32. */
  static final int NO_LIMIT = -1;

  final WorkStart start;
  final Duration offlineTimeout;
  final ThreadFactory threads;
  final BiConsumer<Throwable, Claim<?>> onFailure;
  final StepChanges stepChanges;

  private WorkerOptions(
      WorkStart start,
      Duration offlineTimeout,
      ThreadFactory threads,
      BiConsumer<Throwable, Claim<?>> onFailure,
      StepChanges stepChanges) {
    this.start = start;
    this.offlineTimeout = Objects.requireNonNull(offlineTimeout);
    this.threads = Objects.requireNonNull(threads);
    this.onFailure = Objects.requireNonNull(onFailure);
    this.stepChanges = Objects.requireNonNull(stepChanges);
  }

  /** Returns the default options. */
  public static WorkerOptions defaults() {
    var start = WorkStart.newBuilder().setConcurrency(1).build();
    var threads = Sender.daemons("tuplet-worker");
    return new WorkerOptions(
        start, Duration.ofSeconds(60), threads, WorkerOptions::warn, StepChanges.none());
  }

  /** Sets how many handlers can run at the same time, up to 4,096. Default: 1. */
  public WorkerOptions concurrency(int count) {
    return with(start -> start.setConcurrency(checked("concurrency", count, 4_096)));
  }

  /** Interrupts a handler after this time, and counts a crash. Default: no limit. */
  public WorkerOptions claimTimeout(Duration timeout) {
    return with(start -> start.getClaimOptionsBuilder().setTimeout(Values.duration(timeout)));
  }

  /** Makes a job dead after this many errors, up to 250. 0: never. Default: as in the space. */
  public WorkerOptions maxErrors(int count) {
    int limit = count == 0 ? NO_LIMIT : checked("maxErrors", count, 250);
    return with(start -> start.getClaimOptionsBuilder().setErrorsMax(limit));
  }

  /** Makes a job dead after this many crashes, up to 250. 0: never. Default: usually 30. */
  public WorkerOptions maxCrashes(int count) {
    int limit = count == 0 ? NO_LIMIT : checked("maxCrashes", count, 250);
    return with(start -> start.getClaimOptionsBuilder().setCrashesMax(limit));
  }

  /** Ends a job that is not done this long after it was written. Default: no limit. */
  public WorkerOptions deadline(Duration deadline) {
    return with(start -> start.getClaimOptionsBuilder().setDeadline(Values.duration(deadline)));
  }

  /** Sets the size of the batches of {@link Space#batchWorker}, up to 1,000. */
  public WorkerOptions batch(int size) {
    return with(start -> start.getClaimOptionsBuilder().setBatch(checked("batch", size, 1_000)));
  }

  /** Sets how long the first job of a batch waits for more jobs. Default: it does not wait. */
  public WorkerOptions batchWait(Duration wait) {
    return with(start -> start.setBatchWait(Values.duration(wait)));
  }

  /** Interrupts the handlers if no node is reachable for this long. Default: 60 seconds. */
  public WorkerOptions offlineTimeout(Duration offlineTimeout) {
    return new WorkerOptions(start, offlineTimeout, threads, onFailure, stepChanges);
  }

  /** Sets the handlers' threads, such as {@code Thread.ofVirtual().factory()}. Default: daemons. */
  public WorkerOptions threads(ThreadFactory threads) {
    return new WorkerOptions(start, offlineTimeout, threads, onFailure, stepChanges);
  }

  /** Sets a listener for handlers that throw, hang or lose their results. Default: a warning. */
  public WorkerOptions onFailure(BiConsumer<Throwable, Claim<?>> onFailure) {
    return new WorkerOptions(start, offlineTimeout, threads, onFailure, stepChanges);
  }

  /** Says which steps were renamed, added or removed since older jobs have stored theirs. */
  public WorkerOptions stepChanges(StepChanges stepChanges) {
    return new WorkerOptions(start, offlineTimeout, threads, onFailure, stepChanges);
  }

  private WorkerOptions with(Consumer<WorkStart.Builder> change) {
    var changed = start.toBuilder();
    change.accept(changed);
    return new WorkerOptions(changed.build(), offlineTimeout, threads, onFailure, stepChanges);
  }

  private static int checked(String name, int count, int max) {
    if (count >= 1 && count <= max) return count;
    throw new IllegalArgumentException(name + " must be from 1 to " + max + ", got " + count);
  }

  private static void warn(Throwable error, Claim<?> claim) {
    // A Failure without a cause is expected, so its stack does not help.
    var cause = error instanceof Failure ? error.getCause() : error;
    Sender.LOG.log(Level.WARNING, "a worker failed to process " + claim + ": " + error, cause);
  }
}
