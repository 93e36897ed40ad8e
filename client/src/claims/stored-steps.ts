/**
 * The steps that earlier attempts have left in a job, and whether the present handler still fits them (semantics 5.34).
 * A step that the handler no longer comes to may have a new name, and would then have its effect twice.
 */
import { clearTimeout, setTimeout } from 'node:timers';
import { errorFor } from '../base/error.ts';
import type { StepChanges } from '../base/options.ts';
import type { Step, TupleMeta } from '../tuples/answers.ts';

/** How long a new step waits for parallel branches of the handler to reach their stored steps, in ms. Failures double it. */
const branchesMs = 1_000;

/** A step of an earlier attempt: see `Claim.steps`. */
export interface BegunStep {
  /** False if the step has begun, but its result was never stored. It may have had its effect. */
  readonly isDone: boolean;
  /** What it returned, or the list of tuples that a wait has taken. Undefined if there is nothing. */
  readonly result: unknown;
  /** The key that its function got. */
  readonly key: string;
}

/** See `Claim.idempotencyKey`. It is the same in a copy of the job. */
export function idempotencyKeyOf(job: TupleMeta | undefined): string {
  // The time changes when a job starts over, and ids are unique only within a cluster.
  return `${job?.originalId ?? job?.id}-${job?.writtenAt?.toMilliseconds()}`;
}

/** The idempotency key of a step. */
export function stepKeyOf(job: TupleMeta | undefined, name: string): string {
  return `${idempotencyKeyOf(job)}-${encodeURIComponent(name)}`;
}

/** All names are those that the job has stored, except the argument of `nameOf` and the keys of `list`. */
export class StoredSteps {
  readonly #meta: TupleMeta | undefined;
  readonly #changes: StepChanges;
  /** Undefined for a step without a result. */
  readonly #steps = new Map<string, Step | undefined>();
  /** The steps that this run must come to before a new one can begin. */
  readonly #unvisited = new Set<string>();
  #allVisited: PromiseWithResolvers<void> | undefined;

  constructor(meta: TupleMeta | undefined, changes: StepChanges = {}) {
    this.#meta = meta;
    this.#changes = changes;
    const { steps = [], begunSteps = [], ending } = meta?.job ?? {};
    for (const step of steps) this.#steps.set(step.name, step);
    for (const name of begunSteps) this.#steps.set(name, undefined);
    for (const [name, step] of this.#steps) {
      // `onDead` does not run the steps of the handler.
      const isOwn = ending === undefined || step?.undoes;
      // A step finishes after those inside it, so a handler that has not changed reaches the last one.
      const isSkipped = step?.inner && step !== steps.at(-1);
      if (isOwn && !isSkipped && !isListed(changes.removed, name)) this.#unvisited.add(name);
    }
  }

  /** The name that a step of the handler has in this job. */
  nameOf(name: string): string {
    const renamed = Object.entries(this.#changes.renamed ?? {});
    return renamed.find(([old, now]) => now === name && this.#steps.has(old))?.[0] ?? name;
  }

  /** The handler has come to a step. Returns it if it has a result. */
  visit(name: string): Step | undefined {
    if (this.#unvisited.delete(name) && this.#unvisited.size === 0) this.#allVisited?.resolve();
    return this.#steps.get(name);
  }

  /** Rejects with STEP_CHANGED if a step without a result must not run. */
  async admit(name: string): Promise<void> {
    if (this.#unvisited.size === 0 || this.#steps.has(name) || isListed(this.#changes.added, name))
      return;
    this.#allVisited ??= Promise.withResolvers();
    const timer = setTimeout(
      this.#allVisited.resolve,
      branchesMs * 2 ** Math.min(this.#meta?.failures ?? 0, 5),
    );
    await this.#allVisited.promise;
    clearTimeout(timer);
    const [skipped] = this.#unvisited;
    if (skipped === undefined) return;
    const [old, now] = [JSON.stringify(skipped), JSON.stringify(name)];
    const message = `step ${now} cannot begin, because the job has step ${old}, which this run has not reached; give the worker stepChanges with renamed: { ${old}: ${now} }, added: [${now}] or removed: [${old}]; removed also fits a step that only some runs reach`;
    throw errorFor('STEP_CHANGED', message);
  }

  /** See `Claim.steps`. A handler that looks at a step knows it. */
  list(): ReadonlyMap<string, BegunStep> {
    const { renamed = {} } = this.#changes;
    const entries = Array.from(this.#steps, ([name, step]): [string, BegunStep] => [
      Object.hasOwn(renamed, name) ? (renamed[name] as string) : name,
      {
        isDone: step !== undefined,
        result: step?.tuples ?? step?.result,
        key: stepKeyOf(this.#meta, name),
      },
    ]);
    return new WatchedMap(entries, (name) => this.visit(this.nameOf(name)));
  }
}

/** Reports each key that the program looks up. */
class WatchedMap<Value> extends Map<string, Value> {
  readonly #onLookup: (key: string) => void;

  constructor(entries: Iterable<[string, Value]>, onLookup: (key: string) => void) {
    super(entries);
    this.#onLookup = onLookup;
  }

  override get(key: string): Value | undefined {
    this.#onLookup(key);
    return super.get(key);
  }

  override has(key: string): boolean {
    this.#onLookup(key);
    return super.has(key);
  }
}

function isListed(names: readonly string[] | undefined, name: string): boolean {
  const fits = (each: string): boolean =>
    each.endsWith('*') ? name.startsWith(each.slice(0, -1)) : each === name;
  return names?.some(fits) === true;
}
