/** Searches the histories in the replicas of this node, or removes jobs: a few scans at a time, in slices. */

import { Fifo } from '@tuplet/proto';
import type { Clock } from '../../../base/environment.ts';
import { type FileAddress, placeAt } from '../../../base/file-address.ts';
import type { LogIndex, PartitionId } from '../../../base/ids.ts';
import { filterTestOf } from '../../../core/partition/history/block-filter.ts';
import {
  jobTestOf,
  matchesIn,
  withoutMatches,
} from '../../../core/partition/history/block-search.ts';
import type { Block, SpaceHistory } from '../../../core/partition/history/space-history.ts';
import type { FindFinished, FinishedFound, NumberedJob } from '../../../schema/gen/coordination.ts';
import type { PartitionHost } from '../../replicas/partition-host.ts';

/** How many scans run at the same time. One can compare while the other waits for the disk. */
const runningMax = 2;
/** A scan that has waited this long for its turn is dropped, in ms. Its request ends after 10 s. */
const queuedMsMax = 8_000;
/** A scan answers with what it has after this time, in ms, so that others get their turn. */
const scanMs = 50;
/** After this time, a scan lets other work run, in ms. */
const sliceMs = 1;
/** The filters within this part of a file are read together, in bytes. Each read costs a thread's turn. */
const filtersBytes = 512 * 1_024;
/** How long a follower waits for the entries that its leader has applied, in ms. */
const followMs = 2_000;
/** How long a scan waits for the entry that removes jobs, in ms. Its leader may have lost the quorum. */
const removeMs = 2_000;

export type ScanHost = Pick<
  PartitionHost,
  | 'hasReplica'
  | 'stateOfPartition'
  | 'readIndex'
  | 'onApplied'
  | 'whenDurable'
  | 'loadRecords'
  | 'logCommand'
>;

type Answer = (found: FinishedFound | undefined) => void;

export class HistoryScans {
  readonly #host: ScanHost;
  readonly #clock: Clock;
  readonly #queue = new Fifo<{ request: FindFinished; answer: Answer; atMs: number }>();
  #running = 0;

  constructor(host: ScanHost, clock: Clock) {
    this.#host = host;
    this.#clock = clock;
  }

  /** Answers when the replica has every job whose end was acknowledged before. */
  answer(request: FindFinished, answer: Answer): void {
    const { partition, applied } = request;
    const enqueue = (isCurrent: boolean): void => {
      if (!isCurrent) answer(undefined);
      else this.#queue.push({ request, answer, atMs: this.#clock.monotonicMs() });
      // Never scan inside the turn that has confirmed the read.
      this.#clock.soon(() => this.#next());
    };
    if (applied !== undefined) this.#whenApplied(partition, applied, enqueue);
    else
      this.#host.readIndex(partition, (index) => enqueue(index !== undefined), request.query.space);
  }

