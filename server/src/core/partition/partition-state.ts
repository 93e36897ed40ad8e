/**
 * The replicated state machine of a partition: it applies log entries and returns their outcomes.
 * It is deterministic, so equal logs lead to equal states on every replica. DESIGN.md describes the
 * data structures.
 */

import { assert } from '../../base/assert.ts';
import { dataFormat, dataFormatMin } from '../../base/format-error.ts';
import {
  idIn,
  type LogIndex,
  type PartitionId,
  type SpaceId,
  type TimestampMs,
  type TupleId,
} from '../../base/ids.ts';
import { limits, type StateLimits } from '../../base/limits.ts';
import type { Command, Entry } from '../../schema/gen/log.ts';
import { levels } from '../../schema/levels.ts';
import { rejected } from '../../schema/rejections.ts';
import { applyCommand, type PartitionParts, rejectCall } from './apply.ts';
import { EventLog } from './events/event-log.ts';
import { NamedReaders } from './events/named-readers.ts';
import { type Preparation, prepareDefine } from './grid/apply-definition.ts';
import { Definitions } from './grid/definition-table.ts';
import { FinishedJobs } from './jobs/finished-jobs.ts';
import { JobTable } from './jobs/job-table.ts';
import { WaitTable } from './jobs/wait-table.ts';
import type { Outcome } from './outcome.ts';
import { Returns } from './sessions/redelivery.ts';
import { RequestResults } from './sessions/request-results.ts';
import { handedBytes, Sessions } from './sessions/sessions.ts';
import { beforeMerge, Family, type SavedFamily } from './splits/family.ts';
import type { Division } from './splits/split-parts.ts';
import { PartitionFiles, type ReadRecord } from './store/file-references.ts';
import { Intents } from './store/intents.ts';
import { noRow, type Row } from './store/rows.ts';
import { TupleStore, type TupleUse } from './store/tuple-store.ts';
import { postponeDeadlines } from './transactions/commit.ts';
import { DroppedSpaceIds } from './tuples/dropped-space-ids.ts';
import { Outbox } from './tuples/outbox.ts';

/**
 * How many of a space's first ready tuples are checked to find out how long the oldest has been
 * waiting.
 */
const readyPollMax = 16;
/**
 * Approximate size of the first item in a snapshot, in bytes: 4,096 slots with an index of two or
 * three bytes.
 */
const snapshotHeadBytes = 10 * 1_024;
/** Approximate overhead of each tuple in a snapshot, in bytes. */
const snapshotItemBytes = 32;

/**
 * A command fails if it really needs this many times `entryWorkMax`. That takes a few seconds, so the partition
 * stops before the watchdog ends the node.
 */
const runawayFactor = 64;

/** The entries from a failed one through the SKIP entry that names it. */
export interface Skip {
  readonly from: LogIndex;
  readonly through: LogIndex;
  /** Which command of the first entry has failed, from 0. */
  readonly position: number;
}

interface PartitionOptions extends SavedFamily {
  readonly partition: PartitionId;
  /** Limits that replace those in `base/limits.ts`. They must be equal on all replicas. */
  readonly limits?: Partial<StateLimits>;
  /** Reads the files of this node. Undefined if the state never has data in files. */
  readonly read?: ReadRecord | undefined;
}

/**
 * The state of a partition, with a part for each kind of data. Only its group calls `apply`, once for
 * each command of its log, in order. All other code only reads. Row numbers are valid until the next
 * `apply`. Views of bytes are valid until the next `apply` or compaction.
 */
