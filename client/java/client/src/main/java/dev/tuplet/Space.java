package dev.tuplet;

import com.google.protobuf.ByteString;
import com.google.protobuf.Message;
import dev.tuplet.v1.Call;
import dev.tuplet.v1.CancelRequest;
import dev.tuplet.v1.Cancellation;
import dev.tuplet.v1.ChangeJobsRequest;
import dev.tuplet.v1.ClaimOptions;
import dev.tuplet.v1.CommitRequest;
import dev.tuplet.v1.ListWaitQueuesRequest;
import dev.tuplet.v1.NotifyRequest;
import dev.tuplet.v1.OperationId;
import dev.tuplet.v1.ReadRequest;
import dev.tuplet.v1.Reply;
import dev.tuplet.v1.TupleState;
import dev.tuplet.v1.WriteRequest;
import java.security.SecureRandom;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Objects;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.BiConsumer;
import java.util.function.Consumer;
import java.util.function.Function;

/**
 * A tuple space. All methods can be called from any thread, including virtual threads.
 *
 * <p>A tuple is a record of your own, or a {@link Tuple}. It has up to 64 fields and 1 MiB in
 * total. A call that fails throws {@link TupletException}.
 *
 * <p>An interrupt ends a call that waits for a tuple, and the tuple stays in the space. Other calls
 * finish, also in a thread that is already interrupted, so a {@code finally} block can clean up.
 *
 * <p>If a tag has named fields, the components of its record must have these names, in this order.
 * Otherwise, calls fail with {@code FIELD_MISMATCH}.
 */
public final class Space extends Grid {
  private static final SecureRandom RANDOM = new SecureRandom();

  final Sender sender;
  private final String name;

  Space(Sender sender, String name) {
    this.sender = sender;
    this.name = Objects.requireNonNull(name);
  }

  @Override
  public String name() {
    return name;
  }

  /**
   * Writes a tuple, or a {@link Write}. When this returns, it is on disk on a majority of replicas.
   * If another tuple has the same unique key, fails with {@code KEY_EXISTS}: see {@link #put}.
   */
  public void write(Record tuple) {
    call(writing(checked(tuple)));
  }

  /** Like {@link #write}, without blocking. Concurrent writes can take effect in any order. */
  public CompletableFuture<Void> writeAsync(Record tuple) {
    Scopes.checkSpaceCall(this);
    var request = writing(tuple);
    BorrowedTags.check(this, request);
    var checked = names().checked(Write.of(tuple).tuple().getClass());
    // The client must not close between the check and the write.
    Runnable keepsOpen = checked::isDone;
    sender.onClose.add(keepsOpen);
    var sent = checked.thenCompose(nothing -> send(request, Duration.ZERO, sender.timeout));
    sent.whenComplete((reply, error) -> sender.onClose.remove(keepsOpen));
    return async(sent, reply -> null);
  }

  /** Writes up to 1,000 tuples, all or none. */
  public void writeMany(List<? extends Record> tuples) {
    if (tuples.isEmpty()) return;
    var request = WriteRequest.newBuilder();
    for (var write : checked(tuples))
      request.addItems(write.encode(record -> Origins.encodeAlone(this, record)));
    call(request);
  }

  /** Waits for a match, and returns it without removing it. */
  public <T extends Record> T read(Template<T> template) throws InterruptedException {
    return read(template, Sender.FOREVER).orElseThrow();
  }

  /** Like {@link #read(Template)}, but returns nothing if there is no match within this time. */
  public <T extends Record> Optional<T> read(Template<T> template, Duration wait)
      throws InterruptedException {
    return found(template, Sender.await(reading(template, wait)));
  }

  /** Like {@link #read(Template, Duration)}, without blocking. Cancelling it ends the wait. */
  public <T extends Record> CompletableFuture<Optional<T>> readAsync(
      Template<T> template, Duration wait) {
    var reading = reading(template, wait);
    var result = async(reading, reply -> found(template, reply));
    result.whenComplete((match, error) -> reading.cancel(false));
    return result;
  }

