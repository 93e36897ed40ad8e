package dev.tuplet;

import dev.tuplet.v1.Action;
import dev.tuplet.v1.FieldAssignment;
import dev.tuplet.v1.Statement.Builder;
import java.util.function.BiConsumer;
import java.util.function.ToIntFunction;

/**
 * One action of {@link Space#atomic}: {@code Statement.update(Stock.class, "fig").set("count", 0)}.
 *
 * <p>A tag is the class of a record, or a first field. The values after it are those of its key.
 * With {@link #range}, they are values for the first fields of its index. Each can be {@link
 * Computed}. Statements are immutable: to refer to one, keep the object that you pass to the call.
 */
public final class Statement {
  private static final int FIELDS_MAX = 64;

  private final Class<?> type;

  /** Fills the message, once the positions of the other statements are known. */
  final BiConsumer<Builder, ToIntFunction<Statement>> encoder;

  private Statement(Class<?> type, BiConsumer<Builder, ToIntFunction<Statement>> encoder) {
    this.type = type;
    this.encoder = encoder;
  }

  /** Selects tuples, and returns all their fields. */
  public static Statement read(Object tag, Object... values) {
    return of(Action.ACTION_READ, tag, values).fields(FIELDS_MAX);
  }

  /** Counts a range without visiting its tuples. It needs no call of {@link #range}. */
  public static Statement count(Object tag, Object... values) {
    return of(Action.ACTION_COUNT, tag, values).range(0);
  }

  /** Writes a tuple, or a {@link Write} with a lease, in place of the one with its key. */
  public static Statement put(Record tuple) {
    var item = Grid.putting(tuple);
    return new Statement(
        Write.of(tuple).tuple().getClass(),
        (to, at) -> {
          to.setAction(Action.ACTION_PUT).setTuple(item.getTuple());
          if (item.hasLease()) to.setLease(item.getLease());
        });
  }

  /** Puts each selected tuple again, with the changes of {@link #set}. It keeps its lease. */
  public static Statement update(Object tag, Object... values) {
    return of(Action.ACTION_UPDATE, tag, values);
  }

  /** Removes the selected tuples. */
  public static Statement delete(Object tag, Object... values) {
    return of(Action.ACTION_DELETE, tag, values);
  }

  /** Gives a field of an update or a put a value, which can be {@link Computed}. */
  public Statement set(String field, Object value) {
    return assign(position(field), value, true);
  }

  /** Selects 1 to 4,000 tuples by the index instead of the key. Changes leave out claimed ones. */
  public Statement range(int limit) {
    return with((to, at) -> to.getRangeBuilder().setLimit(limit));
  }

  /** In a range: sets the lowest value of the index's next field. */
  public Statement from(Object value) {
    return with((to, at) -> to.getRangeBuilder().setFrom(Values.encode(value)));
  }

  /** In a range: sets the highest value of the index's next field. */
  public Statement to(Object value) {
    return with((to, at) -> to.getRangeBuilder().setTo(Values.encode(value)));
  }

  /** In a range: begins with the last tuple. */
  public Statement descending() {
    return with((to, at) -> to.getRangeBuilder().setDescending(true));
  }

  /** In a range: leaves out this many tuples first. */
  public Statement skip(long count) {
    return with((to, at) -> to.getRangeBuilder().setSkip(count));
  }

  /** Skips the statement unless this earlier one has selected or put a tuple. Can be repeated. */
  public Statement ifAny(Statement earlier) {
    return with((to, at) -> to.addIfAny(at.applyAsInt(earlier)));
  }

  /** Skips the statement if this earlier one has selected or put a tuple. Can be repeated. */
  public Statement ifNone(Statement earlier) {
    return with((to, at) -> to.addIfNone(at.applyAsInt(earlier)));
  }

  /** The call has no effect unless the statement selects a tuple, or a put replaces one. */
  public Statement expectAny() {
    return with((to, at) -> to.setAny(true));
  }

  /** The opposite of {@link #expectAny}. */
  public Statement expectNone() {
    return expect(0);
  }

  /** Like {@link #expectAny}, and the first tuple must have this revision. 0: there is none. */
  public Statement expect(long revision) {
    return with((to, at) -> to.setRevision(revision));
  }

  /** Sets how many fields of each tuple the result has. Default: all for a read, otherwise none. */
  public Statement fields(int count) {
    return with((to, at) -> to.setFields(count));
  }

  int position(String field) {
    var path = Template.path(type, field);
    if (!path.contains(".")) return Integer.parseInt(path);
    throw new IllegalArgumentException("a statement can only name a whole field, got " + field);
  }

  private static Statement of(Action action, Object tag, Object[] values) {
    var tuple = dev.tuplet.v1.Tuple.newBuilder().addFields(Values.encodeTag(tag));
    for (var value : values)
      tuple.addFields(Values.encode(value instanceof Computed ? null : value));
    var encoded = tuple.build();
    var type = tag instanceof Class<?> named ? named : Tuple.class;
    var result = new Statement(type, (to, at) -> to.setAction(action).setTuple(encoded));
    for (int at = 0; at < values.length; at++)
      if (values[at] instanceof Computed) result = result.assign(at + 1, values[at], false);
    return result;
  }

  private Statement assign(int field, Object value, boolean isChange) {
    return with(
        (to, at) -> {
          var one = FieldAssignment.newBuilder().setField(field);
          if (value instanceof Computed computed) {
            one.mergeFrom(computed.encoded);
            if (computed.copied != null) one.setStatement(at.applyAsInt(computed.copied));
          } else one.setValue(Values.encode(value));
          // A put has no old tuple, so it changes its own. The server needs ascending fields.
          boolean isOwn = !isChange || to.getAction() == Action.ACTION_PUT;
          var others = isOwn ? to.getComputedList() : to.getSetList();
          int place = (int) others.stream().filter(each -> each.getField() < field).count();
          if (isOwn) to.addComputed(place, one);
          else to.addSet(place, one);
        });
  }

  private Statement with(BiConsumer<Builder, ToIntFunction<Statement>> change) {
    return new Statement(type, encoder.andThen(change));
  }
}
