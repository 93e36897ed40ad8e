package dev.tuplet;

import com.google.protobuf.Empty;
import com.google.protobuf.Int32Value;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.Arrays;
import java.util.List;
import java.util.regex.Pattern;

/**
 * A connection to a cluster. Share one among all threads of a process.
 *
 * <pre>{@code
 * try (var client = TupletClient.connect("tuplet://10.0.0.1,10.0.0.2")) {
 *   Space space = client.space("default");
 * }
 * }</pre>
 *
 * <p>The client reconnects and retries by itself, and each call takes effect once. All its threads
 * are daemons.
 */
public final class TupletClient implements AutoCloseable {
  private static final Duration HEALTH_TIMEOUT = Duration.ofSeconds(5);

  private final Sender sender;

  private TupletClient(Sender sender) {
    this.sender = sender;
  }

  /**
   * Connects to the servers in {@code TUPLET_SERVER}, or else to {@code tuplet://127.0.0.1:7447}.
   */
  public static TupletClient connect() {
    return builder().connect();
  }

  /** Connects to these servers: see {@link Builder#url}. */
  public static TupletClient connect(String url) {
    return builder().url(url).connect();
  }

  /** Returns a builder, for certificates, a token or another timeout. */
  public static Builder builder() {
    return new Builder();
  }

  /** Returns a space. Sends no request: if the space does not exist, its calls fail. */
  public Space space(String name) {
    return new Space(sender, name);
  }

  /** Returns the calls that create and drop spaces. */
  public Admin admin() {
    return new Admin(sender);
  }

  /** Returns whether the node that this client uses answers within 5 seconds, and has a quorum. */
  public boolean isHealthy() {
    // On the wire, these messages equal those of the health service.
    var method = "grpc.health.v1.Health/Check";
    var serving = Int32Value.of(1);
    try {
      var status = sender.unaryOnce(method, Empty.getDefaultInstance(), serving, HEALTH_TIMEOUT);
      if (!status.equals(serving)) sender.opened().thenAcceptAsync(sender::leave, sender.thread);
      return status.equals(serving);
    } catch (TupletException unreachable) {
      return false;
    }
  }

  /**
   * Closes the client. Calls that wait for a tuple fail with {@code CLIENT_CLOSED}, and others get
   * 5 seconds to finish. Close workers first: otherwise their handlers are interrupted, and other
   * workers get the tuples.
   */
  @Override
  public void close() {
    sender.close();
  }

  /** The settings of a client. Unset ones come from environment variables. */
  public static final class Builder {
    private static final Pattern URL = Pattern.compile("tuplet(s?)://([^/?#\\s]+)/?");
    private static final Pattern ADDRESS =
        Pattern.compile("(\\[[\\p{XDigit}:.]+]|[\\w.-]+):\\d{1,5}");
    // The path of a Unix socket has at most 103 bytes on macOS.
    private static final int FOLDER_BYTES_MAX = 91;
    private static final Pattern LOOPBACK =
        Pattern.compile("(localhost|127(\\.\\d+){3}|\\[::1]):\\d+");

    private String url = variable("TUPLET_SERVER");
    private String token = variable("TUPLET_TOKEN");
    private Path tokenFile = token == null ? file("TUPLET_TOKEN_FILE") : null;
    private Path ca = file("TUPLET_CA");
    private Path cert = file("TUPLET_CERT");
    private Path key = file("TUPLET_KEY");
    private String serverName = variable("TUPLET_SERVER_NAME");
    private boolean expectsTls;
    private boolean exposeToken;
    private Duration timeout = Duration.ofSeconds(30);
    private Duration sessionLease = Duration.ofSeconds(10);

    private Builder() {}

    /**
     * Sets one or more nodes: {@code tuplet://host[:port][,host[:port]…]}, or {@code tuplets://…}
     * with TLS. The default port is 7447. On Linux, it can also be the data folder of a running
     * node, such as {@code ./data}. Default: {@code TUPLET_SERVER}, or else {@code
     * tuplet://127.0.0.1}.
     */
    public Builder url(String url) {
      this.url = url;
      return this;
    }

    /** Sets the access token. Default: {@code TUPLET_TOKEN}. */
    public Builder token(String token) {
      this.token = token;
      tokenFile = null;
      return this;
    }

    /**
     * Sets a file with the access token, which each new connection reads. Default: {@code
     * TUPLET_TOKEN_FILE}.
     */
    public Builder tokenFile(Path file) {
      tokenFile = file;
      token = null;
      return this;
    }

    /** Allows the token on connections without TLS, for networks that encrypt them. */
    public Builder exposeToken(boolean exposeToken) {
      this.exposeToken = exposeToken;
      return this;
    }

    /**
     * Sets a PEM file with the CAs to trust. Default: {@code TUPLET_CA}, or else those of the JVM.
     */
    public Builder ca(Path file) {
      ca = file;
      expectsTls = true;
      return this;
    }

