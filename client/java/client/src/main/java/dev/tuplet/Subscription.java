package dev.tuplet;

import com.google.protobuf.Empty;
import com.google.protobuf.InvalidProtocolBufferException;
import dev.tuplet.v1.EventKind;
import dev.tuplet.v1.EventPlace;
import dev.tuplet.v1.NotifyRequest;
import dev.tuplet.v1.NotifyResponse;
import java.lang.System.Logger.Level;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Base64;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.function.Consumer;

/**
 * A stream of events that continues after a lost connection: see {@link Space#notify(Template,
 * From, Consumer, Event.Kind...)}. It reads at the pace of its listener.
 */
public final class Subscription implements AutoCloseable {
  /** Where a subscription begins. */
  public enum From {
    /** With the next event. */
    NOW,
    /** With the tuples that are in the space, as {@link Event.Kind#PRESENT}. */
    ALL,
    /** With the oldest events that the servers keep, usually the last 10 minutes. */
    OLDEST
  }

  /** Gets events before their tuples are decoded. */
  interface Listener {
    void accept(Event.Kind kind, dev.tuplet.v1.Event event, String position);
  }

  final CompletableFuture<Void> ended = new CompletableFuture<>();
  volatile long heardNanos = System.nanoTime();
  private final CompletableFuture<Void> begun = new CompletableFuture<>();
  private final Sender sender;
  private final Space space;
  private final Template<?> template;
  private final NotifyRequest.Builder request;
  private final Listener listener;
  private final boolean hasAll;
  private boolean beginsWhenSynced;

  /** By partition, the last event since the cursor. */
  private final Map<Integer, EventPlace> seen = new HashMap<>();

  private final Thread thread = Sender.daemons("tuplet-notify").newThread(this::run);
  private final Runnable onClientClose = this::close;
  private volatile boolean isClosed;
  private volatile String position;
  private int failures;

  Subscription(
      Space space,
      Template<?> template,
      NotifyRequest start,
      Listener listener,
      Event.Kind... kinds) {
    this.template = template;
    this.listener = listener;
    this.space = space;
    sender = space.sender;
    hasAll = start.hasAll() || start.getKindsCount() > 0;
    request = start.toBuilder().clearKinds().setSpace(space.name()).setTemplate(template.encoded);
    for (var kind : kinds) request.addKinds(Event.encode(kind));
    for (var place : start.getSeenList()) seen.put(place.getPartition(), place);
  }

  static NotifyRequest startOf(From from) {
    var start = NotifyRequest.newBuilder();
    switch (from) {
      case NOW -> start.setNow(Empty.getDefaultInstance());
      case ALL -> start.setAll(Empty.getDefaultInstance());
      case OLDEST -> start.setOldest(Empty.getDefaultInstance());
    }
    return start.build();
  }

  static NotifyRequest startOf(String position) {
    if (position.equals("all")) return startOf(From.ALL);
    try {
      var start = NotifyRequest.parseFrom(Base64.getUrlDecoder().decode(position));
      if (start.hasCursor()) return start;
    } catch (InvalidProtocolBufferException | IllegalArgumentException invalid) {
      // The error below says more.
    }
    throw new IllegalArgumentException("expected the position of a subscription, got " + position);
  }

  /**
   * Returns where {@link Space#notify(Template, String, Consumer, Event.Kind...)} continues after
   * the last event that the listener was called with, also in another process. It also changes
   * while no event matches.
   */
  public String position() {
    return position;
  }

  /** A position is the request that continues there, without the space and the template. */
  private void updatePosition() {
    var start = NotifyRequest.newBuilder().setCursor(request.getCursor()).addAllSeen(seen.values());
    if (hasAll) start.addKinds(EventKind.EVENT_KIND_PRESENT);
    var text = Base64.getUrlEncoder().withoutPadding().encodeToString(start.build().toByteArray());
    position = request.hasAll() ? "all" : text;
  }

  /** Waits until the subscription has begun, or is synced. */
  Subscription start(boolean beginsWhenSynced) {
    this.beginsWhenSynced = beginsWhenSynced;
    sender.onClose.add(onClientClose);
    updatePosition();
    thread.start();
    try {
      Sender.await(begun);
      return this;
    } catch (InterruptedException interrupt) {
      close();
      throw TupletException.interrupted();
    }
  }

  /**
   * Waits until the subscription has ended. Throws {@link TupletException} if it cannot continue,
   * for example with {@code CURSOR_COMPACTED} if the servers no longer have the next events.
   */
  public void await() throws InterruptedException {
    Sender.await(ended.copy());
  }