export class PartitionState implements PartitionParts {
  readonly partition: PartitionId;
  /** Limits of the state and its leader. */
  readonly limits: StateLimits;
  readonly family: Family;
  readonly tuples: TupleStore;
  /** What this replica has in files. */
  readonly files: PartitionFiles;
  readonly sessions: Sessions;
  readonly requests: RequestResults;
  /** The events for notify (semantics §8). */
  readonly eventLog: EventLog;
  /** Named readers, and those of their events that are no tuples yet (semantics §12). */
  readonly readers: NamedReaders = new NamedReaders();
  /** The histories of spaces (semantics §13). */
  readonly finished: FinishedJobs = new FinishedJobs(this);
  readonly returns: Returns;
  readonly jobs: JobTable;
  readonly waits: WaitTable = new WaitTable();
  readonly definitions: Definitions = new Definitions(this);
  /** The prepared parts of transactions. */
  readonly intents: Intents;
  /** The index for a key that will become unique. Not part of snapshots. */
  preparation: Preparation | undefined;
  /** Messages for other partitions. */
  readonly outbox: Outbox = new Outbox();
  /** Dropped spaces. Writes to them have no effect, and tuples that return are removed. */
  readonly dropped: DroppedSpaceIds = new DroppedSpaceIds();
  /**
   * The level of the last entry. Snapshots are written at this level, unless the data still needs a
   * higher one.
   */
  level: number = levels.levelMin;
  /** See JobParts. */
  format: number = dataFormat;
  /** The level of the snapshot from which the state was loaded. 0: none. */
  snapshotLevel = 0;
  /** Index of the last applied entry. 0 if there is none. */
  appliedIndex: LogIndex = 0 as LogIndex;
  /** The position of the last applied command in its entry, from 0. Not in snapshots, which end with an entry. */
  position = 0;
  /** How many commands have followed another one in its entry. Each has a revision of its own. */
  joinedCommands = 0;
  /** Y5: what a split or a merge has added to the counter in its revisions. Undefined while they are plain counters. */
  revisionOffset: number | undefined;
  /** The revision that the last leader has found. Not in snapshots. */
  revisionBeforeLead: number | undefined;
  /** The partition's clock at the last applied entry (semantics 4.24). */
  timestampMs: TimestampMs = 0 as TimestampMs;
  /**
   * Whether the last entry has failed, or has used the placeholder of a damaged tuple. The state can then
   * differ from that of the other replicas, so it must not be used. Not part of snapshots.
   */
  isTainted = false;
  /** The command of the last entry, if that has failed. Only a part of it may be applied. */
  failedCommand: Command | undefined;
  /** Entries that must have no effect. The recovery sets this before it replays them. */
  skips: readonly Skip[] = [];
  /** The work of all commands since the state was loaded, and of the largest one. For metrics. */
  readonly entryWork: { total: number; max: number } = { total: 0, max: 0 };
  /** Number of lost tuples that no operator has accepted yet (semantics 4.31). */
  lostTuples = 0;
  /** The last assigned ids. */
  tupleCounter = 0;
  sessionCounter = 0;
  /** The last attempt to split or to close that the log contains. 0: none. */
  changeAttempt = 0;
  /** Set from the entry of a split until `divide` is complete. Nothing else must use the state meanwhile. */
  division: Division | undefined;
  readonly #options: PartitionOptions;

  constructor(options: PartitionOptions) {
    this.#options = options;
    const { partition, limits: changed, read } = options;
    this.partition = partition;
    this.family = new Family(partition, options);
    this.limits = { ...limits, ...changed };
    this.files = new PartitionFiles(read);
    this.tuples = new TupleStore(this.files, this.limits.largeBytesMin);
    this.sessions = new Sessions(this.limits);
    this.requests = new RequestResults(this.limits);
    this.eventLog = new EventLog(this.limits);
    this.returns = new Returns(this.limits);
    this.intents = new Intents(this.tuples);
    this.jobs = new JobTable(this.tuples.rows);
    this.tuples.contents = {
      added: (row, isLoaded, edited) => {
        this.definitions.added(row, isLoaded, edited);
        this.preparation?.added(row);
      },
      removed: (row, edited) => {
        this.definitions.removed(row, edited);
        this.preparation?.removed(row);
      },
    };
  }

  /** Whether the last entry has failed (semantics 10.16). */
  get isStopped(): boolean {
    return this.failedCommand !== undefined;
  }

  /** The revision of the last applied command. */
  get revision(): LogIndex {
    const counter = this.appliedIndex + this.joinedCommands;
    const offset = this.revisionOffset;
    return (offset === undefined ? counter : idIn(this.partition, counter + offset)) as LogIndex;
  }

  /** A partition without data that has this one as its parent. */
  emptyChild(partition: PartitionId): PartitionState {
    const { limits, read } = this.#options;
    const { splits } = this.family;
    return new PartitionState({ partition, splits, read, ...(limits && { limits }) });
  }

  /**
   * Does a slice of the work that the next entry needs, if this replica has missed its preparations (G1).
   * Returns whether the entry can be applied now.
   */
  prepareFor(command: Command): boolean {
    if (command.kind !== 'define') return true;
    const { misses } = this.files;
    try {
      const isReady = prepareDefine(this, command);
      // Otherwise the index has the placeholder of a damaged tuple. The entry must notice that itself.
      if (this.files.misses === misses) return isReady;
    } catch {
      // The entry repeats this work. If it fails too, it reports the error, and only this partition stops.
    }
    this.preparation = undefined;
    return true;
  }

