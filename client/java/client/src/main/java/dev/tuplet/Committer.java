package dev.tuplet;

import com.google.protobuf.ByteString;
import dev.tuplet.v1.CommitRequest;
import dev.tuplet.v1.Wait;
import java.time.Duration;
import java.util.concurrent.ThreadLocalRandom;
import java.util.function.Consumer;
import java.util.function.Function;

/** Runs the function of a transaction until it commits. */
final class Committer {
  /** The random part of an id decides between transactions that begin in the same millisecond. */
  private static final int IDS_PER_MS = 1_024;

  /** A run can have more checks than one request, so they are confirmed in groups of this many. */
  private static final int CHECKS_AT_ONCE = 100;

  private final Space space;
  private final Consumer<dev.tuplet.v1.Transaction> commit;
  private final Consumer<Wait.Builder> leave;
  private final Origins origins;

  /** Set once an increment may have failed only because its type is too small. */
  private boolean readsCounters;

  /**
   * @param commit sends the commit of a run, and waits for its answer
   * @param leave gets what a run waits for. If it returns, this thread waits. Null if the
   *     transaction has no claim
   * @param origins the tuples that the program has read before the transaction
   */
  Committer(
      Space space,
      Consumer<dev.tuplet.v1.Transaction> commit,
      Consumer<Wait.Builder> leave,
      Origins origins) {
    this.space = space;
    this.commit = commit;
    this.leave = leave;
    this.origins = origins;
  }

  static <V> Function<Transaction, V> returningNull(Consumer<Transaction> body) {
    return transaction -> {
      body.accept(transaction);
      return null;
    };
  }

  /** Returns what the last run has returned. The first run has this place in a wait queue. */
  <V> V run(Duration wait, ByteString place, Function<Transaction, V> body) {
    Scopes.checkSpaceCall(space);
    long id =
        System.currentTimeMillis() * IDS_PER_MS + ThreadLocalRandom.current().nextInt(IDS_PER_MS);
    long waitEndNanos = System.nanoTime() + Sender.limited(wait).toNanos();
    long startNanos = System.nanoTime();
    long longestRunNanos = 0;
    TupletException conflict = null;
    for (int conflicts = 0; ; ) {
      var header = dev.tuplet.v1.Transaction.newBuilder().setId(id).setConflicts(conflicts);
      if (conflicts > 0) header.setLongestRun(Values.duration(Duration.ofNanos(longestRunNanos)));
      var run = new Transaction(space, header.setPlace(place), origins.copy(), readsCounters);
      try {
        V result = apply(run, body);
        long sentNanos = System.nanoTime();
        conflict = conflictOf(() -> commit(run));
        if (conflict == null) return result;
        // A worker's commit can wait for room, so that time does not count.
        if (leave != null) startNanos += System.nanoTime() - sentNanos;
      } catch (Transaction.Discarded discarded) {
        // The function can also have used a transaction around this one.
        if (discarded != run.discarded) throw discarded;
        conflict = discarded.conflict;
        if (!discarded.place.isEmpty()) place = discarded.place;
      } catch (TupletException error) {
        boolean isTimeout = TupletException.has(error, "DEADLINE") && error.definite();
        throw isTimeout && conflicts > 0 ? timedOut(conflicts, conflict) : error;
      }
      longestRunNanos = Math.max(longestRunNanos, run.tookNanos);
      boolean waits = conflict == null && waitEndNanos - System.nanoTime() > 0;
      if (conflict == null) conflict = await(run, wait, Sender.until(waitEndNanos));
      if (waits) {
        conflicts = 0;
        startNanos = System.nanoTime();
      } else {
        conflicts++;
        if (System.nanoTime() - startNanos > space.sender.timeout.toNanos())
          throw timedOut(conflicts, conflict);
      }
    }
  }

  private static TupletException timedOut(int conflicts, TupletException last) {
    return last.saying("the transaction has timed out after " + conflicts + " conflicts");
  }

