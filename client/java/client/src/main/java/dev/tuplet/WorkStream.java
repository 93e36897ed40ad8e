package dev.tuplet;

import com.google.protobuf.Message;
import dev.tuplet.v1.Assignment;
import dev.tuplet.v1.Report;
import dev.tuplet.v1.ReportReply;
import dev.tuplet.v1.TupleVersion;
import dev.tuplet.v1.WorkRequest;
import dev.tuplet.v1.WorkResponse;
import dev.tuplet.v1.WorkStart;
import io.grpc.ClientCall;
import java.lang.System.Logger.Level;
import java.time.Duration;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Queue;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.Future;

/**
 * The stream of a worker. If it fails, the jobs and their open reports continue on another one. All
 * methods but {@link #report} run in the thread of the {@link Sender}.
 */
final class WorkStream {
  /** A report without a final reply. */
  private static final class Pending extends CompletableFuture<Void> {
    Report report;
    boolean mayHaveArrived;
    boolean hasWarned;
  }

  /** The handlers that keep their slots after the ends of their jobs. Any thread can add one. */
  final Set<Batch<?>> busy = ConcurrentHashMap.newKeySet();

  private final Sender sender;
  private final Worker worker;
  private final WorkStart.Builder start;
  private final Map<TupleVersion, Assignment> running = new HashMap<>();
  private final Map<Long, Pending> pending = new LinkedHashMap<>();
  private final Queue<Report> unsent = new ArrayDeque<>();
  private final List<Assignment> batch = new ArrayList<>();

  /** The open stream, or null. */
  private ClientCall<Message, ?> call;

  private Link link;
  private Future<?> silence = CompletableFuture.completedFuture(null);
  private long silenceMs;
  private long lastId;
  private long heardNanos = System.nanoTime();

  /** Number of streams that were tried since the last message. */
  private int attempts;

  private boolean isClosed;

  WorkStream(Sender sender, Worker worker, WorkStart.Builder start) {
    this.sender = sender;
    this.worker = worker;
    this.start = start.setLease(Values.duration(sender.lease));
    silenceMs = Math.min(5_000, Math.max(2_000, sender.lease.toMillis() / 2));
  }

  void open() {
    attempts++;
    var opened = sender.opened().thenAcceptAsync(this::start, sender.thread);
    opened.whenCompleteAsync(
        (nothing, error) -> {
          if (error != null) ended((TupletException) Sender.unwrapped(error));
        },
        sender.thread);
  }

  /** Sends a report until it has a final reply. */
  CompletableFuture<Void> report(Report.Builder report) {
    var own = new Pending();
    sender.thread.execute(
        () -> {
          own.report = report.setId(++lastId).build();
          pending.put(lastId, own);
          if (isClosed && call == null) close();
          else queue(own.report);
        });
    return own;
  }

  Duration offlineTime() {
    return Duration.ofNanos(attempts > 0 ? System.nanoTime() - heardNanos : 0);
  }

  /** Each message says whether the worker drains, and how many handlers are busy. */
  void send(WorkRequest.Builder request) {
    // Another thread of a handler can add it just after its return.
    busy.removeIf(each -> !each.isBusy());
    request.setDrain(!worker.isRunning()).setBusy(busy.size());
    if (call != null && !isClosed) call.sendMessage(request.build());
  }

  /** The node then returns the jobs that have not ended, and ends the stream. */
  void quit() {
    flush();
    send(WorkRequest.newBuilder().setQuit(true));
    isClosed = true;
    if (call == null) worker.end(null);
  }

  void close() {
    isClosed = true;
    if (call != null) call.cancel("the worker has ended", null);
    var error = new TupletException("CLAIM_LOST", "the worker has ended", null, false);
    pending.values().forEach(each -> each.completeExceptionally(error));
    pending.clear();
  }

