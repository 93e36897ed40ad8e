import dev.tuplet.Template;
import dev.tuplet.TupletClient;
import dev.tuplet.WorkerOptions;
import java.time.Duration;
import java.util.List;

/**
 * Squares numbers until it is killed. Arguments: a URL, and "work", "hang" or a number. With
 * "hang", each attempt at the number 1 lasts until the claim is lost. With a number, it writes that
 * many jobs while it works.
 */
public class SquareWorker {
  record Square(long n) {}

  record Squared(long n, long square) {}

  public static void main(String[] args) throws Exception {
    int jobs = args[1].matches("\\d+") ? Integer.parseInt(args[1]) : 0;
    boolean hangs = args[1].equals("hang");
    var timeout = Duration.ofSeconds(args[1].equals("work") ? 120 : 3);
    try (var client =
        TupletClient.builder().url(args[0]).timeout(Duration.ofMinutes(3)).connect()) {
      var space = client.space("default");
      var options = WorkerOptions.defaults().claimTimeout(timeout);
      var worker =
          space.worker(
              Template.of(Square.class),
              options,
              claim -> {
                long n = claim.tuple().n();
                System.out.println("squaring " + n);
                if (n == 0) claim.step("print", key -> System.out.println(key));
                while (hangs && n == 1 && claim.lost().isEmpty()) Thread.sleep(50);
                return List.of(new Squared(n, n * n));
              });
      for (int n = 1; n <= jobs; n++) space.write(new Square(n));
      worker.await();
    }
  }
}
