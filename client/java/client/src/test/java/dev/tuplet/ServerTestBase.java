package dev.tuplet;

import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.time.Duration;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import java.util.concurrent.FutureTask;
import java.util.logging.Logger;
import org.junit.jupiter.api.function.Executable;

/** One server and client for all tests. They run at the same time, so each uses its own tags. */
abstract class ServerTestBase {
  static final Duration SHORT = Duration.ofMillis(10);
  static final TestServer server = new TestServer();
  static final TupletClient client = connect(server.url());
  static final Space space = client.space("default");

  /** The warnings of all tests. */
  static final List<String> logged = new CopyOnWriteArrayList<>();

  /** The log manager would forget the filter of a logger without a reference. */
  private static final Logger log = Logger.getLogger("dev.tuplet");

  static {
    log.setFilter(entry -> logged.add(entry.getMessage()));
  }

  static boolean hasWarned(String text) {
    return logged.stream().anyMatch(warning -> warning.contains(text));
  }

  static TupletClient connect(String url) {
    return TupletClient.builder().url(url).timeout(Duration.ofMinutes(2)).connect();
  }

  static <V> Future<V> background(Callable<V> work) {
    var task = new FutureTask<>(work);
    Sender.daemons("test").newThread(task).start();
    return task;
  }

  /** The result or the exception. */
  static Object outcome(Future<?> future) {
    try {
      return future.get();
    } catch (ExecutionException | InterruptedException error) {
      return error.getCause();
    }
  }

  static void until(Callable<Boolean> condition) throws Exception {
    while (!condition.call()) Thread.sleep(100);
  }

  static TupletException fails(String reason, Executable code) {
    return throwing(TupletException.class, reason + ":", code);
  }

  static void invalid(String text, Executable code) {
    throwing(IllegalArgumentException.class, text, code);
  }

  static <E extends Exception> E throwing(Class<E> type, String text, Executable code) {
    var error = assertThrows(type, code);
    assertTrue(error.toString().contains(text), () -> "expected " + text + " in " + error);
    return error;
  }
}
