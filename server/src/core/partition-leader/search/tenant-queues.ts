/**
 * Sorts the ready tuples that match a template into a queue for each tenant, and finds the tenant
 * with the least work in progress (semantics 7.11).
 */
import {
  equalBytes,
  FieldOffsets,
  Fifo,
  type Hash64,
  hashInto,
  MATCHES,
  matching,
  NumberMap,
  type Template,
  Writer,
  writeFieldKey,
} from '@tuplet/proto';
import { present } from '../../../base/assert.ts';
import type { SpaceId } from '../../../base/ids.ts';
import { AgeQueue } from '../../partition/age-queue.ts';
import type { PartitionState } from '../../partition/partition-state.ts';
import { noRow, type Row } from '../../partition/tuples/rows.ts';
import { totalOf } from '../../partition/tuples/tuple-store.ts';
import { rowBytes } from '../comparison-budget.ts';
import type { RowFilter } from './walk.ts';

/** A line is built again if it lists twice as many tuples as its space has, and this many more. */
const staleMax = 1_024;
/** The key of the queue that tenants share if there are too many. */
const others = 0;

/** A fair rule of a space. */
export interface FairTag {
  readonly space: SpaceId;
  /** The key encoding of the tag. */
  readonly tag: Uint8Array;
  /** The position of the field that names the tenant. */
  readonly by: number;
}

const offsets = new FieldOffsets();
const keys = new Writer(1_024);
const hash: Hash64 = { low: 0, high: 0 };
let moves = 0;
const always = (): boolean => true;

/** Whether a rule applies to a tuple. Leaves the key of its tag in `keys`. */
export function hasTag(tuple: Uint8Array, { tag }: FairTag): boolean {
  offsets.scan(tuple);
  // The first field can have a megabyte. No value is this much longer than its key.
  if (offsets.end(0) - offsets.start(0) > 16 * tag.length) return false;
  keys.reset();
  writeFieldKey(keys, tuple, offsets, 0);
  matching.bytes += keys.position;
  return equalBytes(tag, 0, tag.length, keys.bytes, 0, keys.position);
}

/** A hash of the tenant of a tuple, above 0. Undefined if the tuple has another tag. */
function tenantOf(tuple: Uint8Array, rule: FairTag): number | undefined {
  if (!hasTag(tuple, rule)) return undefined;
  keys.reset();
  writeFieldKey(keys, tuple, offsets, rule.by);
  matching.bytes += keys.position;
  hashInto(keys.bytes, 0, keys.position, hash);
  return (hash.high % 2 ** 20) * 2 ** 32 + hash.low + 1;
}

/** An element of a circular list. The head of a list is an element without a queue. */
class Turn {
  previous: Turn = this;
  next: Turn = this;
  /** Higher for an element that has entered its list later. */
  serial = 0;

  /** Leaves its list, and enters the list of `next` before it. Before the head is the end of a list. */
  moveTo(next: Turn | undefined): void {
    this.previous.next = this.next;
    this.next.previous = this.previous;
    if (next === undefined) return;
    moves += 1;
    this.serial = moves;
    this.previous = next.previous;
    this.next = next;
    next.previous.next = this;
    next.previous = this;
  }
}

/** The tuples of one tenant. Some may be gone, locked or listed twice. */
class TenantQueue extends Turn {
  readonly tenant: number;
  readonly tuples = new AgeQueue();
  /** The highest counter so far. */
  newest = 0;

  constructor(tenant: number) {
    super();
    this.tenant = tenant;
  }
}

/**
 * The queues for one template and rule. Only `catchUp` and `next` compare tuples with the template, so an
 * expensive one does not delay log entries.
 */
export class FairLine {
  readonly rule: FairTag;
  readonly template: Template;
  /** When a take has last used it, by the monotonic clock in ms. */
  usedMs = 0;
  readonly #state: PartitionState;
  /** The oldest row of the space that was not read yet. `noRow` if all were. */
  #unread: Row;
  /** The counters of older tuples that have become ready or unlocked since they were read. */
  readonly #unsorted = new Fifo<number>();
  readonly #queues = new NumberMap<TenantQueue>();
  /** Number of tuples in all queues. */
  #listed = 0;
  /** The tenant of each tuple that a client has or is about to get, by its counter. */
  readonly #inProgress = new NumberMap<number>();
  /** The number of these tuples, by tenant. */
  readonly #loads = new NumberMap<number>();
  /** For each load, the queues of the tenants that have it. The first has waited longest. */
  readonly #byLoad = new NumberMap<Turn>();
  /** No queue in `#byLoad` has a lower load. */
  #loadMin = 0;
  /** New queues of tenants without work in progress. They get at least every other turn. */
  readonly #newcomers = new Turn();
  #wasNewcomer = false;
  #isTooCostly = false;
  /** The counter in the last call of `removed`. If `changed` gets the same one, the tuple was replaced. */
  #lastRemoved = 0;
  /** Until a tuple is replaced, each listed one is in the right queue, and needs no second comparison. */
  #hasReplaced = false;

