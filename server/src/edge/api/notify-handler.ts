import type { ServerWritableStream } from '@grpc/grpc-js';
import { limits } from '@tuplet/proto';
import * as contract from '@tuplet/proto/contract';
import { EventKind, JobOutcome } from '@tuplet/proto/contract';
import { releaseRequestParts } from '@tuplet/proto/grpc-internals';
import { present } from '../../base/assert.ts';
import type { Charges } from '../../base/call-memory.ts';
import type { Cancel, Clock } from '../../base/environment.ts';
import type { LogIndex } from '../../base/ids.ts';
import { TimeSlices } from '../../base/time-slices.ts';
import type {
  NotifyEvent,
  NotifyKind,
  NotifyMessage,
  NotifyStream,
} from '../../node/calls/notify/notify.ts';
import {
  type NotifyRequest,
  type NotifySources,
  openNotify,
} from '../../node/calls/notify/notify-start.ts';
import { type Failure, isFailure } from '../../schema/failure.ts';
import type { TupleState } from '../../schema/gen/results.ts';
import { reasonText } from '../../schema/job-reasons.ts';
import { receivedBytes, statesOf } from '../codecs/decode.ts';
import { spaceOf } from '../codecs/decode-fields.ts';
import { instant, stored } from '../codecs/encode.ts';
import { failureOf, grpcErrorOf, isRejection } from '../codecs/grpc-status.ts';
import { streamBytes } from '../limits/stream-meter.ts';
import { type Receiver, receiverOf, type UnsentBytes } from '../limits/unsent-bytes.ts';
import { callerOf } from './authenticate.ts';
import type { CheckTemplate } from './check-template.ts';
import type { SendAway } from './end-streams-without-quorum.ts';

/** Minimum pause before a stream checks again whether a heartbeat is due, in ms. */
const heartbeatPollMs = 100;
/** How often a stream checks whether its user has room for events again, in ms. */
const fullPollMs = 100;
/** Memory of a stream's position in a partition, in bytes. The account of a user assumes 16 partitions. */
const positionBytes = 2 * 1_024;
const subscriptionBytes = 16 * positionBytes;

/** What notify streams use of their gateway. */
export interface NotifyPorts extends NotifySources {
  readonly checkTemplate: CheckTemplate;
  readonly unsent: UnsentBytes;
  readonly charges: Charges;
  readonly clock: Clock;
  /** The open streams. They are ended if the node loses quorum. */
  readonly streams: Set<SendAway>;
  /** Logs an internal error. */
  failed(error: unknown): void;
}

type Stream = ServerWritableStream<Buffer, Buffer>;

/**
 * Handles Notify: sends events to a client as fast as it reads them. Reads the next events from the
 * event log only after the connection has accepted the previous message.
 */
export function notifyHandler(ports: NotifyPorts): (stream: Stream) => void {
  const slices = new TimeSlices(ports.clock);
  return (stream) => new Subscription(ports, slices, stream).start();
}

/**
 * A node without quorum misses events. End the stream, so that the client resumes at another node
 * (semantics 8.7).
 */
const apart: Failure = {
  reason: 'NO_LEADER',
  message: 'this node has lost quorum and misses events; try another node',
};

/** A notify stream to one client. */
class Subscription implements SendAway {
  readonly #ports: NotifyPorts;
  readonly #slices: TimeSlices;
  readonly #stream: Stream;
  readonly #receiver: Receiver;
  #source: NotifyStream | undefined;
  /** Size of the present message with all its parts, in bytes. It counts towards the user's limit. */
  #messageBytes = 0;
  /** The unsent parts of a message that had to be split because it was too large. */
  #unsent: Buffer[] = [];
  /** Whether the stream ends after these. */
  #isLast = false;
  #writing = false;
  #woken = false;
  #timer: Cancel | undefined;
  #unwatch: Cancel | undefined;
  #gone = false;

  constructor(ports: NotifyPorts, slices: TimeSlices, stream: Stream) {
    this.#ports = ports;
    this.#stream = stream;
    this.#receiver = receiverOf(callerOf(stream.metadata), stream.getPeer());
    this.#slices = this.#receiver.account?.slices ?? slices;
  }

