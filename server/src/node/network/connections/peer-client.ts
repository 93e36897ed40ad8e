/** The connecting side of a connection between two nodes. */

import { Channel, type ChannelOptions, type StatusObject, status } from '@grpc/grpc-js';
import { watchSockets } from '@tuplet/proto/grpc-internals';
import { addressOf } from '../../../base/address.ts';
import { keepalive } from '../../../base/limits.ts';
import type { Hello, Welcome } from '../../../schema/gen/peer.ts';
import {
  channelCredentials,
  type PeerCredentials,
  socketFolderOf,
} from '../tls/peer-credentials.ts';
import { dialFailure } from './dial-failure.ts';
import { type Rejection, rejectionOfError, rejectionReasons } from './handshake.ts';
import { Lane, type LaneRules, lanes, snapshotLane } from './lane.ts';
import { LaneQueue } from './lane-queue.ts';
import { OutgoingCall, type OutgoingEvents } from './outgoing-call.ts';
import { decodeWelcome, encodeHello, writeFrames } from './peer-codec.ts';
import { linkPath, rejectionTrailer, sendSnapshotPath } from './peer-service.ts';

/** Options for grpc-js. Times are in ms. */
const channelOptions: ChannelOptions = {
  // Open a new connection each time, instead of sharing one within the process.
  'grpc.use_local_subchannel_pool': 1,
  // Disables grpc-js's channelz counters, which are not used.
  'grpc.enable_channelz': 0,
  // With retries, grpc-js would keep sent messages in memory.
  'grpc.enable_retries': 0,
  'grpc.enable_http_proxy': 0,
  'grpc.service_config_disable_resolution': 1,
  // Prevents grpc-js from reconnecting by itself: the first failure ends the attempt.
  'grpc.initial_reconnect_backoff_ms': 1_000,
  // Detects dead connections that were never closed.
  ...keepalive,
  'grpc.keepalive_permit_without_calls': 1,
  'grpc.max_send_message_length': -1,
};

/** The address to connect to, and this node's identity. */
interface DialOptions {
  /** `host:port`. */
  readonly address: string;
  readonly credentials: PeerCredentials;
  readonly hello: Omit<Hello, 'lane'>;
  readonly rules: LaneRules;
}

/** Why a connection has ended. */
export interface DialEnd {
  readonly message: string;
  readonly rejection?: Rejection;
}

/** Events for the owner of a connection. */
interface DialEvents {
  /** The peer has accepted all lanes. */
  up(welcome: Welcome): void;
  /**
   * The connection has ended and is closed. This is the last event. Do not call `close` after it.
   */
  down(end: DialEnd): void;
}

/** The stream and queue of one lane. */
class LaneSender {
  readonly queue: LaneQueue;
  readonly call: OutgoingCall;
  isWelcome = false;
  hasWritten = false;

  constructor(queue: LaneQueue, call: OutgoingCall) {
    this.queue = queue;
    this.call = call;
  }

  /** Writes the next message, unless one is still being written or the queue is empty. */
  next(): void {
    if (this.call.isSending) return;
    const message = this.queue.take();
    if (message === undefined) return;
    this.hasWritten = true;
    this.call.send(message);
  }

  /**
   * Writes an empty message as a sign of life, unless another message was written since the last
   * call or is still being written.
   */
  beat(): void {
    if (!this.hasWritten && !this.call.isSending) this.call.send(writeFrames([]));
    this.hasWritten = false;
  }
}

/** A connection opened by this node. It carries this node's messages to the peer. */
export class PeerClient {
  readonly #channel: Channel;
  readonly #hello: DialOptions['hello'];
  readonly #events: DialEvents;
  readonly #senders: ReadonlyMap<Lane, LaneSender>;
  #welcome: Welcome | undefined;
  #isAccepted = false;
  #isOver = false;

