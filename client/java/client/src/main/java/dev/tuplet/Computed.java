package dev.tuplet;

import dev.tuplet.v1.FieldAssignment;
import dev.tuplet.v1.Source;

/** A value that the server computes, for a field of a {@link Statement}. */
public final class Computed {
  /** The server's time in µs since 1970. Each one is higher than the one before. */
  public static final Computed TIMESTAMP = new Computed(Source.SOURCE_TIMESTAMP, null, null, 0);

  /** The same with a minus sign, so that the newest tuple comes first in an index. */
  public static final Computed NEGATIVE_TIMESTAMP =
      new Computed(Source.SOURCE_NEGATIVE_TIMESTAMP, null, null, 0);

  final FieldAssignment encoded;
  final Statement copied;

  private Computed(Source source, Number plus, Statement copied, int field) {
    var builder = FieldAssignment.newBuilder().setSource(source).setCopiedField(field);
    encoded = (plus == null ? builder : builder.setValue(Values.encode(plus))).build();
    this.copied = copied;
  }

  /** The present value of the field, plus a number. */
  public static Computed add(Number delta) {
    return new Computed(Source.SOURCE_SAME, delta, null, 0);
  }

  /** A field of an earlier statement's first tuple, after its change. Null without a tuple. */
  public static Computed copy(Statement statement, String field) {
    return copy(statement, field, null);
  }

  /** Like {@link #copy(Statement, String)}, plus a number. */
  public static Computed copy(Statement statement, String field, Number plus) {
    return new Computed(Source.SOURCE_COPY, plus, statement, statement.position(field));
  }
}
