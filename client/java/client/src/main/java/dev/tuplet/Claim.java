package dev.tuplet;

import dev.tuplet.v1.Call;
import dev.tuplet.v1.ClaimOptions;
import dev.tuplet.v1.ClaimRelease;
import dev.tuplet.v1.ReplaceRequest;
import dev.tuplet.v1.Reply;
import dev.tuplet.v1.SettleRequest;
import dev.tuplet.v1.StoredTuple;
import dev.tuplet.v1.TupleVersion;
import dev.tuplet.v1.WatchClaimRequest;
import java.lang.System.Logger.Level;
import java.net.URLEncoder;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import java.util.function.BooleanSupplier;
import java.util.function.UnaryOperator;

/**
 * A claimed tuple. It stays in the space, but no other call can take it. The client extends the
 * claim until it has an outcome or is closed. If the process dies, the tuple returns.
 *
 * @param <T> the type of the tuple
 */
public final class Claim<T extends Record> implements AutoCloseable {
  /** For takes and transactions. Their crashes never make a tuple dead. */
  static final ClaimOptions BRIEF =
      WorkerOptions.defaults().claimTimeout(Duration.ofSeconds(10)).maxFailures(0).encode();

  /** With these errors, the servers say that the tuple is no longer ours. */
  static final Set<String> ENDED = Set.of("CLAIM_LOST", "TUPLE_CANCELLED", "TUPLE_STOPPED");

  /** With these errors, the results of a handler have no room. */
  static final Set<String> FULL = Set.of("SPACE_FULL", "DISK_FULL", "MEMORY_FULL");

  /** Pause before such results are sent again. */
  private static final long FULL_PAUSE_MS = 1_000;

  /** Most claims end before this. The others are watched and extended. */
  private static final long WATCH_AFTER_MS = 100;

  /** Set while a thread runs a step. */
  private static final ThreadLocal<Claim<?>> IN_STEP = new ThreadLocal<>();

  /**
   * A step with a result.
   *
   * @param <V> the type of the result
   */
  @FunctionalInterface
  public interface Step<V> {
    /** Runs the step. The key is the same for each attempt. */
    V run(String key) throws Exception;
  }

  /** A step without a result. */
  @FunctionalInterface
  public interface Action {
    /** Runs the step. The key is the same for each attempt. */
    void run(String key) throws Exception;
  }

  /** Completes if the claim ends too early. */
  final CompletableFuture<TupletException> loss = new CompletableFuture<>();

  /** A handler that closed its claim would repeat its work forever. */
  volatile boolean isInHandler;

  /** Whether results without room are sent again: while the worker of this claim runs. */
  volatile BooleanSupplier waitsForRoom = () -> false;

  final StoredTuple stored;
  final Changes changes;
  private final Space space;
  private final Template<T> template;
  private final Duration timeout;
  private final Set<String> begunSteps = ConcurrentHashMap.newKeySet();
  private final Map<String, Throwable> failedSteps = new ConcurrentHashMap<>();
  private final Runnable onClientClose =
      () -> {
        lose(TupletException.closed(true));
        abandon();
      };
  private volatile Future<?> watching;

  /** When the servers can give the tuple to another client, unless the claim is extended. */
  private volatile long endNanos;

  /** An outcome was sent, so the end of the claim is no loss. */
  private volatile boolean isEnding;

  /** The servers have accepted an outcome, or the claim was closed. */
  private volatile boolean hasEnded;

  /** Runs in the sender's thread. */
  Claim(Space space, Template<T> template, StoredTuple stored, Duration timeout) {
    this.space = space;
    this.template = template;
    this.stored = stored;
    this.timeout = timeout;
    changes = new Changes(space, stored);
    endNanos = System.nanoTime() + timeout.toNanos();
    watching = space.sender.thread.schedule(this::watch, WATCH_AFTER_MS, TimeUnit.MILLISECONDS);
    space.sender.onClose.add(onClientClose);
  }

  /** Returns the tuple. Throws IllegalArgumentException if it does not fit its record. */
  public T tuple() {
    return template.decode(stored.getTuple());
  }

  /** Returns the id of the tuple, which operators see. */
  public long id() {
    return stored.getTupleId();
  }

  /** Returns a fencing token for other systems: each claim of the tuple has a higher one. */
  public long token() {
    return stored.getRevision();
  }

  /** Returns how many earlier claims have failed, by an exception or a crash. */
  public int failures() {
    return stored.getFailures();
  }

  /** Returns why earlier claims have failed: the last 5 reasons, oldest first. */
  public List<String> reasons() {
    return stored.getJob().getReasonsList();
  }

  /**
   * Returns why the claim has ended too early, if it has. Its results are then rejected. The reason
   * is usually {@code CLAIM_LOST}, {@code TUPLE_CANCELLED} or {@code TUPLE_STOPPED}.
   */
  public Optional<TupletException> lost() {
    return Optional.ofNullable(loss.getNow(null));
  }

