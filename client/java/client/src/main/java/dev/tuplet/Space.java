package dev.tuplet;

import com.google.protobuf.ByteString;
import dev.tuplet.v1.Call;
import dev.tuplet.v1.ClaimOptions;
import dev.tuplet.v1.CountRequest;
import dev.tuplet.v1.DeleteScheduleRequest;
import dev.tuplet.v1.OperationId;
import dev.tuplet.v1.ReadManyRequest;
import dev.tuplet.v1.ReadRequest;
import dev.tuplet.v1.ReplaceRequest;
import dev.tuplet.v1.Reply;
import dev.tuplet.v1.SetScheduleRequest;
import dev.tuplet.v1.SpaceRef;
import dev.tuplet.v1.StoredTuple;
import dev.tuplet.v1.TakeRequest;
import dev.tuplet.v1.TupleState;
import dev.tuplet.v1.WriteIfAbsentRequest;
import dev.tuplet.v1.WriteManyRequest;
import dev.tuplet.v1.WriteRequest;
import java.nio.ByteBuffer;
import java.time.Duration;
import java.time.Instant;
import java.time.ZoneId;
import java.time.ZoneOffset;
import java.util.Arrays;
import java.util.List;
import java.util.Optional;
import java.util.UUID;
import java.util.concurrent.CompletableFuture;
import java.util.function.BiConsumer;
import java.util.function.Consumer;
import java.util.function.Function;
import java.util.function.UnaryOperator;

/**
 * A tuple space. All methods can be called from any thread, also from virtual ones.
 *
 * <p>A tuple is a record of your own, or a {@link Tuple}. It has up to 64 fields, together up to 1
 * MiB. A call that fails throws {@link TupletException}.
 *
 * <p>An interrupt ends a call that waits for a tuple, and the tuple stays in the space. Other calls
 * finish first, so that you know their outcome. In a thread that is already interrupted, they fail
 * with {@code CANCELLED}.
 */
public final class Space {
  final Sender sender;
  final SpaceRef ref;

  Space(Sender sender, String name) {
    this.sender = sender;
    ref = SpaceRef.newBuilder().setName(name).build();
  }

  /** Returns the name of the space. */
  public String name() {
    return ref.getName();
  }

  /**
   * Writes a tuple, or a {@link Write}. When this returns, it is on disk on a majority of replicas.
   */
  public void write(Record tuple) {
    call(Call.newBuilder().setWrite(writing(tuple)));
  }

  /**
   * Like {@link #write}, without blocking. Writes that are in flight together can happen in any
   * order.
   */
  public CompletableFuture<Void> writeAsync(Record tuple) {
    return async(
        sender.send(Call.newBuilder().setWrite(writing(tuple)), sender.timeout), reply -> null);
  }

  /**
   * Writes up to 1,000 tuples. Those of one partition, such as all with the same tag, are written
   * together or not at all. If only some are written, the exception is not definite.
   */
  public void writeMany(List<? extends Record> tuples) {
    if (tuples.isEmpty()) return;
    var request = WriteManyRequest.newBuilder().setSpace(ref).setOperation(newId());
    for (var tuple : tuples) request.addItems(Write.of(tuple).encode());
    call(Call.newBuilder().setWriteMany(request));
  }

  /**
   * Writes a tuple unless one in any state matches a template with its tag. Returns whether it did.
   */
  public boolean writeIfAbsent(Record tuple, Template<?> absent) {
    var item = Write.of(tuple).encode();
    var request =
        WriteIfAbsentRequest.newBuilder()
            .setSpace(ref)
            .setOperation(newId())
            .setTuple(item.getTuple())
            .setAbsent(absent.encoded);
    if (item.hasLease()) request.setLease(item.getLease());
    if (item.hasDelay()) request.setDelay(item.getDelay());
    return call(Call.newBuilder().setWriteIfAbsent(request)).getWriteIfAbsent().hasWritten();
  }

  /**
   * Writes a tuple, and in the same step removes the oldest unclaimed match. The template must
   * match the new tuple. With a delay, this debounces a job. A claimed match stays, so use {@link
   * #update} for tuples that workers or transactions change.
   */
  public void writeReplacing(Record tuple, Template<?> old) {
    call(Call.newBuilder().setWrite(writing(tuple).setReplaces(old.encoded)));
  }

