package dev.tuplet;

import com.google.protobuf.Message;
import dev.tuplet.v1.Call;
import dev.tuplet.v1.Reply;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.ScheduledThreadPoolExecutor;
import java.util.concurrent.ThreadFactory;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.TimeUnit;

/**
 * Sends calls until they are answered, to another node if one fails. One thread owns all its state,
 * and runs no code of the program.
 */
final class Sender {
  static final System.Logger LOG = System.getLogger("dev.tuplet");

  /** The servers remember a request id for 5 minutes. A later retry could repeat a change. */
  static final Duration TIMEOUT_MAX = Duration.ofSeconds(240);

  /** This wait and longer ones have no limit. */
  static final Duration FOREVER = Duration.ofDays(36_500);

  /** A request above 3.5 MiB would end its stream. The rest is for the enclosing messages. */
  private static final int REQUEST_BYTES_MAX = 3_670_016 - 256;

  /** Many calls that retry must not open a connection each. */
  private static final long OPEN_PAUSE_NANOS = 100_000_000;

  /** How long {@link #close} waits for calls in flight. */
  private static final long CLOSE_NANOS = 5_000_000_000L;

  /** A call can wait for days. An attempt that has lasted this long ends a row of failures. */
  private static final long IN_ROW_NANOS = 60_000_000_000L;

  /** After these errors, another node may answer. */
  private static final Set<String> UNFIT =
      Set.of("CONNECTION_LOST", "NO_LEADER", "SHUTTING_DOWN", "CONNECTIONS_EXHAUSTED");

  // Both pools end their threads when they are idle, so that late calls get CLIENT_CLOSED.
  final ScheduledThreadPoolExecutor thread =
      new ScheduledThreadPoolExecutor(1, daemons("tuplet-client"));

  /** Completes the futures of the program, whose callbacks can block. */
  final ExecutorService callbacks = Executors.newCachedThreadPool(daemons("tuplet-callback"));

  /** Ends sessions, workers and subscriptions. {@link #close} runs each until it is removed. */
  final Set<Runnable> onClose = ConcurrentHashMap.newKeySet();

  /** By space. */
  final Map<String, Names> names = new ConcurrentHashMap<>();

  final Receipts receipts = new Receipts();
  final Duration timeout;
  final Duration lease;
  private final Access access;
  private final List<String> addresses;

  /** The links to each address. Waiting calls can fill one, and must not keep writes out. */
  private final List<List<Link>> links = new ArrayList<>();

  private final Set<Operation> operations = new HashSet<>();
  private CompletableFuture<Session> session;
  private int current;

  /** The slow start of the newest link. */
  private SlowStart<Link.Caller> slowStart = new SlowStart<>();

  private long nextOpenNanos = System.nanoTime();
  private boolean isClosing;
  private boolean isClosed;

  Sender(List<String> addresses, Access access, Duration timeout, Duration lease) {
    this.lease = lease;
    this.addresses = addresses;
    this.access = access;
    this.timeout = timeout;
    addresses.forEach(address -> links.add(new ArrayList<>()));
    // Clients that start together begin with different nodes.
    current = ThreadLocalRandom.current().nextInt(links.size());
    thread.setRemoveOnCancelPolicy(true);
    thread.setKeepAliveTime(5, TimeUnit.SECONDS);
    thread.allowCoreThreadTimeOut(true);
  }

  static ThreadFactory daemons(String name) {
    return work -> {
      var thread = new Thread(work, name);
      thread.setDaemon(true);
      return thread;
    };
  }

  /**
   * Sends a call. Cancelling the result ends its wait.
   *
   * @param wait how long a read, a take or a commit without changes can wait
   * @param timeout how long the call can take in addition to the wait
   */
  CompletableFuture<Reply> send(Call.Builder call, Duration wait, Duration timeout) {
    try {
      var operation = new Operation(checked(call), limited(wait), timeout);
      thread.execute(operation::begin);
      return operation.result;
    } catch (TupletException tooLarge) {
      return CompletableFuture.failedFuture(tooLarge);
    }
  }

  static <B extends Message.Builder> B checked(B request) {
    int bytes = request.build().getSerializedSize();
    if (bytes <= REQUEST_BYTES_MAX) return request;
    var text = "the request has " + bytes + " bytes, but the limit is " + REQUEST_BYTES_MAX;
    throw new TupletException("REQUEST_TOO_LARGE", text);
  }

  static Duration limited(Duration wait) {
    return wait.compareTo(FOREVER) < 0 ? wait : FOREVER;
  }

  static Duration until(long endNanos) {
    return Duration.ofNanos(Math.max(0, endNanos - System.nanoTime()));
  }

  Future<?> later(long ms, Runnable task) {
    return thread.schedule(task, ms, TimeUnit.MILLISECONDS);
  }

  /** Code that blocks its thread. */
  interface Blocking<V> {
    V run() throws InterruptedException;
  }

