package dev.tuplet;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;

import java.nio.file.Path;
import java.time.Duration;
import java.time.ZoneId;
import java.util.List;
import java.util.Optional;
import java.util.stream.IntStream;
import org.junit.jupiter.api.Test;

/** Writes, health, schedules and their errors. */
class SpaceTest extends ServerTestBase {
  @Test
  void writesHaveLeasesAndDelays() throws Exception {
    var all = Template.of("put", Long.class);
    space.write(Tuple.of("put", 4));
    space.write(Write.of(Tuple.of("put", 5)).delay(Duration.ofHours(1)));
    space.write(Write.of(Tuple.of("put", 6)).lease(SHORT));
    until(() -> space.readMany(all, 9).equals(List.of(Tuple.of("put", 4), Tuple.of("put", 5))));
    assertEquals(List.of(Tuple.of("put", 5)), space.readMany(all, 9, State.DELAYED));
  }

  @Test
  void aPutCanRemoveALease() throws Exception {
    space.define(Definition.of("sold").key("1").unique());
    space.put(Write.of(Tuple.of("sold", 1)).lease(SHORT));
    space.put(Write.of(Tuple.of("sold", 1)).lease(Write.FOREVER));
    space.put(Write.of(Tuple.of("sold", 2)).lease(SHORT));
    until(
        () -> space.readMany(Template.of("sold", Long.class)).equals(List.of(Tuple.of("sold", 1))));
  }

  @Test
  void readManyReturnsAllMatchesOrFails() {
    var all = Template.of("many", Long.class);
    space.writeMany(IntStream.range(0, 1_000).mapToObj(n -> Tuple.of("many", n)).toList());
    assertEquals(1_000, space.readMany(all).size());
    space.write(Tuple.of("many", 1_000));
    fails("REQUEST_TOO_LARGE", () -> space.readMany(all));
    invalid("1 to 1,000", () -> space.readMany(all, 1_001));
  }

  @Test
  void aPutWithADelayDebouncesUntilItsLimit() throws Exception {
    space.define(Definition.of("index").key("1").unique());
    var all = Template.of("index", Match.rest());
    space.put(Write.of(Tuple.of("index", "page", 1)).delay(Duration.ofHours(1)));
    assertEquals(1, space.count(all, State.DELAYED));
    space.put(Write.of(Tuple.of("index", "page", 2)).delay(Duration.ofHours(1)).maxDelay(SHORT));
    assertEquals(Tuple.of("index", "page", 2), space.take(all));
  }

  @Test
  void errorsSayWhatHappened() throws Exception {
    var error = fails("SPACE_NOT_FOUND", () -> client.space("nowhere").write(Tuple.of("a")));
    assertEquals(
        List.of("NOT_FOUND", true, false),
        List.of(error.code(), error.definite(), error.retryable()));
    fails(
        "SPACE_NOT_FOUND",
        () -> client.space("nowhere").worker(Template.of("a"), claim -> null).await());
    fails("SPACE_NOT_FOUND", () -> client.space("nowhere").view(Template.of("a"), Tuple::size));
    fails("REQUEST_TOO_LARGE", () -> space.write(Tuple.of("a", new byte[5_000_000])));
    fails(
        "CONNECTION_LOST",
        () -> TupletClient.builder().url("tuplet://127.0.0.1:1").timeout(SHORT).connect());
    invalid(
        "token without TLS",
        () -> TupletClient.builder().url("tuplet://example.com").token("secret").connect());
    invalid(
        "with certificates",
        () -> TupletClient.builder().url(server.url()).ca(Path.of("ca.crt")).connect());
  }

  @Test
  void aClientIsHealthyWhileOneOfItsAddressesAnswers() throws Exception {
    var proxies = List.of(new Proxy(server.url()), new Proxy(server.url()));
    proxies.get(1).cut();
    try (var own =
        connect("tuplet://" + proxies.get(0).address() + "," + proxies.get(1).address())) {
      // The client must move to its second address.
      proxies.get(0).cut();
      proxies.get(1).mend();
      until(own::isHealthy);
      proxies.get(1).cut();
      assertFalse(own.isHealthy());
    }
  }

  @Test
  void aScheduleKeepsItsTimeZone() throws Exception {
    var zone = ZoneId.of("Europe/Berlin");
    var next = space.schedules().set("tick", "0 0 1 1 *", zone, Tuple.of("tick")).orElseThrow();
    assertEquals(
        List.of(1, 0), List.of(next.atZone(zone).getDayOfYear(), next.atZone(zone).getHour()));
    assertEquals(
        Optional.of(next), space.schedules().set("tick", "0 0 1 1 *", zone, Tuple.of("tick")));
    assertEquals(
        List.of(
            new Schedules.Schedule(
                "tick", null, "0 0 1 1 *", zone.getId(), Tuple.of("tick"), next, null)),
        space.schedules().list());
    fails("REQUEST_INVALID", () -> space.schedules().set("tick", "often", zone, Tuple.of("tick")));
  }
}
