package dev.tuplet;

import com.google.protobuf.ByteString;
import dev.tuplet.v1.Any;
import dev.tuplet.v1.AnyOf;
import dev.tuplet.v1.Bound;
import dev.tuplet.v1.Contains;
import dev.tuplet.v1.Kind;
import dev.tuplet.v1.Matcher;
import dev.tuplet.v1.Pattern;
import dev.tuplet.v1.Prefix;
import dev.tuplet.v1.Range;
import dev.tuplet.v1.RecordPattern;
import java.lang.invoke.MethodType;
import java.math.BigDecimal;
import java.time.Instant;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.stream.IntStream;

/**
 * A condition for one field of a {@link Template}. The bounds of a range are numbers, strings, byte
 * arrays or instants. Other arguments can be values, classes or conditions, as in a template.
 */
public final class Match {
  private static final Match ANY =
      new Match(Matcher.newBuilder().setAny(Any.getDefaultInstance()), "any");
  private static final Match REST = new Match(Matcher.newBuilder(), "...");

  /** Like {@link #rest}, and the fields that a shorter tuple lacks count as null. */
  static final Match PAD = new Match(Matcher.newBuilder(), "...");

  /** The plain types. A component of a record can also have their supertypes. */
  static final Map<Class<?>, Kind> KINDS =
      Map.ofEntries(
          Map.entry(Boolean.class, Kind.KIND_BOOL),
          Map.entry(Long.class, Kind.KIND_INT),
          Map.entry(Integer.class, Kind.KIND_INT),
          Map.entry(Short.class, Kind.KIND_INT),
          Map.entry(Byte.class, Kind.KIND_INT),
          // JavaScript stores 20.0 as an int.
          Map.entry(Double.class, Kind.KIND_NUMBER),
          Map.entry(Number.class, Kind.KIND_NUMBER),
          Map.entry(Float.class, Kind.KIND_NUMBER),
          Map.entry(String.class, Kind.KIND_STRING),
          Map.entry(byte[].class, Kind.KIND_BYTES),
          Map.entry(Instant.class, Kind.KIND_TIMESTAMP),
          Map.entry(List.class, Kind.KIND_LIST),
          Map.entry(Map.class, Kind.KIND_RECORD));

  /** A decimal matches the texts of its value with up to this many places. */
  private static final int SCALE_MAX = 20;

  final Matcher matcher;
  private final String text;

  Match(Matcher.Builder matcher, String text) {
    this.matcher = matcher.build();
    this.text = text;
  }

  /** Matches every value. */
  public static Match any() {
    return ANY;
  }

  /** At the end of a template or list, matches any number of additional fields. */
  public static Match rest() {
    return REST;
  }

  /** Matches values from {@code min} to {@code max}, both included. */
  public static Match between(Object min, Object max) {
    return range(
        Range.newBuilder().setLower(bound(min, false)).setUpper(bound(max, false)),
        min + ".." + max);
  }

  /** Matches this value and greater ones. */
  public static Match atLeast(Object min) {
    return range(Range.newBuilder().setLower(bound(min, false)), ">=" + min);
  }

  /** Matches this value and smaller ones. */
  public static Match atMost(Object max) {
    return range(Range.newBuilder().setUpper(bound(max, false)), "<=" + max);
  }

  /** Matches greater values. */
  public static Match greaterThan(Object value) {
    return range(Range.newBuilder().setLower(bound(value, true)), ">" + value);
  }

  /** Matches smaller values. */
  public static Match lessThan(Object value) {
    return range(Range.newBuilder().setUpper(bound(value, true)), "<" + value);
  }

  /** Matches strings that begin with this one. */
  public static Match prefix(String prefix) {
    return new Match(
        Matcher.newBuilder().setPrefix(Prefix.newBuilder().setStringPrefix(prefix)), prefix + "*");
  }

  /** Matches byte arrays that begin with this one. */
  public static Match prefix(byte[] prefix) {
    var encoded = Prefix.newBuilder().setBytesPrefix(ByteString.copyFrom(prefix));
    return new Match(Matcher.newBuilder().setPrefix(encoded), Arrays.toString(prefix) + "*");
  }

