package dev.tuplet;

import dev.tuplet.v1.Update;
import java.time.Duration;

/**
 * What an update does with the lease and the steps of its tuple: {@code defaults().keepLease()}.
 * Each method returns a copy.
 */
public final class UpdateOptions {
  final Update encoded;

  private UpdateOptions(Update.Builder encoded) {
    this.encoded = encoded.build();
  }

  /** Returns the options of an update that fails if its record has a lease, or its job steps. */
  public static UpdateOptions defaults() {
    return new UpdateOptions(Update.newBuilder());
  }

  /** Lets the tuple expire after this time, or with {@link Write#FOREVER} never. */
  public UpdateOptions lease(Duration lease) {
    if (lease.equals(Write.FOREVER))
      return new UpdateOptions(encoded.toBuilder().setRemoveLease(true));
    return new UpdateOptions(encoded.toBuilder().setLease(Values.duration(lease)));
  }

  /** Lets the tuple expire when it would have without the update. */
  public UpdateOptions keepLease() {
    return new UpdateOptions(encoded.toBuilder().setKeepLease(true));
  }

  /** Changes a job although it has steps, because these do not depend on the changed fields. */
  public UpdateOptions keepSteps() {
    return new UpdateOptions(encoded.toBuilder().setKeepSteps(true));
  }
}
