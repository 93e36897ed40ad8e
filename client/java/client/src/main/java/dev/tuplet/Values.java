package dev.tuplet;

import com.google.protobuf.ByteString;
import com.google.protobuf.NullValue;
import com.google.protobuf.Timestamp;
import dev.tuplet.v1.FieldDefinition;
import dev.tuplet.v1.Kind;
import dev.tuplet.v1.ListValue;
import dev.tuplet.v1.RecordValue;
import dev.tuplet.v1.Value;
import java.lang.invoke.MethodType;
import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.Method;
import java.lang.reflect.ParameterizedType;
import java.lang.reflect.Type;
import java.lang.reflect.WildcardType;
import java.math.BigDecimal;
import java.time.Duration;
import java.time.Instant;
import java.time.LocalDate;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collections;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.TreeMap;
import java.util.UUID;
import java.util.concurrent.Callable;
import java.util.function.Function;

/** Converts Java values and records to messages, and back. */
final class Values {
  private static final String TYPES =
      "a boolean, long, double, String, byte[], Instant, enum, List, Map, Optional or record";

  /** Types that are stored as their text. */
  private static final Map<Class<?>, Function<String, ?>> PARSERS =
      Map.of(
          UUID.class,
          UUID::fromString,
          BigDecimal.class,
          BigDecimal::new,
          LocalDate.class,
          LocalDate::parse);

  /** The accessors of a record's components. Throws if one has a type that cannot be stored. */
  static final ClassValue<List<Method>> ACCESSORS =
      new ClassValue<>() {
        @Override
        protected List<Method> computeValue(Class<?> type) {
          var accessors = new ArrayList<Method>();
          for (var each : type.getRecordComponents()) {
            checkReadable(type.getSimpleName() + "." + each.getName(), each.getGenericType());
            each.getAccessor().setAccessible(true);
            accessors.add(each.getAccessor());
          }
          return accessors;
        }
      };

  private Values() {}

  static String tag(Class<?> type) {
    if (type.isAnnotationPresent(Tag.class)) return type.getAnnotation(Tag.class).value();
    var name = type.getSimpleName();
    return Character.toLowerCase(name.charAt(0)) + name.substring(1);
  }

  /** Encodes the tag of a record's class, or a first field. */
  static Value encodeTag(Object tag) {
    return encode(tag instanceof Class<?> type ? tag(type) : tag);
  }

  static boolean isOptional(Method accessor) {
    return accessor.getReturnType() == Optional.class;
  }

  /** The named field of a record's component. Only an Optional is nullable. */
  static FieldDefinition field(Method accessor) {
    var field =
        FieldDefinition.newBuilder().setName(accessor.getName()).setNullable(isOptional(accessor));
    var type = accessor.getGenericReturnType();
    if (isOptional(accessor)) type = ((ParameterizedType) type).getActualTypeArguments()[0];
    if (type instanceof ParameterizedType generic) type = generic.getRawType();
    if (!(type instanceof Class<?> raw)) return field.build();
    if (raw.isEnum())
      for (var constant : raw.getEnumConstants()) field.addValues(((Enum<?>) constant).name());
    return field.setKind(kind(raw)).build();
  }

  private static Kind kind(Class<?> type) {
    if (type.isEnum() || PARSERS.containsKey(type)) return Kind.KIND_STRING;
    if (type == Tuple.class || Iterable.class.isAssignableFrom(type)) return Kind.KIND_LIST;
    if (type.isRecord()) return Kind.KIND_RECORD;
    var boxed = MethodType.methodType(type).wrap().returnType();
    return Match.KINDS.getOrDefault(boxed, Kind.KIND_UNSPECIFIED);
  }

  static Map<String, Object> components(Record record) {
    var components = new LinkedHashMap<String, Object>();
    for (var accessor : ACCESSORS.get(record.getClass())) {
      var value = reflect(() -> accessor.invoke(record));
      FieldTypes.checkDeclared(value, accessor.getGenericReturnType());
      components.put(accessor.getName(), value);
    }
    return components;
  }

  private static <T> T create(Class<T> type, List<?> values) {
    var accessors = ACCESSORS.get(type);
    var types = accessors.stream().map(Method::getReturnType).toArray(Class<?>[]::new);
    var constructor = reflect(() -> type.getDeclaredConstructor(types));
    constructor.setAccessible(true);
    var all = new Object[types.length];
    Arrays.setAll(all, at -> convert(values.get(at), accessors.get(at).getGenericReturnType()));
    return reflect(() -> constructor.newInstance(all));
  }

  private static <V> V reflect(Callable<V> call) {
    try {
      return call.call();
    } catch (Exception error) {
      var cause = error instanceof InvocationTargetException ? error.getCause() : error;
      throw new IllegalArgumentException(cause.toString(), cause);
    }
  }

