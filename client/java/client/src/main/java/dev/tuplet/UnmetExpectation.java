package dev.tuplet;

import java.util.List;

/** The expectation of a statement does not hold, so {@link Space#atomic} has changed nothing. */
public final class UnmetExpectation extends RuntimeException {
  private static final long serialVersionUID = 1;

  private final transient Statement statement;
  private final transient List<AtomicResult.SelectedTuple> tuples;

  UnmetExpectation(Statement statement, int position, List<AtomicResult.SelectedTuple> tuples) {
    super("nothing has changed, because statement " + position + " has an unmet expectation");
    this.statement = statement;
    this.tuples = tuples;
  }

  /** Returns the statement. */
  public Statement statement() {
    return statement;
  }

  /** Returns what the statement has selected instead, if it asks for {@link Statement#fields}. */
  public List<AtomicResult.SelectedTuple> tuples() {
    return tuples;
  }
}
