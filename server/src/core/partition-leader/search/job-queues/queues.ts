/**
 * Keeps a queue for each definition with an order, a limit, fairness or priorities. A queue is derived from the
 * tuples and the leader's locks, so it needs no log entry. DESIGN.md describes how takes use it.
 */

import { type CompiledPattern, FieldOffsets, NumberMap, Template } from '@tuplet/proto';
import { assert } from '../../../../base/assert.ts';
import { DeadlineHeap } from '../../../../base/deadline-heap.ts';
import type { SpaceId, TimestampMs, TupleId } from '../../../../base/ids.ts';
import type { StateLimits } from '../../../../base/limits.ts';
import { holdsBack, isLimit } from '../../../partition/grid/definition.ts';
import type { Defined } from '../../../partition/grid/definition-table.ts';
import { SpaceTagMap } from '../../../partition/grid/space-tag-map.ts';
import { skipsRate } from '../../../partition/jobs/job.ts';
import type { ComparisonMeter } from '../../../partition/store/comparison-meter.ts';
import { noRow, type Row } from '../../../partition/store/rows.ts';
import type { RowObserver } from '../../../partition/store/tuple-store.ts';
import { rowBytes } from '../comparison-costs.ts';
import { tagKeys } from '../conditions.ts';
import type { TupleMatcher } from '../tuple-matcher.ts';
import { JobColumns, type Status } from './job-columns.ts';
import { type Key, noShare, Queue, type QueueHost } from './queue.ts';
import { QueueIndex } from './queue-index.ts';
import { type DefinitionSource, QueuedDefinitions } from './queued-definitions.ts';
import { TemplateIndex } from './template-index.ts';

/**
 * Adding a job to a queue costs as much as comparing this many bytes. A slice then adds 250 jobs, in about
 * 1 ms. It must be that short, because a call waits for several slices, and the first ones run in cold code.
 */
const addBytes = 8 * rowBytes;
/** A template with up to this many candidates gets an index only for the present take. */
const fewRowsMax = 64;
/** Maximum number of lasting indexes for the templates of a space. Each new job is compared with them. */
const templatesMax = 64;
/** Maximum memory of these templates together, in bytes. */
const templatesBytesMax = 1_048_576;
/** The template indexes of a queue can together have this many entries per job, and the spare ones. */
const entriesPerJobMax = 3;
const spareEntries = 4_096;
/** The index of a template is dropped after this many ms without a take. */
const templateUnusedMs = 60_000;

/** Where the matches of a template can be. */
export interface QueuePlan {
  readonly queues: readonly Queue[];
  /** Finds the matches that are in no queue. Undefined if there can be none. */
  readonly others: Template | undefined;
}

const offsets = new FieldOffsets();
const noQueues: readonly Queue[] = [];

/** What the queues need of their leader. */
export interface QueueContext extends DefinitionSource {
  readonly ports: DefinitionSource['ports'] & { timestampMs(): TimestampMs };
  readonly limits: StateLimits;
  readonly matcher: TupleMatcher;
  readonly locks: { isTaken(tuple: TupleId): boolean; taken(): Iterable<TupleId> };
  readonly nowMs: number;
  readonly beganMs: number;
  nextSerial(): number;
}