  constructor(state: PartitionState, rule: FairTag, template: Template) {
    this.#state = state;
    this.rule = rule;
    this.template = template;
    this.#unread = state.tuples.oldest(rule.space);
  }

  /** Whether `catchUp` has work. */
  get isBehind(): boolean {
    return !this.#isTooCostly && (this.#unread !== noRow || this.#unsorted.size > 0);
  }

  /** Number of tenants with their own queue. */
  get tenants(): number {
    return this.#queues.size;
  }

  /** Whether most listed tuples are gone, because takes with other templates got them. */
  get isStale(): boolean {
    const total = totalOf(this.#state.tuples.counts(this.rule.space));
    return this.#listed + this.#unsorted.size > 2 * total + staleMax;
  }

  /** Call it when a tuple of the space is new or has changed. */
  changed(row: Row): void {
    const { rows } = this.#state.tuples;
    const counter = rows.counter(row);
    if (counter === this.#lastRemoved) this.#hasReplaced = true;
    if (rows.isHeld(row)) {
      this.begin(row);
      return;
    }
    this.#end(counter);
    const isRead = this.#unread === noRow || counter < rows.counter(this.#unread);
    if (isRead && rows.isReady(row)) this.#unsorted.push(counter);
  }

  /** Call it when a tuple of the space was unlocked, or was chosen but not locked. */
  unlocked(row: Row): void {
    const { rows } = this.#state.tuples;
    const tenant = this.#inProgress.get(rows.counter(row));
    this.changed(row);
    const queue = tenant === undefined ? undefined : this.#queues.get(tenant);
    // No take got the tuple, for example because an offer was declined. Its tenant keeps the turn.
    if (queue !== undefined && rows.isReady(row)) this.#place(queue, 'first');
  }

  /** Call it before a tuple of the space is removed or replaced. */
  removed(row: Row): void {
    const { rows } = this.#state.tuples;
    if (row === this.#unread) this.#unread = rows.next(row);
    this.#lastRemoved = rows.counter(row);
    this.#end(this.#lastRemoved);
  }

  /** Counts a tuple as work in progress, until it changes or is unlocked. Returns its tenant. */
  begin(row: Row, knownTenant?: number): number | undefined {
    const { tuples } = this.#state;
    const counter = tuples.rows.counter(row);
    if (this.#inProgress.has(counter)) return this.#inProgress.get(counter);
    const tenant = knownTenant ?? tenantOf(tuples.bytesWith(row, [0, this.rule.by]), this.rule);
    if (tenant === undefined) return undefined;
    this.#inProgress.set(counter, tenant);
    this.#count(tenant, 1);
    return tenant;
  }

  /**
   * Sorts tuples into the queues until `matching.bytes` has reached `end`. Beyond `tenantsMax`, new
   * tenants share a queue.
   */
  catchUp(end: number, tenantsMax: number): void {
    const { tuples } = this.#state;
    while (this.isBehind && matching.bytes < end) {
      matching.bytes += rowBytes;
      const counter = this.#unsorted.shift();
      const row = counter === undefined ? this.#unread : tuples.rowOfCounter(counter);
      if (row === noRow) continue;
      if (counter === undefined) this.#unread = tuples.rows.next(row);
      if (tuples.rows.isHeld(row)) this.begin(row);
      else if (tuples.rows.isReady(row)) this.#add(row, tenantsMax);
    }
  }

  /**
   * Removes and returns the oldest free tuple of the tenant whose turn it is, and calls `begin` for
   * it. `noRow` if there is none, or if `matching.bytes` has reached `end`.
   */
  next(isFree: RowFilter, end: number): Row {
    const { tuples } = this.#state;
    while (this.#queues.size > 0 && !this.#isTooCostly && matching.bytes < end) {
      matching.bytes += rowBytes;
      const isNewcomer = this.#isTurnOfNewcomer();
      const queue = (isNewcomer ? this.#newcomers : this.#leastLoaded()).next as TenantQueue;
      const row = tuples.rowOfCounter(this.#shift(queue));
      if (row === noRow || !tuples.rows.isReady(row) || !isFree(row)) continue;
      // A tuple that was replaced is listed again.
      const isSure = !this.#hasReplaced && queue.tenant !== others;
      const tenant = isSure ? queue.tenant : this.#tenantOfMatch(row);
      if (tenant === undefined || (tenant !== queue.tenant && queue.tenant !== others)) continue;
      this.#wasNewcomer = isNewcomer;
      this.begin(row, tenant);
      // `begin` has moved the queue of the tenant.
      if (queue.tenant === others && queue.tuples.size > 0) this.#place(queue);
      return row;
    }
    return noRow;
  }

  /** A tenant without load that has waited longer gets every other turn, so that none starves. */
  #isTurnOfNewcomer(): boolean {
    if (isEmpty(this.#newcomers)) return false;
    const idle = this.#byLoad.get(0);
    if (!this.#wasNewcomer || idle === undefined || isEmpty(idle)) return true;
    return this.#newcomers.next.serial < idle.next.serial;
  }

  #leastLoaded(): Turn {
    for (; ; this.#loadMin += 1) {
      matching.bytes += 1;
      const head = this.#byLoad.get(this.#loadMin);
      if (head !== undefined && !isEmpty(head)) return head;
    }
  }

  /** Undefined if the tuple has another tag, or does not match. */
  #tenantOfMatch(row: Row): number | undefined {
    const { tuples, limits } = this.#state;
    const missed = tuples.missedBy(this.template, row, 0, matching.bytes + limits.comparedBytesMax);
    if (missed === MATCHES) return tenantOf(tuples.bytesWith(row, [0, this.rule.by]), this.rule);
    // Only the usual search can pause between the alternatives of such a template.
    if (missed < this.template.alternatives.length) this.#isTooCostly = true;
    return undefined;
  }

  #add(row: Row, tenantsMax: number): void {
    const own = this.#tenantOfMatch(row);
    if (own === undefined) return;
    const tenant = this.#queues.size < tenantsMax || this.#queues.has(own) ? own : others;
    let queue = this.#queues.get(tenant);
    if (queue === undefined) {
      queue = new TenantQueue(tenant);
      this.#queues.set(tenant, queue);
      if (this.#loads.has(tenant)) this.#place(queue);
      else queue.moveTo(this.#newcomers);
    }
    const counter = this.#state.tuples.rows.counter(row);
    // Inserting an older tuple shifts the queue, so charge that to the comparison budget.
    if (counter < queue.newest) matching.bytes += queue.tuples.size >> 4;
    else queue.newest = counter;
    queue.tuples.add(counter);
    this.#listed += 1;
  }

  #shift(queue: TenantQueue): number {
    const counter = present(queue.tuples.first(always), 'a queue must not be empty');
    // `remove` can also drop duplicates of the counter, so compare the sizes.
    this.#listed -= queue.tuples.size;
    queue.tuples.remove(counter, always);
    this.#listed += queue.tuples.size;
    if (queue.tuples.size === 0) {
      queue.moveTo(undefined);
      this.#queues.delete(queue.tenant);
    }
    return counter;
  }

  #end(counter: number): void {
    const tenant = this.#inProgress.get(counter);
    if (tenant === undefined) return;
    this.#inProgress.delete(counter);
    this.#count(tenant, -1);
  }

  #count(tenant: number, by: 1 | -1): void {
    const load = (this.#loads.get(tenant) ?? 0) + by;
    if (load === 0) this.#loads.delete(tenant);
    else this.#loads.set(tenant, load);
    const queue = this.#queues.get(tenant);
    if (queue !== undefined) this.#place(queue);
  }

  /** Puts a queue into the list of those with the same load. */
  #place(queue: TenantQueue, as: 'first' | 'last' = 'last'): void {
    const load = this.#loads.get(queue.tenant) ?? 0;
    let head = this.#byLoad.get(load);
    if (head === undefined) {
      head = new Turn();
      this.#byLoad.set(load, head);
    }
    if (as === 'last') queue.moveTo(head);
    else if (head.next !== queue) queue.moveTo(head.next);
    this.#loadMin = Math.min(this.#loadMin, load);
  }
}

function isEmpty(head: Turn): boolean {
  return head.next === head;
}