  /** Repeats an attempt that has a retryable error, for this wait and the timeout. */
  <V> V retry(Duration wait, Blocking<V> attempt) throws InterruptedException {
    if (Thread.interrupted()) throw new InterruptedException();
    long endNanos = System.nanoTime() + wait.plus(timeout).toNanos();
    boolean definite = true;
    for (int failures = 0; ; failures++) {
      try {
        return attempt.run();
      } catch (TupletException error) {
        definite &= error.definite();
        if (!error.retryable()) throw error.as(error.reason(), definite);
        Thread.sleep(Math.min(error.pauseMs(failures), until(endNanos).toMillis() + 1));
        if (until(endNanos).isZero()) throw error.as("DEADLINE", definite);
      }
    }
  }

  static <V> V unchecked(Blocking<V> code) {
    try {
      return code.run();
    } catch (InterruptedException interrupt) {
      throw TupletException.interrupted();
    }
  }

  /** For a call that does not wait, which a thread can need to clean up after an interrupt. */
  static <V> V despiteEarlierInterrupt(Blocking<V> code) {
    boolean wasInterrupted = Thread.interrupted();
    try {
      return unchecked(code);
    } finally {
      if (wasInterrupted) Thread.currentThread().interrupt();
    }
  }

  /** Calls a method that Exchange does not carry. {@code type} is any message of its answer. */
  <A extends Message> A unary(String name, Message request, A type) {
    return despiteEarlierInterrupt(
        () -> {
          try {
            return retry(
                Duration.ZERO, () -> unaryOnce("tuplet.v1." + name, request, type, timeout));
          } catch (InterruptedException interrupt) {
            throw TupletException.interrupted().as("CANCELLED", false);
          }
        });
  }

  <A extends Message> A unaryOnce(String name, Message request, A type, Duration timeout) {
    var link = join(opened());
    var answer = new CompletableFuture<A>();
    var end = new CompletableFuture<TupletException>();
    var call = link.start(name, type, timeout, answer::complete, end::complete);
    call.request(1);
    call.sendMessage(request);
    call.halfClose();
    if (end.join() == null) return answer.join();
    report(link, end.join());
    throw end.join().here();
  }

  /** Returns the session for new takes, and opens one if necessary. */
  CompletableFuture<Session> session() {
    return CompletableFuture.supplyAsync(this::currentSession, thread).thenCompose(same -> same);
  }

  private CompletableFuture<Session> currentSession() {
    boolean exists = session != null && !session.isCompletedExceptionally();
    if (exists && !(session.isDone() && session.join().isRetired())) return session;
    var call = Call.newBuilder();
    call.getOpenSessionBuilder().setLease(Values.duration(lease));
    long sentNanos = System.nanoTime();
    var opened =
        send(call, Duration.ZERO, timeout)
            .thenApply(reply -> reply.getOpenSession().getSessionId());
    session = opened.thenApply(id -> new Session(this, id, sentNanos));
    return session;
  }

  /** Returns the link to the current node when it has opened. Makes one attempt. */
  CompletableFuture<Link> opened() {
    return CompletableFuture.supplyAsync(this::link, thread).thenCompose(link -> link.opened);
  }

  /** Opens a link that its caller must close. It fails if it would expose the token. */
  Link openOwn(String address) {
    var link = new Link(thread, access, address, new SlowStart<>());
    if (access.mayConnect().test(address)) link.open();
    else link.close(link.lost("the connection would not be encrypted"));
    return link;
  }

  /** Lets the next calls go to another node, if that can help. */
  void report(Link link, TupletException error) {
    if (UNFIT.contains(error.reason())) thread.execute(() -> leave(link));
  }

  void leave(Link link) {
    if (links.get(current).contains(link)) current = (current + 1) % links.size();
  }

  private Link link() {
    if (isClosed) throw TupletException.closed(true);
    var own = links.get(current);
    own.removeIf(Link::isBroken);
    for (var link : own) if (!link.isFull()) return link;
    slowStart = slowStart.next();
    var link = new Link(thread, access, addresses.get(current), slowStart);
    own.add(link);
    link.opened.whenComplete(
        (same, error) -> {
          if (error != null) leave(link);
        });
    long now = System.nanoTime(), pause = Math.max(0, nextOpenNanos - now);
    nextOpenNanos = now + pause + OPEN_PAUSE_NANOS;
    thread.schedule(link::open, pause, TimeUnit.NANOSECONDS);
    return link;
  }

  /** Ends waiting calls, returns claims, lets other calls finish, and disconnects. */
  void close() {
    var closed = new CompletableFuture<Void>();
    thread.execute(
        () -> {
          isClosing = true;
          for (var operation : List.copyOf(operations))
            if (operation.mayWait) operation.fail(TupletException.closed(true));
          drain(System.nanoTime() + CLOSE_NANOS, closed);
        });
    closed.join();
    receipts.close();
  }

