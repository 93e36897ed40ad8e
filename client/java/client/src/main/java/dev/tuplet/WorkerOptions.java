package dev.tuplet;

import dev.tuplet.v1.ClaimOptions;
import java.time.Duration;
import java.util.Objects;
import java.util.concurrent.ThreadFactory;

/**
 * The options of a worker: {@code WorkerOptions.defaults().concurrency(8)}.
 *
 * @param concurrency how many handlers can run at the same time. Default: 1
 * @param claimTimeout after a crash, another worker gets the tuple within this time, from 1 to 240
 *     seconds. While a handler runs, its claim is extended. Default: 30 seconds
 * @param maxFailures after how many errors a tuple is dead, up to 250. 0: never. Default: null, for
 *     the limit of the space, usually 10
 * @param threads creates the threads of the handlers, such as {@code Thread.ofVirtual().factory()}.
 *     Default: daemon threads
 */
public record WorkerOptions(
    int concurrency, Duration claimTimeout, Integer maxFailures, ThreadFactory threads) {
  /** 2^32-1, as a uint32. */
  private static final int NO_LIMIT = -1;

  /** Checks the options. */
  public WorkerOptions {
    if (concurrency < 1)
      throw new IllegalArgumentException("concurrency must be at least 1, got " + concurrency);
    if (claimTimeout.toSeconds() < 1 || claimTimeout.compareTo(Sender.TIMEOUT_MAX) > 0)
      throw new IllegalArgumentException(
          "claimTimeout must be from 1 to 240 s, got " + claimTimeout);
    if (maxFailures != null && (maxFailures < 0 || maxFailures > 250))
      throw new IllegalArgumentException("maxFailures must be from 0 to 250, got " + maxFailures);
    Objects.requireNonNull(threads, "threads");
  }

  /** Returns the default options. */
  public static WorkerOptions defaults() {
    return new WorkerOptions(1, Duration.ofSeconds(30), null, Sender.daemons("tuplet-worker"));
  }

  /** Returns a copy with this number of handlers. */
  public WorkerOptions concurrency(int concurrency) {
    return new WorkerOptions(concurrency, claimTimeout, maxFailures, threads);
  }

  /** Returns a copy with this timeout. */
  public WorkerOptions claimTimeout(Duration claimTimeout) {
    return new WorkerOptions(concurrency, claimTimeout, maxFailures, threads);
  }

  /** Returns a copy with this limit for errors. */
  public WorkerOptions maxFailures(int maxFailures) {
    return new WorkerOptions(concurrency, claimTimeout, maxFailures, threads);
  }

  /** Returns a copy with this factory of threads. */
  public WorkerOptions threads(ThreadFactory threads) {
    return new WorkerOptions(concurrency, claimTimeout, maxFailures, threads);
  }

  ClaimOptions encode() {
    var options = ClaimOptions.newBuilder().setTimeout(Values.duration(claimTimeout));
    if (maxFailures != null) options.setErrorsMax(maxFailures == 0 ? NO_LIMIT : maxFailures);
    return options.build();
  }
}
