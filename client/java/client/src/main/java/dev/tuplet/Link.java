package dev.tuplet;

import com.google.protobuf.InvalidProtocolBufferException;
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
import io.grpc.MethodDescriptor.MethodType;
import io.grpc.Status;
import io.grpc.protobuf.ProtoUtils;
import java.io.IOException;
import java.lang.System.Logger.Level;
import java.util.HashMap;
import java.util.LinkedHashMap;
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
final class Link extends ClientCall.Listener<ExchangeResponse> {
  /** A node that has not answered after this time is frozen or cut off. */
  private static final long OPEN_SECONDS = 5;

  /** A batch ends before this size, unless it has only one call. */
  static final int BATCH_BYTES = 262_144;

  /**
   * Half of what a node accepts on one stream, because it can still count calls that have ended.
   */
  private static final int CALLS_MAX = 8_192;

  private static final MethodDescriptor<ExchangeRequest, ExchangeResponse> EXCHANGE =
      method(
          "tuplet.v1.TupleSpaceService/Exchange",
          MethodType.BIDI_STREAMING,
          ExchangeRequest.getDefaultInstance(),
          ExchangeResponse.getDefaultInstance());
  private static final Metadata.Key<byte[]> DETAILS =
      Metadata.Key.of("grpc-status-details-bin", Metadata.BINARY_BYTE_MARSHALLER);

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
  private ClientCall<ExchangeRequest, ExchangeResponse> stream;
  private long lastId;
  private boolean isFlushDue;
  private boolean isBroken;

  Link(ScheduledExecutorService thread, Access access, String address) {
    this.thread = thread;
    this.access = access;
    this.address = address;
  }

  static <Q extends Message, A extends Message> MethodDescriptor<Q, A> method(
      String name, MethodType type, Q request, A answer) {
    return MethodDescriptor.newBuilder(
            ProtoUtils.marshaller(request), ProtoUtils.marshaller(answer))
        .setFullMethodName(name)
        .setType(type)
        .build();
  }

  void open() {
    if (isBroken) return;
    try {
      channel = access.channel(address).executor(thread).build();
      stream = channel.newCall(EXCHANGE, CallOptions.DEFAULT);
      stream.start(this, access.metadata());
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

  /** Starts a call beside the stream, from any thread. {@code onEnd} gets null after OK. */
  <Q, A> ClientCall<Q, A> start(
      MethodDescriptor<Q, A> method,
      CallOptions options,
      Consumer<A> onMessage,
      Consumer<TupletException> onEnd) {
    var listener =
        new ClientCall.Listener<A>() {
          @Override
          public void onMessage(A message) {
            onMessage.accept(message);
          }

          @Override
          public void onClose(Status status, Metadata trailers) {
            onEnd.accept(status.isOk() ? null : errorOf(status, trailers));
          }
        };
    try {
      var call = channel.newCall(method, options);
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
    if (!isFlushDue) thread.execute(this::onReady);
    isFlushDue = true;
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

  @Override
  public void onReady() {
    isFlushDue = false;
    while (!isBroken && opened.isDone() && !unsent.isEmpty() && stream.isReady()) {
      var batch = ExchangeRequest.newBuilder();
      int bytes = 0;
      for (var calls = unsent.values().iterator(); calls.hasNext(); calls.remove()) {
        var call = calls.next();
        bytes += call.getSerializedSize();
        if (bytes > BATCH_BYTES && batch.getCallsCount() > 0) break;
        batch.addCalls(call);
      }
      stream.sendMessage(batch.build());
    }
  }

  @Override
  public void onMessage(ExchangeResponse response) {
    if (opened.complete(this)) onReady();
    for (var reply : response.getRepliesList()) {
      var caller = callers.remove(reply.getCallId());
      if (caller == null) continue;
      if (reply.hasError()) caller.failed(errorOf(reply.getError()));
      else caller.answered(reply);
    }
  }

  @Override
  public void onClose(Status status, Metadata trailers) {
    if (opened.isDone() && !isBroken)
      Sender.LOG.log(Level.WARNING, "lost the connection to " + address + ": " + textOf(status));
    // The end of a stream says nothing about its calls. For example, the next one may have a new
    // token.
    close(opened.isDone() ? lost(textOf(status)) : errorOf(status, trailers));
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

  /** The error in a reply. */
  static TupletException errorOf(com.google.rpc.Status status) {
    var error = TupletException.of(status);
    return error != null ? error : new TupletException("INTERNAL", status.getMessage());
  }

  /** The error of a gRPC call that has ended. */
  private TupletException errorOf(Status status, Metadata trailers) {
    try {
      if (!trailers.containsKey(DETAILS)) return lost(textOf(status));
      var error = TupletException.of(com.google.rpc.Status.parseFrom(trailers.get(DETAILS)));
      return error != null ? error : lost(textOf(status));
    } catch (InvalidProtocolBufferException unreadable) {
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
