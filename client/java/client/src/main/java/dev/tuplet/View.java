package dev.tuplet;

import java.lang.System.Logger.Level;
import java.time.Duration;
import java.util.ArrayDeque;
import java.util.Collections;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.NavigableMap;
import java.util.Objects;
import java.util.Optional;
import java.util.Queue;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ConcurrentSkipListMap;
import java.util.function.BiConsumer;
import java.util.function.Function;

/**
 * A local copy of all tuples that {@link Space#read} can find with a template. Reading it needs no
 * network call. A change arrives a few milliseconds after it was made.
 *
 * <p>If the view cannot continue, for example because its space was dropped, its methods throw
 * {@link TupletException}. A tuple that does not fit its record is logged and left out.
 *
 * @param <K> the type of the keys
 * @param <T> the type of the tuples
 */
public final class View<K, T extends Record> implements AutoCloseable {
  private static final Set<Event.Kind> REMOVALS =
      Set.of(
          Event.Kind.TAKEN,
          Event.Kind.EXPIRED,
          Event.Kind.CANCELLED,
          Event.Kind.DELETED,
          Event.Kind.COMPLETED);

  private record Entry<K, T>(K key, T tuple, dev.tuplet.v1.Tuple content) {}

  private record Change<T>(T tuple, T old) {}

  private final Template<T> template;
  private final Function<T, K> keyOf;
  private final BiConsumer<T, T> onChange;
  private final Map<Long, Entry<K, T>> byId = new ConcurrentHashMap<>();

  /** The tuples of each key, by id. */
  private final Map<K, NavigableMap<Long, T>> byKey = new ConcurrentHashMap<>();

  /** Removals wait for the end of their revision, so that a replaced key is never absent. */
  private final Set<Long> leaving = new HashSet<>();

  private final Queue<Change<T>> changes = new ArrayDeque<>();

  /** After a restart: the tuples that have not come again. */
  private final Set<Long> stale = new HashSet<>();

  private final Subscription subscription;
  private boolean isSynced;

  View(Space space, Template<T> template, Function<T, K> keyOf, BiConsumer<T, T> onChange) {
    this.template = template;
    this.keyOf = keyOf;
    this.onChange = onChange;
    var all = Subscription.startOf(Subscription.From.ALL);
    subscription = new Subscription(space, template, all, this::see).start(true);
  }

  /** Returns the oldest tuple with this key. */
  public Optional<T> get(K key) {
    check();
    return Optional.ofNullable(byKey.get(key)).map(tuples -> tuples.firstEntry().getValue());
  }

  /** Returns all tuples with this key, the oldest first. */
  public List<T> getAll(K key) {
    check();
    return List.copyOf(byKey.getOrDefault(key, Collections.emptyNavigableMap()).values());
  }

  /** Returns all tuples, in no particular order. */
  public List<T> values() {
    check();
    return byId.values().stream().map(Entry::tuple).toList();
  }

  /** Returns the number of tuples. */
  public int size() {
    check();
    return byId.size();
  }

  /**
   * Returns how stale the copy can be: up to 5 seconds while nothing changes, and more if no server
   * is reachable.
   */
  public Duration age() {
    return Duration.ofNanos(System.nanoTime() - subscription.heardNanos);
  }

  /** Closes the view. It keeps its tuples, but they no longer change. */
  @Override
  public void close() {
    subscription.close();
  }

  private void check() {
    if (subscription.ended.isDone()) Sender.join(subscription.ended);
  }

  private void see(Event.Kind kind, dev.tuplet.v1.Event event, String position) {
    if (kind == Event.Kind.RESTARTED) stale.addAll(byId.keySet());
    else if (kind == Event.Kind.SYNCED) {
      for (long id : stale) change(id, null, byId.get(id));
      stale.clear();
      commit();
      isSynced = true;
    } else {
      var stored = event.getStored();
      long id = stored.getTupleId();
      stale.remove(id);
      boolean isThere = !REMOVALS.contains(kind) && template.matches(stored.getTuple());
      var old = leaving.contains(id) ? null : byId.get(id);
      if (!isThere || old == null || !old.content.equals(stored.getTuple()))
        change(id, isThere ? entryOf(stored.getTuple()) : null, old);
      if (event.getLast()) commit();
    }
  }

  /** Null if the tuple is unusable. Its old content must not stay then. */
  private Entry<K, T> entryOf(dev.tuplet.v1.Tuple content) {
    try {
      var tuple = template.decode(content);
      return new Entry<>(
          Objects.requireNonNull(keyOf.apply(tuple), "the key of a tuple is null"), tuple, content);
    } catch (Exception | AssertionError error) {
      Sender.LOG.log(Level.ERROR, "left a tuple out of the view of " + template, error);
      return null;
    }
  }

  private void change(long id, Entry<K, T> entry, Entry<K, T> old) {
    if (entry == null && old == null) return;
    if (isSynced)
      changes.add(new Change<>(entry == null ? null : entry.tuple, old == null ? null : old.tuple));
    if (entry == null) leaving.add(id);
    else {
      leaving.remove(id);
      byKey.compute(
          entry.key,
          (key, known) -> {
            var tuples = known != null ? known : new ConcurrentSkipListMap<Long, T>();
            tuples.put(id, entry.tuple);
            return tuples;
          });
      var before = byId.put(id, entry);
      if (before != null && !before.key.equals(entry.key)) unindex(before.key, id);
    }
  }

  /** Ends a revision: removes its tuples, and reports its changes. */
  private void commit() {
    for (long id : leaving) unindex(byId.remove(id).key, id);
    leaving.clear();
    for (Change<T> change; (change = changes.poll()) != null; )
      try {
        onChange.accept(change.tuple, change.old);
      } catch (Exception | AssertionError error) {
        Sender.LOG.log(Level.ERROR, "failed to process a change of " + template, error);
      }
  }

  /** The last tuple leaves with its map, so that readers never get an empty one. */
  private void unindex(K key, long id) {
    var tuples = byKey.get(key);
    if (tuples.size() == 1) byKey.remove(key);
    else tuples.remove(id);
  }
}
