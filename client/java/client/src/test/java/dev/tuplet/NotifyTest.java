package dev.tuplet;

import static org.junit.jupiter.api.Assertions.assertEquals;

import java.time.Duration;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.atomic.AtomicInteger;
import org.junit.jupiter.api.Test;

/** Subscriptions and views. */
class NotifyTest extends ServerTestBase {
  @Test
  void eventsContinueWithoutGapOrRepetition() throws Exception {
    var proxy = new Proxy(server.url());
    var seen = new LinkedBlockingQueue<Long>();
    try (var own = connect("tuplet://" + proxy.address());
        var subscription =
            own.space("default")
                .notify(
                    Template.of("event", Long.class),
                    event -> {
                      seen.add(event.tuple().getLong(1));
                      if (event.tuple().getLong(1) == 1)
                        throw new IllegalStateException("a mistake of the listener");
                    },
                    Event.Kind.WRITTEN)) {
      for (long n = 0; n < 9; n += 3) {
        space.write(Tuple.of("event", n));
        assertEquals(n, seen.take());
        proxy.cut();
        space.writeMany(List.of(Tuple.of("event", n + 1), Tuple.of("event", n + 2)));
        proxy.mend();
        assertEquals(List.of(n + 1, n + 2), List.of(seen.take(), seen.take()));
      }
    }
  }

  @Test
  void aPositionContinuesWithTheNextEventOfACommit() throws Exception {
    var paid = Template.of("paid", Long.class);
    String position;
    try (var first = space.notify(paid, event -> {})) {
      position = first.position();
    }
    space.writeMany(List.of(Tuple.of("paid", 0), Tuple.of("paid", 1), Tuple.of("paid", 2)));
    for (long n = 0; n < 3; n++) {
      var next = new CompletableFuture<Event<Tuple>>();
      try (var subscription = space.notify(paid, position, next::complete)) {
        assertEquals(n, next.get().tuple().getLong(1));
        position = next.get().position();
      }
    }
    invalid("expected the position", () -> space.notify(paid, "newest", event -> {}));
  }

  @Test
  void aSubscriptionThatOnlyListsTuplesEnds() throws Exception {
    var kinds = new ArrayList<Event.Kind>();
    space.write(Tuple.of("listed"));
    space
        .notify(
            Template.of("listed"),
            Subscription.From.ALL,
            event -> kinds.add(event.kind()),
            Event.Kind.PRESENT)
        .await();
    assertEquals(List.of(Event.Kind.PRESENT, Event.Kind.SYNCED), kinds);
  }

  @Test
  void aKeyThatIsReplacedInOneStepIsNeverAbsentFromAView() throws Exception {
    var rates = Template.of("rate", Long.class);
    var view = new CompletableFuture<View<Integer, Tuple>>();
    var seen = new LinkedBlockingQueue<List<Tuple>>();
    space.write(Tuple.of("rate", 1));
    try (var own = space.view(rates, Tuple::size, (now, old) -> seen.add(view.join().getAll(2)))) {
      view.complete(own);
      space.transact(
          tx -> {
            tx.take(rates);
            tx.write(Tuple.of("rate", 2));
          });
      assertEquals(List.of(Tuple.of("rate", 2)), seen.take());
    }
  }

  record Price(String item, long cents) {}

  @Test
  void aViewHasDelayedTuplesAsAReadDoes() {
    space.write(Write.of(new Price("a", 1)).delay(Duration.ofHours(1)));
    try (var view = space.view(Template.of(Price.class), Price::item)) {
      assertEquals(List.of(new Price("a", 1)), view.values());
    }
  }

  @Test
  void aViewFollowsChangesAlsoIfItHasMissedEvents() throws Exception {
    var forgetful = new TestServer("--event-age", "100ms");
    var proxy = new Proxy(forgetful.url());
    try (forgetful;
        var direct = connect(forgetful.url());
        var own = connect("tuplet://" + proxy.address())) {
      var prices = direct.space("default");
      var all = Template.of(Price.class);
      prices.define(Definition.of(Price.class).key("item").unique());
      prices.writeMany(List.of(new Price("a", 1), new Price("b", 2), new Price("c", 3)));
      var changes = new LinkedBlockingQueue<List<Price>>();
      var cheap = all.where("cents", Match.lessThan(10));
      var view =
          own.space("default")
              .view(cheap, Price::item, (now, old) -> changes.add(Arrays.asList(now, old)));
      assertEquals(3, view.size());
      prices.put(new Price("a", 5));
      assertEquals(List.of(new Price("a", 5), new Price("a", 1)), changes.take());
      prices.put(new Price("b", 50));
      assertEquals(Arrays.asList(null, new Price("b", 2)), changes.take());
      var restarts = new AtomicInteger();
      own.space("default")
          .notify(
              all,
              Subscription.From.ALL,
              event -> restarts.addAndGet(event.kind() == Event.Kind.RESTARTED ? 1 : 0));
      while (restarts.get() == 0) {
        proxy.cut();
        prices.takeIfExists(all.where("item", "c"));
        for (int count = 0; count < 5; count++) {
          prices.put(new Price("z", 99));
          Thread.sleep(300);
        }
        proxy.mend();
        Thread.sleep(2_500);
      }
      assertEquals(Arrays.asList(null, new Price("c", 3)), changes.take());
      assertEquals(
          List.of(Optional.of(new Price("a", 5)), Optional.empty()),
          List.of(view.get("a"), view.get("c")));
    }
  }
}