  #whenApplied(partition: PartitionId, index: LogIndex, done: (isSo: boolean) => void): void {
    const host = this.#host;
    const isSo = (): boolean =>
      host.hasReplica(partition) && host.stateOfPartition(partition).appliedIndex >= index;
    if (!host.hasReplica(partition) || isSo()) {
      done(isSo());
      return;
    }
    const end = (): void => {
      cancelPoll();
      cancelLate();
      done(isSo());
    };
    const cancelPoll = host.onApplied(partition, () => isSo() && end());
    const cancelLate = this.#clock.after(followMs, end);
  }

  #next(): void {
    while (this.#running < runningMax) {
      const next = this.#queue.shift();
      if (next === undefined) return;
      const { request, answer, atMs } = next;
      const isLate = this.#clock.monotonicMs() - atMs > queuedMsMax;
      if (isLate || !this.#host.hasReplica(request.partition)) {
        answer(undefined);
        continue;
      }
      this.#running += 1;
      // An unexpected error is a bug, and ends the process.
      void this.#scan(request).then((found) => {
        this.#running -= 1;
        // The scan may have seen jobs whose end is in flight.
        if (found === undefined || !this.#host.hasReplica(request.partition)) answer(undefined);
        else this.#host.whenDurable(request.partition, (isSo) => answer(isSo ? found : undefined));
        this.#clock.soon(() => this.#next());
      });
    }
  }

  async #scan(request: FindFinished): Promise<FinishedFound | undefined> {
    const { partition, query } = request;
    const [host, clock] = [this.#host, this.#clock];
    const state = host.stateOfPartition(partition);
    const history = state.finished.spaces.get(query.space);
    const scan = history && new Scan(host, clock, request, history);
    const found = (await scan?.run()) ?? nothing;
    // A replica that was replaced or removed has lost its files.
    if (!host.hasReplica(partition) || host.stateOfPartition(partition) !== state) return undefined;
    return {
      kind: 'find-finished',
      ...found,
      removed: scan?.removed || undefined,
      sinceMs: history?.sinceMs ?? 0,
      isCut: history?.isCut(state.timestampMs) ?? false,
      applied: state.appliedIndex,
      layout: state.family.layout || undefined,
    };
  }
}

type Scanned = Pick<FinishedFound, 'jobs' | 'before' | 'restMs' | 'damage'>;
const nothing: Scanned = { jobs: [], before: 0, restMs: 0, damage: undefined };

/** Goes back through one history, which can change at each `await`. */
class Scan {
  /** Number of jobs that it has removed. */
  removed = 0;
  readonly #host: ScanHost;
  readonly #clock: Clock;
  readonly #request: FindFinished;
  readonly #history: SpaceHistory;
  readonly #mayMatch: ReturnType<typeof filterTestOf>;
  readonly #isMatch: ReturnType<typeof jobTestOf>;
  readonly #jobs: NumberedJob[] = [];
  #bytes = 0;
  /** All jobs from this number on are done. */
  #before: number;
  /** The filters that were read last. */
  #filters = new Map<FileAddress, Uint8Array | string | undefined>();

  constructor(host: ScanHost, clock: Clock, request: FindFinished, history: SpaceHistory) {
    this.#host = host;
    this.#clock = clock;
    this.#request = request;
    this.#history = history;
    this.#mayMatch = filterTestOf(request.query);
    this.#isMatch = jobTestOf(request.query);
    this.#before = request.before;
  }