  /**
   * Replaces a match with a tuple of the same tag. Returns false if there is none. Waits up to 5 s
   * for a claimed match, and then fails with {@code TUPLE_BUSY}.
   */
  public boolean replace(Template<?> old, Record tuple) {
    var request =
        ReplaceRequest.newBuilder()
            .setSpace(ref)
            .setOperation(newId())
            .setTemplate(old.encoded)
            .setTuple(Values.encodeTuple(tuple));
    return call(Call.newBuilder().setReplace(request)).getReplace().hasWritten();
  }

  /** Returns a match without removing it, or nothing. Does not wait. */
  public <T extends Record> Optional<T> read(Template<T> template) {
    checkInterrupt();
    return Sender.join(reading(template, Duration.ZERO))
        .map(found -> template.decode(found.getTuple()));
  }

  /** Returns a match without removing it, or nothing if there is none within this time. */
  public <T extends Record> Optional<T> read(Template<T> template, Duration wait)
      throws InterruptedException {
    return Sender.await(reading(template, wait)).map(found -> template.decode(found.getTuple()));
  }

  /** Like {@link #read(Template)}, without blocking. */
  public <T extends Record> CompletableFuture<Optional<T>> readAsync(Template<T> template) {
    return readAsync(template, Duration.ZERO);
  }

  /** Like {@link #read(Template, Duration)}, without blocking. Cancelling it ends the wait. */
  public <T extends Record> CompletableFuture<Optional<T>> readAsync(
      Template<T> template, Duration wait) {
    var reading = reading(template, wait);
    var result = async(reading, match -> match.map(found -> template.decode(found.getTuple())));
    result.whenComplete((match, error) -> reading.cancel(false));
    return result;
  }

  /**
   * Returns up to {@code max} matches, at most 1,000, in these states. Default: ready and claimed.
   * Fails with {@code REQUEST_TOO_LARGE} if they exceed 3.5 MiB.
   */
  public <T extends Record> List<T> readMany(Template<T> template, int max, State... states) {
    var request =
        ReadManyRequest.newBuilder()
            .setSpace(ref)
            .setTemplate(template.encoded)
            .setMax(max)
            .setWait(Values.duration(Duration.ZERO))
            .addAllStates(encode(states));
    return call(Call.newBuilder().setReadMany(request)).getReadMany().getFoundList().stream()
        .map(found -> template.decode(found.getTuple()))
        .toList();
  }

  /** Returns the number of matches in these states. Default: all but handed. */
  public long count(Template<?> template, State... states) {
    return call(counting(template, states)).getCount().getCount();
  }

  /** Like {@link #count}, without blocking. */
  public CompletableFuture<Long> countAsync(Template<?> template, State... states) {
    return async(
        sender.send(counting(template, states), sender.timeout),
        reply -> reply.getCount().getCount());
  }

  /**
   * Waits for a match, removes it and returns it. No other call gets the same tuple. It is gone
   * even if your program then crashes, so use a {@link #worker} or a {@link #claim} for work.
   */
  public <T extends Record> T take(Template<T> template) throws InterruptedException {
    return take(template, Sender.FOREVER).orElseThrow();
  }

  /** Like {@link #take(Template)}, but returns nothing if there is no match within this time. */
  public <T extends Record> Optional<T> take(Template<T> template, Duration wait)
      throws InterruptedException {
    if (Thread.interrupted()) throw new InterruptedException();
    return Sender.await(takeAsync(template, wait));
  }

  /**
   * Like {@link #take(Template)}, without blocking. {@code cancel} and {@code orTimeout} of this
   * future lose no tuple: they have no effect once it is being removed. {@code get} with a timeout,
   * and the cancellation of a later stage, do not end the take. A cancelled Kotlin coroutine drops
   * the tuple, so await it in {@code NonCancellable}.
   */
  public <T extends Record> CompletableFuture<T> takeAsync(Template<T> template) {
    return Taking.begin(this, template, Sender.FOREVER, Optional::orElseThrow);
  }

  /**
   * Like {@link #takeAsync(Template)}, but yields nothing if there is no match within this time.
   */
  public <T extends Record> CompletableFuture<Optional<T>> takeAsync(
      Template<T> template, Duration wait) {
    return Taking.begin(this, template, wait, taken -> taken);
  }

  /**
   * Waits for a match and claims it. The tuple returns to the space unless you complete the claim.
   *
   * <pre>{@code
   * try (var claim = space.claim(Template.of(Order.class))) {
   *   claim.complete(new Shipped(claim.tuple().id()));
   * }
   * }</pre>
   */
  public <T extends Record> Claim<T> claim(Template<T> template) throws InterruptedException {
    return claim(template, Sender.FOREVER).orElseThrow();
  }

