/**
 * Creates a partition of a new cluster from a snapshot in a backup. Contains the tuples of the old
 * cluster, and the finished steps of their work. Tuples that were handed over or claimed are returned
 * to the space. Intents stay, because an outbox message may commit
 * them (T5). Sessions, request results and events are left out, because they belong to clients of
 * the old cluster. Named readers keep their events, and spaces their history. Jobs that wait for tuples
 * begin their waits again, because the snapshots of other partitions can be older or newer.
 */
import { malformed } from '@tuplet/proto';
import { assert, present } from '../../../base/assert.ts';
import { counterOfRevision, countersMax, type LogIndex, type SpaceId } from '../../../base/ids.ts';
import type { StateLimits } from '../../../base/limits.ts';
import type { SnapshotJob } from '../../../schema/gen/snapshot.ts';
import { loadedJob } from '../jobs/job.ts';
import { endWait, interruptWait, isWaiting, unclaimed } from '../jobs/job-life.ts';
import type { PartitionState } from '../partition-state.ts';
import type { ReadRecord } from '../store/file-references.ts';
import { noRow } from '../store/rows.ts';
import type { LoadedTuple } from './tuple-load.ts';
import { TupleReader } from './tuple-reader.ts';

/**
 * The minimum number of ids and revisions that a restore skips in each partition. An older backup skips more
 * (`idsToSkip`). The ids last for thousands of successive restores, or for 8 if each backup is a year old.
 */
export const restoredIdsSkipped: number = 2 ** 32;

/**
 * Add the chunks of a snapshot in order; they can have any size. Every replica creates the same
 * state.
 */
export class RestoredState {
  readonly #spaces: ReadonlySet<SpaceId>;
  readonly #reader: TupleReader;
  readonly #jobs: SnapshotJob[] = [];
  #state: PartitionState | undefined;

  /**
   * `spaces` lists the existing spaces. Skips tuples of other spaces, because those were being
   * dropped.
   */
  constructor(spaces: ReadonlySet<SpaceId>, limits: Partial<StateLimits> = {}, read?: ReadRecord) {
    this.#spaces = spaces;
    this.#reader = new TupleReader(
      {
        begun: (state, tuples) => {
          state.tuples.expect(tuples);
          this.#state = state;
        },
        tuple: (tuple, bytes) =>
          this.#load(present(this.#state, 'a snapshot must begin with a header'), tuple, bytes),
        // The receiver's snapshot says whether it has already written this outbox message.
        outboxMessage: ({ to, outboxMessage }) => {
          if (this.#spaces.has(outboxMessage.space) && outboxMessage.wait?.kind !== 'request')
            this.#state?.outbox.load(to, outboxMessage);
        },
        reader: (item) => this.#state?.readers.load(item),
        definition: (item) => this.#state?.definitions.load(item),
        history: (saved) => this.#state?.finished.load(saved),
        intent: (intent) => {
          if (this.#spaces.has(intent.space)) this.#state?.intents.add(intent);
        },
        job: (job) => void this.#jobs.push(job),
      },
      limits,
      read,
    );
  }

  /**
   * Adds a chunk. The caller can reuse its memory afterwards. Throws FormatError or DecodeError.
   */
  add(chunk: Uint8Array): void {
    this.#reader.add(chunk);
  }

  /** Returns the partition. Call it after the last chunk. Throws DecodeError. */
  finish(idsSkipped: number = restoredIdsSkipped): PartitionState {
    this.#reader.finish();
    const state = present(this.#state, 'a snapshot must begin with a header');
    // The data can need the level of the snapshot.
    state.level = state.snapshotLevel;
    for (const { space } of state.definitions.all())
      if (!this.#spaces.has(space)) state.definitions.drop(space);
    for (const _ of state.tuples.finishLoad());
    state.readers.restored(this.#spaces);
    for (const space of [...state.finished.spaces.keys()])
      if (!this.#spaces.has(space)) state.finished.drop(space);
    // The map in the backup may be older than this snapshot, and still contain spaces that the
    // snapshot marks as dropped.
    state.dropped.load([]);
    // The backup exists only because an operator has accepted the loss.
    state.lostTuples = 0;
    // The log of the new cluster's map begins again.
    state.changeAttempt = 0;
    const { lastPlace } = state.eventLog;
    state.eventLog.loadPlaces(lastPlace, lastPlace);
    // The old cluster may have assigned more ids and revisions after the snapshot, and clients may
    // know them. Never use those again.
    assert(counterOfRevision(state.revision) + idsSkipped < countersMax, 'no revisions are left');
    state.appliedIndex = (state.appliedIndex + idsSkipped) as LogIndex;
    state.tupleCounter += idsSkipped;
    state.sessionCounter += idsSkipped;
    // The snapshots of receivers may be newer than this one, and contain numbers that this one has
    // not assigned yet.
    state.outbox.skipNumbers(idsSkipped);
    for (const job of this.#jobs) restoreJob(state, job);
    assert(state.tupleCounter < countersMax, 'no ids are left for tuples');
    assert(state.sessionCounter < countersMax, 'no ids are left for sessions');
    return state;
  }

  #load(state: PartitionState, tuple: LoadedTuple, bytes: Uint8Array): void {
    assert(tuple.record === undefined, 'records must be moved to files first');
    if (!this.#spaces.has(tuple.space)) return;
    if (tuple.state === 'handed' || tuple.state === 'claimed') {
      tuple.state = 'ready';
      tuple.dueMs = Number.POSITIVE_INFINITY;
      tuple.deliveries += 1;
    }
    if (!state.tuples.load(tuple, bytes, tuple.from, tuple.to))
      throw malformed('a tuple appears twice');
  }
}

function restoreJob(state: PartitionState, saved: SnapshotJob): void {
  const { tuples, jobs, timestampMs } = state;
  const row = tuples.rowOf(saved.tuple);
  if (row === noRow) return;
  jobs.set(row, unclaimed(loadedJob(saved)));
  if (!jobs.of(row).wait?.partitions.length) return;
  if (!isWaiting(state, row)) endWait(state, row);
  else {
    interruptWait(state, row);
    tuples.setState(row, 'delayed', timestampMs);
  }
}
