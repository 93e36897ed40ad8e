package dev.tuplet;

import dev.tuplet.v1.NewTuple;
import dev.tuplet.v1.Put;
import java.time.Duration;
import java.time.temporal.ChronoUnit;
import java.util.Objects;
import java.util.function.Function;

/**
 * A tuple with a lease or a delay: {@code Write.of(order).delay(Duration.ofMinutes(5))}. Use it in
 * place of the tuple, in a write, in a put, or as the result of a handler.
 *
 * @param tuple the tuple
 * @param lease the tuple expires after this time. Null: never, but a put without a delay keeps the
 *     old lease. To remove that, pass {@link #FOREVER}
 * @param delay the tuple can be taken only after this time. Null: no delay
 * @param maxDelay only for {@link Space#put} with a delay: the job starts at most this long after
 *     the first put that it has not seen. Null: each put begins a new delay
 */
public record Write(Record tuple, Duration lease, Duration delay, Duration maxDelay) {
  /** A lease that never ends. */
  public static final Duration FOREVER = ChronoUnit.FOREVER.getDuration();

  /** Checks that there is a tuple. */
  public Write {
    Objects.requireNonNull(tuple, "expected a tuple, got null");
  }

  /** Returns a write with no lease or delay. */
  public static Write of(Record tuple) {
    return tuple instanceof Write write ? write : new Write(tuple, null, null, null);
  }

  /** Returns a copy with this lease. */
  public Write lease(Duration lease) {
    return new Write(tuple, lease, delay, maxDelay);
  }

  /** Returns a copy with this delay. */
  public Write delay(Duration delay) {
    return new Write(tuple, lease, delay, maxDelay);
  }

  /** Returns a copy with this limit for debouncing. */
  public Write maxDelay(Duration maxDelay) {
    return new Write(tuple, lease, delay, maxDelay);
  }

  NewTuple encode(Function<Record, dev.tuplet.v1.Tuple> encoder) {
    if (maxDelay != null) throw new IllegalArgumentException("only put can use maxDelay");
    var item = NewTuple.newBuilder().setTuple(encoder.apply(tuple));
    if (lease != null && !lease.equals(FOREVER)) item.setLease(Values.duration(lease));
    if (delay != null && !delay.isZero()) item.setDelay(Values.duration(delay));
    return item.build();
  }

  Put encodePut(Function<Record, dev.tuplet.v1.Tuple> encoder) {
    var put = Put.newBuilder().setTuple(encoder.apply(tuple));
    if (FOREVER.equals(lease)) put.setRemoveLease(true);
    else if (lease != null) put.setLease(Values.duration(lease));
    if (delay != null) put.setDelay(Values.duration(delay));
    if (maxDelay != null) put.setDelayMax(Values.duration(maxDelay));
    return put.build();
  }
}