  /** Like {@link #claim(Template)}, but returns nothing if there is no match within this time. */
  public <T extends Record> Optional<Claim<T>> claim(Template<T> template, Duration wait)
      throws InterruptedException {
    if (Thread.interrupted()) throw new InterruptedException();
    return Sender.await(claiming(template, wait, WorkerOptions.defaults().encode()));
  }

  /** Starts a worker with one thread: see {@link #worker(Template, WorkerOptions, Handler)}. */
  public <T extends Record> Worker worker(Template<T> template, Handler<T> handler) {
    return worker(template, WorkerOptions.defaults(), handler);
  }

  /**
   * Starts a worker, which claims matching tuples and calls the handler for each. If the process
   * dies, another worker gets the tuple. Lost connections and restarts of servers only pause it.
   */
  public <T extends Record> Worker worker(
      Template<T> template, WorkerOptions options, Handler<T> handler) {
    return Worker.start(this, template, options, handler);
  }

  /** Changes one tuple in a {@linkplain #transact transaction}, and returns its new content. */
  public <T extends Record> T update(Template<T> template, UnaryOperator<T> change) {
    return transactAndGet(List.of(template), transaction -> transaction.update(template, change));
  }

  /**
   * Changes several tuples in one step. Claims one tuple for each template, and then calls the
   * function once. If it throws, or the process dies, nothing changes.
   *
   * <pre>{@code
   * space.transact(List.of(from, to), transaction -> {
   *   transaction.update(from, account -> account.plus(-5));
   *   transaction.update(to, account -> account.plus(5));
   * });
   * }</pre>
   *
   * <p>After 5 seconds without a tuple, fails with {@code TUPLE_MISSING}, or with {@code
   * TUPLE_BUSY} if other claims have it.
   */
  public void transact(List<? extends Template<?>> templates, Consumer<Transaction> change) {
    transactAndGet(
        templates,
        transaction -> {
          change.accept(transaction);
          return null;
        });
  }

  /** Like {@link #transact}, and returns what the function has returned. */
  public <V> V transactAndGet(
      List<? extends Template<?>> templates, Function<Transaction, V> change) {
    return Transaction.run(this, templates, change);
  }

  /**
   * Like {@link #notify(Template, Subscription.From, Consumer, Event.Kind...)}, with only new
   * events.
   */
  public <T extends Record> Subscription notify(
      Template<T> template, Consumer<Event<T>> listener, Event.Kind... kinds) {
    return notify(template, Subscription.From.NOW, listener, kinds);
  }

  /**
   * Calls the listener with what happens to matching tuples, in a thread of its own. No event after
   * this call is missed or repeated, also after a lost connection. If the listener throws, the
   * exception is logged, and the next event follows.
   *
   * @param kinds the events to send. Default: all. With {@code From.ALL}, the listener always gets
   *     {@code PRESENT}, {@code SYNCED} and {@code RESTARTED}. With only {@code PRESENT}, the
   *     subscription lists the matches and ends
   */
  public <T extends Record> Subscription notify(
      Template<T> template,
      Subscription.From from,
      Consumer<Event<T>> listener,
      Event.Kind... kinds) {
    return Subscription.open(
        this, template, from, kinds, event -> listener.accept(Event.of(template, event)), false);
  }

  /** Returns a complete local copy of all matches, which follows the space. */
  public <K, T extends Record> View<K, T> view(Template<T> template, Function<T, K> key) {
    return view(template, key, (tuple, old) -> {});
  }

  /**
   * Like {@link #view(Template, Function)}. After each later change, calls a function with the new
   * tuple, which is null if it was removed, and the old one, which is null if there was none.
   */
  public <K, T extends Record> View<K, T> view(
      Template<T> template, Function<T, K> key, BiConsumer<T, T> onChange) {
    return new View<>(this, template, key, onChange);
  }

  /**
   * Lets the servers write a tuple at this interval. Creates the schedule, or changes the one with
   * this name, so each process can call this when it starts. Returns the next run, or nothing if an
   * operator has paused the schedule.
   */
  public Optional<Instant> schedule(String name, Duration every, Record tuple) {
    var request = SetScheduleRequest.newBuilder().setName(name).setEvery(Values.duration(every));
    return schedule(request, tuple);
  }