  /** With a sealed interface or a type variable, a tuple could be written, but never read. */
  static void checkReadable(String component, Type type) {
    if (type instanceof WildcardType wildcard)
      checkReadable(component, wildcard.getUpperBounds()[0]);
    else if (type instanceof ParameterizedType generic) {
      if (generic.getRawType() != Optional.class) checkReadable(component, generic.getRawType());
      for (var argument : generic.getActualTypeArguments()) checkReadable(component, argument);
    } else if (!(type instanceof Class<?> raw)
        || !(raw.isPrimitive() || raw.isRecord() || raw.isEnum() || PARSERS.containsKey(raw))
            && Match.KINDS.keySet().stream().noneMatch(raw::isAssignableFrom))
      throw new IllegalArgumentException(
          "cannot store " + component + " of type " + type.getTypeName() + "; use " + TYPES);
  }

  static dev.tuplet.v1.Tuple encodeTuple(Record record) {
    if (record == null || record instanceof Write)
      throw new IllegalArgumentException(
          "expected a tuple without a lease or delay, got "
              + (record == null ? "null" : "a Write"));
    var encoded = dev.tuplet.v1.Tuple.newBuilder();
    if (record instanceof Tuple tuple)
      return encoded.addAllFields(encodeAll(tuple.fields())).build();
    encoded.addFields(encode(tag(record.getClass())));
    for (var value : components(record).values()) encoded.addFields(encode(value));
    if (UnknownKeys.of(record).get(UnknownKeys.NEWER) instanceof List<?> newer)
      encoded.addAllFields(encodeAll(newer));
    return encoded.build();
  }

  static <T extends Record> T decodeTuple(dev.tuplet.v1.Tuple tuple, Class<T> type) {
    var fields = decode(tuple.getFieldsList());
    if (type == Tuple.class) return type.cast(new Tuple(fields));
    var accessors = ACCESSORS.get(type);
    try {
      var values = new ArrayList<>(fields.subList(1, fields.size()));
      while (values.size() < accessors.size() && isOptional(accessors.get(values.size())))
        values.add(null);
      if (values.size() < accessors.size() || !tag(type).equals(fields.get(0)))
        throw new IllegalArgumentException(
            "expected the tag " + tag(type) + " and " + accessors.size() + " more fields");
      var record = create(type, values);
      UnknownKeys.noteRead(tuple, type);
      if (values.size() == accessors.size()) return record;
      var newer = values.subList(accessors.size(), values.size());
      return UnknownKeys.attach(record, Map.of(UnknownKeys.NEWER, newer));
    } catch (RuntimeException error) {
      throw new IllegalArgumentException(
          fields + " does not fit " + type.getName() + ": " + error.getMessage(), error);
    }
  }

  static List<Value> encodeAll(List<?> values) {
    return values.stream().map(Values::encode).toList();
  }

  static Value encode(Object value) {
    var encoded = Value.newBuilder();
    if (value == null) encoded.setNullValue(NullValue.NULL_VALUE);
    else if (value instanceof String text) encoded.setStringValue(checked(text));
    else if (value instanceof Long
        || value instanceof Integer
        || value instanceof Short
        || value instanceof Byte) encoded.setIntValue(((Number) value).longValue());
    else if (value instanceof Double || value instanceof Float)
      encoded.setFloatValue(((Number) value).doubleValue());
    else if (value instanceof Boolean flag) encoded.setBoolValue(flag);
    else if (value instanceof byte[] bytes) encoded.setBytesValue(ByteString.copyFrom(bytes));
    else if (value instanceof Instant at)
      encoded.setTimestampValue(
          Timestamp.newBuilder().setSeconds(at.getEpochSecond()).setNanos(at.getNano()));
    else if (value instanceof Enum<?> constant) encoded.setStringValue(constant.name());
    else if (value instanceof LocalDate date && (date.getYear() < 0 || date.getYear() > 9_999))
      throw new IllegalArgumentException(
          "cannot store "
              + date
              + ", because its text would sort wrongly; use a year from 0 to 9999");
    else if (PARSERS.containsKey(value.getClass())) encoded.setStringValue(value.toString());
    else if (value instanceof Optional<?> optional) return encode(optional.orElse(null));
    else if (value instanceof Tuple tuple) return encode(tuple.fields());
    else if (value instanceof List<?> list)
      encoded.setListValue(ListValue.newBuilder().addAllValues(encodeAll(list)));
    else if (value instanceof Map<?, ?> map)
      encoded.setRecordValue(RecordValue.newBuilder().putAllEntries(entries(map, Values::encode)));
    else if (value instanceof Record record) {
      var entries = new LinkedHashMap<Object, Object>(UnknownKeys.of(record));
      entries.remove(UnknownKeys.NEWER);
      entries.putAll(components(record));
      return encode(entries);
    } else
      throw new IllegalArgumentException(
          "cannot store a " + value.getClass().getName() + "; use " + TYPES);
    return encoded.build();
  }

  /** Converts the values of a map, and sorts it as the servers do. */
  static <V> Map<String, V> entries(Map<?, ?> map, Function<Object, V> convert) {
    var entries =
        new TreeMap<String, V>(
            (a, b) -> Arrays.compare(a.codePoints().toArray(), b.codePoints().toArray()));
    map.forEach(
        (key, value) -> {
          if (!(key instanceof String name))
            throw new IllegalArgumentException("the keys of a map must be strings, got " + key);
          entries.put(checked(name), convert.apply(value));
        });
    return entries;
  }

