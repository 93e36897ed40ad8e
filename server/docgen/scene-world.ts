/** The partitions of a drawing, each with a real leader, and a network that keeps messages in order. */

import { assert } from '../src/base/assert.ts';
import { CallMemory } from '../src/base/call-memory.ts';
import type { LogIndex, PartitionId, RouterId, Term, TimestampMs } from '../src/base/ids.ts';
import { Lineage } from '../src/core/cluster/lineage.ts';
import type { Outcome } from '../src/core/partition/outcome.ts';
import { PartitionState } from '../src/core/partition/partition-state.ts';
import { Gate } from '../src/core/partition-leader/gate/gate.ts';
import { Leader } from '../src/core/partition-leader/leader.ts';
import type { BetweenLeaders, FromLeader, ToLeader } from '../src/schema/gen/coordination.ts';
import type { Command, Entry } from '../src/schema/gen/log.ts';
import { levels } from '../src/schema/levels.ts';

/** A pending event. */
export interface Event {
  readonly name: string;
  run(): void;
}

/** Sees each applied entry. */
export interface ApplyWatcher {
  before(state: PartitionState, command: Command): void;
  after(state: PartitionState, command: Command, outcome: Outcome, index: LogIndex): void;
}

const quotas = new Map<never, never>();
/** No leader changes in a drawing. */
export const epoch = 1 as Term;

/** The simulated world: time, network, partitions. */
export class CoordinationWorld {
  readonly groups: Map<PartitionId, SimGroup> = new Map();
  readonly bag: Event[] = [];
  nowMs = 1_000;
  watcher: ApplyWatcher | undefined;
  /** Delivers to a gateway or client. */
  deliver: (to: RouterId, message: FromLeader) => void = () => undefined;

  group(partition: PartitionId): SimGroup {
    const group = this.groups.get(partition);
    assert(group !== undefined, 'the partition must have a replica here');
    return group;
  }

  toLeader(from: RouterId, partition: PartitionId, message: ToLeader): void {
    const run = () => this.group(partition).leader.receive(from, message);
    this.bag.push({ name: `to partition ${partition}`, run });
  }

  fromLeader(partition: PartitionId, to: RouterId, message: FromLeader): void {
    this.bag.push({ name: `from partition ${partition}`, run: () => this.deliver(to, message) });
  }

  betweenLeaders(to: PartitionId, message: BetweenLeaders): void {
    const run = () => this.group(to).leader.receiveLeader(message);
    this.bag.push({ name: `to partition ${to}`, run });
  }
}

/** One partition: its state, its leader, and the entries that are not committed yet. */
export class SimGroup {
  readonly partition: PartitionId;
  readonly leader: Leader;
  /** The revisions of the commands in flight. */
  readonly pending: LogIndex[] = [];
  readonly #gate = new Gate(0 as LogIndex);
  readonly #world: CoordinationWorld;
  readonly #state: PartitionState;

  constructor(world: CoordinationWorld, partition: PartitionId, entries: readonly Entry[]) {
    this.#world = world;
    this.partition = partition;
    world.groups.set(partition, this);
    this.#state = new PartitionState({ partition });
    this.leader = this.#lead(entries);
    this.leader.serve();
  }

  /** Ends the turn, and commits its commands. */
  commit(): void {
    this.leader.flush();
    this.pending.length = 0;
    this.#gate.advance(this.#state.revision);
    this.leader.flush();
  }

  #lead(entries: readonly Entry[]): Leader {
    const state = this.#state;
    for (const entry of entries) state.apply((state.appliedIndex + 1) as LogIndex, entry);
    state.apply((state.appliedIndex + 1) as LogIndex, {
      level: levels.levelMax,
      timestampMs: this.#timestampMs(state),
      command: { kind: 'lead' },
    });
    const world = this.#world;
    this.#gate.advance(state.revision);
    return new Leader({
      gate: this.#gate,
      partition: this.partition,
      epoch,
      state,
      ports: {
        apply: (command) => {
          const timestampMs = this.#timestampMs(state);
          const outcome = this.#apply(state, { level: levels.levelMax, timestampMs, command });
          this.pending.push(state.revision);
          return outcome;
        },
        send: (to, message) => world.fromLeader(this.partition, to, message),
        sendLocal: () => assert(false, 'no job waits here'),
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
        confirm: (run) => world.bag.push({ name: 'confirmation', run }),
      },
    });
  }

  #apply(state: PartitionState, entry: Entry): Outcome {
    const index = (state.appliedIndex + 1) as LogIndex;
    this.#world.watcher?.before(state, entry.command);
    const outcome = state.apply(index, entry);
    this.#world.watcher?.after(state, entry.command, outcome, index);
    return outcome;
  }

  #timestampMs(state: PartitionState): TimestampMs {
    return Math.max(state.timestampMs, this.#world.nowMs) as TimestampMs;
  }
}
