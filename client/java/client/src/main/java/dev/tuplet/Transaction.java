package dev.tuplet;

import com.google.protobuf.ByteString;
import dev.tuplet.v1.ClaimOptions;
import dev.tuplet.v1.ReadRequest;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Comparator;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.function.Function;
import java.util.function.Supplier;
import java.util.function.UnaryOperator;

/**
 * The tuples of {@link Space#transact}, each named by its template. They stay as they are unless
 * you change them here. All changes are stored together when your function has returned.
 */
public final class Transaction {
  /**
   * All transactions, also those in TypeScript, claim in this order, so that they do not wait for
   * each other.
   */
  private static final Comparator<Template<?>> LOCKING_ORDER =
      Comparator.comparing(
          template -> ReadRequest.newBuilder().setTemplate(template.encoded).build().toByteString(),
          ByteString.unsignedLexicographicalComparator());

  private final Changes changes;
  private final Map<dev.tuplet.v1.Template, Changes.Held> tuples = new HashMap<>();
  private final List<Record> written = new ArrayList<>();
  private volatile boolean hasEnded;

  private Transaction(Changes changes) {
    this.changes = changes;
  }

  static <V> V run(
      Space space,
      List<? extends Template<?>> templates,
      Duration wait,
      Function<Transaction, V> change) {
    if (templates.isEmpty() || templates.size() > 100)
      throw new IllegalArgumentException(
          "a transaction needs 1 to 100 templates, got " + templates.size());
    if (templates.stream().map(template -> template.encoded).distinct().count() < templates.size())
      throw new IllegalArgumentException(
          "each tuple of a transaction needs its own template, got " + templates);

    var sorted = templates.stream().sorted(LOCKING_ORDER).toList();
    long endNanos = System.nanoTime() + wait.toNanos();
    Template<?> first = sorted.get(0);
    // The crashes of transactions must not make a tuple dead.
    var options = ClaimOptions.newBuilder().setErrorsMax(WorkerOptions.NO_LIMIT);
    var take = new Take<>(space, first, wait);
    var found = Sender.unchecked(() -> take.claim(options));
    try (var claim = found.orElseThrow(() -> Changes.unavailable(space, first))) {
      var changes = claim.changes;
      var transaction = new Transaction(changes);
      changes.own.content = claim.stored.getTuple();
      transaction.tuples.put(first.encoded, changes.own);
      for (var template : sorted.subList(1, sorted.size())) {
        var held = changes.join(template, Sender.until(endNanos));
        transaction.tuples.put(
            template.encoded, held.orElseThrow(() -> changes.unavailable(template)));
      }
      V result;
      try {
        result = change.apply(transaction);
      } finally {
        transaction.hasEnded = true;
      }
      claim.complete(transaction.written);
      return result;
    }
  }

  /** Returns a tuple, with the changes of this transaction. */
  public <T extends Record> T get(Template<T> template) {
    return guarded(() -> changes.get(held(template), template));
  }

  /** Changes a tuple, and returns it as it was. It keeps its id, its age and its lease. */
  public <T extends Record> T update(Template<T> template, UnaryOperator<T> change) {
    return guarded(() -> changes.update(held(template), template, change));
  }

  /** Removes a tuple, and returns it. */
  public <T extends Record> T remove(Template<T> template) {
    return guarded(() -> changes.remove(held(template), template));
  }

  /** Adds a new tuple, or a {@link Write}. There can be 10,000 new and changed tuples. */
  public void write(Record tuple) {
    guarded(() -> written.add(Write.of(tuple)));
  }

  private <V> V guarded(Supplier<V> call) {
    if (hasEnded)
      throw new IllegalStateException("the transaction has ended; use it only inside its function");
    return changes.run(call);
  }

  private Changes.Held held(Template<?> template) {
    var held = tuples.get(template.encoded);
    if (held == null)
      throw new IllegalArgumentException("pass " + template + " to transact before you use it");
    return held;
  }
}
