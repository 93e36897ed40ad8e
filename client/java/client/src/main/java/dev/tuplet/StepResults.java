package dev.tuplet;

import dev.tuplet.v1.Value;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;

/**
 * Encodes the results of steps. Some are wrapped in a record that names their type, as in
 * client/src/tuples/step-results.ts, and any SDK can have stored them.
 */
final class StepResults {
  private static final List<String> PLAIN =
      List.of("tuplet/date", "tuplet/bigint", "tuplet/buffer");
  private static final String TUPLE = "tuplet/tuple", NAMES = "tuplet/names";

  private StepResults() {}

  /** A record that was read from a longer tuple keeps the additional fields. */
  static Value encode(Object result) {
    if (!(result instanceof Record record)
        || !UnknownKeys.of(record).containsKey(UnknownKeys.NEWER)) return Values.encode(result);
    var names = List.copyOf(Values.components(record).keySet());
    var fields = Values.decode(Values.encodeTuple(record).getFieldsList());
    return Values.encode(Map.of(TUPLE, fields, NAMES, names));
  }

  /** Returns a value for {@link Values#convert}. */
  static Object decode(Value result) {
    return unwrapped(Values.decode(result));
  }

  private static Object unwrapped(Object value) {
    if (value instanceof List<?> list) return list.stream().map(StepResults::unwrapped).toList();
    if (!(value instanceof Map<?, ?> map)) return value;
    for (var key : PLAIN) if (map.containsKey(key)) return map.get(key);
    if (!(unwrapped(map.get(TUPLE)) instanceof List<?> fields
        && map.get(NAMES) instanceof List<?> names))
      return Values.entries(map, StepResults::unwrapped);
    var entries = new LinkedHashMap<String, Object>();
    for (int at = 1; at < fields.size() && at <= names.size(); at++)
      entries.put(String.valueOf(names.get(at - 1)), fields.get(at));
    if (fields.size() > names.size() + 1)
      entries.put(UnknownKeys.NEWER, fields.subList(names.size() + 1, fields.size()));
    return entries;
  }
}
