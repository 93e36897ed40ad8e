package dev.tuplet;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.lang.reflect.Modifier;
import java.nio.file.Path;
import java.time.Duration;
import java.time.ZoneId;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.Future;
import java.util.concurrent.FutureTask;
import java.util.concurrent.locks.LockSupport;
import org.junit.jupiter.api.Test;

/** Writes, takes, schedules and their errors. */
class SpaceTest extends ServerTestBase {
  @Test
  void writesHaveConditionsLeasesAndDelays() throws Exception {
    var all = Template.of("put", Long.class);
    assertEquals(
        List.of(true, false),
        List.of(
            space.writeIfAbsent(Tuple.of("put", 1), all),
            space.writeIfAbsent(Tuple.of("put", 2), all)));
    space.writeReplacing(Tuple.of("put", 3), all);
    assertFalse(space.replace(Template.of("put", 1), Tuple.of("put", 4)));
    assertTrue(space.replace(Template.of("put", 3), Tuple.of("put", 4)));
    space.write(Write.of(Tuple.of("put", 5)).delay(Duration.ofHours(1)));
    space.write(Write.of(Tuple.of("put", 6)).lease(SHORT));
    until(() -> space.readMany(all, 9).equals(List.of(Tuple.of("put", 4))));
    assertEquals(List.of(Tuple.of("put", 5)), space.readMany(all, 9, State.DELAYED));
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
    fails("TUPLE_MISSING", () -> space.update(Template.of("missing"), tuple -> tuple));
    fails(
        "CONNECTION_LOST",
        () -> TupletClient.builder().url("tuplet://127.0.0.1:1").timeout(SHORT).connect());
    invalid(
        "with a token",
        () -> TupletClient.builder().url("tuplet://example.com").token("secret").connect());
    invalid(
        "with certificates",
        () -> TupletClient.builder().url(server.url).ca(Path.of("ca.crt")).connect());
  }

  @Test
  void anInterruptedOrCancelledTakeLosesNoTuple() throws Exception {
    int left = 0;
    for (int n = 0; n < 60; n++) {
      var template = Template.of("cancel", n);
      var blocking = new FutureTask<>(() -> space.take(template));
      var thread = new Thread(blocking);
      Future<Tuple> taking = n % 2 == 0 ? blocking : space.takeAsync(template);
      if (n % 2 == 0) thread.start();
      var written = space.writeAsync(Tuple.of("cancel", n));
      if (n % 3 > 0) written.get();
      if (n % 3 > 1) Thread.sleep(1);
      thread.interrupt();
      if (n % 2 == 1 && taking.cancel(true)) left++;
      else if (outcome(taking) instanceof InterruptedException) left++;
      else assertEquals(Tuple.of("cancel", n), taking.get());
      written.get();
    }
    long expected = left;
    until(() -> space.count(Template.of("cancel", Long.class), State.READY) == expected);
  }

  @Test
  void aTakeThatIsRemovingItsTupleCannotBeCancelled() throws Exception {
    space.write(new Slow(1));
    var taking = space.takeAsync(Template.of(Slow.class));
    Slow.DECODING.await();
    assertEquals(
        List.of(false, false),
        List.of(taking.cancel(true), taking.completeExceptionally(new Exception())));
    Slow.GO.countDown();
    assertEquals(1L, taking.get().n());
  }

  record Slow(long n) {
    static final CountDownLatch DECODING = new CountDownLatch(2);
    static final CountDownLatch GO = new CountDownLatch(1);

    Slow {
      DECODING.countDown();
      while (DECODING.getCount() == 0 && GO.getCount() > 0) LockSupport.parkNanos(1_000_000);
    }
  }

  @Test
  void callsWhoseAnswersAreLostTakeEffectOnce() throws Exception {
    var proxies = List.of(new Proxy(server.url), new Proxy(server.url));
    proxies.get(1).cut();
    try (var own =
        connect("tuplet://" + proxies.get(0).address() + "," + proxies.get(1).address())) {
      var far = own.space("default");
      space.writeMany(List.of(Tuple.of("lost", "job"), Tuple.of("lost", "gift")));
      var claim = far.claim(Template.of("lost", "job"));
      proxies.get(0).losesAnswers = true;
      var written = far.writeAsync(Tuple.of("lost", "write"));
      var taken = far.takeAsync(Template.of("lost", "gift"));
      var completed =
          CompletableFuture.runAsync(
              () -> claim.complete(Tuple.of("lost", "result")), work -> new Thread(work).start());
      until(() -> space.count(Template.of("lost", Match.oneOf("write", "result"))) == 2);
      // The client must move to its second address.
      proxies.get(0).cut();
      proxies.get(1).mend();
      CompletableFuture.allOf(written, taken, completed).get();
      assertEquals(2L, space.count(Template.of("lost", String.class), State.values()));
      until(own::isHealthy);
      proxies.get(1).cut();
      assertFalse(own.isHealthy());
    }
  }

  /** Java 17 has no virtual threads, so this checks the cause. */
  @Test
  void aTakePinsNoVirtualThread() {
    for (var method : Taking.class.getDeclaredMethods())
      assertFalse(Modifier.isSynchronized(method.getModifiers()), method.toString());
  }

  @Test
  void schedulesAreCreatedOnceChangedAndRemoved() throws Exception {
    var zone = ZoneId.of("Europe/Berlin");
    var next = space.schedule("tick", "0 0 1 1 *", zone, Tuple.of("tick")).orElseThrow();
    assertEquals(
        List.of(1, 0), List.of(next.atZone(zone).getDayOfYear(), next.atZone(zone).getHour()));
    assertEquals(Optional.of(next), space.schedule("tick", "0 0 1 1 *", zone, Tuple.of("tick")));
    assertEquals(
        1L, space.count(Template.of("tuplet/schedule", "tick", 1, Match.rest()), State.values()));
    fails("REQUEST_INVALID", () -> space.schedule("tick", "often", zone, Tuple.of("tick")));
    space.schedule("tick", Duration.ofSeconds(1), Tuple.of("tick"));
    space.take(Template.of("tick"));
    assertEquals(List.of(true, false), List.of(space.unschedule("tick"), space.unschedule("tick")));
  }
}
