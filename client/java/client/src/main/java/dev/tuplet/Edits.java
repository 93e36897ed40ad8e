package dev.tuplet;

import dev.tuplet.v1.Bound;
import dev.tuplet.v1.Value;
import java.io.IOException;
import java.lang.classfile.ClassFile;
import java.lang.classfile.CodeElement;
import java.lang.classfile.Instruction;
import java.lang.classfile.Opcode;
import java.lang.classfile.instruction.InvokeInstruction;
import java.lang.classfile.instruction.LoadInstruction;
import java.util.Map;

/** Keeps an update or an increment from storing a tuple that its record would reject. */
final class Edits {
  /** The highest values of the types that are smaller than the servers' ints. */
  private static final Map<Class<?>, Long> HIGHEST =
      Map.of(Integer.class, 0x7fff_ffffL, Short.class, 0x7fffL, Byte.class, 0x7fL);

  /** Reflection cannot tell whether a constructor has code of its own, but its class file can. */
  private static final ClassValue<Boolean> VALIDATES =
      new ClassValue<>() {
        @Override
        protected Boolean computeValue(Class<?> type) {
          if (type == Tuple.class) return false;
          try (var file =
              type.getResourceAsStream("/" + type.getName().replace('.', '/') + ".class")) {
            if (file == null) return true;
            // Only the canonical constructor sets fields.
            return ClassFile.of().parse(file.readAllBytes()).methods().stream()
                .filter(method -> method.methodName().equalsString("<init>"))
                .map(method -> method.code().orElseThrow().elementList())
                .filter(code -> code.stream().anyMatch(each -> is(each, Opcode.PUTFIELD)))
                .anyMatch(code -> !code.stream().allMatch(Edits::onlyAssigns));
          } catch (IOException | IllegalArgumentException unreadable) {
            return true;
          }
        }
      };

  private Edits() {}

  /** Whether a record can reject values of the right types. A change must then read its tuple. */
  static boolean validates(Class<?> type) {
    return VALIDATES.get(type);
  }

  /** Throws FIELD_MISMATCH if the record rejects the tuple with these values, by position. */
  static void check(Template<?> template, dev.tuplet.v1.Tuple tuple, Map<Integer, Value> values) {
    var changed = tuple.toBuilder();
    for (var each : values.entrySet()) {
      while (changed.getFieldsCount() <= each.getKey()) changed.addFields(Values.encode(null));
      changed.setFields(each.getKey(), each.getValue());
    }
    try {
      template.decode(changed.build());
    } catch (IllegalArgumentException why) {
      throw TupletException.mismatch(
          "after the change, " + why.getMessage(), "Correct the value, or the record.");
    }
  }

  /**
   * Returns a template whose matches stay within their type after an increment: the same one if it
   * already ensures that, and null if no template can.
   */
  static dev.tuplet.v1.Template bounded(Template<?> template, int position, Number delta) {
    var highest = HIGHEST.get(FieldTypes.raw(FieldTypes.at(template.type, position)));
    if (highest == null) return template.encoded;
    long amount = delta.longValue();
    if (amount > highest || amount < -highest) return null;
    long limit = (amount < 0 ? -highest - 1 : highest) - amount;
    var result = template.encoded.toBuilder();
    for (var pattern : result.getAlternativesBuilderList()) {
      var matcher = pattern.getMatchersBuilder(position);
      var range = matcher.getRange();
      var own =
          matcher.hasActual()
              ? matcher.getActual()
              : (amount < 0 ? range.getLower() : range.getUpper()).getValue();
      if (own.hasIntValue()
          && (amount < 0 ? own.getIntValue() >= limit : own.getIntValue() <= limit)) continue;
      if (!matcher.hasAny() && !matcher.hasFormal() && !matcher.hasRange()
          || !own.equals(Value.getDefaultInstance())) return null;
      var bound = Bound.newBuilder().setValue(Values.encode(limit));
      if (amount < 0) matcher.getRangeBuilder().setLower(bound);
      else matcher.getRangeBuilder().setUpper(bound);
    }
    return result.build();
  }

  /** The sum as the servers compute it, or null if they reject the increment. */
  static Number sum(Value value, Number delta) {
    if (value.hasFloatValue()) return value.getFloatValue() + delta.doubleValue();
    if (!value.hasIntValue() || !Values.encode(delta).hasIntValue()) return null;
    return value.getIntValue() + delta.longValue();
  }

  private static boolean onlyAssigns(CodeElement element) {
    return !(element instanceof Instruction)
        || element instanceof LoadInstruction
        || is(element, Opcode.PUTFIELD)
        || is(element, Opcode.RETURN)
        || element instanceof InvokeInstruction call && call.name().equalsString("<init>");
  }

  private static boolean is(CodeElement element, Opcode opcode) {
    return element instanceof Instruction instruction && instruction.opcode() == opcode;
  }
}