  /** Throws the function's exception only if it is not the result of inconsistent reads. */
  private <V> V apply(Transaction run, Function<Transaction, V> body) {
    try {
      V result = run.apply(body);
      if (run.discarded == null) return result;
    } catch (Throwable error) {
      if (run.discarded == null) {
        var conflict = conflictOf(() -> confirm(run, run.encoded.getPlace()));
        run.discarded = new Transaction.Discarded(conflict);
        if (conflict == null) throw error;
        throw run.discarded;
      }
    }
    if (run.discarded.conflict != null) {
      // This ends the reservations of the run, and the answer names the record that has changed.
      var named = conflictOf(() -> confirm(run, ByteString.EMPTY));
      if (named != null) run.discarded = new Transaction.Discarded(named);
    }
    throw run.discarded;
  }

  private void commit(Transaction run) {
    if (run.encoded.getChangesCount() == 0 && run.checks.isEmpty()) return;
    BorrowedTags.check(space, run.encoded);
    run.claims.forEach(Claim::beginOutcome);
    try {
      var encoded = run.encoded.clone().addAllChecks(run.checks);
      // The commit of a claim has no such limit.
      if (leave == null) encoded.setTimeLeft(Values.duration(Sender.limited(space.sender.timeout)));
      commit.accept(encoded.build());
    } catch (RuntimeException error) {
      run.claims.forEach(Claim::reopen);
      if (!(error instanceof TupletException own)) throw error;
      var explained = run.explain(own);
      if (run.mayHaveOverflowed(explained)) {
        readsCounters = true;
        throw own.as("CONFLICT", true);
      }
      if (!TupletException.has(own, "MUST_WAIT")) throw explained;
      throw run.waitFor(explained.condition().orElse(null), own.place);
    }
    run.claims.forEach(Claim::completedElsewhere);
  }

  /** Waits until the run's turn comes or a check fails, and returns that CONFLICT error. */
  private TupletException await(Transaction run, Duration wait, Duration left) {
    // An older place is not sent: the run no longer waits for that.
    var place = run.discarded.place;
    if (leave != null) leave.accept(Wait.newBuilder().addAllChecks(run.checks).setPlace(place));
    var request = CommitRequest.newBuilder().setTransaction(reads(run).setPlace(place));
    var sent = space.send(request.setAwaitConflict(true), left, space.sender.timeout);
    if (run.discarded.missing instanceof Template<?> template)
      space.names().watch(template.named, sent, sent::completeExceptionally);
    var conflict = conflictOf(() -> Sender.unchecked(() -> Sender.await(sent)));
    if (conflict != null) return conflict;
    var missing = run.discarded.missing;
    var what =
        missing == null
            ? "nothing that it has read has changed"
            : "too few tuples are available for "
                + missing
                + ": they are missing, reserved or not ready, or the order or a"
                + " limit of their definition holds them back";
    var text = "the transaction has waited for " + wait.toMillis() + " ms, but " + what;
    throw new TupletException("TUPLE_MISSING", text).about(missing);
  }

  /** Commits only the checks of a run. Fails with CONFLICT if they do not hold. */
  private void confirm(Transaction run, ByteString place) {
    for (int at = 0; at < run.checks.size(); at += CHECKS_AT_ONCE) {
      int end = Math.min(at + CHECKS_AT_ONCE, run.checks.size());
      var some = reads(run).clearChecks().addAllChecks(run.checks.subList(at, end));
      some.setPlace(end == run.checks.size() ? place : ByteString.EMPTY);
      Sender.join(space.commit(some.build(), space.sender.timeout));
    }
  }

  private static dev.tuplet.v1.Transaction.Builder reads(Transaction run) {
    return run.encoded.clone().clearChanges().addAllChecks(run.checks);
  }

  /** Returns the error CONFLICT instead of throwing it, and null after a success. */
  private static TupletException conflictOf(Runnable call) {
    try {
      call.run();
      return null;
    } catch (TupletException error) {
      if (TupletException.has(error, "CONFLICT")) return error;
      throw error;
    }
  }
}
