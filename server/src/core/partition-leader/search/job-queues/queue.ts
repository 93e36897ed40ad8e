/** The jobs of one definition, and which of them can run next (semantics 7.7 to 7.12). */
import { FieldOffsets, NumberMap } from '@tuplet/proto';
import type { TupleId } from '../../../../base/ids.ts';
import type { Share } from '../../../../schema/gen/coordination.ts';
import type { Definition, Limit } from '../../../../schema/gen/log.ts';
import { isLimit } from '../../../partition/grid/definition.ts';
import type { Defined } from '../../../partition/grid/definition-table.ts';
import { allKeys } from '../../../partition/grid/recent-takes.ts';
import { priorityOf, weightKeyOf } from '../../../partition/jobs/wait-requests.ts';
import { noRow, type Row } from '../../../partition/store/rows.ts';
import type { TupleStore } from '../../../partition/store/tuple-store.ts';
import type { JobColumns, Status } from './job-columns.ts';
import { QueueIndex } from './queue-index.ts';
import type { TemplateIndex } from './template-index.ts';

const offsets = new FieldOffsets();

export const noShare: Share = { atOnce: 0, max: 0 };

/** The usage of a key falls to 1/e in this many ms. Far more than the clocks of nodes differ. */
const usageDecayMs = 2_000;

/** The jobs with equal keys. */
export class Key {
  readonly queue: Queue;
  readonly hash: number;
  /** Its group in the indexes. */
  readonly number: number;
  readonly weight: number;
  /** Number of jobs by status. */
  ready = 0;
  delayed = 0;
  reserved = 0;
  running = 0;
  /** How many of the reserved jobs count as gone: see `Queues.supposeGone`. */
  gone = 0;
  /** Number of ready jobs that continue after a wait, and of reserved jobs that do not. */
  resuming = 0;
  starting = 0;
  /** How many more of its jobs can begin now, and how many of them need no room in a rate. */
  room = 0;
  resumable = 0;
  /** Whether its rate has room. */
  canStart = false;
  /**
   * The virtual time at which its next job would be finished, if each took 1 / `weight`: self-clocked fair
   * queueing (Golestani 1994).
   */
  turn = 0;
  /**
   * When its usage will have decayed to 1. Each job adds 1 / `weight`, as in fair-share scheduling (Kay and Lauder
   * 1988). Unlike `turn`, it can be compared with the keys of other partitions.
   */
  restedAtMs = 0;

  constructor(queue: Queue, hash: number, number: number, weight: number) {
    this.queue = queue;
    this.hash = hash;
    this.number = number;
    this.weight = weight;
  }

  /** Call it when one of its jobs begins. */
  charge(nowMs: number): void {
    const usage = Math.exp((this.restedAtMs - nowMs) / usageDecayMs) + 1 / this.weight;
    // The limit only matters if the clock was set back.
    this.restedAtMs = nowMs + usageDecayMs * Math.log(Math.min(usage, Number.MAX_SAFE_INTEGER));
  }

  /** The jobs that it has begun. A key with weight 3 can have three for each one of the others. */
  get load(): number {
    return Math.floor((this.reserved + this.running) / this.weight);
  }
}

/** What a queue needs from its leader. */
export interface QueueHost {
  readonly tuples: TupleStore;
  readonly columns: JobColumns;
  /** Whether a job continues after a wait. */
  isResuming(row: Row): boolean;
  /** The timestamp of a command that is applied now. */
  timestampMs(): number;
  /** Calls `refresh` for this key at a time when its rate limit has room again. */
  refreshAt(queue: Queue, hash: number, timeMs: number): void;
}

