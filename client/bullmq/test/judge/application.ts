/** The objects of BullMQ that a program uses on one store, and all that it can observe. */
import { setTimeout as sleep } from 'node:timers/promises';
import {
  type BackendFactory,
  FlowProducer,
  type Job,
  Queue,
  QueueEvents,
  QueueEventsProducer,
  Worker,
} from 'bullmq';
import { longMs, shortMs } from './clock.ts';
import type { Inputs } from './inputs.ts';

export const states = [
  'waiting',
  'prioritized',
  'delayed',
  'active',
  'waiting-children',
  'completed',
  'failed',
] as const;
export type State = (typeof states)[number];

/** The backend has the real address. */
const connection = {};

/** A queue with two instances of `Queue` and `Worker`, as two processes would have. */
export class ObservedQueue {
  readonly name: string;
  readonly queues: [Queue, Queue];
  readonly workers: [Worker, Worker];
  /** The state of each job at the last observation, in the order of the lists. */
  jobs: Map<string, State> = new Map();
  /** The objects that `add` and `getNextJob` have returned, by id. They can be outdated. */
  readonly held: Map<string, Job> = new Map();
  readonly #backend: BackendFactory;
  readonly #listener: QueueEvents;
  readonly #producer: QueueEventsProducer;
  readonly #events: { jobId?: string }[] = [];
  #markers = 0;

  constructor(name: string, backend: BackendFactory, inputs: Inputs) {
    this.name = name;
    this.#backend = backend;
    this.queues = [this.#openQueue(), this.#openQueue()];
    this.workers = [this.#openWorker(inputs), this.#openWorker(inputs)];
    this.#producer = quiet(new QueueEventsProducer(name, { connection }, backend as never));
    this.#listener = quiet(new QueueEvents(name, { connection }, backend as never));
    const emit = this.#listener.emit.bind(this.#listener) as (...all: unknown[]) => boolean;
    this.#listener.emit = (event: string, ...args: unknown[]) => {
      // An event with a job is emitted again as `event:id`. The last argument is the event's id.
      if (!/:|^(marker|error)$/.test(event)) this.#events.push({ event, ...Object(args.at(-2)) });
      return emit(event, ...args);
    };
  }

  async ready(): Promise<void> {
    await Promise.all([...this.queues, ...this.workers].map((each) => each.waitUntilReady()));
    // This waits for the options that the constructor stores.
    await Promise.all(this.queues.map((queue) => queue.getVersion()));
    await this.takeEvents();
  }

  /** Replaces one Queue and one Worker. The worker's jobs stay locked. */
  async reopen(at: 0 | 1, inputs: Inputs): Promise<void> {
    await Promise.all([this.queues[at].close(), this.workers[at].close()]);
    this.queues[at] = this.#openQueue();
    this.workers[at] = this.#openWorker(inputs);
    await Promise.all([this.queues[at].getVersion(), this.workers[at].waitUntilReady()]);
  }

  /** Returns the events since the last call. A marker event shows that all have arrived. */
  async takeEvents(): Promise<{ jobId?: string }[]> {
    this.#markers += 1;
    const eventName = `marker:${this.#markers}`;
    const arrived = new Promise((resolve) => this.#listener.once(eventName as 'added', resolve));
    // A listener that has just started misses a marker, and `obliterate` can hide one.
    for (let waitMs = 20; ; waitMs *= 2) {
      await this.#producer.publishEvent({ eventName }, 10_000);
      if (await Promise.race([arrived, sleep(waitMs, false, { ref: false })])) break;
    }
    return this.#events.splice(0);
  }

  /** Reads all lists, and the jobs that have moved or have an event. `isThorough`: all jobs. */
  async observe(isThorough: boolean, target: string | undefined): Promise<unknown> {
    const [queue] = this.queues;
    const [events, counts, ...lists] = await Promise.all([
      this.takeEvents(),
      queue.getJobCounts(),
      ...states.map((state) => queue.getRanges([state], 0, -1, true)),
    ]);
    const order = states.map((state, at) => [state, lists[at] ?? []] as const);
    const before = this.jobs;
    this.jobs = new Map(order.flatMap(([state, ids]) => ids.map((id) => [id, state])));
    const named = [target, ...events.map(({ jobId }) => jobId)];
    const ids = [...new Set([...before.keys(), ...this.jobs.keys(), ...this.held.keys()])].filter(
      (id) => isThorough || named.includes(id) || before.get(id) !== this.jobs.get(id),
    );
    const jobs = await Promise.all(ids.map(async (id) => [`#${id}`, await this.#inspect(id)]));
    return { order: Object.fromEntries(order), counts, jobs: Object.fromEntries(jobs), events };
  }

  async close(): Promise<void> {
    const all = [...this.queues, ...this.workers, this.#listener, this.#producer];
    await Promise.allSettled(all.map((each) => each.close()));
  }

  async #inspect(id: string): Promise<unknown> {
    const [, queue] = this.queues;
    const [state, logs, job] = await Promise.all([
      queue.getJobState(id),
      queue.getJobLogs(id),
      queue.getJob(id),
    ]);
    const children = await job?.getDependencies();
    // Redis keeps them in a set, which has no order.
    children?.unprocessed?.sort();
    return { state, logs, children, job };
  }

  #openQueue(): Queue {
    return quiet(new Queue(this.name, { connection }, this.#backend as never));
  }

  #openWorker(inputs: Inputs): Worker {
    const timing = { autorun: false, lockDuration: longMs, stalledInterval: shortMs };
    const options = { ...inputs.workerOptions(), ...timing, connection };
    return quiet(new Worker(this.name, null, options, this.#backend as never));
  }
}

export function openFlows(backend: BackendFactory): FlowProducer {
  return quiet(new FlowProducer({ connection }, backend as never));
}

/** Ignores `error` events: each client reports a lost connection in its own way. */
function quiet<Emitter extends { on(event: 'error', listener: () => void): unknown }>(
  emitter: Emitter,
): Emitter {
  emitter.on('error', () => undefined);
  return emitter;
}
