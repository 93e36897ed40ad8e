package dev.tuplet;

import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;

/**
 * The receipts of a client's takes that are not confirmed yet. A take must not wait for its own,
 * because it could no longer return the tuple after an interrupt. So the calls that would notice
 * the tuple wait instead, and so does the exit of the JVM.
 */
final class Receipts {
  /** In an outage, a receipt delays others for no longer than this. */
  private static final long WAIT_MS = 1_000;

  private final Thread onExit = new Thread(() -> confirmed().join(), "tuplet-exit");
  private CompletableFuture<?> all = CompletableFuture.completedFuture(null);

  Receipts() {
    unlessExiting(() -> Runtime.getRuntime().addShutdownHook(onExit));
  }

  synchronized void add(CompletableFuture<?> receipt) {
    all =
        CompletableFuture.allOf(
            all, receipt.completeOnTimeout(null, WAIT_MS, TimeUnit.MILLISECONDS));
  }

  /** Completes when the tuples of all earlier takes are gone. */
  synchronized CompletableFuture<?> confirmed() {
    return all.copy();
  }

  void close() {
    unlessExiting(() -> Runtime.getRuntime().removeShutdownHook(onExit));
  }

  private static void unlessExiting(Runnable changeHooks) {
    try {
      changeHooks.run();
    } catch (IllegalStateException exiting) {
      // A client can be opened and closed in a shutdown hook.
    }
  }
}