  private void start(Link opened) {
    if (isClosed) return;
    link = opened;
    var type = WorkResponse.getDefaultInstance();
    call = link.start("tuplet.v1.WorkerService/Work", type, null, this::receive, this::ended);
    call.request(Integer.MAX_VALUE);
    start.clearRunning().addAllRunning(running.values());
    send(WorkRequest.newBuilder().setStart(start));
    pending.values().forEach(each -> queue(each.report));
    expectMessage();
  }

  private void expectMessage() {
    silence.cancel(false);
    silence = sender.later(silenceMs, this::leaveSilentNode);
  }

  /** Closes the whole connection, because the next stream would be silent on it too. */
  private void leaveSilentNode() {
    sender.leave(link);
    link.close(link.lost("the node was silent for " + silenceMs + " ms"));
    // On a slow line, a large job can take longer.
    silenceMs *= 2;
  }

  /** The error is null if the stream has ended with OK. */
  private void ended(TupletException error) {
    if (call != null) {
      if (error != null && !isClosed) sender.leave(link);
      pending.values().forEach(each -> each.mayHaveArrived = true);
    }
    call = null;
    silence.cancel(false);
    unsent.clear();
    batch.clear();
    // If the token has expired, the next stream reads its file again.
    boolean isRenewal = attempts == 0 && TupletException.has(error, "UNAUTHENTICATED");
    if (error == null || isClosed || error.reason().equals("CLIENT_CLOSED")) worker.end(null);
    else if (!error.retryable() && !isRenewal) worker.end(error);
    else if (!worker.isRunning() && running.isEmpty()) worker.end(null);
    else {
      if (attempts == 5) Sender.LOG.log(Level.WARNING, "a worker waits: " + error.getMessage());
      sender.later(Math.min(1_000, error.pauseMs(attempts)), this::open);
    }
  }

  private void receive(WorkResponse response) {
    attempts = 0;
    heardNanos = System.nanoTime();
    expectMessage();
    if (response.getSessionId() != 0) start.setLastSessionId(response.getSessionId());
    response.getJobsList().forEach(this::assigned);
    for (var each : response.getInterruptionsList())
      worker.interrupt(each.getClaim(), TupletException.of(each.getWhy()));
    response.getRepliesList().forEach(this::replied);
    response.getWarningsList().forEach(text -> Sender.LOG.log(Level.WARNING, text));
    if (response.getPing() != 0) send(WorkRequest.newBuilder().setPong(response.getPing()));
  }

  private void assigned(Assignment job) {
    batch.add(job);
    if (batch.size() < job.getBatchSize() || isClosed) return;
    for (var each : batch) running.put(each.getClaim(), each.toBuilder().clearTuple().build());
    worker.assign(batch.stream().map(Assignment::getTuple).toList());
    batch.clear();
  }

  private void replied(ReportReply reply) {
    var own = pending.get(reply.getId());
    if (own == null) return;
    var error = reply.hasError() ? TupletException.of(reply.getError()) : null;
    if (reply.hasResendIn()) {
      own.mayHaveArrived |= !error.definite();
      if (error.isFull() && !own.hasWarned)
        Sender.LOG.log(Level.WARNING, "results wait for room: " + error.getMessage());
      own.hasWarned |= error.isFull();
      var stream = call;
      sender.later(
          Values.duration(reply.getResendIn()).toMillis(),
          () -> {
            // A new stream has already repeated it.
            if (call == stream) queue(own.report);
          });
      return;
    }
    pending.remove(reply.getId());
    var item = own.report.getSettle();
    if (item.hasComplete() || item.hasFail() || item.hasRelease() || item.hasWait()) {
      running.remove(item.getClaim());
      // The first sending has probably ended the job.
      if (own.mayHaveArrived && TupletException.has(error, "CLAIM_LOST")) error = null;
    }
    if (error == null) own.complete(null);
    else own.completeExceptionally(error);
  }

  private void queue(Report report) {
    if (call == null) return;
    if (unsent.isEmpty()) sender.thread.execute(this::flush);
    unsent.add(report);
  }

  private void flush() {
    while (!unsent.isEmpty()) send(WorkRequest.newBuilder().addAllReports(Link.nextBatch(unsent)));
  }
}
