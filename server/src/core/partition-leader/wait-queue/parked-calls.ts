/** The one way for a call to pause at a leader: it parks on whatever is in its way, as a thread does on a futex. */
import { Fifo } from '@tuplet/proto';
import type { TupleId } from '../../../base/ids.ts';
import { SetMap } from '../../../base/set-map.ts';

/** What a call waits for: a tuple, an intent, a reservation, or an event with a name. */
export type Blocker = TupleId | object | string;

export interface Parking {
  /** It resumes in the first tick after this monotonic time, even if its blocker is still there. */
  readonly untilMs?: number | undefined;
  /**
   * Set to resume before the wait queue is served, the lowest age first. Changes need that, or takes could keep a tuple
   * from them forever.
   */
  readonly age?: number | undefined;
}

interface Parked extends Parking {
  readonly blocker: Blocker;
  readonly resume: () => void;
}

const onlyTime = 'time';

export class ParkedCalls {
  /** The calls that can continue before the wait queue is served, and after it. The leader runs them. */
  readonly early: Fifo<() => void> = new Fifo();
  readonly late: Fifo<() => void> = new Fifo();
  readonly #byBlocker = new SetMap<Blocker, Parked>();
  readonly #timed = new Set<Parked>();
  #count = 0;

  /** Number of calls that cannot continue yet. */
  get count(): number {
    return this.#count;
  }

  get hasResumed(): boolean {
    return this.early.size + this.late.size > 0;
  }

  get needsTicks(): boolean {
    return this.#timed.size > 0;
  }

  /** Whether a call waits for this. */
  has(blocker: Blocker): boolean {
    return this.#count > 0 && this.#byBlocker.get(blocker).size > 0;
  }

  /** Calls `resume` once, after `unpark`. The call must then check its reason to wait again. */
  park(blocker: Blocker, resume: () => void, { untilMs, age }: Parking = {}): void {
    const parked = { blocker, resume, untilMs, age };
    this.#byBlocker.add(blocker, parked);
    if (untilMs !== undefined) this.#timed.add(parked);
    this.#count += 1;
  }

  /** Parks a call that only waits for a time. */
  parkUntil(untilMs: number, resume: () => void): void {
    this.park(onlyTime, resume, { untilMs });
  }

  /** Lets a call continue when those before it have, and the log has room. */
  defer(resume: () => void): void {
    this.late.push(resume);
  }

  unpark(blocker: Blocker): void {
    if (!this.has(blocker)) return;
    const all = [...this.#byBlocker.take(blocker)];
    // Calls without an age come last. Subtraction would make NaN of two infinite ones.
    const ageOf = ({ age = Number.MAX_VALUE }: Parked): number => Math.min(age, Number.MAX_VALUE);
    for (const parked of all.sort((one, other) => ageOf(one) - ageOf(other))) this.#resume(parked);
  }

  tick(nowMs: number): void {
    for (const parked of this.#timed) {
      if ((parked.untilMs ?? nowMs) > nowMs) continue;
      this.#byBlocker.delete(parked.blocker, parked);
      this.#resume(parked);
    }
  }

  #resume(parked: Parked): void {
    this.#timed.delete(parked);
    this.#count -= 1;
    (parked.age === undefined ? this.late : this.early).push(parked.resume);
  }
}