  sendAway(): boolean {
    if (this.#gone) return false;
    this.#fail(grpcErrorOf(apart));
    return true;
  }

  start(): void {
    const { account } = this.#receiver;
    const full = account?.rejection('waits');
    account?.add('waits', subscriptionBytes);
    this.#ports.streams.add(this);
    this.#stream.on('cancelled', () => this.#end());
    this.#stream.on('close', () => this.#end());
    this.#guard(() => {
      const request = contract.NotifyRequest.decode(receivedBytes(this.#stream.request), 'reject');
      const asked = requestOf(request);
      const caller = callerOf(this.#stream.metadata);
      // A list of tuples is like a read.
      const unreadable = caller?.rejectionOf('read', asked.space);
      const denied = asked.present.follows
        ? caller?.rejectionOf('notify', asked.space)
        : unreadable;
      const rejection = denied ?? full;
      if (rejection !== undefined) {
        this.#fail(grpcErrorOf(rejection));
        return;
      }
      this.#ports.spaces.settle(asked.space, (failure) => {
        this.#guard(() => {
          if (failure === undefined) this.#open({ ...asked, unreadable });
          else this.#fail(grpcErrorOf(failure));
        });
      });
    });
  }

  #open(request: NotifyRequest): void {
    const noRoom = this.#charge(request);
    if (noRoom !== undefined) {
      this.#fail(grpcErrorOf(noRoom));
      return;
    }
    const wake = (): void => this.#wake();
    openNotify(this.#ports, request, wake, (source) => {
      if (isFailure(source)) this.#guard(() => this.#fail(grpcErrorOf(source)));
      // The client may have disconnected while the node asked other nodes.
      else if (this.#gone) source.close();
      else this.#follow(source);
    });
    // The stream does not wait for this, or it would miss the first events.
    this.#ports.checkTemplate(request.space, request.template, (mismatch) => {
      if (mismatch !== undefined) this.#guard(() => this.#fail(grpcErrorOf(mismatch)));
    });
  }

  /** Charges the stream to its space, or returns why that has no room. `openNotify` reports an invalid request. */
  #charge({ space: ref, template }: NotifyRequest): Failure | undefined {
    const { spaces, charges } = this.#ports;
    const space = spaces.resolve(ref);
    if (this.#gone || isFailure(space)) return undefined;
    const noRoom = charges.rejection(space.id, 'waits');
    if (noRoom !== undefined) return noRoom;
    const target = template && space.target(template, 'template', true);
    if (target !== undefined && isFailure(target)) return undefined;
    const { length: partitions } = target?.partitions ?? spaces.lineage.partitions;
    releaseRequestParts(this.#stream);
    // gRPC keeps the request until the stream ends.
    const bytes = streamBytes + 2 * this.#stream.request.length + partitions * positionBytes;
    charges.set(this, {
      space: space.id,
      use: 'waits',
      bytes,
      templates: target && [target.template],
    });
    return undefined;
  }

  #follow(source: NotifyStream): void {
    this.#source = source;
    this.#unwatch = this.#ports.spaces.onChange(() => this.#guard(() => this.#checkSpace()));
    // The space may have been dropped while the node asked other nodes.
    this.#guard(() => this.#checkSpace());
    this.#pumpInSlice();
  }

  /** A connection reports the writes of all its streams in a row, and each may compare a large event next. */
  #pumpInSlice(): void {
    this.#slices.now(() => this.#guard(() => this.#pump()));
  }

  /**
   * Call it when there may be new events. Reads them in a later turn, once for any number of calls.
   */
  #wake(): void {
    if (this.#woken || this.#writing || this.#gone) return;
    this.#woken = true;
    this.#slices.soon(() => {
      this.#woken = false;
      this.#guard(() => this.#pump());
    });
  }

  /** Writes the next message, if the connection has accepted the previous one. */
  #pump(): void {
    if (this.#writing || this.#gone || this.#source === undefined) return;
    const rest = this.#unsent.shift();
    if (rest !== undefined) {
      this.#write(rest);
      return;
    }
    this.#hold(0);
    if (this.#isLast) {
      this.#end();
      this.#stream.end();
      return;
    }
    // The events stay in the event log, where all streams share them.
    if (this.#ports.unsent.isFull(this.#receiver, 'low')) {
      this.#wakeIn(fullPollMs);
      return;
    }
    const message = this.#source.next();
    if (message === undefined) {
      if (this.#source.hasMore) this.#wake();
      else this.#watchClock();
      return;
    }
    if (isFailure(message)) {
      this.#fail(grpcErrorOf(message));
      return;
    }
    const parts = encodeMessage(message);
    this.#hold(parts.reduce((bytes, { length }) => bytes + length, 0));
    const [first, ...more] = parts;
    this.#unsent = more;
    this.#isLast = message.synced === 'end';
    this.#write(present(first, 'a message must have content'));
  }

  #hold(messageBytes: number): void {
    if (this.#receiver.account === undefined) return;
    this.#ports.unsent.add(this.#receiver, messageBytes - this.#messageBytes);
    this.#messageBytes = messageBytes;
  }

  #write(bytes: Buffer): void {
    this.#writing = true;
    this.#stream.write(bytes, () => {
      this.#writing = false;
      this.#pumpInSlice();
    });
  }

  #watchClock(): void {
    if (this.#timer !== undefined || this.#source === undefined) return;
    const delayMs = this.#source.cursorDueMs - this.#ports.clock.monotonicMs();
    // If the heartbeat is overdue, a part of a revision has not arrived yet. Do not retry at once.
    this.#wakeIn(Math.max(heartbeatPollMs, delayMs));
  }

  #wakeIn(delayMs: number): void {
    this.#timer?.();
    this.#timer = this.#ports.clock.after(delayMs, () => {
      this.#timer = undefined;
      // Heartbeats of thousands of streams may be due together, so read in a later turn.
      this.#wake();
    });
  }

  /** A dropped space has no more events. End the stream, or the client would wait forever. */
  #checkSpace(): void {
    if (this.#source === undefined) return;
    const gone = this.#ports.spaces.dropped(this.#source.space);
    if (gone !== undefined) this.#fail(grpcErrorOf(gone));
  }

  #guard(run: () => void): void {
    if (this.#gone) return;
    try {
      run();
    } catch (error) {
      if (!isRejection(error)) this.#ports.failed(error);
      this.#fail(grpcErrorOf(failureOf(error)));
    }
  }

  #fail(error: Error): void {
    this.#end();
    this.#stream.emit('error', error);
  }

  #end(): void {
    if (this.#gone) return;
    this.#gone = true;
    this.#hold(0);
    this.#receiver.account?.add('waits', -subscriptionBytes);
    this.#ports.charges.release(this);
    this.#ports.streams.delete(this);
    this.#timer?.();
    this.#unwatch?.();
    this.#source?.close();
  }
}