  private void drain(long endNanos, CompletableFuture<Void> closed) {
    // Names can list the definitions in the background, and no caller waits for that.
    boolean isIdle = operations.stream().allMatch(each -> each.call.hasListDefinitions());
    if (!until(endNanos).isZero() && !(isIdle && onClose.isEmpty())) {
      onClose.forEach(Runnable::run);
      later(5, () -> drain(endNanos, closed));
      return;
    }
    isClosed = true;
    for (var operation : List.copyOf(operations))
      operation.fail(TupletException.closed(!operation.isInFlight()));
    links.stream().flatMap(List::stream).forEach(link -> link.close(TupletException.closed(false)));
    closed.complete(null);
  }

  /** Waits for a result, also if the thread is interrupted: then its caller knows the outcome. */
  static <V> V join(CompletableFuture<V> result) {
    try {
      return result.join();
    } catch (CompletionException error) {
      throw unwrapped(error);
    }
  }

  /** Waits for a result. An interrupt cancels the call, unless it is too late for that. */
  static <V> V await(CompletableFuture<V> result) throws InterruptedException {
    try {
      return result.get();
    } catch (ExecutionException error) {
      throw unwrapped(error);
    } catch (InterruptedException interrupt) {
      if (result.cancel(false)) throw interrupt;
      Thread.currentThread().interrupt();
      return join(result);
    }
  }

  static RuntimeException unwrapped(Throwable error) {
    var cause = Failure.unwrap(error);
    if (cause instanceof TupletException own) return own.here();
    return cause instanceof RuntimeException unchecked ? unchecked : new CompletionException(cause);
  }

  /** A call with all its attempts. */
  private final class Operation implements Link.Caller {
    final CompletableFuture<Reply> result = new CompletableFuture<>();
    final boolean mayWait;
    private final Call.Builder call;
    private final int bytes;

    private final long waitEndNanos;
    private final Duration timeout;

    /** The link of the attempt that has no answer yet, or null. */
    private Link link;

    private long id;
    private int failures;
    private long sentNanos;

    /** False once an attempt may have had an effect. */
    private boolean definite = true;

    private TupletException last;
    private Future<?> deadline;

    Operation(Call.Builder call, Duration wait, Duration timeout) {
      this.call = call;
      bytes = call.build().getSerializedSize();
      this.timeout = timeout;
      mayWait = !wait.isZero() || call.hasTake() || call.hasOpenSession();
      waitEndNanos = System.nanoTime() + wait.toNanos();
    }

    void begin() {
      if (isClosed || isClosing && mayWait) {
        fail(TupletException.closed(true));
        return;
      }
      operations.add(this);
      deadline = later(until(waitEndNanos).plus(timeout).toMillis(), this::expire);
      result.whenCompleteAsync(
          (value, error) -> {
            operations.remove(this);
            deadline.cancel(false);
            if (link != null) link.cancel(id);
          },
          thread);
      attempt();
    }

    private void attempt() {
      if (result.isDone()) return;
      // After a pause of the process, this can run before the deadline's task.
      if (failures > 0 && System.nanoTime() - waitEndNanos > timeout.toNanos()) return;
      link = link();
      var wait = Values.duration(until(waitEndNanos));
      if (call.hasRead()) call.getReadBuilder().setWait(wait);
      if (call.hasTake()) call.getTakeBuilder().setWait(wait);
      if (call.hasCommit()) call.getCommitBuilder().setWait(wait);
      sentNanos = System.nanoTime();
      id = link.send(call, this);
    }

    @Override
    public void answered(Reply reply) {
      link = null;
      result.complete(reply);
    }

    @Override
    public void failed(TupletException error) {
      if (link != null && UNFIT.contains(error.reason())) leave(link);
      // The next link paces these calls. Pauses would scatter them, and hide one that breaks links.
      boolean wasCut = link != null && link.isBroken() && !link.opened.isCompletedExceptionally();
      link = null;
      definite &= error.definite();
      last = error;
      // A take is returned, not repeated (protocol K3). For a busy tuple, the server has waited.
      if (error.retryable() && !call.hasTake() && !error.reason().equals("TUPLE_BUSY")) {
        if (System.nanoTime() - sentNanos > IN_ROW_NANOS) failures = 0;
        long pauseMs = error.pauseMs(failures++);
        later(wasCut ? 0 : pauseMs, this::attempt);
      } else fail(error);
    }

    /** The calls that keep sessions must not be delayed, and those that wait would delay others. */
    @Override
    public int pacedBytes() {
      boolean isExempt = mayWait || call.hasKeepSession() || call.hasAcknowledge();
      return isExempt && bytes <= SlowStart.FIRST_BYTES ? 0 : bytes;
    }

    private void expire() {
      if (link != null) leave(link);
      var silence = "no server answered within " + timeout.toMillis() + " ms";
      var error = last != null ? last : new TupletException("DEADLINE", silence);
      fail(error.as("DEADLINE", !isInFlight()));
    }

    boolean isInFlight() {
      return link != null && link.hasSent(id);
    }

    void fail(TupletException error) {
      // The error may say that the call had no effect, so it must not be sent any more.
      if (link != null) link.cancel(id);
      link = null;
      result.completeExceptionally(error.as(error.reason(), definite && error.definite()));
    }
  }
}
