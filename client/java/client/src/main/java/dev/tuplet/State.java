package dev.tuplet;

/** The states of a tuple, by which reads and counts can select. */
public enum State {
  /** Any client can take it, when the order and the limits of its tag allow that. */
  READY,
  /** A client has taken it, and has not confirmed that yet. */
  HANDED,
  /** A worker or a transaction has it. */
  CLAIMED,
  /** It was written with a delay, or waits for its next attempt. */
  DELAYED,
  /** It has failed too often. Workers no longer get it. */
  DEAD
}
