package dev.tuplet;

import static org.junit.jupiter.api.Assertions.assertEquals;

import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.function.Consumer;
import java.util.function.Function;
import org.junit.jupiter.api.Test;

/** An old program writes back what a newer one has stored. */
class WriteBackTest extends ServerTestBase {
  record Address(String city) {}

  record Customer(long id, Address home, Map<String, Address> others, List<Address> past) {
    Customer movedTo(String city) {
      var moved = new Address(city);
      var copies = past.stream().map(each -> new Address(each.city)).toList();
      return new Customer(id, moved, Map.of("work", moved), copies);
    }
  }

  @Tag("customer")
  record NewCustomer(long id, Object home, Object others, Object past, Optional<String> note) {}

  private static final Template<Customer> CUSTOMERS = Template.of(Customer.class);

  private static Tuple stored(long id, String city) {
    var address = Map.of("city", city, "zip", "zip " + id);
    var past = List.of(Map.of("city", "Ulm", "zip", "old " + id));
    return Tuple.of("customer", id, address, Map.of("work", address), past, "note");
  }

  private static Space spaceWith(String name, boolean isUnique) {
    var own = client.admin().createSpace(name);
    var definition = Definition.of(NewCustomer.class);
    own.define(isUnique ? definition.key("id").unique() : definition);
    own.write(stored(1, "Bonn"));
    return own;
  }

  private static void expect(Space own, Tuple... tuples) {
    assertEquals(List.of(tuples), own.readMany(Template.of(Tuple.class).orderBy("1"), State.READY));
  }

  @Test
  void unknownKeysSurviveByTheirPath() throws Exception {
    var own = spaceWith("write-back", true);
    List<Consumer<String>> ways =
        List.of(
            city -> own.transact(tx -> tx.put(tx.get(Customer.class, 1).get().movedTo(city))),
            city -> own.transact(tx -> tx.write(tx.take(CUSTOMERS).movedTo(city))),
            city -> own.put(own.get(Customer.class, 1).get().movedTo(city)),
            city -> own.write(own.takeIfExists(CUSTOMERS).get().movedTo(city)),
            city -> {
              var claim = own.claimMany(CUSTOMERS, 1).getFirst();
              claim.complete(claim.tuple().movedTo(city));
            },
            city -> {
              var claim = own.claimMany(CUSTOMERS, 1).getFirst();
              own.transact(
                  tx -> {
                    tx.complete(claim);
                    tx.write(claim.tuple().movedTo(city));
                  });
            },
            city -> {
              var moved = new Address(city);
              var values = Map.of("home", moved, "others", Map.of("work", moved));
              own.update(CUSTOMERS.where("id", 1), values);
            });
    for (int at = 0; at < ways.size(); at++) {
      ways.get(at).accept("city " + at);
      expect(own, stored(1, "city " + at));
    }
  }

  @Test
  void theyOutlastTheStepThatHasTakenTheirTuple() throws Exception {
    var own = spaceWith("write-back-steps", false);
    own.write(Tuple.of("job"));
    Handler<Tuple> handler =
        claim -> {
          var held = claim.transact("hold", Customer.class, tx -> tx.take(CUSTOMERS));
          claim.sleep("pause", SHORT);
          return List.of(held.movedTo("Kiel"));
        };
    try (var _ = own.worker(Template.of("job"), handler)) {
      until(() -> own.count(Template.of("job")) == 0);
    }
    expect(own, stored(1, "Kiel"));
  }

  @Test
  void aChangedListIsRefused() {
    var own = spaceWith("write-back-list", true);
    var old = own.get(Customer.class, 1).get();
    for (var past : List.of(List.<Address>of(), List.of(old.past.get(0), new Address("Kiel")))) {
      var changed = new Customer(1, old.home, old.others, past);
      var text =
          "FIELD_MISMATCH: the list past has changed, so its elements would lose the stored key"
              + " Address.zip";
      throwing(TupletException.class, text, () -> own.put(changed));
      throwing(
          TupletException.class, text, () -> own.update(CUSTOMERS.where("id", 1), "past", past));
    }
    expect(own, stored(1, "Bonn"));
  }

  @Test
  void withoutAKeyItIsNotGuessedWhichTupleARecordReplaces() {
    var own = spaceWith("write-back-many", false);
    own.write(stored(2, "Bonn"));
    fails(
        "FIELD_MISMATCH",
        () -> own.transact(tx -> tx.takeMany(CUSTOMERS).forEach(c -> tx.write(c.movedTo("Kiel")))));
    Function<Customer, Customer> withCopiedList =
        c -> new Customer(c.id, c.home, c.others, c.movedTo("Kiel").past);
    fails(
        "FIELD_MISMATCH",
        () ->
            own.transact(
                tx -> tx.writeMany(tx.takeMany(CUSTOMERS).stream().map(withCopiedList).toList())));
    own.transact(
        tx -> {
          for (var c : tx.takeMany(CUSTOMERS))
            tx.write(new Customer(c.id, c.home, c.others, c.past));
        });
    expect(own, stored(1, "Bonn"), stored(2, "Bonn"));
  }
}
