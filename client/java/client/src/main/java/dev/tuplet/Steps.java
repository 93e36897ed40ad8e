package dev.tuplet;

import dev.tuplet.v1.Change;
import dev.tuplet.v1.ClaimRelease;
import dev.tuplet.v1.Settlement;
import dev.tuplet.v1.Step;
import dev.tuplet.v1.Value;
import dev.tuplet.v1.Wait;
import java.net.URLEncoder;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.locks.ReentrantLock;
import java.util.concurrent.locks.ReentrantReadWriteLock;
import java.util.function.BiConsumer;
import java.util.function.Function;

/** Runs the steps and waits of a claim, and skips those that an earlier attempt has finished. */
final class Steps {
  /** Leaves a handler whose job continues later. It passes {@code catch (Exception e)}. */
  static final class Postponed extends Error {
    private static final long serialVersionUID = 1;
    final ClaimRelease release;

    Postponed(ClaimRelease.Builder release) {
      super("JOB_SUSPENDED: the job continues later; do not catch this", null, false, false);
      this.release = release.build();
    }
  }

  /** Once it is set, the job is released, even if its handler catches the error. */
  volatile Postponed postponed;

  final Claim<?> claim;
  final StoredSteps stored;

  /** See {@link BorrowedTags}. Only the handler's thread uses it. */
  final Set<Object> borrowed = new HashSet<>();

  private final Set<String> begun = ConcurrentHashMap.newKeySet();
  private final Map<String, Throwable> failed = new ConcurrentHashMap<>();

  /** Each running step holds the read lock. */
  private final ReentrantReadWriteLock running = new ReentrantReadWriteLock();

  /** Held while a wait is on its way to the servers. */
  private final ReentrantLock leaving = new ReentrantLock();

  /** Whether the job waits without its worker, and whether a call was refused since. */
  private volatile boolean isSuspended, hasRefused;

  Steps(Claim<?> claim) {
    this.claim = claim;
    stored = new StoredSteps(claim.stored.getJob(), claim.stored.getFailures());
  }

  /** Runs a step with one call for all claims that have not finished it. */
  static <C extends Claim<?>, V> List<V> run(
      List<C> claims, String name, Class<V> type, Batch.Step<C, V> body) throws Exception {
    checkType(type);
    var results = new HashMap<C, V>();
    var open = new ArrayList<C>();
    try {
      for (var claim : claims) {
        var known = claim.steps.begin(name, null);
        if (known != null) results.put(claim, decode(known.getResult(), type));
        else {
          claim.steps.running.readLock().lock();
          open.add(claim);
        }
      }
      if (!open.isEmpty()) {
        var values = call(open, name, body);
        store(open, name, type, values, results::put);
      }
      for (var claim : open) claim.steps.failed.remove(name);
      return claims.stream().map(results::get).toList();
    } catch (Throwable error) {
      for (var claim : open) {
        claim.steps.failed.put(name, error);
        claim.steps.begun.remove(name);
      }
      // The other jobs of the batch have not failed.
      if (claims.size() > 1 && claims.stream().anyMatch(claim -> claim.loss.isDone()))
        throw new Postponed(ClaimRelease.newBuilder());
      throw error;
    } finally {
      for (var claim : open) claim.steps.running.readLock().unlock();
      if (!open.isEmpty() && open.get(0).batch != null) open.get(0).batch.interruptIfOver();
    }
  }

  private static <C extends Claim<?>> List<?> call(
      List<C> claims, String name, Batch.Step<C, ?> body) throws Exception {
    Scopes.checkOutsideDatabaseTransaction(name);
    Function<C, CompletableFuture<?>> begin =
        claim -> claim.send(Settlement.newBuilder().setBegin(claim.steps.stored.nameOf(name)));
    // A step in doubt may have had its effect, so the job must not be dropped from now on.
    if (claims.get(0).ending().isEmpty()) claims.stream().map(begin).toList().forEach(Sender::join);
    claims.forEach(Claim::check);
    var keys =
        claims.stream().map(claim -> claim.steps.keyOf(claim.steps.stored.nameOf(name))).toList();
    var values = ScopedValue.where(Scopes.STEP, claims).call(() -> body.run(claims, keys));
    if (values.size() == claims.size()) return values;
    throw new IllegalArgumentException("step \"" + name + "\" must return a result for each job");
  }

