package dev.tuplet.spring;

import static org.springframework.util.StringUtils.hasLength;

import dev.tuplet.TupletClient;
import java.nio.file.Path;
import java.time.Duration;
import org.springframework.boot.context.properties.ConfigurationProperties;
import org.springframework.boot.context.properties.bind.DefaultValue;

/**
 * The properties {@code tuplet.*}. {@link TupletClient.Builder} explains them and their defaults.
 *
 * @param server the nodes, such as {@code tuplet://a,b,c}
 * @param space the space of the {@code Space} bean, and of workers that name none
 * @param token the access token
 * @param tokenFile a file with the access token
 * @param exposeToken whether to send the token without TLS
 * @param ca a file with the CAs to trust
 * @param cert a file with the certificate of this client
 * @param key a file with its key
 * @param serverName the name in the servers' certificates
 * @param timeout how long a call can take
 * @param sessionLease how long until other workers get this process's jobs if it dies
 */
@ConfigurationProperties("tuplet")
public record TupletProperties(
    String server,
    @DefaultValue("default") String space,
    String token,
    String tokenFile,
    boolean exposeToken,
    String ca,
    String cert,
    String key,
    String serverName,
    Duration timeout,
    Duration sessionLease) {

  /** Does not connect, so that the application can start while the cluster is away. */
  TupletClient build() {
    var builder = TupletClient.builder().exposeToken(exposeToken);
    if (hasLength(server)) builder.url(server);
    if (hasLength(tokenFile)) builder.tokenFile(path(tokenFile));
    if (hasLength(token)) builder.token(token);
    if (hasLength(ca)) builder.ca(path(ca));
    if (hasLength(cert) || hasLength(key)) builder.cert(path(cert), path(key));
    if (hasLength(serverName)) builder.serverName(serverName);
    if (timeout != null) builder.timeout(timeout);
    if (sessionLease != null) builder.sessionLease(sessionLease);
    return builder.build();
  }

  /** Leaves out the token. */
  @Override
  public String toString() {
    return "TupletProperties[server=" + server + ", space=" + space + "]";
  }

  private static Path path(String file) {
    return hasLength(file) ? Path.of(file) : null;
  }
}
