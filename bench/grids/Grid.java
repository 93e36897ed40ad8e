import java.nio.file.Path;
import java.util.List;
import java.util.function.LongConsumer;

/** A client of one system. All threads share it. */
interface Grid {
  /** With a number, each item has about 100 bytes. */
  String FILLER = "x".repeat(84);

  /** Stores an item under a key. Only the workload {@code put} repeats keys. */
  void write(long key) throws Exception;

  /** Returns the item with a key, or null. Only Hazelcast has the workloads {@code put} and {@code get}. */
  default String get(long key) {
    throw new UnsupportedOperationException();
  }

  /** Adds an item to the queue. */
  void send(long number) throws Exception;

  /** Waits for an item of the queue, passes it on, and returns when the system has confirmed its removal. */
  void receive(LongConsumer handler) throws Exception;

  /** The servers of a system. Each has two ports on loopback: {@code port} and {@code peerPort}. */
  record Cluster(List<Integer> ports) {
    int size() {
      return ports.size() / 2;
    }

    int port(int node) {
      return ports.get(node);
    }

    int peerPort(int node) {
      return ports.get(size() + node);
    }

    List<String> addresses() {
      return ports.stream().limit(size()).map(port -> "127.0.0.1:" + port).toList();
    }

    static Cluster parse(String ports) {
      return new Cluster(List.of(ports.split(",")).stream().map(Integer::valueOf).toList());
    }
  }

  /** Starts a server. Arguments: system, ports, folder, and the number of the node from 0. */
  static void main(String[] args) throws Exception {
    var cluster = Cluster.parse(args[1]);
    var folder = Path.of(args[2]);
    int node = Integer.parseInt(args[3]);
    switch (args[0]) {
      case "hazelcast" -> HazelcastGrid.serve(cluster, node);
      case "ignite" -> IgniteGrid.serve(cluster, node, folder);
      default -> KafkaGrid.serve(cluster, node, folder, args[0].equals("kafka-fsync"));
    }
    Thread.currentThread().join();
  }
}