  /** Also works after a cancel of the job: then a later worker can undo the step. */
  private static <C extends Claim<?>, V> void store(
      List<C> claims, String name, Class<V> type, List<?> values, BiConsumer<C, V> onEncoded) {
    try {
      var stored = new ArrayList<CompletableFuture<?>>();
      for (int at = 0; at < claims.size(); at++) {
        var result = StepResults.encode(values.get(at));
        // The first attempt gets the same value as a retry.
        onEncoded.accept(claims.get(at), restored(values.get(at), result, type));
        var item = Settlement.newBuilder().setStep(with(claims.get(at).steps.stepOf(name), result));
        stored.add(claims.get(at).send(Sender.checked(item)));
      }
      Sender.join(CompletableFuture.allOf(stored.toArray(CompletableFuture[]::new)));
    } catch (RuntimeException error) {
      throw Failure.ifUnstorable(error);
    }
  }

  /** Runs a step whose result commits together with its changes. */
  <V> V transact(String name, Class<V> type, Function<Transaction, ? extends V> body) {
    checkAlone();
    checkType(type);
    var known = begin(name, null);
    if (known != null) return noted(decode(known.getResult(), type));
    running.readLock().lock();
    failed.remove(name);
    var step = stepOf(name).build();
    try {
      return noted(claim.commitStep(run -> addStep(run, step, type, body.apply(run))));
    } catch (Throwable error) {
      begun.remove(name);
      // If it certainly had no effect, other steps can follow.
      if (error instanceof TupletException own && !own.definite()) failed.put(name, error);
      throw error;
    } finally {
      running.readLock().unlock();
      if (claim.batch != null) claim.batch.interruptIfOver();
    }
  }

  /** A transactional step may have taken the record that it returns, and the job write it back. */
  private <V> V noted(V result) {
    if (result instanceof Record record && !(record instanceof Tuple)) {
      var tuple = Values.encodeTuple(record);
      UnknownKeys.noteRead(tuple, record.getClass());
      claim.origins.add(tuple, Origins.Use.GONE);
    }
    return result;
  }

  /** Returns the result as a retry will get it. */
  private <V> V addStep(Transaction run, Step step, Class<V> type, Object returned) {
    try {
      var result = StepResults.encode(returned);
      var change = Change.newBuilder();
      change.getSaveStepBuilder().setClaim(claim.version).setStep(with(step.toBuilder(), result));
      run.prepend(change);
      return restored(returned, result, type);
    } catch (RuntimeException error) {
      throw Failure.ifUnstorable(error);
    }
  }

  /** Call it outside the step's own function. */
  private Step.Builder stepOf(String name) {
    boolean isInner = Scopes.STEP.orElse(List.of()).contains(claim);
    return Step.newBuilder().setName(stored.nameOf(name)).setInner(isInner);
  }

  private static Step.Builder with(Step.Builder step, Value result) {
    return result.hasNullValue() ? step : step.setResult(result);
  }

  private static void checkType(Class<?> type) {
    if (type.getTypeParameters().length > 0)
      throw new IllegalArgumentException(
          "a step cannot restore the content of a " + type.getName() + "; return it in a record");
    if (type != Void.class) Values.checkReadable("a result", type);
  }

  /** With the type Object, a record would come back as a map, and a Tuple as a list. */
  private static <V> V restored(Object returned, Value result, Class<V> type) {
    if (!(returned instanceof Record) || type == returned.getClass()) return decode(result, type);
    var name = returned.getClass().getSimpleName();
    throw new IllegalArgumentException(
        "a step that returns a " + name + " needs the type " + name + ".class");
  }

  private static <V> V decode(Value result, Class<V> type) {
    return Values.convert(StepResults.decode(result), type);
  }

  /** Returns only if an earlier attempt has finished the wait. */
  Step await(Wait.Builder wait) {
    checkAlone();
    var asked = wait.clone().clearName().clearTimeout().clearUntil().build();
    var known = begin(wait.getName(), asked);
    if (known != null) return known;
    throw endWith(
        Settlement.newBuilder().setWaitFor(wait.setName(stored.nameOf(wait.getName()))), 0);
  }

  void snooze(ClaimRelease.Builder release) {
    checkAlone();
    checkCaller();
    if (postponed != null) throw postponed;
    claim.check();
    throw endWith(Settlement.newBuilder().setRelease(release), 0);
  }

  /**
   * In a worker, lets the job wait for its transaction. {@code ownSteps} is 1 if that transaction
   * is a step.
   */
  void leave(Wait.Builder wait, int ownSteps) {
    if (claim.worker == null) return;
    checkAlone();
    throw endWith(Settlement.newBuilder().setWaitFor(wait), ownSteps);
  }

