package dev.tuplet;

import dev.tuplet.v1.Matcher;
import java.lang.invoke.MethodType;
import java.lang.reflect.Method;
import java.lang.reflect.ParameterizedType;
import java.lang.reflect.Type;
import java.lang.reflect.WildcardType;
import java.math.BigDecimal;
import java.util.Arrays;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.function.Predicate;

/**
 * Finds the declared type of a field, and refuses what the servers would compute wrongly from the
 * text as which it is stored.
 */
final class FieldTypes {
  private static final Set<Class<?>> NUMBERS =
      Set.of(Long.class, Integer.class, Short.class, Byte.class, Double.class, Float.class);

  private FieldTypes() {}

  /** The type at a path that begins with a position. Object if the record does not declare it. */
  static Type at(Class<?> record, String path) {
    var parts = path.split("\\.");
    Type type = at(record, Integer.parseInt(parts[0]));
    for (int depth = 1; depth < parts.length; depth++) type = inside(type, parts[depth]);
    return type;
  }

  static Type at(Class<?> record, int position) {
    var accessors = Values.ACCESSORS.get(record);
    boolean isDeclared = record != Tuple.class && position >= 1 && position <= accessors.size();
    return isDeclared ? accessors.get(position - 1).getGenericReturnType() : Object.class;
  }

  /** The type of a record's component, or of the values of a map or a list. */
  static Type inside(Type type, String key) {
    for (var accessor : components(type))
      if (accessor.getName().equals(key)) return accessor.getGenericReturnType();
    if (!(plain(type) instanceof ParameterizedType generic)) return Object.class;
    return Arrays.asList(generic.getActualTypeArguments()).getLast();
  }

  /** The class of a type's values, without Optional, and boxed. */
  static Class<?> raw(Type type) {
    var plain = plain(type);
    var raw =
        (Class<?>) (plain instanceof ParameterizedType generic ? generic.getRawType() : plain);
    return raw.isPrimitive() ? MethodType.methodType(raw).wrap().returnType() : raw;
  }

  /** Whether the type is a record of the program's own. */
  static boolean isRecord(Type type) {
    return raw(type).isRecord() && raw(type) != Tuple.class;
  }

  static List<Method> components(Type type) {
    return isRecord(type) ? Values.ACCESSORS.get(raw(type)) : List.of();
  }

  /** The text of a decimal or of an enum constant does not sort as its value does. */
  static void checkSortable(String field, Type type) {
    var text = find(type, each -> each == BigDecimal.class || each.isEnum(), new HashSet<>());
    if (text != null) throw storedAsText("sort or bound", field, text);
  }

  /** The servers would skip anything but a number. */
  static void checkNumber(String field, Type type) {
    var raw = raw(type);
    if (NUMBERS.contains(raw) || raw.isAssignableFrom(Long.class)) return;
    throw TupletException.mismatch(
        "%s has the type %s, which is not stored as a number".formatted(field, raw.getSimpleName()),
        "Use a long, such as cents.");
  }

  /** 1.0 and 1.00 would be two keys. */
  static void checkKey(String field, Type type) {
    if (find(type, each -> each == BigDecimal.class, new HashSet<>()) != null)
      throw storedAsText("compare the key", field, BigDecimal.class);
  }

  /** Returns a key of a call. */
  static Object checkedKey(Object key) {
    if (hasDecimal(key, true)) checkKey(key.toString(), BigDecimal.class);
    return key;
  }

  /** Checks each range in a condition. */
  static void checkRanges(String field, Matcher matcher, Type type) {
    if (matcher.hasRange()) checkSortable(field, type);
    if (matcher.hasNegation()) checkRanges(field, matcher.getNegation(), type);
    if (matcher.hasListOf()) checkRanges(field, matcher.getListOf(), inside(type, ""));
    for (var each : matcher.getList().getMatchersList()) checkRanges(field, each, inside(type, ""));
    for (var each : matcher.getContains().getMatchersList())
      checkRanges(field, each, inside(type, ""));
    for (var each : matcher.getRecord().getEntriesMap().entrySet())
      checkRanges(field + "." + each.getKey(), each.getValue(), inside(type, each.getKey()));
  }

  /** Where no record declares a decimal, no later call could refuse to sort its text. */
  static void checkDeclared(Object value, Type type) {
    if (!hasDecimal(value, false) || type.getTypeName().contains(BigDecimal.class.getName()))
      return;
    throw new IllegalArgumentException(
        "cannot store a BigDecimal outside a component of this type, because it would become a"
            + " string and sort as text; store a long, such as cents, or a String");
  }

  static boolean hasDecimal(Object value, boolean searchesRecords) {
    return switch (value) {
      case BigDecimal _ -> true;
      case Optional<?> optional -> hasDecimal(optional.orElse(null), searchesRecords);
      case List<?> list -> list.stream().anyMatch(each -> hasDecimal(each, searchesRecords));
      case Map<?, ?> map -> hasDecimal(Arrays.asList(map.values().toArray()), searchesRecords);
      case Record record when searchesRecords -> hasDecimal(Values.components(record), true);
      case null, default -> false;
    };
  }

  private static Type plain(Type type) {
    if (type instanceof WildcardType wildcard) return plain(wildcard.getUpperBounds()[0]);
    if (type instanceof ParameterizedType generic && generic.getRawType() == Optional.class)
      return plain(generic.getActualTypeArguments()[0]);
    return type;
  }

  /** The first wanted class in a type or its contents, or null. */
  private static Class<?> find(Type type, Predicate<Class<?>> isWanted, Set<Type> seen) {
    if (!seen.add(type)) return null;
    if (isWanted.test(raw(type))) return raw(type);
    var found = find(inside(type, ""), isWanted, seen);
    for (var accessor : components(type))
      if (found == null) found = find(accessor.getGenericReturnType(), isWanted, seen);
    return found;
  }

  private static TupletException storedAsText(String verb, String field, Class<?> type) {
    var text = "the servers cannot %s %s, because a %s is stored as a string";
    return TupletException.mismatch(
        text.formatted(verb, field, type.getSimpleName()),
        "Use a long, such as cents or a rank. If you mean the text, use a String.");
  }
}