  /**
   * Runs a step of the work, and stores its result. A retry of the work gets this result, and skips
   * the step. If the process dies before the result is stored, the step runs again: pass the key to
   * the other system, so that it recognizes the repetition.
   *
   * <p>The result of a step is final. If it throws, nothing is stored, and other steps fail with
   * {@code STEP_FAILED} until it has succeeded. To undo earlier steps, let it return its failure.
   *
   * @param name 1 to 200 characters. Each step of a handler needs its own
   * @param type the class of the result, which can be any field of a tuple. The steps of a tuple
   *     can store 256 KiB together
   * @throws Exception what the step has thrown
   */
  public <V> V step(String name, Class<V> type, Step<? extends V> step) throws Exception {
    if (name.isEmpty() || name.length() > 200)
      throw new IllegalArgumentException(
          "the name of a step needs 1 to 200 characters, got \"" + name + "\"");
    check();
    if (!begunSteps.add(name))
      throw new IllegalStateException(
          "this handler has already run step \"" + name + "\"; use another name");
    for (var known : stored.getJob().getStepsList())
      if (known.getName().equals(name))
        return Values.convert(Values.decode(known.getResult()), type);
    var failed =
        failedSteps.containsKey(name)
            ? null
            : failedSteps.entrySet().stream().findFirst().orElse(null);
    if (failed != null) {
      begunSteps.remove(name);
      throw new TupletException(
          "STEP_FAILED",
          "step \""
              + name
              + "\" cannot begin, because step \""
              + failed.getKey()
              + "\" has failed and will be repeated: "
              + failed.getValue());
    }
    var outer = IN_STEP.get();
    IN_STEP.set(this);
    try {
      var result = Values.encode(step.run(keyOf(name)));
      var done = dev.tuplet.v1.Step.newBuilder().setName(name);
      if (!result.hasNullValue()) done.setResult(result);
      // Also after a stop of the job: then a later worker can undo the step.
      var request = SettleRequest.newBuilder().setStep(done);
      whenRoom(() -> Sender.join(settle(request, Sender.TIMEOUT_MAX)));
      failedSteps.remove(name);
      // The first attempt gets the same value as a retry.
      return Values.convert(Values.decode(result), type);
    } catch (Throwable error) {
      failedSteps.put(name, error);
      begunSteps.remove(name);
      throw error;
    } finally {
      IN_STEP.set(outer);
    }
  }

  /**
   * Runs a step without a result: see {@link #step(String, Class, Step)}.
   *
   * @throws Exception what the step has thrown
   */
  public void step(String name, Action step) throws Exception {
    step(
        name,
        Object.class,
        key -> {
          step.run(key);
          return null;
        });
  }

  /**
   * Saves progress: a retry of the work gets this tuple instead. The claim continues, and {@link
   * #tuple} stays as it is. The tag, and the fields of a routing rule, must stay the same.
   */
  public void save(T tuple) {
    check();
    var request =
        ReplaceRequest.newBuilder()
            .setSpace(space.ref)
            .setClaim(versionOf(stored))
            .setTuple(Values.encodeTuple(tuple));
    whenRoom(() -> space.call(Call.newBuilder().setReplace(request.setOperation(Space.newId()))));
  }

  /**
   * Changes another tuple in the step that completes this claim, and returns its new content. Until
   * then, no other call can take it. After 5 seconds without a match, fails with {@code
   * TUPLE_MISSING} or {@code TUPLE_BUSY}.
   */
  public <U extends Record> U update(Template<U> other, UnaryOperator<U> change) {
    checkOutsideOfStep();
    return changes.run(() -> changes.update(changes.require(other), other, change));
  }

  /** Like {@link #update}, but removes the other tuple, and returns it. */
  public <U extends Record> U take(Template<U> other) {
    checkOutsideOfStep();
    return changes.run(() -> changes.remove(changes.require(other), other));
  }

  /** Like {@link #take(Template)}, but returns nothing if there is no match within this time. */
  public <U extends Record> Optional<U> take(Template<U> other, Duration wait) {
    checkOutsideOfStep();
    return changes.run(() -> changes.find(other, wait).map(held -> changes.remove(held, other)));
  }

  /** Removes the tuple and writes up to 10,000 results, all or nothing. */
  public void complete(Record... results) {
    complete(Arrays.asList(results));
  }

  /** Removes the tuple and writes up to 10,000 results, all or nothing. */
  public void complete(List<? extends Record> results) {
    whenRoom(() -> Sender.join(completing(results)));
  }

  /** Puts the tuple back, and counts an error. A {@link Failure} sets how it is retried. */
  public void fail(Throwable error) {
    check();
    Sender.join(end(changes.undone().setFail(Failure.encode(error))));
  }

  /** Puts the tuple back without counting an error. */
  public void release() {
    release(Duration.ZERO);
  }

  /** Puts the tuple back without counting an error. It can be taken again after this pause. */
  public void release(Duration pause) {
    check();
    var release = ClaimRelease.newBuilder();
    if (!pause.isZero()) release.setRetryIn(Values.duration(pause));
    Sender.join(end(changes.undone().setRelease(release)));
  }

