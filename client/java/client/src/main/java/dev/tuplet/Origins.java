package dev.tuplet;

import dev.tuplet.v1.Value;
import java.lang.reflect.Type;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.function.Function;
import java.util.stream.Stream;

/**
 * The tuples that a transaction, a claim or a thread has read. It encodes the records that replace
 * them, with the content that their class does not know. As in semantics 7.17, a record replaces
 * the tuple with its unique key, or else a taken one with its tag and key.
 */
final class Origins {
  enum Use {
    READ,
    /** The same commit removes it, so the servers pass its additional fields on. */
    TAKEN,
    /** An earlier commit has removed it. */
    GONE
  }

  private record Origin(dev.tuplet.v1.Tuple tuple, Use use) {}

  /** The last tuple that this thread has taken outside a transaction. */
  private static final ThreadLocal<Origins> LAST_TAKE = new ThreadLocal<>();

  private final Space space;
  private final List<Origin> all = new ArrayList<>();
  private boolean hasGone;

  /** The first {@link #indexed} origins, by tag and key. Most transactions never need it. */
  private final Map<List<Object>, List<Origin>> byKey = new HashMap<>();

  private int indexed;

  Origins(Space space) {
    this.space = space;
  }

  /** A take is the origin of the thread's next write with its tag and key. */
  static void noteTake(Space space, dev.tuplet.v1.Tuple tuple, Record record) {
    boolean hasUnknown =
        UnknownKeys.wereRead(record.getClass()) || !UnknownKeys.of(record).isEmpty();
    var last = LAST_TAKE.get();
    if (hasUnknown) LAST_TAKE.set(new Origins(space).add(tuple, Use.GONE));
    else if (last != null && last.all.getFirst().tuple.getFields(0).equals(tuple.getFields(0)))
      LAST_TAKE.remove();
  }

  /** Encodes a record that is written outside a transaction. */
  static dev.tuplet.v1.Tuple encodeAlone(Space space, Record record) {
    if (!followsTake(space, record)) return new Origins(space).encode(record);
    var tuple = LAST_TAKE.get().encode(record);
    LAST_TAKE.remove();
    return tuple;
  }

  /** Whether a put outside a transaction needs one, to read the tuple that it replaces. */
  static boolean mustReadFirst(Space space, Record record) {
    return new Origins(space).unreadKey(record) != null && !followsTake(space, record);
  }

  private static boolean followsTake(Space space, Record record) {
    var last = LAST_TAKE.get();
    return last != null
        && last.space.names() == space.names()
        && !last.of(record.getClass(), Values.encodeTuple(record)).isEmpty();
  }

  synchronized Origins add(dev.tuplet.v1.Tuple tuple, Use use) {
    all.add(new Origin(tuple, use));
    hasGone |= use == Use.GONE;
    return this;
  }

  synchronized Origins copy() {
    var copy = new Origins(space);
    for (var each : all) copy.add(each.tuple, each.use);
    return copy;
  }

  /** The unique key to read before a put, because its tuple can have unknown keys. Or null. */
  Object unreadKey(Record record) {
    var type = record.getClass();
    if (!UnknownKeys.wereRead(type) || !space.names().of(type).getUnique()) return null;
    var tuple = Values.encodeTuple(record);
    if (!of(type, tuple).isEmpty()) return null;
    var key = Values.decode(key(tuple));
    return key.size() == 1 ? key.getFirst() : key;
  }

  /** The caller must have checked the names of the record. */
  synchronized dev.tuplet.v1.Tuple encode(Record record) {
    var type = record.getClass();
    var tuple = Values.encodeTuple(record);
    if (type == Tuple.class) return tuple;
    var definition = space.names().of(type);
    for (var path : definition.getKeyFieldsList())
      FieldTypes.checkKey(path, FieldTypes.at(type, path));
    if (!hasGone && !UnknownKeys.wereRead(type)) return tuple;
    var origins = of(type, tuple);
    if (origins.isEmpty()) return tuple;
    var result = tuple.toBuilder();
    var accessors = Values.ACCESSORS.get(type);
    for (int at = 1; at <= accessors.size(); at++) {
      var stored = new HashSet<Value>();
      for (var each : origins) stored.add(field(each.tuple, Integer.toString(at)));
      var name = accessors.get(at - 1).getName();
      result.setFields(at, restore(name, tuple.getFields(at), stored, FieldTypes.at(type, at)));
    }
    int size = tuple.getFieldsCount();
    boolean lacksNewer = size == accessors.size() + 1 && definition.getFieldsCount() >= size;
    if (lacksNewer && origins.stream().allMatch(each -> each.use == Use.GONE)) {
      var lists =
          origins.stream().map(each -> each.tuple.getFieldsList().stream().skip(size).toList());
      result.addAllFields(only("its additional fields", lists));
    }
    return result.build();
  }

  private static Value restore(String name, Value written, Set<Value> stored, Type type) {
    if (stored.contains(written) || !written.hasRecordValue() && !written.hasListValue())
      return written;
    Function<Value, Value> from = each -> UnknownKeys.restore(name, written, each, type);
    var same =
        stored.stream()
            .filter(each -> stored.size() > 1 && UnknownKeys.isUnchanged(written, each, type))
            .map(from)
            .toList();
    // A record that was read brings its own keys along, and an unchanged list is stored as it was.
    if (same.contains(written)) return written;
    return only(
        name,
        written.hasListValue() && !same.isEmpty() ? same.stream() : stored.stream().map(from));
  }

  private static <V> V only(String what, Stream<V> results) {
    var distinct = results.distinct().limit(2).toList();
    if (distinct.size() == 1) return distinct.getFirst();
    throw TupletException.mismatch(
        "the record can replace several taken tuples, which have different unknown content in "
            + what,
        "Add the missing components to the record, define a unique key, or take one at a time.");
  }

  private synchronized List<Origin> of(Class<?> type, dev.tuplet.v1.Tuple tuple) {
    if (type == Tuple.class) return List.of();
    for (var each : all.subList(indexed, all.size()))
      byKey.computeIfAbsent(identity(each.tuple), none -> new ArrayList<>()).add(each);
    indexed = all.size();
    var found = byKey.getOrDefault(identity(tuple), List.of());
    if (space.names().of(type).getUnique() && !found.isEmpty()) return List.of(found.getLast());
    return found.stream().filter(each -> each.use != Use.READ).toList();
  }

  private List<Object> identity(dev.tuplet.v1.Tuple tuple) {
    return List.of(tuple.getFields(0), Matching.keys(key(tuple)));
  }

  private List<Value> key(dev.tuplet.v1.Tuple tuple) {
    var paths = space.names().of(tuple.getFields(0).getStringValue()).getKeyFieldsList();
    return paths.stream().map(path -> field(tuple, path)).toList();
  }

  /** The value at a path that begins with a position. A missing one is null. */
  static Value field(dev.tuplet.v1.Tuple tuple, String path) {
    var parts = path.split("\\.");
    int at = Integer.parseInt(parts[0]);
    var missing = Values.encode(null);
    var value = at < tuple.getFieldsCount() ? tuple.getFields(at) : missing;
    for (int depth = 1; depth < parts.length; depth++)
      value = value.getRecordValue().getEntriesOrDefault(parts[depth], missing);
    return value;
  }
}