  /** Ends the subscription. Interrupts a listener that is running, and does not wait for it. */
  @Override
  public void close() {
    isClosed = true;
    sender.onClose.remove(onClientClose);
    begun.completeExceptionally(TupletException.closed(true));
    if (Thread.currentThread() != thread) thread.interrupt();
  }

  private void run() {
    try {
      while (!isClosed) {
        try {
          follow();
        } catch (TupletException error) {
          if (hasAll && error.reason().equals("CURSOR_COMPACTED")) {
            request.setAll(Empty.getDefaultInstance());
            seen.clear();
            deliver(Event.Kind.RESTARTED, dev.tuplet.v1.Event.getDefaultInstance());
          } else if (!error.retryable()) throw error;
          else if (!begun.isDone()
              && Duration.ofNanos(System.nanoTime() - heardNanos).compareTo(sender.timeout) > 0)
            throw error.as("DEADLINE", true);
          else Thread.sleep(error.pauseMs(failures++));
        }
      }
    } catch (Throwable error) {
      if (!isClosed && !begun.completeExceptionally(error)) {
        Sender.LOG.log(Level.ERROR, "the subscription to " + template + " failed: " + error);
        ended.completeExceptionally(error);
      }
    } finally {
      sender.onClose.remove(onClientClose);
      ended.complete(null);
    }
  }

  /** Reads one stream until it breaks. */
  private void follow() throws InterruptedException {
    var link = Sender.await(sender.opened());
    var inbox = new LinkedBlockingQueue<Object>();
    Consumer<TupletException> onEnd =
        error -> inbox.add(error != null ? error : link.lost("the stream has ended"));
    var type = NotifyResponse.getDefaultInstance();
    var call = link.start("tuplet.v1.TupleSpaceService/Notify", type, null, inbox::add, onEnd);
    try {
      call.sendMessage(request.clearSeen().addAllSeen(seen.values()).build());
      call.halfClose();
      // Events wait for the last one of their commit, so that a lost connection divides none.
      var revisions = new HashMap<Integer, List<dev.tuplet.v1.Event>>();
      for (boolean isFirst = true; !isClosed; isFirst = false) {
        call.request(1);
        var next = inbox.take();
        if (next instanceof TupletException error) {
          sender.report(link, error);
          // The token has expired. The next stream reads its file again.
          if (!isFirst && error.reason().equals("UNAUTHENTICATED")) return;
          throw error;
        }
        receive((NotifyResponse) next, revisions);
      }
    } finally {
      call.cancel("the subscription has ended", null);
    }
  }

  private void receive(NotifyResponse response, Map<Integer, List<dev.tuplet.v1.Event>> revisions) {
    failures = 0;
    heardNanos = System.nanoTime();
    // The servers also send messages while no event matches, so new names never go unnoticed.
    space.names().check(template.named);
    for (var event : response.getEventsList()) {
      int partition = event.getPlace().getPartition();
      revisions.computeIfAbsent(partition, none -> new ArrayList<>()).add(event);
      if (!event.getLast()) continue;
      dev.tuplet.v1.Tuple old = null;
      for (var each : revisions.remove(partition)) {
        if (each.hasStored()) seen.put(partition, each.getPlace());
        // If the tuples of a replacement are large, the old one comes first, alone.
        if (each.hasStored() && each.getKind() != EventKind.UNRECOGNIZED)
          deliver(
              Event.Kind.valueOf(each.getKind().name().replace("EVENT_KIND_", "")),
              old == null ? each : each.toBuilder().setOld(old).build());
        old = each.hasStored() ? null : each.getOld();
      }
    }
    if (!response.getCursor().isEmpty()) {
      request.setCursor(response.getCursor());
      seen.clear();
      if (!isClosed) updatePosition();
      if (!beginsWhenSynced) begun.complete(null);
    }
    if (response.getSynced()) {
      deliver(Event.Kind.SYNCED, dev.tuplet.v1.Event.getDefaultInstance());
      begun.complete(null);
      // A stream that only lists tuples ends here, and cannot resume.
      if (Set.copyOf(request.getKindsList()).equals(Set.of(EventKind.EVENT_KIND_PRESENT)))
        isClosed = true;
    }
  }

  private void deliver(Event.Kind kind, dev.tuplet.v1.Event event) {
    try {
      if (!isClosed) {
        updatePosition();
        listener.accept(kind, event, position);
      }
    } catch (Exception | AssertionError error) {
      if (!isClosed)
        Sender.LOG.log(Level.ERROR, "failed to process an event of " + template, error);
    }
    // Only `close` can interrupt this thread, not its listener.
    if (Thread.interrupted() && isClosed) Thread.currentThread().interrupt();
  }
}