  constructor(options: DialOptions, events: DialEvents) {
    const { address, credentials, hello, rules } = options;
    this.#hello = hello;
    this.#events = events;
    this.#channel = openChannel(address, credentials, () => {
      this.#isAccepted = true;
    });
    const senders = new Map<Lane, LaneSender>();
    for (const lane of lanes) {
      const queue = new LaneQueue(rules[lane]);
      const call = new OutgoingCall(this.#channel, linkPath, {
        message: (bytes) => this.#greeted(lane, bytes),
        taken: () => this.#taken(lane),
        ended: (ended) => this.#end(endOf(ended, credentials)),
      });
      senders.set(lane, new LaneSender(queue, call));
      call.send(encodeHello({ ...hello, lane }));
    }
    this.#senders = senders;
  }

  /** Whether the peer's computer has accepted the connection. The peer itself may be busy. */
  get isAccepted(): boolean {
    return this.#isAccepted;
  }

  /** How full a lane's queue is, from 0 to 1. */
  fullness(lane: Lane): number {
    return this.#senders.get(lane)?.queue.fullness ?? 0;
  }

  /** Queues a frame. Returns false if the lane is full and the connection must be closed. */
  push(lane: Lane, frame: Uint8Array): boolean {
    return this.#senders.get(lane)?.queue.push(frame) ?? false;
  }

  /** Writes the queued frames. */
  flush(): void {
    for (const sender of this.#senders.values()) if (sender.queue.size > 0) sender.next();
  }

  /**
   * Sends a sign of life, unless the heartbeat lane sent a message since the last call. Other lanes
   * do not count, because a large message can take long to arrive.
   */
  beat(): void {
    this.#senders.get(Lane.heartbeat)?.beat();
  }

  /** Opens the stream of a snapshot. */
  openSnapshot(events: OutgoingEvents): OutgoingCall {
    return new OutgoingCall(this.#channel, sendSnapshotPath, events);
  }

  /** The hello for that stream. */
  get snapshotHello(): Hello {
    return { ...this.#hello, lane: snapshotLane };
  }

  /** Closes the connection. Queued frames are lost. */
  close(): void {
    if (this.#isOver) return;
    this.#isOver = true;
    for (const { call } of this.#senders.values()) call.cancel();
    this.#channel.close();
  }

  #greeted(lane: Lane, bytes: Buffer): void {
    const sender = this.#senders.get(lane);
    if (this.#isOver || sender === undefined) return;
    let welcome: Welcome;
    try {
      welcome = decodeWelcome(bytes);
    } catch (error) {
      const rejection = rejectionOfError(error);
      this.#end({ message: rejection.message, rejection });
      return;
    }
    const { node, life } = this.#welcome ?? welcome;
    if (sender.isWelcome || node !== welcome.node || life !== welcome.life) {
      this.#end({ message: 'the streams of one connection were answered by different processes' });
      return;
    }
    this.#welcome = welcome;
    sender.isWelcome = true;
    for (const { isWelcome } of this.#senders.values()) if (!isWelcome) return;
    this.#events.up(welcome);
  }

  #taken(lane: Lane): void {
    const sender = this.#senders.get(lane);
    sender?.queue.written();
    sender?.next();
  }

  #end(end: DialEnd): void {
    if (this.#isOver) return;
    this.close();
    this.#events.down(end);
  }
}

/**
 * Creates a channel to `host:port`. It connects when the first call is made. Calls `accepted` when the other
 * computer has accepted the TCP connection, before the TLS handshake.
 */
export function openChannel(
  address: string,
  credentials: PeerCredentials,
  accepted?: () => void,
): Channel {
  const its = channelCredentials(credentials);
  if (accepted !== undefined) watchSockets(its, accepted);
  const folder = socketFolderOf(credentials);
  const target = folder === undefined ? address : `unix:${folder}/${addressOf(address).port}`;
  return new Channel(target, its, channelOptions);
}

/**
 * Converts the end of one stream into the end of the connection, because all its streams end
 * together.
 */
function endOf({ code, details, metadata }: StatusObject, { kind }: PeerCredentials): DialEnd {
  const said = metadata.get(rejectionTrailer)[0];
  const reason = rejectionReasons.find((each) => each === said);
  if (code !== status.FAILED_PRECONDITION || reason === undefined)
    return { message: dialFailure(details, kind !== 'insecure') };
  return { message: details, rejection: { reason, message: details } };
}
