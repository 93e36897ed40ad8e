package dev.tuplet;

/** The states of a tuple. Reads and counts can filter by them. */
public enum State {
  /** Any client can take it, when the order and the limits of its tag allow that. */
  READY,
  /** A client has taken it, but has not acknowledged it yet. */
  HANDED,
  /** A worker or a client holds a claim on it. */
  CLAIMED,
  /** It was written with a delay, sleeps, or pauses before its next attempt. */
  DELAYED,
  /** Its job waits for tuples, in {@code waitFor} or in a transaction. */
  WAITING,
  /** It has failed too often. Workers no longer get it. */
  DEAD
}
