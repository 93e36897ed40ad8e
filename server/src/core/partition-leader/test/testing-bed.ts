/**
 * Runs the leader of a partition for tests, with a real state and a log that can lose its last
 * entries.
 */

import {
  compileTemplate,
  encodeTemplate,
  encodeTuple,
  encodeValue,
  fieldPaths,
  isProblem,
  type MatcherSpec as Matcher,
  type Template,
  type Value,
} from '@tuplet/proto';
import { assert } from '../../../base/assert.ts';
import { CallMemory, type CallUse } from '../../../base/call-memory.ts';
import { dataFormat } from '../../../base/format-error.ts';
import {
  idIn,
  type LogIndex,
  type PartitionId,
  type RouterId,
  type Sequence,
  type SessionId,
  type Slot,
  type SpaceId,
  type Term,
  type TimestampMs,
  type TupleId,
} from '../../../base/ids.ts';
import type { StateLimits } from '../../../base/limits.ts';
import type {
  BetweenLeaders,
  Change,
  CommitChange,
  FromLeader,
  Full,
  Mutate,
  Query,
  Read,
  Take,
  ToLeader,
} from '../../../schema/gen/coordination.ts';
import type {
  Command,
  Definition,
  Entry,
  NewTuple,
  SessionOperation,
} from '../../../schema/gen/log.ts';
import type { SpaceQuotas } from '../../../schema/gen/map.ts';
import type { StoredTuple } from '../../../schema/gen/results.ts';
import { levels } from '../../../schema/levels.ts';
import type { RequestRejection } from '../../../schema/rejections.ts';
import { Lineage } from '../../cluster/lineage.ts';
import { plainDefinition } from '../../partition/grid/definition.ts';
import type { Outcome } from '../../partition/outcome.ts';
import { PartitionState } from '../../partition/partition-state.ts';
import type { SavedFamily } from '../../partition/splits/family.ts';
import { numbered, type TestChange } from '../../partition/test/testing-changes.ts';
import type { Growth } from '../context/growth.ts';
import type { LeaderPorts, MapInfo } from '../context/ports.ts';
import { Gate } from '../gate/gate.ts';
import { Leader } from '../leader.ts';

export const testSpace: SpaceId = 1 as SpaceId;
export const testSlot: Slot = 7 as Slot;

/** Quotas without a limit. */
export const noQuotas: SpaceQuotas = { tuplesMax: 0, bytesMax: 0, writeRateMax: 0 };

/** A message of one kind that a leader has sent. */
export type Said<K extends FromLeader['kind']> = FromLeader & { readonly kind: K };

/** A partition with its space, its leader and its log, and the messages that were sent. */
export class TestingPartition {
  readonly partition: PartitionId;
  /** Replaced when an election loses commands. */
  state: PartitionState;
  gate: Gate = new Gate(0 as LogIndex);
  epoch: Term = 0 as Term;
  leader: Leader | undefined;
  /** The commands that are applied, but not durable yet, in log order. */
  pending: { readonly revision: LogIndex; readonly entry: Entry }[] = [];
  readonly #durable: Entry[] = [];
  readonly #newState: () => PartitionState;
  readonly said: { readonly to: RouterId; readonly message: FromLeader }[] = [];
  /** PASS only makes a router faster, so it is not in `said`. */
  readonly passes: typeof this.said = [];
  readonly between: { readonly to: PartitionId; readonly message: BetweenLeaders }[] = [];
  /** Requests to confirm the leadership that are waiting, if `holdsConfirmations` is set (L2). */
  readonly confirmations: (() => void)[] = [];
  holdsConfirmations = false;
  full: Full | undefined;
  usedReserveBytes = 0;
  otherRequestBytes = 0;
  mayGetRoom = false;
  overQuota: RequestRejection | undefined;
  /** The last growth that was compared with the quotas. */
  growth: Growth | undefined;
  /** What other partitions of the node hold for each space, in bytes. */
  heldElsewhere = 0;
  /** What the node can use for objects, in bytes. */
  usableBytes: number = Number.POSITIVE_INFINITY;
  readonly callMemory: CallMemory = new CallMemory({
    usableBytes: () => this.usableBytes,
    isFull: () => this.full === 'memory',
  });
  readonly map: MapInfo & {
    quotas: ReadonlyMap<SpaceId, SpaceQuotas>;
    level: number;
    lineage: Lineage;
  } = {
    level: levels.levelMax,
    lineage: new Lineage(2),
    timestampMs: 1 as TimestampMs,
    epoch: 1,
    quotas: new Map(),
    spaces: () => [],
    spaceById: () => undefined,
    wasDropped: (space) => this.dropped.has(space),
  };
  /** Spaces that the cluster has dropped. */
  readonly dropped: Set<SpaceId> = new Set();
  /** The pipeline is full when this many commands are in flight. */
  inFlightMax: number = Number.POSITIVE_INFINITY;
  nowMs = 1_000;
  /** Called after each command. */
  onApplied: ((command: Command) => void) | undefined;
  /** Called before each command. */
  onApplying: (() => void) | undefined;

