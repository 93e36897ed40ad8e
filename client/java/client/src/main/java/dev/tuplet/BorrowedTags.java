package dev.tuplet;

import com.google.protobuf.MessageOrBuilder;
import dev.tuplet.v1.AggregateRequestOrBuilder;
import dev.tuplet.v1.Change;
import dev.tuplet.v1.ChangeJobsRequestOrBuilder;
import dev.tuplet.v1.CommitRequestOrBuilder;
import dev.tuplet.v1.CountRequestOrBuilder;
import dev.tuplet.v1.GetRequestOrBuilder;
import dev.tuplet.v1.Increment;
import dev.tuplet.v1.ReadRequestOrBuilder;
import dev.tuplet.v1.TakeRequestOrBuilder;
import dev.tuplet.v1.Value;
import dev.tuplet.v1.WatchClaimRequestOrBuilder;
import dev.tuplet.v1.WriteRequestOrBuilder;
import java.util.List;
import java.util.stream.Stream;

/**
 * Lets a handler give back what it has borrowed when its job begins to wait (semantics 5.35). Each
 * run repeats its changes outside steps, so its {@code finally} blocks must undo them each time.
 * What a step holds is not theirs to give back.
 */
final class BorrowedTags {
  /** Stands for a change whose tag is unknown, which a waiting job can never make. */
  private static final Value UNKNOWN = Value.getDefaultInstance();

  private BorrowedTags() {}

  /** Notes the tags that a handler changes. Once its job waits, throws for all others. */
  static void check(Space space, MessageOrBuilder request) {
    var steps = Scopes.HANDLER.get();
    if (steps == null || Scopes.STEP.isBound()) return;
    for (var tag : tagsOf(request).toList()) {
      var borrowed = List.of(space.name(), tag);
      if (!steps.borrowed.contains(borrowed)) steps.checkNotSuspended();
      if (tag != UNKNOWN) steps.borrowed.add(borrowed);
    }
  }

  private static Stream<Value> tagsOf(MessageOrBuilder request) {
    return switch (request) {
      case WriteRequestOrBuilder write ->
          write.getItemsList().stream().flatMap(item -> tagOf(item.getTuple()));
      // A claim is given back through its own methods, which always work.
      case TakeRequestOrBuilder take ->
          take.hasClaimOptions() ? Stream.of(UNKNOWN) : tagsOf(take.getTemplate());
      case ReadRequestOrBuilder read ->
          read.getForTake() ? tagsOf(read.getTemplate()) : Stream.empty();
      case ChangeJobsRequestOrBuilder change -> tagsOf(change.getTemplate());
      case CommitRequestOrBuilder commit -> tagsOf(commit.getTransaction());
      case dev.tuplet.v1.TransactionOrBuilder all ->
          all.getChangesList().stream().flatMap(BorrowedTags::tagsOf);
      case Change change ->
          switch (change.getKindCase()) {
            case WRITE -> tagOf(change.getWrite().getTuple());
            case PUT -> tagOf(change.getPut().getTuple());
            case DELETE -> Stream.of(change.getDelete().getTag());
            case INCREMENT -> Stream.of(counterOf(change.getIncrement()));
            case UPDATE -> tagsOf(change.getUpdate().getTemplate());
            // Its read was checked.
            case TAKE -> Stream.empty();
            default -> Stream.of(UNKNOWN);
          };
      case dev.tuplet.v1.Template template ->
          template.getAlternativesList().stream()
              .map(
                  each -> each.getMatchersCount() == 0 ? UNKNOWN : each.getMatchers(0).getActual());
      case GetRequestOrBuilder _,
          CountRequestOrBuilder _,
          AggregateRequestOrBuilder _,
          WatchClaimRequestOrBuilder _ ->
          Stream.empty();
      default -> Stream.of(UNKNOWN);
    };
  }

  /** One tag often has many counters, and a step can hold some of them. */
  private static Value counterOf(Increment increment) {
    var name = Value.newBuilder();
    increment.getTemplate().getAlternatives(0).getMatchersList().stream()
        .limit(Math.min(2, increment.getFieldIndex()))
        .forEach(matcher -> name.getListValueBuilder().addValues(matcher.getActual()));
    return name.build();
  }

  private static Stream<Value> tagOf(dev.tuplet.v1.Tuple tuple) {
    return tuple.getFieldsList().stream().limit(1);
  }
}
