package dev.tuplet;

import dev.tuplet.v1.Bound;
import dev.tuplet.v1.Kind;
import dev.tuplet.v1.Matcher;
import dev.tuplet.v1.Pattern;
import dev.tuplet.v1.Range;
import dev.tuplet.v1.Value;
import java.math.BigDecimal;
import java.nio.IntBuffer;
import java.nio.charset.StandardCharsets;
import java.util.List;
import java.util.stream.IntStream;

/** Matches tuples as the servers do, for those that a view or an event already has. */
final class Matching {
  private Matching() {}

  static boolean matches(Pattern pattern, List<Value> values) {
    int count = pattern.getMatchersCount();
    boolean hasLength = pattern.getRest() ? values.size() >= count : values.size() == count;
    return (hasLength || pattern.getPad())
        && IntStream.range(0, count)
            .allMatch(
                at ->
                    matches(
                        pattern.getMatchers(at),
                        at < values.size() ? values.get(at) : Values.encode(null)));
  }

  /** The value is null if a record lacks it. */
  private static boolean matches(Matcher matcher, Value value) {
    if (value == null) return false;
    var entries = value.getRecordValue().getEntriesMap();
    return switch (matcher.getKindCase()) {
      case ANY -> true;
      case FORMAL -> hasKind(value, matcher.getFormal());
      case ACTUAL -> key(matcher.getActual()).equals(key(value));
      case RANGE -> contains(matcher.getRange(), value);
      case PREFIX ->
          matcher.getPrefix().hasStringPrefix()
              ? value.hasStringValue()
                  && value.getStringValue().startsWith(matcher.getPrefix().getStringPrefix())
              : value.hasBytesValue()
                  && value.getBytesValue().startsWith(matcher.getPrefix().getBytesPrefix());
      case ANY_OF -> keys(matcher.getAnyOf().getValuesList()).contains(key(value));
      case NEGATION -> !matches(matcher.getNegation(), value);
      case LIST ->
          value.hasListValue() && matches(matcher.getList(), value.getListValue().getValuesList());
      case RECORD ->
          value.hasRecordValue()
              && matcher.getRecord().getEntriesMap().entrySet().stream()
                  .allMatch(each -> matches(each.getValue(), entries.get(each.getKey())));
      case LIST_OF ->
          value.hasListValue()
              && value.getListValue().getValuesList().stream()
                  .allMatch(each -> matches(matcher.getListOf(), each));
      case CONTAINS ->
          value.hasListValue()
              && matcher.getContains().getMatchersList().stream()
                  .allMatch(each -> matchesSome(each, value.getListValue().getValuesList()));
      case KIND_NOT_SET -> false;
    };
  }

  private static boolean matchesSome(Matcher matcher, List<Value> elements) {
    return elements.stream().anyMatch(each -> matches(matcher, each));
  }

  private static boolean hasKind(Value value, Kind kind) {
    if (kind == Kind.KIND_NUMBER) return value.hasIntValue() || value.hasFloatValue();
    return kind.name().equals("KIND_" + value.getKindCase().name().replace("_VALUE", ""));
  }

  private static boolean contains(Range range, Value value) {
    return (range.getFamily() == Kind.KIND_UNSPECIFIED || hasKind(value, range.getFamily()))
        && !Double.isNaN(value.getFloatValue())
        && (!range.hasLower() || isWithin(range.getLower(), 1, key(value)))
        && (!range.hasUpper() || isWithin(range.getUpper(), -1, key(value)));
  }

  @SuppressWarnings("unchecked")
  private static boolean isWithin(Bound bound, int side, Object key) {
    var limit = key(bound.getValue());
    return key.getClass() == limit.getClass()
        && side * ((Comparable<Object>) key).compareTo(limit) >= (bound.getExclusive() ? 1 : 0);
  }

  /**
   * Keys are equal and ordered as their values are on the servers. Each family has its own class.
   */
  private static Object key(Value value) {
    return switch (value.getKindCase()) {
      case INT_VALUE -> new BigDecimal(value.getIntValue());
      case FLOAT_VALUE -> key(value.getFloatValue());
      case STRING_VALUE -> IntBuffer.wrap(value.getStringValue().codePoints().toArray());
      case BYTES_VALUE -> value.getBytesValue().toString(StandardCharsets.ISO_8859_1);
      case TIMESTAMP_VALUE -> Values.instant(value.getTimestampValue());
      case LIST_VALUE -> keys(value.getListValue().getValuesList());
      case RECORD_VALUE ->
          Values.entries(value.getRecordValue().getEntriesMap(), each -> key((Value) each));
      default -> value;
    };
  }

  private static Object key(double number) {
    // No finite double is as large as this.
    if (Double.isInfinite(number)) return new BigDecimal(number > 0 ? "1e400" : "-1e400");
    return Double.isNaN(number) ? number : new BigDecimal(number);
  }

  static List<Object> keys(List<Value> values) {
    return values.stream().map(Matching::key).toList();
  }
}
