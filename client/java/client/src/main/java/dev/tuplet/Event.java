package dev.tuplet;

import dev.tuplet.v1.EventKind;
import java.time.Instant;

/**
 * What happened to a tuple: see {@link Space#notify(Template, Subscription.From,
 * java.util.function.Consumer, Kind...)}.
 *
 * @param <T> the type of the tuple
 * @param kind what happened
 * @param tuple the tuple. Null if it was replaced by one that does not match, and for {@code
 *     SYNCED} and {@code RESTARTED}
 * @param old for {@code REPLACED}, the old tuple if it matches. Otherwise null
 * @param id the id of the tuple, which stays the same if it is replaced
 * @param reason for {@code FAILED} and {@code DEAD}, why the job failed
 * @param outcome for {@code CANCELLED}: {@code CANCELLED}, or {@code FAILED} if the job has failed
 *     or was late. Otherwise null
 * @param at when it happened, by the servers' clock
 * @param position continues with the next event: see {@link Subscription#position()}. Null for the
 *     events of a named reader
 */
public record Event<T extends Record>(
    Kind kind,
    T tuple,
    T old,
    long id,
    String reason,
    Jobs.Outcome outcome,
    Instant at,
    String position) {
  /** The kinds of events. */
  public enum Kind {
    /** The tuple was written. */
    WRITTEN,
    /** The tuple was taken. */
    TAKEN,
    /** The tuple was put back after a take or a claim. */
    RETURNED,
    /** The tuple has new content. */
    REPLACED,
    /** The tuple's lease expired. */
    EXPIRED,
    /** The job has ended early, and was removed: see {@link Event#outcome}. */
    CANCELLED,
    /** The tuple was deleted. */
    DELETED,
    /** The tuple was claimed. */
    CLAIMED,
    /** The tuple's claim was completed, which removed it. */
    COMPLETED,
    /** The tuple's claim has failed. */
    FAILED,
    /** The tuple's claim has failed, and the tuple is dead. */
    DEAD,
    /** The tuple is ready after a delay or a wait. */
    READY,
    /** With {@link Subscription.From#ALL}: the tuple was already there, in any state. */
    PRESENT,
    /** With {@link Subscription.From#ALL}: all present tuples were sent, and only events follow. */
    SYNCED,
    /**
     * With {@link Subscription.From#ALL}: the servers no longer have the next events, so they
     * resend all tuples. Tuples not resent before {@link #SYNCED} are gone.
     */
    RESTARTED
  }

  /** Returns the tuple. Throws {@code FIELD_MISMATCH} if it does not fit its record. */
  @Override
  public T tuple() {
    return Misfit.use(tuple);
  }

  /** Returns the old tuple. Throws {@code FIELD_MISMATCH} if it does not fit its record. */
  @Override
  public T old() {
    return Misfit.use(old);
  }

  static EventKind encode(Kind kind) {
    return kind == Kind.SYNCED || kind == Kind.RESTARTED
        ? EventKind.EVENT_KIND_PRESENT
        : EventKind.valueOf("EVENT_KIND_" + kind);
  }

  static <T extends Record> Event<T> of(
      Template<T> template, Kind kind, dev.tuplet.v1.Event event, String position) {
    var tuple = event.getStored().getTuple();
    return new Event<>(
        kind,
        event.hasStored() && template.matches(tuple) ? Misfit.decode(template, tuple) : null,
        event.hasOld() && template.matches(event.getOld())
            ? Misfit.decode(template, event.getOld())
            : null,
        event.getStored().getTupleId(),
        event.getReason(),
        Jobs.Outcome.decode(event.getOutcome()),
        event.hasAt() ? Values.instant(event.getAt()) : Instant.now(),
        position);
  }
}
