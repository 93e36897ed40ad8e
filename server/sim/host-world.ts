/**
 * Shared by tests of the partition host: a host with a simulated disk, and a router that records
 * its messages.
 */

import { compileTemplate, encodeTemplate, encodeTuple, Template, type Value } from '@tuplet/proto';
import { present } from '../src/base/assert.ts';
import type { Cancel, Clock } from '../src/base/environment.ts';
import type {
  CallId,
  PartitionId,
  RouterId,
  Sequence,
  SessionId,
  Slot,
  SpaceId,
  Term,
} from '../src/base/ids.ts';
import { DroppedSpaces } from '../src/node/calls/router/dropped-spaces.ts';
import { PartitionHost } from '../src/node/replicas/partition-host.ts';
import type { HostOptions } from '../src/node/replicas/ports/host-options.ts';
import type { RouterPort } from '../src/node/replicas/turn-loop/attached-routers.ts';
import type { Change, FromLeader, MapOutcome, ToLeader } from '../src/schema/gen/coordination.ts';
import type { NewTuple, SessionOperation } from '../src/schema/gen/log.ts';
import type { SpaceSettings } from '../src/schema/gen/map.ts';
import type { SimDiskOptions } from './disk.ts';
import { DiskWorld } from './disk-world.ts';

/** The space `default`, which every cluster has. */
export const defaultSpace = 1 as SpaceId;

/** A message without the number of its call, which the router adds. */
type Uncalled<M> = M extends ToLeader ? Omit<M, 'call'> : never;

/** A router that sends the messages of a test and records the answers. */
export class TestRouter implements RouterPort {
  readonly id: RouterId;
  readonly answers: Map<CallId, FromLeader[]> = new Map();
  /** Sizes of the received batches. */
  readonly batches: number[] = [];
  readonly epochs: Map<PartitionId, Term> = new Map();
  detach: Cancel = () => undefined;
  readonly #host: PartitionHost;
  #calls = 0;

  constructor(host: PartitionHost, id: RouterId) {
    this.#host = host;
    this.id = id;
  }

  deliver(messages: readonly FromLeader[]): void {
    this.batches.push(messages.length);
    for (const message of messages) {
      const answers = this.answers.get(message.call) ?? [];
      answers.push(message);
      this.answers.set(message.call, answers);
    }
  }

  leadership(partition: PartitionId, epoch: Term): void {
    this.epochs.set(partition, epoch);
  }

  /** Sends a message, and returns the number of its call. */
  send(to: PartitionId, message: Uncalled<ToLeader>): CallId {
    this.#calls += 1;
    this.#host.dispatcher.send(to, this.id, { ...message, call: this.#calls });
    return this.#calls;
  }

  /** Sends a change without an operation. */
  mutate(to: PartitionId, change: Change): CallId {
    const epoch = present(this.epochs.get(to), 'a leader of the partition is known');
    const layout = this.#host.map.cluster.lineage.layout || undefined;
    return this.send(to, { kind: 'mutate', operation: undefined, epoch, change, layout });
  }

  /** Writes one tuple. */
  write(to: PartitionId, fields: readonly Value[], options: WriteOptions = {}): CallId {
    const { space = defaultSpace, leaseMs } = options;
    return this.mutate(to, { kind: 'write', space, tuples: [tupleOf(to, fields, leaseMs)] });
  }

  /** Opens a session whose home is this partition. */
  openSession(home: PartitionId, leaseMs = 10_000): CallId {
    return this.send(home, { kind: 'open-session', leaseMs, name: 'test' });
  }

  /** Sends a pinned take with this tag and any other fields. */
  take(
    to: PartitionId,
    operation: SessionOperation,
    tag: Value,
    options: TakeOptions = {},
  ): CallId {
    const epoch = present(this.epochs.get(to), 'a leader of the partition is known');
    const { waitEnded = true } = options;
    const query = { space: defaultSpace, template: taggedWith(tag), max: 1, min: 1 };
    return this.send(to, { kind: 'take', operation, epoch, query, direct: true, waitEnded });
  }

  /** Counts the ready tuples of a space in one partition. */
  count(to: PartitionId, space: SpaceId = defaultSpace): CallId {
    return this.send(to, { kind: 'count', space, template: undefined, states: ['ready'] });
  }

  /** The kinds of the answers to a call, in order. */
  kinds(call: CallId): readonly string[] {
    return (this.answers.get(call) ?? []).map(({ kind }) => kind);
  }

