package dev.tuplet;

import static org.junit.jupiter.api.Assertions.assertEquals;

import java.time.Duration;
import java.util.List;
import org.junit.jupiter.api.Test;

/** The library must not keep a JVM from exiting. */
class ExitTest extends ServerTestBase {
  @Test
  void anOpenClientKeepsNoProgramAlive() throws Exception {
    assertEquals(0, exitCodeOf("return"));
  }

  @Test
  void aShutdownHookDoesNotWaitForAHandlerThatExits() throws Exception {
    assertEquals(17, exitCodeOf("exit"));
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

  /** Runs one job, and leaves its client open. */
  static class Program {
    public static void main(String[] args) throws Exception {
      var how = args[1];
      var space =
          TupletClient.builder()
              .url(args[0])
              .timeout(Duration.ofMinutes(2))
              .connect()
              .space("default");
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
