import dev.tuplet.Template;
import dev.tuplet.TupletClient;
import java.time.Duration;
import java.util.List;

/** Squares numbers until it is killed. Arguments: a URL, and how many jobs it writes itself. */
public class SquareWorker {
  record Square(long n) {}

  record Squared(long n, long square) {}

  public static void main(String[] args) throws Exception {
    int jobs = Integer.parseInt(args[1]);
    try (var client =
        TupletClient.builder().url(args[0]).timeout(Duration.ofMinutes(3)).connect()) {
      var space = client.space("default");
      var worker =
          space.worker(
              Template.of(Square.class),
              claim -> {
                long n = claim.tuple().n();
                System.out.println("squaring " + n);
                if (n == 0) claim.step("print", key -> System.out.println(key));
                return List.of(new Squared(n, n * n));
              });
      for (int n = 1; n <= jobs; n++) space.write(new Square(n));
      worker.await();
    }
  }
}
