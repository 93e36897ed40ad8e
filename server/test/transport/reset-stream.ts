/**
 * A program in which a server ends one stream of a connection, just while another stream has data to
 * send. It exits with 0 if the caller survives that. Arguments: the caller and the server's frame.
 */

import { once } from 'node:events';
import { type AddressInfo, createServer, type Socket } from 'node:net';
import { pathToFileURL } from 'node:url';
import { credentials, Metadata } from '@grpc/grpc-js';
import { dataFormat } from '../../src/base/format-error.ts';
import type { NodeId } from '../../src/base/ids.ts';
import { Lane, laneRules } from '../../src/node/network/connections/lane.ts';
import { PeerClient } from '../../src/node/network/connections/peer-client.ts';
import { levels } from '../../src/schema/levels.ts';
import { repositoryRoot } from '../repository.ts';

/** Frames of HTTP/2 (RFC 9113, 4.1): length, type, flags, stream and content. */
const frames: Readonly<Record<string, string>> = {
  settings: '000000 04 00 00000000',
  // RST_STREAM with NO_ERROR for the first stream.
  reset: '000004 03 00 00000001 00000000',
  // GOAWAY with NO_ERROR, which rejects all streams but the first two.
  goaway: '000008 07 00 00000000 00000003 00000000',
};
const dataType = 0;
const prefaceBytes = 24;
const headerBytes = 9;

/** Each opens three streams with a message, and returns a function that sends on the second one. */
const callers: Readonly<Record<string, (address: string) => Promise<() => void>>> = {
  link: async (address) => {
    const options = {
      address,
      credentials: { kind: 'insecure' },
      hello,
      rules: laneRules,
    } as const;
    const client = new PeerClient(options, { up: () => undefined, down: survive });
    return () => {
      client.push(Lane.heartbeat, new Uint8Array(1));
      client.flush();
    };
  },
  cancel: (address) =>
    callWithSdk(address, (_client, calls) => {
      for (const call of calls) call.close();
    }),
  hangUp: (address) => callWithSdk(address, (client) => client.hangUp()),
};

const hello = {
  cluster: 'c1',
  from: 1 as NodeId,
  to: 2 as NodeId,
  life: 1,
  address: '',
  logFrame: 0,
  heartbeatMs: 100,
  level: 0,
  ...levels,
  format: dataFormat,
};

interface SdkClient {
  call(path: string, events: { closed(): void }): Call;
  hangUp(): void;
}

interface Call {
  send(bytes: Uint8Array): void;
  close(): void;
}

async function callWithSdk(
  address: string,
  onEnd: (client: SdkClient, calls: readonly Call[]) => void,
): Promise<() => void> {
  // The SDK does not export this class.
  const module = pathToFileURL(`${repositoryRoot}/client/dist/src/grpc/dialed-client.js`);
  const { DialedClient } = await import(module.href);
  const client: SdkClient = new DialedClient(
    address,
    credentials.createInsecure(),
    () => new Metadata(),
  );
  const closed = (): void => {
    onEnd(client, calls);
    survive();
  };
  const calls = [1, 2, 3].map(() => client.call('/a/b', { closed }));
  for (const call of calls) call.send(new Uint8Array(1));
  return () => calls[1]?.send(new Uint8Array(1));
}

function survive(): void {
  setImmediate(() => process.exit(0));
}

function send(socket: Socket, frame: string): void {
  socket.write(Buffer.from(frames[frame]?.replaceAll(' ', '') ?? '', 'hex'));
}

function countData(bytes: Buffer): number {
  let count = 0;
  for (let at = prefaceBytes; at + headerBytes <= bytes.length;) {
    if (bytes[at + 3] === dataType) count += 1;
    at += headerBytes + bytes.readUIntBE(at, 3);
  }
  return count;
}

const [, , caller = '', frame = ''] = process.argv;
const server = createServer({ noDelay: true });
await once(server.listen(0, '127.0.0.1'), 'listening');
const sendMore = await callers[caller]?.(`127.0.0.1:${(server.address() as AddressInfo).port}`);
const [socket] = await once(server, 'connection');
send(socket, 'settings');
let received = Buffer.alloc(0);
while (countData(received) < 3)
  received = Buffer.concat([received, ...(await once(socket, 'data'))]);
// Node.js sends the data at the end of the next turn, so it reads the frame before that.
await new Promise(setImmediate);
sendMore?.();
send(socket, frame);
