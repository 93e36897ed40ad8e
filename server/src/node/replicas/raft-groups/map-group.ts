import { type Fifo, hash64, ProblemError, type Writer } from '@tuplet/proto';
import type { LogIndex, Term, TimestampMs } from '../../../base/ids.ts';
import { decodeMessage, encodeMessage } from '../../../base/wire-fields.ts';
import type { ClusterMap } from '../../../core/cluster/cluster-map.ts';
import type { MapOutcome, MapProblem } from '../../../schema/gen/coordination.ts';
import {
  type ClusterMapState,
  type LeadMapCommand,
  type MapCommand,
  readMapEntry,
  writeClusterMapState,
  writeMapCommand,
  writeMapEntry,
} from '../../../schema/gen/map.ts';
import { levelProblem, levels } from '../../../schema/levels.ts';
import {
  EntryTooLarge,
  Group,
  type GroupCut,
  type GroupEntry,
  type GroupPast,
  type GroupSurroundings,
  type Proposal,
} from './group.ts';
import type { Replica } from './replica.ts';

/**
 * Maximum number of changes of the cluster map at the same time. Operators make them, so more would
 * be a mistake.
 */
const mapCallsMax = 256;

/** Receives the result of a change of the map, once. */
export type MapAnswer = (outcome: MapOutcome) => void;

/** Callbacks from group 0 to its host. */
export interface MapHooks {
  /** Whether the disk has room for commands that add data. */
  admitsData(): boolean;
  /** Requests a turn, because there is a proposal or an answer. */
  wake(): void;
  /** The group starts to serve on this node. */
  serving(): void;
  /** The log entry that creates the cluster was applied. */
  bootstrapped(): void;
}

/** Group 0, which replicates the cluster map. */
export class MapGroup extends Group<MapCommand, MapOutcome> {
  readonly map: ClusterMap;
  /** Called after the map has changed, at most once per turn. */
  readonly observers: Set<() => void> = new Set();
  protected readonly leadCommand: LeadMapCommand = { kind: 'lead' };
  readonly #hooks: MapHooks;

  constructor(
    map: ClusterMap,
    parts: { replica: Replica; past: GroupPast; around: GroupSurroundings; hooks: MapHooks },
  ) {
    super(parts.replica, parts.past, parts.around);
    this.map = map;
    this.#hooks = parts.hooks;
  }

  override get appliedIndex(): LogIndex {
    return this.map.appliedIndex;
  }

  /** Proposes a change of the map. Can be called at any time, also outside a turn. */
  call(command: MapCommand, nowMs: number, answer: MapAnswer): void {
    // A message since the last turn may have ended the leadership.
    this.settleRole(nowMs);
    if (!this.takesWork) {
      const message = 'this node does not lead the cluster map';
      answer({ kind: 'rejected', problem: { reason: 'NO_LEADER', field: '', message } });
      return;
    }
    if (this.inFlightEntries >= mapCallsMax) {
      const message = `${mapCallsMax} changes of the cluster map are already in flight, which is the limit`;
      answer({ kind: 'rejected', problem: { reason: 'TOO_MANY_IN_FLIGHT', field: '', message } });
      return;
    }
    // A new cluster begins with the highest level that its initial member supports.
    const level = command.kind === 'bootstrap' ? levels.levelMax : this.map.level;
    const problem = this.#roomProblem(command) ?? upgradeProblem(command, level);
    if (problem !== undefined) {
      answer({ kind: 'rejected', problem });
      return;
    }
    try {
      this.propose(command, nowMs, answer, level);
    } catch (error) {
      if (!(error instanceof EntryTooLarge || error instanceof ProblemError)) throw error;
      answer({
        kind: 'rejected',
        problem: { reason: 'REQUEST_INVALID', field: '', message: error.message },
      });
    }
    this.#hooks.wake();
  }

  override tick(): void {}

  // Only leaders of partitions get messages. Changes of the map are proposed at once.
  readonly hasOffers: boolean = false;
  readonly wantsDrain: boolean = false;
  dueInMs(): number {
    return Number.POSITIVE_INFINITY;
  }
  keepSessions(): void {}
  drain(): void {}
  flush(): void {
    this.touched = false;
  }

  override get stateLevel(): number {
    return this.map.level;
  }

  /**
   * Size of the newest snapshot, in bytes. The map rarely shrinks, and measuring it exactly would
   * mean encoding it.
   */
  override get stateBytes(): number {
    return this.snapshotBytes;
  }

  override get drainedBytes(): number {
    return this.stateBytes;
  }

  override cut(): GroupCut {
    const state = encodeMessage(writeClusterMapState, this.map.state());
    let rest: Uint8Array | undefined = state;
    return {
      index: this.map.appliedIndex,
      term: this.appliedTerm as Term,
      stateBytes: state.length,
      stateHash: hash64(state),
      // A space takes a few hundred bytes, so one chunk is enough. The snapshot writer splits it.
      next: () => {
        const chunk = rest;
        rest = undefined;
        return chunk;
      },
      end: () => undefined,
    };
  }

  protected readonly writeEntry = (writer: Writer, entry: GroupEntry<MapCommand>): void =>
    writer.raw(encodeMessage(writeMapEntry, entry));

  /** Replaces the map with a snapshot from the group's leader. */
  replaceState(state: ClusterMapState, past: GroupPast): void {
    const wasBootstrapped = this.map.bootstrapped;
    this.map.restore(state);
    this.stateReplaced(past);
    if (!wasBootstrapped && this.map.bootstrapped) this.#hooks.bootstrapped();
  }

  protected override decode(payload: Uint8Array): readonly GroupEntry<MapCommand>[] {
    return [decodeMessage(readMapEntry, payload)];
  }

  protected override applyCommand(
    index: LogIndex,
    entry: GroupEntry<MapCommand, MapOutcome>,
  ): void {
    const wasBootstrapped = this.map.bootstrapped;
    const outcome = this.map.apply(index, entry);
    if (!wasBootstrapped && this.map.bootstrapped) this.#hooks.bootstrapped();
    entry.settle?.(outcome, index);
  }

  protected override pass(index: LogIndex): void {
    this.map.pass(index);
  }

  protected override get stateTimestampMs(): TimestampMs {
    return this.map.timestampMs;
  }

  protected override endLeading(_: Term, lost: Fifo<Proposal<MapOutcome>>): void {
    const message = 'the leader of the cluster map changed: the change may have been made';
    const problem: MapProblem = { reason: 'OUTCOME_UNKNOWN', field: '', message };
    for (let each = lost.shift(); each !== undefined; each = lost.shift())
      each.settle?.({ kind: 'rejected', problem }, each.index);
  }

  protected override beginServing(): void {
    this.#hooks.serving();
  }

  #roomProblem({ kind }: MapCommand): MapProblem | undefined {
    if (kind !== 'create-space' || this.#hooks.admitsData()) return undefined;
    return { reason: 'DISK_FULL', field: '', message: 'the disk is full: no space can be created' };
  }
}

function upgradeProblem(command: MapCommand, level: number): MapProblem | undefined {
  const message = levelProblem(writeMapCommand, command, level);
  return message === undefined ? undefined : { reason: 'NEEDS_UPGRADE', field: '', message };
}
