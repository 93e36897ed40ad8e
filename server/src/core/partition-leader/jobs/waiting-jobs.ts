/**
 * Finds the matches of the jobs that wait for tuples of this partition (protocol A2). A new wait searches the
 * tuples, and a new tuple looks up the waits. The entry checks the decision, so no tuple is locked, and takes
 * that already wait come first. After its timeout, a wait searches once more (A4).
 */
import { FieldOffsets, Fifo, type Layout, matching, type Template } from '@tuplet/proto';
import type { SpaceId, TupleId } from '../../../base/ids.ts';
import type { MatchCommand, WaitRequest } from '../../../schema/gen/log.ts';
import { layoutOf } from '../../cluster/space-checks.ts';
import { templateOf } from '../../partition/jobs/wait-table.ts';
import { canBeTaken } from '../../partition/jobs/waits.ts';
import { noRow, type Row } from '../../partition/store/rows.ts';
import type { RowObserver } from '../../partition/store/tuple-store.ts';
import { rejectionOfFields } from '../context/admission.ts';
import type { LeaderContext } from '../context/leader-context.ts';
import { rowBytes } from '../search/comparison-budget.ts';
import { Search, type SearchQuery } from '../search/search.ts';
import { WaitTurns } from './wait-turns.ts';

/** A new leader first offers this many of the newest tuples of each space to the waits. */
const newestTuples = 4_096;
/** Compiling a template costs as much as comparing this many bytes, and its own size. */
const compileBytes = 16 * rowBytes;

export class WaitingJobs implements RowObserver {
  readonly #context: LeaderContext;
  readonly #offsets = new FieldOffsets();
  /** Ready tuples that the waits have not seen yet, and the comparison of the first one. */
  readonly #tuples = new Fifo<TupleId>();
  #offering: Iterator<void> | undefined;
  /** Waits that must search. */
  readonly #due = new WaitTurns();
  /** For a wait for several tuples: how many more must arrive before another search can succeed. */
  readonly #lacking = new WeakMap<WaitRequest, number>();
  /** The waits with a match that its queue has held back. */
  readonly #blocked = new Set<WaitRequest>();
  /** The waits whose last search must be repeated, because a match may be about to become ready. */
  readonly #postponed = new Set<WaitRequest>();
  /** The waits and tuples that entries in flight name. */
  readonly #logged = new Set<WaitRequest | TupleId>();
  /** Ends the watch of a job that waits in a transaction. */
  readonly #watches = new WeakMap<WaitRequest, () => void>();
  /** Where the tuples of each space are, as far as this partition knows. A split ends the leadership. */
  readonly #layouts = new Map<SpaceId, Layout>();

  constructor(context: LeaderContext) {
    this.#context = context;
  }