  /**
   * Waits for a match, removes it and returns it. No other call gets the same tuple. It is gone
   * even if your program then crashes, so use a {@link #worker} or a {@link #claim} for work.
   *
   * <p>If the thread is interrupted while this call runs, the tuple stays in the space. The timeout
   * of a {@link CompletableFuture} interrupts nothing, so in {@code supplyAsync} a take that can
   * wait throws IllegalStateException.
   *
   * <p>Skips tuples that do not fit the record. If it finds only such tuples, it throws
   * IllegalArgumentException.
   */
  public <T extends Record> T take(Template<T> template) throws InterruptedException {
    return take(template, Sender.FOREVER).orElseThrow();
  }

  /** Like {@link #take(Template)}, but returns nothing if there is no match within this time. */
  public <T extends Record> Optional<T> take(Template<T> template, Duration wait)
      throws InterruptedException {
    return new Take<>(this, template, wait).remove();
  }

  /**
   * Like {@link #take(Template)}, but returns nothing instead of waiting. If an interrupt comes
   * during the call, it fails with {@code CANCELLED}, and the tuple stays in the space.
   */
  public <T extends Record> Optional<T> takeIfExists(Template<T> template) {
    return Sender.despiteEarlierInterrupt(() -> take(template, Duration.ZERO));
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
    return new Take<>(this, template, wait).claim(ClaimOptions.newBuilder());
  }

  /** Like {@link #claim(Template, Duration)}, but the claim is lost after {@code claimTimeout}. */
  public <T extends Record> Optional<Claim<T>> claim(
      Template<T> template, Duration wait, Duration claimTimeout) throws InterruptedException {
    var options = ClaimOptions.newBuilder().setTimeout(Values.duration(claimTimeout));
    return new Take<>(this, template, wait).claim(options);
  }

  /** Claims up to {@code limit} matches, 1 to 1,000, and does not wait. Each ends separately. */
  public <T extends Record> List<Claim<T>> claimMany(Template<T> template, int limit) {
    return Sender.despiteEarlierInterrupt(() -> claimMany(template, 0, limit));
  }

  /** Like {@link #claimMany(Template, int)}, but waits until it gets {@code min} matches. */
  public <T extends Record> List<Claim<T>> claimMany(Template<T> template, int min, int limit)
      throws InterruptedException {
    return claimMany(template, min, limit, min == 0 ? Duration.ZERO : Sender.FOREVER);
  }

  /** Like {@link #claimMany(Template, int, int)}, but returns no claims after this time. */
  public <T extends Record> List<Claim<T>> claimMany(
      Template<T> template, int min, int limit, Duration wait) throws InterruptedException {
    return new Take<>(this, template, wait).claimMany(min, limit);
  }

  /** Starts a worker with one thread: see {@link #worker(Template, WorkerOptions, Handler)}. */
  public <T extends Record> Worker worker(Template<T> template, Handler<T> handler) {
    return worker(template, WorkerOptions.defaults(), handler);
  }

  /**
   * Starts a worker, which claims matching tuples and calls the handler for each. If the process
   * dies, another worker gets the tuple. Lost connections and server restarts only pause the
   * worker.
   */
  public <T extends Record> Worker worker(
      Template<T> template, WorkerOptions options, Handler<T> handler) {
    return worker(template, options, handler, null);
  }

  /**
   * Starts a worker that calls {@code onDead} instead of the handler for a job that failed
   * permanently, was cancelled, missed its deadline or expired. {@link Claim#steps} has the steps
   * to undo. If {@code onDead} throws, it runs again. Give it to all workers of these jobs.
   */
  public <T extends Record> Worker worker(
      Template<T> template, WorkerOptions options, Handler<T> handler, Handler<T> onDead) {
    if (options.start.getClaimOptions().getBatch() > 0)
      throw new IllegalArgumentException("the option batch needs batchWorker");
    return batchWorker(template, options, Batch.single(Objects.requireNonNull(handler)), onDead);
  }

  /** Starts a worker whose handler gets several jobs: see {@link WorkerOptions#batch}. */
  public <T extends Record> Worker batchWorker(
      Template<T> template, WorkerOptions options, Batch.Handler<T> handler) {
    return batchWorker(template, options, handler, null);
  }

