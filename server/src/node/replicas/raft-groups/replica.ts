import { assert, present } from '../../../base/assert.ts';
import type { GroupId, LogIndex, Term } from '../../../base/ids.ts';
import type { Configuration } from '../../../core/raft/configuration.ts';
import { applyChange } from '../../../core/raft/configuration-change.ts';
import { decodeChange } from '../../../core/raft/configuration-change-codec.ts';
import { ProgressState } from '../../../core/raft/follower-progress.ts';
import {
  type Entry,
  EntryKind,
  entryBytes,
  type Message,
  type Snapshot,
} from '../../../core/raft/message.ts';
import { type RaftOptions, raftDefaults } from '../../../core/raft/options.ts';
import { RaftNode, type StepOutcome, type Write } from '../../../core/raft/raft-node.ts';
import { type RaftStart, Role } from '../../../core/raft/state.ts';
import type { LogWrite } from '../../storage/entry.ts';
import { OpenEntry } from './open-entry.ts';

/** Memory that a log entry needs in addition to its payload, in bytes (measured: 162). */
export const tailEntryBytes = 200;
/**
 * How long a leader keeps old entries for lagging followers, in Raft ticks. A minute is longer than
 * a restart. A follower that still lacks them then has a full or slow disk, and needs a snapshot
 * anyway.
 */
const laggingTicks = 600;

/** Functions of the host that a replica calls. */
export interface ReplicaPorts {
  /** Sends a message to another replica of the group. The message can be lost. */
  send(message: Message): void;
  /** The replica has a new role or a new leader. 0 means no leader. */
  roleChanged?(role: Role, lead: number): void;
  /**
   * Another replica has other data than this one, although both have acknowledged it. Called for
   * each message that shows this.
   */
  contradicted?(): void;
}

/** The initial state of a replica. */
export interface ReplicaStart extends RaftStart {
  readonly group: GroupId;
  readonly applied: LogIndex;
}

/** Everything that a turn writes to the log, for all groups. */
export interface TurnBatch {
  readonly writes: LogWrite[];
  /** The replicas to notify when the batch is on disk. */
  readonly pending: { readonly replica: Replica; readonly write: Write }[];
}

/** A snapshot from the leader that must be installed before anything else. */
export interface Installation {
  readonly snapshot: Snapshot;
  /**
   * The entries after the snapshot, and the Raft state. Its commit index must reach the disk
   * together with the snapshot's mark, never before.
   */
  readonly write: Write;
  /** The last commit index that the log has received. It can be on disk before the mark. */
  readonly writtenCommit: number;
}

/** The members after the entry of a change. */
export function configurationAfter(
  before: Configuration,
  { payload }: Pick<Entry, 'payload'>,
): Configuration {
  const outcome = applyChange(before, decodeChange(payload));
  assert(outcome.kind === 'changed', 'a logged change must be valid');
  return outcome.configuration;
}

/**
 * One replica of a group: passes the writes of the Raft core to the log, and keeps old entries for
 * lagging followers. Run a turn after each call that can cause work.
 */
export class Replica extends RaftNode {
  declare term: Term;
  readonly group: GroupId;
  /** The leader's last entry, while more commands can join it. */
  readonly openEntry: OpenEntry = new OpenEntry(this);
  readonly #ports: ReplicaPorts;
  /** The last commit index in a batch. */
  #writtenCommit: number;
  /** The last entry that `applyChanges` has looked at. */
  #checkedIndex = 0;
  #installation: Installation | undefined;
  /** The role and the leader that the host knows. */
  #toldRole: Role = Role.follower;
  #toldLead = 0;
  /** If not 0, entries up to `#keptUntil` are kept only for lagging followers. */
  #keptBytes = 0;
  #keptUntil = 0;
  #keptTicks = 0;

  constructor(
    start: ReplicaStart,
    ports: ReplicaPorts,
    options: Partial<RaftOptions> & Pick<RaftOptions, 'random'>,
  ) {
    super(start, { ...raftDefaults, ...options });
    this.group = start.group;
    this.#ports = ports;
    this.#writtenCommit = start.log.hardState.commit;
  }

  get lastIndex(): LogIndex {
    return this.log.lastIndex as LogIndex;
  }

  /** The last committed index that this replica knows. The entry may not be on disk here yet. */
  get committed(): LogIndex {
    return this.log.committed as LogIndex;
  }

  /** Whether this replica leads the group in the current term. */
  get leads(): boolean {
    return this.role === Role.leader;
  }

  /** The members of the group after the last applied change. */
  get configuration(): Configuration {
    return this.tracker.configuration;
  }

  /** The members after an entry that need not be committed. A log has at most one change that is not applied. */
  configurationAt(index: number): Configuration {
    const change = this.unappliedChange(index);
    return change ? configurationAfter(this.configuration, change) : this.configuration;
  }

  /** Whether this replica is the only member of its group. */
  get isAlone(): boolean {
    const { members } = this.tracker;
    return members.length === 1 && members[0]?.id === this.id;
  }

  /** Entries on disk that may not be committed. A pending write can replace them. */
  get uncommitted(): readonly Entry[] {
    const { committed, durable } = this.log;
    const entries = this.log.entriesFrom(committed + 1, Number.POSITIVE_INFINITY);
    return entries.slice(0, Math.max(0, durable - committed));
  }

