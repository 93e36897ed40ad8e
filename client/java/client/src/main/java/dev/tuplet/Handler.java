package dev.tuplet;

import java.util.List;

/**
 * The function of a worker.
 *
 * @param <T> the type of its tuples
 */
@FunctionalInterface
public interface Handler<T extends Record> {
  /**
   * Does the work on one tuple. It can run twice for a tuple, but its results are written once. If
   * the claim is lost, its thread is interrupted. After a cancel, a running step finishes first.
   *
   * @return up to 10,000 tuples, written atomically with the removal of the claimed one. Null or an
   *     empty list after {@link Claim#complete(java.util.function.Consumer)}
   * @throws Exception to retry the tuple later: see {@link Failure}
   */
  List<? extends Record> handle(Claim<T> claim) throws Exception;
}
