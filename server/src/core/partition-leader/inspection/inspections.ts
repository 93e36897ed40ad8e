/** Answers the questions of ListWaitQueues. Each answer costs a bounded amount of work per turn, and reserves nothing. */
import { decodeValue, encodeTuple, FieldOffsets, Template } from '@tuplet/proto';
import { unreachable } from '../../../base/assert.ts';
import type { RouterId, SpaceId, TupleId } from '../../../base/ids.ts';
import { listedBytesMax } from '../../../base/limits.ts';
import type {
  AskSupply,
  Inspect,
  Inspected,
  ListedJob,
  NearestTuple,
  Supply,
} from '../../../schema/gen/coordination.ts';
import { isWaiting } from '../../partition/jobs/job-life.ts';
import { finite } from '../../partition/store/deadlines.ts';
import { noRow, type Row } from '../../partition/store/rows.ts';
import { isComplete } from '../../partition/store/stub.ts';
import { rejectionOfMemory } from '../context/admission.ts';
import type { LeaderContext } from '../context/leader-context.ts';
import { rowBytes } from '../search/comparison-costs.ts';
import { differenceOf } from './nearest-tuple.ts';
import { WaiterListing, type WaiterSources } from './waiter-listing.ts';

/** How many matches of a thing are counted, and how many tuples are candidates for the nearest one. */
const tuplesMax = 1_000;
/** Each search for a thing ends after comparing this many bytes, which takes a few ms. */
const searchBytes = 4 * tuplesMax * rowBytes;
/** Of a larger job, only the tag is shown, in bytes. */
const jobBytesMax = 1_024;

const offsets = new FieldOffsets();

export class Inspections {
  readonly #context: LeaderContext;
  readonly #sources: WaiterSources;

  constructor(context: LeaderContext, sources: WaiterSources) {
    this.#context = context;
    this.#sources = sources;
  }

  receive(from: RouterId, { call, space, question }: Inspect): void {
    const context = this.#context;
    const answer = (found: Omit<Inspected, 'kind'>): void =>
      context.ports.confirm(() => context.answer(from, call, { kind: 'inspected', ...found }));
    switch (question.kind) {
      case 'waiters': {
        const rejection = rejectionOfMemory(context, space, 'requests');
        const listing = new WaiterListing(context, this.#sources, space, question);
        const done = (): void => answer({ waiters: listing.found });
        if (rejection === undefined) context.searches.add({ router: from, call }, listing, done);
        else context.answer(from, call, rejection);
        return;
      }
      case 'supply':
        answer({ supply: this.#supply(space, question) });
        return;
      case 'jobs':
        answer({ jobs: question.ids.flatMap((id) => this.#job(space, id) ?? []) });
        return;
      default:
        unreachable(question);
    }
  }

  #supply(space: SpaceId, { template, takes }: AskSupply): Supply {
    const { tuples } = this.#context.state;
    const isFree = (row: Row): boolean => !takes || !this.#context.locks.isTaken(tuples.idOf(row));
    const { rows, isAll } = this.#find(space, template);
    const hasMatch = rows.length > 0 || this.#hasClaimed(space, template);
    const free = rows.filter(isFree);
    const example = free.find((row) => this.#isSmall(row));
    return {
      count: free.length,
      isTruncated: !isAll,
      example: example === undefined ? undefined : tuples.bytesOf(example).slice(),
      hasMatch,
      nearest: hasMatch ? undefined : this.#nearest(space, template),
    };
  }

  #nearest(space: SpaceId, template: Template): NearestTuple | undefined {
    const { alternatives } = template;
    const tags = alternatives.map(({ matchers }) => ({
      matchers: matchers.slice(0, 1),
      rest: true,
      padded: [],
    }));
    const { rows } = this.#find(space, new Template(template, tags));
    const end = this.#context.comparisons.bytes + 2 * searchBytes;
    let nearest: NearestTuple | undefined;
    for (const row of rows) {
      if (this.#context.comparisons.bytes >= end) break;
      if (!this.#isSmall(row)) continue;
      const tuple = this.#context.state.tuples.bytesOf(row);
      for (const pattern of alternatives) {
        this.#context.comparisons.add(tuple.length + 4 * pattern.matchers.length);
        const difference = differenceOf(
          pattern,
          tuple,
          offsets.scan(tuple),
          this.#context.comparisons,
        );
        if (difference.distance < (nearest?.distance ?? Number.POSITIVE_INFINITY))
          nearest = { ...difference, tuple: tuple.slice() };
      }
    }
    return nearest;
  }

  /** The oldest ready matches that one slice of a search finds. */
  #find(space: SpaceId, template: Template): { rows: readonly Row[]; isAll: boolean } {
    const { state, matcher } = this.#context;
    const walk = matcher.walk({ space, template });
    const end = this.#context.comparisons.bytes + searchBytes;
    const isPresent = (row: Row): boolean => !state.tuples.rows.isExpired(row, state.timestampMs);
    const rows: Row[] = [];
    while (rows.length < tuplesMax) {
      const row = walk.next(isPresent, end);
      if (row === noRow) break;
      rows.push(row);
    }
    return { rows, isAll: walk.isOver };
  }

  /** Whether a worker has a match, which it may give back. */
  #hasClaimed(space: SpaceId, template: Template): boolean {
    const { tuples, jobs } = this.#context.state;
    const end = this.#context.comparisons.bytes + searchBytes;
    for (const row of jobs.claimed) {
      this.#context.comparisons.add(rowBytes);
      if (this.#context.comparisons.bytes >= end) break;
      const isCandidate = tuples.rows.space(row) === space && this.#isSmall(row);
      if (isCandidate && tuples.matches(row, template)) return true;
    }
    return false;
  }

  #isSmall(row: Row, bytesMax = listedBytesMax): boolean {
    const { rows } = this.#context.state.tuples;
    // A listing must not wait for the disk.
    return rows.size(row) <= bytesMax && rows.stubBytes(row) === 0;
  }

  #job(space: SpaceId, id: TupleId): ListedJob | undefined {
    const { state } = this.#context;
    const { tuples, jobs } = state;
    const row = tuples.rowIn(space, id);
    if (row === noRow) return undefined;
    return {
      id,
      tuple: this.#isSmall(row, jobBytesMax) ? tuples.bytesOf(row).slice() : this.#tagOf(row),
      step: jobs.of(row).wait?.name ?? '',
      dueMs: isWaiting(state, row) ? finite(tuples.rows.dueMs(row)) : undefined,
    };
  }

  /** A tuple with only the first field. */
  #tagOf(row: Row): Uint8Array | undefined {
    const chunk = this.#context.state.tuples.scan(row, offsets);
    const [start, end] = [offsets.start(0), offsets.end(0)];
    if (end - start > jobBytesMax || !isComplete(chunk, start)) return undefined;
    return encodeTuple([decodeValue(chunk.subarray(start, end))]);
  }
}
