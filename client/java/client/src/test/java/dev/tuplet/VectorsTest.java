package dev.tuplet;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.google.gson.JsonElement;
import com.google.gson.JsonObject;
import com.google.gson.JsonParser;
import com.google.protobuf.ByteString;
import com.google.protobuf.Descriptors.FieldDescriptor;
import com.google.protobuf.Message;
import com.google.protobuf.NullValue;
import com.google.protobuf.Timestamp;
import dev.tuplet.v1.Bound;
import dev.tuplet.v1.Matcher;
import dev.tuplet.v1.Pattern;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Instant;
import java.util.ArrayList;
import java.util.Base64;
import java.util.HexFormat;
import java.util.List;
import java.util.Map;
import java.util.stream.Collectors;
import org.junit.jupiter.api.Test;

/** The test vectors in proto/vectors, which all languages must pass. */
class VectorsTest extends ServerTestBase {
  @Test
  void valuesKeepTheirBytes() throws Exception {
    for (var each : cases("stored.json")) {
      var tuple =
          Values.decodeTuple(
              parse(each, "tuple", dev.tuplet.v1.Tuple.newBuilder()).build(), Tuple.class);
      assertEquals(
          each.get("hex").getAsString(),
          HexFormat.of().formatHex(Values.encodeTuple(tuple).toByteArray()));
    }
  }

  @Test
  void templatesMatchAsInOtherLanguages() throws Exception {
    var alone = client.admin().createSpace("vectors");
    for (var group :
        cases("match.json").stream()
            .collect(Collectors.groupingBy(each -> each.get("tuple")))
            .values()) {
      var tuple = parse(group.get(0), "tuple", dev.tuplet.v1.Tuple.newBuilder()).build();
      alone.write(Values.decodeTuple(tuple, Tuple.class));
      for (var each : group) {
        var template =
            parse(each, "template", dev.tuplet.v1.Template.newBuilder())
                .getAlternativesList()
                .stream()
                .map(pattern -> Template.of(fieldsOf(pattern)))
                .reduce(Template::or)
                .orElseThrow();
        boolean matches = each.get("matches").getAsBoolean();
        assertEquals(
            List.of(each, matches, matches),
            List.of(each, alone.count(template) > 0, template.matches(tuple)));
      }
      alone.take(Template.of(Tuple.class));
    }
  }

  private static List<JsonObject> cases(String file) throws Exception {
    var cases =
        JsonParser.parseString(Files.readString(Path.of("../../../proto/vectors/" + file)))
            .getAsJsonArray()
            .asList();
    assertTrue(cases.size() > 10);
    return cases.stream().map(JsonElement::getAsJsonObject).toList();
  }

  /** The matchers of the vectors, as a program writes them. */
  private static Object[] fieldsOf(Pattern pattern) {
    var fields = new ArrayList<Object>();
    for (var matcher : pattern.getMatchersList()) fields.add(fieldOf(matcher));
    if (pattern.getRest()) fields.add(Match.rest());
    return fields.toArray();
  }

  private static Object fieldOf(Matcher matcher) {
    // Programs cannot write some matchers, such as a range of only ints.
    var raw = new Match(matcher.toBuilder(), matcher.toString());
    return switch (matcher.getKindCase()) {
      case ANY -> Match.any();
      case ACTUAL -> Values.decode(matcher.getActual());
      case FORMAL ->
          Map.<String, Object>of(
                  "KIND_BOOL",
                  Boolean.class,
                  "KIND_INT",
                  Long.class,
                  "KIND_NUMBER",
                  Double.class,
                  "KIND_STRING",
                  String.class,
                  "KIND_BYTES",
                  byte[].class,
                  "KIND_TIMESTAMP",
                  Instant.class,
                  "KIND_LIST",
                  List.class,
                  "KIND_RECORD",
                  Map.class)
              .getOrDefault(matcher.getFormal().name(), raw);
      case PREFIX ->
          matcher.getPrefix().hasStringPrefix()
              ? Match.prefix(matcher.getPrefix().getStringPrefix())
              : Match.prefix(matcher.getPrefix().getBytesPrefix().toByteArray());
      case ANY_OF -> Match.oneOf(Values.decode(matcher.getAnyOf().getValuesList()).toArray());
      case NEGATION -> Match.not(fieldOf(matcher.getNegation()));
      case LIST -> Match.list(fieldsOf(matcher.getList()));
      case LIST_OF -> Match.listOf(fieldOf(matcher.getListOf()));
      case CONTAINS ->
          Match.contains(
              matcher.getContains().getMatchersList().stream().map(VectorsTest::fieldOf).toArray());
      case RECORD ->
          Match.record(
              Values.entries(matcher.getRecord().getEntriesMap(), each -> fieldOf((Matcher) each)));
      default -> {
        var range = matcher.getRange();
        Bound lower = range.getLower(), upper = range.getUpper();
        Object min = Values.decode(lower.getValue()), max = Values.decode(upper.getValue());
        if (range.getFamilyValue() != 0) yield raw;
        if (!range.hasUpper())
          yield lower.getExclusive() ? Match.greaterThan(min) : Match.atLeast(min);
        if (!range.hasLower()) yield upper.getExclusive() ? Match.lessThan(max) : Match.atMost(max);
        yield lower.getExclusive() || upper.getExclusive() ? raw : Match.between(min, max);
      }
    };
  }

  private static <B extends Message.Builder> B parse(JsonObject parent, String name, B message) {
    return parse(parent.get(name), message);
  }

  /** Reads protobuf's JSON mapping, as far as the vectors use it. */
  private static <B extends Message.Builder> B parse(JsonElement json, B message) {
    for (var field : message.getDescriptorForType().getFields()) {
      var value = json.getAsJsonObject().get(field.getJsonName());
      if (value == null) continue;
      if (field.isMapField())
        for (var entry : value.getAsJsonObject().entrySet()) {
          var pair = new JsonObject();
          pair.addProperty("key", entry.getKey());
          pair.add("value", entry.getValue());
          message.addRepeatedField(field, valueOf(pair, message, field));
        }
      else if (field.isRepeated())
        for (var each : value.getAsJsonArray())
          message.addRepeatedField(field, valueOf(each, message, field));
      else message.setField(field, valueOf(value, message, field));
    }
    return message;
  }

  private static Object valueOf(JsonElement json, Message.Builder parent, FieldDescriptor field) {
    if (field.getName().equals("timestamp_value")) {
      var at = Instant.parse(json.getAsString());
      return Timestamp.newBuilder().setSeconds(at.getEpochSecond()).setNanos(at.getNano()).build();
    }
    return switch (field.getJavaType()) {
      case BOOLEAN -> json.getAsBoolean();
      case LONG -> Long.parseLong(json.getAsString());
      case DOUBLE -> Double.parseDouble(json.getAsString());
      case BYTE_STRING -> ByteString.copyFrom(Base64.getDecoder().decode(json.getAsString()));
      case ENUM ->
          json.isJsonNull()
              ? NullValue.NULL_VALUE.getValueDescriptor()
              : field.getEnumType().findValueByName(json.getAsString());
      case MESSAGE -> parse(json, parent.newBuilderForField(field)).build();
      default -> json.getAsString();
    };
  }
}
