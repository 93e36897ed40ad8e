package dev.tuplet;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import dev.tuplet.v1.SpaceQuotas;
import dev.tuplet.v1.SpaceSettings;
import java.io.IOException;
import java.time.Duration;
import java.time.Instant;
import java.util.Arrays;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.CountDownLatch;
import java.util.stream.IntStream;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.function.Executable;

/** Claims, and the workers that run handlers for them. */
class WorkerTest extends ServerTestBase {
  record Line(String item, int count) {}

  @Test
  void aClaimReturnsItsTupleUnlessItIsCompleted() throws Exception {
    var template = Template.of("claim", Long.class);
    space.write(Tuple.of("claim", 1));
    try (var claim = space.claim(template)) {
      assertEquals(Optional.empty(), space.take(template, SHORT));
      fails("VALUE_INVALID", () -> claim.complete(Tuple.of()));
    }
    try (var claim = space.claim(template, Duration.ZERO).orElseThrow()) {
      assertEquals(0, claim.failures());
      claim.complete(Tuple.of("claim", 2));
      fails("CLAIM_LOST", () -> claim.complete(Tuple.of("claim", 2)));
    }
    assertEquals(List.of(Tuple.of("claim", 2)), space.readMany(template, 9));
  }

  @Test
  void claimManyWaitsOnlyForItsMinimumAndEachClaimEndsSeparately() throws Exception {
    var parts = Template.of("part", Long.class);
    assertEquals(List.of(), space.claimMany(parts, 5));
    space.write(Tuple.of("part", 1));
    assertEquals(List.of(), space.claimMany(parts, 2, 5, SHORT));
    var claiming = background(() -> space.claimMany(parts, 3, 3));
    space.writeMany(List.of(Tuple.of("part", 2), Tuple.of("part", 3), Tuple.of("part", 4)));
    var claims = claiming.get();
    assertEquals(3, claims.size());
    claims.get(0).complete();
    claims.forEach(Claim::close);
    assertEquals(3, space.count(parts, State.READY));
    invalid("min must be", () -> space.claimMany(parts, 3, 2));
  }

  @Test
  void deleteWithAStateKeepsTheOtherMatches() throws Exception {
    var letters = Template.of("letter", Long.class);
    space.writeMany(List.of(Tuple.of("letter", 1), Tuple.of("letter", 2)));
    space.claim(letters).fail(new Failure("no address").noRetry());
    assertEquals(1, space.delete(letters, State.DEAD));
    assertEquals(1, space.delete(letters, "enough"));
  }

  @Test
  void aStepReturnsWhatItsFunctionHasReturnedOrRefusesIt() throws Exception {
    var at = Instant.ofEpochSecond(1, 2);
    var pair = Tuple.of("pair", at);
    var line = new Line("tea", 2);
    space.write(Tuple.of("typed"));
    for (int attempt = 0; attempt < 2; attempt++)
      try (var claim = space.claim(Template.of("typed"))) {
        assertEquals(at, claim.step("at", Instant.class, key -> at));
        assertEquals(pair, claim.step("pair", Tuple.class, key -> pair));
        assertEquals(line, claim.transact("line", Line.class, tx -> line));
        if (attempt == 0) continue;
        assertEquals(line, claim.steps().get("line").result(Line.class));
        invalid("cannot store a result", () -> claim.step("any", Record.class, key -> line));
        throwing(Failure.class, "Line.class", () -> claim.transact("a", Object.class, tx -> line));
        throwing(Failure.class, "Tuple.class", () -> claim.step("b", Object.class, key -> pair));
      }
  }

  @Test
  void aStepReturnsWhatTypeScriptHasStored() throws Exception {
    space.write(Tuple.of("wrapped"));
    var line =
        Map.of("tuplet/tuple", List.of("line", "tea", 2), "tuplet/names", List.of("item", "count"));
    try (var claim = space.claim(Template.of("wrapped"))) {
      claim.step("at", Object.class, key -> Map.of("tuplet/date", Instant.EPOCH));
      claim.step("line", Object.class, key -> line);
    }
    try (var claim = space.claim(Template.of("wrapped"))) {
      assertEquals(Instant.EPOCH, claim.step("at", Instant.class, key -> null));
      assertEquals(new Line("tea", 2), claim.step("line", Line.class, key -> null));
    }
  }

