package dev.tuplet;

import com.google.protobuf.Empty;
import com.google.protobuf.Message;
import dev.tuplet.v1.Call;
import dev.tuplet.v1.EndCall;
import dev.tuplet.v1.ExchangeRequest;
import dev.tuplet.v1.ExchangeResponse;
import dev.tuplet.v1.Reply;
import io.grpc.CallOptions;
import io.grpc.ClientCall;
import io.grpc.ManagedChannel;
import io.grpc.Metadata;
import io.grpc.MethodDescriptor;
import io.grpc.Status;
import io.grpc.protobuf.ProtoUtils;
import io.grpc.protobuf.StatusProto;
import java.io.IOException;
import java.lang.System.Logger.Level;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Future;
import java.util.concurrent.ScheduledExecutorService;
import java.util.concurrent.TimeUnit;
import java.util.function.Consumer;
import java.util.function.Predicate;

/**
 * One connection to a node, with an Exchange stream that carries calls in batches. It is not used
 * again after it has broken. All its methods run in the thread of the {@link Sender}.
 */
final class Link {
  /** A node that has not answered after this time is frozen or cut off. */
  private static final long OPEN_SECONDS = 5;

  /** Pause before a health check that follows a large request. It doubles up to the limit. */
  private static final long NUDGE_MS = 100, NUDGE_MS_MAX = 10_000;

  /** A batch ends before this size, unless it has only one call. */
  private static final int BATCH_BYTES = 262_144;

  /** A node accepts this many reports in a message. */
  private static final int BATCH_MAX = 1_000;

  /**
   * Half of what a node accepts on one stream, because it can still count calls that have ended.
   */
  private static final int CALLS_MAX = 8_192;

  /** Gets an answer or a failure for each request. */
  interface Caller {
    void answered(Reply reply);

    void failed(TupletException error);

    /** The size of the request for the slow start. 0 if it must not be paced. */
    int pacedBytes();
  }

  /** Completes when the node has answered, and so has accepted the token. */
  final CompletableFuture<Link> opened = new CompletableFuture<>();

  private final ScheduledExecutorService thread;
  private final Access access;
  private final String address;
  private final Map<Long, Call> unsent = new LinkedHashMap<>();
  private final Map<Long, Caller> callers = new HashMap<>();
  private final SlowStart<Caller> slowStart;
  private ManagedChannel channel;
  private ClientCall<Message, ?> stream;
  private long lastId;
  private boolean isBroken;

  /** Whether the slow start has ever held a call back. */
  private boolean hasHeld;

  private Future<?> nudge = CompletableFuture.completedFuture(null);

  Link(
      ScheduledExecutorService thread, Access access, String address, SlowStart<Caller> slowStart) {
    this.slowStart = slowStart;
    this.thread = thread;
    this.access = access;
    this.address = address;
  }

  void open() {
    if (isBroken) return;
    try {
      channel = access.channel(address).executor(thread).build();
      var type = ExchangeResponse.getDefaultInstance();
      stream = start("tuplet.v1.SessionService/Exchange", type, null, this::receive, this::ended);
      stream.request(Integer.MAX_VALUE);
      stream.sendMessage(ExchangeRequest.newBuilder().setWantsTopology(true).build());
    } catch (IOException | RuntimeException | LinkageError error) {
      close(lost(error.toString()));
      return;
    }
    Runnable expire = () -> close(lost("no answer within " + OPEN_SECONDS + " s"));
    var timer = thread.schedule(expire, OPEN_SECONDS, TimeUnit.SECONDS);
    opened.whenComplete((link, error) -> timer.cancel(false));
  }

  /**
   * Starts a gRPC call, from any thread. {@code type} is any message of its answers. The timeout
   * can be null. {@code onEnd} gets null after OK.
   */
  <A extends Message> ClientCall<Message, A> start(
      String name,
      A type,
      Duration timeout,
      Consumer<A> onMessage,
      Consumer<TupletException> onEnd) {
    // A marshaller needs its type only to decode.
    var method =
        MethodDescriptor.newBuilder(
            ProtoUtils.<Message>marshaller(type), ProtoUtils.marshaller(type));
    method.setFullMethodName(name).setType(MethodDescriptor.MethodType.UNKNOWN);
    var listener =
        new ClientCall.Listener<A>() {
          @Override
          public void onMessage(A message) {
            onMessage.accept(message);
          }

          @Override
          public void onReady() {
            flush();
          }

          @Override
          public void onClose(Status status, Metadata trailers) {
            onEnd.accept(status.isOk() ? null : errorOf(status, trailers));
          }
        };
    try {
      var options =
          timeout == null ? CallOptions.DEFAULT : CallOptions.DEFAULT.withDeadlineAfter(timeout);
      var call = channel.newCall(method.build(), options);
      call.start(listener, access.metadata());
      return call;
    } catch (IOException unreadableToken) {
      throw lost(unreadableToken.toString());
    }
  }

  /** Returns the id of the call. */
  long send(Call.Builder call, Caller caller) {
    unsent.put(++lastId, call.setCallId(lastId).build());
    if (caller != null) callers.put(lastId, caller);
    // While calls are paced, earlier ones can stay unsent, and this one may overtake them.
    if (unsent.size() == 1 || slowStart.isPaced || call.hasKeepSession())
      thread.execute(this::flush);
    return lastId;
  }

