package dev.tuplet;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.math.BigDecimal;
import java.time.Instant;
import java.time.LocalDate;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.function.Executable;

/** A field is the same field, with the same order of values, in every program. */
class NamesTest extends ServerTestBase {
  record Entry(String id, String tenant, long cents) {}

  @Tag("entry")
  record Swapped(String tenant, String id, long cents) {}

  @Tag("entry")
  record Shorter(String id) {}

  @Tag("entry")
  record Gap(String id, long cents) {}

  private static final Template<Swapped> SWAPPED = Template.of(Swapped.class);
  private static final String TEXT = "is defined as id, but Swapped has tenant there";

  @Test
  void eachCallRefusesARecordWhoseNamesAreElsewhere() throws Exception {
    var owner = client.admin().createSpace("names");
    owner.define(Definition.of(Entry.class).key("id").unique());
    owner.write(new Entry("r1", "acme", 500));
    try (var other = connect(server.url())) {
      var own = other.space("names");
      var acme = SWAPPED.where("tenant", "acme");
      var swapped = new Swapped("acme", "r2", 1);
      for (var call :
          List.<Executable>of(
              () -> own.write(swapped),
              () -> own.writeMany(List.of(swapped)),
              () -> own.put(swapped),
              () -> Sender.join(own.writeAsync(swapped)),
              () -> own.sum(acme, "cents"),
              () -> own.count(acme),
              () -> own.get(Swapped.class, "r1"),
              () -> own.readMany(SWAPPED.orderBy("id")),
              () -> own.read(SWAPPED),
              () -> own.take(SWAPPED),
              () -> own.claimMany(SWAPPED, 1),
              () -> own.increment(acme, "cents", 1),
              () -> own.update(acme, "cents", 1),
              () -> own.delete(acme),
              () -> own.transact(tx -> tx.write(swapped)),
              () -> own.transact(tx -> tx.take(acme)),
              () -> own.view(SWAPPED, Swapped::id),
              () -> own.readers().create("swapped", SWAPPED),
              () -> own.schedules().set("swapped", SHORT, swapped),
              () -> own.worker(SWAPPED, claim -> List.of()).await()))
        throwing(TupletException.class, TEXT, call);
      throwing(TupletException.class, "as tenant", () -> own.get(Gap.class, "r1"));
      assertEquals(Optional.of(new Shorter("r1")), own.get(Shorter.class, "r1"));
    }
    try (var claim = owner.claim(Template.of(Entry.class))) {
      assertEquals(List.of(500L, 0), List.of(claim.tuple().cents(), claim.failures()));
    }
  }

  @Test
  void namesThatComeLaterEndWaitsAndWorkers() throws Exception {
    var owner = client.admin().createSpace("later-names");
    try (var other = connect(server.url())) {
      var own = other.space("later-names");
      var acme = SWAPPED.where("tenant", "acme");
      assertEquals(0L, own.sum(acme, "cents"));
      var worker = own.worker(acme, claim -> List.of());
      var take = background(() -> own.take(acme));
      var read = own.readAsync(acme, Sender.FOREVER);
      owner.define(Definition.of(Entry.class));
      throwing(TupletException.class, TEXT, () -> own.sum(acme, "cents"));
      throwing(TupletException.class, TEXT, worker::await);
      for (var call : List.of(take, read)) assertTrue(outcome(call).toString().contains(TEXT));
    }
  }

  @Test
  void mostCallsDoNotWaitForTheNames() {
    record Unnamed(long id) {}
    var names = client.admin().createSpace("unnamed").names();
    int requests = 0;
    for (int call = 0; call < 1_000; call++) {
      CompletableFuture<Void> checked = names.checked(Unnamed.class);
      if (!checked.isDone()) requests++;
      checked.join();
    }
    assertTrue(requests < 500, requests + " requests");
  }

  enum Rank {
    LOW,
    HIGH
  }

  record Money(BigDecimal amount) {}

  record Bid(String name, BigDecimal price, Rank rank, Optional<Money> fee, Instant at) {}

  @Test
  void theTextOfAValueIsNeverSortedOrAddedUp() {
    var bids = Template.of(Bid.class);
    var definition = Definition.of(Bid.class);
    for (var call :
        List.<Executable>of(
            () -> bids.orderBy("price"),
            () -> bids.orderBy("2"),
            () -> bids.orderBy("rank"),
            () -> bids.orderBy("fee"),
            () -> bids.orderBy("fee.amount"),
            () -> bids.where("price", Match.atLeast(10)),
            () -> bids.where("fee", Match.record(Map.of("amount", Match.not(Match.atMost("9"))))),
            () -> space.max(bids, "price"),
            () -> space.min(bids, "rank"),
            () -> space.sum(bids, "price"),
            () -> space.increment(bids, "price", 1),
            () -> space.get("bid", BigDecimal.ONE),
            () -> definition.key("price"),
            () -> definition.priority("rank"),
            () -> definition.priority("at"))) fails("FIELD_MISMATCH", call);
    invalid("cannot be a bound", () -> Match.atLeast(Rank.HIGH));
    invalid("sort as text", () -> Tuple.of("bid", List.of(BigDecimal.ONE)));
    record Untyped(Number price) {}
    invalid("sort as text", () -> space.write(new Untyped(BigDecimal.ONE)));
    invalid("sort wrongly", () -> Tuple.of("bid", LocalDate.MAX));
  }

  @Test
  void decimalsMatchByTheirValue() {
    var fee = Optional.of(new Money(new BigDecimal("0.50")));
    space.write(new Bid("ann", new BigDecimal("100.00"), Rank.LOW, fee, Instant.EPOCH));
    var bids = Template.of(Bid.class);
    assertEquals(1, space.count(bids.where("price", new BigDecimal("1E+2"))));
    assertEquals(1, space.count(bids.where("price", Match.oneOf(new BigDecimal("100.0")))));
    assertEquals(1, space.count(bids.where("fee", new Money(new BigDecimal("0.5")))));
    assertEquals(0, space.count(bids.where("price", new BigDecimal("100.01"))));
  }
}
