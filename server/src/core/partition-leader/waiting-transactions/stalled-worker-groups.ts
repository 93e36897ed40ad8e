/**
 * Notices when woken jobs do not arrive, because their workers are gone or busy (protocol Q5). One worker would claim
 * the jobs of a group in turn, so while the first is missing, waking the others cannot help.
 */
import type { Lane } from '../wait-queue/waiter-lane.ts';
import type { TransactionWaiter } from './transaction-waiter.ts';

/** A woken waiter has this long to arrive, in ms, and twice the time that its handler has needed before. */
const arrivalMs = 1_000;
/** Calls that need the reserved tuples wait meanwhile, and time out after 10 s. */
export const lapseMsMax = 8_000;
/**
 * How often a stalled group wakes more jobs, in ms. The number doubles each time, because the remaining workers may
 * match only later jobs.
 */
const probeEveryMs = 30_000;

export function lapseMsOf({ runMs }: TransactionWaiter): number {
  return Math.min(arrivalMs + 2 * runMs, lapseMsMax);
}

/** A group with woken waiters that have not arrived. */
interface Group {
  /** In the order in which they were woken. */
  readonly awaited: Set<TransactionWaiter>;
  /** When the first of them is late or, if the group is stalled, when more are woken. In monotonic ms. */
  dueMs: number;
  isStalled: boolean;
  /** How many more of its waiters can be woken while it is stalled, and how many the next time. */
  probes: number;
  nextProbes: number;
  /** The lanes that were passed over meanwhile. */
  readonly passed: Set<Lane>;
}

/** What the groups tell their owner. */
interface GroupEvents {
  /** These waiters must give up their reservations. */
  stalled(waiters: readonly TransactionWaiter[]): void;
  /** The queue no longer waits for this one. */
  absent(waiter: TransactionWaiter): void;
  recheck(lane: Lane): void;
}

export class WorkerGroups {
  readonly #events: GroupEvents;
  /** By `keyOf`. */
  readonly #groups = new Map<string | TransactionWaiter, Group>();
  #stalledCount = 0;

  constructor(events: GroupEvents) {
    this.#events = events;
  }

  get size(): number {
    return this.#groups.size;
  }

  /** Whether no woken waiter of its group is missing. */
  isIdle(waiter: TransactionWaiter): boolean {
    return !this.#groups.has(keyOf(waiter));
  }

  isStalled(waiter: TransactionWaiter): boolean {
    return this.#stalled(waiter) !== undefined;
  }

  /** Whether the queue must pass over the lane of a waiter for now. It is rechecked afterwards. */
  skips(waiter: TransactionWaiter): boolean {
    const group = this.#stalled(waiter);
    if (group === undefined || group.probes > 0) return false;
    if (waiter.lane !== undefined) group.passed.add(waiter.lane);
    return true;
  }

  /** Call it when a waiter was woken, or has got a reservation before it has arrived. */
  expect(waiter: TransactionWaiter, nowMs: number): void {
    const group = this.#groups.get(keyOf(waiter)) ?? {
      awaited: new Set(),
      dueMs: nowMs + lapseMsOf(waiter),
      isStalled: false,
      probes: 0,
      nextProbes: 2,
      passed: new Set(),
    };
    this.#groups.set(keyOf(waiter), group);
    if (group.isStalled && !group.awaited.has(waiter)) group.probes -= 1;
    group.awaited.add(waiter);
  }

  /** Call it when a waiter has arrived, or has left. */
  arrived(waiter: TransactionWaiter, nowMs: number): void {
    const group = this.#groups.size > 0 ? this.#groups.get(keyOf(waiter)) : undefined;
    if (!group?.awaited.has(waiter)) return;
    const wasStalled = group.isStalled;
    // A worker has passed over the jobs that were woken before it. They must not stall the group again.
    for (const earlier of wasStalled ? group.awaited : []) {
      if (earlier === waiter) break;
      group.awaited.delete(earlier);
      this.#events.absent(earlier);
    }
    const [first, second] = group.awaited;
    group.awaited.delete(waiter);
    if (first === waiter && second !== undefined) group.dueMs = nowMs + lapseMsOf(second);
    if (group.awaited.size === 0) this.#groups.delete(keyOf(waiter));
    if (!wasStalled) return;
    Object.assign(group, { isStalled: false, probes: 0, nextProbes: 2 });
    this.#stalledCount -= 1;
    this.#recheck(group);
  }

  tick(nowMs: number): void {
    const late: TransactionWaiter[] = [];
    for (const group of this.#groups.values()) {
      if (group.dueMs > nowMs) continue;
      group.dueMs = nowMs + probeEveryMs;
      if (group.isStalled) {
        group.probes = group.nextProbes;
        group.nextProbes *= 2;
        this.#recheck(group);
      } else {
        group.isStalled = true;
        this.#stalledCount += 1;
        for (const waiter of group.awaited) late.push(waiter);
      }
    }
    if (late.length > 0) this.#events.stalled(late);
  }

  #stalled(waiter: TransactionWaiter): Group | undefined {
    const group = this.#stalledCount > 0 ? this.#groups.get(keyOf(waiter)) : undefined;
    return group?.isStalled ? group : undefined;
  }

  #recheck({ passed }: Group): void {
    for (const lane of passed) this.#events.recheck(lane);
    passed.clear();
  }
}

/** Each call is a group of its own. */
function keyOf(waiter: TransactionWaiter): string | TransactionWaiter {
  return waiter.group === undefined ? waiter : `${waiter.space} ${waiter.group}`;
}
