package dev.tuplet;

/** The states of a tuple. Reads and counts can filter by them. */
public enum State {
  /** Any client can take it, when the order and the limits of its tag allow that. */
  READY,
  /** A client has taken it, but has not acknowledged it yet. */
  HANDED,
  /** A worker or a client holds a claim on it. */
  CLAIMED,
  /** It was written with a delay, or waits for its next attempt. */
  DELAYED,
  /** It has failed too often. Workers no longer get it. */
  DEAD
}
