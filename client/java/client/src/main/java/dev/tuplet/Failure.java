package dev.tuplet;

import dev.tuplet.v1.ClaimFailure;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.concurrent.CompletionException;
import java.util.concurrent.ExecutionException;

/**
 * Throw this in a handler to control how its tuple is retried.
 *
 * <p>Other exceptions have the same effect as {@code new Failure(text)}: the tuple is delayed by 1
 * s after the first failure, and twice as long after each subsequent one, up to 5 minutes. After 10
 * errors it is dead: workers no longer get it.
 */
public final class Failure extends RuntimeException {
  private static final long serialVersionUID = 1;

  /** A mistake in a handler's code. Its job is dead at once, because a retry would not help. */
  static final class Misuse extends IllegalStateException {
    private static final long serialVersionUID = 1;

    Misuse(String text) {
      super(text);
    }
  }

  /** The servers keep no more of a reason. */
  private static final int REASON_CHARACTERS_MAX = 500;

  private Duration retryIn;
  private boolean isFinal;

  /** Creates a failure with a message for operators. */
  public Failure(String reason) {
    super(reason);
  }

  /** Creates a failure whose cause appears in the worker's log. */
  public Failure(String reason, Throwable cause) {
    super(reason, cause);
  }

  /** Sets the pause before the next attempt, and returns this failure. */
  public Failure retryIn(Duration pause) {
    if (pause.isNegative())
      throw new IllegalArgumentException("pause must not be negative, got " + pause);
    retryIn = pause;
    return this;
  }

  /** Makes the tuple dead at once, because a retry would not help. Returns this failure. */
  public Failure noRetry() {
    isFinal = true;
    return this;
  }

  boolean isPause() {
    return retryIn != null && !isFinal;
  }

  /** If results are invalid, a retry would only repeat the work. */
  static RuntimeException ifUnstorable(Throwable error) {
    if (error instanceof TupletException own && !own.code().equals("INVALID_ARGUMENT")) return own;
    return new Failure("the results can never be stored: " + error.getMessage(), error).noRetry();
  }

  /** Removes the wrappers of futures. */
  static Throwable unwrap(Throwable error) {
    boolean isWrapper = error instanceof CompletionException || error instanceof ExecutionException;
    return isWrapper && error.getCause() != null ? unwrap(error.getCause()) : error;
  }

  static ClaimFailure encode(Throwable thrown) {
    var error = unwrap(thrown);
    var failure = error instanceof Failure own ? own : new Failure(error.toString());
    var text = String.valueOf(failure.getMessage());
    var start = text.substring(0, Math.min(text.length(), REASON_CHARACTERS_MAX));
    // Replaces halves of surrogate pairs, which cannot be stored.
    var reason = new String(start.getBytes(StandardCharsets.UTF_8), StandardCharsets.UTF_8);
    var encoded =
        ClaimFailure.newBuilder()
            .setReason(reason)
            .setFinal(failure.isFinal || error instanceof Misuse)
            // This worker's onDead would not know the job's steps either.
            .setSkipsEnd(TupletException.has(error, "STEP_CHANGED"));
    if (failure.retryIn != null) encoded.setRetryIn(Values.duration(failure.retryIn));
    return encoded.build();
  }
}
