package dev.tuplet;

import dev.tuplet.v1.AcknowledgeRequest;
import dev.tuplet.v1.Call;
import dev.tuplet.v1.Reply;
import dev.tuplet.v1.SessionOperation;
import dev.tuplet.v1.StoredTuple;
import java.time.Duration;
import java.util.List;
import java.util.Set;
import java.util.TreeSet;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;

/** A lease on the cluster. If it ends, its claims and unacknowledged tuples return to the space. */
final class Session {
  /** A sequence must be less than this above the low watermark (thresholds.md). */
  private static final int WINDOW = 4_096;

  /** Pause before an unconfirmed acknowledgement is sent again. */
  private static final long RESEND_MS = 200;

  /** The claims that have not ended. */
  final Set<Claim<?>> claims = ConcurrentHashMap.newKeySet();

  private final Sender sender;
  private final long id;
  private final TreeSet<Long> open = new TreeSet<>();
  private final Runnable onClientClose = () -> lapse(TupletException.closed(true));
  private final Future<?> keeping;
  private long next = 1;
  private boolean isRetired;
  private volatile long endNanos;

  /** Runs in the sender's thread. The lease has begun when its request was sent. */
  Session(Sender sender, long id, long sentNanos) {
    this.sender = sender;
    this.id = id;
    long lease = sender.lease.toNanos();
    endNanos = sentNanos + lease;
    keeping = sender.thread.scheduleWithFixedDelay(this::keep, 0, lease / 4, TimeUnit.NANOSECONDS);
    sender.onClose.add(onClientClose);
  }

  /** Whether the program can still get tuples of this session (protocol S4). */
  boolean isValid() {
    return System.nanoTime() - endNanos < 0;
  }

  /** If a long wait holds the window back, additional takes use another session. */
  synchronized boolean isRetired() {
    isRetired |= !isValid() || next - lowWatermark() >= WINDOW;
    return isRetired;
  }

  /** Begins a take. It must end with close, acknowledge or giveBack. */
  synchronized SessionOperation.Builder begin() {
    if (isRetired()) throw new TupletException("SESSION_BUSY", "the session was replaced");
    open.add(next);
    var operation = SessionOperation.newBuilder().setSessionId(id).setSequence(next++);
    return operation.setLowWatermark(lowWatermark());
  }

  synchronized void close(long sequence) {
    open.remove(sequence);
  }

  /** Confirms that the program has the tuples of a take (protocol K2). */
  CompletableFuture<?> acknowledge(long sequence, List<StoredTuple> tuples, boolean canWait) {
    var request = AcknowledgeRequest.newBuilder().setCanWait(canWait);
    for (var tuple : tuples)
      request.addReceiptsBuilder().setSequence(sequence).setTupleId(tuple.getTupleId());
    return confirm(sequence, request);
  }

  /** Returns the tuple that a take may have got in any partition (protocol K3). */
  CompletableFuture<?> giveBack(long sequence) {
    var request = AcknowledgeRequest.newBuilder();
    request.addReturnedBuilder().setSequence(sequence);
    return confirm(sequence, request);
  }

  /** The servers no longer know the session. */
  void expire() {
    keeping.cancel(false);
    lapse(new TupletException("CLAIM_LOST", "the session of the client has ended"));
    sender.onClose.remove(onClientClose);
  }

  private CompletableFuture<?> confirm(long sequence, AcknowledgeRequest.Builder request) {
    var confirmed = new CompletableFuture<Void>();
    request.setSessionId(id).setLowWatermark(lowWatermark());
    repeat(Call.newBuilder().setAcknowledge(request), confirmed, 1);
    // A caller that ends its wait must not keep the take open.
    return confirmed.thenRun(() -> close(sequence)).copy();
  }

  private void repeat(Call.Builder call, CompletableFuture<Void> confirmed, int attempt) {
    var sent = sender.send(call, Duration.ZERO, sender.lease).thenApply(Reply::getAcknowledge);
    sent.whenComplete(
        (answer, error) -> {
          int count = error != null ? 0 : answer.getReceivedCount() + answer.getReturnedCount();
          int needed = Math.max(1, call.getAcknowledge().getReceiptsCount());
          if (count >= needed || keeping.isCancelled()) confirmed.complete(null);
          else {
            var text = "no server has confirmed a receipt";
            new TupletException("OUTCOME_UNKNOWN", text).warnOfRetries(attempt);
            sender.later(RESEND_MS, () -> repeat(call, confirmed, attempt + 1));
          }
        });
  }

  /** Continues after the lease, because the servers may still need acknowledgements. */
  private void keep() {
    if (isValid()) closeIfUnused();
    else lapse(new TupletException("CLAIM_LOST", "no server has renewed the session in time"));
    if (keeping.isCancelled()) return;
    var call = Call.newBuilder();
    call.getKeepSessionBuilder().setSessionId(id);
    long sentNanos = System.nanoTime();
    // If the node is frozen, the rest of the lease is enough to reach another one.
    var kept = sender.send(call, Duration.ZERO, sender.lease.dividedBy(3));
    kept.whenComplete(
        (reply, error) -> {
          if (error == null && isValid()) endNanos = sentNanos + sender.lease.toNanos();
          if (TupletException.has(error, "SESSION_EXPIRED", "CLIENT_CLOSED")) expire();
        });
  }

  private void lapse(TupletException why) {
    endNanos = System.nanoTime();
    for (var claim : claims) {
      claim.loss.complete(why);
      claim.abandon();
    }
    closeIfUnused();
  }

  private void closeIfUnused() {
    synchronized (this) {
      if (!isRetired() || !open.isEmpty() || !claims.isEmpty()) return;
    }
    var call = Call.newBuilder();
    call.getCloseSessionBuilder().setSessionId(id);
    // If this fails, the lease ends the session.
    if (keeping.cancel(false)) sender.send(call, Duration.ZERO, Duration.ofSeconds(1));
    sender.onClose.remove(onClientClose);
  }

  private synchronized long lowWatermark() {
    return open.isEmpty() ? next : open.first();
  }
}
