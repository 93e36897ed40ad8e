/**
 * Virtual time: a queue of events in whole microseconds. The seed chooses the order of events of
 * one instant. Between two events all promises that are ready run to their end, so a run depends
 * only on its seed.
 */
import { assert, present } from '../src/base/assert.ts';
import type { Cancel, Clock } from '../src/base/environment.ts';
import { Prng } from '../test/prng.ts';

interface ScheduledEvent {
  atUs: number;
  /** Drawn from the seed: the order within one instant. */
  tie: number;
  /** Order of scheduling, for equal ties. */
  number: number;
  readonly owner: SimProcess | undefined;
  run: (() => void) | undefined;
  /** Whether its process was paused at its time. */
  isDeferred: boolean;
}

/** Number of events in one turn of the real event loop. */
const eventsPerTurn = 256;

function before(left: ScheduledEvent, right: ScheduledEvent): boolean {
  if (left.atUs !== right.atUs) return left.atUs < right.atUs;
  if (left.tie !== right.tie) return left.tie < right.tie;
  return left.number < right.number;
}

/** The virtual clock and its queue of events. */
export class Scheduler {
  readonly #ties: Prng;
  // Invariant: a binary heap under `before`.
  readonly #heap: ScheduledEvent[] = [];
  #nowUs = 0;
  #scheduled = 0;
  #run = 0;
  /** Called after each event and everything that it made ready. */
  afterEvent: (() => void) | undefined;

  constructor(seed: number) {
    this.#ties = new Prng(seed, 'ties');
  }

  /** Microseconds since the run began. */
  get nowUs(): number {
    return this.#nowUs;
  }

  /** Milliseconds since the run began. */
  get nowMs(): number {
    return this.#nowUs / 1000;
  }

  /** Number of events that have run. */
  get eventsRun(): number {
    return this.#run;
  }

  /**
   * Runs `run` once, `delayUs` (0 or more) from now. `owner`: delayed while this process is paused,
   * dropped once it is dead.
   */
  after(delayUs: number, run: () => void, owner?: SimProcess): Cancel {
    assert(delayUs >= 0, 'an event is not in the past');
    const event: ScheduledEvent = {
      atUs: this.#nowUs + Math.ceil(delayUs),
      tie: this.#ties.uint32(),
      number: this.#scheduled++,
      owner,
      run,
      isDeferred: false,
    };
    this.#push(event);
    return () => {
      event.run = undefined;
    };
  }

  /** Runs events until `done()` holds, until `untilUs`, or until none is left; returns which. */
  run(untilUs: number, done: () => boolean = () => false): Promise<'done' | 'time' | 'idle'> {
    return new Promise((resolve, reject) => {
      let hasBegun = false;
      let isOver = false;
      const step = (): void => {
        if (isOver) return;
        try {
          if (hasBegun) this.afterEvent?.();
          const next = this.#next(untilUs, done);
          isOver = typeof next === 'string';
          if (typeof next === 'string') resolve(next);
          else this.#begin(next)();
          hasBegun = true;
        } catch (error) {
          isOver = true;
          reject(error);
        }
      };
      // Node.js runs all pending promise callbacks after each `setImmediate` callback. One turn of
      // its event loop for each event would take a third of a run's time.
      const turn = (): void => {
        for (let at = 0; at < eventsPerTurn; at += 1) setImmediate(step);
        setImmediate(() => {
          if (!isOver) turn();
        });
      };
      turn();
    });
  }

  /** Like `run`, for worlds without promises: does not wait for any between two events. */
  runNow(untilUs: number, done: () => boolean = () => false): 'done' | 'time' | 'idle' {
    for (;;) {
      const next = this.#next(untilUs, done);
      if (typeof next === 'string') return next;
      this.#begin(next)();
      this.afterEvent?.();
    }
  }