  constructor(partition: number, limits: Partial<StateLimits> = {}, family: SavedFamily = {}) {
    this.partition = partition as PartitionId;
    this.#newState = () => new PartitionState({ partition: this.partition, limits, ...family });
    this.state = this.#newState();
  }

  /** The timestamp of a command that is applied now. All clocks in the test agree. */
  get timestampMs(): TimestampMs {
    return Math.max(this.state.timestampMs, this.nowMs) as TimestampMs;
  }

  /**
   * Starts a new leadership. Its log contains the first `kept` commands in flight, which get no
   * answer (L1). The others are lost.
   */
  elect(kept = 0): void {
    this.leader?.stepDown();
    this.gate.close();
    const pending = this.pending.splice(0);
    this.#durable.push(...pending.slice(0, kept).map(({ entry }) => entry));
    if (kept < pending.length) {
      this.state = this.#newState();
      for (const entry of this.#durable) this.state.apply(this.#nextIndex, entry);
    }
    this.epoch = (this.epoch + 1) as Term;
    this.#apply({ kind: 'lead', format: dataFormat });
    this.#durable.push(...this.pending.splice(0).map(({ entry }) => entry));
    const { partition, epoch, state } = this;
    this.gate = new Gate(state.revision);
    this.leader = new Leader({
      partition,
      epoch,
      state,
      gate: this.gate,
      ports: this.#ports(epoch),
    });
    this.leader.serve();
  }

  /** Lowers the memory of the node, so that a space has this many bytes for a use, or 50% more with the reserve. */
  limitCalls(use: CallUse, bytes: number): void {
    this.usableBytes = (bytes * (use === 'waits' ? 4 : 8) * 4) / 3;
  }

  receive(from: number, message: ToLeader): void {
    this.leader?.receive(from, message);
  }

  receiveLeader(message: BetweenLeaders): void {
    this.leader?.receiveLeader(message);
  }

  /**
   * Makes the first `count` commands in flight durable, and ends the turn. Returns how many there were.
   */
  commit(count: number = this.pending.length): number {
    const durable = this.pending.splice(0, count);
    for (const { entry } of durable) this.#durable.push(entry);
    this.gate.advance(Math.max(durable.at(-1)?.revision ?? 0, this.gate.durable) as LogIndex);
    this.leader?.flush();
    return durable.length;
  }

  /** Commits until nothing is in flight. */
  settle(): void {
    this.leader?.flush();
    for (let turns = 0; this.pending.length > 0; turns += 1) {
      assert(turns < 10_000, 'the partition becomes idle');
      this.commit();
    }
    // With very many waiting calls, this would take long.
    if ((this.leader?.stats().waiters ?? 0) < 100) this.leader?.verify();
  }

  /** Moves the clock forward, in steps of up to 10 ms. */
  pass(ms: number): void {
    for (let left = ms; left > 0; left -= 10) {
      this.nowMs += Math.min(10, left);
      this.leader?.tick();
    }
  }

  /** Removes and returns the sent messages of one kind. */
  take<K extends FromLeader['kind']>(kind: K): Said<K>[] {
    const found: Said<K>[] = [];
    for (let i = 0; i < this.said.length;) {
      const { message } = this.said[i] as { readonly message: FromLeader };
      if (message.kind !== kind) i += 1;
      else {
        found.push(message as Said<K>);
        this.said.splice(i, 1);
      }
    }
    return found;
  }

  /** Removes all sent messages and returns their kinds. */
  kinds(): string[] {
    return this.said.splice(0).map(({ message }) => message.kind);
  }

  get proposed(): Command[] {
    return this.pending.map(({ entry }) => entry.command);
  }

  get #nextIndex(): LogIndex {
    return (this.state.appliedIndex + 1) as LogIndex;
  }

