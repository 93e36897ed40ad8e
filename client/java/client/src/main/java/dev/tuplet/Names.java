package dev.tuplet;

import dev.tuplet.v1.Definition;
import dev.tuplet.v1.ListDefinitionsRequest;
import dev.tuplet.v1.Reply;
import java.time.Duration;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.TimeUnit;
import java.util.function.Consumer;

/**
 * Knows the definitions of a space, and refuses a record whose components contradict their names.
 *
 * <p>A position keeps its name (semantics 7.15), so a record whose components all have names needs
 * no further request. Any other tag can get its names at any time, so its calls list the
 * definitions again, within a budget.
 */
final class Names {
  /** On average, a client lists the definitions of a space at most once in this time. */
  private static final long PAUSE_NANOS = 250_000_000;

  /** It can save up for 8 listings, so a program that starts or was idle misses no definition. */
  private static final long SAVED_NANOS = 8 * PAUSE_NANOS;

  /** A listing needs all partitions. After this silence, calls go on with the last listing. */
  private static final long SILENCE_NANOS = 5_000_000_000L;

  /** How often a call that waits, a worker or a subscription looks for new names. */
  private static final long WATCH_NANOS = 2_000_000_000L;

  /** Even known names are listed again after this time, because a space can be created anew. */
  private static final long KNOWN_NANOS = 10_000_000_000L;

  private static final CompletableFuture<Void> DONE = CompletableFuture.completedFuture(null);

  private final Space space;
  private volatile Map<String, Definition> byTag = new ConcurrentHashMap<>();
  private volatile boolean hasListed;
  private volatile long askedNanos = System.nanoTime();
  private long dueNanos = askedNanos;
  private CompletableFuture<Void> listing = DONE;

  /** When the request of {@link #byTag} was sent, and when the first unanswered one after it. */
  private long listedNanos = askedNanos, silentNanos = askedNanos;

  Names(Space space) {
    this.space = space;
  }

  /** The last known definition of a record's tag. It has no options if there is none. */
  Definition of(Class<?> type) {
    return of(Values.tag(type));
  }

  Definition of(String tag) {
    return byTag.getOrDefault(tag, Definition.getDefaultInstance());
  }

  void learn(Definition definition) {
    addTo(byTag, definition);
  }

  /** Throws FIELD_MISMATCH for such a record. Must not run in the sender's thread. */
  void check(Class<?> type) {
    Sender.join(checked(type));
  }

  /** Like {@link #check}, without blocking. */
  CompletableFuture<Void> checked(Class<?> type) {
    if (type == Tuple.class) return DONE;
    if (!isNamed(type)) return list().thenRun(() -> refuse(type));
    if (System.nanoTime() - askedNanos > KNOWN_NANOS) list();
    return DONE;
  }

  /** A template with wrong positions gets no tuple, so nothing else would notice new names. */
  void watch(Class<?> type, CompletableFuture<?> end, Consumer<TupletException> onMismatch) {
    if (type == Tuple.class || isNamed(type)) return;
    Runnable look =
        () -> {
          var error = mismatch(type);
          if (error != null) onMismatch.accept(error);
          else if (!isNamed(type) && System.nanoTime() - askedNanos > WATCH_NANOS) list();
        };
    long every = WATCH_NANOS / 2;
    var timer =
        space.sender.thread.scheduleWithFixedDelay(look, every, every, TimeUnit.NANOSECONDS);
    end.whenComplete((result, error) -> timer.cancel(false));
  }

  private synchronized CompletableFuture<Void> list() {
    long now = System.nanoTime();
    if (dueNanos - now > SAVED_NANOS && (hasListed || !listing.isDone())) return listing;
    dueNanos = now + Math.clamp(dueNanos - now, 0, SAVED_NANOS) + PAUSE_NANOS;
    if (listedNanos == askedNanos) silentNanos = now;
    askedNanos = now;
    var sent = space.send(ListDefinitionsRequest.newBuilder(), Duration.ZERO, space.sender.timeout);
    listing = sent.handle((reply, error) -> listed(now, reply, error)).copy();
    if (hasListed)
      listing.completeOnTimeout(null, silentNanos + SILENCE_NANOS - now, TimeUnit.NANOSECONDS);
    return listing;
  }

  private synchronized Void listed(long sentNanos, Reply reply, Throwable error) {
    if (error instanceof TupletException own && !hasListed) throw own.as(own.reason(), true);
    if (error != null || sentNanos - listedNanos < 0) return null;
    listedNanos = sentNanos;
    silentNanos = System.nanoTime();
    var all = new ConcurrentHashMap<String, Definition>();
    for (var each : reply.getListDefinitions().getDefinitionsList()) addTo(all, each);
    byTag = all;
    hasListed = true;
    return null;
  }

  private static void addTo(Map<String, Definition> all, Definition definition) {
    for (var tag : definition.getTagsList())
      if (tag.hasStringValue()) all.put(tag.getStringValue(), definition);
  }

  private boolean isNamed(Class<?> type) {
    return of(type).getFieldsCount() >= Values.ACCESSORS.get(type).size() && mismatch(type) == null;
  }

  private void refuse(Class<?> type) {
    var error = mismatch(type);
    if (error != null) throw error;
  }

  /** Null if the record and the definition agree, as far as both go. */
  private TupletException mismatch(Class<?> type) {
    var fields = of(type).getFieldsList();
    var accessors = Values.ACCESSORS.get(type);
    for (int at = 0; at < Math.min(fields.size(), accessors.size()); at++) {
      String defined = fields.get(at).getName(), own = accessors.get(at).getName();
      if (defined.equals(own)) continue;
      var text = "field %d of tag \"%s\" is defined as %s, but %s has %s there";
      var names = fields.stream().map(field -> field.getName()).toList();
      return TupletException.mismatch(
          text.formatted(at + 1, Values.tag(type), defined, type.getSimpleName(), own),
          "Declare the components in the order " + names + ". You can leave out the last ones.");
    }
    return null;
  }
}
