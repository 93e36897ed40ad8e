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
import java.util.stream.Stream;

/**
 * A local copy of all tuples that {@link Space#read} can find with a template. Reading it needs no
 * network call. A change arrives a few milliseconds after it was made.
 *
 * <p>If the view cannot continue, for example because its space was dropped, its methods throw
 * {@link TupletException}. A tuple that does not fit its record has no key. It counts, and throws
 * {@code FIELD_MISMATCH} in {@link #values}, and in each search that finds no other tuple.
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

  /** By id, the tuples that do not fit their record. */
  private final Map<Long, T> misfits = new ConcurrentHashMap<>();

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
    return Optional.ofNullable(find(key).firstEntry()).map(Map.Entry::getValue);
  }

  /** Returns all tuples with this key, the oldest first. */
  public List<T> getAll(K key) {
    return List.copyOf(find(key).values());
  }

  /** Returns all tuples, in no particular order. */
  public List<T> values() {
    check();
    var fitting = byId.values().stream().map(Entry::tuple);
    return Misfit.listing(Stream.concat(fitting, misfits.values().stream()).toList());
  }

  /** Returns the number of tuples. */
  public int size() {
    check();
    return byId.size() + misfits.size();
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

  private NavigableMap<Long, T> find(K key) {
    check();
    var tuples = byKey.get(key);
    if (tuples != null) return tuples;
    // Any of them can have this key.
    misfits.values().forEach(Misfit::use);
    return Collections.emptyNavigableMap();
  }

  private void check() {
    if (subscription.ended.isDone()) Sender.join(subscription.ended);
  }

  private void see(Event.Kind kind, dev.tuplet.v1.Event event, String position) {
    if (kind == Event.Kind.RESTARTED) {
      stale.addAll(byId.keySet());
      stale.addAll(misfits.keySet());
    } else if (kind == Event.Kind.SYNCED) {
      misfits.keySet().removeAll(stale);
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
        change(id, isThere ? entryOf(id, stored.getTuple()) : null, old);
      if (!isThere || byId.containsKey(id) && !leaving.contains(id)) misfits.remove(id);
      if (event.getLast()) commit();
    }
  }

  /** Null if the tuple is unusable. Its old content must not stay then. */
  private Entry<K, T> entryOf(long id, dev.tuplet.v1.Tuple content) {
    var tuple = Misfit.decode(template, content);
    if (tuple instanceof Misfit) misfits.put(id, tuple);
    try {
      Misfit.use(tuple);
      return new Entry<>(
          Objects.requireNonNull(keyOf.apply(tuple), "the key of a tuple is null"), tuple, content);
    } catch (Exception | AssertionError error) {
      Sender.LOG.log(Level.ERROR, "a tuple has no key in the view of " + template, error);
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
