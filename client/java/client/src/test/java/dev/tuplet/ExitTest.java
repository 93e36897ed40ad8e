package dev.tuplet;

import static org.junit.jupiter.api.Assertions.assertEquals;

import java.time.Duration;
import java.util.List;
import java.util.concurrent.locks.LockSupport;
import org.junit.jupiter.api.Test;

/** The library must not keep a JVM from exiting, and must finish its takes before. */
class ExitTest extends ServerTestBase {
  @Test
  void anOpenClientKeepsNoProgramAlive() throws Exception {
    assertEquals(0, exitCodeOf("return"));
  }

  @Test
  void aShutdownHookDoesNotWaitForAHandlerThatExits() throws Exception {
    assertEquals(17, exitCodeOf("exit"));
  }

  @Test
  void aTupleStaysTakenIfItsProgramExitsAtOnce() throws Exception {
    for (var how : List.of("take and exit", "take and return")) {
      space.write(Tuple.of("last"));
      assertEquals(0, exitCodeOf(how));
      until(() -> space.count(Template.of("last"), State.HANDED) == 0);
      assertEquals(0, space.count(Template.of("last")));
    }
  }

  private static int exitCodeOf(String how) throws Exception {
    var java = System.getProperty("java.home") + "/bin/java";
    var classPath = System.getProperty("java.class.path");
    var main = Program.class.getName();
    var program =
        new ProcessBuilder(
                java, "-XX:TieredStopAtLevel=1", "-cp", classPath, main, server.url(), how)
            .start();
    try {
      return program.waitFor();
    } finally {
      program.destroyForcibly();
    }
  }

  /** Runs one job or one take, and leaves its client open. */
  static class Program {
    public static void main(String[] args) throws Exception {
      var how = args[1];
      var space =
          TupletClient.builder()
              .url(args[0])
              .timeout(Duration.ofMinutes(2))
              .connect()
              .space("default");
      if (how.startsWith("take")) {
        // Delays the receipt, which this thread sends.
        var slow =
            Template.of("last")
                .decodedBy(
                    Tuple.class,
                    tuple -> {
                      space.sender.thread.execute(() -> LockSupport.parkNanos(200_000_000));
                      return Tuple.of("last");
                    });
        space.take(slow);
        if (how.endsWith("exit")) System.exit(0);
        return;
      }
      var worker =
          space.worker(
              Template.of(how),
              claim -> {
                if (how.equals("exit")) System.exit(17);
                return List.of(Tuple.of(how, "done"));
              });
      Runtime.getRuntime().addShutdownHook(new Thread(worker::close));
      space.write(Tuple.of(how));
      space.take(Template.of(how, "done"));
      worker.close();
    }
  }
}