function requestOf(request: contract.NotifyRequest): Omit<NotifyRequest, 'unreadable'> {
  const { space, template, from, seen, states, failed, sync } = request;
  const kinds = [...new Set(request.kinds)];
  const follows = kinds.length === 0 || kinds.some((kind) => kind !== EventKind.PRESENT);
  return {
    space: spaceOf(space),
    template: template ?? undefined,
    kinds: new Set(kinds.flatMap((kind) => kindOf.get(kind) ?? [])),
    cursor:
      from?.kind === 'cursor'
        ? from.value
        : from?.kind === 'oldest' || from?.kind === 'all'
          ? from.kind
          : undefined,
    seen: seen.map(({ partition, revision, position, listed }) => ({
      partition,
      place: { revision: revision as LogIndex, position, listed },
    })),
    present: { states: states.length === 0 ? presentStates : statesOf(states), failed, follows },
    sync,
  };
}

/**
 * Encodes a message. Returns several messages if the old and new form of a replaced tuple do not
 * fit into one.
 */
function encodeMessage({ events, cursor, synced }: NotifyMessage): Buffer[] {
  const messages: Buffer[] = [];
  let ready: contract.EventInit[] = [];
  for (const each of events) {
    const event = eventOf(each);
    if (fitsMessage(each)) {
      ready.push(event);
      continue;
    }
    const { kind, place, at } = event;
    messages.push(
      encoded({ events: [...ready, { kind, place, old: event.old, last: false, at }] }),
    );
    ready = [{ ...event, old: undefined }];
  }
  messages.push(encoded({ events: ready, cursor, synced: synced !== undefined }));
  return messages;
}

function encoded(message: contract.NotifyResponseInit): Buffer {
  const bytes = contract.NotifyResponse.encode(message);
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength);
}

/** Converts an event for clients. */
function eventOf({ event, partition, last, listed }: NotifyEvent): contract.EventInit {
  const { revision, position } = event.place;
  return {
    kind: kindTo[event.kind],
    place: { partition, revision, position, listed },
    stored: stored(event.tuple),
    old: event.old?.bytes,
    last,
    at: instant(event.timestampMs),
    reason: event.reason && reasonText(event.reason),
    outcome:
      event.outcome && (event.outcome === 'cancelled' ? JobOutcome.CANCELLED : JobOutcome.FAILED),
  };
}

/**
 * Whether both forms of the tuple fit into one message, with the events that may precede them
 * (semantics 1.20: 3.5 MiB).
 */
function fitsMessage({ event: { tuple, old } }: NotifyEvent): boolean {
  return tuple.bytes.length + (old?.bytes.length ?? 0) <= limits.tupleBytesMax;
}

/** By default, a stream sends all tuples except those that another client has taken. */
const presentStates: readonly TupleState[] = ['ready', 'claimed', 'delayed', 'waiting', 'dead'];

/** The kinds of events in the contract. */
const kindTo: { readonly [kind in NotifyKind]: EventKind } = {
  present: EventKind.PRESENT,
  written: EventKind.WRITTEN,
  taken: EventKind.TAKEN,
  returned: EventKind.RETURNED,
  replaced: EventKind.REPLACED,
  expired: EventKind.EXPIRED,
  cancelled: EventKind.CANCELLED,
  deleted: EventKind.DELETED,
  claimed: EventKind.CLAIMED,
  completed: EventKind.COMPLETED,
  failed: EventKind.FAILED,
  dead: EventKind.DEAD,
  ready: EventKind.READY,
};
const kindOf: ReadonlyMap<EventKind, NotifyKind> = new Map(
  (Object.keys(kindTo) as NotifyKind[]).map((kind) => [kindTo[kind], kind]),
);