  async run(): Promise<Scanned> {
    const clock = this.#clock;
    const { sinceMs, untilMs } = this.#request.query;
    const endMs = clock.monotonicMs() + scanMs;
    let sliceEndMs = clock.monotonicMs() + sliceMs;
    for (let isFirst = true; ; isFirst = false) {
      const block = this.#history.blockBefore(this.#before);
      if (block === undefined) return { ...nothing, jobs: this.#jobs };
      // Later jobs must not appear on later pages.
      this.#before = Math.min(this.#before, block.first + block.count);
      if (!isFirst && clock.monotonicMs() >= endMs) return this.#paused(block.lastMs);
      // Older blocks can have later times, if the clock was set back.
      const isInRange = block.lastMs >= sinceMs && block.firstMs < untilMs;
      const stopped = isInRange ? await this.#search(block) : undefined;
      if (stopped !== undefined) return stopped;
      this.#before = block.first;
      if (clock.monotonicMs() < sliceEndMs) continue;
      await new Promise<void>((resolve) => clock.soon(resolve));
      sliceEndMs = clock.monotonicMs() + sliceMs;
    }
  }

  /** Adds the matches of a block. Returns the answer if the scan must stop in it. */
  async #search(block: Block): Promise<Scanned | undefined> {
    const { max, bytesMax, needsOne } = this.#request;
    const { place } = block;
    // No replica has the jobs of such a block, so nothing is left to remove.
    if (this.#request.removes === true && place.jobs === undefined) return undefined;
    if (this.#mayMatch !== undefined) {
      const filter = await this.#filterOf(block);
      if (filter !== undefined && !this.#mayMatch(filter)) return undefined;
    }
    const jobs = place.kind === 'memory' ? place.jobs : await this.#load(place.jobs);
    if (typeof jobs === 'string') {
      // If the block was removed meanwhile, so was its file.
      const isKept = this.#history.blockBefore(block.first + 1) === block;
      return this.#paused(block.lastMs, isKept ? damageOf(block, jobs) : undefined);
    }
    if (this.#request.removes === true) return await this.#remove(block, jobs);
    for (const match of matchesIn(jobs, block.first, this.#before, this.#isMatch)) {
      this.#before = match.number + 1;
      this.#bytes += match.bytes;
      const fits = this.#bytes <= bytesMax || (needsOne && this.#jobs.length === 0);
      if (!fits || this.#jobs.length === max) return this.#paused(match.job.endedAtMs);
      this.#jobs.push(match);
    }
    return undefined;
  }

  /** Removes the matches of a block. Returns the answer if the block must be read again. */
  async #remove(block: Block, jobs: Uint8Array): Promise<Scanned | undefined> {
    const { kept, count } = withoutMatches(jobs, this.#isMatch);
    if (count === 0) return undefined;
    const { partition, query } = this.#request;
    const { first, closedAt, size } = block;
    const read = { space: query.space, first, closedAt, size };
    const isDone = await new Promise<boolean>((resolve) => {
      const cancel = this.#clock.after(removeMs, () => resolve(false));
      this.#host.logCommand(partition, { kind: 'remove-done', ...read, jobs: kept }, (isSo) => {
        cancel();
        resolve(isSo);
      });
    });
    if (!isDone) return this.#paused(block.lastMs);
    this.removed += count;
    return undefined;
  }

  /** Undefined if the block has no filter, or if that is damaged: then the block itself can tell. */
  async #filterOf(block: Block): Promise<Uint8Array | undefined> {
    const address = filterAt(block);
    if (address === undefined) return undefined;
    if (!this.#filters.has(address)) {
      const addresses = this.#filtersFrom(block, address);
      const filters = await this.#host.loadRecords(addresses);
      this.#filters = new Map(addresses.map((each, at) => [each, filters[at]]));
    }
    const filter = this.#filters.get(address);
    return typeof filter === 'string' ? undefined : filter;
  }

  /** The filter of a block, and those of older blocks that are close to it. */
  #filtersFrom(block: Block, own: FileAddress): readonly FileAddress[] {
    const { file, offset } = placeAt(own);
    const addresses = [own];
    for (let next = this.#history.blockBefore(block.first); next !== undefined;) {
      const address = filterAt(next);
      if (address === undefined) break;
      const place = placeAt(address);
      if (place.file !== file || Math.abs(offset - place.offset) > filtersBytes) break;
      addresses.push(address);
      next = this.#history.blockBefore(next.first);
    }
    return addresses;
  }

  /** Resolves with the contents of a record, or with why it cannot be read. */
  async #load(address: FileAddress | undefined): Promise<Uint8Array | string> {
    if (address === undefined) return 'their file was damaged, and was removed';
    const [contents = ''] = await this.#host.loadRecords([address]);
    return contents;
  }

  #paused(restMs: number, damage?: string): Scanned {
    return { jobs: this.#jobs, before: this.#before, restMs, damage };
  }
}

function filterAt({ place }: Block): FileAddress | undefined {
  return place.kind === 'files' ? place.filter : undefined;
}

function damageOf({ count, firstMs, lastMs }: Block, message: string): string {
  // biome-ignore lint/style/noRestrictedGlobals: it formats a time, and reads no clock.
  const [from, to] = [firstMs, lastMs].map((ms) => new Date(ms).toISOString());
  return `${count} jobs that ended from ${from} to ${to}: ${message}`;
}
