package dev.tuplet;

import static org.junit.jupiter.api.Assertions.assertEquals;

import java.util.Optional;
import java.util.concurrent.TimeUnit;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.parallel.Isolated;

/** Runs alone, because its load would make other tests time out. */
@Isolated
class OverloadTest extends ServerTestBase {
  @Test
  void moreWaitingCallsThanAStreamAcceptsKeepNoWriteOut() throws Exception {
    try (var own = connect(server.url())) {
      var crowded = own.space("default");
      var never = Template.of("crowd", 0);
      for (int count = 0; count < 16_384; count++) crowded.readAsync(never, Sender.FOREVER);
      var last = crowded.readAsync(Template.of("crowd", 1), Sender.FOREVER);
      crowded.write(Tuple.of("crowd", 1));
      assertEquals(Optional.of(Tuple.of("crowd", 1)), last.get(2, TimeUnit.MINUTES));
    }
  }
}
