package dev.tuplet;

import com.google.gson.JsonObject;
import com.google.gson.JsonParser;
import com.google.protobuf.ByteString;
import com.google.protobuf.InvalidProtocolBufferException;
import com.google.rpc.ErrorInfo;
import com.google.rpc.RetryInfo;
import com.google.rpc.Status;
import java.io.IOException;
import java.io.InputStreamReader;
import java.io.UncheckedIOException;
import java.lang.System.Logger.Level;
import java.nio.charset.StandardCharsets;
import java.util.Base64;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.ThreadLocalRandom;
import java.util.regex.Pattern;

/** The failure of a call, with a reason that programs can check. */
public final class TupletException extends RuntimeException {
  private static final long serialVersionUID = 1;
  private static final Map<String, JsonObject> ROWS = rows();

  /** Warn after this many failures in a row, which take longer than an election. */
  private static final int FAILURES_MIN = 8;

  /** A process repeats the warning for a reason after this time. */
  private static final long WARNING_NANOS = 60_000_000_000L;

  private static final Map<String, Long> WARNED_NANOS = new HashMap<>();

  private static final Pattern CHANGE = Pattern.compile("changes\\[(\\d+)]");

  /** The position of the change of a transaction that has failed, or -1. */
  int change = -1;

  /** With MUST_WAIT: the place of the transaction in a wait queue. */
  ByteString place = ByteString.EMPTY;

  final String text;
  private final String reason;
  private final String fix;
  private final boolean definite;
  private long retryAfterMs;
  private transient Object condition;

  TupletException(String reason, String text) {
    this(reason, text, null, flag(reason, "definite"));
  }

  /** Without a fix, it is that of proto/errors.json. */
  TupletException(String reason, String text, String fix, boolean definite) {
    this.reason = reason;
    this.text = text;
    this.fix = fix != null ? fix : column(reason, "action", "");
    this.definite = definite;
  }

  /** Returns why the call failed, such as {@code SPACE_NOT_FOUND}: see docs/reference/errors.md. */
  public String reason() {
    return reason;
  }

  /** Returns the gRPC status code, such as {@code NOT_FOUND}. */
  public String code() {
    return column(reason, "code", "UNKNOWN");
  }

  /** Returns true if the call changed nothing, and false if it may have had an effect. */
  public boolean definite() {
    return definite;
  }

  /** Returns whether the same call can succeed later. The client has already retried it. */
  public boolean retryable() {
    return flag(reason, "retryable");
  }

  /** Returns what to do. */
  public String fix() {
    return fix;
  }

  /**
   * In a transaction, returns the template or the tuple whose condition failed, as you passed it:
   * for {@code CONDITION_FAILED}, {@code KEY_EXISTS} and {@code TUPLE_MISSING}. For a tuple that
   * does not fit its record, returns it as a {@link Tuple}.
   */
  public Optional<Object> condition() {
    return Optional.ofNullable(condition);
  }

  @Override
  public String getMessage() {
    return reason + ": " + text + ". " + fix;
  }

  /** Whether the data of the call has no room. */
  boolean isFull() {
    return has(this, "SPACE_FULL", "DISK_FULL", "MEMORY_FULL");
  }

  /** Whether the claim of a completion continues after this error. */
  static boolean leavesClaim(Throwable error) {
    return has(error, "CONFLICT", "CONDITION_FAILED", "MUST_WAIT", "KEY_EXISTS", "TUPLE_BUSY");
  }

  static boolean has(Throwable error, String... reasons) {
    return error instanceof TupletException own && List.of(reasons).contains(own.reason);
  }

  /** The same error with another reason. */
  TupletException as(String reason, boolean definite) {
    var error = new TupletException(reason, text, fix, definite);
    error.change = change;
    error.place = place;
    return error.about(condition);
  }

  /** Sets the condition, which can be null, and returns this error. */
  TupletException about(Object condition) {
    this.condition = condition;
    return this;
  }

