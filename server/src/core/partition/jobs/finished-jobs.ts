/** The histories of the spaces in a partition: records each job that ends (semantics §13). */

import { FieldOffsets, malformed, reservedTagOf } from '@tuplet/proto';
import type { FileAddress } from '../../../base/file-address.ts';
import type { SpaceId, TimestampMs } from '../../../base/ids.ts';
import { required } from '../../../base/wire-fields.ts';
import type { KeepDoneCommand, RemoveDoneCommand } from '../../../schema/gen/log.ts';
import type { JobOutcome } from '../../../schema/gen/results.ts';
import type { HistoryItem, SavedBlock } from '../../../schema/gen/snapshot.ts';
import { type Block, type HistoryState, SpaceHistory } from '../history/space-history.ts';
import type { Row } from '../store/rows.ts';
import type { TupleStore } from '../store/tuple-store.ts';
import type { DroppedSpaceIds } from '../tuples/dropped-space-ids.ts';
import { inputOf, inputStep } from './job.ts';
import type { JobTable } from './job-table.ts';

/** Approximate memory of a block that is in files, and its size in a snapshot, in bytes. */
const blockItemBytes = 100;

const offsets = new FieldOffsets();

/** An item of a snapshot, and the record that belongs to it. */
export interface SavedItem {
  readonly item: HistoryItem;
  readonly address?: FileAddress | undefined;
}

interface HistoryParts extends HistoryState {
  readonly tuples: TupleStore;
  readonly jobs: JobTable;
  readonly dropped: DroppedSpaceIds;
  readonly timestampMs: TimestampMs;
}

export class FinishedJobs {
  readonly #state: HistoryParts;
  readonly #spaces = new Map<SpaceId, SpaceHistory>();
  /** No history has anything to close or remove before this time. */
  #dueMs = Number.POSITIVE_INFINITY;
  /** Loading: the history until its open block, and a block until its filter. */
  #loading: SpaceHistory | undefined;
  #unfiltered: { readonly saved: SavedBlock; readonly jobs: FileAddress | undefined } | undefined;

  constructor(state: HistoryParts) {
    this.#state = state;
  }

  /** The spaces that have a history. */
  get spaces(): ReadonlyMap<SpaceId, SpaceHistory> {
    return this.#spaces;
  }

  /** When an idle partition must apply an entry to remove old jobs. */
  get dueMs(): number {
    return this.#dueMs;
  }

