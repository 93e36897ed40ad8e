package dev.tuplet.conformance;

import com.google.gson.Gson;
import com.google.gson.GsonBuilder;
import com.google.gson.JsonObject;
import com.google.gson.ToNumberPolicy;
import dev.tuplet.Batch;
import dev.tuplet.Claim;
import dev.tuplet.Definition;
import dev.tuplet.Event;
import dev.tuplet.Failure;
import dev.tuplet.Handler;
import dev.tuplet.Match;
import dev.tuplet.Reads;
import dev.tuplet.Space;
import dev.tuplet.StepChanges;
import dev.tuplet.Template;
import dev.tuplet.TestServer;
import dev.tuplet.Transaction;
import dev.tuplet.Tuple;
import dev.tuplet.TupletClient;
import dev.tuplet.TupletException;
import dev.tuplet.UpdateOptions;
import dev.tuplet.Worker;
import dev.tuplet.WorkerOptions;
import dev.tuplet.Write;
import dev.tuplet.v1.SpaceSettings;
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.time.Instant;
import java.time.ZoneOffset;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.Function;

/** Turns the commands of the conformance suite into calls: see client/conformance/README.md. */
public final class Driver {
  private static final Gson JSON =
      new GsonBuilder().setObjectToNumberStrategy(ToNumberPolicy.LONG_OR_DOUBLE).create();
  private static final Duration FOREVER = Duration.ofDays(1);
  private static final Map<Long, Object> objects = new ConcurrentHashMap<>();
  private static final Map<Long, Runnable> aborts = new ConcurrentHashMap<>();
  private static final Map<Long, BlockingQueue<Command>> runs = new ConcurrentHashMap<>();
  private static final ExecutorService threads = Executors.newCachedThreadPool();
  private static final AtomicInteger lastRun = new AtomicInteger();

  /** The templates as the suite has sent them, for the conditions of errors. */
  private static final Map<Object, Object> templates = new ConcurrentHashMap<>();

  private record Connection(TupletClient client, Space space, String url) implements AutoCloseable {
    @Override
    public void close() {
      client.close();
    }
  }

  private record Command(Map<?, ?> fields) {
    Object get(String name) {
      return fields.get(name);
    }

    boolean has(String name) {
      return get(name) != null;
    }

    String text(String name) {
      return has(name) ? get(name).toString() : null;
    }

    long number(String name) {
      return ((Number) get(name)).longValue();
    }

    Duration time(String name) {
      return time(name, null);
    }

    Duration time(String name, Duration absent) {
      return has(name) ? Duration.ofMillis(number(name)) : absent;
    }

    Tuple tuple() {
      return toTuple(get("tuple"));
    }

    Write write() {
      return new Write(tuple(), time("leaseMs"), time("delayMs"), time("maxDelayMs"));
    }

    Template<Tuple> template() {
      var template = toTemplate(get("template"));
      templates.put(template, get("template"));
      if (has("orderBy")) template = template.orderBy(text("orderBy"));
      return has("descending") ? template.descending() : template;
    }

    int limit() {
      return has("limit") ? (int) number("limit") : 1_000;
    }

    Command part(String name) {
      return new Command(has(name) ? (Map<?, ?>) get(name) : Map.of());
    }
  }

  public static void main(String[] args) throws Exception {
    var input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
    for (String line; (line = input.readLine()) != null; ) {
      var command = new Command(JSON.fromJson(line, Map.class));
      if (command.has("run")) runs.get(command.number("run")).add(command);
      else start(command);
    }
    System.exit(0);
  }

  private static void start(Command command) {
    var begun = new CompletableFuture<Void>();
    var task =
        threads.submit(
            () -> {
              begun.complete(null);
              return answer(command, null);
            });
    // A task that is cancelled before it has begun would not answer.
    aborts.put(command.number("id"), () -> begun.thenRun(() -> task.cancel(true)));
  }

  private static Void answer(Command command, Object own) throws Exception {
    try {
      var target = command.has("on") ? objects.get(command.number("on")) : own;
      print("id", command.get("id"), "value", execute(command, target));
      return null;
    } catch (Throwable error) {
      var known = error instanceof TupletException tuplet ? tuplet : null;
      var reason = known == null ? null : known.reason();
      var condition = known == null ? null : known.condition().map(Driver::asSent);
      var described = object("reason", reason, "condition", condition, "message", "" + error);
      print("id", command.get("id"), "error", described);
      if (command.has("catch") && error instanceof Exception) return null;
      throw error;
    }
  }

