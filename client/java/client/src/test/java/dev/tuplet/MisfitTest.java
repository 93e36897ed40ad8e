package dev.tuplet;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.util.List;
import java.util.Optional;
import java.util.concurrent.LinkedBlockingQueue;
import org.junit.jupiter.api.Test;

/** No change makes a tuple unreadable, and an unreadable one fails only its own use. */
class MisfitTest extends ServerTestBase {
  record User(long id, String mail, long credit) {
    User {
      if (!mail.contains("@") || credit < 0) throw new IllegalArgumentException("invalid user");
    }
  }

  record Visits(String page, int count) {}

  private static final Template<User> USERS = Template.of(User.class);

  @Test
  void aChangeThatTheConstructorRejectsIsRefused() throws Exception {
    var own = client.admin().createSpace("validated");
    own.write(new User(1, "a@b", 5));
    fails("FIELD_MISMATCH", () -> own.update(USERS, "mail", "ann"));
    fails("FIELD_MISMATCH", () -> own.transact(tx -> tx.update(USERS, "mail", null)));
    fails("FIELD_MISMATCH", () -> own.increment(USERS, "credit", -6));
    fails("FIELD_MISMATCH", () -> own.incrementOrWait(USERS, "credit", -6));
    assertFalse(own.update(USERS.where("id", 2), "mail", "bob"));
    var rich = USERS.where("credit", Match.atLeast(6));
    var waiter = background(() -> own.incrementOrWait(rich, "credit", -6));
    until(() -> !own.waitQueues(USERS, 1).queues().isEmpty());
    assertEquals(Optional.of(7L), own.increment(USERS, "credit", 2));
    assertEquals(1L, waiter.get());

    own.update(Template.of("user", Match.rest()), "2", "broken");
    assertTrue(own.update(USERS, "mail", "c@d"));
    assertEquals(List.of(new User(1, "c@d", 1)), own.readMany(USERS));
  }

  @Test
  void anIntCannotOverflowAndItsIncrementsStayBlind() {
    var visits = Template.of(Visits.class);
    assertEquals(Optional.empty(), space.increment(visits, "count", 1));
    space.write(new Visits("home", Integer.MAX_VALUE - 2));
    assertEquals(Optional.of(Integer.MAX_VALUE - 1L), space.increment(visits, "count", 1));
    space.transact(
        tx -> {
          tx.increment(visits, "count", 1);
          tx.update(visits, "page", "start");
          assertEquals(List.of(), tx.checks);
        });
    fails("FIELD_MISMATCH", () -> space.increment(visits, "count", 1));
    fails("FIELD_MISMATCH", () -> space.transact(tx -> tx.increment(visits, "count", 1)));
    fails("FIELD_MISMATCH", () -> space.incrementOrWait(visits, "count", -(1L << 32)));
    assertEquals(List.of(new Visits("start", Integer.MAX_VALUE)), space.readMany(visits));
  }

  @Test
  void anIntCounterStillServesItsWaitQueue() throws Exception {
    var own = client.admin().createSpace("int-queue");
    own.define(Definition.of(Visits.class).key("page").unique().overtake(false));
    own.write(new Visits("home", 0));
    var home = Template.of(Visits.class).where("page", "home");
    var waiter =
        background(() -> own.incrementOrWait(home.where("count", Match.atLeast(2)), "count", -2));
    until(() -> !own.waitQueues(home, 1).queues().isEmpty());
    for (long sum = 1; sum <= 2; sum++)
      assertEquals(Optional.of(sum), own.increment(home, "count", 1));
    assertEquals(0L, waiter.get());
  }

  @Test
  void oneBadTupleFailsOnlyItsOwnUse() throws Exception {
    var own = client.admin().createSpace("listed");
    own.define(Definition.of(User.class).key("id").unique());
    var bad = Tuple.of("user", 1, "ann", 0);
    var good = new User(2, "b@c", 0);
    var events = new LinkedBlockingQueue<Event<User>>();
    try (var _ = own.notify(USERS, events::add)) {
      own.writeMany(List.of(bad, good));
      fails("FIELD_MISMATCH", events.take()::tuple);
      assertEquals(good, events.take().tuple());
    }
    for (var users : List.of(own.readMany(USERS), own.readPage(USERS, 9, null).tuples())) {
      var each = users.iterator();
      assertEquals(Optional.of(bad), fails("FIELD_MISMATCH", each::next).condition());
      assertEquals(good, each.next());
    }
    var found = own.getMany(User.class, List.of(1, 3, 2));
    fails("FIELD_MISMATCH", () -> found.get(0));
    assertEquals(List.of(Optional.empty(), Optional.of(good)), found.subList(1, 3));

    fails("FIELD_MISMATCH", () -> own.transactAndGet(tx -> tx.takeMany(USERS)));
    try (var view = own.view(USERS, User::id)) {
      assertEquals(List.of(2, 2), List.of(view.size(), view.values().size()));
      assertEquals(Optional.of(good), view.get(2L));
      fails("FIELD_MISMATCH", () -> view.get(1L));
      own.transact(tx -> fails("FIELD_MISMATCH", () -> tx.take(USERS)));
      until(() -> view.size() == 1);
      assertEquals(Optional.empty(), view.get(1L));
    }
  }
}
