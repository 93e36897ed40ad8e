package dev.tuplet;

import java.io.File;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Comparator;
import java.util.List;
import java.util.regex.Pattern;

/**
 * A real server for your tests, on a free port and in a temporary folder. It exits with the JVM.
 * Runs the program in the system property {@code tuplet.command}, or else {@code tuplet}.
 */
public final class TestServer implements AutoCloseable {
  private static final Pattern SERVING = Pattern.compile("serving .*?(127\\.0\\.0\\.1:\\d+)\\D");

  private final String url;
  private final Path folder;
  private final Process process;

  /** Starts {@code tuplet serve} with these additional options, and waits until it serves. */
  public TestServer(String... options) {
    try {
      folder = Files.createTempDirectory("tuplet-java-");
      var log = folder.resolve("log");
      var command = System.getProperty("tuplet.command", "tuplet");
      // Tags and keys are in several partitions, as in a large cluster.
      var serve = new ProcessBuilder(command, "serve", "--listen=127.0.0.1:0", "--partitions=4");
      serve.command().addAll(List.of("--spread-keys", "--data=" + folder.resolve("data")));
      serve.command().addAll(List.of(options));
      process = serve.redirectErrorStream(true).redirectOutput(log.toFile()).start();
      Runtime.getRuntime().addShutdownHook(new Thread(this::close));
      url = "tuplet://" + awaitAddress(log);
    } catch (IOException | InterruptedException error) {
      throw new IllegalStateException("cannot start a server; is tuplet installed?", error);
    }
  }

  /** Returns the URL for {@link TupletClient#connect(String)}. */
  public String url() {
    return url;
  }

  @Override
  public void close() {
    process.descendants().forEach(ProcessHandle::destroyForcibly);
    process.destroyForcibly().onExit().join();
    try (var paths = Files.walk(folder)) {
      paths.sorted(Comparator.reverseOrder()).map(Path::toFile).forEach(File::delete);
    } catch (IOException alreadyClosed) {
      // The folder is gone.
    }
  }

  private String awaitAddress(Path log) throws IOException, InterruptedException {
    while (process.isAlive()) {
      var serving = SERVING.matcher(Files.readString(log));
      if (serving.find()) return serving.group(1);
      Thread.sleep(50);
    }
    throw new IOException(Files.readString(log));
  }
}
