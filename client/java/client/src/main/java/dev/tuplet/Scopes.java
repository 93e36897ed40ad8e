package dev.tuplet;

import java.lang.System.Logger.Level;
import java.util.ArrayList;
import java.util.List;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;

/**
 * Knows whether this thread runs a transaction or a handler, and rejects the calls that it must not
 * make. Other threads inherit nothing, because a pool also uses them for unrelated work.
 */
final class Scopes {
  /** The spaces whose transactions run their functions in this thread. */
  static final ThreadLocal<List<Space>> TRANSACTIONS = ThreadLocal.withInitial(ArrayList::new);

  /** The steps of the job whose handler runs in this thread, or null. */
  static final ThreadLocal<Steps> HANDLER = new ThreadLocal<>();

  /** The claims whose step or transaction runs its function in this thread. */
  static final ScopedValue<List<? extends Claim<?>>> STEP = ScopedValue.newInstance();

  private static final Set<String> WARNED = ConcurrentHashMap.newKeySet();

  /** Spring's record of the transaction of a thread. Null if the program does not use it. */
  private static final Class<?> SPRING_TRANSACTIONS = springTransactions();

  private Scopes() {}

  /** In a transaction, a call of its space would be repeated with each run, and not protected. */
  static void checkSpaceCall(Space space) {
    for (var open : TRANSACTIONS.get()) {
      var text = "the space was called inside a transaction, but the call is not a part of it";
      var fix = "Use `tx`, or move the call out of the function.";
      if (open.sender == space.sender && open.name().equals(space.name()))
        throw TupletException.invalid(text, fix);
      // A repeated read of another space does no harm, and tests provoke a conflict this way.
      warnOnce(text + ". " + fix);
    }
    var steps = HANDLER.get();
    if (steps != null && steps.borrowed.isEmpty()) steps.checkNotSuspended();
  }

  /** A step or an end of a claim would take effect even if the run is discarded. */
  static void checkOutsideTransaction() {
    if (TRANSACTIONS.get().isEmpty()) return;
    throw TupletException.invalid(
        "a claim was called inside a transaction, but the call is not a part of it",
        "Call it before or after the transaction.");
  }

  /** A future that has timed out, was cancelled or has lost a race drops its result in silence. */
  static void checkOutsideSupplier() {
    var future = CompletableFuture.class.getName();
    var caller =
        StackWalker.getInstance()
            .walk(
                frames ->
                    frames
                        .map(StackWalker.StackFrame::getClassName)
                        .filter(name -> name.startsWith(future))
                        .findFirst());
    if (!caller.orElse("").endsWith("$AsyncSupply")) return;
    throw new IllegalStateException(
        "a take cannot wait inside CompletableFuture.supplyAsync, because the future would lose the"
            + " tuple if it times out or is cancelled; call take(template, wait) directly, combine"
            + " templates with or, or use a worker");
  }

  /** A wait or an exception would roll back what a step has done, but the step stays stored. */
  static void checkOutsideDatabaseTransaction(String step) {
    if (!askSpring("isActualTransactionActive") || askSpring("isCurrentTransactionReadOnly"))
      return;
    throw new Failure.Misuse(
        "step \""
            + step
            + "\" cannot run inside a database transaction, which could roll back its"
            + " work after the step is stored; move @Transactional or the TransactionTemplate"
            + " from the handler to the code that the step calls");
  }

  private static boolean askSpring(String question) {
    try {
      return SPRING_TRANSACTIONS != null
          && (boolean) SPRING_TRANSACTIONS.getMethod(question).invoke(null);
    } catch (ReflectiveOperationException error) {
      throw new IllegalStateException("cannot ask Spring for its transaction", error);
    }
  }

  private static Class<?> springTransactions() {
    try {
      return Class.forName(
          "org.springframework.transaction.support.TransactionSynchronizationManager");
    } catch (ClassNotFoundException absent) {
      return null;
    }
  }

  /** Logs a warning that would otherwise repeat for each job. */
  static void warnOnce(String warning) {
    if (WARNED.add(warning)) Sender.LOG.log(Level.WARNING, warning);
  }
}
