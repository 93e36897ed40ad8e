package dev.tuplet;

import dev.tuplet.v1.Value;
import java.time.Instant;
import java.util.List;

/**
 * The waiters for one shared thing. Components that do not apply are null.
 *
 * @param template that of its waiters, without minimums and maximums
 * @param waiting the number of waiters
 * @param since when the longest wait began
 * @param waiters the first 10, in the order in which they will be served
 * @param blockedSince if overtaking is forbidden: since when the first waiter blocks the others
 * @param supply the number of free matches
 * @param isSupplyTruncated whether there may be more
 * @param example one of them, such as the record
 * @param nearest if no tuple matches: the most similar one with the same tag
 * @param differingFields the positions at which that one differs
 */
public record WaitQueue(
    dev.tuplet.v1.Template template,
    long waiting,
    Instant since,
    List<Waiter> waiters,
    Instant blockedSince,
    long supply,
    boolean isSupplyTruncated,
    Tuple example,
    Tuple nearest,
    List<Integer> differingFields) {

  /**
   * A job or a call in a wait queue.
   *
   * @param id the id of the job, or 0 for a call
   * @param tuple the job, or only its tag if it is large
   * @param step the name of its {@code waitFor}, or empty
   * @param template what it needs, or null if it waits for a change of what it has read
   * @param count how many matches it needs at once
   * @param takes whether it takes them, or else reads or increments a record
   * @param amount what its increment adds, or 0
   * @param priority that of the job
   * @param since when its wait began
   * @param due when the wait of the job ends, because of its timeout or its deadline
   * @param isWoken whether it was told to run again, but has not come yet
   */
  public record Waiter(
      long id,
      Tuple tuple,
      String step,
      dev.tuplet.v1.Template template,
      int count,
      boolean takes,
      double amount,
      double priority,
      Instant since,
      Instant due,
      boolean isWoken) {}

  /** Some queues of a space, and whether others are left out. */
  public record Listing(List<WaitQueue> queues, boolean isTruncated) {}

  /** A waiting job, how many waiters come before it, and its queue unless it waits for a change. */
  public record Place(Waiter job, long ahead, WaitQueue queue) {}

  static WaitQueue decode(dev.tuplet.v1.WaitQueue queue) {
    return new WaitQueue(
        queue.getTemplate(),
        queue.getWaiting(),
        Values.instant(queue.getSince()),
        queue.getWaitersList().stream().map(WaitQueue::decode).toList(),
        queue.hasBlockedSince() ? Values.instant(queue.getBlockedSince()) : null,
        queue.getSupply(),
        queue.getSupplyTruncated(),
        decode(queue.getExample()),
        decode(queue.getNearest()),
        queue.getDifferingFieldsList());
  }

  static Waiter decode(dev.tuplet.v1.Waiter waiter) {
    return new Waiter(
        waiter.getJobId(),
        decode(waiter.getJob()),
        waiter.getStep(),
        waiter.hasTemplate() ? waiter.getTemplate() : null,
        waiter.getCount(),
        waiter.getTakes(),
        decode(waiter.getAmount()),
        decode(waiter.getPriority()),
        Values.instant(waiter.getSince()),
        waiter.hasDue() ? Values.instant(waiter.getDue()) : null,
        waiter.getWoken());
  }

  private static Tuple decode(dev.tuplet.v1.Tuple tuple) {
    return tuple.getFieldsCount() == 0 ? null : new Tuple(Values.decode(tuple.getFieldsList()));
  }

  private static double decode(Value number) {
    return number.hasFloatValue() ? number.getFloatValue() : number.getIntValue();
  }
}