  /** Starts a worker with batches and {@code onDead}, which is called for each job. */
  public <T extends Record> Worker batchWorker(
      Template<T> template, WorkerOptions options, Batch.Handler<T> handler, Handler<T> onDead) {
    return new Worker(this, template, options, Objects.requireNonNull(handler), onDead);
  }

  /** Like {@link #cancel(Template, String, State...)}, without a reason. */
  public long cancel(Template<?> template, State... states) {
    return cancel(template, "", states);
  }

  /**
   * Cancels the matching jobs in these states, by default all, and returns their number. A job that
   * is already ending does not count.
   *
   * <p>These jobs can write no more results, and their handlers are interrupted. Each job stays in
   * the space until a worker has run {@code onDead} for it. If the worker has no {@code onDead}, a
   * job with steps is dead, and any other one is removed.
   *
   * <p>The call is not atomic: if it fails, repeat it. To change something else in the same commit,
   * use {@link Transaction#cancel}.
   */
  public long cancel(Template<?> template, String reason, State... states) {
    var request = ChangeJobsRequest.newBuilder().addAllStates(encode(states));
    request.getCancelBuilder().setReason(reason);
    return jobs().change(template, request);
  }

  /** Like {@link #cancel(long, String)}, without a reason. */
  public long cancel(long id) {
    return cancel(id, "");
  }

  /** Cancels the job with this id. Returns 1, or 0 if it is gone or already ending. */
  public long cancel(long id, String reason) {
    return end(CancelRequest.newBuilder().setTupleId(id).setReason(reason));
  }

  /**
   * Removes the matches in these states, by default all, and returns their number. The handlers of
   * claimed ones are interrupted. No code runs for a job, so whatever its steps hold is not given
   * back: to let it clean up, use {@link #cancel(Template, String, State...)}.
   */
  public long delete(Template<?> template, State... states) {
    var request = ChangeJobsRequest.newBuilder().addAllStates(encode(states));
    return jobs().change(template, request.setDelete(Cancellation.getDefaultInstance()));
  }

  /** See {@link #delete(Template, State...)}. */
  // Without this overload, Java would choose delete(tag, key).
  public long delete(Template<?> template, State state) {
    return delete(template, new State[] {state});
  }

  /** Like {@link #delete(Template, State...)}, with a reason for the handlers and the history. */
  public long delete(Template<?> template, String reason) {
    var request = ChangeJobsRequest.newBuilder();
    request.getDeleteBuilder().setReason(reason);
    return jobs().change(template, request);
  }

  /** Like {@link #deleteById(long, String)}, without a reason. */
  public long deleteById(long id) {
    return deleteById(id, "");
  }

  /** Removes the tuple with this id, even if it is claimed. Returns 1, or 0 if it is gone. */
  public long deleteById(long id, String reason) {
    return end(CancelRequest.newBuilder().setTupleId(id).setReason(reason).setDelete(true));
  }

  private long end(CancelRequest.Builder request) {
    return call(request).getCancel().getCancelled() ? 1 : 0;
  }

  /**
   * Runs a function as one transaction: all its reads and changes take effect atomically, wherever
   * the tuples are. If something that it has read changes before the commit, it runs again. So it
   * must have no side effects outside {@code tx}, and cannot call this space.
   *
   * <pre>{@code
   * space.transact(tx -> {
   *   tx.put(tx.get(Account.class, "ann").orElseThrow().plus(-5));
   *   tx.put(tx.get(Account.class, "bob").orElseThrow().plus(5));
   * });
   * }</pre>
   *
   * <p>If the function throws, nothing changes. The call fails with {@code CONDITION_FAILED} or
   * {@code KEY_EXISTS} if a change is not possible: see {@link TupletException#condition}. It fails
   * with {@code CONFLICT} if it still conflicts after the client's timeout, and with {@code
   * CANCELLED} if the thread is interrupted while it waits.
   */
  public void transact(Consumer<Transaction> body) {
    transact(Sender.FOREVER, body);
  }

  /**
   * Like {@link #transact(Consumer)}, but fails with {@code TUPLE_MISSING} if it still waits for
   * tuples, or in {@link Transaction#retry}, after this time.
   */
  public void transact(Duration wait, Consumer<Transaction> body) {
    transactAndGet(wait, Committer.returningNull(body));
  }