  /** Matches any of these values, up to 256. */
  public static Match oneOf(Object... values) {
    var encoded = AnyOf.newBuilder();
    for (var value : values)
      if (value instanceof BigDecimal decimal)
        encoded.addAllValues(Values.encodeAll(textsOf(decimal)));
      else encoded.addValues(Values.encode(FieldTypes.checkedKey(value)));
    return new Match(Matcher.newBuilder().setAnyOf(encoded), "one of " + Arrays.toString(values));
  }

  /** Matches the values that the argument does not match. */
  public static Match not(Object field) {
    return new Match(Matcher.newBuilder().setNegation(encode(field)), "not " + field);
  }

  /** Matches lists, element by element. */
  public static Match list(Object... elements) {
    return new Match(
        Matcher.newBuilder().setList(pattern(Arrays.asList(elements))), Arrays.toString(elements));
  }

  /** Matches lists of any length in which every element matches. */
  public static Match listOf(Object element) {
    return new Match(Matcher.newBuilder().setListOf(encode(element)), "list of " + element);
  }

  /**
   * Matches lists that have a matching element for each argument. To pass the elements of a
   * collection, use {@code toArray()}.
   */
  public static Match contains(Object... elements) {
    var encoded = Contains.newBuilder();
    for (var element : elements) encoded.addMatchers(encode(element));
    return new Match(
        Matcher.newBuilder().setContains(encoded), "contains " + Arrays.toString(elements));
  }

  /** Matches maps and nested records that have at least these keys, each with a matching value. */
  public static Match record(Map<String, ?> entries) {
    var encoded = RecordPattern.newBuilder().putAllEntries(Values.entries(entries, Match::encode));
    return new Match(Matcher.newBuilder().setRecord(encoded), entries.toString());
  }

  @Override
  public String toString() {
    return text;
  }

  static Pattern pattern(List<?> fields) {
    var last = fields.isEmpty() ? null : fields.get(fields.size() - 1);
    boolean rest = last == REST || last == PAD;
    var pattern = Pattern.newBuilder().setRest(rest).setPad(last == PAD);
    for (var field : fields.subList(0, fields.size() - (rest ? 1 : 0)))
      pattern.addMatchers(encode(field));
    return pattern.build();
  }

  static Matcher encode(Object field) {
    if (field == REST)
      throw new IllegalArgumentException(
          "Match.rest() must be the last field; use Match.any() for a single one");
    if (field instanceof Match match) return match.matcher;
    if (field == Object.class) return ANY.matcher;
    if (FieldTypes.hasDecimal(field, true)) return byValue(field).matcher;
    if (!(field instanceof Class<?> type))
      return Matcher.newBuilder().setActual(Values.encode(field)).build();
    var kind = KINDS.get(MethodType.methodType(type).wrap().returnType());
    if (kind != null) return Matcher.newBuilder().setFormal(kind).build();
    throw new IllegalArgumentException(
        "a template cannot contain "
            + type
            + "; use Boolean, Long, Double, String, byte[], Instant, List, Map or Object. The class"
            + " of a whole tuple must be a record, which in Kotlin needs @JvmRecord");
  }

  /** Matches a value that contains decimals, for which 1.0 equals 1.00. */
  private static Match byValue(Object value) {
    return switch (value) {
      case Optional<?> optional -> byValue(optional.get());
      case List<?> list -> list(list.toArray());
      case Map<?, ?> map -> record(Values.entries(map, each -> each));
      case Record record -> record(Values.components(record));
      default -> oneOf(value);
    };
  }

  private static List<String> textsOf(BigDecimal decimal) {
    int shortest = decimal.stripTrailingZeros().scale();
    return IntStream.concat(
            IntStream.of(shortest, decimal.scale()),
            IntStream.rangeClosed(Math.max(shortest, -SCALE_MAX), SCALE_MAX))
        .mapToObj(scale -> decimal.setScale(scale).toString())
        .distinct()
        .toList();
  }

  private static Match range(Range.Builder range, String text) {
    return new Match(Matcher.newBuilder().setRange(range), text);
  }

  private static Bound.Builder bound(Object value, boolean exclusive) {
    if (value instanceof BigDecimal || value instanceof Enum)
      throw new IllegalArgumentException(
          "a %s is stored as a string, so %s cannot be a bound; store a long, such as cents"
              .formatted(value instanceof Enum ? "constant" : "BigDecimal", value));
    return Bound.newBuilder().setValue(Values.encode(value)).setExclusive(exclusive);
  }
}
