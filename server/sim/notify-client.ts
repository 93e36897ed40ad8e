/** A client that follows a space (semantics §8), over a simulated connection. */
import { encodeTemplate } from '@tuplet/proto';
import * as contract from '@tuplet/proto/contract';
import { decodeCursor } from '../src/node/calls/notify/cursor.ts';
import type { Prng } from '../test/prng.ts';
import type { EventJson, EventKindJson, FoundJson, Stop } from './check/history.ts';
import type { Recorder } from './check/recorder.ts';
import type { TemplateJson } from './check/values.ts';
import type { Link, Net } from './network.ts';
import type { SimProcess } from './scheduler.ts';
import { specOf, timestampMsOf, tupleOf, tupleStates } from './wire.ts';

/** By the number of the kind, from 1. */
const kindNames: readonly (EventKindJson | undefined)[] = [
  'WRITTEN',
  'TAKEN',
  'RETURNED',
  'REPLACED',
  'EXPIRED',
  undefined,
  'CLAIMED',
  'COMPLETED',
  'FAILED',
  'DEAD',
  'READY',
  // A tuple that is already there is new for the client.
  'WRITTEN',
  'DELETED',
];

type Place = contract.EventPlace;

/** The maximum number of tuples in a list. */
const noLimit = Number.MAX_SAFE_INTEGER;

/** The parts of a follower. */
export interface FollowerOptions {
  readonly process: SimProcess;
  readonly net: Net;
  readonly random: Prng;
  readonly recorder: Recorder;
  readonly address: () => string;
  readonly space: string;
  readonly template: TemplateJson | null;
  readonly kinds: readonly EventKindJson[];
  /** Where to begin. `list`: with all ready tuples, and without any events after them. */
  readonly from: 'now' | 'all' | 'list';
  /** The list is complete. */
  readonly onListed: () => void;
  /** The stream resumed at its cursor. */
  readonly onResume: (isListing: boolean) => void;
  /**
   * The space has removed events that the follower had not read: this follower ends, and a new one
   * starts.
   */
  readonly onCompacted: () => void;
}

/**
 * Follows exactly as semantics §8 says: resumes with the last cursor and the positions of later
 * events, and reports a revision after its last event.
 */
export class Follower {
  readonly #options: FollowerOptions;
  readonly #id: number;
  #link: Link | undefined;
  #cursor: Uint8Array | undefined;
  #seen = new Map<number, Place>();
  #begun = new Map<number, EventJson[]>();
  #isListing: boolean;
  /** The tuples of a list. */
  readonly #found: FoundJson[] = [];
  #failures = 0;
  #ended = false;

  constructor(options: FollowerOptions) {
    this.#options = options;
    const { recorder, process, space, template, kinds, from } = options;
    this.#isListing = from !== 'now';
    const whole = from === 'all' ? { from } : {};
    this.#id =
      from === 'list'
        ? recorder.invoke(process.name, 'read-each', { space, template, max: noLimit })
        : recorder.invoke(process.name, 'notify', { space, template, kinds, ...whole });
    this.#connect();
  }