  #apply(command: Command): Outcome {
    const entry = { level: this.map.level, timestampMs: this.timestampMs, command };
    this.onApplying?.();
    const outcome = this.state.apply(this.#nextIndex, entry);
    this.pending.push({ revision: this.state.revision, entry });
    this.onApplied?.(command);
    return outcome;
  }

  #ports(epoch: Term): LeaderPorts {
    return {
      apply: (command) => {
        assert(epoch === this.epoch, 'only the current leader applies commands');
        return this.#apply(command);
      },
      merge: () => assert(false, 'no child merges here'),
      send: (to, message) =>
        (message.kind === 'pass' ? this.passes : this.said).push({ to, message }),
      sendLocal: () => undefined,
      sendLeader: (to, message) => this.between.push({ to, message }),
      full: () => this.full,
      usedReserveBytes: () => this.usedReserveBytes,
      doneBytesMax: () => Number.POSITIVE_INFINITY,
      mayGetRoom: () => this.mayGetRoom,
      requestBytesFor: (space) => this.state.requests.heldFor(space) + this.otherRequestBytes,
      exceedsQuota: () => false,
      overQuota: (growth) => {
        this.growth = growth;
        return this.overQuota;
      },
      heldFor: (space) => this.heldElsewhere + this.state.heldFor(space),
      callMemory: this.callMemory,
      map: this.map,
      hasRoom: () => this.pending.length < this.inFlightMax,
      nowMs: () => this.nowMs,
      timestampMs: () => this.timestampMs,
      confirm: (run) => {
        if (this.holdsConfirmations) this.confirmations.push(run);
        else run();
      },
    };
  }
}

/** Creates a group with a leader that serves. */
export function newGroup(partition = 1, limits: Partial<StateLimits> = {}): TestingPartition {
  const group = new TestingPartition(partition, limits);
  group.elect();
  return group;
}

/** Creates a session that the group's leader knows, and returns its id. */
export function withSession(group: TestingPartition, counter = 1): SessionId {
  const session = idIn(9 as PartitionId, counter) as SessionId;
  applyDirectly(group, { kind: 'know', session });
  return session;
}

/** Opens a session whose home is this group. The partition does not know it yet. */
export function openSession(group: TestingPartition, leaseMs = 10_000): SessionId {
  group.receive(98, { kind: 'open-session', call: 1, leaseMs, name: '' });
  group.settle();
  const [said] = group.take('session-opened');
  assert(said !== undefined, 'the session is opened');
  return said.session;
}

/** Delivers messages between leaders until there are none. */
export function deliverBetween(...groups: readonly TestingPartition[]): void {
  for (let turns = 0; turns < 100; turns += 1) {
    const messages = groups.flatMap((group) => group.between.splice(0));
    for (const group of groups) group.settle();
    if (messages.length === 0 && groups.every(({ between }) => between.length === 0)) return;
    for (const { to, message } of messages) {
      groups.find(({ partition }) => partition === to)?.receiveLeader(message);
    }
  }
}

/** Adds an entry to the log that no call has requested. */
export function applyDirectly(group: TestingPartition, command: Command): void {
  group.leader?.logCommand(command);
  group.settle();
}

/** Gives a tag a definition, by default with field 1 as its key. */
export function define(group: TestingPartition, tag: Value, options: Partial<Definition>): void {
  const definition = { ...plainDefinition([tag], 1), key: fieldPaths.slice(1, 2), ...options };
  applyDirectly(group, { kind: 'define', space: testSpace, definition, isPreparation: false });
}

export const any: Matcher = { kind: 'any' };

/** Creates a template. A plain value matches itself. */
export function template(...fields: readonly (Value | Matcher)[]): Template {
  return union([fields]);
}

