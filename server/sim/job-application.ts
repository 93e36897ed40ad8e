/**
 * The behaviour of workers: they write jobs, claim them, and end their claims in every way: in
 * time, late, twice, or not at all.
 */
import type { Prng } from '../test/prng.ts';
import type { ArgumentsJson, OutcomeJson, ResultJson } from './check/history.ts';
import type { MatcherJson, TemplateJson, TupleJson } from './check/values.ts';
import type { AnyAsked } from './client.ts';
import { type Application, isPinned, jobSpace, type Plan } from './workload.ts';

const space = jobSpace.name;
/** `task` is ordered by key, and `errand` has limits for each key. */
const jobTags = ['task', 'chore', 'errand'] as const;
/** Each tag has its own slot, so most results belong to other partitions than their job. */
const resultTags = ['sum', 'mail', 'page', 'bill', 'plan'] as const;
const keysCount = 3;
/** Longer than a claim without a session, or an extended one, can last. */
const timeoutMsMax = 2_500;

type Version = NonNullable<ArgumentsJson['version']>;
type Held = Version & { readonly hasLease: boolean };

/** The preferences of the workers of one run. */
export interface JobOptions {
  /** Without a session, every claim needs a timeout, and few other calls are made. */
  readonly hasSession: boolean;
  /** Whether it writes and completes jobs. Without a session, retries are not exact in every run. */
  readonly writes: boolean;
}

/** The application of one worker. */
export class JobApplication implements Application {
  readonly #name: string;
  readonly #random: Prng;
  readonly #options: JobOptions;
  /** This worker's claims, including some that it has ended or lost. */
  readonly #held: Held[] = [];
  readonly #dead: Version[] = [];
  #uniques = 0;

  constructor(name: string, random: Prng, options: JobOptions) {
    this.#name = name;
    this.#random = random;
    this.#options = options;
  }

  next(): Plan<AnyAsked> {
    const random = this.#random;
    const { hasSession, writes } = this.#options;
    const dead = this.#dead.pop();
    if (dead !== undefined) return this.#bury(dead);
    if (random.chance(2, 3)) {
      const held = this.#held.splice(random.below(this.#held.length + 1), 1)[0];
      if (held !== undefined) return this.#settle(held);
    }
    const at = random.below(100);
    if (writes && at < 38) return this.#write();
    if (at < 80) return this.#claim();
    if (at < 90 || !hasSession) return this.#take();
    if (at < 94) return this.#plan('count', this.#template());
    const asked = { ...this.#template(), states: ['dead'] as const, max: 3, min: 1, waitMs: 0 };
    return this.#plan('read-many', asked);
  }

  saw(_asked: ArgumentsJson, _outcome: OutcomeJson, { found = [] }: ResultJson): void {
    for (const { id, revision, state, leaseEndMs } of found) {
      if (state === 'claimed') this.#held.push({ id, revision, hasLease: leaseEndMs !== null });
      if (state === 'dead') this.#dead.push({ id, revision });
    }
  }

  #write(): Plan<AnyAsked> {
    const tuple = this.#tuple(this.#random.pick(jobTags));
    return this.#plan('write', { space, tuple, ...this.#times() });
  }

  #claim(): Plan<AnyAsked> {
    const random = this.#random;
    const isTimed = !this.#options.hasSession || random.chance(1, 3);
    const asked = {
      ...this.#template(),
      waitMs: this.#wait(),
      ...(isTimed ? { timeoutMs: random.between(50, timeoutMsMax) } : {}),
    };
    if (!random.chance(1, 6)) return this.#plan('claim', asked);
    return this.#plan('claim-many', { ...asked, max: random.between(1, 4), min: 1 });
  }

  /** Results are taken. Sometimes a job is taken too, which removes it. */
  #take(): Plan<AnyAsked> {
    const random = this.#random;
    const waitMs = this.#wait();
    if (random.chance(1, 5)) return this.#plan('take', { ...this.#template(), waitMs });
    const tag: MatcherJson = random.chance(1, 2)
      ? { in: resultTags }
      : { actual: random.pick(resultTags) };
    const template = [{ matchers: [tag], rest: true }];
    return this.#plan('take', { space, template, pinned: isPinned(template), waitMs });
  }

  #settle(held: Held): Plan<AnyAsked> {
    const random = this.#random;
    // Some claims are ended twice. The second call must change nothing.
    if (random.chance(1, 6)) this.#held.push(held);
    const version = { id: held.id, revision: held.revision };
    const asked = { space, version };
    if (random.chance(1, 30)) {
      this.#held.push(held);
      return this.#plan('delete', { space, tupleId: version.id });
    }
    // A job with steps outlasts its lease (semantics 5.22). The shop's payouts check that.
    if (random.chance(1, 5) && this.#options.writes && !held.hasLease) {
      this.#held.push(held);
      return this.#plan('step', { ...asked, step: String(this.#tuple('')[2]) });
    }
    const at = random.below(100);
    if (at < 60 && this.#options.writes) {
      const tuples = Array.from({ length: random.pick([0, 1, 1, 2, 4]) }, () =>
        this.#tuple(random.pick(random.chance(1, 5) ? jobTags : resultTags)),
      );
      return this.#plan('complete', { ...asked, tuples, ...this.#times() });
    }
    if (at < 75) return this.#plan('fail', { ...asked, ...this.#retry() });
    if (at < 87) return this.#plan('release', { ...asked, ...this.#retry() });
    this.#held.push(held);
    return this.#plan('extend', { ...asked, timeoutMs: random.between(50, timeoutMsMax) });
  }

  /** A dead tuple is revived or removed. */
  #bury(version: Version): Plan<AnyAsked> {
    if (this.#random.chance(2, 3)) {
      return this.#plan('release', { space, version, ...this.#retry() });
    }
    return this.#plan('delete', { space, tupleId: version.id });
  }

  #plan(operation: AnyAsked, asked: ArgumentsJson): Plan<AnyAsked> {
    const random = this.#random;
    const waits = asked.waitMs === null || (asked.waitMs ?? 0) > 0;
    const timeoutMs = random.chance(1, 12) ? random.between(5, 500) : 60_000;
    return { operation, asked, timeoutMs: waits ? Number.POSITIVE_INFINITY : timeoutMs };
  }

  #tuple(tag: string): TupleJson {
    const random = this.#random;
    this.#uniques += 1;
    return [tag, random.below(keysCount), `u:${this.#name}:${this.#uniques}`, random.below(100)];
  }

  #template(): { space: string; template: TemplateJson; pinned: boolean } {
    const random = this.#random;
    const key: MatcherJson = random.chance(1, 3)
      ? { any: true }
      : { actual: random.below(keysCount) };
    const template = [{ matchers: [{ actual: random.pick(jobTags) }, key], rest: true }];
    return { space, template, pinned: isPinned(template) };
  }

  #times(): { readonly delayMs?: number; readonly leaseMs?: number } {
    const random = this.#random;
    const delayMs = random.chance(1, 4) ? random.between(20, 3_000) : 0;
    const delay = delayMs === 0 ? {} : { delayMs };
    return random.chance(1, 8)
      ? { ...delay, leaseMs: delayMs + random.between(100, 4_000) }
      : delay;
  }

  #retry(): { readonly retryMs?: number } {
    const random = this.#random;
    return random.chance(1, 4) ? {} : { retryMs: random.pick([0, random.between(10, 1_500)]) };
  }

  #wait(): number | null {
    const random = this.#random;
    if (random.chance(1, 3)) return 0;
    return random.chance(1, 12) ? null : random.between(10, 2_500);
  }
}
