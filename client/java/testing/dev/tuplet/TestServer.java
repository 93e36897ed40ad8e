package dev.tuplet;

import java.io.File;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.Comparator;
import java.util.List;
import java.util.regex.Pattern;

/** A server of this checkout, on a free port and in a temporary folder. It ends with the JVM. */
public final class TestServer implements AutoCloseable {
  /** The top of the repository. Maven runs tests in the folder of their module. */
  public static final Path CHECKOUT = Path.of("../../..");

  private static final Pattern SERVING = Pattern.compile("serving .*?(127\\.0\\.0\\.1:\\d+)\\D");

  public final String url;
  private final Path folder;
  private final Process process;

  /** Starts {@code tuplet serve} with these further options, and waits until it serves. */
  public TestServer(String... options) {
    try {
      folder = Files.createTempDirectory("tuplet-java-");
      var log = folder.resolve("log");
      var serve = tuplet("serve", "--listen=127.0.0.1:0", "--partitions=4");
      serve.command().add("--data=" + folder.resolve("data"));
      serve.command().addAll(List.of(options));
      process = serve.redirectOutput(log.toFile()).start();
      Runtime.getRuntime().addShutdownHook(new Thread(this::close));
      url = "tuplet://" + awaitAddress(log);
    } catch (IOException | InterruptedException error) {
      throw new IllegalStateException("cannot start a server", error);
    }
  }

  /** Creates a space, and returns its name. */
  public String createSpace(String name) throws IOException, InterruptedException {
    var create = tuplet("space", "create", name, "--server", url).start();
    var output = new String(create.getInputStream().readAllBytes());
    if (create.waitFor() != 0) throw new IOException(output);
    return name;
  }

  @Override
  public void close() {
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
    throw new IOException(
        "run `npm ci && npm run build` in the checkout\n" + Files.readString(log));
  }

  private static ProcessBuilder tuplet(String... args) {
    var command = new ArrayList<>(List.of("node", CHECKOUT + "/server/bin/tuplet.js"));
    command.addAll(List.of(args));
    return new ProcessBuilder(command).redirectErrorStream(true);
  }
}