  private static Object asSent(Object condition) {
    if (condition instanceof Write write) return write.tuple();
    return templates.getOrDefault(condition, condition);
  }

  private static Object execute(Command c, Object target) throws Exception {
    switch (c.text("op")) {
      case "startServer" -> {
        return keep(c, new TestServer()).url();
      }
      case "connect" -> {
        var builder = TupletClient.builder().url(c.text("url"));
        if (c.has("sessionLeaseMs")) builder.sessionLease(c.time("sessionLeaseMs"));
        var client = builder.connect();
        keep(c, new Connection(client, client.space(c.text("space")), c.text("url")));
      }
      case "close" -> ((AutoCloseable) target).close();
      case "abort" -> aborts.get(c.number("on")).run();
      case "done" -> ((Worker) target).await();
      case "pause" -> Thread.sleep(c.number("ms"));
      case "block" ->
          new CompletableFuture<>()
              .completeOnTimeout(null, c.number("ms"), TimeUnit.MILLISECONDS)
              .join();
      default -> {
        if (target instanceof Transaction tx) return inTransaction(c, tx);
        return target instanceof Connection own ? change(c, own) : onClaim(c, target);
      }
    }
    return null;
  }

  private static Object change(Command c, Connection own) throws Exception {
    var space = own.space;
    switch (c.text("op")) {
      case "createSpace" -> {
        var settings = SpaceSettings.newBuilder();
        if (c.has("maxErrors")) settings.setErrorsMax((int) c.number("maxErrors"));
        if (c.has("maxTuples")) settings.getQuotasBuilder().setTuplesMax(c.number("maxTuples"));
        if (c.has("spread")) settings.setSpread(Boolean.TRUE.equals(c.get("spread")));
        own.client.admin().createSpace(c.text("name"), settings.build());
      }
      case "dropSpace" -> own.client.admin().dropSpace(c.text("name"));
      case "write" -> {
        // In Java, the timeout is a setting of the client.
        if (c.has("timeoutMs"))
          space =
              TupletClient.builder()
                  .url(own.url)
                  .timeout(c.time("timeoutMs"))
                  .build()
                  .space(space.name());
        space.write(c.write());
      }
      case "put" -> space.put(c.write());
      case "define" -> space.define(definition((List<?>) c.get("tags"), c.part("definition")));
      case "writeMany" -> space.writeMany(toTuples(c.get("tuples")));
      case "notify" ->
          space.notify(
              c.template(),
              event ->
                  print(
                      "event",
                      "notified",
                      "of",
                      c.get("id"),
                      "kind",
                      event.kind(),
                      "tuple",
                      event.tuple()));
      case "worker" -> keep(c, worker(c, space));
      default -> {
        return c.has("tupleId") ? changeOne(c, space) : query(c, space);
      }
    }
    return null;
  }

  private static long changeOne(Command c, Space space) {
    long id = c.number("tupleId");
    return switch (c.text("op")) {
      case "cancel" -> space.cancel(id, c.text("reason"));
      case "delete" -> space.deleteById(id);
      default -> space.jobs().redrive(id);
    };
  }

