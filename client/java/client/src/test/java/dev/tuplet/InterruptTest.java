package dev.tuplet;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.util.List;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletableFuture.AsynchronousCompletionTask;
import java.util.concurrent.locks.LockSupport;
import java.util.stream.IntStream;
import org.junit.jupiter.api.Test;

/**
 * A cancelled future or coroutine interrupts its thread, and then drops what the thread returns.
 */
class InterruptTest extends ServerTestBase {
  /** A take calls this constructor in its own thread, when the tuple has arrived. */
  record Interrupting(String call) {
    Interrupting {
      Thread.currentThread().interrupt();
    }
  }

  @Test
  void aTakeThatIsInterruptedAfterItsAnswerLeavesTheTuple() throws Exception {
    space.write(Tuple.of("interrupting", "take"));
    var template = Template.of(Interrupting.class).where("call", "take");
    assertThrows(InterruptedException.class, () -> space.take(template));
    assertEquals(Tuple.of("interrupting", "take"), space.take(Template.of("interrupting", "take")));
  }

  @Test
  void aClaimThatIsInterruptedAfterItsAnswerCountsNoFailure() throws Exception {
    space.write(Tuple.of("interrupting", "claim"));
    var template = Template.of(Interrupting.class).where("call", "claim");
    assertThrows(InterruptedException.class, () -> space.claim(template));
    try (var claim = space.claim(Template.of("interrupting", "claim"))) {
      assertEquals(0, claim.failures());
    }
  }

  @Test
  void aTakeDoesNotWaitWhenItCanNoLongerReturnItsTuple() throws Exception {
    var proxy = new Proxy(server.url());
    var taker = new CompletableFuture<Thread>();
    var template =
        Template.of("unconfirmed")
            .decodedBy(
                Tuple.class,
                tuple -> {
                  proxy.losesAnswers = true;
                  taker.complete(Thread.currentThread());
                  return Tuple.of("unconfirmed");
                });
    space.write(Tuple.of("unconfirmed"));
    try (var own = connect("tuplet://" + proxy.address())) {
      var take = background(() -> own.space("default").take(template));
      var thread = taker.get();
      while (!take.isDone()) {
        assertFalse(LockSupport.getBlocker(thread) instanceof AsynchronousCompletionTask);
        Thread.sleep(10);
      }
      proxy.cut();
      proxy.mend();
    }
  }

  @Test
  void anInterruptedThreadCanCleanUp() {
    var permits = Template.of("permits", Long.class);
    Thread.currentThread().interrupt();
    var own = client.admin().createSpace("interrupted");
    own.writeMany(List.of(Tuple.of("permits", 0), Tuple.of("lock"), Tuple.of("marker")));
    own.increment(permits, "1", 1);
    own.transact(tx -> tx.increment(permits, "1", tx.count(permits)));
    assertEquals(Optional.of(Tuple.of("lock")), own.takeIfExists(Template.of("lock")));
    assertEquals(1, own.delete(Template.of("marker")));
    assertEquals(2L, own.sum(permits, "1"));
    assertTrue(Thread.interrupted());
  }

  @Test
  void aTakeDoesNotWaitInAFutureThatCouldDropItsTuple() {
    var template = Template.of("dropped");
    space.write(Tuple.of("dropped"));
    var future = CompletableFuture.supplyAsync(() -> Sender.unchecked(() -> space.take(template)));
    throwing(IllegalStateException.class, "supplyAsync", () -> Sender.join(future));
    assertTrue(
        CompletableFuture.supplyAsync(() -> space.takeIfExists(template)).join().isPresent());
  }

  @Test
  void aTakenTupleIsAbsentAtOnce() throws Exception {
    var token = Template.of("token");
    for (int count = 0; count < 50; count++) {
      space.write(Tuple.of("token"));
      space.take(token);
      assertEquals(Optional.empty(), space.transactAndGet(tx -> tx.readIfExists(token)));
    }
  }

  @Test
  void aTakeGetsTheNextTupleOfAnOrderedKeyAtOnce() throws Exception {
    var ordered = client.admin().createSpace("ordered");
    ordered.define(Definition.of("line").key("1").ordered());
    var tuples = IntStream.range(0, 50).mapToObj(n -> Tuple.of("line", "a", n)).toList();
    ordered.writeMany(tuples);
    var line = Template.of("line", "a", Long.class);
    for (var tuple : tuples) assertEquals(Optional.of(tuple), ordered.takeIfExists(line));
  }
}
