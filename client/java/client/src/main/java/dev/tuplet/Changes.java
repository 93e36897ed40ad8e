package dev.tuplet;

import dev.tuplet.v1.Completion;
import dev.tuplet.v1.SettleItem;
import dev.tuplet.v1.StoredTuple;
import dev.tuplet.v1.WriteItem;
import java.time.Duration;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.locks.ReentrantLock;
import java.util.function.Supplier;
import java.util.function.UnaryOperator;

/**
 * The tuples that change together when a claim is completed: its own, and those whose claims have
 * joined it.
 */
final class Changes {
  /** Jobs that wait for each other's tuples both fail after this time. */
  static final Duration BUSY_MAX = Duration.ofSeconds(5);

  /** A claimed tuple. */
  static final class Held {
    final StoredTuple stored;

    /** What the tuple becomes. Null: it is removed. */
    dev.tuplet.v1.Tuple content;

    Held(StoredTuple stored, dev.tuplet.v1.Tuple content) {
      this.stored = stored;
      this.content = content;
    }

    boolean isUnchanged() {
      return stored.getTuple().equals(content);
    }
  }

  final Held own;
  private final Space space;

  /** The own tuple comes first. */
  private final List<Held> held = new CopyOnWriteArrayList<>();

  /** Threads of one job change tuples one after the other. */
  private final ReentrantLock lock = new ReentrantLock();

  private Throwable failure;

  /** What the changes have thrown, also before an undo. */
  private final List<Throwable> errors = new CopyOnWriteArrayList<>();

  Changes(Space space, StoredTuple stored) {
    this.space = space;
    own = new Held(stored, null);
    held.add(own);
  }

  /**
   * Runs a change. If it fails, no other one is stored, even if the program catches the exception.
   */
  <V> V run(Supplier<V> change) {
    lock.lock();
    try {
      return change.get();
    } catch (RuntimeException | Error error) {
      if (failure == null) failure = error;
      errors.add(error);
      throw error;
    } finally {
      lock.unlock();
    }
  }

  /**
   * Whether other jobs had a tuple that a change needed. Calls of the space do not count: they can
   * wait for a tuple of this job, so that no retry would succeed.
   */
  boolean isContended(Throwable error) {
    return TupletException.has(error, "TUPLE_BUSY") && errors.contains(error);
  }

  /** Returns a tuple that this job has updated, or claims another one. */
  Optional<Held> find(Template<?> template, Duration wait) {
    var known =
        held.stream()
            .filter(each -> each.content != null && template.matches(each.content))
            .findFirst();
    return known.isPresent() ? known : join(template, wait);
  }

  Held require(Template<?> template) {
    return find(template, BUSY_MAX).orElseThrow(() -> unavailable(template));
  }

  Optional<Held> join(Template<?> template, Duration wait) {
    var take = new Take<>(space, template, wait);
    var found = Sender.unchecked(() -> take.join(Claim.versionOf(own.stored)));
    var joined = found.map(stored -> new Held(stored, stored.getTuple()));
    joined.ifPresent(held::add);
    return joined;
  }

  <T extends Record> T update(Held tuple, Template<T> template, UnaryOperator<T> change) {
    var before = tuple.content;
    var old = get(tuple, template);
    var next = change.apply(old);
    if (tuple.content != before)
      throw new IllegalStateException(
          "the function of an update must not change the same tuple again");
    tuple.content = Values.encodeTuple(next);
    return old;
  }

  <T extends Record> T remove(Held tuple, Template<T> template) {
    var old = get(tuple, template);
    tuple.content = null;
    return old;
  }

  <T extends Record> T get(Held tuple, Template<T> template) {
    if (tuple.content == null)
      throw new IllegalStateException("this transaction has removed the tuple of " + template);
    return template.decode(tuple.content);
  }

  void undo() {
    lock.lock();
    held.stream().skip(1).forEach(each -> each.content = each.stored.getTuple());
    failure = null;
    lock.unlock();
  }

  /** The request that stores all changes, and the results. */
  SettleItem.Builder completion(List<? extends Record> results) {
    lock.lock();
    try {
      var request = SettleItem.newBuilder();
      var completion = Completion.newBuilder();
      for (var each : held) {
        if (each.isUnchanged()) {
          request.addReturned(Claim.versionOf(each.stored));
          continue;
        }
        if (each != own) request.addJoined(Claim.versionOf(each.stored));
        if (each.content != null)
          completion.addResults(
              WriteItem.newBuilder().setTuple(each.content).setReplaces(each.stored.getTupleId()));
      }
      boolean isJob = own.content == null;
      if (failure != null && (!isJob || request.getJoinedCount() > 0))
        throw new TupletException(
            "CHANGE_FAILED", "nothing is changed, because one change has failed: " + failure);
      for (var result : results) {
        var item = Write.of(result).encode();
        // A transaction can write a copy of a tuple that it leaves unchanged.
        if (held.stream()
            .anyMatch(
                each -> item.getTuple().equals(each.content) && (isJob || !each.isUnchanged())))
          throw new IllegalArgumentException(
              result + " would exist twice, because an update already keeps it");
        completion.addResults(item);
      }
      if (completion.getResultsCount() > 10_000)
        throw new TupletException("REQUEST_TOO_LARGE", "a job can have up to 10,000 results");
      return Sender.checked(request.setComplete(completion));
    } finally {
      lock.unlock();
    }
  }

  /** The beginning of a request that returns all tuples unchanged. */
  SettleItem.Builder undone() {
    return SettleItem.newBuilder()
        .addAllJoined(held.stream().skip(1).map(each -> Claim.versionOf(each.stored)).toList());
  }

  /** Why no tuple could join. */
  TupletException unavailable(Template<?> template) {
    if (held.stream().noneMatch(each -> template.matches(each.stored.getTuple())))
      return unavailable(space, template);
    return new TupletException(
        "REQUEST_INVALID",
        "this job or transaction already has the tuple that matches " + template,
        "Use other templates for other tuples.",
        true);
  }

  static TupletException unavailable(Space space, Template<?> template) {
    return space.count(template, State.READY, State.CLAIMED) > 0
        ? new TupletException("TUPLE_BUSY", "other claims or limits hold all matches of " + template)
        : new TupletException("TUPLE_MISSING", "no tuple matches " + template);
  }
}
