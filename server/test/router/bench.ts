/** A router with a clock that tests advance, and partitions that record their messages. */

import { encodeTemplate, encodeTuple, type MatcherSpec, type Value } from '@tuplet/proto';
import { CallMemory } from '../../src/base/call-memory.ts';
import { DeadlineHeap } from '../../src/base/deadline-heap.ts';
import type { Cancel, Clock } from '../../src/base/environment.ts';
import {
  idIn,
  type LogIndex,
  type PartitionId,
  type SpaceId,
  type Term,
  type TimestampMs,
  type TupleId,
} from '../../src/base/ids.ts';
import { Lineage } from '../../src/core/cluster/lineage.ts';
import type { Answer } from '../../src/node/calls/router/requests/request.ts';
import { Router, type RouterLimits } from '../../src/node/calls/router/router.ts';
import type { SessionOwner } from '../../src/node/calls/router/sessions/session-owner.ts';
import type { Partitions } from '../../src/node/network/leader-access.ts';
import type { FromLeader, ToLeader } from '../../src/schema/gen/coordination.ts';
import type { SpaceRecord, Split } from '../../src/schema/gen/map.ts';
import type { StoredTuple } from '../../src/schema/gen/results.ts';

/** A clock that only tests advance; `soon` waits for `turn`. */
export class HandClock implements Clock {
  /** How long the machine was suspended; only the wall clock includes that time. */
  suspendedMs = 0;
  readonly #timers: Map<number, () => void> = new Map();
  readonly #deadlines: DeadlineHeap = new DeadlineHeap();
  #soon: (() => void)[] = [];
  #nowMs = 0;
  #timer = 0;

  monotonicMs(): number {
    return this.#nowMs;
  }
  wallMs(): number {
    return this.#nowMs + this.suspendedMs;
  }
  after(delayMs: number, run: () => void): Cancel {
    this.#timer += 1;
    const timer = this.#timer;
    this.#timers.set(timer, run);
    this.#deadlines.set(timer, this.#nowMs + delayMs);
    return () => {
      this.#timers.delete(timer);
      this.#deadlines.delete(timer);
    };
  }
  soon(run: () => void): void {
    this.#soon.push(run);
  }
  /** Number of pending timers. */
  get timers(): number {
    return this.#timers.size;
  }
  /** Runs the callbacks that wait for the end of the turn. */
  turn(): void {
    for (const run of this.#soon.splice(0)) run();
  }
  /** Advances time without running anything, as if the process were paused. Timers run late. */
  stall(ms: number): void {
    this.#nowMs += ms;
  }
  /** Advances time from timer to timer. */
  advance(ms: number): void {
    const endMs = this.#nowMs + ms;
    while (this.#deadlines.nextMs <= endMs) {
      this.#nowMs = Math.max(this.#nowMs, this.#deadlines.nextMs);
      const timer = this.#deadlines.takeDue(this.#nowMs);
      if (timer === undefined) break;
      const run = this.#timers.get(timer);
      this.#timers.delete(timer);
      run?.();
      this.turn();
    }
    this.#nowMs = endMs;
  }
}

/** A message and its destination. */
export interface Sent {
  readonly to: PartitionId;
  readonly message: ToLeader;
}

export const space: SpaceRecord = {
  id: 1 as SpaceId,
  name: 'jobs',
  settings: { isSpread: true, like: undefined, tupleBytesMax: 1_048_576 },
  routingName: 'jobs',
  createdAtMs: 0 as TimestampMs,
};

type Body = FromLeader extends infer Message
  ? Message extends FromLeader
    ? Omit<Message, 'call' | 'partition' | 'epoch'>
    : never
  : never;

/** Router, clock, and partitions that the test controls. */
export class RouterBench {
  readonly clock: HandClock = new HandClock();
  readonly router: Router;
  readonly epochs: Map<PartitionId, Term> = new Map();
  readonly spaces: SpaceRecord[] = [space];
  /** Overloaded partitions. */
  readonly overloaded: Set<PartitionId> = new Set();
  epoch = 1;
  /** Unanswered queries of the cluster map; undefined: this node's map is always up to date. */
  looks: ((isSeen: boolean) => void)[] | undefined;
  #sent: Sent[] = [];
  #mapObserver: (() => void) | undefined;
  #port: Parameters<Partitions['attach']>[0] | undefined;

  constructor(
    options: {
      partitions?: number;
      limits?: Partial<RouterLimits>;
      callMemory?: CallMemory;
      splits?: readonly Split[];
    } = {},
  ) {
    const count = options.partitions ?? 4;
    const { splits = [] } = options;
    for (let p = 1; p <= count + splits.length; p += 1)
      this.epochs.set(p as PartitionId, 1 as Term);
    this.router = new Router({
      id: 7,
      clock: this.clock,
      partitions: this.#partitions(count, splits),
      callMemory: options.callMemory ?? new CallMemory(),
      ...(options.limits === undefined ? {} : { limits: options.limits }),
    });
  }

