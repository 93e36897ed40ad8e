/** Generates programs, and runs one on a store. */
import { setTimeout as sleep } from 'node:timers/promises';
import { inspect } from 'node:util';
import { type FlowProducer, Job } from 'bullmq';
import { Prng } from 'tuplet/test/prng';
import { actions, type StepContext } from './actions.ts';
import { ObservedQueue, openFlows, type State } from './application.ts';
import { clock } from './clock.ts';
import { features, Inputs, queueNames } from './inputs.ts';
import type { Store } from './stores.ts';

/** A step draws its arguments from its own seed, so it stays valid when others are removed. */
export interface Step {
  readonly action: string;
  readonly seed: number;
  /** Whether the connections lose messages and then close during the step's first call. */
  readonly isCut: boolean;
}

export interface Program {
  readonly seed: number;
  readonly queues: number;
  readonly features: readonly string[];
  readonly steps: readonly Step[];
}

/** What a step has done and seen. */
export interface Outcome {
  readonly listing: readonly string[];
  /** JSON: the results of the calls, then the state of each queue. */
  readonly seen: unknown;
}

/** Long enough for a restart on a busy machine. */
const stepMsMax = 120_000;

/** `without` names actions and features to leave out, or `cutCall`. */
export function generate(seed: number, without: readonly string[]): Program {
  const random = new Prng(seed, 'program');
  const has = (name: string, times: number): boolean =>
    random.chance(times, 10) && !without.includes(name);
  // The rare ones are slow, or leave few jobs.
  const odds: Record<string, number> = { add: 10, take: 10, process: 10, obliterate: 3 };
  Object.assign(odds, { restart: 2, cut: 3, large: 2, limiter: 3, rateLimit: 3 });
  const bag = Object.entries(actions).flatMap(([name, [weight]]) =>
    has(name, odds[name] ?? 6) ? Array<string>(weight).fill(name) : [],
  );
  const cutsCalls = has('cutCall', 2);
  const steps: Step[] = [];
  while (steps.length < 120) {
    const isCut = random.chance(1, 40) && cutsCalls;
    const step = { action: random.pick(bag), seed: random.uint32(), isCut };
    steps.push(...(random.chance(1, 10) ? [step, step] : [step]));
  }
  const enabled = features.filter((name) => has(name, odds[name] ?? 6));
  return { seed, queues: random.pick([1, 1, 2, 3]), features: enabled, steps };
}

/** Yields the outcome of each step. A step that throws or hangs is the last one. */
export async function* run(program: Program, store: Store): AsyncGenerator<Outcome, void> {
  clock.reset();
  const backend = await store.reset();
  const inputs = new Inputs(program.seed, program.features);
  const names = queueNames.slice(0, program.queues);
  const all = names.map((name) => new ObservedQueue(name, backend, inputs));
  const flows = openFlows(backend);
  try {
    await limitTime(Promise.all([flows.waitUntilReady(), ...all.map((each) => each.ready())]));
    for (const [at, step] of program.steps.entries()) {
      const execution = new Execution(step, program, { store, all, flows });
      const isThorough = at % 20 === 19 || at === program.steps.length - 1;
      try {
        const seen = await limitTime(execution.perform(isThorough));
        yield { listing: execution.listing, seen };
      } catch (error) {
        yield { listing: execution.listing, seen: `the step failed: ${error}` };
        return;
      }
    }
  } finally {
    await limitTime(Promise.allSettled([flows, ...all].map((each) => each.close())));
  }
}

function limitTime<Value>(work: Promise<Value>): Promise<Value> {
  return new Promise((resolve, reject) => {
    const timer = setTimeout(reject, stepMsMax, new Error(`no answer in ${stepMsMax} ms`));
    work.then(resolve, reject).finally(() => clearTimeout(timer));
  });
}

type Parts = { store: Store; all: readonly ObservedQueue[]; flows: FlowProducer };

/** One step on one store. */
class Execution {
  readonly listing: string[] = [];
  readonly #calls: { name: string; result?: unknown; error?: unknown }[] = [];
  readonly #step: Step;
  readonly #context: StepContext;
  #target: string | undefined;

