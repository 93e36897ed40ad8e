package dev.tuplet;

import java.io.IOException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.net.URI;
import java.util.Queue;
import java.util.concurrent.ConcurrentLinkedQueue;

/** A TCP proxy that can drop answers and break connections. */
final class Proxy {
  volatile boolean losesAnswers;
  private volatile boolean isCut;
  private final ServerSocket port = new ServerSocket(0, 50, InetAddress.getByName("127.0.0.1"));
  private final Queue<Socket> sockets = new ConcurrentLinkedQueue<>();

  Proxy(String url) throws IOException {
    var target = URI.create(url);
    start(
        () -> {
          while (true) accept(port.accept(), target);
        });
  }

  String address() {
    return "127.0.0.1:" + port.getLocalPort();
  }

  /** Breaks all connections, and refuses new ones. */
  synchronized void cut() throws IOException {
    isCut = true;
    while (!sockets.isEmpty()) sockets.remove().close();
  }

  void mend() {
    losesAnswers = false;
    isCut = false;
  }

  private synchronized void accept(Socket client, URI target) throws IOException {
    if (isCut) {
      client.close();
      return;
    }
    var server = new Socket(target.getHost(), target.getPort());
    sockets.add(client);
    sockets.add(server);
    start(() -> copy(client, server, false));
    start(() -> copy(server, client, true));
  }

  private void copy(Socket from, Socket to, boolean isAnswer) throws IOException {
    try (from;
        to) {
      to.setTcpNoDelay(true);
      var bytes = new byte[65_536];
      for (int count; (count = from.getInputStream().read(bytes)) > 0; )
        if (!(isAnswer && losesAnswers)) to.getOutputStream().write(bytes, 0, count);
    }
  }

  private interface Code {
    void run() throws Exception;
  }

  private static void start(Code code) {
    Sender.daemons("proxy")
        .newThread(
            () -> {
              try {
                code.run();
              } catch (Exception broken) {
                // The connection has ended.
              }
            })
        .start();
  }
}
