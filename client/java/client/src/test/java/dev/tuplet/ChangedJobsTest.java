package dev.tuplet;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import dev.tuplet.v1.SpaceQuotas;
import dev.tuplet.v1.SpaceSettings;
import java.time.Duration;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CopyOnWriteArrayList;
import org.junit.jupiter.api.Test;

/** Jobs whose handler or fields change, and handlers that leave before their end. */
class ChangedJobsTest extends ServerTestBase {
  private static final Duration HOUR = Duration.ofHours(1);

  /** Writes a job, and stores these steps, each with its key as its result. */
  private static Template<Tuple> jobWith(String tag, String... steps) throws Exception {
    space.write(Tuple.of(tag, 1));
    var template = Template.of(tag, Long.class);
    try (var claim = space.claim(template)) {
      for (var name : steps) claim.step(name, String.class, key -> key);
    }
    return template;
  }

  @Test
  void aNewStepCannotBeginWhileAStoredOneIsSkipped() throws Exception {
    try (var claim = space.claim(jobWith("skipping", "charge"))) {
      var error = fails("STEP_CHANGED", () -> claim.step("charge card", key -> {}));
      assertTrue(error.fix().contains("renamed(\"charge\", \"charge card\")"));
      fails("STEP_CHANGED", () -> claim.transact("charge card", tx -> {}));
      fails("STEP_CHANGED", () -> claim.waitFor("charge card", Template.of("never")));
      assertTrue(claim.steps().containsKey("charge"));
      fails("STEP_FAILED", () -> claim.step("ship", key -> {}));
      assertEquals(1L, claim.step("charge card", Long.class, key -> 1L));
    }
  }

  @Test
  void aWorkerSaysWhichStepsWereRenamedAddedOrRemoved() throws Exception {
    var jobs = jobWith("renaming", "charge", "mail 1");
    var changes = StepChanges.none().renamed("charge", "pay").added("check").removed("mail *");
    invalid("final name", () -> changes.renamed("pay", "bill"));
    Handler<Tuple> handler =
        claim -> {
          claim.step("check", key -> {});
          var stored = claim.step("pay", String.class, key -> "again");
          claim.step("ship", key -> {});
          return List.of(Tuple.of("renamed", stored, claim.steps().get("pay").key()));
        };
    try (var _ = space.worker(jobs, WorkerOptions.defaults().stepChanges(changes), handler)) {
      var result = space.take(Template.of("renamed", Match.rest()));
      assertTrue(result.getString(1).endsWith("-charge"));
      assertEquals(result.get(1), result.get(2));
    }
  }

  @Test
  void innerStepsAndParallelStepsAreNotSkipped() throws Exception {
    var jobs = jobWith("nested", "left");
    for (int attempt = 0; attempt < 2; attempt++)
      try (var claim = space.claim(jobs)) {
        var outer =
            background(
                () ->
                    claim.step(
                        "outer", Long.class, key -> claim.step("inner", Long.class, same -> 1L)));
        claim.step("left", key -> {});
        assertEquals(1L, outer.get());
        if (attempt == 1) claim.step("last", key -> {});
      }
  }

  @Test
  void onDeadMustComeOnlyToItsOwnSteps() throws Exception {
    var jobs = jobWith("undoing", "charge");
    space.cancel(jobs);
    var failure = new CompletableFuture<Throwable>();
    var options = WorkerOptions.defaults().onFailure((error, job) -> failure.complete(error));
    Handler<Tuple> onDead =
        claim -> {
          claim.step(claim.steps().size() == 1 ? "refund" : "pay back", key -> {});
          claim.snooze(SHORT);
          return null;
        };
    try (var _ = space.worker(jobs, options, claim -> null, onDead)) {
      assertTrue(failure.get().getMessage().contains("the job has step \"refund\""));
    }
  }

