package dev.tuplet;

import dev.tuplet.v1.DeleteScheduleRequest;
import dev.tuplet.v1.SetScheduleRequest;
import dev.tuplet.v1.StoredTuple;
import dev.tuplet.v1.TupleState;
import java.time.Duration;
import java.time.Instant;
import java.time.ZoneId;
import java.time.ZoneOffset;
import java.util.Comparator;
import java.util.List;
import java.util.Optional;
import java.util.TreeMap;
import java.util.function.BinaryOperator;

/** The schedules of a space. Each makes the servers write a tuple repeatedly. */
public final class Schedules {
  /**
   * A schedule. Either {@code every} or {@code cron} is null. {@code next} is null if it is paused
   * or has stopped. {@code error} is null, or why it has stopped: then set it again.
   */
  public record Schedule(
      String name,
      Duration every,
      String cron,
      String zone,
      Tuple tuple,
      Instant next,
      String error) {}

  /** The tuple of a schedule. While it is changed, a schedule has several versions. */
  @Tag("tuplet/schedule")
  private record Row(String name, long version, Object when, String zone, Tuple job, Object next) {}

  private final Space space;

  Schedules(Space space) {
    this.space = space;
  }

  /**
   * Creates a schedule, or changes the one with this name, so each process can call this when it
   * starts. Returns the next run, or nothing if an operator has paused the schedule.
   */
  public Optional<Instant> set(String name, Duration every, Record tuple) {
    return set(name, SetScheduleRequest.newBuilder().setEvery(Values.duration(every)), tuple);
  }

  /** Like {@link #set(String, Duration, Record)}, with a cron expression: {@code 0 9 * * 1}. */
  public Optional<Instant> set(String name, String cron, ZoneId zone, Record tuple) {
    var timeZone = zone.normalized().equals(ZoneOffset.UTC) ? "UTC" : zone.getId();
    return set(name, SetScheduleRequest.newBuilder().setCron(cron).setTimeZone(timeZone), tuple);
  }

  private Optional<Instant> set(String name, SetScheduleRequest.Builder request, Record tuple) {
    request.setName(name).setTuple(Values.encodeTuple(tuple));
    space.names().check(tuple.getClass());
    var answer = space.call(request).getSetSchedule();
    return answer.hasNext() ? Optional.of(Values.instant(answer.getNext())) : Optional.empty();
  }

  /** Returns all schedules, sorted by name. */
  public List<Schedule> list() {
    var template = Template.of(Row.class).where("next", Match.not(null));
    var newest = new TreeMap<String, StoredTuple>();
    var later =
        BinaryOperator.<StoredTuple>maxBy(Comparator.comparingLong(each -> rowOf(each).version));
    var cursor = "";
    do {
      var page = space.find(template, Reads.limitedTo(1_000).setPageToken(cursor), State.values());
      for (var each : page.getFoundList()) newest.merge(rowOf(each).name, each, later);
      cursor = page.getNextPageToken();
    } while (!cursor.isEmpty());
    return newest.values().stream().map(Schedules::decode).toList();
  }

  /** Removes a schedule. Returns false if there is none with this name. */
  public boolean delete(String name) {
    return space
        .call(DeleteScheduleRequest.newBuilder().setName(name))
        .getDeleteSchedule()
        .getDeleted();
  }

  private static Row rowOf(StoredTuple stored) {
    return Values.decodeTuple(stored.getTuple(), Row.class);
  }

  private static Schedule decode(StoredTuple stored) {
    var row = rowOf(stored);
    var reason = stored.getJob().getReasonsList().stream().reduce("", (first, last) -> last);
    var error = stored.getState() == TupleState.TUPLE_STATE_DEAD ? reason : null;
    var every = row.when instanceof Number ms ? Duration.ofMillis(ms.longValue()) : null;
    var cron = row.when instanceof String text ? text : null;
    var next = error == null && row.next instanceof Instant at ? at : null;
    return new Schedule(row.name, every, cron, row.zone, row.job, next, error);
  }
}
