package dev.tuplet;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.Semaphore;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Function;
import java.util.stream.Stream;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;

/** Transactions with records, exceptions and threads. The conformance suite tests the rest. */
class TransactionTest extends ServerTestBase {
  record Account(String name, long cents) {
    Account plus(long more) {
      return new Account(name, cents + more);
    }
  }

  record Seat(long number) {}

  private static final Template<Account> ACCOUNTS = Template.of(Account.class);

  @BeforeAll
  static void define() {
    space.define(Definition.of(Account.class).key("name").unique());
  }

  private static long cents(Reads reads, String name) {
    return reads.get(Account.class, name).orElseThrow().cents();
  }

  /** Changes an account from inside the function of a transaction. */
  private static void interfere(String name) {
    var sum = outcome(background(() -> space.increment(ACCOUNTS.where("name", name), "cents", 1)));
    assertTrue(((Optional<?>) sum).isPresent());
  }

  @Test
  void transactionsInManyThreadsLoseNoUpdate() throws Exception {
    Callable<Void> deposit =
        () -> {
          space.transact(
              tx -> tx.put(tx.get(Account.class, "a").orElse(new Account("a", 0)).plus(10)));
          return null;
        };
    for (var each : Stream.generate(() -> background(deposit)).limit(8).toList()) each.get();
    assertEquals(80, cents(space, "a"));
  }

  @Test
  void anExceptionChangesNothingAndCountsOnlyIfItsReadsStillHold() {
    space.put(new Account("b", 0));
    var runs = new AtomicInteger();
    invalid(
        "has 1",
        () ->
            space.transact(
                tx -> {
                  long cents = cents(tx, "b");
                  tx.delete(Account.class, "b");
                  if (runs.incrementAndGet() == 1) interfere("b");
                  throw new IllegalArgumentException("b has " + cents);
                }));
    assertEquals(1, cents(space, "b"));
  }

  @Test
  void aFunctionCannotSwallowAWait() throws Exception {
    var caught = new CopyOnWriteArrayList<Exception>();
    var waits = new CountDownLatch(1);
    Function<Transaction, Object> body =
        tx -> {
          try {
            return tx.take(Template.of("gpu"));
          } catch (Exception error) {
            return caught.add(error);
          } catch (Throwable asInRunCatching) {
            waits.countDown();
            return "none";
          }
        };
    var taking = background(() -> space.transactAndGet(body));
    waits.await();
    space.write(Tuple.of("gpu"));
    assertEquals(List.of(Tuple.of("gpu"), List.of()), List.of(taking.get(), caught));
  }

  @Test
  void aFunctionCannotSwallowAConflict() {
    space.put(new Account("c", 0));
    var runs = new AtomicInteger();
    Function<Transaction, Long> body =
        tx -> {
          long before = cents(tx, "c");
          if (runs.incrementAndGet() == 1) interfere("c");
          try {
            return before + cents(tx, "c");
          } catch (Throwable asInRunCatching) {
            return -1L;
          }
        };
    assertEquals(2, space.transactAndGet(body));
  }

  @Test
  void aWaitEndsWithItsLimitOrAnInterrupt() {
    var never = Template.of("never taken");
    var error = fails("TUPLE_MISSING", () -> space.transact(SHORT, tx -> tx.take(never)));
    assertSame(never, error.condition().orElseThrow());
    error = fails("TUPLE_MISSING", () -> space.transact(SHORT, tx -> tx.read(never)));
    assertSame(never, error.condition().orElseThrow());
    fails("REQUEST_INVALID", () -> space.transact(Transaction::retry));
    fails(
        "CANCELLED",
        () ->
            space.transact(
                tx -> {
                  tx.readIfExists(never);
                  Thread.currentThread().interrupt();
                  tx.retry();
                }));
    assertTrue(Thread.interrupted());
  }

  @Test
  void aWaitEndsAlthoughItsReadsKeepChanging() {
    space.put(new Account("busy", 0));
    fails(
        "TUPLE_MISSING",
        () ->
            space.transact(
                Duration.ZERO,
                tx -> {
                  var account = tx.get(Account.class, "busy").orElseThrow();
                  // As soon as the read is a hold, this put comes too late.
                  CompletableFuture.runAsync(() -> space.put(account.plus(1)))
                      .completeOnTimeout(null, 50, TimeUnit.MILLISECONDS)
                      .join();
                  tx.retry();
                }));
  }