  constructor(step: Step, program: Program, parts: Parts) {
    const random = new Inputs(step.seed, program.features);
    const observed = random.pick(parts.all);
    this.#step = step;
    this.#context = {
      ...parts,
      random,
      observed,
      queue: random.pick(observed.queues),
      worker: random.pick(observed.workers),
      call: (target, name, ...args) => this.#call(target, name, args) as never,
      amend: (result) => Object.assign(this.#calls.at(-1) ?? {}, { result: toJson(result) }),
      note: (text) => this.listing.push(`// ${text}`),
      job: (...preferred) => this.#drawJob(preferred),
    };
  }

  async perform(isThorough: boolean): Promise<unknown> {
    await actions[this.#step.action]?.[1](this.#context);
    if (this.listing.length === 0 && !isThorough) return {};
    const queues = await Promise.all(
      this.#context.all.map(async (each) => [
        each.name,
        await each.observe(isThorough, this.#target),
      ]),
    );
    const calls = this.#calls.map(({ name, ...rest }, at) => [`${at}-${name}`, rest]);
    return toJson({ calls: Object.fromEntries(calls), queues: Object.fromEntries(queues) });
  }

  async #call(target: object, name: string, args: unknown[]): Promise<unknown> {
    const isCut = this.#step.isCut && this.#calls.length === 0;
    const shown = args.map((each) => show(each instanceof Error ? `${each}` : each)).join(', ');
    this.listing.push(`${this.#label(target)}.${name}(${shown})${isCut ? ' // cut' : ''}`);
    const cutting = isCut ? this.#cutSoon() : undefined;
    try {
      const result = await Reflect.apply(Reflect.get(target, name), target, args);
      this.#calls.push({ name, result: toJson(result) });
      return result;
    } catch (error) {
      const { message, code } = error as Error & { code?: unknown };
      this.#calls.push({ name, error: { message, code } });
      return undefined;
    } finally {
      await cutting;
    }
  }

  async #cutSoon(): Promise<void> {
    const { store } = this.#context;
    store.proxy.isRejecting = true;
    store.loseMessages();
    await sleep(30);
    store.proxy.cut();
    store.proxy.isRejecting = false;
  }

  async #drawJob(preferred: readonly State[]): Promise<Job | undefined> {
    const { random, observed, worker } = this.#context;
    const listed = [...observed.jobs];
    const fitting = listed.filter(
      ([, state]) => preferred.length === 0 || preferred.includes(state),
    );
    // The held objects include those of removed jobs.
    const candidates = random.chance(1, 6) ? [...listed, ...observed.held] : fitting;
    if (candidates.length === 0) return undefined;
    const [id] = random.pick<readonly [string, unknown]>(candidates);
    this.#target = id;
    const held = observed.held.get(id);
    const usesHeld = random.flag() && held !== undefined && !held['queue'].closing;
    if (usesHeld) return held;
    return await Job.fromId(worker as never, id);
  }

  #label(target: object): string {
    const { observed, queue, worker, flows } = this.#context;
    if (target instanceof Job) {
      const how = observed.held.get(target.id ?? '') === target ? 'held' : 'job';
      return `${observed.name}.${how}(${show(target.id)})`;
    }
    if (target === queue) return `${observed.name}.queue${observed.queues.indexOf(queue)}`;
    if (target !== worker && target !== worker.getBackend())
      return target === flows ? 'flows' : 'server';
    const { limiter, metrics, removeOnComplete, removeOnFail, maxStalledCount } = worker.opts;
    const options = toJson({ limiter, metrics, removeOnComplete, removeOnFail, maxStalledCount });
    return `${observed.name}.worker${observed.workers.indexOf(worker)}/*${show(options)}*/`;
  }
}

function toJson(value: unknown): unknown {
  return value === undefined ? undefined : JSON.parse(JSON.stringify(value));
}

/** One line, with long strings shortened. */
export function show(value: unknown): string {
  return inspect(value, { depth: 9, breakLength: Infinity, compact: true, maxStringLength: 120 });
}
