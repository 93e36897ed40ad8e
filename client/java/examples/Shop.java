import static java.time.Duration.ofSeconds;

import com.sun.net.httpserver.HttpServer;
import dev.tuplet.*;
import java.net.InetSocketAddress;
import java.util.*;
import java.util.concurrent.Executors;

/** A shop in space-based architecture. Without arguments, it is the manager, which starts the other parts. */
public class Shop {
  record Stock(String item, long cents, long left) {}
  record Bill(String customer, long cents) {}
  record Order(String id, String customer, String item, long cents, String state) { // the state names the next unit
    Order becomes(String next) { return new Order(id, customer, item, cents, next); }
  }
  record Alive(String part, int number, String token) {}

  static final Template<Order> ORDERS = Template.of(Order.class);
  static final Map<String, Handler<Order>> UNITS = Map.of("stock", Shop::reserve, "billing", Shop::bill);
  static final long PID = ProcessHandle.current().pid();
  static final Space space = TupletClient.builder().timeout(ofSeconds(240)).sessionLease(ofSeconds(3)).connect().space("default");

  /** Load balancer: turns PUT /ID/CUSTOMER/ITEM into an order, which the next free unit claims. */
  static AutoCloseable balancer() throws Exception {
    var catalog = space.view(Template.of(Stock.class), Stock::item); // a copy in this process
    var server = HttpServer.create(new InetSocketAddress("127.0.0.1", Integer.getInteger("shop.port", 8080)), 0);
    server.setExecutor(Executors.newCachedThreadPool());
    server.createContext("/", http -> {
      String[] path = http.getRequestURI().getPath().split("/");
      var stock = catalog.get(path.length == 4 && http.getRequestMethod().equals("PUT") ? path[3] : "");
      var answer = stock.map(known -> place(new Order(path[1], path[2], known.item(), known.cents(), "stock")));
      http.sendResponseHeaders(answer.map(state -> state.equals("pending") ? 202 : 200).orElse(404), 0);
      try (http) { http.getResponseBody().write((answer.orElse("not found") + "\n").getBytes()); }
    });
    server.start();
    return () -> server.stop(0);
  }

  /** Writes a tuple unless its key is taken, and returns whether it did. */
  static boolean add(Record tuple) {
    try {
      space.write(tuple);
      return true;
    } catch (TupletException error) {
      if (error.reason().equals("KEY_EXISTS")) return false;
      throw error;
    }
  }

  static String place(Order order) {
    var same = ORDERS.where("id", order.id());
    add(order); // a repeated request finds the first order
    System.out.println(PID + " received " + order.id());
    var done = space.readAsync(same.where("state", Match.oneOf("billed", "sold out")), ofSeconds(10));
    return done.join().map(Order::state).orElse("pending");
  }

  /** Processing unit: lowers the stock, and passes the order on to billing, in one step. */
  static List<Order> reserve(Claim<Order> claim) {
    var order = claim.tuple();
    var inStock = Template.of(Stock.class).where("item", order.item()).where("left", Match.atLeast(1));
    System.out.println(PID + " reserving " + order.id());
    try {
      claim.complete(tx -> {
        tx.increment(inStock, "left", -1);
        tx.put(order.becomes("billing"));
      });
      return List.of();
    } catch (TupletException error) {
      if (error.reason().equals("CONDITION_FAILED")) return List.of(order.becomes("sold out"));
      throw error;
    }
  }

  /** Processing unit: adds the price to the customer's bill, and ends the order, in one step. */
  static List<Order> bill(Claim<Order> claim) throws InterruptedException {
    var order = claim.tuple();
    System.out.println(PID + " billing " + order.id());
    Thread.sleep(100); // slow work
    claim.complete(tx -> {
      long cents = tx.get(Bill.class, order.customer()).map(Bill::cents).orElse(0L);
      tx.put(new Bill(order.customer(), cents + order.cents()));
      tx.put(order.becomes("billed"));
    });
    return List.of();
  }

  /** Runs a part, and renews its heartbeat, until it is replaced. Extra processes stop when no order waits. */
  static void run(Alive me) throws Exception {
    System.out.println(PID + " started " + me.part() + " " + me.number());
    var key = List.of(me.part(), me.number());
    var inbox = ORDERS.where("state", me.part());
    var options = WorkerOptions.defaults().maxErrors(0);
    try (var part = me.part().equals("balancer") ? balancer() : space.worker(inbox, options, UNITS.get(me.part()))) {
      do {
        space.put(Write.of(me).lease(ofSeconds(5)));
        Thread.sleep(1000);
      } while (space.get(Alive.class, key).orElse(me).equals(me) && (me.number() == 1 || space.count(inbox, State.READY, State.CLAIMED) > 0));
    }
    System.out.println(PID + " stopped " + me.part() + " " + me.number());
  }

  /** Deployment manager: keeps one process for each part, and adds one for each 20 waiting orders. */
  static void manage() throws Exception {
    // The same definitions as in shop.clj, so that both programs can share a space.
    space.define(Definition.of("alive").key("1", "2").unique());
    for (var tag : List.of("order", "stock", "bill")) space.define(Definition.of(tag).key("1").unique());
    add(new Stock("book", 1200, 1000));
    add(new Stock("lamp", 4500, 5));
    String classPath = System.getProperty("java.class.path");
    for (; ; Thread.sleep(1000))
      for (String part : List.of("balancer", "stock", "billing"))
        for (int number = 1; number <= Math.min(4, 1 + space.count(ORDERS.where("state", part), State.READY, State.CLAIMED) / 20); number++) {
          String token = UUID.randomUUID().toString();
          var alive = Write.of(new Alive(part, number, token)).lease(ofSeconds(60)); // time to start
          if (add(alive))
            new ProcessBuilder("java", "-cp", classPath, "Shop", part, "" + number, token).inheritIO().start();
        }
  }

  public static void main(String[] args) throws Exception {
    if (args.length == 0) manage();
    else run(new Alive(args[0], Integer.parseInt(args[1]), args[2]));
  }
}
