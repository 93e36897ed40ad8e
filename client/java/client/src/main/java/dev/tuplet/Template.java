package dev.tuplet;

import dev.tuplet.v1.Pattern;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.function.Function;
import java.util.stream.Stream;

/**
 * Describes the tuples that a call looks for, and the type in which it returns them.
 *
 * <pre>{@code
 * Template<Order> order = Template.of(Order.class).where("id", 17);
 * Template<Tuple> same = Template.of("order", 17, String.class);
 * }</pre>
 *
 * <p>Templates are immutable.
 *
 * @param <T> the type of the tuples
 */
public final class Template<T extends Record> {
  private final Class<?> type;
  private final Function<dev.tuplet.v1.Tuple, T> decoder;
  private final List<List<Object>> alternatives;
  final dev.tuplet.v1.Template encoded;

  private Template(Class<T> type, List<List<Object>> alternatives) {
    this(type, tuple -> Values.decodeTuple(tuple, type), alternatives);
  }

  private Template(
      Class<?> type, Function<dev.tuplet.v1.Tuple, T> decoder, List<List<Object>> alternatives) {
    this.type = type;
    this.decoder = decoder;
    this.alternatives = alternatives;
    List<Pattern> patterns = alternatives.stream().map(Match::pattern).toList();
    encoded = dev.tuplet.v1.Template.newBuilder().addAllAlternatives(patterns).build();
  }

  /** Matches all tuples of a record: those with its {@link Tag} and its number of components. */
  public static <T extends Record> Template<T> of(Class<T> type) {
    if (type == Tuple.class) return new Template<>(type, List.of(List.of(Match.rest())));
    var fields = new ArrayList<Object>(List.of(Values.tag(type)));
    // All other components can be null.
    for (var accessor : Values.ACCESSORS.get(type))
      fields.add(accessor.getReturnType().isPrimitive() ? accessor.getReturnType() : Match.any());
    return new Template<>(type, List.of(fields));
  }

  /**
   * Matches tuples field by field. A value matches an equal value, a class such as {@code
   * String.class} all values of this type, and a {@link Match} what it describes. {@code
   * Double.class} also matches ints. Null matches only null.
   */
  public static Template<Tuple> of(Object... fields) {
    return new Template<>(Tuple.class, List.of(Arrays.asList(fields.clone())));
  }

  /**
   * Returns a copy in which a component of the record must have this value, or fit this {@link
   * Match}.
   */
  public Template<T> where(String component, Object value) {
    if (type == Tuple.class)
      throw new IllegalArgumentException("a Tuple has no names; pass the value to Template.of");
    var accessors = Values.ACCESSORS.get(type);
    var names = accessors.stream().map(accessor -> accessor.getName()).toList();
    int at = names.indexOf(component);
    if (at < 0)
      throw new IllegalArgumentException(
          type.getSimpleName() + " has no component " + component + "; use one of " + names);
    // A value of the wrong type would never match, nor would the double 0.1 match the float 0.1.
    if (!(value instanceof Match))
      value =
          Values.convert(
              Values.decode(Values.encode(value)), accessors.get(at).getGenericReturnType());
    var changed = new ArrayList<List<Object>>();
    for (var fields : alternatives) {
      changed.add(new ArrayList<>(fields));
      changed.get(changed.size() - 1).set(at + 1, value);
    }
    return new Template<>(type, decoder, changed);
  }

  /**
   * Returns a template that also matches the tuples of another one. It can have up to 8
   * alternatives.
   */
  public Template<T> or(Template<T> other) {
    return new Template<>(
        type, decoder, Stream.concat(alternatives.stream(), other.alternatives.stream()).toList());
  }

  @Override
  public boolean equals(Object other) {
    return other instanceof Template<?> template
        && type == template.type
        && encoded.equals(template.encoded);
  }

  @Override
  public int hashCode() {
    return encoded.hashCode();
  }

  @Override
  public String toString() {
    Function<Object, ?> show = field -> field instanceof Class<?> c ? c.getSimpleName() : field;
    var texts = alternatives.stream().map(fields -> fields.stream().map(show).toList().toString());
    return String.join(" or ", texts.toList());
  }

  boolean matches(dev.tuplet.v1.Tuple tuple) {
    return encoded.getAlternativesList().stream()
        .anyMatch(pattern -> Matching.matches(pattern, tuple.getFieldsList()));
  }

  T decode(dev.tuplet.v1.Tuple tuple) {
    return decoder.apply(tuple);
  }

  <U extends Record> Template<U> decodedBy(Function<dev.tuplet.v1.Tuple, U> decoder) {
    return new Template<>(type, decoder, alternatives);
  }
}