export class Queues implements RowObserver {
  /** The queues in which a job may have become able to run. Their waiting takes must look again. */
  readonly opened: Set<Queue> = new Set();
  /** The spaces in which a queue was built, replaced or closed. All their takes must look again. */
  readonly rebuilt: Set<SpaceId> = new Set();
  /** G4: the queues whose total limit is divided among partitions. */
  readonly shared: Set<Queue> = new Set();
  readonly #context: QueueContext;
  readonly #host: QueueHost;
  readonly #columns = new JobColumns();
  readonly #definitions: QueuedDefinitions;
  readonly #byTag = new SpaceTagMap<Queue>();
  readonly #spaces = new Map<SpaceId, readonly Queue[]>();
  /** For each space with unfinished queues, the oldest row that they have not read. */
  readonly #unread = new Map<SpaceId, Row>();
  /** The running and reserved jobs that they must read first. Until then, they admit no job. */
  readonly #uncounted = new Map<SpaceId, TupleId[]>();
  /** The indexes of templates that have not read all tuples. */
  readonly #builds = new Map<TemplateIndex, Queue>();
  #plans = new WeakMap<Template, QueuePlan & { readonly space: SpaceId }>();
  /** The last tuple that was removed. It is still in its row while other observers end their locks. */
  #removed: TupleId | undefined;
  readonly #supposed: Row[] = [];
  readonly #supposedGone: Key[] = [];
  readonly #temporary: [Queue, TemplateIndex][] = [];
  /** When rate limits have room again, by the hash of the key or the number of the queue. */
  readonly #times = new DeadlineHeap();
  readonly #timed = new NumberMap<readonly [Queue, number]>();
  readonly #comparisons: ComparisonMeter;