  /**
   * Puts the tuple back, unless the claim has an outcome. Throws nothing. In a handler, it has no
   * effect.
   */
  @Override
  public void close() {
    if (isInHandler) return;
    var released = abandon();
    if (!loss.isDone()) released.join();
  }

  CompletableFuture<Reply> completing(List<? extends Record> results) {
    check();
    return end(changes.completion(results));
  }

  /** Like {@link #close}, without waiting. */
  CompletableFuture<?> abandon() {
    if (hasEnded) return CompletableFuture.completedFuture(null);
    hasEnded = true;
    stopWatching();
    var request = changes.undone().setRelease(ClaimRelease.getDefaultInstance());
    return settle(request, space.sender.timeout)
        .exceptionally(
            error -> {
              // The tuple returns when its claim times out.
              Sender.LOG.log(Level.DEBUG, "could not release the tuple " + id(), error);
              return null;
            });
  }

  boolean hasEnded() {
    return hasEnded;
  }

  static TupleVersion versionOf(StoredTuple tuple) {
    return TupleVersion.newBuilder()
        .setTupleId(tuple.getTupleId())
        .setRevision(tuple.getRevision())
        .build();
  }

  /** Repeats a call until there is room for its data. Otherwise the handler would run again. */
  private void whenRoom(Runnable call) {
    for (boolean isFirst = true; ; isFirst = false) {
      try {
        call.run();
        return;
      } catch (TupletException error) {
        if (!FULL.contains(error.reason()) || !waitsForRoom.getAsBoolean()) throw error;
        if (isFirst)
          Sender.LOG.log(
              Level.WARNING,
              "the results of tuple " + id() + " wait for room: " + error.getMessage());
        try {
          Thread.sleep(FULL_PAUSE_MS);
        } catch (InterruptedException interrupt) {
          Thread.currentThread().interrupt();
          throw error;
        }
      }
    }
  }

  private void check() {
    if (loss.isDone()) throw loss.join().here();
    if (hasEnded) throw new IllegalStateException("the claim has already ended");
  }

  private void checkOutsideOfStep() {
    check();
    if (IN_STEP.get() == this)
      throw new IllegalStateException(
          "a step cannot take or update tuples, because a retry skips it; do that outside of"
              + " steps");
  }

  private CompletableFuture<Reply> end(SettleRequest.Builder request) {
    stopWatching();
    return settle(request, Sender.TIMEOUT_MAX)
        .whenComplete(
            (reply, error) -> {
              if (error == null) hasEnded = true;
              else if (!hasEnded
                  && error instanceof TupletException own
                  && own.definite()
                  && !ENDED.contains(own.reason())) {
                // The outcome was rejected, for example by a full space, so the claim continues.
                isEnding = false;
                space.sender.onClose.add(onClientClose);
                space.sender.thread.execute(this::watch);
              }
            });
  }

  private CompletableFuture<Reply> settle(SettleRequest.Builder request, Duration limit) {
    request.setSpace(space.ref).setOperation(Space.newId()).setClaim(versionOf(stored));
    return space.sender.send(Call.newBuilder().setSettle(request), limit);
  }

  private void stopWatching() {
    isEnding = true;
    watching.cancel(false);
    space.sender.onClose.remove(onClientClose);
  }

  /** Waits a third of the claim's remaining time for its end, and then extends it. */
  private void watch() {
    if (isEnding) return;
    var request = WatchClaimRequest.newBuilder().setSpace(space.ref).setClaim(versionOf(stored));
    var time = timeLeft();
    var watched =
        space.sender.send(
            left -> Call.newBuilder().setWatchClaim(request.setWait(left)),
            time.dividedBy(3),
            time.minus(time.dividedBy(3)),
            reply -> reply,
            null);
    watching = watched;
    watched
        .thenCompose(reply -> extend())
        .whenComplete(
            (nothing, error) -> {
              if (error == null) watch();
              else if (Sender.unwrapped(error) instanceof TupletException own)
                lose(own.as(own.reason().equals("DEADLINE") ? "CLAIM_LOST" : own.reason(), true));
            });
  }

  private CompletableFuture<Void> extend() {
    long sentNanos = System.nanoTime();
    return settle(SettleRequest.newBuilder().setExtend(Values.duration(timeout)), timeLeft())
        .thenRun(() -> endNanos = sentNanos + timeout.toNanos());
  }

  private Duration timeLeft() {
    return Duration.ofNanos(Math.max(0, endNanos - System.nanoTime()));
  }

  private void lose(TupletException error) {
    if (!isEnding) loss.complete(error);
  }

  /** The other SDKs make the same key, with JavaScript's encodeURIComponent. */
  private String keyOf(String name) {
    var quoted =
        URLEncoder.encode(name, StandardCharsets.UTF_8)
            .replace("+", "%20")
            .replace("%21", "!")
            .replace("%27", "'")
            .replace("%28", "(")
            .replace("%29", ")")
            .replace("%7E", "~");
    var first = stored.getOriginalId() == 0 ? id() : stored.getOriginalId();
    return first + "-" + Values.instant(stored.getWrittenAt()).toEpochMilli() + "-" + quoted;
  }
}
