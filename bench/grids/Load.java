import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.Objects;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.atomic.AtomicLong;
import java.util.concurrent.locks.LockSupport;

/**
 * The client. Arguments: system, ports and folder. For each line of input such as {@code write 1.5},
 * it runs this workload for so many seconds, and prints a line of JSON. {@code put} and {@code get} also
 * need the number of keys.
 */
final class Load {
  private static final int THREADS = 64;
  /** The pause after each hand-off. */
  private static final long PAUSE_NANOS = 5_000_000;
  private static final ExecutorService POOL = Executors.newCachedThreadPool();
  private static final AtomicLong KEYS = new AtomicLong();

  /** One operation. Returns its latency in nanoseconds. */
  private interface Operation {
    long run() throws Exception;
  }

  public static void main(String[] args) throws Exception {
    Thread.setDefaultUncaughtExceptionHandler((thread, error) -> {
      error.printStackTrace();
      Runtime.getRuntime().halt(1);
    });
    var cluster = Grid.Cluster.parse(args[1]);
    Grid grid = switch (args[0]) {
      case "tuplet" -> new TupletGrid(cluster);
      case "hazelcast" -> new HazelcastGrid(cluster);
      case "ignite" -> new IgniteGrid(cluster, Path.of(args[2]));
      default -> new KafkaGrid(cluster);
    };
    var input = new BufferedReader(new InputStreamReader(System.in));
    for (String line; (line = input.readLine()) != null; ) {
      String[] words = line.split(" ");
      double seconds = Double.parseDouble(words[1]);
      long keys = words.length > 2 ? Long.parseLong(words[2]) : Long.MAX_VALUE;
      System.out.println(switch (words[0]) {
        case "write", "put" -> measure(THREADS, seconds, () -> write(grid, keys));
        case "get" -> measure(THREADS, seconds, () -> get(grid, Math.min(keys, KEYS.get())));
        case "pairs" -> measure(THREADS, seconds, () -> pair(grid));
        default -> measure(1, seconds, () -> handOff(grid));
      });
    }
    Runtime.getRuntime().halt(0);
  }

  private static long write(Grid grid, long keys) throws Exception {
    long start = System.nanoTime();
    grid.write(KEYS.getAndIncrement() % keys);
    return System.nanoTime() - start;
  }

  private static long get(Grid grid, long keys) {
    long start = System.nanoTime();
    Objects.requireNonNull(grid.get(ThreadLocalRandom.current().nextLong(keys)));
    return System.nanoTime() - start;
  }

  private static long pair(Grid grid) throws Exception {
    long start = System.nanoTime();
    grid.send(start);
    grid.receive(number -> {});
    return System.nanoTime() - start;
  }

  /** From the start of a send until a thread that was waiting has the item. */
  private static long handOff(Grid grid) throws Exception {
    var received = POOL.submit(() -> {
      var nanos = new AtomicLong();
      grid.receive(start -> nanos.set(System.nanoTime() - start));
      return nanos.get();
    });
    LockSupport.parkNanos(PAUSE_NANOS);
    grid.send(System.nanoTime());
    return received.get();
  }

  private static String measure(int threads, double seconds, Operation operation) throws Exception {
    long start = System.nanoTime();
    Callable<List<Long>> loop = () -> {
      var nanos = new ArrayList<Long>();
      do nanos.add(operation.run());
      while (System.nanoTime() - start < seconds * 1e9);
      return nanos;
    };
    var loops = POOL.invokeAll(Collections.nCopies(threads, loop));
    double elapsed = (System.nanoTime() - start) / 1e9;
    var all = new ArrayList<Long>();
    for (var each : loops) all.addAll(each.get());
    Collections.sort(all);
    return "{\"operations\":%s,\"perSecond\":%s,\"p50Ms\":%s,\"p99Ms\":%s}".formatted(
        all.size(), Math.round(all.size() / elapsed), all.get(all.size() / 2) / 1e6, all.get(all.size() * 99 / 100) / 1e6);
  }
}
