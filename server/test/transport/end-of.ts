import { Channel, ChannelCredentials, type StatusObject } from '@grpc/grpc-js';
import { OutgoingCall } from '../../src/node/network/connections/outgoing-call.ts';
import { linkPath } from '../../src/node/network/connections/peer-service.ts';

/** How a node ends a peer's stream that begins with these bytes. */
export async function endOf(address: string, first: Buffer): Promise<StatusObject> {
  const channel = new Channel(address, ChannelCredentials.createInsecure(), {});
  const ended = await new Promise<StatusObject>((resolve) => {
    const call = new OutgoingCall(channel, linkPath, {
      message: () => {},
      taken: () => {},
      ended: resolve,
    });
    call.send(first);
  });
  channel.close();
  return ended;
}