  /** Breaks its connection, as the client's own kernel may. */
  reconnect(): void {
    const link = this.#link;
    if (link === undefined || this.#ended) return;
    this.#link = undefined;
    link.close();
    this.#disconnected();
  }

  /** Ends it normally. */
  end(): void {
    this.reconnect();
    this.#ended = true;
    this.#options.recorder.complete(this.#id, 'ok', {});
  }

  #connect(): void {
    const { net, address, process } = this.#options;
    if (this.#ended || !process.alive) return;
    if (this.#cursor !== undefined) this.#options.onResume(this.#isListing);
    this.#begun.clear();
    const isCurrent = (): boolean => this.#link === link;
    const link: Link = net.connect(`${address()}/notify`, {
      message: (bytes) => {
        if (isCurrent()) this.#message(bytes);
      },
      drained: () => undefined,
      closed: () => {
        if (isCurrent()) this.#disconnected();
      },
    });
    this.#link = link;
    link.send(this.#request());
  }

  #disconnected(): void {
    this.#link = undefined;
    const { recorder, process } = this.#options;
    recorder.fault('subscription broken', { process: process.name });
    this.#failures++;
    const pauseMs = Math.min(1000, 20 * 2 ** Math.min(6, this.#failures));
    this.#options.process.after(this.#options.random.between(1, pauseMs * 1000), () =>
      this.#connect(),
    );
  }

  #request(): Uint8Array {
    const { space, template, kinds, from } = this.#options;
    const isList = from === 'list';
    return contract.NotifyRequest.encode({
      space,
      template: template === null ? null : encodeTemplate(specOf(template)),
      kinds: isList
        ? [contract.EventKind.PRESENT]
        : kinds.map((kind) => (kindNames.indexOf(kind) + 1) as contract.EventKind),
      from:
        this.#cursor === undefined
          ? { kind: from === 'now' ? from : 'all', value: {} }
          : { kind: 'cursor', value: this.#cursor },
      seen: [...this.#seen.values()],
    });
  }

  /** The first byte says whether an answer follows or the reason why the stream ended. */
  #message(bytes: Uint8Array): void {
    if (bytes[0] === 1) {
      const reason = Buffer.from(bytes.subarray(1)).toString();
      if (reason.includes('CURSOR_COMPACTED')) {
        this.#ended = true;
        this.#options.recorder.complete(this.#id, 'failed', { reason: 'CURSOR_COMPACTED' });
        this.#options.onCompacted();
      }
      return;
    }
    this.#failures = 0;
    const { events, cursor, synced } = contract.NotifyResponse.decode(bytes.subarray(1));
    const { random } = this.#options;
    // A client can lose its connection, or its process, after any event of a message.
    const isCut = this.#isListing && random.chance(1, 3);
    const handled = isCut ? events.slice(0, random.below(events.length + 1)) : events;
    for (const event of handled) this.#event(event);
    if (isCut) {
      this.reconnect();
      return;
    }
    if (cursor.length === 0) return;
    this.#cursor = cursor.slice();
    this.#seen.clear();
    if (synced && !this.#isListing) throw new Error('a stream was synced twice');
    this.#isListing &&= !synced;
    const { recorder, process, from } = this.#options;
    if (from !== 'list')
      recorder.cursor(this.#id, process.name, from === 'all' ? placesIn(cursor) : undefined);
    else if (synced) {
      this.#ended = true;
      recorder.complete(this.#id, 'ok', { found: this.#found });
      this.#options.onListed();
    }
  }

  #event(event: contract.Event): void {
    const { recorder, process, from } = this.#options;
    const json = jsonOfEvent(event, this.#options.space);
    const begun = this.#begun.get(json.partition) ?? [];
    begun.push(json);
    this.#begun.set(json.partition, begun);
    if (!event.last) return;
    this.#begun.delete(json.partition);
    for (const each of begun) {
      const { last: _, ...told } = each;
      if (from === 'list') this.#found.push(foundIn(each));
      else recorder.event(this.#id, process.name, told as EventJson);
    }
    if (event.place !== null) this.#seen.set(json.partition, event.place);
  }
}

function foundIn({ tupleRevision: revision, state = 'ready', ...event }: EventJson): FoundJson {
  const { id, partition, deliveries, leaseEndMs, tuple } = event;
  return { id, partition, revision, deliveries, leaseEndMs, state, tuple };
}

function placesIn(cursor: Uint8Array): Stop['places'] {
  const places = decodeCursor(cursor)?.places ?? [];
  return [...places].map(([partition, place]) => ({ partition, ...place }));
}

function jsonOfEvent(event: contract.Event, space: string): EventJson {
  const { kind, place, stored: tuple, old, last, at, reason } = event;
  if (place === null || tuple === null) throw new TypeError('an event without place or tuple');
  return {
    kind: kindNames[kind - 1] ?? 'WRITTEN',
    space,
    partition: place.partition,
    revision: place.revision,
    position: place.position,
    last,
    atMs: timestampMsOf(at) ?? 0,
    id: tuple.tupleId,
    tupleRevision: tuple.revision,
    deliveries: tuple.deliveries,
    leaseEndMs: timestampMsOf(tuple.leaseEnd),
    state: tupleStates[tuple.state] ?? 'ready',
    tuple: tupleOf(tuple.tuple ?? undefined),
    old: old === null ? null : tupleOf(old),
    ...(reason !== '' && { reason }),
  };
}
