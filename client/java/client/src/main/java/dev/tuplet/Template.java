package dev.tuplet;

import dev.tuplet.v1.Order;
import dev.tuplet.v1.Pattern;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Objects;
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
  /** The record whose components name the fields, or Tuple. */
  final Class<?> type;

  /** The record that the decoder creates. It differs for the events of a named reader. */
  final Class<?> named;

  private final Function<dev.tuplet.v1.Tuple, T> decoder;
  private final List<List<Object>> alternatives;
  final dev.tuplet.v1.Template encoded;

  /** Null: the oldest tuple comes first. */
  final Order order;

  private Template(Class<T> type, List<List<Object>> alternatives) {
    this(type, type, tuple -> Values.decodeTuple(tuple, type), alternatives, null);
  }

  private Template(
      Class<?> type,
      Class<?> named,
      Function<dev.tuplet.v1.Tuple, T> decoder,
      List<List<Object>> alternatives,
      Order order) {
    this.type = type;
    this.named = named;
    this.decoder = decoder;
    this.alternatives = alternatives;
    this.order = order;
    List<Pattern> patterns = alternatives.stream().map(Match::pattern).toList();
    encoded = dev.tuplet.v1.Template.newBuilder().addAllAlternatives(patterns).build();
  }

  /**
   * Matches all tuples of a record: those with its {@link Tag} and its components. A tuple can have
   * additional fields at the end, or lack trailing Optional ones.
   */
  public static <T extends Record> Template<T> of(Class<T> type) {
    if (type == Tuple.class) return new Template<>(type, List.of(List.of(Match.rest())));
    var fields = new ArrayList<Object>(List.of(Values.tag(type)));
    // All other components can be null.
    for (var accessor : Values.ACCESSORS.get(type))
      fields.add(accessor.getReturnType().isPrimitive() ? accessor.getReturnType() : Match.any());
    fields.add(
        Values.ACCESSORS.get(type).stream().anyMatch(Values::isOptional)
            ? Match.PAD
            : Match.rest());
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
    int at = index(type, component);
    // A value of the wrong type would never match, nor would the double 0.1 match the float 0.1.
    if (value instanceof Match match)
      FieldTypes.checkRanges(component, match.matcher, FieldTypes.at(type, at + 1));
    else value = fitted(at + 1, value);
    var changed = new ArrayList<List<Object>>();
    for (var fields : alternatives) {
      changed.add(new ArrayList<>(fields));
      changed.get(changed.size() - 1).set(at + 1, value);
    }
    return new Template<>(type, named, decoder, changed, order);
  }

  /**
   * Returns a template that also matches the tuples of another one. It can have up to 8
   * alternatives.
   */
  public Template<T> or(Template<T> other) {
    var both = Stream.concat(alternatives.stream(), other.alternatives.stream());
    return new Template<>(type, named, decoder, both.toList(), order);
  }

  /**
   * Returns a copy that makes reads, takes and claims find the lowest value of a field first. Among
   * equal values, the oldest tuple comes first.
   *
   * @param field a component such as {@code score}, a position such as {@code 2}, or a path into a
   *     nested record or map, such as {@code address.city}
   */
  public Template<T> orderBy(String field) {
    FieldTypes.checkSortable(field, FieldTypes.at(type, path(field)));
    var ascending = Order.newBuilder().setField(path(field));
    return new Template<>(type, named, decoder, alternatives, ascending.build());
  }

  /** After {@link #orderBy}: returns a copy that finds the highest value first. */
  public Template<T> descending() {
    if (order == null) throw new IllegalArgumentException("descending needs orderBy");
    return new Template<>(
        type, named, decoder, alternatives, order.toBuilder().setDescending(true).build());
  }

  @Override
  public boolean equals(Object other) {
    return other instanceof Template<?> template
        && type == template.type
        && encoded.equals(template.encoded)
        && Objects.equals(order, template.order);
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

  <U extends Record> Template<U> decodedBy(
      Class<?> named, Function<dev.tuplet.v1.Tuple, U> decoder) {
    return new Template<>(type, named, decoder, alternatives, order);
  }

  /** The message for a call that chooses among matches, but cannot sort them. */
  dev.tuplet.v1.Template unsorted() {
    if (order == null) return encoded;
    throw new IllegalArgumentException("only reads, takes and claims can use orderBy");
  }

  /** Converts a value to the type of the component at a position, if there is one. */
  Object fitted(int position, Object value) {
    var component = FieldTypes.at(type, position);
    FieldTypes.checkDeclared(value, component);
    return Values.convert(Values.decode(Values.encode(value)), component);
  }

  String path(String field) {
    return path(type, field);
  }

  /** Replaces the component at the start of a field's path with its position. */
  static String path(Class<?> type, String field) {
    var first = field.split("\\.", 2)[0];
    if (first.matches("\\d+")) return field;
    return (index(type, first) + 1) + field.substring(first.length());
  }

  private static int index(Class<?> type, String component) {
    if (type == Tuple.class)
      throw new IllegalArgumentException("a Tuple has no names; use the position of the field");
    var names = Values.ACCESSORS.get(type).stream().map(accessor -> accessor.getName()).toList();
    if (names.contains(component)) return names.indexOf(component);
    throw new IllegalArgumentException(
        type.getSimpleName() + " has no component " + component + "; use one of " + names);
  }
}
