package dev.tuplet;

import dev.tuplet.v1.Job;
import dev.tuplet.v1.Step;
import java.util.AbstractMap;
import java.util.Collections;
import java.util.LinkedHashMap;
import java.util.LinkedHashSet;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import java.util.function.UnaryOperator;

/**
 * The steps that earlier attempts have left in a job, and whether the present handler still fits
 * them (semantics 5.34). A step that the handler no longer comes to may have a new name, and would
 * then have its effect twice.
 */
final class StoredSteps {
  /** How long a new step waits for other threads of the handler to come to their stored steps. */
  private static final long BRANCHES_MS = 1_000;

  /** By stored name. Null for a step without a result. */
  private final Map<String, Step> all = new LinkedHashMap<>();

  /** The steps that this run must come to before a new one can begin. */
  private final Set<String> unvisited = new LinkedHashSet<>();

  private final CompletableFuture<Void> allVisited = new CompletableFuture<>();
  private volatile StepChanges changes = StepChanges.none();

  private final long branchesMs;

  StoredSteps(Job job, int failures) {
    branchesMs = BRANCHES_MS << Math.min(failures, 5);
    for (var step : job.getStepsList()) all.put(step.getName(), step);
    for (var name : job.getBegunStepsList()) all.put(name, null);
    all.forEach(
        (name, step) -> {
          // onDead does not run the steps of the handler.
          boolean isOwn = !job.hasEnding() || step != null && step.getUndoes();
          // A step finishes after those inside it, so an unchanged handler reaches the last one.
          boolean isSkipped =
              step != null && step.getInner() && step != job.getStepsList().getLast();
          if (isOwn && !isSkipped) unvisited.add(name);
        });
  }

  synchronized void apply(StepChanges changes) {
    this.changes = changes;
    unvisited.removeIf(changes::isRemoved);
  }

  /** The name that a step of the handler has in this job. */
  String nameOf(String name) {
    if (changes == StepChanges.none()) return name;
    var old =
        all.keySet().stream()
            .filter(each -> !each.equals(name) && changes.newName(each).equals(name));
    return old.findFirst().orElse(name);
  }

  /** The handler has come to a step. Returns it if it has a result, and otherwise null. */
  synchronized Step visit(String name) {
    if (unvisited.remove(name) && unvisited.isEmpty()) allVisited.complete(null);
    return all.get(name);
  }

  /** Returns the error STEP_CHANGED if a step without a result must not run, and otherwise null. */
  TupletException refusal(String name) {
    if (skipped() == null || all.containsKey(name) || changes.isAdded(name)) return null;
    allVisited.completeOnTimeout(null, branchesMs, TimeUnit.MILLISECONDS).join();
    var old = skipped();
    if (old == null) return null;
    return new TupletException(
        "STEP_CHANGED",
        "step \"%s\" cannot begin, because the job has step \"%s\", which this run has not reached"
            .formatted(name, old),
        ("Give the worker stepChanges with renamed(\"%2$s\", \"%1$s\"), added(\"%1$s\") or"
             + " removed(\"%2$s\"). removed also fits a step that only some runs reach.")
            .formatted(name, old),
        true);
  }

  /** See {@link Claim#steps}. A handler that looks a step up knows it. */
  Map<String, Claim.BegunStep> list(UnaryOperator<String> keyOf) {
    var steps = new LinkedHashMap<String, Claim.BegunStep>();
    all.forEach(
        (name, step) ->
            steps.put(
                changes.newName(name),
                new Claim.BegunStep(step != null, resultOf(step), keyOf.apply(name))));
    return new AbstractMap<>() {
      @Override
      public Claim.BegunStep get(Object name) {
        if (name instanceof String text) visit(nameOf(text));
        return steps.get(name);
      }

      @Override
      public boolean containsKey(Object name) {
        return get(name) != null;
      }

      @Override
      public Set<Entry<String, Claim.BegunStep>> entrySet() {
        return Collections.unmodifiableMap(steps).entrySet();
      }
    };
  }

  private static Object resultOf(Step step) {
    if (step == null) return null;
    if (step.getTuplesCount() == 0) return StepResults.decode(step.getResult());
    return step.getTuplesList().stream()
        .map(each -> Values.decodeTuple(each, Tuple.class))
        .toList();
  }

  private synchronized String skipped() {
    return unvisited.isEmpty() ? null : unvisited.iterator().next();
  }
}
