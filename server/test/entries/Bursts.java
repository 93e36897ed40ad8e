import dev.tuplet.Claim;
import dev.tuplet.Definition;
import dev.tuplet.Space;
import dev.tuplet.Template;
import dev.tuplet.TupletClient;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.Executors;
import java.util.stream.IntStream;

/** Sends 64 calls at once: see bursts.ts. Argument: a URL. */
public class Bursts {
  private static final int CALLS = 64;

  record Job(long n) {}

  record Counter(long n, long value) {}

  record Order(long n) {}

  record Ship(long n) {}

  public static void main(String[] args) throws Exception {
    try (var client = TupletClient.connect(args[0]);
        var threads = Executors.newVirtualThreadPerTaskExecutor()) {
      var space = client.space("default");
      space.define(Definition.of(Counter.class).key("n").unique());
      for (String line = IO.readln(); line != null; line = IO.readln()) {
        var verb = line;
        var claims = new ArrayList<Claim<Order>>();
        while (verb.equals("step") && claims.size() < CALLS)
          claims.add(space.claim(Template.of(Order.class)));
        IO.println("ready");
        IO.readln();
        var calls =
            IntStream.range(0, CALLS)
                .<Callable<Void>>mapToObj(n -> () -> send(space, verb, n, claims));
        for (var sent : threads.invokeAll(calls.toList())) sent.get();
        IO.println("done");
      }
    }
  }

  private static Void send(Space space, String verb, int n, List<Claim<Order>> claims)
      throws InterruptedException {
    var first = Template.of(Counter.class).where("n", 0);
    switch (verb) {
      case "write" -> space.write(new Job(n));
      case "take" -> space.take(Template.of(Job.class).where("n", n));
      case "put" -> space.put(new Counter(n, 0));
      case "increment" -> space.increment(first, "value", 1);
      case "commit" ->
          space.transact(
              tx -> {
                tx.increment(first, "value", 1);
                tx.write(new Order(n));
              });
      default -> claims.get(n).transact("ship", tx -> tx.write(new Ship(n)));
    }
    return null;
  }
}
