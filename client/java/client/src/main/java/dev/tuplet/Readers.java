package dev.tuplet;

import com.google.protobuf.InvalidProtocolBufferException;
import dev.tuplet.v1.CreateReaderRequest;
import dev.tuplet.v1.ListReadersRequest;
import dev.tuplet.v1.RemoveReaderRequest;
import dev.tuplet.v1.Value;
import java.time.Instant;
import java.util.List;
import java.util.Locale;

/** The named readers of a space. Each event of a reader becomes a job, even if no client runs. */
public final class Readers {
  /** A reader, its approximate backlog of events, and whether it has lost any. */
  public record Reader(String name, long events, boolean isOverflowed) {}

  private record Details(long id, String reason, String outcome, Instant at) {}

  private final Space space;

  Readers(Space space) {
    this.space = space;
  }

  /**
   * Creates a reader of these kinds of events, by default all. If it exists, it must have the same
   * template and kinds. Returns the template of its events: pass that to a worker.
   */
  public <T extends Record> Template<Event<T>> create(
      String name, Template<T> template, Event.Kind... kinds) {
    var request = CreateReaderRequest.newBuilder().setName(name).setTemplate(template.encoded);
    for (var kind : kinds) request.addKinds(Event.encode(kind));
    space.names().check(template.named);
    space.call(request);
    return Template.of("tuplet/event", name, Match.rest())
        .decodedBy(template.named, job -> decode(template, job));
  }

  /** Returns the readers, sorted by name. */
  public List<Reader> list() {
    var answer = space.call(ListReadersRequest.newBuilder()).getListReaders();
    return answer.getReadersList().stream()
        .map(each -> new Reader(each.getName(), each.getBacklog(), each.getOverflowed()))
        .toList();
  }

  /** Removes a reader and its events. Returns false if there is none with this name. */
  public boolean delete(String name) {
    var request = RemoveReaderRequest.newBuilder().setName(name);
    return space.call(request).getRemoveReader().getDeleted();
  }

  /** Semantics 12.2. */
  private static <T extends Record> Event<T> decode(Template<T> template, dev.tuplet.v1.Tuple job) {
    var kind = Event.Kind.valueOf(job.getFields(2).getStringValue().toUpperCase(Locale.ROOT));
    var tuple = decode(template, job.getFields(3));
    var old = decode(template, job.getFields(4));
    var details = Values.convert(Values.decode(job.getFields(5)), Details.class);
    var reason = details.reason == null ? "" : details.reason;
    var outcome =
        details.outcome == null
            ? null
            : Jobs.Outcome.valueOf(details.outcome.toUpperCase(Locale.ROOT));
    return new Event<>(kind, tuple, old, details.id, reason, outcome, details.at, null);
  }

  private static <T extends Record> T decode(Template<T> template, Value field) {
    try {
      // A tuple that is nested too deeply for a list comes as its bytes.
      var fields = dev.tuplet.v1.Tuple.newBuilder().mergeFrom(field.getBytesValue());
      var tuple = fields.addAllFields(field.getListValue().getValuesList()).build();
      return !field.hasNullValue() && template.matches(tuple) ? template.decode(tuple) : null;
    } catch (InvalidProtocolBufferException error) {
      throw new IllegalArgumentException("the event contains no tuple", error);
    }
  }
}
