import type { Cancel, Clock } from './environment.ts';

/** How much earlier a task can run, as a share of its interval, so that it shares a timer with others. */
const earlyShare = 0.2;

/**
 * Calls `run` about every `ms`, the first time within `ms`. Returns a function that ends this. Tasks
 * of a clock that are due at about the same time run together, because each wake-up of an idle
 * process costs more than the task.
 */
export function every(clock: TaskClock, ms: number, run: () => void): Cancel {
  let tasks = tasksOf.get(clock);
  if (tasks === undefined) {
    tasks = new Tasks(clock);
    tasksOf.set(clock, tasks);
  }
  return tasks.add(ms, run);
}

type TaskClock = Pick<Clock, 'after' | 'monotonicMs'>;

interface Task {
  readonly ms: number;
  readonly run: () => void;
  dueMs: number;
}

const tasksOf = new WeakMap<TaskClock, Tasks>();

/** The periodic tasks of a clock. */
class Tasks {
  readonly #clock: TaskClock;
  readonly #all = new Set<Task>();
  #cancel: Cancel | undefined;

  constructor(clock: TaskClock) {
    this.#clock = clock;
  }

  add(ms: number, run: () => void): Cancel {
    const nowMs = this.#clock.monotonicMs();
    // Otherwise two tasks with the same interval would never meet.
    const alike = [...this.#all].find((other) => other.ms === ms);
    const task = { ms, run, dueMs: alike?.dueMs ?? nowMs + ms };
    this.#all.add(task);
    this.#arm(nowMs);
    return () => {
      this.#all.delete(task);
      if (this.#all.size === 0) this.#cancel?.();
    };
  }

  #arm(nowMs: number): void {
    this.#cancel?.();
    const dueMs = Math.min(...[...this.#all].map((task) => task.dueMs));
    const delayMs = Math.max(0, Math.round(dueMs - nowMs));
    this.#cancel = this.#clock.after(delayMs, () => this.#run());
  }

  #run(): void {
    const nowMs = this.#clock.monotonicMs();
    const due = [...this.#all].filter(({ dueMs, ms }) => dueMs - nowMs <= earlyShare * ms);
    for (const task of due) task.dueMs = nowMs + task.ms;
    this.#arm(nowMs);
    for (const task of due) if (this.#all.has(task)) task.run();
  }
}