  /**
   * Applies the next command of the log, which is in the entry at `index`. `isJoined`: it is not the first one there.
   * If the command throws, the state is stopped.
   */
  apply(index: LogIndex, entry: Entry, isJoined = false): Outcome {
    const next = isJoined ? this.appliedIndex : this.appliedIndex + 1;
    assert(index === next, 'entries must be applied in order, each only once');
    assert(this.division === undefined, 'a split must be complete before the next entry');
    const { meter } = this.tuples;
    const before = meter.total;
    meter.limit(runawayFactor * this.limits.entryWorkMax);
    this.intents.beginEntry();
    this.appliedIndex = index;
    this.position = isJoined ? this.position + 1 : 0;
    if (isJoined) this.joinedCommands += 1;
    try {
      return this.#apply(entry);
    } catch (error) {
      this.isTainted = true;
      this.failedCommand = entry.command;
      throw error;
    } finally {
      meter.limit(Number.POSITIVE_INFINITY);
      this.intents.endEntry();
      this.entryWork.total += meter.total - before;
      this.entryWork.max = Math.max(this.entryWork.max, meter.total - before);
    }
  }

  #apply(entry: Entry): Outcome {
    const { misses } = this.files;
    const lastMs = this.timestampMs;
    if (entry.timestampMs > this.timestampMs) this.timestampMs = entry.timestampMs;
    this.level = entry.level;
    this.finished.beginEntry();
    postponeDeadlines(this, lastMs);
    if (entry.command.kind === 'lead') {
      this.format = entry.command.format ?? dataFormatMin;
      this.requests.noticeLeader(lastMs, this.timestampMs);
      // Raft puts an empty entry before this one.
      this.revisionBeforeLead = this.revision - 2;
    }
    const outcome = applyCommand(this, this.#unlessSkipped(entry.command));
    this.sessions.endEntry(this.timestampMs);
    this.requests.endEntry(this.timestampMs);
    this.eventLog.endEntry(this.timestampMs);
    if (this.family.merges.length > 0) this.#forgetMerge();
    if (this.files.misses > misses) this.isTainted = true;
    return outcome;
  }

