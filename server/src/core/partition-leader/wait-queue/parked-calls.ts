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

/** A call in a line. */
interface InLine {
  readonly age: number;
  readonly resume: () => void;
  /** Whether it watches its obstacle, or is about to resume. */
  isAwake: boolean;
}

const onlyTime = 'time';

export class ParkedCalls {
  /** The calls that can continue before the wait queue is served, and after it. The leader runs them. */
  readonly early: Fifo<() => void> = new Fifo();
  readonly late: Fifo<() => void> = new Fifo();
  readonly #byBlocker = new SetMap<Blocker, Parked>();
  readonly #timed = new Set<Parked>();
  /** Each is sorted by age. */
  readonly #lines = new Map<Blocker, InLine[]>();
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

  /**
   * Lets the calls that want the same tuple or key wait in a line, by age. Only the first one runs `watch`, which parks it
   * on its obstacle. The next one resumes after it. So the end of an obstacle wakes two calls, and not thousands.
   */
  joinLine(name: Blocker, age: number, resume: () => void, watch?: (go: () => void) => void): void {
    const line = this.#lines.get(name) ?? [];
    this.#lines.set(name, line);
    const [first] = line;
    // A call that has just resumed stays ahead of its equals. Otherwise they would wake each other forever.
    const isFirst = first === undefined || age < first.age || (age === first.age && !first.isAwake);
    const at = isFirst ? 0 : line.findLastIndex((each) => each.age <= age) + 1;
    const call = { age, resume, isAwake: at === 0 };
    line.splice(at, 0, call);
    if (!call.isAwake) this.#count += 1;
    else if (watch === undefined) this.early.push(() => this.#leaveLine(name, call));
    else watch(() => this.#leaveLine(name, call));
  }

  /** The age of the first call in a line. Infinity if there is none. */
  firstAgeIn(name: Blocker): number {
    return this.#lines.get(name)?.[0]?.age ?? Number.POSITIVE_INFINITY;
  }

  #leaveLine(name: Blocker, call: InLine): void {
    const line = this.#lines.get(name) ?? [];
    line.splice(line.indexOf(call), 1);
    if (line.length === 0) this.#lines.delete(name);
    call.resume();
    const [next] = this.#lines.get(name) ?? [];
    if (next === undefined || next.isAwake) return;
    next.isAwake = true;
    this.#count -= 1;
    this.early.push(() => this.#leaveLine(name, next));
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
