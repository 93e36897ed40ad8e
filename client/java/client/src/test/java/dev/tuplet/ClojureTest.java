package dev.tuplet;

import static org.junit.jupiter.api.Assertions.assertEquals;

import clojure.java.api.Clojure;
import org.junit.jupiter.api.Test;

/** Runs the tests in src/test/clojure, which print their own failures. */
class ClojureTest extends ServerTestBase {
  @Test
  void theNamespaceKeepsWhatItsDocstringsPromise() throws Exception {
    Clojure.var("clojure.core", "require").invoke(Clojure.read("tuplet.core-test"));
    var run = Clojure.var("tuplet.core-test", "run");
    assertEquals(true, run.invoke(server.url(), client.admin().createSpace("clojure").name()));
  }
}