export class Queue {
  /** Unique for the leader. */
  readonly number: number;
  readonly defined: Defined;
  readonly definition: Definition;
  /** Has the ready jobs. If the keys are ordered, also the delayed ones. */
  readonly all: QueueIndex;
  /** For takes that match only some of the jobs. */
  templates: readonly TemplateIndex[] = [];
  /** Whether it has read all tuples of its space. */
  isBuilt = false;
  /** Whether another definition has replaced this one. */
  isClosed = false;
  /** How often its waiting takes had to look again, because a job may have become able to run. */
  openings = 0;
  readonly reserved: Set<Row> = new Set();
  /** The jobs whose receipts are missing, with the monotonic times of their takes. */
  readonly handed: Map<TupleId, number> = new Map();
  /** The last timestamp at which a take has left no job that could run. */
  emptiedAtMs = 0;
  /** G4: this partition's part of the total limit. Undefined if it has all of it. */
  share: Share | undefined;
  /** The limiter has said that the share cannot grow now. That holds until this timestamp. */
  shareFinalUntilMs = 0;
  /** The lowest `min` of the takes that wait for a larger share. 0: none waits. */
  demand = 0;
  readonly #host: QueueHost;
  readonly #weights: ReadonlyMap<string, number>;
  /** By hash. Has only keys with jobs. */
  readonly #keys = new NumberMap<Key>();
  readonly #freeNumbers: number[] = [];
  #ready = 0;
  #running = 0;
  #gone = 0;
  /** How many ready jobs could begin now without the total limits. */
  #unblocked = 0;
  /** The sums of these fields of all keys. */
  #resumable = 0;
  #starting = 0;
  /** The turn of the last job that has begun. */
  #virtualTime = 0;

  constructor(defined: Defined, number: number, host: QueueHost) {
    this.number = number;
    this.defined = defined;
    this.definition = defined.definition;
    this.#host = host;
    this.#weights = new Map(this.definition.weights.map(({ key, weight }) => [key, weight]));
    this.all = new QueueIndex(this.definition, host.columns, host.tuples.rows);
  }

  /** Number of ready jobs that could not all begin now. */
  get blocked(): number {
    return this.#ready - Math.max(0, Math.min(this.#unblocked, this.#totalRoom()));
  }

  /** Whether a take that matches all jobs would get one. */
  get hasNext(): boolean {
    return this.#unblocked > 0 && this.#totalRoom() > 0;
  }

  /** How many jobs could begin without the total limit. */
  get unblocked(): number {
    return this.#unblocked;
  }

  /** Whether its share keeps a job or a take waiting. */
  get lacksShare(): boolean {
    return this.demand > 0 || this.#isLimitedTo(0);
  }

