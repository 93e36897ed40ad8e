package dev.tuplet;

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
import java.util.concurrent.ScheduledExecutorService;
import java.util.concurrent.TimeUnit;
import java.util.function.Consumer;

/**
 * One connection to a node, with an Exchange stream that carries calls in batches. It is not used
 * again after it has broken. All its methods run in the thread of the {@link Sender}.
 */
final class Link {
  /** A node that has not answered after this time is frozen or cut off. */
  private static final long OPEN_SECONDS = 5;

  /** A batch ends before this size, unless it has only one call. */
  private static final int BATCH_BYTES = 262_144;

  /** A node accepts this many reports in a message. */
  private static final int BATCH_MAX = 1_000;

  /**
   * Half of what a node accepts on one stream, because it can still count calls that have ended.
   */
  private static final int CALLS_MAX = 8_192;

  /** Gets one of these calls for each request. */
  interface Caller {
    void answered(Reply reply);

    void failed(TupletException error);
  }

  /** Completes when the node has answered, and so has accepted the token. */
  final CompletableFuture<Link> opened = new CompletableFuture<>();

  private final ScheduledExecutorService thread;
  private final Access access;
  private final String address;
  private final Map<Long, Call> unsent = new LinkedHashMap<>();
  private final Map<Long, Caller> callers = new HashMap<>();
  private ManagedChannel channel;
  private ClientCall<Message, ?> stream;
  private long lastId;
  private boolean isBroken;

  Link(ScheduledExecutorService thread, Access access, String address) {
    this.thread = thread;
    this.access = access;
    this.address = address;
  }

  void open() {
    if (isBroken) return;
    try {
      channel = access.channel(address).executor(thread).build();
      var type = ExchangeResponse.getDefaultInstance();
      stream =
          start("tuplet.v1.TupleSpaceService/Exchange", type, null, this::receive, this::ended);
      stream.request(Integer.MAX_VALUE);
      stream.sendMessage(ExchangeRequest.newBuilder().setTopology(true).build());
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
    if (unsent.size() == 1) thread.execute(this::flush);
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

  /** Removes and returns the first items, as many as can share a message. */
  static <M extends Message> List<M> nextBatch(Iterable<M> unsent) {
    var batch = new ArrayList<M>();
    int bytes = 0;
    for (var items = unsent.iterator(); items.hasNext(); items.remove()) {
      var item = items.next();
      bytes += item.getSerializedSize();
      if (bytes > BATCH_BYTES && !batch.isEmpty() || batch.size() == BATCH_MAX) break;
      batch.add(item);
    }
    return batch;
  }

  private void flush() {
    while (!isBroken && opened.isDone() && !unsent.isEmpty() && stream.isReady())
      stream.sendMessage(
          ExchangeRequest.newBuilder().addAllCalls(nextBatch(unsent.values())).build());
  }

  private void receive(ExchangeResponse response) {
    if (opened.complete(this)) flush();
    for (var reply : response.getRepliesList()) {
      var caller = callers.remove(reply.getCallId());
      if (caller == null) continue;
      if (reply.hasError()) caller.failed(TupletException.of(reply.getError()));
      else caller.answered(reply);
    }
  }

  private void ended(TupletException error) {
    var text = error != null ? error.text : "the stream has ended";
    if (opened.isDone() && !isBroken)
      Sender.LOG.log(Level.WARNING, "lost the connection to " + address + ": " + text);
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
