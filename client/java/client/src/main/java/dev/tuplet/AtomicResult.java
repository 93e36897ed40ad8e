package dev.tuplet;

import dev.tuplet.v1.AtomicResponse;
import java.time.Duration;
import java.util.List;
import java.util.function.ToIntFunction;

/** What the statements of {@link Space#atomic} have selected. Name each by the same object. */
public final class AtomicResult {
  /**
   * A tuple after its change.
   *
   * @param tuple its first {@link Statement#fields}. {@link Tuple#as} converts a whole one
   * @param revision for {@link Statement#expect}
   * @param lease the rest of its lease. Null: it never expires
   * @param isClaimed whether a worker or a transaction has it
   */
  public record SelectedTuple(Tuple tuple, long revision, Duration lease, boolean isClaimed) {}

  private final ToIntFunction<Statement> positions;
  private final AtomicResponse answer;

  /** Throws unless the call has taken effect, and its answer is complete. */
  AtomicResult(
      List<Statement> statements, ToIntFunction<Statement> positions, AtomicResponse answer) {
    this.positions = positions;
    this.answer = answer;
    boolean isComplete = answer.getTuplesList().stream().allMatch(each -> each.hasTuple());
    if (answer.getUnmet()) {
      int last = answer.getCountsCount() - 1;
      var statement = statements.get(last);
      throw new UnmetExpectation(statement, last, isComplete ? tuples(statement) : List.of());
    }
    var text = "the call has taken effect, but the server has since dropped its tuples";
    if (!isComplete) throw new TupletException("OUTCOME_UNKNOWN", text);
  }

  /** Returns how many tuples a statement has selected, counted or put. 0 if it was skipped. */
  public long count(Statement statement) {
    return answer.getCounts(positions.applyAsInt(statement));
  }

  /** Returns the tuples of a read, or of another statement with {@link Statement#fields}. */
  public List<SelectedTuple> tuples(Statement statement) {
    int position = positions.applyAsInt(statement);
    var own = answer.getTuplesList().stream().filter(each -> each.getStatement() == position);
    return own.map(AtomicResult::decode).toList();
  }

  /** Returns the revision of all tuples that the call has put or updated. */
  public long revision() {
    return answer.getRevision();
  }

  /** Returns the server's time in µs since 1970. No later {@link Computed#TIMESTAMP} is lower. */
  public long timestampUs() {
    return answer.getTimestampUs();
  }

  private static SelectedTuple decode(dev.tuplet.v1.SelectedTuple each) {
    var tuple = Values.decodeTuple(each.getTuple(), Tuple.class);
    var lease = each.getLeaseMs() == 0 ? null : Duration.ofMillis(each.getLeaseMs());
    return new SelectedTuple(tuple, each.getRevision(), lease, each.getClaimed());
  }
}
