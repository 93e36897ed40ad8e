package dev.tuplet.spring;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import dev.tuplet.Claim;
import dev.tuplet.Event;
import dev.tuplet.Failure;
import dev.tuplet.Space;
import dev.tuplet.Template;
import dev.tuplet.TestServer;
import dev.tuplet.TupletClient;
import java.net.ServerSocket;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.LinkedBlockingQueue;
import org.junit.jupiter.api.Test;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.boot.health.contributor.HealthIndicator;
import org.springframework.boot.health.contributor.Status;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.annotation.Transactional;
import org.springframework.transaction.support.AbstractPlatformTransactionManager;
import org.springframework.transaction.support.DefaultTransactionStatus;

/** The starter, in real applications of Spring Boot. */
class StarterTest {
  private static final TestServer server = new TestServer();

  @EnableAutoConfiguration
  static class Application {}

  record Nap() {}

  record Awake(List<String> reasons) {}

  static class Napping {
    final CountDownLatch running = new CountDownLatch(1);

    @TupletWorker(claimTimeout = "1m")
    List<Awake> nap(Claim<Nap> claim) throws InterruptedException {
      if (claim.failures() == 0) throw new Failure("not yet").retryIn(Duration.ofMillis(1));
      running.countDown();
      Thread.sleep(500);
      return List.of(new Awake(claim.reasons()));
    }
  }

  static class Early {
    @TupletWorker
    CompletableFuture<Awake> nap(Nap nap) {
      return new CompletableFuture<>();
    }
  }

  record Bill(boolean hasStep) {}

  record Billed() {}

  static class Billing {
    @TupletWorker
    @Transactional
    public Billed bill(Claim<Bill> claim) throws Exception {
      if (claim.tuple().hasStep()) claim.step("invoice", key -> {});
      return new Billed();
    }
  }

  @SuppressWarnings("serial")
  static class Database extends AbstractPlatformTransactionManager {
    @Override
    protected Object doGetTransaction() {
      return this;
    }

    @Override
    protected void doBegin(Object transaction, TransactionDefinition definition) {}

    @Override
    protected void doCommit(DefaultTransactionStatus status) {}

    @Override
    protected void doRollback(DefaultTransactionStatus status) {}
  }

  @Test
  void aTransactionalWorkerCannotRunSteps() throws Exception {
    try (var context = start("default", Billing.class, Database.class)) {
      var space = context.getBean(Space.class);
      var bills = Template.of(Bill.class);
      var ends = new LinkedBlockingQueue<Event<Bill>>();
      space.notify(bills, ends::add, Event.Kind.DEAD, Event.Kind.COMPLETED);
      space.write(new Bill(false));
      assertEquals(Event.Kind.COMPLETED, ends.take().kind());
      space.write(new Bill(true));
      assertTrue(ends.take().reason().contains("move @Transactional"));
    }
  }

  @Test
  void anAnnotatedMethodIsAWorker() throws Exception {
    try (var context = start("default", Shipping.class)) {
      var space = context.getBean(Space.class);
      space.write(new Shipping.Order(17, "book"));
      assertEquals(17, space.take(Template.of(Shipping.Shipped.class)).id());
      while (health(context) != Status.UP) Thread.sleep(100);
    }
  }

  @Test
  void theApplicationStartsWhileTheClusterIsAway() throws Exception {
    String address;
    try (var free = new ServerSocket(0)) {
      address = "127.0.0.1:" + free.getLocalPort();
    }
    try (var context = startAt("tuplet://" + address, "default", Shipping.class)) {
      assertEquals(Status.DOWN, health(context));
      try (var late = new TestServer("--listen=" + address)) {
        var space = context.getBean(Space.class);
        space.write(new Shipping.Order(18, "book"));
        assertEquals(18, space.take(Template.of(Shipping.Shipped.class)).id());
      }
    }
  }

  @Test
  void theReadmeShowsTheTestedWorker() throws Exception {
    var source = Files.readString(Path.of("src/test/java/dev/tuplet/spring/Shipping.java"));
    var worker = source.substring(source.indexOf("@Component")).replaceAll("\\s", "");
    assertTrue(Files.readString(Path.of("../README.md")).replaceAll("\\s", "").contains(worker));
  }

  @Test
  void handlersCanFinishWhenTheApplicationStops() throws Exception {
    try (var context = start("default", Napping.class)) {
      context.getBean(Space.class).write(new Nap());
      context.getBean(Napping.class).running.await();
    }
    try (var client = TupletClient.builder().url(server.url()).connect()) {
      assertEquals(
          List.of(new Awake(List.of("not yet"))),
          client.space("default").readMany(Template.of(Awake.class), 9));
    }
  }

  @Test
  void healthIsDownAfterAWorkerHasFailed() throws Exception {
    try (var context = start("nowhere", Shipping.class)) {
      while (health(context) != Status.DOWN) Thread.sleep(100);
    }
  }

  @Test
  void aHandlerThatReturnsAFutureIsRejected() {
    var error = assertThrows(RuntimeException.class, () -> start("default", Early.class).close());
    assertTrue(error.getCause().getMessage().contains("must do its work before it returns"));
  }

  private static ConfigurableApplicationContext start(String space, Class<?>... beans) {
    return startAt(server.url(), space, beans);
  }

  private static ConfigurableApplicationContext startAt(
      String url, String space, Class<?>... beans) {
    var application = new SpringApplication(Application.class);
    application.addPrimarySources(List.of(beans));
    return application.run(
        "--tuplet.server=" + url,
        "--tuplet.space=" + space,
        "--spring.main.lazy-initialization=true",
        "--spring.main.banner-mode=off",
        "--logging.level.root=off");
  }

  private static Status health(ConfigurableApplicationContext context) {
    return context.getBean("tupletHealthIndicator", HealthIndicator.class).health().getStatus();
  }
}
