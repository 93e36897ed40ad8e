package dev.tuplet;

import dev.tuplet.v1.Call;
import dev.tuplet.v1.CancelRequest;
import dev.tuplet.v1.StoredTuple;
import dev.tuplet.v1.TupleState;
import java.time.Duration;
import java.time.Instant;
import java.util.Comparator;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.locks.LockSupport;

/**
 * Creates, changes and removes schedules, as client/src/jobs/schedules.ts does. Each is a tuple: tag,
 * name, version, when, time zone, the tuple to write, and the next run, which is false if it is
 * paused.
 */
final class Schedules {
  private static final String TAG = "tuplet/schedule";
  private static final State[] LIVE = {
    State.READY, State.HANDED, State.CLAIMED, State.DELAYED, State.QUEUED
  };

  /**
   * A server usually starts a schedule within milliseconds, but needs more than ten seconds if it
   * fails.
   */
  private static final Duration START_MAX = Duration.ofSeconds(20);

  /** Pause before another try if a server runs the schedule at this moment. */
  private static final long BUSY_NANOS = 50_000_000;

  private Schedules() {}

  static Optional<Instant> set(Space space, String name, Object when, String zone, Record record) {
    var tuple = Values.decode(Values.encodeTuple(record).getFieldsList());
    while (true) {
      var versions = versions(space, name);
      var newest = versions.isEmpty() ? null : versions.get(versions.size() - 1);
      long version = newest == null ? 0 : versionOf(newest);
      boolean isPaused = newest != null && Boolean.FALSE.equals(nextOf(newest));
      if (space.count(Template.of(TAG, name, version, when, zone, tuple, Match.any()), LIVE) == 0) {
        var row =
            Write.of(Tuple.of(TAG, name, ++version, when, zone, tuple, isPaused ? false : null));
        var absent = Template.of(TAG, name, Match.atLeast(version), Match.rest());
        // Another client may have changed the schedule at the same time.
        if (!space.writeIfAbsent(isPaused ? row.delay(Sender.FOREVER) : row, absent)) continue;
      }
      var next = isPaused ? null : start(space, name, version);
      // Without this, the old versions would disappear at their next run.
      for (var old : versions) if (versionOf(old) < version) cancel(space, old);
      return Optional.ofNullable(next);
    }
  }

  static boolean remove(Space space, String name) {
    for (boolean isFound = false; ; isFound = true) {
      var versions = versions(space, name);
      if (versions.isEmpty()) return isFound;
      // The newest one last, because an older one would run again without it.
      for (var row : versions) if (!cancel(space, row)) LockSupport.parkNanos(BUSY_NANOS);
    }
  }

  /** Waits until a server has computed the next run. */
  private static Instant start(Space space, String name, long version) {
    var rows =
        space.readStored(
            Template.of(TAG, name, version, Match.rest()), 1, START_MAX, State.DELAYED, State.DEAD);
    if (rows.isEmpty())
      throw new TupletException(
          "DEADLINE",
          "no server has started the schedule yet",
          "See `tuplet cluster status`.",
          false);
    var row = rows.get(0);
    if (row.getState() != TupleState.TUPLE_STATE_DEAD)
      return nextOf(row) instanceof Instant next ? next : null;
    cancel(space, row);
    var reasons = row.getJob().getReasonsList();
    throw new TupletException(
        "REQUEST_INVALID",
        reasons.isEmpty() ? "invalid schedule" : reasons.get(reasons.size() - 1));
  }

  /** The oldest version comes first. */
  private static List<StoredTuple> versions(Space space, String name) {
    return space
        .readStored(
            Template.of(TAG, name, Long.class, Match.rest()), 1_000, Duration.ZERO, State.values())
        .stream()
        .sorted(Comparator.comparingLong(Schedules::versionOf))
        .toList();
  }

  private static long versionOf(StoredTuple row) {
    return row.getTuple().getFields(2).getIntValue();
  }

  private static Object nextOf(StoredTuple row) {
    return row.getTuple().getFieldsCount() > 6 ? Values.decode(row.getTuple().getFields(6)) : null;
  }

  private static boolean cancel(Space space, StoredTuple row) {
    var request =
        CancelRequest.newBuilder()
            .setSpace(space.ref)
            .setOperation(Space.newId())
            .setTupleId(row.getTupleId());
    return space.call(Call.newBuilder().setCancel(request)).getCancel().getCancelled();
  }
}