  constructor(context: QueueContext) {
    this.#comparisons = context.state.tuples.comparisons;
    this.#context = context;
    this.#definitions = new QueuedDefinitions(context);
    this.#host = {
      tuples: context.state.tuples,
      columns: this.#columns,
      isResuming: (row) => skipsRate(context.state.jobs.of(row)),
      timestampMs: () => context.ports.timestampMs(),
      refreshAt: (queue, hash, timeMs) => {
        if (timeMs === Number.POSITIVE_INFINITY) return;
        // The hashes of keys are much higher than the numbers of queues.
        this.#times.set(hash || queue.number, timeMs);
        this.#timed.set(hash || queue.number, [queue, hash]);
      },
    };
  }

  /** The queues of a space. It is another array after each change of their definitions. */
  of(space: SpaceId): readonly Queue[] {
    return this.#spaces.get(space) ?? noQueues;
  }

  /** Undefined if the tuple's tag has no queue. */
  queueOf(row: Row): Queue | undefined {
    const { tuples } = this.#context.state;
    const space = tuples.rows.space(row);
    if (!this.#byTag.hasSpace(space)) return undefined;
    return (
      this.#columns.key(row)?.queue ??
      this.#byTag.ofTuple(space, tuples.scan(row, offsets), offsets)
    );
  }

  /** Returns a predicate: whether a new tuple must wait for an older one of its ordered key. Call it in write order. */
  orderOfNew(space: SpaceId): (tuple: Uint8Array) => boolean {
    const seen = new Set<string>();
    return (tuple) => {
      const queue = this.#byTag.ofTuple(space, tuple, offsets.scan(tuple));
      if (!queue?.definition.isOrdered) return false;
      const hash = queue.defined.hashKey(tuple, offsets);
      const key = `${queue.number} ${hash}`;
      const hasOlder = seen.has(key) || !queue.isBuilt || queue.hasKey(hash);
      seen.add(key);
      return hasOlder;
    };
  }

  /** Whether a ready tuple can be taken now, as far as queues are concerned. */
  admits(row: Row): boolean {
    return this.queueOf(row)?.admits(row) ?? true;
  }

  /** Whether a ready tuple waits for its turn. One that another take is about to get does not. */
  isHeldBack(row: Row): boolean {
    return !this.admits(row) && this.#columns.status(row) !== 'reserved';
  }

  priority(row: Row): number {
    return this.#columns.key(row) === undefined ? 0 : this.#columns.priority(row);
  }

  /** The key of a job whose definition is fair. Otherwise undefined. */
  fairKey(row: Row): Key | undefined {
    const key = this.#columns.key(row);
    return key?.queue.definition.isFair ? key : undefined;
  }

  /** Undefined if no match can be in a queue. */
  plan(space: SpaceId, template: Template): QueuePlan | undefined {
    if (!this.#byTag.hasSpace(space)) return undefined;
    let plan = this.#plans.get(template);
    if (plan?.space !== space) {
      const queues = new Set<Queue>();
      const others = template.alternatives.flatMap((pattern) =>
        this.#withoutQueues(space, pattern, queues),
      );
      plan = {
        space,
        queues: [...queues],
        others: others.length === 0 ? undefined : new Template(template, others),
      };
      this.#plans.set(template, plan);
    }
    return plan.queues.length === 0 ? undefined : plan;
  }

  /** Changes whenever the leader has handled an opening of a queue in which a template can match. */
  openingsFor(space: SpaceId, template: Template): number {
    return this.plan(space, template)?.queues.reduce((sum, each) => sum + each.openings, 0) ?? 0;
  }

  /** Moves the tags of an alternative that have a queue from the alternative to `queues`. */
  #withoutQueues(space: SpaceId, pattern: CompiledPattern, queues: Set<Queue>): CompiledPattern[] {
    const tags = tagKeys(pattern);
    for (const queue of tags?.map((tag) => this.#byTag.ofKey(space, tag)) ?? this.of(space))
      if (queue !== undefined) queues.add(queue);
    const keys = tags?.filter((tag) => this.#byTag.ofKey(space, tag) === undefined);
    const [first, ...rest] = pattern.matchers;
    if (keys?.length === 0) return [];
    if (keys === undefined || first?.kind !== 'any-of') return [pattern];
    return [{ ...pattern, matchers: [{ ...first, keys }, ...rest] }];
  }

  // What a take supposes while it chooses its jobs.

  /** Gives a job another status until `endSuppositions`. Does nothing if it is in no queue. */
  suppose(row: Row, status: 'reserved' | 'delayed'): void {
    if (this.#columns.key(row)?.queue.move(row, status) !== undefined) this.#supposed.push(row);
  }

  /**
   * Lets a job that a transaction takes count as gone until `endSuppositions`. It never runs, so the same transaction
   * can take the next one of its key.
   */
  supposeGone(row: Row): void {
    if (this.#columns.status(row) === 'ready') this.suppose(row, 'reserved');
    const key = this.#columns.key(row);
    if (key === undefined || this.#columns.status(row) !== 'reserved') return;
    key.queue.countGone(key, 1);
    this.#supposedGone.push(key);
  }

  endSuppositions(): void {
    while (this.#supposedGone.length > 0) {
      const key = this.#supposedGone.pop() as Key;
      key.queue.countGone(key, -1);
    }
    if (this.#supposed.length + this.#temporary.length === 0) return;
    for (const [queue, index] of this.#temporary.splice(0))
      queue.templates = queue.templates.filter((each) => each !== index);
    for (const row of this.#supposed.splice(0).reverse())
      this.#columns.key(row)?.queue.move(row, 'ready');
  }

  /** Those of some ready tuples that can be taken together. */
  admitted(rows: readonly Row[]): Row[] {
    const admitted = rows.filter((row) => {
      const isAdmitted = this.admits(row);
      if (isAdmitted) this.suppose(row, 'reserved');
      return isAdmitted;
    });
    this.endSuppositions();
    return admitted;
  }

  // The indexes of templates.

  /** `rank` is the position of the only alternative to use, or -1. */
  findIndex(queue: Queue, template: Template, rank: number): TemplateIndex | undefined {
    const found = queue.templates.find((each) => each.isFor(template, rank));
    if (found?.isBroken === false) found.usedMs = this.#context.nowMs;
    return found;
  }

  /** Undefined if the template has many candidates, and there is no room for another index. */
  addIndex(queue: Queue, whole: Template, rank: number): TemplateIndex | undefined {
    const { state, matcher, limits, nowMs } = this.#context;
    const { space } = queue.defined;
    const index = new QueueIndex(queue.definition, this.#columns, state.tuples.rows);
    const added = new TemplateIndex(index, state.tuples, whole, rank);
    const walk = matcher.walk({ space, template: whole.ranked?.[rank] ?? whole });
    const end = this.#comparisons.bytes + limits.searchSliceRows * rowBytes;
    for (let row = walk.next(undefined, end); row !== noRow; row = walk.next(undefined, end))
      queue.list(index, row);
    const others = this.of(space).flatMap(({ templates }) => templates);
    const bytes = others.reduce((sum, each) => sum + each.templateBytes, added.templateBytes);
    const canLast = others.length < templatesMax && bytes <= templatesBytesMax && !isCrowded(queue);
    if (!walk.isOver && !canLast) return undefined;
    if (!walk.isOver) {
      added.unread = state.tuples.oldest(space);
      this.#builds.set(added, queue);
    }
    if (canLast && (!walk.isOver || walk.looked > fewRowsMax)) added.detach();
    else this.#temporary.push([queue, added]);
    added.usedMs = nowMs;
    queue.templates = [...queue.templates, added];
    return added;
  }

  // What happens to the tuples.

  changed(row: Row): void {
    // New contents are reported as a removal and a change.
    this.#removed = undefined;
    const queue = this.queueOf(row);
    if (queue === undefined) return;
    const { state, nowMs, beganMs } = this.#context;
    const { tuples } = state;
    // A new queue finds the takes of an earlier leader. They came before all calls that wait now.
    if (tuples.rows.state(row) === 'handed')
      queue.handed.set(tuples.idOf(row), queue.isBuilt ? nowMs : beganMs);
    else if (queue.handed.size > 0) queue.handed.delete(tuples.idOf(row));
    this.#move(queue, row, this.#statusOf(queue, row));
  }

  /** A job that has become ending no longer waits for a rate. Only a change of its status tells its queue. */
  interrupted(row: Row): void {
    const queue = this.queueOf(row);
    if (queue === undefined || this.#statusOf(queue, row) !== 'ready') return;
    this.#move(queue, row, 'delayed');
    this.#move(queue, row, 'ready');
  }

  removed(row: Row): void {
    const { tuples } = this.#context.state;
    const space = tuples.rows.space(row);
    if (this.#unread.get(space) === row) this.#unread.set(space, tuples.rows.next(row));
    for (const each of this.#builds.keys())
      if (each.unread === row) each.unread = tuples.rows.next(row);
    this.#removed = tuples.idOf(row);
    const queue = this.#columns.key(row)?.queue;
    queue?.handed.delete(tuples.idOf(row));
    if (queue === undefined) this.#columns.forget(row);
    else this.#move(queue, row, 'absent');
  }

  /** Runs a command that takes these tuples. They are reserved meanwhile: that tells a take from a deletion. */
  taking<T>(tuples: readonly TupleId[], apply: () => T): T {
    for (const tuple of tuples) {
      const row = this.#context.state.tuples.rowOf(tuple);
      if (row !== noRow && this.#columns.status(row) === 'ready')
        this.#columns.key(row)?.queue.move(row, 'reserved');
    }
    const result = apply();
    for (const tuple of tuples) this.lockChanged(tuple);
    return result;
  }

  /** Call it when a take has locked or unlocked a tuple. */
  lockChanged(tuple: TupleId): void {
    if (this.#spaces.size === 0 || tuple === this.#removed) return;
    const row = this.#context.state.tuples.rowOf(tuple);
    const queue = row === noRow ? undefined : this.queueOf(row);
    if (queue !== undefined) this.#move(queue, row, this.#statusOf(queue, row));
  }

  #statusOf(queue: Queue, row: Row): Status {
    const { state, locks } = this.#context;
    const { rows } = state.tuples;
    const id = state.tuples.idOf(row);
    if (rows.isHeld(row)) return 'running';
    if (rows.isReady(row) && locks.isTaken(id)) return 'reserved';
    if (!queue.isBuilt && this.#uncounted.has(queue.defined.space)) return 'absent';
    // An older job of its key may not be known yet.
    const unread = queue.isBuilt ? noRow : (this.#unread.get(queue.defined.space) ?? noRow);
    if (unread !== noRow && rows.id(row) >= rows.id(unread)) return 'absent';
    if (rows.isReady(row)) return 'ready';
    return rows.state(row) !== 'dead' && queue.definition.isOrdered ? 'delayed' : 'absent';
  }

  #move(queue: Queue, row: Row, to: Status): void {
    const from = queue.move(row, to);
    if (!holdsBack(queue.definition) || from === to) return;
    if (to !== 'reserved' && to !== 'running' && from !== 'absent') this.opened.add(queue);
    else if (to === 'running' && !queue.hasNext) queue.emptiedAtMs = this.#host.timestampMs();
  }

  // Time and definitions.

  /** The timestamp at which a rate limit has room again. Infinity if none is reached. */
  get nextMs(): number {
    return this.#times.nextMs;
  }

  /** Follows the definitions and the time. Call it before takes look for jobs. */
  refresh(): void {
    for (const space of this.#definitions.changedSpaces()) this.#define(space);
    if (this.#times.size === 0) return;
    const nowMs = this.#host.timestampMs();
    for (
      let due = this.#times.takeDue(nowMs);
      due !== undefined;
      due = this.#times.takeDue(nowMs)
    ) {
      const [queue, hash] = this.#timed.get(due) as readonly [Queue, number];
      this.#timed.delete(due);
      if (queue.isClosed) continue;
      queue.refresh(hash);
      this.opened.add(queue);
    }
  }

  /** Call it when the clock was set. Builds all queues again, because their times are wrong. */
  reset(): void {
    for (const [space, queues] of this.#spaces) {
      for (const queue of queues) queue.isBuilt = false;
      this.#define(space);
    }
  }

  /** Keeps the finished queues whose definitions are unchanged, and begins to build the others. */
  #define(space: SpaceId): void {
    const { state, locks } = this.#context;
    const before = this.of(space);
    const queues = this.#definitions.of(space).map((defined) => {
      const known = before.find((each) => each.defined === defined && each.isBuilt);
      return known ?? this.#newQueue(defined);
    });
    for (const queue of before) queue.isClosed = !queues.includes(queue);
    for (const queue of before) if (queue.isClosed) this.shared.delete(queue);
    if (queues.length === 0) this.#spaces.delete(space);
    else this.#spaces.set(space, queues);
    this.#byTag.setSpace(space, queues, ({ definition }) => definition.tags);
    this.#plans = new WeakMap();
    this.rebuilt.add(space);
    this.#unread.set(space, state.tuples.oldest(space));
    state.tuples.observers.add(this);
    // The limits must know all jobs that have begun before the queues admit one.
    const begun: TupleId[] = [];
    for (const row of state.heldRows())
      if (state.tuples.rows.space(row) === space) begun.push(state.tuples.idOf(row));
    this.#uncounted.set(space, [...begun, ...locks.taken()].reverse());
    this.resume(0);
  }

  #newQueue(defined: Defined): Queue {
    const queue = new Queue(defined, this.#context.nextSerial(), this.#host);
    const { total, tags } = defined.definition;
    const { family } = this.#context.state;
    if (isLimit(total) && family.keyCutOf(defined.space, tags[0] ?? null) !== undefined) {
      queue.share = noShare;
      this.shared.add(queue);
    }
    return queue;
  }

  /** Reads the jobs of a space that have begun, until the meter reaches `end`. Returns whether it has all. */
  #countBegun(space: SpaceId, end: number): boolean {
    const begun = this.#uncounted.get(space);
    if (begun === undefined) return true;
    const { tuples } = this.#context.state;
    while (begun.length > 0) {
      if (this.#comparisons.bytes >= end) return false;
      this.#comparisons.add(addBytes);
      const row = tuples.rowOf(begun.pop() as TupleId);
      if (row !== noRow) this.changed(row);
    }
    this.#uncounted.delete(space);
    // Restart at the oldest tuple: a change during the count may have moved the position past it.
    this.#unread.set(space, tuples.oldest(space));
    return true;
  }

  /** Whether `resume` has work for the next turn. */
  get hasSlices(): boolean {
    return this.#unread.size + this.#builds.size > 0;
  }

  /** Reads more tuples into the queues and indexes that are being built, for about `bytesMax` each. Spaces take turns. */
  resume(bytesMax: number): void {
    const { rows } = this.#context.state.tuples;
    const [first] = this.#unread.keys();
    let end = this.#comparisons.bytes + bytesMax;
    for (const space of this.#unread.keys()) {
      if (!this.#countBegun(space, end)) continue;
      let row = this.#unread.get(space) ?? noRow;
      for (; row !== noRow && this.#comparisons.bytes < end; row = rows.next(row)) {
        this.#comparisons.add(addBytes);
        this.#unread.set(space, rows.next(row));
        // This frees what a closed queue has left.
        if (this.#columns.key(row) === undefined) this.#columns.forget(row);
        this.changed(row);
      }
      for (const queue of this.of(space)) if (!queue.isBuilt) this.opened.add(queue);
      if (row !== noRow) continue;
      this.#unread.delete(space);
      for (const queue of this.of(space)) queue.isBuilt = true;
      this.rebuilt.add(space);
    }
    const [firstIndexed] = this.#builds.values();
    end = this.#comparisons.bytes + bytesMax;
    for (const [each, queue] of this.#builds) {
      while (each.unread !== noRow && this.#comparisons.bytes < end) {
        const row = each.unread;
        this.#comparisons.add(addBytes);
        each.unread = rows.next(row);
        if (this.#columns.key(row)?.queue === queue && each.wants(row)) queue.list(each.index, row);
      }
      this.opened.add(queue);
      if (each.unread !== noRow && !queue.isClosed && queue.templates.includes(each)) continue;
      this.#builds.delete(each);
      this.rebuilt.add(queue.defined.space);
    }
    if (bytesMax === 0) return;
    moveToEnd(this.#unread, (space) => space === first);
    moveToEnd(this.#builds, (_, { defined }) => defined.space === firstIndexed?.defined.space);
  }

  /** Call it at each tick. Drops the indexes of templates that are unused, or need too much memory. */
  tick(): void {
    const { nowMs } = this.#context;
    for (const queues of this.#spaces.values())
      for (const queue of queues.filter(({ templates }) => templates.length > 0)) {
        queue.templates = queue.templates.filter(({ usedMs }) => usedMs > nowMs - templateUnusedMs);
        while (isCrowded(queue)) queue.templates = queue.templates.slice(0, -1);
      }
  }

  /** Checks that each job has the status that its tuple implies. Expensive, for tests. */
  verify(): void {
    const { tuples } = this.#context.state;
    assert(
      this.#supposed.length + this.#supposedGone.length === 0,
      'no job must stay reserved without an entry',
    );
    for (const space of this.#spaces.keys())
      for (let row = tuples.oldest(space); row !== noRow; row = tuples.rows.next(row)) {
        const queue = this.queueOf(row);
        if (queue?.isBuilt === false && this.#uncounted.get(space)?.includes(tuples.idOf(row)))
          continue;
        const status = queue === undefined ? 'absent' : this.#statusOf(queue, row);
        assert(this.#columns.status(row) === status, 'a queue must know the status of each job');
      }
  }
}

function moveToEnd<K, V>(map: Map<K, V>, isMoved: (key: K, value: V) => boolean): void {
  for (const [key, value] of [...map])
    if (isMoved(key, value) && map.delete(key)) map.set(key, value);
}

function isCrowded({ all, templates }: Queue): boolean {
  const listed = templates.reduce((sum, { index }) => sum + index.size, 0);
  return listed > entriesPerJobMax * all.size + spareEntries;
}
