package dev.tuplet;

import io.grpc.ChannelCredentials;
import io.grpc.Grpc;
import io.grpc.InsecureChannelCredentials;
import io.grpc.ManagedChannelBuilder;
import io.grpc.Metadata;
import io.grpc.TlsChannelCredentials;
import io.grpc.netty.shaded.io.grpc.netty.NettyChannelBuilder;
import io.grpc.netty.shaded.io.netty.channel.ChannelOption;
import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.concurrent.TimeUnit;
import java.util.function.Predicate;

/**
 * The certificates and the token of a client. Each connection reads their files again, so they can
 * be renewed.
 *
 * @param mayConnect whether the token is safe on its way to an address
 */
record Access(Access.Tls tls, String token, Path tokenFile, Predicate<String> mayConnect) {
  private static final Metadata.Key<String> AUTHORIZATION =
      Metadata.Key.of("authorization", Metadata.ASCII_STRING_MARSHALLER);
  private static final Metadata.Key<byte[]> NAME =
      Metadata.Key.of("client-name-bin", Metadata.BINARY_BYTE_MARSHALLER);

  /** The settings of TLS. Each can be null. */
  record Tls(Path ca, Path cert, Path key, String serverName) {}

  ManagedChannelBuilder<?> channel(String address) throws IOException {
    var credentials = InsecureChannelCredentials.create();
    if (tls != null) {
      var secure = TlsChannelCredentials.newBuilder();
      if (tls.ca != null) secure.trustManager(tls.ca.toFile());
      if (tls.cert != null) secure.keyManager(tls.cert.toFile(), tls.key.toFile());
      credentials = secure.build();
    }
    var channel =
        builderFor(address, credentials)
            // Notices a node that was cut off, also while all calls wait. gRPC allows no shorter
            // time.
            .keepAliveTime(10, TimeUnit.SECONDS)
            .keepAliveTimeout(5, TimeUnit.SECONDS)
            .disableRetry();
    return tls == null || tls.serverName == null
        ? channel
        : channel.overrideAuthority(tls.serverName);
  }

  /** The address is {@code host:port}, or the absolute path of a Unix socket. */
  private static ManagedChannelBuilder<?> builderFor(
      String address, ChannelCredentials credentials) {
    if (address.startsWith("/")) {
      var target = "unix://" + Path.of(address).toUri().getRawPath();
      var builder = Grpc.newChannelBuilder(target, credentials);
      // gRPC sets this option of TCP, and Netty would warn of it at each connection.
      if (builder instanceof NettyChannelBuilder netty)
        netty.withOption(ChannelOption.SO_KEEPALIVE, null);
      return builder.overrideAuthority("localhost");
    }
    return Grpc.newChannelBuilder(
        "dns:///" + address.replace("[", "%5B").replace("]", "%5D"), credentials);
  }

  Metadata metadata() throws IOException {
    var metadata = new Metadata();
    var text = tokenFile != null ? Files.readString(tokenFile) : token != null ? token : "";
    text.lines()
        .filter(line -> !line.isBlank())
        .findFirst()
        .ifPresent(line -> metadata.put(AUTHORIZATION, "Bearer " + line.strip()));
    metadata.put(NAME, ("java " + ProcessHandle.current().pid()).getBytes(StandardCharsets.UTF_8));
    return metadata;
  }
}