  @Test
  void aHandlerThatPutsItsOwnJobDoesNotUndoACancel() throws Exception {
    space.define(Definition.of("poll").key("1").unique());
    var polls = Template.of("poll", String.class);
    var put = new CompletableFuture<String>();
    Handler<Tuple> handler =
        claim -> {
          space.cancel(claim.id());
          var next = Write.of(claim.tuple()).delay(Duration.ofHours(1));
          put.complete(assertThrows(TupletException.class, () -> space.put(next)).reason());
          return List.of();
        };
    space.write(Tuple.of("poll", "feed"));
    try (var worker = space.worker(polls, handler)) {
      assertEquals("JOB_CANCELLED", put.get());
      until(() -> space.count(polls) == 0);
    }
  }

  @Test
  void aCancelledJobCountsUntilItsHandlerEnds() throws Exception {
    space.define(Definition.of("print").key("1").concurrencyPerKey(1));
    var jobs = Template.of("print", "hall", Long.class);
    var running = new CompletableFuture<Claim<Tuple>>();
    var mayEnd = new CompletableFuture<List<Tuple>>();
    Handler<Tuple> handler =
        claim -> {
          running.complete(claim);
          return mayEnd.join();
        };
    space.writeMany(List.of(Tuple.of("print", "hall", 0), Tuple.of("print", "hall", 1)));
    try (var worker = space.worker(jobs, WorkerOptions.defaults().concurrency(2), handler)) {
      space.cancel(running.get().id());
      running.get().loss.get();
      var next = space.take(jobs, Duration.ofMillis(300));
      long ready = space.count(jobs, State.READY);
      mayEnd.complete(List.of());
      assertEquals(List.of(Optional.empty(), 1L), List.of(next, ready));
      until(() -> space.count(jobs) == 0);
    }
  }

  @Test
  void aSuspendedHandlerClosesItsResourcesAndCanChangeNothing() throws Exception {
    var refund = Tuple.of("refund");
    var errors = new CopyOnWriteArrayList<Object>();
    space.write(Tuple.of("suspended"));
    Handler<Tuple> handler =
        claim -> {
          List<Executable> calls =
              List.of(
                  () -> space.write(refund),
                  () -> space.transact(tx -> tx.write(refund)),
                  () -> claim.step("refund", key -> {}),
                  () -> claim.complete(refund),
                  () -> claim.fail(new Exception()),
                  () -> claim.extend(SHORT));
          try (AutoCloseable resource = () -> space.write(refund)) {
            claim.sleep("nap", Duration.ofDays(1));
          } catch (Exception error) {
            errors.add(error);
          } finally {
            for (var call : calls) errors.add(assertThrows(Throwable.class, call));
            errors.add(outcome(background(() -> claim.step("late", Long.class, key -> 1L))));
          }
          return null;
        };
    try (var worker = space.worker(Template.of("suspended"), handler)) {
      until(() -> errors.size() >= 7);
    }
    assertTrue(errors.stream().allMatch(Steps.Postponed.class::isInstance), errors::toString);
    assertEquals(0, space.count(Template.of("refund")));
    assertEquals(1, space.count(Template.of("suspended"), State.DELAYED));
  }

  @Test
  void anOldWorkerKeepsTheFieldThatANewProgramHasAdded() throws Exception {
    @Tag("purchase")
    record Old(long id, String stage) {}
    record Purchase(long id, String stage, Optional<String> coupon) {}
    space.define(Definition.of(Old.class).key("id"));
    space.define(Definition.of(Purchase.class).key("id").version(2));
    var fresh = Template.of(Old.class).where("stage", "new");
    try (var worker = space.worker(fresh, job -> List.of(new Old(job.tuple().id(), "checked")))) {
      space.write(new Purchase(1, "new", Optional.of("HALF")));
      var checked = space.read(Template.of(Purchase.class).where("stage", "checked"));
      assertEquals(Optional.of("HALF"), checked.coupon());
    }
  }

  @Test
  void theEventOfACancelledJobHasItsOutcome() throws Exception {
    var jobs = Template.of("outcome");
    var events = space.readers().create("outcomes", jobs, Event.Kind.CANCELLED);
    var event = new CompletableFuture<Event<Tuple>>();
    try (var subscription = space.notify(jobs, event::complete, Event.Kind.CANCELLED)) {
      space.write(Tuple.of("outcome"));
      space.cancel(jobs);
      assertEquals(Optional.empty(), space.takeIfExists(jobs));
      assertEquals(Jobs.Outcome.CANCELLED, event.get().outcome());
      assertEquals(Jobs.Outcome.CANCELLED, space.take(events).outcome());
    }
  }