  /** Advances Raft by one tick. See `RaftNode.tick`. */
  override tick(beats?: boolean): void {
    if (this.#keptBytes > 0) this.#dropKept();
    super.tick(beats);
  }

  override step(message: Message): StepOutcome {
    const outcome = super.step(message);
    if (outcome === 'contradiction') this.#ports.contradicted?.();
    return outcome;
  }

  /**
   * L2: calls `run` when a majority has confirmed that this replica was still the leader after this
   * call. Never calls it if the leadership was lost.
   */
  confirm(run: () => void): void {
    if (this.confirmsAlone) run();
    else this.readIndex(run);
  }

  /** The snapshot that must be installed before anything else. Call `installed` when it is done. */
  get installation(): Installation | undefined {
    return this.#installation;
  }

  /** Whether `collect` has work to do. */
  get hasWork(): boolean {
    return this.#installation === undefined && this.hasReady;
  }

  /** Whether `collect` would only write the open entry. */
  get onlyHasOpenEntry(): boolean {
    return this.openEntry.isLast && this.log.unwrittenCount === 1 && !this.hasMessages;
  }

  /** Does what the core requests: sends messages, answers reads and adds writes to the batch. */
  collect(batch: TurnBatch): void {
    while (this.hasWork) {
      this.openEntry.close();
      const { messages, write, reads } = this.ready();
      for (const message of messages) this.#ports.send(message);
      for (const { index, answer } of reads) answer(index);
      if (write === undefined) continue;
      const { entries, hardState, snapshot } = write;
      if (snapshot !== null) {
        this.#installation = { snapshot, write, writtenCommit: this.#writtenCommit };
        continue;
      }
      batch.writes.push({ group: this.group, entries, hardState });
      batch.pending.push({ replica: this, write });
      this.#writtenCommit = hardState.commit;
    }
    const { role, lead } = this;
    if (role === this.#toldRole && lead === this.#toldLead) return;
    this.#toldRole = role;
    this.#toldLead = lead;
    this.#ports.roleChanged?.(role, lead);
  }

  /** Adds a new commit index to the batch, if no write contained it. */
  writeCommit(batch: TurnBatch): void {
    const { group, term, vote, log } = this;
    // Neither entries nor a snapshot may be written later than the index that commits them.
    if (log.incoming !== null || log.isUnwritten || log.committed === this.#writtenCommit) return;
    this.#writtenCommit = log.committed;
    batch.writes.push({ group, hardState: { term, vote, commit: log.committed } });
  }

  /** The snapshot in `installation` is on disk with its mark, and has replaced the state. */
  installed(): void {
    const { write } = present(this.#installation, 'there must be a snapshot to install');
    this.#installation = undefined;
    this.#keptBytes = 0;
    this.#writtenCommit = write.hardState.commit;
    this.written(write);
  }

  /** Whether there are committed entries that `applyChanges` has not looked at. */
  get hasUncheckedEntries(): boolean {
    return this.log.appliable > Math.max(this.log.applied, this.#checkedIndex);
  }

  /** Applies the committed changes of the configuration, ahead of the state machine. */
  applyChanges(): void {
    const { log } = this;
    const first = Math.max(log.applied, this.#checkedIndex) + 1;
    for (let index = first; index <= log.appliable; index += 1) {
      const entry = log.entry(index);
      if (entry.kind === EntryKind.change) this.applyChange(entry);
      this.#checkedIndex = index;
    }
  }

  /** The state machine has loaded a snapshot, instead of applying the committed entries up to it. */
  skipTo(snapshot: Snapshot): void {
    this.applyChanges();
    this.applied(snapshot.index);
    this.snapshotCut(snapshot);
  }

  /** The state machine has applied all entries up to `index`. */
  override applied(index: number): void {
    super.applied(index);
    // A single replica has no followers that could need these entries.
    if (this.isAlone) this.log.trim(index);
  }

  /**
   * This replica's own snapshot is on disk, so older entries are no longer needed in memory. A
   * leader keeps up to `keptBytesMax` of them if a lagging follower can then catch up without a
   * snapshot.
   */
  snapshotCut(snapshot: Snapshot, keptBytesMax = 0): void {
    const { index } = snapshot;
    const base = this.log.firstIndex - 1;
    const behind = this.tracker.members
      .map(({ match, pendingSnapshot }) => Math.max(match, pendingSnapshot))
      .filter((has) => this.leads && has >= base && has < index)
      .sort((one, other) => other - one);
    let after: number = index;
    this.#keptBytes = 0;
    for (const has of behind) {
      const bytes = this.#bytesBetween(has, index, keptBytesMax);
      if (bytes > keptBytesMax) break;
      after = has;
      this.#keptBytes = bytes;
    }
    this.#keptUntil = index;
    this.#keptTicks = 0;
    this.log.compact(snapshot, after);
  }

  /** Memory of the entries that are kept only for lagging followers, in bytes. */
  get keptBytes(): number {
    return this.#keptBytes;
  }

  /**
   * Drops these entries when all followers have them, or after `laggingTicks`. A follower that
   * loads a snapshot still needs those that come after it.
   */
  #dropKept(): void {
    this.#keptTicks += 1;
    const isWaiting = this.#keptTicks < laggingTicks;
    for (const { match, state } of this.tracker.members)
      if (state === ProgressState.snapshot || (isWaiting && match < this.#keptUntil)) return;
    this.log.trim(this.#keptUntil);
    this.#keptBytes = 0;
  }

  /** Size of the entries between two indexes, in bytes. Stops counting above `bytesMax`. */
  #bytesBetween(after: number, index: number, bytesMax: number): number {
    let bytes = (index - after) * tailEntryBytes;
    for (let at = after + 1; at <= index && bytes <= bytesMax; at += 1)
      bytes += entryBytes(this.log.entry(at));
    return bytes;
  }
}
