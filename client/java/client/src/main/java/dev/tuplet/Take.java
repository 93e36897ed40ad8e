package dev.tuplet;

import dev.tuplet.v1.Call;
import dev.tuplet.v1.ClaimOptions;
import dev.tuplet.v1.StoredTuple;
import dev.tuplet.v1.TakeRequest;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;

/** A take or a claim in the client's session. It blocks the thread of its caller. */
final class Take<T extends Record> {
  /** A take skips up to this many tuples that do not fit its record. Each must be returned. */
  private static final int SKIPPED_MAX = 1_000;

  /** Most claims end before this, and need no call that watches them. */
  private static final long WATCH_AFTER_MS = 100;

  private final Space space;
  private final Template<T> template;
  private final TakeRequest.Builder request;
  private long waitEndNanos;
  private CompletableFuture<?> returned = CompletableFuture.completedFuture(null);

  // Those of the last attempt.
  private Session session;
  private long sequence;
  private List<StoredTuple> found;

  Take(Space space, Template<T> template, Duration wait) {
    Scopes.checkSpaceCall(space);
    this.space = space;
    this.template = template;
    request = TakeRequest.newBuilder().setSpace(space.name()).setTemplate(template.encoded);
    if (template.order != null) request.setOrder(template.order);
    waitEndNanos = System.nanoTime() + Sender.limited(wait).toNanos();
  }

  Optional<T> remove() throws InterruptedException {
    if (!waitLeft().isZero()) Scopes.checkOutsideSupplier();
    var tuple = find();
    if (tuple.isEmpty()) return tuple;
    Origins.noteTake(space, found.get(0).getTuple(), tuple.get());
    space.sender.receipts.add(session.acknowledge(sequence, found, false));
    return tuple;
  }

  Optional<Claim<T>> claim(ClaimOptions.Builder options) throws InterruptedException {
    request.setClaimOptions(options);
    return find().map(tuple -> claims().get(0));
  }

  /** As in a worker, {@link Claim#tuple} throws for a tuple that does not fit its record. */
  List<Claim<T>> claimMany(int min, int limit) throws InterruptedException {
    Reads.checkLimits(min, limit);
    request.setMin(min).setLimit(limit).setClaimOptions(ClaimOptions.getDefaultInstance());
    if (!space.sender.retry(waitLeft(), this::attempt)) return List.of();
    if (!Thread.interrupted()) return claims();
    session.giveBack(sequence);
    throw new InterruptedException();
  }

  private List<Claim<T>> claims() {
    var claims = found.stream().map(this::claimOf).toList();
    session.acknowledge(sequence, found, true);
    return claims;
  }

  private Claim<T> claimOf(StoredTuple stored) {
    var claim = new Claim<>(space, template, stored, request.getClaimOptions(), null);
    session.claims.add(claim);
    var timer = space.sender.later(WATCH_AFTER_MS, claim::watch);
    claim.ended.thenRun(() -> timer.cancel(false));
    claim.ended.thenRun(() -> session.claims.remove(claim));
    return claim;
  }

  /** Keeps tuples that do not fit until it has the next one. Otherwise they would block it. */
  private Optional<T> find() throws InterruptedException {
    record Skipped(Session session, long sequence) {}
    var skipped = new ArrayList<Skipped>();
    IllegalArgumentException misfit = null;
    try {
      while (skipped.size() < SKIPPED_MAX && space.sender.retry(waitLeft(), this::attempt)) {
        skipped.add(new Skipped(session, sequence));
        try {
          var tuple = template.decode(found.get(0).getTuple());
          // A cancelled future or coroutine would drop the tuple. Nothing may wait after this
          // check.
          if (Thread.interrupted()) throw new InterruptedException();
          skipped.remove(skipped.size() - 1);
          return Optional.of(tuple);
        } catch (IllegalArgumentException error) {
          misfit = error;
          // A wait would hide the tuple from programs that can read it.
          waitEndNanos = System.nanoTime();
        }
      }
      if (misfit != null) throw misfit;
      return Optional.empty();
    } finally {
      for (var each : skipped) each.session.giveBack(each.sequence);
    }
  }

  /** Returns whether it has got a tuple. A failed attempt keeps none, so its error is definite. */
  private boolean attempt() throws InterruptedException {
    BorrowedTags.check(space, request);
    var timeout = space.sender.timeout;
    // Before the return, this attempt could get a newer tuple, or none (protocol K3).
    Sender.await(returned.copy().completeOnTimeout(null, timeout.toNanos(), TimeUnit.NANOSECONDS));
    if (!returned.isDone()) throw new TupletException("DEADLINE", "no server answered", null, true);
    session = Sender.await(space.sender.session());
    sequence = request.getOperationBuilder().setSession(session.begin()).getSession().getSequence();
    try {
      var call = Call.newBuilder().setTake(request);
      // The errors of the names are not definite, because the take can have a tuple by then.
      var sent = space.sender.send(call, waitLeft(), timeout);
      space
          .names()
          .watch(
              template.named,
              sent,
              error -> sent.completeExceptionally(error.as(error.reason(), false)));
      found = Sender.await(sent).getTake().getFoundList();
      try {
        space.names().check(template.named);
      } catch (TupletException error) {
        throw error.as(error.reason(), false);
      }
      if (found.isEmpty()) session.close(sequence);
      else if (!session.isValid()) throw new TupletException("DEADLINE", "the session has lapsed");
      return !found.isEmpty();
    } catch (InterruptedException interrupt) {
      session.giveBack(sequence);
      throw interrupt;
    } catch (TupletException error) {
      boolean hasExpired = error.reason().equals("SESSION_EXPIRED");
      if (hasExpired) session.expire();
      // A take that was ended by `close` can still get a tuple.
      if (error.definite() && !error.reason().equals("CLIENT_CLOSED")) session.close(sequence);
      else returned = session.giveBack(sequence);
      throw error.as(hasExpired ? "DEADLINE" : error.reason(), true);
    }
  }

  private Duration waitLeft() {
    return Sender.until(waitEndNanos);
  }
}
