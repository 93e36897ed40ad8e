package dev.tuplet;

import static org.junit.jupiter.api.Assertions.assertEquals;

import java.util.List;
import org.junit.jupiter.api.Test;

/** Lists and wakes waiting jobs. */
class WaitQueueTest extends ServerTestBase {
  @Test
  void aWaitingJobIsListedAndCanBeRedriven() throws Exception {
    var order = Template.of("order", 1);
    var paid = Template.of("paid", "north");
    space.write(Tuple.of("paid", "North"));
    space.write(Tuple.of("order", 1));
    try (var worker = space.worker(order, claim -> List.of(claim.waitFor("payment", paid)))) {
      until(() -> !space.waitQueues(paid, 1).queues().isEmpty());
    }
    var queue = space.waitQueues(Template.of(Tuple.class), 20).queues().get(0);
    assertEquals(Tuple.of("paid", "North"), queue.nearest());
    assertEquals(List.of(1), queue.differingFields());
    var place = space.waitQueueOf(queue.waiters().get(0).id()).orElseThrow();
    assertEquals(Tuple.of("order", 1), place.job().tuple());
    assertEquals("payment", place.job().step());
    assertEquals(0, space.jobs().redrive(order));
    assertEquals(1, space.jobs().redrive(order, State.WAITING));
    assertEquals(1, space.count(order, State.READY));
  }
}
