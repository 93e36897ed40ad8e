import com.hazelcast.client.HazelcastClient;
import com.hazelcast.client.config.ClientConfig;
import com.hazelcast.collection.IQueue;
import com.hazelcast.config.Config;
import com.hazelcast.core.Hazelcast;
import com.hazelcast.map.IMap;
import java.util.function.LongConsumer;

/** Hazelcast's Community Edition, which has no persistence. Like Raft, it waits for two of three copies. */
final class HazelcastGrid implements Grid {
  private final IMap<Long, String> map;
  private final IQueue<String> queue;

  static void serve(Cluster cluster, int node) {
    var config = new Config()
        .setProperty("hazelcast.phone.home.enabled", "false")
        .setProperty("hazelcast.socket.bind.any", "false")
        .setProperty("hazelcast.wait.seconds.before.join", "0");
    var network = config.getNetworkConfig().setPort(cluster.port(node)).setPortAutoIncrement(false);
    network.getInterfaces().setEnabled(true).addInterface("127.0.0.1");
    network.getJoin().getTcpIpConfig().setEnabled(true).setMembers(cluster.addresses());
    config.getMapConfig("map").setBackupCount(1).setAsyncBackupCount(1);
    config.getQueueConfig("queue").setBackupCount(1).setAsyncBackupCount(1);
    Hazelcast.newHazelcastInstance(config);
  }

  HazelcastGrid(Cluster cluster) throws InterruptedException {
    var config = new ClientConfig().setProperty("hazelcast.logging.type", "none");
    config.getNetworkConfig().setAddresses(cluster.addresses());
    var client = HazelcastClient.newHazelcastClient(config);
    while (client.getCluster().getMembers().size() < cluster.size()) Thread.sleep(100);
    map = client.getMap("map");
    queue = client.getQueue("queue");
  }

  @Override
  public void write(long key) {
    map.set(key, FILLER);
  }

  @Override
  public String get(long key) {
    return map.get(key);
  }

  @Override
  public void send(long number) throws InterruptedException {
    queue.put(FILLER + number);
  }

  @Override
  public void receive(LongConsumer handler) throws InterruptedException {
    handler.accept(Long.parseLong(queue.take().substring(FILLER.length())));
  }
}