  /** The last leader may have missed any match. Those that it had no time for are the newest. */
  load(): void {
    const { tuples, waits } = this.#context.state;
    waits.onAdded = (wait) => {
      tuples.observers.add(this);
      this.#due.add(wait);
    };
    waits.onDeleted = (wait) => this.#watches.get(wait)?.();
    if (waits.count === 0) return;
    tuples.observers.add(this);
    let hasOlderTuples = false;
    for (const space of tuples.spaces()) {
      if (waits.heldFor(space) === 0) continue;
      const newest: Row[] = [];
      let row = tuples.list(space)?.youngest ?? noRow;
      for (; row !== noRow && newest.length < newestTuples; row = tuples.rows.previous(row))
        newest.push(row);
      const ready = newest.filter((each) => tuples.rows.isReady(each));
      for (const each of ready.reverse()) this.changed(each);
      hasOlderTuples ||= ready.length < tuples.counts(space).ready;
    }
    // A million searches take seconds. They can find nothing if the waits see every ready tuple anyway.
    const all = waits.all();
    if (hasOlderTuples) for (const wait of all) this.#due.inherit(wait);
    for (const wait of all)
      if (wait.timedOutAtMs !== undefined || wait.template === '' || this.#mayBeSpread(wait))
        this.#due.add(wait);
  }

  tick(): void {
    for (const wait of this.#postponed) this.#due.add(wait);
    this.#postponed.clear();
  }

  changed(row: Row): void {
    const { tuples, waits } = this.#context.state;
    if (tuples.rows.isReady(row) && waits.heldFor(tuples.rows.space(row)) > 0)
      this.#tuples.push(tuples.idOf(row));
  }

  /** Call it when a queue of the space may admit more jobs. */
  reopen(space: SpaceId): void {
    for (const wait of this.#blocked) {
      if (wait.space !== space) continue;
      this.#blocked.delete(wait);
      this.#due.add(wait);
    }
  }

  /** Whether `resume` has work for the next turn. */
  get hasSlices(): boolean {
    const hasTuples = this.#offering !== undefined || this.#tuples.size > 0;
    return (hasTuples || this.#due.hasNext) && this.#context.ports.hasRoom();
  }

  /** Works for about this much comparing, on the waits and on the tuples each. */
  resume(bytesMax: number): void {
    const { ports } = this.#context;
    for (const end = matching.bytes + bytesMax; matching.bytes < end && ports.hasRoom(); ) {
      const wait = this.#due.next();
      if (wait === undefined) break;
      if (!this.#isOpen(wait) || this.#due.isSearching(wait)) continue;
      if (wait.template === '') this.#watch(wait);
      else this.#decide(wait);
    }
    for (const end = matching.bytes + bytesMax; matching.bytes < end && ports.hasRoom(); ) {
      const tuple = this.#offering === undefined ? this.#tuples.shift() : undefined;
      if (tuple !== undefined) this.#offering = this.#offer(tuple);
      if (this.#offering === undefined) break;
      if (this.#offering.next().done === true) this.#offering = undefined;
    }
  }

  #decide(wait: WaitRequest): void {
    const { space, timedOutAtMs } = wait;
    const mismatch = this.#context.state.definitions.hasSpace(space)
      ? rejectionOfFields(this.#context, { space, template: this.#compiled(wait) })?.message
      : undefined;
    if (mismatch !== undefined) this.#log(wait, [], { mismatch });
    else if (this.#isSpread(wait)) this.#log(wait, [], { isSpread: true });
    else if (timedOutAtMs === undefined) this.#search(wait);
    else this.#searchLast(wait, timedOutAtMs);
  }

  /** Gives a tuple to a wait that matches. Can pause before each comparison, because all waits may need one. */
  *#offer(tuple: TupleId): Generator<void> {
    const { tuples, waits } = this.#context.state;
    const row = tuples.rowOf(tuple);
    matching.bytes += rowBytes;
    if (!this.#isFree(row)) return;
    const bytes = tuples.bytesOf(row);
    if (tuples.rows.stubBytes(row) > 0) matching.bytes += bytes.length;
    for (const line of waits.linesFor(tuples.rows.space(row), bytes, this.#offsets.scan(bytes)))
      for (const wait of line) {
        yield;
        if (tuples.rowOf(tuple) !== row || !this.#isFree(row)) return;
        if (!this.#isOpen(wait) || !tuples.matches(row, this.#compiled(wait))) continue;
        if (!this.#context.queues.admits(row)) {
          this.#blocked.add(wait);
          continue;
        }
        if (wait.count === 1) {
          this.#log(wait, [tuple]);
          return;
        }
        const lacking = (this.#lacking.get(wait) ?? 1) - 1;
        this.#lacking.set(wait, lacking);
        if (lacking === 0 && !this.#due.isSearching(wait)) this.#due.add(wait);
      }
  }

  /** T9: wakes a job when a read of its transaction changes. The reads of an earlier leader count as changed. */
  #watch(wait: WaitRequest): void {
    if (this.#watches.has(wait)) return;
    const wake = (): void => {
      // An entry is being applied, so the next one must wait.
      this.#context.awake.push(() => this.#isOpen(wait) && this.#log(wait, []));
    };
    this.#watches.set(wait, this.#context.openReads.watch(wait.space, wait.reads ?? [], wake));
  }

  /** Whether a wait for several tuples has begun before the last split. */
  #mayBeSpread({ count, layout = 0 }: WaitRequest): boolean {
    return count > 1 && layout < (this.#context.state.family.splits.at(-1)?.layout ?? 0);
  }

  /** A5: whether a split has divided the matches of a wait for several tuples. */
  #isSpread(wait: WaitRequest): boolean {
    if (!this.#mayBeSpread(wait)) return false;
    const { state, ports } = this.#context;
    const space = ports.map.spaceById(wait.space);
    // With an outdated map, let the job begin its wait again. That is always safe.
    if (space === undefined) return true;
    const lineage = { ...ports.map.lineage, splits: state.family.splits };
    const layout = this.#layouts.get(space.id) ?? layoutOf(space, lineage);
    this.#layouts.set(space.id, layout);
    return layout.placeOfTemplate(this.#compiled(wait)).partitions?.length !== 1;
  }

  #search(wait: WaitRequest): void {
    const { state, queues } = this.#context;
    const { space, count } = wait;
    if (count > 1) this.#lacking.set(wait, 1);
    const found = (rows: readonly Row[]): void => {
      const free = rows.filter(this.#isFree);
      const ids = queues.admitted(free.slice(0, count)).map((row) => state.tuples.idOf(row));
      if (ids.length < Math.min(count, free.length)) this.#blocked.add(wait);
      if (ids.length === count) this.#log(wait, ids);
      // A long search does not learn when an entry in flight takes or leaves a tuple.
      else if (free.length < rows.length || (this.#lacking.get(wait) ?? 1) < 1) this.#due.add(wait);
      else if (count > 1) this.#lacking.set(wait, count - ids.length);
    };
    if (state.tuples.counts(space).ready === 0) {
      found([]);
      return;
    }
    const template = this.#compiled(wait);
    const filter = (row: Row): boolean => {
      if (!this.#isFree(row)) return false;
      if (queues.admits(row)) return true;
      if (!this.#blocked.has(wait) && state.tuples.matches(row, template)) this.#blocked.add(wait);
      return false;
    };
    this.#run(wait, { template, filter }, found);
  }

  /** A4: ignores the order and the limits of the matches, because these could hold them back forever. */
  #searchLast(wait: WaitRequest, timedOutAtMs: number): void {
    const { tuples, intents, timestampMs } = this.#context.state;
    const { count } = wait;
    // After an outage, the delay of a match can be over although no entry has ended it yet.
    if (tuples.deadlines.nextMs <= Math.min(timedOutAtMs, timestampMs)) {
      this.#postponed.add(wait);
      return;
    }
    const template = this.#compiled(wait);
    let hasSkippedLogged = false;
    const filter = (row: Row): boolean => {
      hasSkippedLogged ||= this.#logged.has(tuples.idOf(row));
      return this.#isFree(row);
    };
    this.#run(wait, { template, filter }, (rows) => {
      const ids = rows.filter(this.#isFree).map((row) => tuples.idOf(row));
      const mayBeLocked = hasSkippedLogged || ids.length < rows.length || intents.count > 0;
      if (ids.length >= count) this.#log(wait, ids.slice(0, count));
      else if (mayBeLocked) this.#searchLocked(wait, template);
      else this.#log(wait, []);
    });
  }

  /** Times a wait out, unless the matches that other waits or transactions may give back or add would suffice. */
  #searchLocked(wait: WaitRequest, template: Template): void {
    const { state } = this.#context;
    this.#run(wait, { template, filter: (row) => canBeTaken(state, row) }, (rows) => {
      const isUndecided = state.intents.changersOf(wait.space, template).length > 0;
      if (rows.length >= wait.count || isUndecided) this.#postponed.add(wait);
      else this.#log(wait, []);
    });
  }

  /** Calls `found` with the matches of a wait, unless it ends first. */
  #run(
    wait: WaitRequest,
    wanted: Pick<SearchQuery, 'template' | 'filter'>,
    found: (rows: readonly Row[]) => void,
  ): void {
    const { state, matcher, searches, limits } = this.#context;
    const query = { states: matcher.states, ...wanted, space: wait.space, max: wait.count };
    const search = new Search(state, matcher, query);
    if (search.begin(limits.searchSliceRows * rowBytes)) found(search.rows());
    else {
      this.#due.searching.add(wait.space, wait);
      searches.add(undefined, search, () => {
        this.#due.searching.delete(wait.space, wait);
        if (this.#isOpen(wait)) found(search.rows());
      });
    }
  }

  #log(
    wait: WaitRequest,
    tuples: readonly TupleId[],
    why?: Pick<MatchCommand, 'isSpread' | 'mismatch'>,
  ): void {
    const { queues, locks } = this.#context;
    for (const each of [wait, ...tuples]) this.#logged.add(each);
    for (const tuple of tuples) queues.setMatched(tuple, true);
    this.#context.propose({ kind: 'match', job: wait.job, tuples, ...why }, ({ kind }) => {
      for (const each of [wait, ...tuples]) this.#logged.delete(each);
      for (const tuple of tuples) queues.setMatched(tuple, false);
      if (kind === 'miss') this.#due.add(wait);
      // Takes pass over the jobs of a queue that such an entry names.
      for (const tuple of tuples) locks.release(tuple);
      // Other waits have passed over these tuples.
      for (const tuple of tuples)
        if (this.#isFree(this.#context.state.tuples.rowOf(tuple))) this.#tuples.push(tuple);
    });
  }

  #isOpen(wait: WaitRequest): boolean {
    matching.bytes += rowBytes;
    return this.#context.state.waits.get(wait.job) === wait && !this.#logged.has(wait);
  }

  readonly #isFree = (row: Row): boolean => {
    const { state } = this.#context;
    if (!canBeTaken(state, row) || this.#logged.has(state.tuples.idOf(row))) return false;
    const intent = state.intents.protectorOf(row);
    const tuple = state.tuples.idOf(row);
    if (intent !== undefined)
      this.#context.blocked.wait(intent, Number.POSITIVE_INFINITY, () => this.#tuples.push(tuple));
    return intent === undefined;
  };

  #compiled(wait: WaitRequest): Template {
    matching.bytes += compileBytes + wait.template.length;
    return templateOf(wait);
  }
}