  @Test
  void theExceptionHasTheConditionThatHasFailed() throws Exception {
    var account = new Account("d", 1);
    var rich = ACCOUNTS.where("name", "d").where("cents", Match.atLeast(2));
    space.writeMany(List.of(account, Tuple.of("payment")));
    try (var claim = space.claim(Template.of("payment"))) {
      var error =
          fails(
              "CONDITION_FAILED",
              () ->
                  claim.complete(
                      tx -> {
                        tx.write(Tuple.of("paid"));
                        tx.increment(rich, "cents", -2);
                      }));
      assertSame(rich, error.condition().orElseThrow());
      error = fails("KEY_EXISTS", () -> claim.complete(Tuple.of("paid"), account));
      assertSame(account, error.condition().orElseThrow());
      assertEquals(1L, claim.<Long>completeAndGet(tx -> cents(tx, "d")));
    }
    assertEquals(0, space.count(Template.of("paid").or(Template.of("payment"))));
  }

  @Test
  void aFunctionCannotCallItsSpaceOrKeepItsTransaction() {
    var same = client.space("default");
    var stray = Template.of("stray");
    List<Callable<?>> calls =
        List.of(
            () -> same.count(stray),
            () -> same.read(stray),
            () -> same.readIfExists(stray),
            () -> same.takeIfExists(stray),
            () -> same.take(stray, SHORT),
            () -> same.cancel(stray),
            () -> same.writeAsync(Tuple.of("stray")),
            () -> same.transactAndGet(tx -> tx.count(stray)));
    var other = client.admin().createSpace("beside");
    Transaction ended =
        space.transactAndGet(
            tx -> {
              for (var call : calls) throwing(TupletException.class, "Use `tx`", call::call);
              assertEquals(0, other.count(stray));
              return tx;
            });
    fails("REQUEST_INVALID", () -> ended.write(Tuple.of("stray")));
    assertEquals(0, space.count(stray));
  }

  @Test
  void aCallFromAnotherThreadFailsTheTransactionEvenIfItsFutureIsIgnored() {
    fails(
        "REQUEST_INVALID",
        () -> space.transact(tx -> outcome(background(() -> tx.write(Tuple.of("threaded"))))));
  }

  @Test
  void aCallThroughASecondClientWarns() {
    try (var second = connect(server.url())) {
      space.transact(tx -> second.space("default").count(Template.of("stray")));
    }
    assertTrue(hasWarned("was called inside a transaction"));
  }

  @Test
  void aDiscardedRunClosesItsResourcesAndItsLaterCallsThrowErrors() {
    var never = Template.of("never free");
    var limiter = new Semaphore(1);
    var errors = new CopyOnWriteArrayList<Object>();
    Function<Transaction, Object> body =
        tx -> {
          limiter.acquireUninterruptibly();
          try (AutoCloseable resource = () -> tx.count(never)) {
            return tx.take(never);
          } catch (Exception error) {
            return errors.add(error);
          } finally {
            limiter.release();
            errors.add(outcome(background(() -> tx.count(never))));
          }
        };
    fails("TUPLE_MISSING", () -> space.transactAndGet(SHORT, body));
    assertEquals(1, limiter.availablePermits());
    assertTrue(errors.stream().allMatch(Transaction.Discarded.class::isInstance), errors::toString);
  }

  @Test
  void aRunThatHasReadAStateWhichNeverExistedRunsAgain() {
    record End(String name, long at) {}
    space.define(Definition.of(End.class).key("name").unique());
    space.writeMany(List.of(new End("head", 0), new End("tail", 2)));
    Callable<Void> move =
        () ->
            space.transactAndGet(
                tx -> {
                  tx.put(new End("head", 3));
                  return tx.put(new End("tail", 5));
                });
    var runs = new AtomicInteger();
    Function<Transaction, Long> walk =
        tx -> {
          long tail = tx.get(End.class, "tail").orElseThrow().at();
          if (runs.incrementAndGet() == 1) outcome(background(move));
          long sum = 0;
          for (long at = tx.get(End.class, "head").orElseThrow().at(); at != tail; at++)
            sum += tx.get(Account.class, "cell " + at).map(Account::cents).orElse(10L);
          return sum;
        };
    assertEquals(20, space.transactAndGet(walk));
  }

  @Test
  void anExceptionAfterMoreReadsThanOneRequestCanConfirmReachesTheCaller() {
    invalid(
        "the last one",
        () ->
            space.transact(
                tx -> {
                  for (int at = 0; at <= 1_000; at++) tx.get(Account.class, "unknown " + at);
                  throw new IllegalArgumentException("the last one");
                }));
  }

  @Test
  void aTimeoutAfterConflictsNamesTheRecord() {
    space.put(new Account("contended", 0));
    var builder = TupletClient.builder().url(server.url()).timeout(Duration.ofSeconds(5));
    Function<Transaction, Object> body =
        tx -> {
          cents(tx, "contended");
          interfere("contended");
          return cents(tx, "contended");
        };
    try (var hasty = builder.connect()) {
      var error = fails("CONFLICT", () -> hasty.space("default").transactAndGet(body));
      assertTrue(error.getMessage().matches(".*timed out after.*account.*"), error::getMessage);
    }
  }

