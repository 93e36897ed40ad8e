package dev.tuplet;

import java.lang.System.Logger.Level;
import java.time.Duration;
import java.util.Arrays;
import java.util.List;
import java.util.Objects;
import java.util.Set;
import java.util.concurrent.CancellationException;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicReference;

/**
 * A running worker: see {@link Space#worker(Template, WorkerOptions, Handler)}.
 *
 * <p>A program that does nothing else waits for it, and lets the running handlers finish on
 * SIGTERM:
 *
 * <pre>{@code
 * Runtime.getRuntime().addShutdownHook(new Thread(worker::close));
 * worker.await();
 * }</pre>
 */
public final class Worker implements AutoCloseable {
  /** The work is repeated after this, if the worker stops before there is room for its results. */
  private static final Duration FULL_PAUSE = Duration.ofSeconds(5);

  private final Set<CompletableFuture<?>> waiting = ConcurrentHashMap.newKeySet();
  private final Set<Thread> threads = ConcurrentHashMap.newKeySet();
  private final AtomicReference<Throwable> failure = new AtomicReference<>();
  private final CountDownLatch running;
  private volatile boolean isStopping;

  private Worker(int concurrency) {
    running = new CountDownLatch(concurrency);
  }

  static <T extends Record> Worker start(
      Space space, Template<T> template, WorkerOptions options, Handler<T> handler) {
    Objects.requireNonNull(handler, "handler");
    var worker = new Worker(options.concurrency());
    for (int count = 0; count < options.concurrency(); count++)
      worker.threads.add(
          options.threads().newThread(() -> worker.work(space, template, options, handler)));
    worker.threads.forEach(Thread::start);
    return worker;
  }

  /** Claims no more tuples. Does not wait for the running handlers. */
  public void stop() {
    isStopping = true;
    waiting.forEach(claiming -> claiming.cancel(false));
  }

  /** Returns whether the worker still claims tuples. */
  public boolean isRunning() {
    return !isStopping;
  }

  /**
   * Waits until the worker has stopped. Throws {@link TupletException} if it cannot continue, for
   * example because its space does not exist.
   */
  public void await() throws InterruptedException {
    running.await();
    if (failure.get() != null) throw Sender.unwrapped(failure.get());
  }

  /**
   * Stops the worker, and waits for the running handlers, however long they take, or until an
   * interrupt.
   */
  @Override
  public void close() {
    stop();
    try {
      if (threads.contains(Thread.currentThread())) return;
      while (!running.await(1, TimeUnit.SECONDS))
        if (threads.stream().filter(Worker::isExiting).count() >= running.getCount()) return;
    } catch (InterruptedException interrupt) {
      Thread.currentThread().interrupt();
    }
  }

  /** A handler in System.exit waits for the shutdown hooks, so a hook must not wait for it. */
  private static boolean isExiting(Thread thread) {
    return Arrays.stream(thread.getStackTrace())
        .anyMatch(frame -> frame.getClassName().equals("java.lang.Shutdown"));
  }

  private <T extends Record> void work(
      Space space, Template<T> template, WorkerOptions options, Handler<T> handler) {
    try {
      while (!isStopping) {
        var claiming = space.claiming(template, Sender.FOREVER, options.encode());
        waiting.add(claiming);
        if (isStopping) claiming.cancel(false);
        try (var claim = Sender.join(claiming).orElseThrow()) {
          claim.waitsForRoom = this::isRunning;
          handle(claim, handler);
        } finally {
          waiting.remove(claiming);
        }
      }
    } catch (Throwable error) {
      boolean isNormal =
          error instanceof CancellationException
              || error instanceof TupletException own && own.reason().equals("CLIENT_CLOSED");
      if (!isNormal && failure.compareAndSet(null, error))
        Sender.LOG.log(
            Level.ERROR, "the worker for " + template + " has stopped: " + error.getMessage());
    } finally {
      stop();
      running.countDown();
    }
  }

  private static <T extends Record> void handle(Claim<T> claim, Handler<T> handler) {
    var interrupter = new Interrupter();
    claim.loss.thenRun(interrupter::interrupt);
    List<? extends Record> results = null;
    Throwable error = null;
    claim.isInHandler = true;
    try {
      results = handler.handle(claim);
    } catch (Throwable thrown) {
      error = thrown;
    } finally {
      interrupter.end();
      claim.isInHandler = false;
    }
    try {
      if (claim.loss.isDone()) throw claim.loss.join();
      if (claim.hasEnded()) {
        if (error != null || results != null && !results.isEmpty())
          Sender.LOG.log(
              Level.WARNING,
              "the handler has ended the claim of "
                  + shown(claim)
                  + " itself, so its outcome is ignored",
              error);
        return;
      }
      if (error == null) error = complete(claim, results == null ? List.of() : results);
      if (error == null) return;
      // A Failure without a cause is expected, so its stack does not help.
      var cause = error instanceof Failure ? error.getCause() : error;
      Sender.LOG.log(
          Level.WARNING, "a worker failed to process " + shown(claim) + ": " + error, cause);
      claim.fail(error);
    } catch (TupletException lost) {
      if (!Set.of("TUPLE_CANCELLED", "TUPLE_STOPPED").contains(lost.reason()))
        Sender.LOG.log(
            Level.WARNING,
            "the work on "
                + shown(claim)
                + (lost.definite() ? " has" : " may have")
                + " no effect: "
                + lost.getMessage());
    }
  }

  /** Returns why the work has failed after all, or null. */
  private static Throwable complete(Claim<?> claim, List<? extends Record> results) {
    try {
      claim.complete(results);
      return null;
    } catch (TupletException rejected) {
      if (Claim.FULL.contains(rejected.reason())) {
        Sender.LOG.log(
            Level.WARNING, "the work on " + shown(claim) + " is repeated: " + rejected.getMessage());
        claim.release(FULL_PAUSE);
        return null;
      }
      if (rejected.code().equals("INVALID_ARGUMENT")) return unstorable(rejected);
      if (rejected.retryable()
          || rejected.reason().equals("CLIENT_CLOSED")
          || Claim.ENDED.contains(rejected.reason())) throw rejected;
      // Without an error, the tuple would return at once, and the handler would run in a loop.
      return rejected;
    } catch (RuntimeException | StackOverflowError invalid) {
      return unstorable(invalid);
    }
  }

  private static Failure unstorable(Throwable error) {
    return new Failure("the results can never be stored: " + error.getMessage()).noRetry();
  }

  /** Logs contain no fields but the tag, because they can be large or secret. */
  private static String shown(Claim<?> claim) {
    return "the tuple "
        + claim.id()
        + " ("
        + Values.decode(claim.stored.getTuple().getFields(0))
        + ")";
  }

  /** Interrupts a handler, and never the next one in its thread. */
  private static final class Interrupter {
    private Thread thread = Thread.currentThread();

    synchronized void interrupt() {
      if (thread != null) thread.interrupt();
    }

    synchronized void end() {
      thread = null;
      Thread.interrupted();
    }
  }
}