  /** Approximate size in a snapshot, and in memory, in bytes. */
  get bytes(): number {
    let bytes = 0;
    for (const { heldBytes, blocks } of this.#spaces.values())
      bytes += heldBytes + blocks.length * blockItemBytes;
    return bytes;
  }

  /** Whether this replica has no copy of some block. */
  get isIncomplete(): boolean {
    for (const history of this.#spaces.values()) if (history.isIncomplete) return true;
    return false;
  }

  /** Whether the space of a tuple has a history. */
  keeps(row: Row): boolean {
    return this.#spaces.size > 0 && this.#spaces.has(this.#state.tuples.rows.space(row));
  }

  /** Creates, changes or removes the history of a space. */
  set(options: KeepDoneCommand): void {
    const { timestampMs, dropped } = this.#state;
    const known = this.#spaces.get(options.space);
    if (dropped.has(options.space) || (known?.options.mapTimestampMs ?? 0) > options.mapTimestampMs)
      return;
    if (options.keepMs === 0) this.drop(options.space);
    else if (known === undefined)
      this.#spaces.set(options.space, new SpaceHistory(options, timestampMs, this.#state));
    else {
      known.options = options;
      this.#trim();
    }
  }

  /** Begins the history of a child. It lacks nothing, because the parent keeps the earlier jobs. */
  inherit(options: KeepDoneCommand): void {
    this.#spaces.set(options.space, new SpaceHistory(options, 0, this.#state));
  }

  /** Removes the history of a space. Its jobs keep their attempts, because there can be millions. */
  drop(space: SpaceId): void {
    const history = this.#spaces.get(space);
    if (history === undefined) return;
    history.clear();
    this.#spaces.delete(space);
  }

  /** Removes some jobs. Returns false if the leader must read their block again. */
  remove(command: RemoveDoneCommand): boolean {
    const isDone = this.#spaces.get(command.space)?.remove(command) === true;
    if (isDone) this.#trim();
    return isDone;
  }

  /** Call it before a command is applied, when the partition's clock has moved. */
  beginEntry(): void {
    if (this.#dueMs <= this.#state.timestampMs) this.#trim();
  }

  /** Call it after the partition's clock was set. See `SpaceHistory.moveTimes`. */
  moveTimes(moved: (timeMs: number) => number, afterMs: number): void {
    for (const history of this.#spaces.values()) history.moveTimes(moved, afterMs);
    this.#trim();
  }

  /** Records the end of a job. Call it while the tuple still exists. */
  add(row: Row, outcome: JobOutcome, reason = ''): void {
    if (this.#spaces.size === 0) return;
    const { tuples, jobs, timestampMs: endedAtMs } = this.#state;
    const history = this.#spaces.get(tuples.rows.space(row));
    if (history === undefined) return;
    const stored = tuples.stored(row);
    if (reservedTagOf(stored.bytes, offsets.scan(stored.bytes)) !== undefined) return;
    const job = jobs.of(row);
    const { attempts, steps: all, origin } = job;
    const input = inputOf(job);
    const run = input === undefined ? stored : { ...stored, bytes: input };
    const tuple = origin.trace === undefined ? run : { ...run, trace: origin.trace };
    // The tuples that a wait has taken have their own entries.
    const steps = all
      .filter(({ name, isOpen }) => !isOpen && name !== inputStep)
      .map(({ tuples: _, wait: __, ...step }) => step);
    history.add({ endedAtMs, outcome, tuple, reason, attempts, steps });
    this.#dueMs = Math.min(this.#dueMs, history.dueMs);
  }

  /** The items of a snapshot of the present state. The state can change while they are read. */
  items(): Iterable<SavedItem> {
    const cuts = [...this.#spaces.values()].map(({ options, sinceMs, cutMs, blocks, open }) => ({
      head: { kind: 'history', options, sinceMs, cutMs } as const,
      blocks: [...blocks, open],
    }));
    return (function* () {
      for (const { head, blocks } of cuts) {
        yield { item: head };
        for (const block of blocks) yield* itemsOf(block);
      }
    })();
  }

  /** Loading: adds an item, whose memory can be reused afterwards. Throws DecodeError. */
  load({ item, address }: SavedItem): void {
    if (item.kind === 'history') {
      if (this.#loading !== undefined || this.#spaces.has(item.options.space))
        throw malformed('a history is incomplete, or appears twice');
      this.#loading = new SpaceHistory(item.options, item.sinceMs, this.#state);
      this.#loading.cutMs = item.cutMs;
    } else if (item.kind === 'filter') {
      const { saved, jobs } = required(this.#unfiltered);
      this.#unfiltered = undefined;
      this.#loadBlock(saved, { kind: 'files', jobs, filter: address });
    } else if (item.jobs === undefined && item.size > 0)
      this.#unfiltered = { saved: item, jobs: address };
    else this.#loadBlock(item, { kind: 'memory', jobs: new Uint8Array(item.jobs ?? []) });
  }

  /** Checks all histories. Expensive, for tests. */
  verify(): void {
    for (const history of this.#spaces.values()) history.verify();
  }

  #loadBlock(saved: SavedBlock, place: Block['place']): void {
    const history = required(this.#loading);
    const { first, count, firstMs, lastMs, size, closedAt, agesFromMs } = saved;
    if (!history.load({ first, count, firstMs, lastMs, size, closedAt, agesFromMs, place }))
      throw malformed('a block of a history does not fit');
    if (closedAt > 0) return;
    this.#spaces.set(history.options.space, history);
    this.#dueMs = Math.min(this.#dueMs, history.dueMs);
    this.#loading = undefined;
  }

  #trim(): void {
    this.#dueMs = Number.POSITIVE_INFINITY;
    for (const history of this.#spaces.values()) {
      history.trim(this.#state.timestampMs);
      this.#dueMs = Math.min(this.#dueMs, history.dueMs);
    }
  }
}

function* itemsOf({ place, ...range }: Block): Generator<SavedItem> {
  const block = { kind: 'block', ...range } as const;
  if (place.kind === 'memory')
    yield { item: { ...block, jobs: range.size > 0 ? place.jobs : undefined } };
  else {
    yield { item: { ...block, jobs: undefined }, address: place.jobs };
    yield { item: { kind: 'filter' }, address: place.filter };
  }
}