  private static Object query(Command c, Space space) throws Exception {
    var name = c.text("name");
    return switch (c.text("op")) {
      case "read" ->
          c.has("waitMs") ? space.read(c.template(), c.time("waitMs")) : space.read(c.template());
      case "take" ->
          c.has("waitMs") ? space.take(c.template(), c.time("waitMs")) : space.take(c.template());
      case "takeIfExists" -> space.takeIfExists(c.template());
      case "readPage" -> {
        var page = space.readPage(c.template(), c.limit(), c.text("cursor"));
        yield object("tuples", page.tuples(), "cursor", page.cursor());
      }
      case "definitions" -> space.definitions().stream().map(Driver::describe).toList();
      case "delete" ->
          c.has("tag") ? space.delete(c.get("tag"), c.get("key")) : space.delete(c.template());
      case "update" -> {
        var options = UpdateOptions.defaults();
        var values = Map.of(c.text("field"), c.get("value"));
        yield space.update(
            c.template(), values, c.has("keepLease") ? options.keepLease() : options);
      }
      case "increment" -> {
        var field = c.text("field");
        long delta = c.number("delta");
        if (c.has("wait")) yield space.incrementOrWait(c.template(), field, delta);
        yield c.has("waitMs")
            ? space.incrementOrWait(c.template(), field, delta, c.time("waitMs"))
            : space.increment(c.template(), field, delta);
      }
      case "cancel" -> space.cancel(c.template(), c.text("reason"));
      case "jobs.redrive" -> space.jobs().redrive(c.template());
      case "jobs.history" ->
          space.jobs().history(c.template(), 10_000).stream()
              .map(job -> object("tuple", job.tuple(), "outcome", job.outcome()))
              .toList();
      case "transact" -> space.transactAndGet(c.time("waitMs", FOREVER), transaction(c));
      case "schedules.set" ->
          c.has("cron")
              ? space.schedules().set(name, c.text("cron"), ZoneOffset.UTC, c.tuple())
              : space.schedules().set(name, c.time("everyMs"), c.tuple());
      case "schedules.list" -> space.schedules().list().stream().map(each -> each.name()).toList();
      case "schedules.delete" -> space.schedules().delete(name);
      case "readers.create" -> {
        var names = ((List<?>) c.get("kinds")).stream().map(kind -> kind.toString().toUpperCase());
        var kinds = names.map(Event.Kind::valueOf).toArray(Event.Kind[]::new);
        yield space.readers().create(name, c.template(), kinds);
      }
      case "readers.list" -> space.readers().list().stream().map(each -> each.name()).toList();
      case "readers.delete" -> space.readers().delete(name);
      case "claim" -> {
        var wait = c.time("waitMs", FOREVER);
        var found =
            c.has("claimTimeoutMs")
                ? space.claim(c.template(), wait, c.time("claimTimeoutMs"))
                : space.claim(c.template(), wait);
        yield found.map(claim -> keep(c, claim).tuple());
      }
      default -> read(c, space);
    };
  }

  private static Object read(Command c, Reads reads) {
    return switch (c.text("op").replace("tx.", "")) {
      case "get" -> reads.get(c.get("tag"), c.get("key"));
      case "getMany" -> reads.getMany(c.get("tag"), (List<?>) c.get("keys"));
      case "readIfExists" -> reads.readIfExists(c.template());
      case "readMany" ->
          c.has("limit") ? reads.readMany(c.template(), c.limit()) : reads.readMany(c.template());
      case "count" -> reads.count(c.template());
      case "sum" -> reads.sum(c.template(), c.text("field"));
      case "min" -> reads.min(c.template(), c.text("field"));
      case "max" -> reads.max(c.template(), c.text("field"));
      default -> throw new UnsupportedOperationException(c.text("op"));
    };
  }

  private static Definition definition(List<?> tags, Command c) {
    var result = Definition.of(tags.toArray());
    if (c.has("key")) {
      var fields = c.get("key") instanceof List<?> list ? list : List.of(c.get("key"));
      result = result.key(fields.stream().map(Object::toString).toArray(String[]::new));
    }
    if (c.has("unique")) result = result.unique();
    if (c.has("ordered")) result = result.ordered();
    if (c.has("fair")) result = result.fair();
    if (c.has("overtake")) result = result.overtake((Boolean) c.get("overtake"));
    if (c.has("priority")) result = result.priority(c.text("priority"));
    if (c.has("version")) result = result.version((int) c.number("version"));
    Command weights = c.part("weights"), running = c.part("concurrency"), rate = c.part("rate");
    for (var key : weights.fields.keySet())
      result = result.weight((String) key, (int) weights.number((String) key));
    if (running.has("total")) result = result.concurrency((int) running.number("total"));
    if (running.has("perKey")) result = result.concurrencyPerKey((int) running.number("perKey"));
    if (rate.has("total")) result = result.rate(rate.text("total"));
    if (rate.has("perKey")) result = result.ratePerKey(rate.text("perKey"));
    return result;
  }

  private static JsonObject describe(dev.tuplet.v1.Definition definition) {
    var tags = definition.getTagsList().stream().map(tag -> tag.getStringValue()).toList();
    return object("tags", tags, "version", definition.getVersion());
  }

  private static Function<Transaction, Object> transaction(Command c) {
    return tx -> {
      try {
        return run(c, "transaction", List.of(), null, tx);
      } catch (RuntimeException unchecked) {
        throw unchecked;
      } catch (Exception checked) {
        throw new IllegalStateException(checked);
      }
    };
  }