  @Test
  void aChangeOfADelayedJobDoesNotStartIt() {
    record Erase(long user, String note, Optional<String> by) {}
    var erasures = Template.of(Erase.class).where("user", 1);
    space.define(Definition.of(Erase.class).key("user").unique());
    space.write(Write.of(new Erase(1, "", Optional.empty())).delay(Duration.ofDays(30)));
    space.transact(tx -> tx.put(new Erase(1, "call", tx.get(Erase.class, 1).orElseThrow().by())));
    assertTrue(space.update(erasures, Map.of("note", "confirmed", "by", "ann")));
    invalid("expected java.lang.String", () -> space.update(erasures, "note", 5));
    var changed = new Erase(1, "confirmed", Optional.of("ann"));
    assertEquals(List.of(changed), space.readMany(erasures, State.DELAYED));
  }

  @Test
  void theListsAndMapsOfARecordThatWasReadAreUnmodifiable() {
    record Cart(List<List<String>> items, Map<String, Object> notes) {}
    space.write(new Cart(List.of(List.of("tea")), Map.of("gifts", List.of(1))));
    var cart = space.transactAndGet(tx -> tx.read(Template.of(Cart.class)));
    for (var list : List.of(cart.items(), cart.items().get(0), (List<?>) cart.notes().get("gifts")))
      assertThrows(UnsupportedOperationException.class, list::clear);
    assertThrows(UnsupportedOperationException.class, cart.notes()::clear);
  }

  @Test
  void theFunctionOfCompleteCannotReturnTuplesThatAreDropped() throws Exception {
    record Ship(long id) {}
    var ships = Template.of(Ship.class);
    space.writeMany(List.of(Tuple.of("sale"), Tuple.of("sale"), new Ship(0)));
    try (var claim = space.claim(Template.of("sale"))) {
      fails("REQUEST_INVALID", () -> claim.complete(tx -> new Ship(1)));
      fails("REQUEST_INVALID", () -> claim.complete(tx -> List.of("ship", 1)));
      fails("REQUEST_INVALID", () -> claim.complete(tx -> tx.readMany(ships)));
      fails("REQUEST_INVALID", () -> claim.completeAndGet(tx -> List.of(new Ship(1))));
      claim.complete(tx -> List.of(new Ship(1)));
    }
    space.claim(Template.of("sale")).complete(tx -> tx.take(ships.where("id", 0)));
    assertEquals(List.of(new Ship(1)), space.readMany(ships));
  }

  @Test
  void aJobWaitsForASeatWithoutItsWorkerAndHoldsItOnce() throws Exception {
    var bookings = Template.of("booking");
    space.write(Tuple.of("booking"));
    Handler<Tuple> book =
        claim -> {
          try {
            var seat = claim.transact("hold", Seat.class, tx -> tx.take(Template.of(Seat.class)));
            claim.sleep("pay", SHORT);
            return List.of(Tuple.of("ticket", seat.number()));
          } catch (Exception error) {
            return List.of(Tuple.of("ticket", error.toString()));
          }
        };
    try (var worker = space.worker(bookings, book)) {
      until(() -> space.count(bookings, State.WAITING) == 1);
      space.writeMany(List.of(new Seat(1), new Seat(2)));
      assertEquals(1L, space.take(Template.of("ticket", Match.any())).get(1));
    }
    assertFalse(hasWarned("the handler of booking"));
    assertEquals(List.of(new Seat(2)), space.readMany(Template.of(Seat.class)));
  }

  @Test
  void aJobFailsIfAnotherRecordHasTheKeyOfItsResult() throws Exception {
    space.writeMany(List.of(new Account("e", 1), Tuple.of("opening")));
    var failure = new CompletableFuture<Throwable>();
    var options =
        WorkerOptions.defaults().maxErrors(1).onFailure((error, job) -> failure.complete(error));
    var opening = Template.of("opening");
    try (var worker = space.worker(opening, options, claim -> List.of(new Account("e", 0)))) {
      assertTrue(failure.get().getMessage().contains("tx.put"));
      until(() -> space.count(opening, State.DEAD) == 1);
    }
    assertEquals(1, cents(space, "e"));
  }

  @Test
  void aTransactionOfTheSpaceCompletesTheJobsOfAWorker() throws Exception {
    var failures = new CopyOnWriteArrayList<Throwable>();
    var options = WorkerOptions.defaults().onFailure((error, job) -> failures.add(error));
    space.writeMany(List.of(Tuple.of("elsewhere"), Tuple.of("elsewhere")));
    Handler<Tuple> handler =
        claim -> {
          space.transact(
              tx -> {
                tx.complete(claim);
                tx.write(Tuple.of("done elsewhere"));
              });
          return List.of();
        };
    try (var worker = space.worker(Template.of("elsewhere"), options, handler)) {
      until(() -> space.count(Template.of("done elsewhere")) == 2);
    }
    assertEquals(List.of(), failures);
  }
}