  /** The same error with more context. */
  TupletException saying(String context) {
    return new TupletException(reason, context + ": " + text, fix, definite);
  }

  /** The same error with the stack of this thread. */
  TupletException here() {
    return as(reason, definite);
  }

  /** Warns if this many failures in a row are more than a short fault (thresholds.md). */
  void warnOfRetries(int failures) {
    if (failures < FAILURES_MIN) return;
    synchronized (WARNED_NANOS) {
      var last = WARNED_NANOS.get(reason);
      if (last != null && System.nanoTime() - last < WARNING_NANOS) return;
      WARNED_NANOS.put(reason, System.nanoTime());
    }
    var warning = "still retrying after " + failures + " failures: " + getMessage();
    Sender.LOG.log(Level.WARNING, warning);
  }

  /** The pause after this many earlier failures: 25 ms, doubled up to 2 s. */
  long pauseMs(int failures) {
    warnOfRetries(failures + 1);
    long pause = Math.min(25L << Math.min(failures, 16), 2_000);
    return Math.max(ThreadLocalRandom.current().nextLong(pause / 2, pause), retryAfterMs);
  }

  /** The error that a server has sent. */
  static TupletException of(Status status) {
    var reason = "INTERNAL";
    var field = "";
    var place = "";
    long retryAfterMs = 0;
    try {
      for (var detail : status.getDetailsList()) {
        if (detail.is(ErrorInfo.class)) {
          var info = detail.unpack(ErrorInfo.class);
          reason = info.getReason();
          field = info.getMetadataOrDefault("field", "");
          place = info.getMetadataOrDefault("place", "");
        }
        if (detail.is(RetryInfo.class))
          retryAfterMs = Values.duration(detail.unpack(RetryInfo.class).getRetryDelay()).toMillis();
      }
    } catch (InvalidProtocolBufferException unreadable) {
      reason = "INTERNAL";
    }
    // Only a server that is older than this library does not know a part of its requests.
    if (reason.equals("UNKNOWN_FIELD") || reason.equals("ENUM_UNKNOWN")) reason = "NEEDS_UPGRADE";
    var error = new TupletException(reason, status.getMessage());
    error.retryAfterMs = retryAfterMs;
    error.place = ByteString.copyFrom(Base64.getDecoder().decode(place));
    var change = CHANGE.matcher(field);
    if (change.find()) error.change = Integer.parseInt(change.group(1));
    return error;
  }

  static TupletException invalid(String text, String fix) {
    return new TupletException("REQUEST_INVALID", text, fix, true);
  }

  static TupletException mismatch(String text, String fix) {
    return new TupletException("FIELD_MISMATCH", text, fix, true);
  }

  static TupletException closed(boolean definite) {
    return new TupletException(
        "CLIENT_CLOSED", "the client was closed", "Use another client.", definite);
  }

  /** Keeps the thread's interrupt for its caller. */
  static TupletException interrupted() {
    Thread.currentThread().interrupt();
    return new TupletException(
        "CANCELLED", "the thread was interrupted", "Nothing has changed.", true);
  }

  private static boolean flag(String reason, String name) {
    return Boolean.parseBoolean(column(reason, name, "false"));
  }

  private static String column(String reason, String name, String unknown) {
    return ROWS.containsKey(reason) ? ROWS.get(reason).get(name).getAsString() : unknown;
  }

  private static Map<String, JsonObject> rows() {
    var rows = new HashMap<String, JsonObject>();
    try (var file = TupletException.class.getResourceAsStream("errors.json")) {
      for (var row :
          JsonParser.parseReader(new InputStreamReader(file, StandardCharsets.UTF_8))
              .getAsJsonArray())
        rows.put(row.getAsJsonObject().get("reason").getAsString(), row.getAsJsonObject());
    } catch (IOException error) {
      throw new UncheckedIOException(error);
    }
    return rows;
  }
}