  /** protobuf would store a question mark for half of a surrogate pair. */
  private static String checked(String text) {
    for (int at = 0, point; at < text.length(); at += Character.charCount(point)) {
      point = text.codePointAt(at);
      if (point >= Character.MIN_SURROGATE && point <= Character.MAX_SURROGATE)
        throw new IllegalArgumentException(
            "a string has half of a surrogate pair at index " + at + "; store it as byte[]");
    }
    return text;
  }

  static List<Object> decode(List<Value> values) {
    return values.stream().map(Values::decode).toList();
  }

  static Object decode(Value value) {
    return switch (value.getKindCase()) {
      case NULL_VALUE, KIND_NOT_SET -> null;
      case BOOL_VALUE -> value.getBoolValue();
      case INT_VALUE -> value.getIntValue();
      case FLOAT_VALUE -> value.getFloatValue();
      case STRING_VALUE -> value.getStringValue();
      case BYTES_VALUE -> value.getBytesValue().toByteArray();
      case TIMESTAMP_VALUE -> instant(value.getTimestampValue());
      case LIST_VALUE -> decode(value.getListValue().getValuesList());
      case RECORD_VALUE -> {
        var entries = new LinkedHashMap<String, Object>();
        value
            .getRecordValue()
            .getEntriesMap()
            .forEach((key, each) -> entries.put(key, decode(each)));
        yield Collections.unmodifiableMap(entries);
      }
    };
  }

  @SuppressWarnings("unchecked")
  static <V> V convert(Object value, Class<V> type) {
    return (V) convert(value, (Type) type);
  }

  /**
   * Converts a decoded value to a declared type. Throws IllegalArgumentException if it does not
   * fit.
   */
  static Object convert(Object value, Type type) {
    if (type instanceof WildcardType wildcard) return convert(value, wildcard.getUpperBounds()[0]);
    var raw = (Class<?>) (type instanceof ParameterizedType generic ? generic.getRawType() : type);
    if (raw == Optional.class && type instanceof ParameterizedType generic)
      return Optional.ofNullable(convert(value, generic.getActualTypeArguments()[0]));
    if (value == null && !raw.isPrimitive()) return null;
    var boxed = raw.isPrimitive() ? MethodType.methodType(raw).wrap().returnType() : raw;
    if (value instanceof List<?> list
        && Iterable.class.isAssignableFrom(raw)
        && raw.isAssignableFrom(List.class)
        && type instanceof ParameterizedType generic)
      return list.stream().map(each -> convert(each, generic.getActualTypeArguments()[0])).toList();
    if (value instanceof Map<?, ?> map
        && raw == Map.class
        && type instanceof ParameterizedType generic) {
      var entries = new LinkedHashMap<Object, Object>();
      var types = generic.getActualTypeArguments();
      map.forEach((key, each) -> entries.put(convert(key, types[0]), convert(each, types[1])));
      return Collections.unmodifiableMap(entries);
    }
    if (boxed.isInstance(value)) return value;
    if (value instanceof Number number && boxed == Double.class) return number.doubleValue();
    if (value instanceof Number number && boxed == Float.class) return number.floatValue();
    if (value instanceof Long number && boxed == Integer.class && number == number.intValue())
      return number.intValue();
    if (value instanceof Long number && boxed == Short.class && number == number.shortValue())
      return number.shortValue();
    if (value instanceof Long number && boxed == Byte.class && number == number.byteValue())
      return number.byteValue();
    if (value instanceof String text && PARSERS.containsKey(raw))
      return PARSERS.get(raw).apply(text);
    if (raw.isEnum())
      for (var constant : raw.getEnumConstants())
        if (((Enum<?>) constant).name().equals(value)) return constant;
    if (value instanceof List<?> list && raw == Tuple.class) return Tuple.of(list.toArray());
    if (value instanceof Map<?, ?> map && raw.isRecord())
      return UnknownKeys.attach(
          create(raw, ACCESSORS.get(raw).stream().map(each -> map.get(each.getName())).toList()),
          map);
    throw new IllegalArgumentException(
        "expected "
            + type.getTypeName()
            + ", got "
            + (value == null ? "null" : "a " + value.getClass().getSimpleName()));
  }

  static Instant instant(Timestamp at) {
    return Instant.ofEpochSecond(at.getSeconds(), at.getNanos());
  }

  static Duration duration(com.google.protobuf.Duration span) {
    return Duration.ofSeconds(span.getSeconds(), span.getNanos());
  }

  static com.google.protobuf.Duration duration(Duration span) {
    if (span.isNegative())
      throw new IllegalArgumentException("a duration must not be negative, got " + span);
    return com.google.protobuf.Duration.newBuilder()
        .setSeconds(span.getSeconds())
        .setNanos(span.getNano())
        .build();
  }
}