/** Creates a template with several alternatives. */
export function union(
  alternatives: readonly (readonly (Value | Matcher)[])[],
  prefersFirst = false,
): Template {
  const spec = alternatives.map((fields) => ({ matchers: fields.map(matcherOf) }));
  const compiled = compileTemplate(encodeTemplate(spec, prefersFirst));
  assert(!isProblem(compiled), 'the template is valid');
  return compiled;
}

function matcherOf(field: Value | Matcher): Matcher {
  const isMatcher = typeof field === 'object' && field !== null && 'kind' in field;
  return isMatcher ? (field as Matcher) : { kind: 'actual', value: field as Value };
}

/** Matches numbers from `lower` to `upper`, inclusive. Undefined means no limit. */
export function range(lower?: number, upper?: number): Matcher {
  return {
    kind: 'range',
    ...(lower === undefined ? {} : { lower: { value: lower } }),
    ...(upper === undefined ? {} : { upper: { value: upper } }),
  };
}

export function newTuple(...fields: readonly Value[]): NewTuple {
  return { slot: testSlot, bytes: encodeTuple(fields), leaseMs: undefined };
}

export function query(matching: Template, more: Partial<Query> = {}): Query {
  return { space: testSpace, template: matching, max: 1, min: 1, ...more };
}

export function operation(
  session: SessionId,
  sequence: number,
  { lowWatermark = 1 }: { readonly lowWatermark?: number } = {},
): SessionOperation {
  return {
    kind: 'session',
    session,
    sequence: sequence as Sequence,
    lowWatermark: lowWatermark as Sequence,
  };
}

/** A take that no other partition can serve. */
export function take(
  group: TestingPartition,
  op: SessionOperation,
  matching: Template,
  more: Partial<Take> = {},
): Take {
  return {
    kind: 'take',
    call: op.sequence,
    operation: op,
    epoch: group.epoch,
    query: query(matching),
    direct: true,
    waitEnded: false,
    ...more,
  };
}

/** A take that other partitions could serve as well, so that it gets offers. */
export function register(
  group: TestingPartition,
  op: SessionOperation,
  matching: Template,
  more: Partial<Take> = {},
): Take {
  return take(group, op, matching, { direct: false, ...more });
}

export function mutate(
  group: TestingPartition,
  op: SessionOperation | undefined,
  change: Change,
  more: Partial<Mutate> = {},
): Mutate {
  const call = op === undefined ? 1_000_000 : op.sequence;
  return { kind: 'mutate', call, operation: op, epoch: group.epoch, change, ...more };
}

export function write(
  group: TestingPartition,
  op: SessionOperation | undefined,
  ...tuples: readonly NewTuple[]
): Mutate {
  return mutate(group, op, { kind: 'write', space: testSpace, tuples });
}

/** A transaction without reads whose changes are all in partition 1. */
export function transaction(...changes: readonly TestChange[]): CommitChange {
  const part = { partition: 1 as PartitionId, changes: numbered(changes), reads: [] };
  return { kind: 'commit', space: testSpace, age: 1, parts: [part] };
}

export function read(call: number, matching: Template, more: Partial<Read> = {}): Read {
  return {
    kind: 'read',
    call,
    query: query(matching),
    states: ['ready'],
    waitEnded: false,
    ...more,
  };
}

/** Writes tuples without a session or request id, and returns their ids. */
export function put(group: TestingPartition, ...tuples: readonly NewTuple[]): TupleId[] {
  group.receive(99, write(group, undefined, ...tuples));
  group.settle();
  const at = group.said.findIndex(({ message }) => message.call === 1_000_000);
  const [{ message: said } = { message: undefined }] = group.said.splice(at, 1);
  assert(said?.kind === 'result', 'the write has a result');
  assert(said.result.kind === 'written', 'the write succeeds');
  return said.result.tuples.map(({ id }) => id);
}

/** The tuples in a result. */
export function handed(said: Said<'result'> | undefined): readonly StoredTuple[] {
  return said?.result.kind === 'handed' ? said.result.tuples : [];
}

export function storedInt(value: bigint | number): Uint8Array {
  return encodeValue(value);
}
