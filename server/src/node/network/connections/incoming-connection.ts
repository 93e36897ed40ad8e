/** The accepting side of a connection between two nodes. */

import { status } from '@grpc/grpc-js';
import type { NodeId } from '../../../base/ids.ts';
import type { Hello } from '../../../schema/gen/peer.ts';
import { type Rejection, rejectionOfError } from './handshake.ts';
import type { IncomingCall } from './incoming-call.ts';
import { IncomingSnapshot, type TakeSnapshot } from './incoming-snapshot.ts';
import { type Lane, lanes, snapshotLane } from './lane.ts';
import { readFrames } from './peer-codec.ts';

/** Events for the owner of a connection. */
interface IncomingPorts {
  frame(lane: Lane, bytes: Uint8Array): void;
  readonly snapshot: TakeSnapshot;
  /** The connection has ended. This is the last event. Do not call `close` after it. */
  down(message: string): void;
}

/** A connection opened by a peer. It carries the peer's messages to this node. */
export class IncomingConnection {
  readonly node: NodeId;
  readonly life: number;
  /** The address at which the peer says that it can be reached. Empty: it gave none. */
  readonly address: string;
  /** The peer's `--heartbeat`, in ms. */
  readonly heartbeatMs: number;
  readonly #cut: () => void;
  readonly #calls: Map<Lane, IncomingCall> = new Map();
  /** Messages that arrived before `open`. At most one per lane, because reading stops after it. */
  #held: (() => void)[] = [];
  #ports: IncomingPorts | undefined;
  #isOpen = false;
  #hasHeard = true;
  #isOver = false;

  /** `cut` closes the underlying socket. */
  constructor({ from, life, address, heartbeatMs }: Hello, cut: () => void) {
    this.node = from;
    this.life = life;
    this.address = address;
    this.heartbeatMs = heartbeatMs;
    this.#cut = cut;
  }

  /**
   * Adds a stream whose hello was accepted. Returns a rejection if it does not belong to this
   * connection.
   */
  add(call: IncomingCall, hello: Hello): Rejection | undefined {
    const { from, life } = hello;
    const lane = hello.lane as Lane | typeof snapshotLane;
    const belongs = from === this.node && life === this.life;
    if (!belongs || lane === snapshotLane || this.#calls.has(lane)) {
      return {
        reason: 'MALFORMED',
        message:
          'a stream does not belong to its connection: it names another node or process, or a lane that is already open',
      };
    }
    this.#calls.set(lane, call);
    const over = (): void => this.#gone('the connection was closed');
    call.handTo({ message: (bytes) => this.#message(call, lane, bytes), ended: over, gone: over });
    return undefined;
  }

  /** Whether the streams of all lanes are open. */
  get isWhole(): boolean {
    return this.#calls.size === lanes.length;
  }

  /** Adds a snapshot. It waits until the connection is open. */
  addSnapshot(call: IncomingCall, header: Uint8Array): void {
    const snapshot = new IncomingSnapshot(call);
    this.#whenOpen(() => {
      if (this.#ports !== undefined) void snapshot.run(header, this.#ports.snapshot);
    });
  }

  /** Sets the receiver of events. */
  own(ports: IncomingPorts): void {
    this.#ports = ports;
  }

  /** Delivers the messages that have arrived, and those that follow. */
  open(): void {
    this.#isOpen = true;
    const held = this.#held;
    this.#held = [];
    for (const run of held) if (!this.#isOver) run();
  }

  /** Whether any message has arrived since the last call of this method. */
  takeHeard(): boolean {
    const hasHeard = this.#hasHeard;
    this.#hasHeard = false;
    return hasHeard;
  }

  /** Closes the connection. Messages that were not delivered are lost. */
  close(): void {
    if (this.#isOver) return;
    this.#isOver = true;
    this.#held = [];
    for (const call of this.#calls.values())
      call.end(status.UNAVAILABLE, 'the connection was closed');
    this.#cut();
  }

  /** The network or the peer has closed the connection. */
  #gone(message: string): void {
    if (this.#isOver) return;
    this.close();
    this.#ports?.down(message);
  }

  #message(call: IncomingCall, lane: Lane, bytes: Buffer): void {
    this.#hasHeard = true;
    let frames: readonly Uint8Array[];
    try {
      frames = readFrames(bytes);
    } catch (error) {
      this.#gone(rejectionOfError(error).message);
      return;
    }
    if (frames.length === 0) call.read();
    else this.#whenOpen(() => this.#deliver(call, lane, frames));
  }

  #deliver(call: IncomingCall, lane: Lane, frames: readonly Uint8Array[]): void {
    for (const frame of frames) {
      // The receiver of the previous frame may have closed the connection.
      if (this.#isOver) return;
      this.#ports?.frame(lane, frame);
    }
    call.read();
  }

  #whenOpen(run: () => void): void {
    if (this.#isOpen) run();
    else this.#held.push(run);
  }
}