  private static Object inTransaction(Command c, Transaction tx) {
    switch (c.text("op")) {
      case "tx.write" -> tx.write(c.write());
      case "tx.writeMany" -> tx.writeMany(toTuples(c.get("tuples")));
      case "tx.put" -> tx.put(c.write());
      case "tx.delete" -> tx.delete(c.get("tag"), c.get("key"));
      case "tx.update" -> tx.update(c.template(), c.text("field"), c.get("value"));
      case "tx.cancel" -> {
        return tx.cancel(c.template(), c.text("reason"));
      }
      case "tx.increment" -> {
        if (c.has("wait")) tx.incrementOrWait(c.template(), c.text("field"), c.number("delta"));
        else tx.increment(c.template(), c.text("field"), c.number("delta"));
      }
      case "tx.complete" -> tx.complete((Claim<?>) objects.get(c.number("claim")));
      case "tx.retry" -> tx.retry();
      case "tx.read" -> {
        return tx.read(c.template());
      }
      case "tx.take" -> {
        return tx.take(c.template());
      }
      case "tx.takeIfExists" -> {
        return tx.takeIfExists(c.template());
      }
      case "tx.takeMany" -> {
        int min = c.has("min") ? (int) c.number("min") : 0;
        if (c.has("limit")) return tx.takeMany(c.template(), min, c.limit());
        return min > 0 ? tx.takeAtLeast(c.template(), min) : tx.takeMany(c.template());
      }
      default -> {
        return read(c, tx);
      }
    }
    return null;
  }

  private static Object onClaim(Command c, Object target) throws Exception {
    @SuppressWarnings("unchecked")
    var claim = (Claim<Tuple>) target;
    var name = c.text("name");
    switch (c.text("op")) {
      case "claim.complete" -> {
        if (!c.has("results")) return complete(c, claim);
        claim.complete(toTuples(c.get("results")));
      }
      case "claim.idempotencyKey" -> {
        return claim.idempotencyKey();
      }
      case "claim.fail" -> claim.fail(failure(c, c.text("reason")));
      case "claim.release" -> claim.release();
      case "claim.extend" -> claim.extend(c.time("ms"));
      case "claim.sleep" -> {
        if (c.has("until")) claim.sleepUntil(name, Instant.ofEpochMilli(c.number("until")));
        else claim.sleep(name, c.time("ms"));
      }
      case "claim.snooze" -> claim.snooze(c.time("ms"));
      case "claim.transact" -> {
        return claim.transact(name, Object.class, transaction(c));
      }
      case "claim.step" -> {
        return claim.step(name, Object.class, key -> run(c, "step", List.of(claim), key));
      }
      case "claim.waitFor" -> {
        if (c.has("until")) {
          var until = Instant.ofEpochMilli(c.number("until"));
          return claim.waitUntil(name, c.template(), 1, until).stream().findFirst();
        }
        return claim.waitFor(name, c.template(), 1, c.time("waitMs")).stream().findFirst();
      }
      default -> throw new UnsupportedOperationException(c.text("op"));
    }
    return null;
  }

  /** In Java, the function either returns tuples to write, or a value for its caller. */
  private static Object complete(Command c, Claim<Tuple> claim) {
    var value = new AtomicReference<Object>();
    claim.complete(
        tx -> {
          value.set(transaction(c).apply(tx));
          return value.get() instanceof List ? toTuples(value.getAndSet(null)) : null;
        });
    return value.get();
  }

  private static Worker worker(Command c, Space space) {
    Handler<Tuple> handler = claim -> toTuples(run(c, "handler", List.of(claim), null));
    Handler<Tuple> onDead =
        c.has("onDead") ? claim -> toTuples(run(c, "dead", List.of(claim), null)) : null;
    if (!c.has("batch")) return space.worker(c.template(), options(c), handler, onDead);
    return space.batchWorker(c.template(), options(c), batch -> runBatch(c, batch), onDead);
  }

  private static WorkerOptions options(Command c) {
    var options = WorkerOptions.defaults();
    if (c.has("concurrency")) options = options.concurrency((int) c.number("concurrency"));
    if (c.has("claimTimeoutMs")) options = options.claimTimeout(c.time("claimTimeoutMs"));
    if (c.has("maxErrors")) options = options.maxErrors((int) c.number("maxErrors"));
    if (c.has("maxCrashes")) options = options.maxCrashes((int) c.number("maxCrashes"));
    if (c.has("deadlineMs")) options = options.deadline(c.time("deadlineMs"));
    if (c.has("batch")) options = options.batch((int) c.number("batch"));
    if (c.has("batchWaitMs")) options = options.batchWait(c.time("batchWaitMs"));
    if (c.has("offlineTimeoutMs")) options = options.offlineTimeout(c.time("offlineTimeoutMs"));
    if (c.get("stepChanges") instanceof Map<?, ?> changes) {
      var renamed = ((Map<?, ?>) changes.get("renamed")).entrySet().iterator().next();
      options =
          options.stepChanges(
              StepChanges.none().renamed((String) renamed.getKey(), (String) renamed.getValue()));
    }
    return options.onFailure(
        (error, claim) -> print("event", "failure", "of", c.get("id"), "message", "" + error));
  }

