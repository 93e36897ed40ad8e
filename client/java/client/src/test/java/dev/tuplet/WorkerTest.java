package dev.tuplet;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.time.Duration;
import java.util.Arrays;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.stream.IntStream;
import org.junit.jupiter.api.Test;

/** Claims, and the workers that run handlers for them. */
class WorkerTest extends ServerTestBase {
  record Line(String item, int count) {}

  @Test
  void aClaimReturnsItsTupleUnlessItIsCompleted() throws Exception {
    var template = Template.of("claim", Long.class);
    space.write(Tuple.of("claim", 1));
    try (var claim = space.claim(template)) {
      assertEquals(Optional.empty(), space.take(template, SHORT));
      fails("TUPLE_ARITY", () -> claim.complete(Tuple.of()));
    }
    try (var claim = space.claim(template, Duration.ZERO).orElseThrow()) {
      assertEquals(0, claim.failures());
      claim.complete(Tuple.of("claim", 2));
      throwing(
          IllegalStateException.class, "already ended", () -> claim.complete(Tuple.of("claim", 2)));
    }
    assertEquals(List.of(Tuple.of("claim", 2)), space.readMany(template, 9));
  }

  @Test
  void aClaimIsStillWatchedAfterARejectedOutcome() throws Exception {
    space.write(Tuple.of("rejected"));
    try (var claim = space.claim(Template.of("rejected"))) {
      fails("TUPLE_ARITY", () -> claim.complete(Tuple.of()));
      cancel(claim.id());
      until(() -> claim.lost().isPresent());
    }
  }

  @Test
  void aClaimThatIsCutOffIsLostWhenItTimesOut() throws Exception {
    var proxy = new Proxy(server.url);
    space.write(Tuple.of("cut off"));
    try (var own = connect("tuplet://" + proxy.address())) {
      var options = WorkerOptions.defaults().claimTimeout(Duration.ofSeconds(1)).encode();
      var claiming = own.space("default").claiming(Template.of("cut off"), Sender.FOREVER, options);
      var claim = claiming.get().orElseThrow();
      proxy.cut();
      assertEquals("CLAIM_LOST", claim.loss.get().reason());
      proxy.mend();
    }
  }

  @Test
  void aClosedClientReturnsItsClaimsAndEndsItsCalls() throws Exception {
    var own = connect(server.url);
    var running = new CountDownLatch(1);
    space.write(Tuple.of("closing"));
    var waiting = own.space("default").takeAsync(Template.of("never"));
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
    try (var claim = space.claim(Template.of("closing"))) {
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
              if (claim.failures() == 0) claim.save(Tuple.of("steps", 7));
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
    for (var how : List.of("error", "final", "null", "empty", "interrupt", "close"))
      space.write(Tuple.of("bad", how));
    try (var worker =
        space.worker(
            Template.of("bad", String.class),
            WorkerOptions.defaults().maxFailures(2),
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
                case "interrupt" -> Thread.currentThread().interrupt();
                default -> claim.close();
              }
              return List.of(Tuple.of("good"));
            })) {
      until(
          () ->
              space.count(Template.of("bad", String.class), State.DEAD) == 4
                  && space.count(Template.of("good")) == 2);
    }
  }

  @Test
  void aWorkerRunsHandlersTogetherExtendsTheirClaimsAndLetsThemFinish() throws Exception {
    var running = new CountDownLatch(3);
    space.writeMany(IntStream.range(0, 3).mapToObj(n -> Tuple.of("long", n)).toList());
    var options = WorkerOptions.defaults().concurrency(4).claimTimeout(Duration.ofSeconds(12));
    try (var worker =
        space.worker(
            Template.of("long", Long.class),
            options,
            claim -> {
              running.countDown();
              running.await();
              Thread.sleep(13_000);
              return List.of(Tuple.of("finished"));
            })) {
      running.await();
    }
    assertEquals(3L, space.count(Template.of("finished")));
  }

  @Test
  void aCancelledJobInterruptsItsHandler() throws Exception {
    var ids = new LinkedBlockingQueue<Long>();
    var reason = new CompletableFuture<String>();
    space.write(Tuple.of("doomed"));
    try (var worker =
        space.worker(
            Template.of("doomed"),
            claim -> {
              ids.add(claim.id());
              throwing(InterruptedException.class, "", () -> Thread.sleep(Long.MAX_VALUE));
              reason.complete(claim.lost().orElseThrow().reason());
              return List.of(Tuple.of("doomed"));
            })) {
      cancel(ids.take());
      // A watch that begins after the end of the claim may not learn why.
      assertTrue(Claim.ENDED.contains(reason.get()));
    }
    assertEquals(0L, space.count(Template.of("doomed"), State.values()));
  }

  private static void cancel(long id) {
    var request = dev.tuplet.v1.CancelRequest.newBuilder().setSpace(space.ref).setTupleId(id);
    request.getClaimBuilder().setReason("not needed");
    space.call(dev.tuplet.v1.Call.newBuilder().setCancel(request));
  }
}
