/**
 * Partitions whose leaders can be deposed, and a network whose links keep messages in order but can
 * break.
 */

import { fieldPaths } from '@tuplet/proto';
import { assert } from '../../src/base/assert.ts';
import { CallMemory } from '../../src/base/call-memory.ts';
import type { LogIndex, PartitionId, RouterId, Term, TimestampMs } from '../../src/base/ids.ts';
import { limits } from '../../src/base/limits.ts';
import { Lineage } from '../../src/core/cluster/lineage.ts';
import { plainDefinition } from '../../src/core/partition/grid/definition.ts';
import type { Outcome } from '../../src/core/partition/outcome.ts';
import { PartitionState } from '../../src/core/partition/partition-state.ts';
import type { Settle } from '../../src/core/partition-leader/context/ports.ts';
import { Leader } from '../../src/core/partition-leader/leader.ts';
import { testSpace } from '../../src/core/partition-leader/test/testing-bed.ts';
import type { BetweenLeaders, FromLeader, ToLeader } from '../../src/schema/gen/coordination.ts';
import type { Command, Entry } from '../../src/schema/gen/log.ts';
import { levels } from '../../src/schema/levels.ts';
import { Prng } from '../prng.ts';

/** A pending event. */
export interface Event {
  readonly name: string;
  run(): void;
  /** What its loss causes. Undefined: it is never lost. */
  lost?(): void;
  readonly canRepeat: boolean;
  /** Events of one direction of a link happen in order. All others happen in any order. */
  readonly lane?: string;
}

/** Checks that run at each applied entry. */
export interface ApplyWatcher {
  before(state: PartitionState, command: Command): void;
  after(state: PartitionState, command: Command, outcome: Outcome, index: LogIndex): void;
}

/** Partitions with even numbers share jobs fairly, which must keep all invariants. */
const shareFairly: Command = {
  kind: 'define',
  space: testSpace,
  definition: { ...plainDefinition(['job'], 1), key: fieldPaths.slice(2, 3), isFair: true },
  isPreparation: false,
};
const quotas = new Map<never, never>();

interface Replica {
  readonly state: PartitionState;
  readonly leader: Leader;
  readonly epoch: Term;
}

/** The simulated world: time, network, partitions. */
export class CoordinationWorld {
  readonly prng: Prng;
  readonly groups: Map<PartitionId, SimGroup> = new Map();
  readonly bag: Event[] = [];
  nowMs = 1_000;
  readonly trace: string[] = [];
  watcher: ApplyWatcher | undefined;
  /** Delivers to a gateway or client. */
  deliver: (to: RouterId, message: FromLeader) => void = () => undefined;
  /** Called when a link between a gateway and a partition has broken and reconnected. */
  relink: (gateway: RouterId, partition: PartitionId) => void = () => undefined;
  /** Links that are broken at the moment. */
  readonly #broken = new Set<string>();

  constructor(seed: number) {
    this.prng = new Prng(seed, 'coordination');
  }

  note(line: string): void {
    this.trace.push(line);
  }

  group(partition: PartitionId): SimGroup {
    const group = this.groups.get(partition);
    assert(group !== undefined, 'the partition must have a replica here');
    return group;
  }

  /** Removes a random event, or the first one of its lane. */
  next(): Event {
    const picked = this.prng.pick(this.bag);
    const { lane } = picked;
    const first = this.bag.findIndex((event) => event === picked || (lane && event.lane === lane));
    return this.bag.splice(first, 1)[0] as Event;
  }

