package dev.tuplet;

import dev.tuplet.v1.ClaimToken;
import dev.tuplet.v1.StoredTuple;
import dev.tuplet.v1.WorkRequest;
import java.lang.System.Logger.Level;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.SynchronousQueue;
import java.util.concurrent.ThreadPoolExecutor;
import java.util.concurrent.TimeUnit;
import java.util.function.Function;

/**
 * A running worker: see {@link Space#worker(Template, WorkerOptions, Handler)}.
 *
 * <p>If your program does nothing else, wait for the worker, and let the running handlers finish on
 * SIGTERM:
 *
 * <pre>{@code
 * Runtime.getRuntime().addShutdownHook(new Thread(worker::close));
 * worker.await();
 * }</pre>
 */
public final class Worker implements AutoCloseable {
  /** A handler that still runs this long after the loss of its claims no longer has a slot. */
  private static final long HUNG_MS = 5_000;

  /** How often the worker checks whether it is offline, or has drained for too long. */
  private static final long CHECK_MS = 250;

  final WorkerOptions options;
  final WorkStream stream;

  private final Sender sender;
  private final Space space;
  private final Template<?> template;
  private final Function<List<StoredTuple>, List<? extends Batch<?>>> toBatches;
  private final ThreadPoolExecutor threads;

  /** By claim, the handlers that run. */
  private final Map<ClaimToken, Batch<?>> batches = new ConcurrentHashMap<>();

  private final CompletableFuture<Void> streamEnded = new CompletableFuture<>();
  private final CompletableFuture<Void> done = new CompletableFuture<>();
  private final Runnable onClientClose;
  private volatile boolean isClosing;

  /** Set if the record contradicts the names of its tag. The jobs are not at fault. */
  private volatile TupletException mismatch;

  private long busyNanos = System.nanoTime();

  <T extends Record> Worker(
      Space space,
      Template<T> template,
      WorkerOptions options,
      Batch.Handler<T> handler,
      Handler<T> onDead) {
    this.options = options;
    this.template = template;
    this.space = space;
    sender = space.sender;
    var start = options.start.toBuilder().setSpace(space.name()).setTemplate(template.unsorted());
    var claim = start.getClaimOptionsBuilder().setCanEnd(onDead != null).build();
    Function<StoredTuple, Claim<T>> toClaim = job -> new Claim<>(space, template, job, claim, this);
    toBatches = jobs -> Batch.split(jobs.stream().map(toClaim).toList(), handler, onDead);
    // The node limits the handlers.
    threads =
        new ThreadPoolExecutor(
            1, Integer.MAX_VALUE, 1, TimeUnit.MINUTES, new SynchronousQueue<>(), options.threads);
    // Unless it is a daemon, this thread keeps the JVM alive before the first job.
    threads.prestartCoreThread();
    stream = new WorkStream(sender, this, start);
    onClientClose = stream::quit;
    sender.onClose.add(onClientClose);
    sender.thread.execute(stream::open);
    sender.later(CHECK_MS, this::check);
    space.names().watch(template.named, streamEnded, this::refuse);
  }

  /** Returns false after {@link #close}, or if the worker cannot continue. */
  public boolean isRunning() {
    return !isClosing;
  }

  /**
   * Waits until the worker exits. Throws {@link TupletException} if it cannot continue, for example
   * because its space does not exist.
   */
  public void await() throws InterruptedException {
    Sender.await(done.thenCompose(nothing -> streamEnded));
  }

  /**
   * Stops claiming jobs. Waits for the running handlers, however long they take, and then up to one
   * session lease for their results. Does not wait in a handler, or after an interrupt.
   */
  @Override
  public void close() {
    isClosing = true;
    sender.thread.execute(() -> stream.send(WorkRequest.newBuilder()));
    if (batches.values().stream().anyMatch(batch -> batch.thread == Thread.currentThread())) return;
    try {
      do Sender.await(done.copy().completeOnTimeout(null, 1, TimeUnit.SECONDS));
      while (!done.isDone() && !isExiting());
    } catch (InterruptedException interrupt) {
      Thread.currentThread().interrupt();
    }
  }

  /** A handler in System.exit waits for the shutdown hooks, so a hook must not wait for it. */
  private boolean isExiting() {
    var threads = batches.values().stream().map(each -> each.thread).filter(Objects::nonNull);
    var stacks = threads.map(thread -> Arrays.toString(thread.getStackTrace())).toList();
    return !stacks.isEmpty() && stacks.stream().allMatch(s -> s.contains("java.lang.Shutdown."));
  }

  /** Whether a handler can begin. Its thread calls this. */
  boolean mayBegin() {
    try {
      space.names().check(template.named);
      return isRunning();
    } catch (TupletException error) {
      if (TupletException.has(error, "FIELD_MISMATCH")) refuse(error);
      return false;
    }
  }

  private void refuse(TupletException error) {
    mismatch = error;
    isClosing = true;
    sender.thread.execute(() -> stream.send(WorkRequest.newBuilder()));
  }

  void failed(Throwable error, Claim<?> claim) {
    sender.callbacks.execute(() -> options.onFailure.accept(error, claim));
  }

  // The following methods run in the sender's thread.

  void assign(List<StoredTuple> jobs) {
    for (var batch : toBatches.apply(jobs)) {
      batch.claims().forEach(claim -> batches.put(claim.version, batch));
      var run = CompletableFuture.runAsync(batch::run, threads);
      run.whenCompleteAsync((nothing, error) -> remove(batch), sender.thread);
    }
  }

  void interrupt(ClaimToken claim, TupletException why) {
    var batch = batches.get(claim);
    if (batch != null && batch.interrupt(claim, why)) sender.later(HUNG_MS, () -> abandon(batch));
  }

  /** The stream is over for good. The error can be null. */
  void end(TupletException error) {
    if (error == null) error = mismatch;
    isClosing = true;
    stream.close();
    sender.onClose.remove(onClientClose);
    if (error == null) streamEnded.complete(null);
    else if (streamEnded.completeExceptionally(error))
      Sender.LOG.log(Level.ERROR, "the worker for " + template + " failed: " + error);
    interruptAll("the worker has ended");
    threads.shutdown();
    if (batches.isEmpty()) done.complete(null);
  }

  private void check() {
    if (streamEnded.isDone()) return;
    if (stream.offlineTime().compareTo(options.offlineTimeout) > 0)
      interruptAll("no node was reachable for " + options.offlineTimeout.toMillis() + " ms");
    if (!isClosing || !batches.isEmpty()) busyNanos = System.nanoTime();
    else if (System.nanoTime() - busyNanos > sender.lease.toNanos()) end(null);
    sender.later(CHECK_MS, this::check);
  }

  private void interruptAll(String why) {
    for (var claim : batches.keySet()) interrupt(claim, new TupletException("CLAIM_LOST", why));
  }

  /** Otherwise a few jobs whose handlers hang would block all workers. */
  private void abandon(Batch<?> batch) {
    if (batch.thread == null) return;
    batch.claims().forEach(Claim::abandon);
    remove(batch);
    var text = "the handler still runs 5 s after its claim has ended";
    failed(new TupletException("CLAIM_LOST", text), batch.claims().get(0));
  }

  private void remove(Batch<?> batch) {
    for (var claim : batch.claims()) batches.remove(claim.version, batch);
    if (stream.busy.remove(batch)) stream.send(WorkRequest.newBuilder());
    if (streamEnded.isDone() && batches.isEmpty()) done.complete(null);
  }
}