  /** Ends the wait of a call. If it was already sent, its caller still gets the answer. */
  void cancel(long id) {
    if (unsent.remove(id) != null) callers.remove(id);
    else send(Call.newBuilder().setEndCall(EndCall.newBuilder().setCallId(id)), null);
  }

  boolean hasSent(long id) {
    return !unsent.containsKey(id);
  }

  boolean isFull() {
    return callers.size() >= CALLS_MAX;
  }

  boolean isBroken() {
    return isBroken;
  }

  /** Removes and returns the first admitted items, as many as can share a message. */
  static <M extends Message> List<M> nextBatch(Iterable<M> unsent, Predicate<M> admit) {
    var batch = new ArrayList<M>();
    int bytes = 0;
    for (var items = unsent.iterator(); items.hasNext(); ) {
      var item = items.next();
      int size = item.getSerializedSize();
      if (bytes + size > BATCH_BYTES && !batch.isEmpty() || batch.size() == BATCH_MAX) break;
      if (!admit.test(item)) continue;
      bytes += size;
      batch.add(item);
      items.remove();
    }
    return batch;
  }

  private void flush() {
    while (!isBroken && opened.isDone() && !unsent.isEmpty() && stream.isReady()) {
      var calls = nextBatch(unsent.values(), this::admit);
      if (calls.isEmpty()) return;
      stream.sendMessage(ExchangeRequest.newBuilder().addAllCalls(calls).build());
      watchForReset(slowStart);
    }
  }

  /**
   * nginx holds the reset of a stream back until the other streams of its connection have traffic.
   * So this sends health checks while more than 16 KiB are unanswered.
   */
  void watchForReset(SlowStart<?> sent) {
    if (sent.unansweredBytes() <= SlowStart.FIRST_BYTES) return;
    nudge.cancel(false);
    nudgeLater(sent, NUDGE_MS);
  }

  private void nudgeLater(SlowStart<?> sent, long ms) {
    Runnable check =
        () -> {
          if (isBroken || sent.unansweredBytes() == 0) return;
          var empty = Empty.getDefaultInstance();
          var call = start("grpc.health.v1.Health/Check", empty, null, answer -> {}, error -> {});
          call.request(1);
          call.sendMessage(empty);
          call.halfClose();
          if (ms < NUDGE_MS_MAX) nudgeLater(sent, 2 * ms);
        };
    nudge = thread.schedule(check, ms, TimeUnit.MILLISECONDS);
  }

  private boolean admit(Call call) {
    var caller = callers.get(call.getCallId());
    int bytes = caller == null ? 0 : caller.pacedBytes();
    if (bytes == 0 || slowStart.admit(caller, bytes)) return true;
    if (!hasHeld) thread.schedule(this::flush, SlowStart.PACED_NANOS, TimeUnit.NANOSECONDS);
    hasHeld = true;
    return false;
  }

  private void receive(ExchangeResponse response) {
    if (opened.complete(this)) flush();
    for (var reply : response.getRepliesList()) {
      var caller = callers.remove(reply.getCallId());
      if (caller == null) continue;
      slowStart.answered(caller, caller.pacedBytes());
      if (reply.hasError()) caller.failed(TupletException.of(reply.getError()));
      else caller.answered(reply);
    }
    if (slowStart.isPaced) flush();
  }

  private void giveUp(Caller caller, TupletException error) {
    if (callers.values().remove(caller)) caller.failed(error);
  }

  private void ended(TupletException error) {
    var text = error != null ? error.text : "the stream has ended";
    if (opened.isDone() && !isBroken)
      Sender.LOG.log(Level.WARNING, "lost the connection to " + address + ": " + text);
    if (!isBroken) slowStart.blame(error, this::giveUp);
    // The end of a stream says nothing about its calls. For example, the next one may have a new
    // token.
    close(opened.isDone() || error == null ? lost(text) : error);
  }

  void close(TupletException error) {
    if (isBroken) return;
    isBroken = true;
    if (channel != null) channel.shutdownNow();
    var beforeSending = error.as(error.reason(), true);
    opened.completeExceptionally(beforeSending);
    var open = Map.copyOf(callers);
    callers.clear();
    for (long id : open.keySet().stream().sorted().toList())
      open.get(id).failed(hasSent(id) ? error : beforeSending);
    unsent.clear();
  }

  /** The error of a gRPC call that has ended. Those of gRPC and of proxies have no details. */
  private TupletException errorOf(Status status, Metadata trailers) {
    try {
      var sent = StatusProto.fromStatusAndTrailers(status, trailers);
      return sent.getDetailsCount() > 0 ? TupletException.of(sent) : lost(textOf(status));
    } catch (IllegalArgumentException unreadable) {
      return lost(textOf(status));
    }
  }

  TupletException lost(String text) {
    return new TupletException(
        "CONNECTION_LOST", text, "Check that a Tuplet server runs at " + address + ".", false);
  }

  private static String textOf(Status status) {
    // The outer exceptions of TLS do not say what is wrong with a certificate.
    var cause = status.getCause();
    while (cause != null && cause.getCause() != null) cause = cause.getCause();
    if (cause != null && cause.getMessage() != null) return cause.getMessage();
    return Objects.toString(status.getDescription(), "the stream ended with " + status.getCode());
  }
}