  /** Y10: streams need a merge for as long as the events before it are kept. */
  #forgetMerge(): void {
    const merge = this.family.forgetMerge(
      (this.timestampMs - this.limits.eventAgeMs) as TimestampMs,
    );
    if (merge !== undefined) this.eventLog.cutBefore(beforeMerge(merge));
  }

  /** The call of a failed command is rejected, or its retry would stop the partition again. The others can be retried. */
  #unlessSkipped(command: Command): Command {
    for (const { from, through, position } of this.skips) {
      if (this.appliedIndex === from && this.position === position)
        return rejectCall(command, rejected('skipped'));
      if (this.appliedIndex >= from && this.appliedIndex <= through)
        return { kind: 'unchanged', operation: undefined, rejection: undefined };
    }
    return command;
  }

  /** Skips a Raft entry without a command, such as the start of a term or a change of replicas. */
  pass(index: LogIndex): void {
    assert(index === this.appliedIndex + 1, 'entries must be applied in order, each only once');
    this.appliedIndex = index;
  }

  /**
   * When an idle partition must apply an entry to remove old events, results and jobs. Infinity if it has
   * none. Every entry before that postpones this time.
   */
  nextForgetMs(): number {
    return Math.min(
      this.eventLog.forgetMs(this.timestampMs),
      this.requests.forgetMs(this.timestampMs),
      this.finished.dueMs,
      this.family.oldestMergeMs + this.limits.eventAgeMs,
    );
  }

  /**
   * Tuples whose lease, delay or claim has ended by this time: at most as many as one EXPIRE command can
   * handle (1,000 tuples and 1 MiB).
   */
  expiredRows(timestampMs: TimestampMs): TupleId[] {
    const { batchTuplesMax, batchBytesMax } = this.limits;
    return this.tuples.due(timestampMs, batchTuplesMax, batchBytesMax);
  }

  /** The tuples of a space that count towards its quotas, with their steps, traces and recent takes. */
  keptIn(space: SpaceId): TupleUse {
    const { tuples, bytes } = this.tuples.keptIn(space);
    const details = this.jobs.stepBytesIn(space) + this.jobs.traceBytesIn(space);
    return { tuples, bytes: bytes + details + this.definitions.takeBytesIn(space) };
  }

  /** Approximate memory that counts towards the budget of a space, in bytes (thresholds.md). */
  heldFor(space: SpaceId): number {
    return this.sessions.heldFor(space) + this.jobs.heldFor(space) + this.waits.heldFor(space);
  }

  /**
   * Since when the oldest ready tuple can be taken. Infinity if none is ready. Checks only the
   * first tuples in the list: takes prefer them, so the others have hardly waited longer.
   */
  readySinceMs(space: SpaceId): number {
    const { tuples, timestampMs } = this;
    let sinceMs = Number.POSITIVE_INFINITY;
    let row = tuples.oldestReady(space);
    for (let count = 0; row !== noRow && count < readyPollMax; count += 1) {
      if (tuples.rows.visible(row, timestampMs))
        sinceMs = Math.min(sinceMs, tuples.rows.readySinceMs(row));
      row = tuples.nextReady(row);
    }
    return sinceMs;
  }

  /** The tuples that are handed over or claimed. Some come twice. */
  *heldRows(): Generator<Row> {
    yield* this.jobs.claimed;
    if (this.tuples.counts().handed === 0) return;
    yield* this.returns.rows();
    for (const { id } of this.sessions.allKnown()) yield* this.sessions.handedTo(id);
  }

  /** Memory used, in bytes. `tuples` includes their columns and index. */
  get heldBytes(): {
    readonly tuples: number;
    readonly eventLog: number;
    readonly requests: number;
  } {
    const { tuples, eventLog, requests } = this;
    return {
      tuples: tuples.heldBytes,
      eventLog: eventLog.heldBytes + this.readers.bytes + this.finished.bytes,
      requests: requests.heldBytes,
    };
  }

  /**
   * Approximate size of a snapshot now, in bytes. Must be cheap, because it is read at each tick.
   */
  get stateBytes(): number {
    return this.#tupleBytes + this.eventLog.bytes + this.#otherBytes;
  }

  /** Size of the tuples in memory and in files, in bytes. A split can divide it. */
  get dataBytes(): number {
    return this.#tupleBytes + this.tuples.spilledBytes;
  }

  /**
   * Like `stateBytes`, but after all tuples were taken. Their events would then fill the event log
   * and named readers up to their limits.
   */
  get drainedBytes(): number {
    const { eventLog, limits } = this;
    const tupleBytes = this.dataBytes;
    const events = Math.min(limits.eventBytesMax, eventLog.bytes + tupleBytes);
    return events + Math.min(this.readers.roomBytes, tupleBytes) + this.#otherBytes;
  }

  get #tupleBytes(): number {
    const { tuples } = this;
    return tuples.slabs.liveBytes + tuples.count * snapshotItemBytes;
  }

  get #otherBytes(): number {
    const { requests, sessions, jobs, outbox, readers } = this;
    const { known, home, ended } = sessions.counts;
    const items = (known + home + ended) * snapshotItemBytes;
    const parts = requests.bytes + jobs.bytes + outbox.bytes + readers.bytes + this.finished.bytes;
    return snapshotHeadBytes + parts + this.waits.bytes + this.intents.bytes + items;
  }

  /** Checks the whole state. Expensive, for tests and the simulator. */
  verify(): void {
    const { tuples, sessions, requests, eventLog, timestampMs, dropped, returns } = this;
    const { jobs, outbox } = this;
    tuples.verify();
    for (const space of tuples.spaces()) if (!dropped.has(space)) tuples.tags.verify(space);
    jobs.verify();
    outbox.verify();
    this.readers.verify();
    this.finished.verify();
    sessions.verify((row) => handedBytes(tuples.rows.size(row)));
    requests.verify();
    eventLog.verify(timestampMs);
    dropped.verify();
    const inserts = this.intents
      .all()
      .flatMap(({ effects }) => effects.filter(({ kind }) => kind === 'insert'));
    assert(tuples.counts().prepared <= inserts.length, 'a prepared tuple must belong to an intent');
    const handed = new Set<Row>();
    for (const session of sessions.allKnown()) {
      for (const sequence of session.operations.keys()) {
        for (const row of session.operations.get(sequence)?.handed ?? []) {
          assert(tuples.rows.isHeld(row), 'the rows of an operation must be handed over');
          assert(!handed.has(row), 'a row must belong to only one operation');
          if (!tuples.rows.isClaimed(row)) handed.add(row);
          else assert(jobs.of(row).claim?.sequence === sequence, 'a claim must refer to its take');
        }
      }
    }
    for (const row of returns.rows()) {
      assert(tuples.rows.state(row) === 'handed', 'a returning tuple must be handed over');
      assert(!handed.has(row), 'a returning tuple must not belong to an operation');
      handed.add(row);
    }
    assert(
      handed.size === tuples.counts().handed,
      'a handed-over tuple must belong to an operation or be returning',
    );
  }
}
