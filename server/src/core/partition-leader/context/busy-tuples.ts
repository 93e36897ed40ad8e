import { Fifo } from '@tuplet/proto';
import type { TupleId } from '../../../base/ids.ts';
import type { Row } from '../../partition/store/rows.ts';
import type { RowObserver } from '../../partition/store/tuple-store.ts';
import type { LeaderContext } from './leader-context.ts';

/** How long a change waits for a tuple that another call has, in ms (semantics 3.16, 3.17, 5.29). */
export const busyMsMax = 5_000;

interface Waiting {
  readonly endMs: number;
  readonly resume: () => void;
}

/** Lets changes wait until the claim or the hand-over of a tuple has ended. */
export class BusyTuples implements RowObserver {
  /** The changes that can continue. They come before takes, or busy workers would keep the tuple from them. */
  readonly woken: Fifo<() => void> = new Fifo();
  readonly #context: LeaderContext;
  readonly #waiting = new Map<TupleId, Waiting[]>();

  constructor(context: LeaderContext) {
    this.#context = context;
  }

  /** Number of tuples that changes wait for. */
  get count(): number {
    return this.#waiting.size;
  }

  has(tuple: TupleId): boolean {
    return this.#waiting.has(tuple);
  }

  /** Calls `resume` once, when the tuple has changed, or at the latest soon after the monotonic `endMs`. */
  wait(tuple: TupleId, waiting: Waiting): void {
    const others = this.#waiting.get(tuple);
    if (others === undefined) this.#waiting.set(tuple, [waiting]);
    else others.push(waiting);
    this.#context.state.tuples.observers.add(this);
    // The tuple's receipt can be one of the entries that wait.
    this.#context.proposeWaiting();
  }

  changed(row: Row): void {
    this.#wake(this.#context.state.tuples.idOf(row));
  }

  removed(row: Row): void {
    this.changed(row);
  }

  tick(): void {
    const { nowMs, state } = this.#context;
    for (const [tuple, all] of this.#waiting)
      if (all.some(({ endMs }) => endMs <= nowMs)) this.#wake(tuple);
    if (this.#waiting.size === 0) state.tuples.observers.delete(this);
  }

  #wake(tuple: TupleId): void {
    for (const { resume } of this.#waiting.get(tuple) ?? []) this.woken.push(resume);
    this.#waiting.delete(tuple);
  }
}