  private Postponed endWith(Settlement.Builder end, int ownSteps) {
    if (claim.worker == null || running.getReadLockCount() > ownSteps)
      throw new IllegalStateException("a job can wait only in a worker, and not during a step");
    leaving.lock();
    try {
      checkNotSuspended();
      try {
        claim.end(end);
      } catch (TupletException error) {
        // The claim has ended, and a catch block must not take that for a failure of the job.
        if (!TupletException.has(error, "JOB_CANCELLED", "OUTCOME_UNKNOWN")) throw error;
      }
      isSuspended = true;
      return postpone(ClaimRelease.newBuilder());
    } finally {
      leaving.unlock();
    }
  }

  /** Throws if the calling code must not run a step or end the claim. */
  void checkCaller() {
    Scopes.checkOutsideTransaction();
    checkNotSuspended();
  }

  /** Ends the handler of a job that waits. In another thread, awaits a wait that is on its way. */
  void checkNotSuspended() {
    leaving.lock();
    leaving.unlock();
    if (!isSuspended) return;
    hasRefused = true;
    // A resource whose close() threw the same instance would cause an IllegalArgumentException.
    throw new Postponed(ClaimRelease.newBuilder());
  }

  /** Warns if a suspended handler has gone on. {@code thrown} is null if it has returned. */
  void handlerEnded(Throwable thrown) {
    if (!isSuspended || thrown instanceof Postponed && !hasRefused) return;
    if (thrown instanceof TupletException error) {
      Scopes.warnOnce(
          "a call has failed with "
              + error.reason()
              + " while its job began to wait, so a finally block may not have given back what it"
              + " has borrowed");
      return;
    }
    Scopes.warnOnce(
        "the handler of "
            + Values.decode(claim.stored.getTuple().getFields(0))
            + " has continued after its job began to wait, although the job has not failed. Its"
            + " results were ignored, and it could change only the tags that it had changed outside"
            + " steps, but other effects took place. Catch Exception instead of Throwable, and give"
            + " back in a finally block only what the same run has borrowed.");
  }

  /** A step's function can cover the whole batch, and a later batch must not get its result. */
  void checkAlone() {
    if (claim.batch != null && claim.batch.claims().size() > 1)
      throw postpone(ClaimRelease.newBuilder().setBatchMax(1));
  }

  boolean isRunning() {
    return running.getReadLockCount() > 0;
  }

  /** Waits for the steps in other threads, which would otherwise run again. */
  void awaitRunning() {
    running.writeLock().lock();
    running.writeLock().unlock();
  }

  private Postponed postpone(ClaimRelease.Builder release) {
    postponed = new Postponed(release);
    return postponed;
  }

  /** Returns the step if an earlier attempt has finished it, and otherwise null. */
  private Step begin(String name, Wait wait) {
    var step = "step \"" + name + "\"";
    if (name.isEmpty() || name.length() > 200)
      throw new Failure("the name of " + step + " must have 1 to 200 characters").noRetry();
    checkCaller();
    if (postponed != null) throw postponed;
    claim.check();
    if (!begun.add(name))
      throw new Failure(
              "this handler has already run "
                  + step
                  + "; rename one, or to look again later, use claim.snooze")
          .noRetry();
    var known = stored.visit(stored.nameOf(name));
    if (known != null) return checked(known, wait);
    if (failed.isEmpty() || failed.containsKey(name)) {
      var refusal = stored.refusal(stored.nameOf(name));
      if (refusal == null) return null;
      failed.put(name, refusal);
      begun.remove(name);
      throw refusal;
    }
    begun.remove(name);
    throw new TupletException(
        "STEP_FAILED", step + " cannot begin until these steps have succeeded: " + failed);
  }

  /**
   * Throws STEP_CHANGED unless a stored step fits this wait, or for null, a function. If they
   * differ, the server decides (semantics 5.34).
   */
  private Step checked(Step known, Wait wait) {
    if (known.hasWaitFor() ? known.getWaitFor().equals(wait) : wait == null) return known;
    var asked = Step.newBuilder().setName(known.getName());
    if (wait != null) asked.setWaitFor(wait);
    try {
      Sender.join(claim.send(Settlement.newBuilder().setStep(asked)));
      return known;
    } catch (TupletException error) {
      failed.put(known.getName(), error);
      throw error;
    }
  }

  /** The other SDKs make the same key, with JavaScript's encodeURIComponent. */
  String keyOf(String name) {
    var quoted =
        URLEncoder.encode(name, StandardCharsets.UTF_8)
            .replace("+", "%20")
            .replace("%21", "!")
            .replace("%27", "'")
            .replace("%28", "(")
            .replace("%29", ")")
            .replace("%7E", "~");
    return claim.idempotencyKey() + "-" + quoted;
  }
}