  /** `epoch`: the leadership that the sender knows; undefined: any. */
  toLeader(from: RouterId, partition: PartitionId, message: ToLeader, epoch?: Term): void {
    const link = linkOf(from, partition, epoch);
    if (this.#broken.has(link)) return;
    this.bag.push({
      name: `${from} to p${partition}: ${describe(message)}`,
      run: () => this.group(partition).receive(from, message, epoch),
      lost: () => this.breakLink(from, partition, epoch),
      canRepeat: false,
      lane: `${link} there`,
    });
  }

  fromLeader(partition: PartitionId, to: RouterId, message: FromLeader): void {
    const link = linkOf(to, partition, message.epoch);
    if (this.#broken.has(link)) return;
    this.bag.push({
      name: `p${partition} e${message.epoch} to ${to}: ${message.kind} call ${message.call}`,
      run: () => this.deliver(to, message),
      lost: () => this.breakLink(to, partition, message.epoch),
      canRepeat: false,
      lane: `${link} back`,
    });
  }

  betweenLeaders(to: PartitionId, message: BetweenLeaders): void {
    this.bag.push({
      name: `leaders to p${to}: ${message.kind}`,
      run: () => this.group(to).receiveLeader(message),
      lost: () => undefined,
      canRepeat: true,
    });
  }

  /** Loses all messages between a gateway and one leader, in both directions. */
  breakLink(gateway: RouterId, partition: PartitionId, epoch: Term | undefined): void {
    const link = linkOf(gateway, partition, epoch);
    if (this.#broken.has(link)) return;
    this.#broken.add(link);
    const kept = this.bag.filter(({ lane }) => lane?.startsWith(`${link} `) !== true);
    this.bag.splice(0, this.bag.length, ...kept);
    this.bag.push({
      name: `link ${gateway} to p${partition} comes back`,
      run: () => {
        this.#broken.delete(link);
        this.group(partition).gone(gateway, epoch);
        this.relink(gateway, partition);
      },
      canRepeat: false,
    });
  }
}

/** Each leadership of a partition is on another node. */
function linkOf(gateway: RouterId, partition: PartitionId, epoch: Term | undefined): string {
  return `${gateway}-p${partition}e${epoch ?? ''}`;
}

function describe(message: ToLeader): string {
  const operation = 'operation' in message ? message.operation : undefined;
  if (operation?.kind !== 'session') return message.kind;
  return `${message.kind} op ${operation.session % 100}.${operation.sequence}`;
}

/**
 * One partition: the committed log, the current leader, and a deposed one that does not know it
 * yet.
 */
export class SimGroup {
  readonly partition: PartitionId;
  readonly #world: CoordinationWorld;
  readonly #log: Entry[] = [];
  pending: (Entry & { readonly settle: Settle })[] = [];
  present: Replica;
  deposed: Replica | undefined;

  constructor(world: CoordinationWorld, partition: PartitionId, entries: readonly Entry[]) {
    this.#world = world;
    this.partition = partition;
    world.groups.set(partition, this);
    for (const entry of entries) this.#log.push(entry);
    this.present = this.#lead(1 as Term, []);
  }

  /** The committed state. */
  get state(): PartitionState {
    return this.present.state;
  }

  get epoch(): Term {
    return this.present.epoch;
  }

  /** A sender reaches the current leader if it knows that, and otherwise either of them. */
  receive(from: RouterId, message: ToLeader, epoch?: Term): void {
    const isPresent = epoch === this.present.epoch;
    const { leader } = isPresent ? this.present : this.#any();
    leader.receive(from, message);
  }

  /** A leader notices that the link to a router has broken. */
  gone(from: RouterId, epoch: Term | undefined): void {
    for (const replica of [this.present, this.deposed])
      if (replica?.epoch === epoch) replica?.leader.routerGone(from);
  }

  receiveLeader(message: BetweenLeaders): void {
    this.#any().leader.receiveLeader(message);
  }

  commit(count: number): void {
    const { leader, state } = this.present;
    for (let left = count; left > 0; left -= 1) {
      const entry = this.pending.shift();
      if (entry === undefined) break;
      const { index, outcome } = this.#apply(state, entry);
      leader.applied(index, entry, outcome);
    }
    leader.flush();
  }

  /** The new leader's log has the first `kept` entries in flight (L1); the others are lost. */
  elect(kept: number): void {
    const found = this.pending.slice(0, kept);
    this.pending = [];
    this.deposed?.leader.stepDown();
    this.deposed = this.present;
    this.present = this.#lead((this.present.epoch + 1) as Term, found);
  }

  /** The deposed leader learns that it is deposed. */
  stepDown(): void {
    this.deposed?.leader.stepDown();
    this.deposed = undefined;
  }

  tick(): void {
    this.present.leader.tick();
    this.deposed?.leader.tick();
  }

  /** Continues searches that need several turns. Returns false if there are none. */
  resume(): boolean {
    const { leader } = this.present;
    if (!leader.hasSlices) return false;
    leader.flush();
    return true;
  }

  #any(): Replica {
    if (this.deposed !== undefined && this.#world.prng.chance(1, 2)) return this.deposed;
    return this.present;
  }

  /**
   * Creates a separate replica from the committed log, so that a deposed leader keeps its old
   * state.
   */
  #lead(epoch: Term, found: readonly Entry[]): Replica {
    // With 0, every search needs several turns.
    const comparedBytesMax = epoch % 2 === 0 ? 0 : limits.comparedBytesMax;
    const state = new PartitionState({
      partition: this.partition,
      limits: { batchTuplesMax: 1, comparedBytesMax },
    });
    if (this.#log.length === 0 && this.partition % 2 === 0)
      this.#log.push({
        level: levels.levelMax,
        timestampMs: this.#timestampMs(state),
        command: shareFairly,
      });
    for (const entry of this.#log) state.apply((state.appliedIndex + 1) as LogIndex, entry);
    for (const entry of found) this.#apply(state, entry);
    const entry: Entry = {
      level: levels.levelMax,
      timestampMs: this.#timestampMs(state),
      command: { kind: 'lead' },
    };
    this.#log.push(entry);
    state.apply((state.appliedIndex + 1) as LogIndex, entry);
    let unapplied = 0;
    const world = this.#world;
    const leader = new Leader({
      partition: this.partition,
      epoch,
      state,
      ports: {
        propose: (command, settle) => {
          const made = {
            level: levels.levelMax,
            timestampMs: this.#timestampMs(state),
            command,
            settle,
          };
          const isPresent = this.present.leader === leader;
          if (isPresent) this.pending.push(made);
          else unapplied += 1;
          const ahead = isPresent ? this.pending.length : unapplied + 1_000;
          return (state.appliedIndex + ahead) as LogIndex;
        },
        send: (to, message) => world.fromLeader(this.partition, to, message),
        merge: () => assert(false, 'no child merges here'),
        sendLeader: (to, message) => world.betweenLeaders(to, message),
        callMemory: new CallMemory(),
        full: () => undefined,
        usedReserveBytes: () => 0,
        doneBytesMax: () => Number.POSITIVE_INFINITY,
        mayGetRoom: () => false,
        heldFor: () => 0,
        requestBytesFor: () => 0,
        overQuota: () => undefined,
        exceedsQuota: () => false,
        map: {
          level: levels.levelMax,
          get lineage() {
            return new Lineage(Math.max(0, ...world.groups.keys()));
          },
          quotas,
          epoch: 1,
          spaces: () => [],
          timestampMs: 1 as TimestampMs,
          spaceById: () => undefined,
          wasDropped: () => false,
        },
        hasRoom: () => true,
        nowMs: () => world.nowMs,
        timestampMs: () => this.#timestampMs(state),
        confirm: (run) =>
          world.bag.push({
            name: `p${this.partition} e${epoch} confirms itself`,
            run: () => (this.present.leader === leader ? run() : undefined),
            canRepeat: false,
          }),
      },
    });
    const replica = { state, leader, epoch };
    this.present = replica;
    leader.serve();
    return replica;
  }

  #apply(state: PartitionState, entry: Entry): { index: LogIndex; outcome: Outcome } {
    const index = (state.appliedIndex + 1) as LogIndex;
    this.#world.watcher?.before(state, entry.command);
    const outcome = state.apply(index, entry);
    this.#log.push(entry);
    this.#world.watcher?.after(state, entry.command, outcome, index);
    return { index, outcome };
  }

  #timestampMs(state: PartitionState): TimestampMs {
    return Math.max(state.timestampMs, this.#world.nowMs) as TimestampMs;
  }
}