  /** Like {@link #transact(Consumer)}, and returns the function's result. */
  public <V> V transactAndGet(Function<Transaction, V> body) {
    return transactAndGet(Sender.FOREVER, body);
  }

  /** Like {@link #transact(Duration, Consumer)}, and returns the function's result. */
  public <V> V transactAndGet(Duration wait, Function<Transaction, V> body) {
    Consumer<dev.tuplet.v1.Transaction> commit = all -> Sender.join(commit(all, sender.timeout));
    return new Committer(this, commit, null, new Origins(this)).run(wait, ByteString.EMPTY, body);
  }

  /**
   * Like {@link #increment}, but waits until a tuple matches and earlier waiters are served. If the
   * thread is interrupted while it waits, it changes nothing, and fails with {@code CANCELLED}.
   */
  public Number incrementOrWait(Template<?> template, String field, Number delta) {
    return incrementOrWait(template, field, delta, Sender.FOREVER).orElseThrow();
  }

  /** Like {@link #incrementOrWait(Template, String, Number)}, but gives up after this time. */
  public Optional<Number> incrementOrWait(
      Template<?> template, String field, Number delta, Duration wait) {
    if (Thread.currentThread().isInterrupted()) throw TupletException.interrupted();
    return edit(wait, tx -> tx.incrementOrWait(template, field, delta)).map(Number.class::cast);
  }

  @Override
  Optional<Object> edit(Duration wait, Consumer<Transaction> change) {
    var reply = new AtomicReference<Reply>();
    Consumer<dev.tuplet.v1.Transaction> commit =
        all -> reply.set(Sender.join(commit(all, sender.timeout)));
    Function<Transaction, Number> body =
        tx -> {
          change.accept(tx);
          return tx.sum;
        };
    try {
      var known =
          new Committer(this, commit, null, new Origins(this)).run(wait, ByteString.EMPTY, body);
      var answer = reply.get().getCommit();
      return Optional.of(
          answer.hasSum() ? Values.decode(answer.getSum()) : known != null ? known : true);
    } catch (TupletException error) {
      if (TupletException.has(error, "TUPLE_MISSING", "CONDITION_FAILED")) return Optional.empty();
      throw error;
    }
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
   * Calls the listener with the events of matching tuples, in its own thread. No event after this
   * call is missed or repeated, even after a lost connection. If the listener throws, the exception
   * is logged, and the next event follows.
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
    return subscribe(template, Subscription.startOf(from), listener, kinds);
  }

  /**
   * Like {@link #notify(Template, Subscription.From, Consumer, Event.Kind...)}, but continues after
   * the position of an earlier subscription or event, with the same template and kinds.
   */
  public <T extends Record> Subscription notify(
      Template<T> template, String position, Consumer<Event<T>> listener, Event.Kind... kinds) {
    return subscribe(template, Subscription.startOf(position), listener, kinds);
  }

  private <T extends Record> Subscription subscribe(
      Template<T> template, NotifyRequest start, Consumer<Event<T>> listener, Event.Kind... kinds) {
    Subscription.Listener raw =
        (kind, event, position) -> listener.accept(Event.of(template, kind, event, position));
    return new Subscription(this, template, start, raw, kinds).start(false);
  }

  /** Returns a live local copy of the matches: see {@link View}. */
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

  /** Returns the calls that retry and find jobs. */
  public Jobs jobs() {
    return new Jobs(this);
  }

  /**
   * Shows up to {@code limit} things that jobs and transactions wait for, at most 100. Leaves out
   * those that contradict the template. For all, pass {@code Template.of(Tuple.class)}.
   */
  public WaitQueue.Listing waitQueues(Template<?> template, int limit) {
    if (limit < 1) throw new IllegalArgumentException("limit must be at least 1, got " + limit);
    var request = ListWaitQueuesRequest.newBuilder().setTemplate(template.encoded).setLimit(limit);
    var answer = call(request).getListWaitQueues();
    names().check(template.named);
    var queues = answer.getQueuesList().stream().map(WaitQueue::decode).toList();
    return new WaitQueue.Listing(queues, answer.getTruncated());
  }

