package dev.tuplet;

import dev.tuplet.v1.Rate;
import java.lang.reflect.Type;
import java.time.Duration;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import java.util.function.BiConsumer;
import java.util.function.Consumer;
import java.util.regex.Pattern;

/**
 * The fields, the key, the order and the limits of a tag, for {@link Space#define}. Options can be
 * combined.
 *
 * <pre>{@code
 * Definition.of(User.class).key("id").unique();
 * Definition.of("webhook").key("1").ordered().ratePerKey("5/s");
 * }</pre>
 *
 * <p>Fields are named as in {@link Template#orderBy}. Definitions are immutable.
 */
public final class Definition {
  private static final Pattern RATE = Pattern.compile("([1-9]\\d{0,8})/(.{1,20})");
  private static final Pattern PERIOD = Pattern.compile("(\\d+(?:\\.\\d+)?)(ms|s|m|h|d)");
  private static final Map<String, Integer> UNITS_MS =
      Map.of("ms", 1, "s", 1_000, "m", 60_000, "h", 3_600_000, "d", 86_400_000);

  /** The servers accept no duration above 100 years. */
  private static final long PERIOD_MS_MAX = 3_155_760_000_000L;

  private final List<Object> tags;
  final dev.tuplet.v1.Definition encoded;

  private Definition(List<Object> tags, dev.tuplet.v1.Definition encoded) {
    this.tags = tags;
    this.encoded = encoded;
  }

  /**
   * Returns a definition without options. Each tag is the class of a record, or a first field. A
   * single record also names the fields, which the server then checks: only an Optional or an
   * Object can be null. Several tags share one order and one limit. Their space must not be spread.
   */
  public static Definition of(Object... tags) {
    var encoded = dev.tuplet.v1.Definition.newBuilder();
    for (var tag : tags) encoded.addTags(Values.encodeTag(tag));
    if (tags.length == 1 && tags[0] instanceof Class<?> type)
      for (var accessor : Values.ACCESSORS.get(type)) encoded.addFields(Values.field(accessor));
    return new Definition(Arrays.asList(tags.clone()), encoded.build());
  }

  /** Sets the key: up to 8 fields that group the tuples. */
  public Definition key(String... fields) {
    var paths = Arrays.stream(fields).map(field -> path(field, FieldTypes::checkKey)).toList();
    return with(copy -> copy.clearKeyFields().addAllKeyFields(paths));
  }

  /** At most one tuple has each key. {@code put}, {@code get} and {@code delete} need this. */
  public Definition unique() {
    return with(copy -> copy.setUnique(true));
  }

  /** The jobs of a key run one at a time, the oldest first. */
  public Definition ordered() {
    return with(copy -> copy.setOrdered(true));
  }

  /** The next job comes from the key with the fewest running jobs. */
  public Definition fair() {
    return with(copy -> copy.setFair(true));
  }

  /**
   * False keeps the tag in one partition. By default, a busy or large tag splits between its keys.
   */
  public Definition split(boolean split) {
    return with(copy -> copy.setForbidsSplit(!split));
  }

  /**
   * False lets no waiter pass an earlier one that asks for more than there is, so large requests
   * cannot starve. It implies {@code split(false)}. By default, a request that does not fit is
   * passed.
   */
  public Definition overtake(boolean overtake) {
    return with(copy -> copy.setForbidsOvertaking(!overtake));
  }

  /** With {@link #fair}: weights a key, named by its first field, from 1 to 1,000. Default: 1. */
  public Definition weight(String key, int weight) {
    return with(copy -> copy.addWeightsBuilder().setKey(key).setWeight(weight));
  }

  /** Sets the field with a job's priority. Higher numbers run first. */
  public Definition priority(String field) {
    return with(copy -> copy.setPriorityField(path(field, FieldTypes::checkNumber)));
  }

  /** Sets how many jobs can run at the same time, across all workers. */
  public Definition concurrency(int total) {
    return with(copy -> copy.getConcurrencyBuilder().setTotal(positive("concurrency", total)));
  }

  /** Like {@link #concurrency}, for each key. */
  public Definition concurrencyPerKey(int count) {
    return with(copy -> copy.getConcurrencyBuilder().setPerKey(positive("concurrency", count)));
  }

  /** Sets how many jobs can start within any period, such as {@code 5/s} or {@code 1/250ms}. */
  public Definition rate(String total) {
    return with(copy -> copy.getRateBuilder().setTotal(parseRate(total)));
  }

  /** Like {@link #rate}, for each key. */
  public Definition ratePerKey(String rate) {
    return with(copy -> copy.getRateBuilder().setPerKey(parseRate(rate)));
  }

  /** Only a higher version replaces a definition. Default: 1. */
  public Definition version(int version) {
    return with(copy -> copy.setVersion(positive("version", version)));
  }

  private Definition with(Consumer<dev.tuplet.v1.Definition.Builder> change) {
    var copy = encoded.toBuilder();
    change.accept(copy);
    return new Definition(tags, copy.build());
  }

  /** The record of each tag, or Tuple. */
  List<Class<?>> types() {
    return tags.stream()
        .<Class<?>>map(tag -> tag instanceof Class<?> type ? type : Tuple.class)
        .toList();
  }

  private String path(String field, BiConsumer<String, Type> check) {
    for (var type : types()) check.accept(field, FieldTypes.at(type, Template.path(type, field)));
    var paths = types().stream().map(type -> Template.path(type, field)).distinct().toList();
    if (paths.size() == 1) return paths.get(0);
    throw new IllegalArgumentException(field + " must have the same position in each of " + tags);
  }

  /** Accepts the same strings as {@code parseRate} in proto/src/time.ts. */
  private static Rate parseRate(String text) {
    var rate = RATE.matcher(text);
    long periodMs = rate.matches() ? parsePeriodMs(rate.group(2)) : 0;
    if (periodMs < 1 || periodMs > PERIOD_MS_MAX)
      throw new IllegalArgumentException(
          "rate must be a number of jobs and a period in ms, s, m, h or d,"
              + " such as \"5/s\" or \"100/10m\", got \"%s\"".formatted(text));
    var period = Values.duration(Duration.ofMillis(periodMs));
    return Rate.newBuilder().setCount(Integer.parseInt(rate.group(1))).setPeriod(period).build();
  }

  /** Returns 0 for an invalid period. */
  private static long parsePeriodMs(String text) {
    var period = PERIOD.matcher(Character.isLetter(text.charAt(0)) ? "1" + text : text);
    if (!period.matches()) return 0;
    return Math.round(Double.parseDouble(period.group(1)) * UNITS_MS.get(period.group(2)));
  }

  /** To the server, 0 means that the option is not set. */
  private static int positive(String name, int count) {
    if (count > 0) return count;
    throw new IllegalArgumentException(name + " must be at least 1, got " + count);
  }
}
