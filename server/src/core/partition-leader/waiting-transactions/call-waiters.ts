/** Lets transactions without a job wait in a call (protocol Q). It is answered with a conflict when they should run again. */
import { type CallId, callKey, type RouterId, type SpaceId } from '../../../base/ids.ts';
import { agesPerMs } from '../../../base/limits.ts';
import type { Answer, Validate } from '../../../schema/gen/coordination.ts';
import { describeRejection, rejected } from '../../../schema/rejections.ts';
import { rejectionOfMemory } from '../context/admission.ts';
import type { LeaderContext } from '../context/leader-context.ts';
import { chargeOf } from '../context/message-bytes.ts';
import { headStartMs } from './reruns.ts';
import { lapseMsMax, lapseMsOf } from './stalled-worker-groups.ts';
import { ownerOf, type TransactionWaiter, type Waker } from './transaction-waiter.ts';
import type { WaitingTransactions } from './waiting-transactions.ts';

/** A woken transaction keeps its place for this long, in ms. Its reads are valid no longer either. */
const rerunMsMax = 30_000;

export const runAgain: Answer = { kind: 'rejected', ...describeRejection(rejected('conflict')) };

/** The event that a woken `retry` has committed or waits again. It has no place, so its age identifies it. */
export function retryOf(space: SpaceId, age: number): string {
  return `retry ${age} in space ${space}`;
}

interface Caller {
  readonly from: RouterId;
  readonly call: CallId;
}

export class CallWaiters implements Waker {
  readonly #context: LeaderContext;
  readonly #waiters: WaitingTransactions;
  /** The calls without an answer, by router and call. */
  readonly #byCall = new Map<string, TransactionWaiter>();
  readonly #callers = new Map<TransactionWaiter, Caller>();
  readonly #ages = new Map<TransactionWaiter, number>();
  /** The woken waiters with a place, by the `retryOf` their transaction. */
  readonly #woken = new Map<string, TransactionWaiter>();

  constructor(context: LeaderContext, waiters: WaitingTransactions) {
    this.#context = context;
    this.#waiters = waiters;
  }

  enter(from: RouterId, message: Validate): void {
    const { call, space, age, place, reads, spansPartitions = false, isProcedure } = message;
    const { charges } = this.#context;
    // Reads without room are polled instead.
    const noRoom = place && rejectionOfMemory(this.#context, space, 'waits');
    if (noRoom !== undefined) {
      this.#context.answer(from, call, noRoom);
      return;
    }
    // A transaction that waits with `retry` no longer needs what it has waited for before.
    const earlier = place === undefined ? this.#woken.get(retryOf(space, age)) : undefined;
    if (earlier !== undefined) this.#waiters.passOver(earlier);
    const serial = this.#context.nextSerial();
    const waiter = this.#waiters.create({
      space,
      // Fractions never collide with the owners of places.
      owner: place === undefined ? serial + 0.5 : ownerOf({ ...place, isJob: false }),
      job: undefined,
      priority: 0,
      sinceMs: place?.sinceMs ?? Math.floor(age / agesPerMs),
      serial: place === undefined ? age % agesPerMs : serial,
      need: place?.need,
      spansPartitions,
      group: undefined,
      runMs: 0,
      waker: this,
    });
    this.#byCall.set(callKey(from, call), waiter);
    this.#callers.set(waiter, { from, call });
    this.#ages.set(waiter, age);
    if (place !== undefined) charges.set(waiter, chargeOf(message, 'waits'));
    const onlyReads = isProcedure && place === undefined;
    this.#waiters.enter(waiter, { kept: place?.kept, fairKey: undefined, reads, onlyReads });
  }

  /** Whether a call still waits, and none of its reads has changed. */
  isUnchanged(from: RouterId, call: CallId): boolean | undefined {
    const waiter = this.#byCall.get(callKey(from, call));
    return waiter && !waiter.isStale;
  }

  /** `runsAgain`: another partition has woken its transaction, or its time is over. */
  cancel(from: RouterId, call: CallId, runsAgain = false): void {
    const waiter = this.#byCall.get(callKey(from, call));
    if (waiter === undefined) return;
    this.#forgetCaller(waiter);
    if (runsAgain) this.#waiters.wake(waiter);
    else this.#waiters.leave(waiter);
  }

  dropRouter(router: RouterId): void {
    for (const { from, call } of this.#callers.values())
      if (from === router) this.cancel(from, call);
  }

  ring(waiter: TransactionWaiter): void {
    const { parked, nowMs } = this.#context;
    const retry = retryOf(waiter.space, this.#ages.get(waiter) ?? 0);
    const leave = (): void => this.#waiters.leave(waiter);
    this.#answer(waiter);
    if (waiter.need !== undefined) this.#awaitRerun(waiter, retry);
    else parked.park(retry, leave, { untilMs: nowMs + headStartMs });
  }

  /** Q2: skips a woken call that is late, because its client may be gone. `stop` fires all these timers early. */
  #awaitRerun(waiter: TransactionWaiter, retry: string): void {
    const { parked, nowMs } = this.#context;
    const after = (ms: number, run: () => void): void =>
      parked.park(waiter, run, { untilMs: nowMs + ms });
    after(lapseMsOf(waiter), () => {
      if (!waiter.hasArrived) this.#waiters.passOver(waiter);
    });
    // A call that arrives but never commits must not block the queue either.
    for (let ms = lapseMsMax; ms < rerunMsMax; ms += lapseMsMax)
      after(ms, () => this.#waiters.passOver(waiter));
    this.#woken.set(retry, waiter);
    after(rerunMsMax, () => {
      if (this.#woken.get(retry) === waiter) this.#woken.delete(retry);
      this.#waiters.leave(waiter);
    });
  }

  stop(waiter: TransactionWaiter): void {
    // Its call is still open only if a resent call has replaced this waiter.
    this.#answer(waiter);
    this.#ages.delete(waiter);
    this.#context.charges.release(waiter);
    this.#context.parked.unpark(waiter);
  }

  #answer(waiter: TransactionWaiter): void {
    const caller = this.#forgetCaller(waiter);
    if (caller !== undefined) this.#context.answer(caller.from, caller.call, runAgain);
  }

  #forgetCaller(waiter: TransactionWaiter): Caller | undefined {
    const caller = this.#callers.get(waiter);
    this.#callers.delete(waiter);
    if (caller !== undefined) this.#byCall.delete(callKey(caller.from, caller.call));
    return caller;
  }
}
