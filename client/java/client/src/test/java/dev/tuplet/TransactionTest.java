package dev.tuplet;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.util.List;
import java.util.function.Consumer;
import org.junit.jupiter.api.Test;

/** Changes of several tuples at once. */
class TransactionTest extends ServerTestBase {
  record Account(String name, long cents) {
    Account plus(long more) {
      return new Account(name, cents + more);
    }

    static Template<Account> open(String name) {
      space.write(new Account(name, 0));
      return Template.of(Account.class).where("name", name);
    }
  }

  @Test
  void aTransactionChangesEverythingOrNothing() throws Exception {
    var c = Account.open("c");
    var d = Account.open("d");
    var ticket = Template.of("ticket");
    space.write(Tuple.of("ticket"));
    var all = List.of(c, d, ticket);
    Consumer<Transaction> change =
        transaction -> {
          transaction.update(c, account -> account.plus(1));
          transaction.remove(ticket);
          transaction.write(Tuple.of("receipt"));
        };
    invalid(
        "halfway",
        () ->
            patiently(
                () ->
                    space.transact(
                        all,
                        change.andThen(
                            transaction -> {
                              throw new IllegalArgumentException("halfway");
                            }))));
    fails(
        "CHANGE_FAILED",
        () ->
            patiently(
                () ->
                    space.transact(
                        all,
                        change.andThen(
                            transaction -> {
                              try {
                                transaction.update(d, account -> account.plus(1 / account.cents()));
                              } catch (ArithmeticException swallowed) {
                                // The program overlooks that half of its change is missing.
                              }
                            }))));
    invalid(
        "would exist twice",
        () ->
            patiently(() -> space.transact(all, change.andThen(each -> each.write(each.get(c))))));
    invalid("its own template", () -> space.transact(List.of(c, c), change));
    // For the servers, a client that is cut off has died.
    var proxy = new Proxy(server.url());
    var own = connect("tuplet://" + proxy.address());
    fails(
        "CLIENT_CLOSED",
        () ->
            patiently(
                () ->
                    own.space("default")
                        .transact(
                            all,
                            change.andThen(
                                transaction -> {
                                  outcome(
                                      background(
                                          () -> {
                                            proxy.cut();
                                            return null;
                                          }));
                                  own.close();
                                }))));
    patiently(() -> space.transact(all, change));
    assertEquals(List.of(new Account("c", 1), new Account("d", 0)), space.readMany(c.or(d), 9));
    assertEquals(
        List.of(0L, 1L), List.of(space.count(ticket), space.count(Template.of("receipt"))));
  }

  @Test
  void aJobChangesOtherTuplesOnlyWhenItIsCompleted() throws Exception {
    var account = Account.open("e");
    var free = Template.of("seat", Long.class, "free");
    space.writeMany(
        List.of(
            Tuple.of("booking"),
            Tuple.of("voucher"),
            Tuple.of("seat", 1, "free"),
            Tuple.of("seat", 2, "free")));
    try (var worker =
        space.worker(
            Template.of("booking"),
            claim -> {
              for (int count = 0; count < 2; count++) {
                claim.update(account, each -> each.plus(5));
                claim.update(free, seat -> Tuple.of("seat", seat.get(1), "booked"));
              }
              claim.take(Template.of("voucher"));
              if (claim.failures() == 0) claim.step("wrong", key -> claim.take(free));
              return List.of(Tuple.of("booked", claim.reasons().get(0)));
            })) {
      assertTrue(
          space
              .take(Template.of("booked", String.class))
              .getString(1)
              .contains("a step cannot take"));
    }
    until(
        () ->
            space.read(account).orElseThrow().cents() == 10
                && space.count(free.or(Template.of("voucher"))) == 0);
  }
}
