package dev.tuplet;

import dev.tuplet.v1.Value;
import java.lang.ref.Reference;
import java.lang.ref.ReferenceQueue;
import java.lang.ref.WeakReference;
import java.lang.reflect.Type;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.atomic.AtomicBoolean;

/** Keeps the stored keys and fields for which a record has no component (semantics 7.19). */
final class UnknownKeys {
  /** The key under which a whole tuple has the list of its additional fields. */
  static final String NEWER = "tuplet/newer";

  /** Compares records by identity, because equal ones can come from different tuples. */
  private static final class Instance extends WeakReference<Object> {
    private final int hash;

    Instance(Object record, ReferenceQueue<Object> queue) {
      super(record, queue);
      hash = System.identityHashCode(record);
    }

    @Override
    public int hashCode() {
      return hash;
    }

    @Override
    public boolean equals(Object other) {
      return other == this || other instanceof Instance it && get() != null && it.refersTo(get());
    }
  }

  private static final Map<Instance, Map<?, ?>> BY_INSTANCE = new ConcurrentHashMap<>();
  private static final ReferenceQueue<Object> COLLECTED = new ReferenceQueue<>();

  private static final ClassValue<AtomicBoolean> WERE_READ =
      new ClassValue<>() {
        @Override
        protected AtomicBoolean computeValue(Class<?> type) {
          return new AtomicBoolean();
        }
      };

  private UnknownKeys() {}

  /** The unknown keys with which this instance was read. */
  static Map<?, ?> of(Object record) {
    if (BY_INSTANCE.isEmpty()) return Map.of();
    return BY_INSTANCE.getOrDefault(new Instance(record, null), Map.of());
  }

  /** Remembers the unknown ones of these entries for as long as the instance lives. */
  static <T> T attach(T record, Map<?, ?> entries) {
    var unknown = new HashMap<>(entries);
    for (var accessor : Values.ACCESSORS.get(record.getClass())) unknown.remove(accessor.getName());
    if (unknown.isEmpty()) return record;
    for (Reference<?> old; (old = COLLECTED.poll()) != null; ) BY_INSTANCE.remove(old);
    BY_INSTANCE.put(new Instance(record, COLLECTED), unknown);
    return record;
  }

  /** Notes that the program has read this tuple as this record. */
  static void noteRead(dev.tuplet.v1.Tuple tuple, Class<?> type) {
    for (int at = 1; at < tuple.getFieldsCount(); at++)
      if (first(tuple.getFields(at), FieldTypes.at(type, at)) != null)
        WERE_READ.get(type).set(true);
  }

  /** Whether any tuple that this process has read as this record had unknown keys. */
  static boolean wereRead(Class<?> type) {
    return WERE_READ.get(type).get();
  }

  /**
   * Adds the unknown keys of a stored value to the one that replaces it, by their path. Throws
   * FIELD_MISMATCH if a list with such keys has changed.
   */
  static Value restore(String path, Value written, Value stored, Type type) {
    var unknown = first(stored, type);
    if (unknown == null || written.getKindCase() != stored.getKindCase()) return written;
    if (written.hasListValue()) {
      if (isUnchanged(written, stored, type)) return stored;
      throw TupletException.mismatch(
          "the list %s has changed, so its elements would lose the stored key %s"
              .formatted(path, unknown),
          "Add this component to the record, or declare the elements as Map<String, Object>.");
    }
    var result = written.toBuilder();
    var own = written.getRecordValue().getEntriesMap();
    for (var entry : stored.getRecordValue().getEntriesMap().entrySet()) {
      var key = entry.getKey();
      var value = entry.getValue();
      if (own.containsKey(key))
        value = restore(path + "." + key, own.get(key), value, FieldTypes.inside(type, key));
      else if (!FieldTypes.isRecord(type)) continue;
      result.getRecordValueBuilder().putEntries(key, value);
    }
    return result.build();
  }

  /** Whether the program sees no difference between two values. */
  static boolean isUnchanged(Value written, Value stored, Type type) {
    try {
      var read = Values.encode(Values.convert(Values.decode(stored), type));
      return known(written, type).equals(known(read, type));
    } catch (IllegalArgumentException unreadable) {
      return false;
    }
  }

  private static Object known(Value value, Type type) {
    if (value.hasListValue())
      return elements(value).stream()
          .map(each -> known(each, FieldTypes.inside(type, "")))
          .toList();
    if (!value.hasRecordValue()) return value;
    var entries = new HashMap<String, Object>();
    for (var each : value.getRecordValue().getEntriesMap().entrySet())
      if (!isUnknown(each.getKey(), type))
        entries.put(each.getKey(), known(each.getValue(), FieldTypes.inside(type, each.getKey())));
    return entries;
  }

  /** The first unknown key in a value, such as {@code Line.colour}, or null. */
  private static String first(Value value, Type type) {
    String found = null;
    for (var each : elements(value))
      if (found == null) found = first(each, FieldTypes.inside(type, ""));
    for (var each : value.getRecordValue().getEntriesMap().entrySet()) {
      var key = each.getKey();
      if (isUnknown(key, type)) return FieldTypes.raw(type).getSimpleName() + "." + key;
      if (found == null) found = first(each.getValue(), FieldTypes.inside(type, key));
    }
    return found;
  }

  private static boolean isUnknown(String key, Type type) {
    return FieldTypes.isRecord(type)
        && FieldTypes.components(type).stream().noneMatch(each -> each.getName().equals(key));
  }

  private static List<Value> elements(Value value) {
    return value.getListValue().getValuesList();
  }
}