  /** Messages sent since the last call. */
  sent(): readonly Sent[] {
    return this.#sent.splice(0);
  }

  /** The only message sent since the last call. */
  one<Kind extends ToLeader['kind']>(
    kind: Kind,
  ): Extract<ToLeader, { kind: Kind }> & { to: PartitionId } {
    const sent = this.sent();
    const [only] = sent;
    if (sent.length !== 1 || only === undefined || only.message.kind !== kind)
      throw new Error(`expected one ${kind}, sent: ${sent.map((s) => s.message.kind).join()}`);
    return { ...(only.message as Extract<ToLeader, { kind: Kind }>), to: only.to };
  }

  /** A leader answers a message: by default the current one. */
  reply(
    to: { call: number },
    from: number,
    body: Body,
    epoch: Term = this.epochs.get(from as PartitionId) ?? (1 as Term),
  ): void {
    const partition = from as PartitionId;
    this.#port?.deliver([{ ...body, call: to.call, partition, epoch } as FromLeader]);
  }

  /** A node answers that it does not lead in this epoch. */
  reject(to: { call: number }, from: number, epoch: number): void {
    const message = { kind: 'not-leader', definite: true, call: to.call } as const;
    this.#port?.deliver([{ ...message, partition: from as PartitionId, epoch: epoch as Term }]);
  }

  /** A partition gets a new leader or loses its leader. Ends the turn by default. */
  lead(partition: number, epoch: number | undefined, endsTurn = true): void {
    const id = partition as PartitionId;
    if (epoch === undefined) this.epochs.delete(id);
    else {
      this.epochs.set(id, epoch as Term);
      this.#port?.leadership(id, epoch as Term);
    }
    if (endsTurn) this.clock.turn();
  }

  /** Breaks the link to a partition's leader. Ends the turn by default. */
  breakLink(partition: number, endsTurn = true): void {
    const id = partition as PartitionId;
    this.epochs.delete(id);
    this.#port?.linkBroken(id);
    if (endsTurn) this.clock.turn();
  }

  /** Drops a space. */
  drop(name: string): void {
    this.spaces.splice(
      this.spaces.findIndex((each) => each.name === name),
      1,
    );
    this.epoch += 1;
    this.changeMap();
  }

  /** Reports a change of the map, by default without new or dropped spaces. */
  changeMap(): void {
    this.#mapObserver?.();
  }

  /** Starts a call and collects its answers, of which there must be at most one. */
  call(
    request: Parameters<Router['call']>[0],
    owner?: SessionOwner,
  ): { number: number; answers: Answer[] } {
    const answers: Answer[] = [];
    const number = this.router.call(request, (answer) => answers.push(answer), 0, owner);
    return { number, answers };
  }

  #partitions(count: number, splits: readonly Split[]): Partitions {
    const bench = this;
    return {
      map: {
        clusterId: '',
        lineage: new Lineage(count, { splits, layout: splits.length }),
        get epoch() {
          return bench.epoch;
        },
        space: (name) => this.spaces.find((each) => each.name === name),
        spaceById: (id) => this.spaces.find((each) => each.id === id),
        spaces: () => this.spaces,
      },
      send: (to, _from, message) => this.#sent.push({ to, message }),
      epochOf: (partition) => this.epochs.get(partition),
      ready: (partition) => !this.overloaded.has(partition),
      onMapChange: (run) => {
        this.#mapObserver = run;
        return () => undefined;
      },
      checkMap: (run) => {
        if (this.looks === undefined) run(true);
        else this.looks.push(run);
      },
      attach: (port) => {
        this.#port = port;
        return () => undefined;
      },
    };
  }
}

/** A tuple's bytes. */
export function tuple(...fields: Value[]): Uint8Array {
  return encodeTuple(fields);
}

export const any: MatcherSpec = { kind: 'any' };

/** A template's bytes: each value must match exactly. */
export function template(...matchers: (MatcherSpec | string | number)[]): Uint8Array {
  return encodeTemplate([
    {
      matchers: matchers.map(
        (each): MatcherSpec => (typeof each === 'object' ? each : { kind: 'actual', value: each }),
      ),
      rest: false,
    },
  ]);
}

/** A tuple as a leader returns it. */
export function stored(partition: number, counter: number, bytes: Uint8Array): StoredTuple {
  return {
    id: idIn(partition as PartitionId, counter) as TupleId,
    revision: 5 as LogIndex,
    bytes,
    deliveries: 0,
    failures: undefined,
    job: undefined,
    trace: undefined,
    originalId: undefined,
    writtenAtMs: 0 as TimestampMs,
    leaseEndMs: undefined,
    state: 'ready',
  };
}