  /** The event to run now, or the reason why there is none. */
  #next(untilUs: number, done: () => boolean): ScheduledEvent | 'done' | 'time' | 'idle' {
    for (;;) {
      if (done()) return 'done';
      const next = this.#heap[0];
      if (next === undefined) return 'idle';
      if (next.atUs > untilUs) {
        this.#nowUs = untilUs;
        return 'time';
      }
      this.#pop();
      if (!this.#deferred(next) && next.run !== undefined) return next;
    }
  }

  #begin(event: ScheduledEvent): () => void {
    this.#nowUs = event.atUs;
    this.#run++;
    const run = present(event.run, 'a due event was not cancelled');
    event.run = undefined;
    return run;
  }

  /**
   * Whether the event's process cannot run it now. The event is then dropped, or queued for the end
   * of the pause.
   */
  #deferred(event: ScheduledEvent): boolean {
    const owner = event.owner;
    if (owner === undefined) return false;
    if (!owner.alive) return true;
    if (owner.pausedUntilUs <= event.atUs) return false;
    // Delayed events pass here in order and keep it when the process continues. If the pause was
    // extended meanwhile, they pass again, behind newer ones.
    event.atUs = owner.pausedUntilUs;
    if (!event.isDeferred) {
      event.isDeferred = true;
      event.tie = 0;
      event.number = this.#scheduled++;
    }
    this.#push(event);
    return true;
  }

  #push(event: ScheduledEvent): void {
    const heap = this.#heap;
    let at = heap.length;
    heap.push(event);
    while (at > 0) {
      const parent = (at - 1) >> 1;
      const above = present(heap[parent], 'the heap has no gaps');
      if (!before(event, above)) break;
      heap[at] = above;
      at = parent;
    }
    heap[at] = event;
  }

  #pop(): void {
    const heap = this.#heap;
    const last = heap.pop();
    if (last === undefined || heap.length === 0) return;
    let at = 0;
    for (;;) {
      let child = 2 * at + 1;
      let below = heap[child];
      if (below === undefined) break;
      const right = heap[child + 1];
      if (right !== undefined && before(right, below)) {
        child++;
        below = right;
      }
      if (!before(below, last)) break;
      heap[at] = below;
      at = child;
    }
    heap[at] = last;
  }
}

/** The clocks of one process. */
export interface ClockSkew {
  /** Error of the monotonic clock's speed, in parts per million. */
  readonly driftPpm: number;
  /** The wall clock at the start of the run, in ms since 1970; may be changed. */
  wallOriginMs: number;
}

/** One simulated process: its events wait while it is paused and are dropped when it ends. */
export class SimProcess {
  readonly name: string;
  readonly scheduler: Scheduler;
  readonly skew: ClockSkew;
  #alive = true;
  #pausedUntilUs = 0;

  constructor(scheduler: Scheduler, name: string, skew: ClockSkew) {
    this.scheduler = scheduler;
    this.name = name;
    this.skew = skew;
  }

  /** False once it was killed. */
  get alive(): boolean {
    return this.#alive;
  }

  /** The end of the present pause. */
  get pausedUntilUs(): number {
    return this.#pausedUntilUs;
  }

  /** SIGKILL: nothing of it runs any more. */
  kill(): void {
    this.#alive = false;
  }

  /** SIGSTOP, and SIGCONT after `forMs`. Its clocks continue. */
  pause(forMs: number): void {
    this.#pausedUntilUs = Math.max(
      this.#pausedUntilUs,
      this.scheduler.nowUs + Math.ceil(forMs * 1000),
    );
  }

  /** Schedules an event in this process. */
  after(delayUs: number, run: () => void): Cancel {
    return this.scheduler.after(delayUs, run, this);
  }

  /** The `Clock` of this process. */
  get clock(): Clock {
    const rate = 1 + this.skew.driftPpm / 1_000_000;
    return {
      monotonicMs: () => this.scheduler.nowMs * rate,
      wallMs: () => Math.floor(this.skew.wallOriginMs + this.scheduler.nowMs * rate),
      after: (delayMs, run) => this.after(Math.max(0, delayMs * 1000) / rate, run),
      soon: (run) => {
        // The end of a turn: after the events already queued for this instant.
        this.after(1, run);
      },
    };
  }
}
