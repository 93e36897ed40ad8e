package dev.tuplet;

import com.google.protobuf.Message;
import dev.tuplet.v1.Assignment;
import dev.tuplet.v1.ClaimToken;
import dev.tuplet.v1.Move;
import dev.tuplet.v1.Report;
import dev.tuplet.v1.ReportReply;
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
  /** After this many pings, a stream counts as healthy. */
  private static final int HEALTHY_PINGS = 4;

  /** If an offered node fails, the worker ignores offers for this long. */
  private static final long STAY_NANOS = 60_000_000_000L;

  private enum Moving {
    NO,
    /** Reports wait until the earlier ones have their replies. */
    WAITING,
    /** The stream is cancelled, and the next one uses the offered link. */
    LEAVING
  }

  /** A report without a final reply. */
  private static final class Pending extends CompletableFuture<Void> {
    Report report;
    boolean mayHaveArrived;
    boolean hasWarned;

    /** Number of replies that have asked for another sending. */
    int delays;

    /** Set if the report only fails the job, because its real end was undeliverable. */
    TupletException rejection;

    boolean endsJob() {
      var item = report.getSettle();
      return report.hasCommit() || item.hasFail() || item.hasRelease() || item.hasWaitFor();
    }

    ClaimToken claim() {
      if (report.hasCommit()) return report.getCommit().getChanges(0).getComplete();
      return report.getSettle().getClaim();
    }
  }

  /** The handlers that keep their slots after the ends of their jobs. Any thread can add one. */
  final Set<Batch<?>> busy = ConcurrentHashMap.newKeySet();

  private final Sender sender;
  private final Worker worker;
  private final WorkStart.Builder start;
  private final Map<ClaimToken, Assignment> running = new HashMap<>();
  private final Map<Long, Pending> pending = new LinkedHashMap<>();
  private final Queue<Report> unsent = new ArrayDeque<>();
  private final List<Assignment> batch = new ArrayList<>();

  /** The open stream, or null. */
  private ClientCall<Message, ?> call;

  private Link link;

  /** The last offer and a link to its node, or null. */
  private Move move;

  private Link offered;
  private Moving moving = Moving.NO;

  /** Whether {@link #link} came from an offer, and so belongs to this stream. */
  private boolean hasMoved;

  /** Whether {@link #quit} waits for the next stream. */
  private boolean mustQuit;

  private long staysUntilNanos = System.nanoTime();
  private SlowStart<Pending> slowStart = new SlowStart<>();
  private Future<?> silence = CompletableFuture.completedFuture(null);
  private long silenceMs;
  private long lastId;
  private long heardNanos = System.nanoTime();

  /** Number of streams that were tried since the last message. */
  private int attempts;

  /** Number of streams that have failed since one made progress. */
  private int failures;

  private boolean isClosed;

  WorkStream(Sender sender, Worker worker, WorkStart.Builder start) {
    this.sender = sender;
    this.worker = worker;
    this.start = start.setLease(Values.duration(sender.lease));
    silenceMs = firstSilenceMs();
  }

  private long firstSilenceMs() {
    return Math.min(5_000, Math.max(2_000, sender.lease.toMillis() / 2));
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
    if (call != null && !isClosed && moving != Moving.LEAVING) call.sendMessage(request.build());
  }

  /** The node then returns the jobs that have not ended, and ends the stream. */
  void quit() {
    // The cancelled stream can no longer carry the last reports.
    mustQuit = moving == Moving.LEAVING;
    if (mustQuit) return;
    slowStart.isPaced = false;
    if (moving == Moving.WAITING) moving = Moving.NO;
    flush();
    send(WorkRequest.newBuilder().setQuit(true).addAllBegun(running.keySet()));
    isClosed = true;
    if (call == null) worker.end(null);
  }

  void close() {
    isClosed = true;
    if (call != null) call.cancel("the worker has ended", null);
    dropOffer();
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
    boolean isMove = moving == Moving.LEAVING && !isClosed;
    boolean hadMoved = hasMoved;
    moving = Moving.NO;
    hasMoved = false;
    if (call != null && !isMove) {
      if (error != null && !isClosed) sender.leave(link);
      pending.values().forEach(each -> each.mayHaveArrived = true);
      // If the whole link has broken, the cause can be the request of another stream.
      if (!link.isBroken()) slowStart.blame(error, this::giveUp);
      slowStart = slowStart.next();
    }
    call = null;
    silence.cancel(false);
    unsent.clear();
    batch.clear();
    if (hadMoved) link.close(link.lost("the worker has left"));
    if (isMove) {
      continueAtOffer();
      return;
    }
    if (hadMoved) staysUntilNanos = System.nanoTime() + STAY_NANOS;
    start.clearTicket();
    // If the token has expired, the next stream reads its file again.
    boolean isRenewal = attempts == 0 && TupletException.has(error, "UNAUTHENTICATED");
    // After a stream that had answered, the next one returns the jobs that were lost on their way.
    boolean isIdle = attempts > 0 && running.isEmpty();
    if (error == null || isClosed || error.reason().equals("CLIENT_CLOSED")) worker.end(null);
    else if (!error.retryable() && !isRenewal && !hadMoved) worker.end(error);
    else if (!worker.isRunning() && isIdle) worker.end(null);
    else sender.later(Math.min(1_000, error.pauseMs(failures++)), this::open);
  }

  /** If the report would have ended its job, the job fails instead of staying claimed. */
  private void giveUp(Pending own, TupletException error) {
    failures = 0;
    if (own.endsJob()) {
      var failure = Report.newBuilder().setId(own.report.getId());
      var item = failure.getSettleBuilder().setClaim(own.claim());
      item.getFailBuilder().setReason(error.getMessage());
      own.report = failure.build();
      own.rejection = error;
    } else pending.remove(own.report.getId()).completeExceptionally(error);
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
    if (response.getRepliesCount() > 0 || response.getPing() > 1) failures = 0;
    if (slowStart.isPaced) flush();
    // Behind a proxy, silences can recur for as long as the worker runs.
    if (response.getPing() >= HEALTHY_PINGS) silenceMs = firstSilenceMs();
    if (moving == Moving.LEAVING) return;
    if (response.getPing() != 0) consider(response);
    if (moving == Moving.WAITING && pending.size() == unsent.size()) {
      moving = Moving.LEAVING;
      call.cancel("the worker moves to another node", null);
    }
  }

  /** Connects to an offered node, and begins to move at a later ping. Gives up at the next one. */
  private void consider(WorkResponse response) {
    boolean wasWaiting = moving == Moving.WAITING;
    moving = Moving.NO;
    if (offered != null && offered.isBroken()) staysUntilNanos = System.nanoTime() + STAY_NANOS;
    boolean isWanted =
        response.hasMove() && worker.isRunning() && Sender.until(staysUntilNanos).isZero();
    if (!isWanted || !response.getMove().equals(move)) dropOffer();
    if (isWanted && offered == null) {
      move = response.getMove();
      offered = sender.openOwn(move.getAddress());
    } else if (isWanted && offered.opened.isDone() && !wasWaiting) moving = Moving.WAITING;
    flush();
  }

  private void continueAtOffer() {
    var next = offered;
    start.setTicket(move.getTicket());
    offered = null;
    move = null;
    hasMoved = true;
    slowStart = slowStart.next();
    try {
      start(next);
    } catch (TupletException unreadableToken) {
      ended(unreadableToken);
    }
    if (mustQuit) quit();
  }

  private void dropOffer() {
    if (offered != null) offered.close(offered.lost("the worker stays"));
    offered = null;
    move = null;
  }

  private void assigned(Assignment job) {
    batch.add(job);
    if (batch.size() < job.getBatchSize() || isClosed) return;
    for (var each : batch) running.put(each.getClaim(), each.toBuilder().clearStored().build());
    worker.assign(batch.stream().map(Assignment::getStored).toList());
    batch.clear();
  }

  private void replied(ReportReply reply) {
    var own = pending.get(reply.getId());
    if (own == null) return;
    slowStart.answered(own, own.report.getSerializedSize());
    var error = reply.hasError() ? TupletException.of(reply.getError()) : null;
    if (reply.hasResendIn()) {
      own.mayHaveArrived |= !error.definite();
      if (error.isFull() && !own.hasWarned)
        Sender.LOG.log(Level.WARNING, "results wait for room: " + error.getMessage());
      own.hasWarned |= error.isFull();
      error.warnOfRetries(++own.delays);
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
    if (own.endsJob() && !TupletException.leavesClaim(error)) {
      running.remove(own.claim());
      // The first sending has probably ended the job. But a commit can have had a conflict.
      if (own.mayHaveArrived && TupletException.has(error, "CLAIM_LOST"))
        error = own.report.hasCommit() ? error.as("OUTCOME_UNKNOWN", false) : null;
    }
    if (own.rejection != null) error = own.rejection;
    if (error == null) own.complete(null);
    else own.completeExceptionally(error);
  }

  private void queue(Report report) {
    if (call == null) return;
    if (unsent.isEmpty()) sender.thread.execute(this::flush);
    unsent.add(report);
  }

  private void flush() {
    // Until the node has answered, a broken stream says nothing about its reports.
    if (slowStart.isPaced && attempts > 0 || moving != Moving.NO) return;
    while (!unsent.isEmpty()) {
      var reports = Link.nextBatch(unsent, this::admit);
      if (reports.isEmpty()) return;
      send(WorkRequest.newBuilder().addAllReports(reports));
      link.watchForReset(slowStart);
    }
  }

  private boolean admit(Report report) {
    return slowStart.admit(pending.get(report.getId()), report.getSerializedSize());
  }
}
