package dev.tuplet;

import java.util.Arrays;
import java.util.List;

/**
 * A tuple without a class of its own: {@code Tuple.of("order", 17, "book")}.
 *
 * @param fields the values as they are stored: null, Boolean, Long, Double, String, byte[],
 *     Instant, List or Map. The first is the tag
 */
public record Tuple(List<Object> fields) {
  /** Copies the values, and converts them to the types in which they are stored. */
  public Tuple {
    FieldTypes.checkDeclared(fields, Object.class);
    fields = Values.decode(Values.encodeAll(fields));
  }

  /** Returns a tuple with these fields. */
  public static Tuple of(Object... fields) {
    return new Tuple(Arrays.asList(fields));
  }

  /** Returns the number of fields. */
  public int size() {
    return fields.size();
  }

  /** Returns a field. The tag has the position 0. */
  public Object get(int position) {
    return fields.get(position);
  }

  /** Returns a field that is an int. */
  public long getLong(int position) {
    return Values.convert(get(position), long.class);
  }

  /** Returns a field that is an int or a float. */
  public double getDouble(int position) {
    return Values.convert(get(position), double.class);
  }

  /** Returns a field that is a string. */
  public String getString(int position) {
    return Values.convert(get(position), String.class);
  }

  /** Returns this tuple as a record. Throws IllegalArgumentException if it does not fit. */
  public <T extends Record> T as(Class<T> type) {
    return Values.decodeTuple(Values.encodeTuple(this), type);
  }

  @Override
  public boolean equals(Object other) {
    return other instanceof Tuple tuple
        && Values.encodeAll(fields).equals(Values.encodeAll(tuple.fields));
  }

  @Override
  public int hashCode() {
    return Values.encodeAll(fields).hashCode();
  }

  @Override
  public String toString() {
    return fields.toString();
  }
}
