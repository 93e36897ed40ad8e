package dev.tuplet;

import com.google.protobuf.Empty;
import dev.tuplet.v1.CreateSpaceRequest;
import dev.tuplet.v1.DropSpaceRequest;
import dev.tuplet.v1.SpaceSettings;

/** Creates and drops spaces. */
public final class Admin {
  private final Sender sender;

  Admin(Sender sender) {
    this.sender = sender;
  }

  /** Creates a space, and returns it. Fails with {@code SPACE_EXISTS} if there is one. */
  public Space createSpace(String name) {
    return createSpace(name, SpaceSettings.getDefaultInstance());
  }

  /** Creates a space with settings, such as quotas or a history: see docs/reference/api.md. */
  public Space createSpace(String name, SpaceSettings settings) {
    var request = CreateSpaceRequest.newBuilder().setName(name).setSettings(settings);
    request.setRequestId(Space.newId().getRequestId());
    sender.unary("AdminService/CreateSpace", request.build(), Empty.getDefaultInstance());
    return new Space(sender, name);
  }

  /** Drops a space with all its tuples. */
  public void dropSpace(String name) {
    var request = DropSpaceRequest.newBuilder().setName(name);
    request.setRequestId(Space.newId().getRequestId());
    sender.unary("AdminService/DropSpace", request.build(), Empty.getDefaultInstance());
    sender.names.remove(name);
  }
}