    /**
     * Sets PEM files with this client's certificate and its key in PKCS #8. Default: {@code
     * TUPLET_CERT} and {@code TUPLET_KEY}.
     */
    public Builder cert(Path cert, Path key) {
      this.cert = cert;
      this.key = key;
      expectsTls = true;
      return this;
    }

    /**
     * Sets the name in the servers' certificates. Default: {@code TUPLET_SERVER_NAME}, or else the
     * host.
     */
    public Builder serverName(String name) {
      serverName = name;
      expectsTls = true;
      return this;
    }

    /**
     * Sets how long a call can take, retries included, up to 240 seconds. Time spent waiting for a
     * tuple does not count. Default: 30 seconds.
     */
    public Builder timeout(Duration timeout) {
      if (timeout.isNegative() || timeout.isZero() || timeout.compareTo(Sender.TIMEOUT_MAX) > 0)
        throw new IllegalArgumentException(
            "timeout must be positive and at most 240 s, got " + timeout);
      this.timeout = timeout;
      return this;
    }

    /**
     * Sets how long this client keeps its jobs and claims if it dies or is cut off: 1 second to 1
     * hour. Default: 10 seconds.
     */
    public Builder sessionLease(Duration lease) {
      if (lease.toSeconds() < 1 || lease.compareTo(Duration.ofHours(1)) > 0)
        throw new IllegalArgumentException("sessionLease must be from 1 s to 1 h, got " + lease);
      sessionLease = lease;
      return this;
    }

    /** Returns a client that connects on its first call, so the servers need not be up yet. */
    public TupletClient build() {
      return new TupletClient(sender());
    }

    /**
     * Connects. Throws {@link TupletException} if no server accepts the client within the timeout.
     */
    public TupletClient connect() {
      var sender = sender();
      try {
        Sender.unchecked(() -> sender.retry(Duration.ZERO, () -> Sender.await(sender.opened())));
        return new TupletClient(sender);
      } catch (TupletException error) {
        sender.close();
        throw error.reason().equals("DEADLINE") ? error.as("CONNECTION_LOST", true) : error;
      }
    }

    private Sender sender() {
      var text = url != null ? url : "tuplet://127.0.0.1";
      if (text.startsWith(".") || text.startsWith("/")) return folderSender(text);
      if (text.contains("@"))
        throw new IllegalArgumentException("a URL must contain no user or password; use a token");
      var parts = URL.matcher(text);
      List<String> addresses =
          !parts.matches()
              ? List.of("")
              : Arrays.stream(parts.group(2).split(",", -1))
                  .map(host -> host.matches(".*:\\d+") ? host : host + ":7447")
                  .toList();
      if (!addresses.stream().allMatch(ADDRESS.asMatchPredicate()))
        throw new IllegalArgumentException(
            "the URL must be tuplet://host[:port][,host[:port]...], got " + text);
      boolean hasTls = !parts.group(1).isEmpty();
      if (expectsTls && !hasTls)
        throw new IllegalArgumentException("use tuplets://... with certificates, got " + text);
      boolean isPrivate = hasTls || exposeToken || token == null && tokenFile == null;
      var mayConnect = LOOPBACK.asMatchPredicate().or(address -> isPrivate);
      if (!addresses.stream().allMatch(mayConnect))
        throw new IllegalArgumentException(
            "cannot send a token without TLS; use tuplets://..., got " + text);
      if (hasTls && (cert == null) != (key == null))
        throw new IllegalArgumentException(
            "a client certificate needs its key: set both or neither");
      for (var file : hasTls ? Arrays.asList(tokenFile, ca, cert, key) : Arrays.asList(tokenFile))
        if (file != null && !Files.isReadable(file))
          throw new IllegalArgumentException("cannot read the file " + file);
      var tls = hasTls ? new Access.Tls(ca, cert, key, serverName) : null;
      var access = new Access(tls, token, tokenFile, mayConnect);
      return new Sender(addresses, access, timeout, sessionLease);
    }

    private Sender folderSender(String text) {
      var folder = Path.of(text).toAbsolutePath().normalize().toString();
      int bytes = folder.getBytes(StandardCharsets.UTF_8).length;
      if (bytes > FOLDER_BYTES_MAX)
        throw new IllegalArgumentException(
            ("the path %s has %d bytes, but its socket allows only %d;"
                    + " use a shorter path, or a symbolic link to the folder")
                .formatted(folder, bytes, FOLDER_BYTES_MAX));
      if (expectsTls)
        throw new IllegalArgumentException("use tuplets://... with certificates, got " + text);
      var isLocal = LOOPBACK.asMatchPredicate().or(address -> address.startsWith("/"));
      boolean isPrivate = exposeToken || token == null && tokenFile == null;
      var access = new Access(null, token, tokenFile, isLocal.or(address -> isPrivate));
      return new Sender(List.of(folder + "/socket/grpc"), access, timeout, sessionLease);
    }

    private static String variable(String name) {
      var value = System.getenv(name);
      return value == null || value.isEmpty() ? null : value;
    }

    private static Path file(String name) {
      return variable(name) == null ? null : Path.of(variable(name));
    }
  }
}