  @Test
  void aClaimIsStillWatchedAfterARejectedOutcome() throws Exception {
    space.write(Tuple.of("rejected"));
    try (var claim = space.claim(Template.of("rejected"))) {
      fails("VALUE_INVALID", () -> claim.complete(Tuple.of()));
      space.delete(Template.of("rejected"));
      until(() -> claim.lost().isPresent());
    }
  }

  @Test
  void completingACancelledClaimEndsIt() throws Exception {
    var template = Template.of("cancelled claim");
    space.write(Tuple.of("cancelled claim"));
    var claim = space.claim(template);
    space.cancel(template, "no longer needed");
    claim.loss.get();
    fails("JOB_CANCELLED", () -> claim.complete(List.of()));
    until(() -> space.count(template, State.CLAIMED) == 0);
  }

  @Test
  void aStepWithoutRoomIsNoFailureIfItsWorkerCloses() throws Exception {
    var quotas = SpaceQuotas.newBuilder().setTuplesMax(1);
    var settings = SpaceSettings.newBuilder().setQuotas(quotas).setErrorsMax(1);
    var full = client.admin().createSpace("full", settings.build());
    var jobs = Template.of("job");
    full.write(Tuple.of("job"));
    var waits = new CountDownLatch(1);
    var worker =
        full.worker(
            jobs,
            claim -> {
              claim.transact("fits", tx -> tx.write(Tuple.of("first")));
              waits.countDown();
              claim.transact("does not fit", tx -> tx.write(Tuple.of("second")));
              return null;
            });
    waits.await();
    worker.close();
    assertEquals(1, full.count(jobs, State.DELAYED));
  }

  @Test
  void aClaimThatIsCutOffIsLostAfterItsLease() throws Exception {
    var proxy = new Proxy(server.url());
    space.write(Tuple.of("cut off"));
    var builder = TupletClient.builder().url("tuplet://" + proxy.address());
    try (var own = builder.sessionLease(Duration.ofSeconds(3)).connect()) {
      var claim = own.space("default").claim(Template.of("cut off"));
      proxy.cut();
      assertEquals("CLAIM_LOST", claim.loss.get().reason());
      proxy.mend();
    }
  }

  @Test
  void aClosedClientReturnsItsClaimsAndEndsItsCalls() throws Exception {
    var own = connect(server.url());
    var running = new CountDownLatch(1);
    space.write(Tuple.of("closing"));
    var waiting = background(() -> own.space("default").take(Template.of("never")));
    space.write(Tuple.of("held"));
    own.space("default").claim(Template.of("held"));
    var worker =
        own.space("default")
            .worker(
                Template.of("closing"),
                claim -> {
                  running.countDown();
                  Thread.sleep(Long.MAX_VALUE);
                  return null;
                });
    running.await();
    own.close();
    worker.await();
    assertEquals("CLIENT_CLOSED", ((TupletException) outcome(waiting)).reason());
    fails("CLIENT_CLOSED", () -> own.space("default").write(Tuple.of("closing")));
    space.take(Template.of("closing"));
    try (var claim = space.claim(Template.of("held"))) {
      assertEquals(0, claim.failures());
    }
  }

  @Test
  void aRetrySkipsFinishedStepsAndBeginsWithSavedProgress() throws Exception {
    var keys = new CopyOnWriteArrayList<String>();
    space.write(Tuple.of("steps", 0));
    try (var worker =
        space.worker(
            Template.of("steps", Long.class),
            claim -> {
              var line =
                  claim.step("first (1)", Line.class, key -> new Line(key, keys.add(key) ? 1 : 0));
              claim.transact("save", tx -> tx.increment(Template.of("steps", Long.class), "1", 7));
              try {
                claim.step(
                    "second",
                    key -> {
                      keys.add(key);
                      if (claim.failures() == 0) throw new IOException("down");
                    });
              } catch (IOException error) {
                fails("STEP_FAILED", () -> claim.step("undo", key -> keys.add("undo")));
                throw new Failure("busy").retryIn(SHORT);
              }
              return List.of(
                  Tuple.of("stepped", line.item(), claim.tuple().get(1), claim.reasons()));
            })) {
      var result = space.take(Template.of("stepped", Match.rest()));
      assertEquals(Tuple.of("stepped", keys.get(0), 7, List.of("busy")), result);
      assertTrue(keys.get(0).matches("\\d+-\\d+-first%20\\(1\\)"));
      assertEquals(List.of(keys.get(0), keys.get(1), keys.get(1)), keys);
    }
  }