  /** Returns the place of the job with this id in its wait queue. Empty if it does not wait. */
  public Optional<WaitQueue.Place> waitQueueOf(long id) {
    if (id < 1) throw new IllegalArgumentException("an id must be at least 1, got " + id);
    var answer = call(ListWaitQueuesRequest.newBuilder().setJobId(id)).getListWaitQueues();
    if (!answer.hasJob()) return Optional.empty();
    var queue = answer.getQueuesCount() == 0 ? null : WaitQueue.decode(answer.getQueues(0));
    var job = WaitQueue.decode(answer.getJob());
    return Optional.of(new WaitQueue.Place(job, answer.getAhead(), queue));
  }

  /** Returns the calls for schedules. */
  public Schedules schedules() {
    return new Schedules(this);
  }

  /** Returns the calls for named readers. */
  public Readers readers() {
    return new Readers(this);
  }

  @Override
  Reply call(Message.Builder request) {
    Scopes.checkSpaceCall(this);
    BorrowedTags.check(this, request);
    return Sender.join(send(request, Duration.ZERO, sender.timeout));
  }

  @Override
  Names names() {
    return sender.names.computeIfAbsent(name, key -> new Names(this));
  }

  /** Checks the names of a record that will be written. */
  Write checked(Record tuple) {
    var write = Write.of(tuple);
    names().check(write.tuple().getClass());
    return write;
  }

  List<Write> checked(List<? extends Record> tuples) {
    var writes = tuples.stream().map(Write::of).toList();
    writes.stream().map(write -> write.tuple().getClass()).distinct().forEach(names()::check);
    return writes;
  }

  CompletableFuture<Reply> commit(dev.tuplet.v1.Transaction transaction, Duration timeout) {
    return send(CommitRequest.newBuilder().setTransaction(transaction), Duration.ZERO, timeout);
  }

  /** Sends a request to this space. A change gets a new id. */
  CompletableFuture<Reply> send(Message.Builder request, Duration wait, Duration timeout) {
    var type = request.getDescriptorForType();
    request.setField(type.findFieldByName("space"), name);
    var operation = type.findFieldByName("operation");
    if (operation != null) request.setField(operation, newId());
    var kinds = Call.getDescriptor().getOneofs().get(0).getFields().stream();
    var kind = kinds.filter(field -> field.getMessageType() == type).findFirst().orElseThrow();
    return sender.send(Call.newBuilder().setField(kind, request.build()), wait, timeout);
  }

  /** Identifies a change, so that a retry does not repeat it. */
  static OperationId newId() {
    var id = new byte[16];
    RANDOM.nextBytes(id);
    return OperationId.newBuilder().setRequestId(ByteString.copyFrom(id)).build();
  }

  private WriteRequest.Builder writing(Record tuple) {
    return WriteRequest.newBuilder()
        .addItems(Write.of(tuple).encode(record -> Origins.encodeAlone(this, record)));
  }

  private CompletableFuture<Reply> reading(Template<?> template, Duration wait) {
    Scopes.checkSpaceCall(this);
    var request = ReadRequest.newBuilder().setTemplate(template.encoded);
    if (template.order != null) request.setOrder(template.order);
    var sent = send(request, wait, sender.timeout);
    names().watch(template.named, sent, sent::completeExceptionally);
    return sent;
  }

  private <T extends Record> Optional<T> found(Template<T> template, Reply reply) {
    names().check(template.named);
    return decode(template, reply.getRead()).stream().findFirst();
  }

  /** Keeps the program's callbacks, also those for errors, out of the sender's thread. */
  private <V> CompletableFuture<V> async(CompletableFuture<Reply> sent, Function<Reply, V> read) {
    return sent.handleAsync((reply, error) -> read.apply(Sender.join(sent)), sender.callbacks);
  }

  static List<TupleState> encode(State... states) {
    var encoded = new ArrayList<TupleState>();
    for (var state : states) encoded.add(TupleState.valueOf("TUPLE_STATE_" + state));
    return encoded;
  }
}