  /** For a take that has found too few jobs. Returns true if it must wait for the limiter before it answers "nothing". */
  demandShare(found: number, wanted: number): boolean {
    const { atOnce, max } = this.definition.total;
    const needed = Math.min(wanted, this.#unblocked, atOnce || wanted, max || wanted);
    const isFinal = this.#host.timestampMs() < this.shareFinalUntilMs;
    if (isFinal || needed <= found || !this.#isLimitedTo(found)) return false;
    this.demand = Math.min(this.demand || needed, needed);
    return true;
  }

  /** Whether its share has room for its demand. */
  get meetsDemand(): boolean {
    return this.#totalRoom() >= this.demand;
  }

  /** How much of the total limit it uses. */
  get used(): Share {
    const takes = this.defined.takes.count(allKeys, this.#host.timestampMs());
    return { atOnce: this.reserved.size + this.#running, max: takes + this.#starting };
  }

  /** The next job of an index, or `noRow`. */
  next(index: QueueIndex): Row {
    return this.hasNext ? index.next(this.#totalStarts() > 0) : noRow;
  }

  /** Whether the order and the limits let a job begin now. */
  admits(row: Row): boolean {
    const key = this.#host.columns.key(row);
    if (key === undefined || this.#host.columns.status(row) !== 'ready') return false;
    if (key.room <= 0 || this.#totalRoom() <= 0) return false;
    const canStart = key.canStart && this.#totalStarts() > 0;
    if (!canStart && !this.#host.columns.resuming.has(row)) return false;
    return !this.definition.isOrdered || this.all.firstOf(key) === row;
  }

  /** Whether it has a job whose key has this hash. */
  hasKey(hash: number): boolean {
    return this.#keys.get(hash) !== undefined;
  }

  /** The only place that changes the status of a job. Returns the status that it had. */
  move(row: Row, to: Status): Status {
    const { columns } = this.#host;
    const from = columns.status(row);
    if (from === to) return from;
    const key = columns.key(row) ?? this.#add(row);
    this.#withdraw(key);
    if (this.#isListed(from)) this.all.delete(key, row);
    for (const each of this.templates)
      if (from === 'ready') each.leave(key, row, to === 'reserved' || to === 'delayed');
      else if (to !== 'ready') each.forget(row);
    this.#count(key, row, from, -1);
    const hasRate = this.definition.total.max + this.definition.perKey.max > 0;
    if (hasRate && this.#host.isResuming(row)) columns.resuming.add(row);
    else columns.resuming.delete(row);
    this.#count(key, row, to, 1);
    if (this.definition.isFair) this.#takeTurn(key, from, to);
    if (this.#isListed(to)) this.all.add(key, row);
    if (to === 'ready')
      for (const each of this.templates) if (each.wants(row)) each.index.add(key, row);
    columns.setStatus(row, to);
    this.#offer(key);
    return from;
  }

  /** Adds a ready job to one of the `templates`. */
  list(index: QueueIndex, row: Row): void {
    const key = this.#host.columns.key(row);
    if (key?.queue !== this || this.#host.columns.status(row) !== 'ready') return;
    index.withdraw(key);
    index.add(key, row);
    index.offer(key, this.#oldestOf(key));
  }

  /** Lets one more reserved job of a key, or one less, count only towards rates. */
  countGone(key: Key, by: 1 | -1): void {
    this.#withdraw(key);
    key.gone += by;
    this.#gone += by;
    this.#offer(key);
  }

  /** Call it when a key's rate limit has changed. Returns whether it has jobs. */
  refresh(hash: number): boolean {
    const key = this.#keys.get(hash);
    if (key === undefined) return false;
    this.#withdraw(key);
    this.#offer(key);
    return true;
  }

  #add(row: Row): Key {
    const { tuples, columns } = this.#host;
    const { key: fields, isOrdered, isFair, perKey } = this.definition;
    const hasKeys = isOrdered || isFair || isLimit(perKey);
    const bytes = tuples.scanWith(row, hasKeys ? fields : [], offsets);
    const hash = hasKeys ? this.defined.hashKey(bytes, offsets) : 1;
    let key = this.#keys.get(hash);
    if (key === undefined) {
      key = new Key(this, hash, this.#freeNumbers.pop() ?? this.#keys.size, this.#weightOf(bytes));
      key.restedAtMs = tuples.rows.writtenAtMs(row);
      this.#keys.set(hash, key);
    }
    columns.add(row, key, priorityOf(tuples, row, this.definition));
    return key;
  }

  /** `offsets` must have the fields of the tuple. */
  #weightOf(bytes: Uint8Array): number {
    if (this.#weights.size === 0) return 1;
    const name = weightKeyOf(this.definition, bytes, offsets, this.#host.tuples.comparisons);
    return (name === undefined ? undefined : this.#weights.get(name)) ?? 1;
  }

  #isListed(status: Status): boolean {
    return status === 'ready' || (status === 'delayed' && this.definition.isOrdered);
  }

  #count(key: Key, row: Row, status: Status, by: 1 | -1): void {
    if (status === 'absent') return;
    key[status] += by;
    const isResuming = this.#host.columns.resuming.has(row);
    if (status === 'ready' && isResuming) key.resuming += by;
    if (status === 'reserved' && !isResuming) {
      key.starting += by;
      this.#starting += by;
    }
    if (status === 'ready') this.#ready += by;
    else if (status === 'running') this.#running += by;
    else if (status === 'reserved' && by > 0) this.reserved.add(row);
    else if (status === 'reserved') this.reserved.delete(row);
  }

  #takeTurn(key: Key, from: Status, to: Status): void {
    const step = 1 / key.weight;
    if (to === 'reserved') key.turn = Math.max(key.turn, this.#virtualTime) + step;
    // No take has got the job, for example because an offer was declined.
    else if (from === 'reserved' && to === 'ready') key.turn -= step;
    else if (from === 'reserved') {
      this.#virtualTime = Math.max(this.#virtualTime, key.turn - step);
      key.charge(this.#host.timestampMs());
    } else if (to === 'ready' && key.ready === 1)
      // A key must not save up turns while it has no jobs.
      key.turn = Math.max(key.turn, this.#virtualTime + step);
  }

  #withdraw(key: Key): void {
    this.#unblocked -= Math.max(0, Math.min(key.room, key.ready));
    this.#resumable -= key.resumable;
    this.all.withdraw(key);
    for (const { index } of this.templates) index.withdraw(key);
  }

  #offer(key: Key): void {
    const { perKey, isOrdered } = this.definition;
    const oldest = this.#oldestOf(key);
    const begun = key.reserved + key.running - key.gone;
    const isFree = begun === 0 && this.#host.columns.status(oldest) === 'ready';
    const starts = key.ready === 0 ? 0 : this.#starts(perKey, key.hash, key.starting);
    const resuming = isOrdered ? Number(this.#host.columns.resuming.has(oldest)) : key.resuming;
    const room = key.ready === 0 ? 0 : Math.min(freeSlots(perKey, begun), starts + resuming);
    key.room = isOrdered ? Math.min(room, Number(isFree)) : room;
    key.canStart = starts > 0;
    key.resumable = Math.min(key.room, resuming);
    this.#resumable += key.resumable;
    this.#unblocked += Math.max(0, Math.min(key.room, key.ready));
    this.all.offer(key, oldest);
    for (const { index } of this.templates) index.offer(key, oldest);
    if (key.ready + key.delayed + key.reserved + key.running > 0) return;
    this.#keys.delete(key.hash);
    this.#freeNumbers.push(key.number);
  }

  /** `noRow` unless the keys are ordered. */
  #oldestOf(key: Key): Row {
    return this.definition.isOrdered ? this.all.firstOf(key) : noRow;
  }

  #isLimitedTo(jobs: number): boolean {
    return this.share !== undefined && this.#unblocked > jobs && this.#totalRoom() <= jobs;
  }

  #totalRoom(): number {
    const { total } = this.definition;
    const begun = this.reserved.size + this.#running - this.#gone;
    const slots = freeSlots(total, begun, this.share);
    return Math.min(slots, this.#totalStarts() + this.#resumable);
  }

  #totalStarts(): number {
    return this.#starts(this.definition.total, allKeys, this.#starting, this.share);
  }

  /** How many more jobs a rate lets start now. If none, asks for a `refresh` when it does. */
  #starts(limit: Limit, hash: number, reserved: number, { max }: Share = limit): number {
    if (limit.max === 0) return Number.POSITIVE_INFINITY;
    const { takes } = this.defined;
    const nowMs = this.#host.timestampMs();
    // The takes of reserved jobs are counted when they are handed over.
    const rateRoom = max - reserved - takes.count(hash, nowMs);
    // If only these fill the rate, no take has an end yet. A waiter that needs several must still look again.
    if (rateRoom <= 0)
      this.#host.refreshAt(this, hash, Math.min(takes.nextEndMs(hash, nowMs), nowMs + limit.perMs));
    return Math.max(0, rateRoom);
  }
}

/** How many more jobs a limit lets run at the same time. */
function freeSlots(limit: Limit, begun: number, { atOnce }: Share = limit): number {
  return limit.atOnce === 0 ? Number.POSITIVE_INFINITY : Math.max(0, atOnce - begun);
}