  @Test
  void aSnoozingHandlerGivesBackOnlyWhatItsRunHasBorrowed() throws Exception {
    var own = client.admin().createSpace("borrowing");
    own.writeMany(
        List.of(Tuple.of("job"), Tuple.of("permits", 1), Tuple.of("gpus", 1), Tuple.of("lock")));
    Template<Tuple> permits = Template.of("permits", Long.class),
        gpus = Template.of("gpus", Long.class);
    var runs = new CopyOnWriteArrayList<Long>();
    Handler<Tuple> handler =
        claim -> {
          claim.step("hold", key -> own.increment(gpus, "1", -1));
          runs.add(own.incrementOrWait(permits, "1", -1).longValue() + claim.failures());
          var lock = own.transactAndGet(tx -> tx.take(Template.of("lock")));
          try {
            if (runs.size() < 3) claim.snooze(SHORT);
            return List.of(Tuple.of("done"));
          } finally {
            if (runs.size() < 3)
              assertThrows(Steps.Postponed.class, () -> own.increment(gpus, "1", 1));
            own.increment(permits, "1", own.count(permits));
            own.write(lock);
          }
        };
    try (var _ = own.worker(Template.of("job"), handler)) {
      own.take(Template.of("done"));
    }
    assertEquals(List.of(0L, 0L, 0L), runs);
    assertEquals(List.of(1L, 0L), List.of(own.sum(permits, "1"), own.sum(gpus, "1")));
  }

  @Test
  void anUpdateSaysWhatHappensToStepsAndToALease() throws Exception {
    var jobs = jobWith("trained", "hold");
    fails("JOB_HAS_STEPS", () -> space.update(jobs, "1", 2));
    assertTrue(space.update(jobs, Map.of("1", 2), UpdateOptions.defaults().keepSteps()));

    // Its constructor makes the update read first.
    record Chair(long id, String state) {
      Chair {
        state = state.strip();
      }
    }
    space.define(Definition.of(Chair.class).key("id").unique());
    space.put(Write.of(new Chair(1, "held")).lease(HOUR));
    var chair = Template.of(Chair.class).where("id", 1);
    var sold = Map.of("state", "sold");
    assertTrue(space.update(chair, sold, UpdateOptions.defaults().keepLease()));
    fails("UPDATE_AMBIGUOUS", () -> space.update(chair, "state", "paid"));
    space.transact(tx -> tx.update(chair, sold, UpdateOptions.defaults().lease(Write.FOREVER)));
    assertTrue(space.update(chair, "state", "paid"));
    assertTrue(space.update(chair, sold, UpdateOptions.defaults().lease(SHORT)));
    until(() -> space.count(chair) == 0);
  }

  @Test
  void aCancelCountsItsJobsAfterALostAnswer() throws Exception {
    var jobs = jobWith("counted", "hold");
    var proxy = new Proxy(server.url());
    try (var own = connect("tuplet://" + proxy.address())) {
      proxy.losesAnswers = true;
      var count = background(() -> own.space("default").cancel(jobs));
      until(() -> space.find(jobs, Reads.limitedTo(1)).getFound(0).getJob().hasEnding());
      proxy.cut();
      proxy.mend();
      assertEquals(1L, count.get());
    }
  }

  @Test
  void aScheduleThatHasStoppedIsListedWithItsError() throws Exception {
    record Tick(long id) {}
    var own = client.admin().createSpace("stopped-schedule");
    own.schedules().set("tick", Duration.ofSeconds(1), Tuple.of("tick", "one"));
    own.delete(Template.of("tick", "one"));
    own.define(Definition.of(Tick.class));
    until(() -> own.schedules().list().getFirst().error() != null);
    assertNull(own.schedules().list().getFirst().next());
  }

  @Test
  void aJobWithoutRoomGivesUpItsWorkerWithoutAFailure() throws Exception {
    var settings = SpaceSettings.newBuilder().setQuotas(SpaceQuotas.newBuilder().setTuplesMax(3));
    var full = client.admin().createSpace("no-room", settings.build());
    full.writeMany(List.of(Tuple.of("job", 3), Tuple.of("job", 0), Tuple.of("other")));
    var jobs = Template.of("job", Long.class);
    Handler<Tuple> handler =
        claim -> {
          var results = Collections.nCopies((int) claim.tuple().getLong(1), Tuple.of("result"));
          for (var step : List.of("fits", "does not fit"))
            claim.transact(step, tx -> tx.writeMany(results));
          return null;
        };
    try (var _ = full.worker(jobs, handler)) {
      until(() -> full.count(jobs) == 1);
    }
    var left = full.find(jobs, Reads.limitedTo(1)).getFound(0);
    assertEquals(
        List.of(3L, 0), List.of(left.getTuple().getFields(1).getIntValue(), left.getFailures()));
  }
}