  /**
   * Like {@link #schedule(String, Duration, Record)}, with a cron expression such as {@code 0 9 * *
   * 1}.
   */
  public Optional<Instant> schedule(String name, String cron, ZoneId zone, Record tuple) {
    var timeZone = zone.normalized().equals(ZoneOffset.UTC) ? "UTC" : zone.getId();
    return schedule(
        SetScheduleRequest.newBuilder().setName(name).setCron(cron).setTimeZone(timeZone), tuple);
  }

  private Optional<Instant> schedule(SetScheduleRequest.Builder request, Record tuple) {
    request.setSpace(ref).setTuple(Values.encodeTuple(tuple));
    var answer = call(Call.newBuilder().setSetSchedule(request)).getSetSchedule();
    return answer.hasNext() ? Optional.of(Values.instant(answer.getNext())) : Optional.empty();
  }

  /** Removes a schedule. Returns false if there is none with this name. */
  public boolean unschedule(String name) {
    var request = DeleteScheduleRequest.newBuilder().setSpace(ref).setName(name);
    return call(Call.newBuilder().setDeleteSchedule(request)).getDeleteSchedule().getFound();
  }

  Reply call(Call.Builder call) {
    checkInterrupt();
    return Sender.join(sender.send(call, sender.timeout));
  }

  <T extends Record> CompletableFuture<Optional<Claim<T>>> claiming(
      Template<T> template, Duration wait, ClaimOptions options) {
    var timeout =
        Duration.ofSeconds(options.getTimeout().getSeconds(), options.getTimeout().getNanos());
    return taking(
        template,
        wait,
        options,
        found -> new Claim<>(this, template, found, timeout),
        Claim::abandon);
  }

  /** Claims a tuple. {@code undo} gets it if the caller no longer waits. */
  <V> CompletableFuture<Optional<V>> taking(
      Template<?> template,
      Duration wait,
      ClaimOptions options,
      Function<StoredTuple, V> read,
      Consumer<V> undo) {
    var request =
        TakeRequest.newBuilder().setSpace(ref).setTemplate(template.encoded).setClaim(options);
    return sender.send(
        left -> Call.newBuilder().setTake(request.setWait(left)),
        wait,
        sender.timeout,
        reply ->
            reply.getTake().hasFound()
                ? Optional.of(read.apply(reply.getTake().getFound()))
                : Optional.empty(),
        late -> late.ifPresent(undo));
  }

  /** Identifies a change, so that a retry does not repeat it. */
  static OperationId newId() {
    var id = UUID.randomUUID();
    var bytes =
        ByteBuffer.allocate(16)
            .putLong(id.getMostSignificantBits())
            .putLong(id.getLeastSignificantBits());
    return OperationId.newBuilder().setRequestId(ByteString.copyFrom(bytes.array())).build();
  }

  static void checkInterrupt() {
    if (Thread.currentThread().isInterrupted()) throw TupletException.interrupted();
  }

  private WriteRequest.Builder writing(Record tuple) {
    var item = Write.of(tuple).encode();
    var request =
        WriteRequest.newBuilder().setSpace(ref).setOperation(newId()).setTuple(item.getTuple());
    if (item.hasLease()) request.setLease(item.getLease());
    if (item.hasDelay()) request.setDelay(item.getDelay());
    return request;
  }

  private CompletableFuture<Optional<StoredTuple>> reading(Template<?> template, Duration wait) {
    var request = ReadRequest.newBuilder().setSpace(ref).setTemplate(template.encoded);
    return sender.send(
        left -> Call.newBuilder().setRead(request.setWait(left)),
        wait,
        sender.timeout,
        reply ->
            reply.getRead().hasFound() ? Optional.of(reply.getRead().getFound()) : Optional.empty(),
        null);
  }

  private Call.Builder counting(Template<?> template, State... states) {
    return Call.newBuilder()
        .setCount(
            CountRequest.newBuilder()
                .setSpace(ref)
                .setTemplate(template.encoded)
                .addAllStates(encode(states)));
  }

  /**
   * Unlike thenApplyAsync, this also keeps the program's callbacks for errors out of the sender's
   * thread.
   */
  private <A, V> CompletableFuture<V> async(CompletableFuture<A> answer, Function<A, V> convert) {
    return answer.handleAsync(
        (value, error) -> {
          if (error != null) throw Sender.unwrapped(error);
          return convert.apply(value);
        },
        sender.callbacks);
  }

  private static List<TupleState> encode(State... states) {
    return Arrays.stream(states).map(state -> TupleState.valueOf("TUPLE_STATE_" + state)).toList();
  }
}
