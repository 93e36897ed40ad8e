package dev.tuplet;

import java.util.Collections;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.stream.Stream;

/**
 * How the steps of a handler differ from those that older jobs have stored. Without it, a new step
 * fails with {@code STEP_CHANGED} in a job with a step that the run has not reached.
 *
 * <pre>{@code
 * StepChanges.none().renamed("charge", "charge card").added("check fraud").removed("fax", "mail *")
 * }</pre>
 *
 * <p>Each method returns a copy. In {@link #added} and {@link #removed}, a name that ends in {@code
 * *} stands for all that begin with the text before it.
 */
public final class StepChanges {
  private static final StepChanges NONE = new StepChanges(Map.of(), List.of(), List.of());

  private final Map<String, String> renamed;
  private final List<String> added;
  private final List<String> removed;

  private StepChanges(Map<String, String> renamed, List<String> added, List<String> removed) {
    this.renamed = renamed;
    this.added = added;
    this.removed = removed;
  }

  /** Returns no changes. */
  public static StepChanges none() {
    return NONE;
  }

  /** Jobs with the old step keep its result and its idempotency key under the new name. */
  public StepChanges renamed(String old, String name) {
    var all = new HashMap<>(renamed);
    if (all.put(old, name) != null || !Collections.disjoint(all.keySet(), all.values()))
      throw new IllegalArgumentException(
          "cannot rename \"%s\" to \"%s\"; give each old name its final name, once"
              .formatted(old, name));
    return new StepChanges(Map.copyOf(all), added, removed);
  }

  /** These steps also run in jobs that have finished later ones. */
  public StepChanges added(String... names) {
    return new StepChanges(renamed, joined(added, names), removed);
  }

  /** The handler no longer runs these steps. */
  public StepChanges removed(String... names) {
    return new StepChanges(renamed, added, joined(removed, names));
  }

  String newName(String stored) {
    return renamed.getOrDefault(stored, stored);
  }

  boolean isAdded(String name) {
    return isListed(added, name);
  }

  boolean isRemoved(String name) {
    return isListed(removed, name);
  }

  private static boolean isListed(List<String> names, String name) {
    return names.stream()
        .anyMatch(
            each ->
                each.endsWith("*")
                    ? name.startsWith(each.substring(0, each.length() - 1))
                    : each.equals(name));
  }

  private static List<String> joined(List<String> names, String... more) {
    return Stream.concat(names.stream(), List.of(more).stream()).toList();
  }
}
