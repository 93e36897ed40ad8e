package dev.tuplet.spring;

import org.springframework.stereotype.Component;

@Component
public class Shipping {
  public record Order(long id, String item) {}

  public record Shipped(long id) {}

  @TupletWorker(concurrency = "${shipping.workers:4}")
  public Shipped ship(Order order) {
    return new Shipped(order.id());
  }
}
