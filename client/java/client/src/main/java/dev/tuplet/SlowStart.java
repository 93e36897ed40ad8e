package dev.tuplet;

import java.util.Map;
import java.util.WeakHashMap;
import java.util.function.BiConsumer;

/**
 * Paces the requests that follow a broken stream, and finds one that breaks every stream. A proxy
 * can limit the bytes of a whole stream. If each new stream repeated all open requests at once, it
 * would break again before the first answer.
 */
final class SlowStart<R> {
  /** A paced stream waits for answers after this size. As in TCP, each round trip doubles it. */
  static final int FIRST_BYTES = 16_384;

  /** Pacing ends after this, so that a partition without a leader does not block the others. */
  static final long PACED_NANOS = 2_000_000_000L;

  /** A request fails after it has broken this many streams. Fewer could be a coincidence. */
  private static final int BREAKS_MAX = 5;

  /** If a stream outlives a request by this time, that request has not broken it. */
  private static final long SUSPECTED_NANOS = 30_000_000_000L;

  /** Whether the previous stream ended with more than 16 KiB unanswered. */
  boolean isPaced;

  /** How many streams each request has broken since its last answer. */
  private final Map<R, Integer> breaks = new WeakHashMap<>();

  private long sentBytes;
  private long answeredBytes;
  private long firstSentNanos;

  /** An open request that is far larger than all that this stream had carried before, or null. */
  private R suspect;

  private int suspectBytes;

  /** Returns whether a request can be sent now. If so, counts it as sent. */
  boolean admit(R request, int bytes) {
    if (sentBytes == 0) firstSentNanos = System.nanoTime();
    if (isPaced) {
      if (System.nanoTime() - firstSentNanos >= PACED_NANOS) isPaced = false;
      else if (sentBytes >= FIRST_BYTES + 2 * answeredBytes) return false;
      else if (bytes > Math.max(FIRST_BYTES, 4 * sentBytes)) {
        suspect = request;
        suspectBytes = bytes;
      }
    }
    sentBytes += bytes;
    return true;
  }

  void answered(R request, int bytes) {
    breaks.remove(request);
    answeredBytes += bytes;
    if (request == suspect) suspect = null;
  }

  long unansweredBytes() {
    return sentBytes - answeredBytes;
  }

  /** The other side has ended the stream. Gives up a request that must not be sent again. */
  void blame(TupletException error, BiConsumer<R, TupletException> giveUp) {
    if (suspect == null || !TupletException.has(error, "CONNECTION_LOST")) return;
    if (System.nanoTime() - firstSentNanos >= SUSPECTED_NANOS) breaks.remove(suspect);
    else if (breaks.merge(suspect, 1, Integer::sum) >= BREAKS_MAX) {
      var text = "a request of %d bytes broke %d streams (%s)";
      text = text.formatted(suspectBytes, BREAKS_MAX, error.text);
      giveUp.accept(suspect, new TupletException("REQUEST_UNDELIVERABLE", text));
    }
  }

  /** Returns the state for the stream that replaces this one. */
  SlowStart<R> next() {
    var next = new SlowStart<R>();
    next.isPaced = unansweredBytes() > FIRST_BYTES;
    next.breaks.putAll(breaks);
    return next;
  }
}