  private static void runBatch(Command c, Batch<Tuple> batch) throws Exception {
    if (!(run(c, "handler", batch.claims(), null) instanceof List<?> outcomes)) return;
    for (int at = 0; at < batch.claims().size(); at++) {
      var claim = batch.claims().get(at);
      if (outcomes.get(at) instanceof String message) batch.fail(claim, new Exception(message));
      else batch.complete(claim, toTuples(outcomes.get(at)));
    }
  }

  private static Object run(Command of, String event, List<Claim<Tuple>> claims, String key)
      throws Exception {
    return run(of, event, claims, key, claims.get(0));
  }

  /** Executes the commands of a run, by default on {@code own}, and returns its value. */
  private static Object run(
      Command of, String event, List<Claim<Tuple>> claims, String key, Object own)
      throws Exception {
    long run = lastRun.incrementAndGet();
    runs.put(run, new LinkedBlockingQueue<>());
    var jobs =
        claims.stream()
            .map(
                job ->
                    object("tuple", job.tuple(), "errors", job.errors(), "crashes", job.crashes()))
            .toList();
    var why = claims.stream().findFirst().flatMap(Claim::ending).map(Claim.Ending::reason);
    print("event", event, "of", of.get("id"), "run", run, "jobs", jobs, "key", key, "reason", why);
    while (true) {
      var c = next(run);
      if (c.text("op").equals("return")) return c.get("value");
      if (!c.text("op").equals("throw")) answer(c, own);
      else if (c.has("retry") || c.has("retryInMs")) throw failure(c, c.text("message"));
      else throw new Exception(c.text("message"));
    }
  }

  private static Command next(long run) {
    while (true) {
      try {
        return runs.get(run).take();
      } catch (InterruptedException interrupt) {
        print("event", "interrupted", "run", run);
      }
    }
  }

  private static Failure failure(Command c, String reason) {
    var failure = new Failure(reason);
    if (c.has("retryInMs")) failure.retryIn(c.time("retryInMs"));
    return c.has("retry") ? failure.noRetry() : failure;
  }

  private static <V> V keep(Command c, V object) {
    objects.put(c.number("id"), object);
    return object;
  }

  private static Tuple toTuple(Object fields) {
    return fields instanceof List<?> list ? Tuple.of(list.toArray()) : null;
  }

  private static List<Tuple> toTuples(Object tuples) {
    return tuples == null ? List.of() : ((List<?>) tuples).stream().map(Driver::toTuple).toList();
  }

  private static Template<Tuple> toTemplate(Object fields) {
    return Template.of(((List<?>) fields).stream().map(Driver::toMatcher).toArray());
  }

  private static Object toMatcher(Object field) {
    if (field instanceof String text && text.startsWith(">="))
      return Match.atLeast(Long.parseLong(text.substring(2)));
    return Map.<Object, Object>of("?", Match.any(), "...", Match.rest()).getOrDefault(field, field);
  }

  private static void print(Object... entries) {
    System.out.writeBytes((object(entries) + "\n").getBytes(StandardCharsets.UTF_8));
  }

  private static JsonObject object(Object... entries) {
    var object = new JsonObject();
    for (int at = 0; at < entries.length; at += 2)
      object.add((String) entries[at], JSON.toJsonTree(plain(entries[at + 1])));
    return object;
  }

  private static Object plain(Object value) {
    if (value instanceof Optional<?> optional) return plain(optional.orElse(null));
    if (value instanceof Tuple tuple) return plain(tuple.fields());
    if (value instanceof List<?> list) return list.stream().map(Driver::plain).toList();
    if (value instanceof Map<?, ?> map) {
      var object = new JsonObject();
      map.forEach((key, field) -> object.add((String) key, JSON.toJsonTree(plain(field))));
      return object;
    }
    if (value instanceof Enum<?> constant) return constant.name().toLowerCase(Locale.ROOT);
    boolean isJson =
        value instanceof Number || value instanceof Boolean || value instanceof JsonObject;
    return value == null || isJson ? value : value.toString();
  }
}