  @Test
  void aWorkerSurvivesWhateverItsHandlerDoes() throws Exception {
    for (var how : List.of("error", "final", "null", "empty", "many", "interrupt", "close"))
      space.write(Tuple.of("bad", how));
    try (var worker =
        space.worker(
            Template.of("bad", String.class),
            WorkerOptions.defaults().maxErrors(2),
            claim -> {
              switch (claim.tuple().getString(1)) {
                case "error" -> throw new StackOverflowError();
                case "final" -> throw new Failure("\ud800").noRetry();
                case "null" -> {
                  return Arrays.asList(Tuple.of("good"), null);
                }
                case "empty" -> {
                  return List.of(Tuple.of("good"), Tuple.of());
                }
                case "many" -> {
                  return Collections.nCopies(70_000, Tuple.of("good"));
                }
                case "interrupt" -> Thread.currentThread().interrupt();
                default -> claim.close();
              }
              return List.of(Tuple.of("good"));
            })) {
      until(
          () ->
              space.count(Template.of("bad", String.class), State.DEAD) == 5
                  && space.count(Template.of("good")) == 2);
    }
  }

  @Test
  void aStepOfABatchRunsOnlyForJobsThatHaveNotFinishedIt() throws Exception {
    var calls = new CopyOnWriteArrayList<List<Long>>();
    Batch.Step<Tuple, Long> negate =
        (tuples, keys) -> {
          calls.add(tuples.stream().map(tuple -> tuple.getLong(1)).toList());
          return tuples.stream().map(tuple -> -tuple.getLong(1)).toList();
        };
    space.writeMany(IntStream.of(1, 2, 3).mapToObj(n -> Tuple.of("embed", n)).toList());
    try (var claim = space.claim(Template.of("embed", 2))) {
      claim.step("negate", Long.class, key -> 7L);
    }
    var options = WorkerOptions.defaults().batch(3).batchWait(Duration.ofMinutes(1));
    Batch.Handler<Tuple> handler =
        batch -> {
          var results = batch.step("negate", Long.class, negate);
          batch.complete(batch.claims().get(0), List.of(Tuple.of("embedded", results)));
        };
    try (var worker = space.batchWorker(Template.of("embed", Long.class), options, handler)) {
      assertEquals(List.of(-1L, 7L, -3L), space.take(Template.of("embedded", List.class)).get(1));
      assertEquals(List.of(List.of(1L, 3L)), calls);
    }
  }

  @Test
  void onDeadGetsTheStepsToUndoAfterAResultThatCannotBeStored() throws Exception {
    space.write(Tuple.of("trip"));
    Handler<Tuple> book =
        claim -> {
          claim.step("hotel", String.class, key -> "room 5");
          claim.step("flight", Object.class, key -> new CompletableFuture<>());
          return null;
        };
    var dead = new CompletableFuture<Claim<Tuple>>();
    Handler<Tuple> undo =
        claim -> {
          dead.complete(claim);
          return null;
        };
    try (var worker = space.worker(Template.of("trip"), WorkerOptions.defaults(), book, undo)) {
      assertEquals(Claim.Cause.FAILED, dead.get().ending().orElseThrow().cause());
      assertEquals("room 5", dead.get().steps().get("hotel").result());
      assertFalse(dead.get().steps().get("flight").isDone());
    }
  }

  @Test
  void aHandlerThatCatchesTheEndOfASleepWritesNoResults() throws Exception {
    space.write(Tuple.of("sleepy"));
    Handler<Tuple> handler =
        claim -> {
          try {
            claim.sleep("nap", SHORT);
          } catch (Throwable asInRunCatching) {
            return List.of(Tuple.of("awake", "early"));
          }
          return List.of(Tuple.of("awake", "rested"));
        };
    try (var worker = space.worker(Template.of("sleepy"), handler)) {
      assertEquals("rested", space.take(Template.of("awake", String.class)).get(1));
    }
    assertTrue(hasWarned("the handler of sleepy has continued"));
  }

  @Test
  void theJobsOfAReaderAreTypedEvents() throws Exception {
    record Price(long cents) {}
    var prices = Template.of(Price.class);
    var events = space.readers().create("audit", prices, Event.Kind.REPLACED);
    space.write(new Price(1));
    space.increment(prices, "cents", 1);
    var event = space.take(events);
    assertEquals(
        List.of(Event.Kind.REPLACED, new Price(1), new Price(2)),
        List.of(event.kind(), event.old(), event.tuple()));
  }
}