  /** The last answer to a call. */
  last(call: CallId): FromLeader | undefined {
    return this.answers.get(call)?.at(-1);
  }
}

interface WriteOptions {
  readonly space?: SpaceId;
  readonly leaseMs?: number;
}

interface TakeOptions {
  readonly waitEnded?: boolean;
}

export function operationOf(
  session: SessionId,
  sequence: number,
  lowWatermark = 1,
): SessionOperation {
  return {
    kind: 'session',
    session,
    sequence: sequence as Sequence,
    lowWatermark: lowWatermark as Sequence,
  };
}

/** Matches tuples with this tag and any additional fields. */
export function taggedWith(tag: Value): Template {
  const spec = [{ matchers: [{ kind: 'actual', value: tag } as const], rest: true }];
  const template = compileTemplate(encodeTemplate(spec));
  if (!(template instanceof Template)) throw new Error(template.message);
  return template;
}

/** A new tuple in some slot of the partition. */
export function tupleOf(
  partition: PartitionId,
  fields: readonly Value[],
  leaseMs?: number,
): NewTuple {
  return { slot: partition as number as Slot, bytes: encodeTuple(fields), leaseMs };
}

/** The host of one node, which can be restarted. */
export class HostWorld extends DiskWorld {
  /** The wall clock at virtual time 0. */
  wallFromMs = 1_700_000_000_000;
  readonly warnings: string[] = [];
  readonly clock: Clock = {
    ...this.time.clock,
    monotonicMs: () => this.nowMs,
    wallMs: () => this.wallFromMs + this.nowMs,
  };
  #routers = 0;
  #skippedMs = 0;

  constructor(seed = 1, options: Partial<SimDiskOptions> = {}) {
    super(seed, { delays: { writeMs: [0.05, 0.1], syncMs: [0.5, 1] }, ...options });
  }

  get nowMs(): number {
    return this.time.clock.monotonicMs() + this.#skippedMs;
  }

  /** Pauses the node: afterwards its clock jumps ahead, but its timers do not. */
  pause(forMs: number): void {
    this.#skippedMs += forMs;
  }

  hostOptions(more: Partial<HostOptions> = {}): HostOptions {
    return {
      disk: this.disk,
      clock: this.clock,
      random: this.random,
      segmentBytes: 64 * 1024,
      reserveBytesMin: 16 * 1024,
      onFatal: (error) => this.fatal.push(error),
      onWarning: (message) => this.warnings.push(message),
      ...more,
    };
  }

  /** Starts a host, and runs until it serves. */
  async start(more: Partial<HostOptions> = {}): Promise<PartitionHost> {
    const host = await this.time.until(PartitionHost.open(this.hostOptions(more)));
    this.#routers += 1;
    new DroppedSpaces({
      id: this.#routers,
      partitions: {
        send: (to, from, message) => host.dispatcher.send(to, from, message),
        attach: (router) => host.dispatcher.attach(router),
      },
      map: host.map,
      clock: this.clock,
    });
    return host;
  }

  /** Attaches a router. */
  router(host: PartitionHost): TestRouter {
    this.#routers += 1;
    const router = new TestRouter(host, this.#routers);
    router.detach = host.dispatcher.attach(router);
    return router;
  }

  /** Runs until a call has an answer. Returns the last one. */
  async answer(router: TestRouter, call: CallId): Promise<FromLeader> {
    for (let steps = 0; steps < 100_000; steps += 1) {
      const answer = router.last(call);
      if (answer !== undefined) return answer;
      if (!(await this.time.step())) break;
    }
    throw new Error(`call ${call} is not answered`);
  }

  /** Creates a space, and runs until that is answered. */
  async createSpace(
    host: PartitionHost,
    name: string,
    settings: Partial<SpaceSettings> = {},
  ): Promise<MapOutcome> {
    const unset = { like: undefined, failuresMax: undefined, quotas: undefined };
    const whole = { tupleBytesMax: 1_048_576, ...unset, ...settings };
    return await this.time.until(
      new Promise((resolve) =>
        host.map.change({ kind: 'create-space', name, settings: whole }, resolve),
      ),
    );
  }

  /** Drops a space, and runs until that is answered. */
  async dropSpace(host: PartitionHost, name: string): Promise<MapOutcome> {
    return await this.time.until(
      new Promise((resolve) => host.map.change({ kind: 'drop-space', name }, resolve)),
    );
  }

  /** Closes a host, and runs until it is closed. */
  async close(host: PartitionHost): Promise<void> {
    await this.time.until(host.close());
    this.time.forget();
  }
}
