package dev.tuplet;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.util.List;
import java.util.Map;
import java.util.Optional;
import org.junit.jupiter.api.Test;

/** Keys and queries with records. The conformance suite tests them with plain tuples. */
class GridTest extends ServerTestBase {
  record Address(String city) {}

  record Player(String name, long score, Address address) {}

  record Coach(long age, String name) {}

  private static final Template<Player> PLAYERS = Template.of(Player.class);

  @Test
  void componentsCanHaveAnyIdentifier() throws Exception {
    record Probe(long _id, long größe, String $ref) {}
    space.define(Definition.of(Probe.class).key("_id").unique());
    space.put(new Probe(1, 5, "a"));
    var probe = Template.of(Probe.class).where("_id", 1L).where("$ref", "a");
    assertEquals(Optional.of(7L), space.increment(probe, "größe", 2));
  }

  @Test
  void componentsNameTheFieldsOfKeysAndQueries() throws Exception {
    space.define(Definition.of(Player.class).key("name").unique());
    var ann = new Player("ann", 70, new Address("Rome"));
    var bob = new Player("bob", 90, new Address("Bern"));
    space.put(new Player("ann", 0, bob.address()));
    space.put(new Player("bob", 80, bob.address()));
    space.put(ann);
    assertEquals(Optional.of(90L), space.increment(PLAYERS.where("name", "bob"), "score", 10));
    assertEquals(Optional.empty(), space.increment(PLAYERS.where("name", "cy"), "score", 10));
    assertEquals(
        List.of(Optional.empty(), Optional.of(bob)),
        space.getMany(Player.class, List.of("cy", "bob")));
    assertEquals(List.of(bob, ann), space.readMany(PLAYERS.orderBy("address.city"), 9));
    var best = PLAYERS.orderBy("score").descending().where("name", Match.any()).or(PLAYERS);
    assertEquals(bob, space.read(best));
    assertEquals(160L, space.sum(PLAYERS, "score"));
    assertEquals(1, space.delete(Player.class, "ann"));
    assertEquals(Optional.empty(), space.get(Player.class, "ann"));
  }

  @Test
  void optionsThatWouldHaveNoEffectAreRejected() {
    var sorted = PLAYERS.orderBy("score");
    invalid("can use orderBy", () -> space.worker(sorted, claim -> null));
    invalid("can use orderBy", () -> space.increment(sorted, "score", 1));
    invalid("needs orderBy", PLAYERS::descending);
    invalid("no component points", () -> PLAYERS.orderBy("points"));
    invalid("no names", () -> Definition.of("player").key("name"));
    invalid("same position", () -> Definition.of(Player.class, Coach.class).key("name"));
    invalid("at least 1", () -> Definition.of(Player.class).concurrency(0));
    invalid("nested field", () -> space.increment(PLAYERS, "address.zip", 1));
    invalid("maxDelay", () -> space.write(Write.of(Tuple.of("player")).maxDelay(SHORT)));
  }

  @Test
  void aRateIsACountAndAPeriod() {
    var mail = Definition.of("mail");
    var periodsMs = Map.of("s", 1_000, "10m", 600_000, "1.5h", 5_400_000, "249.5ms", 250);
    periodsMs.forEach(
        (period, ms) -> {
          var rate = mail.rate("5/" + period).encoded.getRate().getTotal();
          assertEquals(5, rate.getCount());
          assertEquals((long) ms, Values.duration(rate.getPeriod()).toMillis());
        });
    for (var text : List.of("", "5", "0/s", "5/0", "5/0.4ms", "5/.5s", "5/sec", "1000000000/s"))
      invalid("such as \"5/s\"", () -> mail.ratePerKey(text));
    invalid("such as \"5/s\"", () -> mail.rate("1/36526d"));
  }

  @Test
  void anOlderDefinitionLogsAWarning() {
    space.define(Definition.of("newsletter").rate("20/s").version(2));
    space.define(Definition.of("newsletter").rate("5/s"));
    var warnings = logged.stream().filter(text -> text.contains("newsletter")).toList();
    assertEquals(1, warnings.size());
    assertTrue(warnings.get(0).matches(".*count: 20 .*pass version 3"), warnings.get(0));
  }
}
