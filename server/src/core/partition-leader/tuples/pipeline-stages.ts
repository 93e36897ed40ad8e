/**
 * Gives a worker that serves several stages of a pipeline the later stages first, before its results use
 * up the reserve (semantics 10.4). Otherwise it would wait for room that only its own next jobs can free.
 */

import { FieldOffsets } from '@tuplet/proto';
import type { Slot, SpaceId, TupleId } from '../../../base/ids.ts';
import type { CommitChange, Query, Stage } from '../../../schema/gen/coordination.ts';
import { claimExists } from '../../partition/jobs/job-life.ts';
import { matchStub, stubOf } from '../../partition/store/stub.ts';
import type { LeaderContext } from '../context/leader-context.ts';
import type { FreeMatchFinder } from './free-match-finder.ts';

/** How many growing stages a partition remembers for a space. Each needs up to 5 KiB. */
const stagesMax = 16;
/** How many results of a job it remembers. They can be of different kinds. */
const resultsMax = 4;

/** Stubs of a job that has written several results or a larger one, and of those results. */
interface GrowingStage {
  readonly job: Uint8Array;
  readonly results: readonly Uint8Array[];
}

interface Pipelines {
  /** By the slot of the job, the most recent last. */
  readonly stages: Map<Slot, GrowingStage>;
  /** The counter of the newest tuple when writes last had room. Newer tuples are results. */
  counter: number;
}

/** Remembers which jobs grow. Like fair sharing, it only changes the order, and needs no log entry. */
export class LaterStages {
  readonly #context: LeaderContext;
  readonly #finder: FreeMatchFinder;
  readonly #spaces = new Map<SpaceId, Pipelines>();
  readonly #offsets = new FieldOffsets();

  constructor(context: LeaderContext, finder: FreeMatchFinder) {
    this.#context = context;
    this.#finder = finder;
  }

  /** The first job that a transaction completes, with samples of its results. Undefined if there is enough room. */
  stageOf({ space, parts }: CommitChange): Stage | undefined {
    if (!this.#isLimited(space)) return undefined;
    const actions = parts
      .flatMap(({ changes }) => changes)
      .sort((a, b) => a.position - b.position)
      .map(({ action }) => action);
    const [first, ...others] = actions;
    if (first?.kind !== 'claim' || first.step !== undefined) return undefined;
    const end = others.findIndex(({ kind }) => kind === 'claim');
    const all = (end < 0 ? others : others.slice(0, end)).flatMap((action) =>
      'tuple' in action ? action.tuple : [],
    );
    const samples = all.filter((_, at) => at % Math.ceil(all.length / resultsMax) === 0);
    const resultBytes = all.reduce((sum, { bytes }) => sum + bytes.length, 0);
    return {
      job: first.claim,
      resultBytes,
      stubs: samples.map(({ bytes }) => stubOf(bytes).slice()),
    };
  }

  /** Remembers a job of this partition whose results need more room than it frees. */
  observe(id: SpaceId, { job, resultBytes, stubs }: Stage): void {
    const { state } = this.#context;
    const { rows } = state.tuples;
    const row = state.tuples.rowOf(job.tuple);
    if (!claimExists(state, id, job) || (stubs.length < 2 && resultBytes <= rows.size(row))) return;
    const pipelines = this.#spaces.get(id) ?? { stages: new Map(), counter: state.tupleCounter };
    this.#spaces.set(id, pipelines);
    const { stages } = pipelines;
    stages.delete(rows.slot(row));
    stages.set(rows.slot(row), {
      job: state.tuples.stub(row).slice(),
      results: stubs.map((stub) => stub.slice()),
    });
    if (stages.size > stagesMax) stages.delete(stages.keys().next().value);
  }

  /**
   * Returns the tuples that a take gets instead of its oldest matches. Undefined if it keeps the usual order.
   * With `canWait`, empty if only other partitions can have results for it.
   */
  choose(query: Query, canWait: boolean): readonly TupleId[] | undefined {
    // The worker is blocked, so give it the newest jobs even if this leader has seen no results.
    if (query.needsRoom) return this.#finder.newest(query, 0);
    const pipelines = this.#spaces.get(query.space);
    const { claim, template } = query;
    if (pipelines === undefined || claim === undefined) return undefined;
    const { ports, state, limits } = this.#context;
    if (!ports.exceedsQuota(query.space)) {
      if (ports.full() === undefined) {
        pipelines.counter = state.tupleCounter;
        return undefined;
      }
      // Keep the usual order while half of the reserve is free: it fits the largest results of a
      // job.
      const usedBytes = ports.usedReserveBytes() + state.outbox.bytes;
      if (usedBytes <= limits.workReserveBytes / 2) return undefined;
    }
    const matches = (stub: Uint8Array): boolean =>
      matchStub(template, stub, this.#offsets.scan(stub), this.#context.comparisons) !== false;
    const stages = [...pipelines.stages.values()];
    if (!stages.some(({ job, results }) => matches(job) && results.some(matches))) return undefined;
    const results = this.#finder.newest(query, pipelines.counter);
    if (results !== undefined || canWait) return results ?? [];
    // Results from the time of an earlier leader have lower counters.
    return this.#finder.newest(query, 0);
  }

  /** Call it at each tick. */
  tick(): void {
    for (const id of this.#spaces.keys()) if (!this.#isLimited(id)) this.#spaces.delete(id);
  }

  #isLimited(id: SpaceId): boolean {
    const { ports } = this.#context;
    return ports.full() !== undefined || ports.map.quotas.has(id);
  }
}
