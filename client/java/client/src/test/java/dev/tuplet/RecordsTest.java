package dev.tuplet;

import static org.junit.jupiter.api.Assertions.assertEquals;

import java.math.BigDecimal;
import java.time.Instant;
import java.util.Collection;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.UUID;
import org.junit.jupiter.api.Test;

/** Records as tuples and templates. */
class RecordsTest extends ServerTestBase {
  enum Size {
    SMALL,
    LARGE
  }

  record Line(String item, int count) {}

  @Tag("parcel")
  record Box(
      long id,
      Size size,
      String note,
      List<Line> lines,
      Map<String, Float> weights,
      Instant at,
      UUID key,
      BigDecimal price) {}

  @Test
  void recordsAreTuplesThatOtherLanguagesCanRead() throws Exception {
    var key = UUID.randomUUID();
    var box =
        new Box(
            1,
            Size.LARGE,
            null,
            List.of(new Line("a", 2)),
            Map.of("a", 0.5f),
            Instant.EPOCH,
            key,
            new BigDecimal("1.50"));
    space.write(box);
    var fields =
        Tuple.of(
            "parcel",
            1,
            "LARGE",
            null,
            List.of(Map.of("item", "a", "count", 2)),
            Map.of("a", 0.5),
            Instant.EPOCH,
            key.toString(),
            "1.50");
    assertEquals(
        Optional.of(fields), space.readAsync(Template.of("parcel", Match.rest()), SHORT).get());
    assertEquals(0L, space.count(Template.of(Box.class).where("size", Size.SMALL)));
    assertEquals(box, space.take(Template.of(Box.class).where("size", Size.LARGE)));
    invalid("has no component", () -> Template.of(Box.class).where("name", 1));
    invalid("expected long", () -> Template.of(Box.class).where("id", "1"));
    invalid("cannot store a java.lang.Object", () -> Tuple.of("a", new Object()));
    invalid("surrogate", () -> Tuple.of("\ud800"));
  }

  @Test
  void componentsComeBackInTheirDeclaredTypesOrAreRejected() throws Exception {
    record Scale(float grams, Collection<Integer> marks) {}
    record Unreadable(List<Runnable> commands) {}
    space.write(new Scale(0.1f, List.of(1)));
    assertEquals(
        Optional.of(new Scale(0.1f, List.of(1))),
        space.readIfExists(Template.of(Scale.class).where("grams", 0.1)));
    invalid("Unreadable.commands", () -> space.write(new Unreadable(List.of())));
  }

  @Test
  void genericTypesAreRejectedBeforeAnythingChanges() throws Exception {
    record Envelope<T>(T body) {}
    invalid("Envelope.body", () -> space.write(new Envelope<>(new Line("a", 1))));
    invalid("Envelope.body", () -> Template.of(Envelope.class));
    space.write(Tuple.of("generic"));
    try (var claim = space.claim(Template.of("generic"))) {
      invalid(
          "in a record", () -> claim.step("load", List.class, key -> List.of(new Line("a", 1))));
    }
  }

  @Test
  void anUnknownConstantDoesNotBlockTheTuplesBehindIt() throws Exception {
    record Shirt(Size size) {}
    space.writeMany(
        List.of(Tuple.of("shirt", "HUGE"), new Shirt(Size.SMALL), new Shirt(Size.LARGE)));
    var shirts = Template.of(Shirt.class);
    assertEquals(Size.SMALL, space.take(shirts).size());
    until(() -> space.count(shirts, State.READY) == 2);
    try (var claim = space.claim(shirts)) {
      assertEquals(Size.LARGE, claim.tuple().size());
    }
    try (var claim = space.claim(Template.of("shirt", "HUGE"))) {
      assertEquals(0, claim.failures());
    }
  }

  @Test
  void aDefinedRecordIsCheckedAndCanGetAField() throws Exception {
    record Berth(long id, Size size, String deck) {}
    @Tag("berth")
    record NewBerth(long id, Size size, String deck, Optional<String> guest) {}
    space.define(Definition.of(Berth.class).key("id").unique());
    space.writeMany(List.of(new Berth(1, Size.SMALL, "A"), new Berth(2, Size.SMALL, "A")));
    fails("FIELD_MISMATCH", () -> space.put(new Berth(3, Size.SMALL, null)));
    fails("FIELD_MISMATCH", () -> space.put(Tuple.of("berth", 3, "HUGE", "A")));
    fails("FIELD_MISMATCH", () -> space.get(Berth.class, "1"));

    space.define(Definition.of(NewBerth.class).key("id").unique().version(2));
    space.put(new NewBerth(1, Size.SMALL, "A", Optional.of("ann")));
    assertEquals(2L, space.count(Template.of(Berth.class)));
    assertEquals(
        new NewBerth(2, Size.SMALL, "A", Optional.empty()),
        space.take(Template.of(NewBerth.class).where("guest", null)));
    space.put(new Berth(1, Size.LARGE, "B"));
    assertEquals(
        Optional.of(new NewBerth(1, Size.LARGE, "B", Optional.of("ann"))),
        space.get(NewBerth.class, 1));
  }

  @Test
  void aTupleThatDoesNotFitItsRecordStays() throws Exception {
    space.write(Tuple.of("line", "a", 1L << 40));
    invalid("does not fit", () -> space.take(Template.of(Line.class)));
    assertEquals(1L << 40, space.take(Template.of("line", Match.rest())).getLong(2));
  }
}
