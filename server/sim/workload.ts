/**
 * The work of the applications: a mixture of all operations on few tags and keys, so that they
 * conflict. Each client draws from its own random stream.
 */

import { fieldPaths } from '@tuplet/proto';
import { plainDefinition } from '../src/core/partition/grid/definition.ts';
import type { Definition } from '../src/schema/gen/log.ts';
import type { SpaceSettings } from '../src/schema/gen/map.ts';
import type { Prng } from '../test/prng.ts';
import type {
  ArgumentsJson,
  FoundJson,
  OutcomeJson,
  ResultJson,
  SpaceJson,
} from './check/history.ts';
import type { MatcherJson, PatternJson, TemplateJson, TupleJson } from './check/values.ts';
import type { AnyAsked, Asked } from './client.ts';

/** A space of the run. */
export interface SimSpace extends SpaceJson {
  readonly like?: string;
  /** Its quota. */
  readonly tuplesMax?: number;
}

/** The spaces of all clients except the workers. */
export const simSpaces: readonly SimSpace[] = [
  { name: 'plain' },
  { name: 'model' },
  { name: 'twin', like: 'model' },
];

const ordered = { tag: 'task', fields: [1] };
const keyLimit = { tag: 'errand', fields: [1], atOnce: 2, max: 3, perMs: 700 };

/** The space of the workers. */
export const jobSpace: SimSpace = { name: 'jobs', failuresMax: 3, ordered, keyLimit };

/** The space of transactions. */
export const bankSpace: SimSpace = { name: 'bank', failuresMax: 0, tuplesMax: 150 };

/** With several tags, most transfers span two partitions. */
export const accountTags: readonly string[] = ['account a', 'account b', 'account c', 'account d'];

/** The spaces of every run. */
export const allSpaces: readonly SimSpace[] = [...simSpaces, jobSpace, bankSpace];

/** The settings with which a space is created. */
export function spaceSettingsOf(space: SimSpace, keepsDone = false): SpaceSettings {
  const { like, failuresMax, tuplesMax = 0 } = space;
  const history = keepsDone && { keepDoneMs: 30 * 86_400_000 };
  const quotas = { tuplesMax, bytesMax: 0, writeRateMax: 0, ...history };
  const hasQuotas = keepsDone || tuplesMax > 0;
  return { like, tupleBytesMax: 65_536, failuresMax, quotas: hasQuotas ? quotas : undefined };
}

/** The definitions of `jobSpace`. */
export function jobDefinitions(): readonly Definition[] {
  const key = fieldPaths.slice(1, 2);
  const { tag, atOnce, max, perMs } = keyLimit;
  return [
    { ...plainDefinition([ordered.tag], 1), key, isOrdered: true },
    { ...plainDefinition([tag], 1), key, perKey: { atOnce, max, perMs } },
  ];
}

const tags = ['job', 'lock', 'res'] as const;
const keysCount = 4;

/** An operation to start. */
export interface Plan<Name extends AnyAsked = Asked> {
  readonly operation: Name;
  readonly asked: ArgumentsJson;
  readonly timeoutMs: number;
}

/** The mixture of one run. */
export interface WorkloadOptions {
  /** Number of spaces in use: fewer cause more conflicts. */
  readonly spaceCount: number;
  /** Percentage of takes and reads that wait, and of those that wait without a limit. */
  readonly waitPercent: number;
  readonly foreverPercent: number;
  /** Percentage of templates that are not pinned. */
  readonly unpinnedPercent: number;
  /** Percentage of unpinned templates that name exactly two places. */
  readonly pairPercent: number;
  /** Percentage of writes with a lease. */
  readonly leasePercent: number;
  /** Bytes of padding in some tuples: fills the log, the event log and the disk. */
  readonly paddingBytes: number;
  /** Relative frequency of each operation. */
  readonly weights: Weights;
}

/** Chooses an application's next operation. */
export interface Application {
  next(): Plan<AnyAsked>;
  /** Remembers the tuples of an answer. */
  saw(asked: ArgumentsJson, outcome: OutcomeJson, result: ResultJson): void;
}

/** The weight of each operation. */
export type Weights = Readonly<Record<Asked, number>>;

/** A mixture of all operations. */
export const usualWeights: Weights = {
  write: 32,
  'write-many': 4,
  read: 8,
  take: 26,
  'read-many': 3,
  'take-many': 5,
  increment: 7,
  count: 5,
  renew: 3,
  delete: 3,
};

const any: MatcherJson = { any: true };

/** The application of one client. */
export class Workload implements Application {
  readonly #name: string;
  readonly #random: Prng;
  readonly #options: WorkloadOptions;
  readonly #weights: readonly [Asked, number][];
  readonly #weightSum: number;
  /** Recently seen tuples, which the application renews and deletes. */
  readonly #seen: { readonly space: string; readonly found: FoundJson }[] = [];
  /** Recently seen counters, which it increments. */
  readonly #counters: { readonly space: string; readonly found: FoundJson }[] = [];
  #uniques = 0;

  constructor(name: string, random: Prng, options: WorkloadOptions) {
    this.#name = name;
    this.#random = random;
    this.#options = options;
    this.#weights = Object.entries(options.weights) as [Asked, number][];
    this.#weightSum = this.#weights.reduce((sum, [, weight]) => sum + weight, 0);
  }

  /** The next operation. */
  next(): Plan {
    let at = this.#random.below(this.#weightSum);
    for (const [asked, weight] of this.#weights) {
      at -= weight;
      if (at < 0) return plans[asked](this);
    }
    return this.write();
  }

  saw(asked: ArgumentsJson, outcome: OutcomeJson, result: ResultJson): void {
    if (outcome !== 'ok') return;
    const space = asked.space ?? '';
    const found = result.found?.[0];
    if (found !== undefined) this.#remember(space, found);
    const { written } = result;
    if (written !== undefined && asked.tuple !== undefined) {
      this.#remember(space, { ...written, deliveries: 0, state: 'ready', tuple: asked.tuple });
    }
  }

  #remember(space: string, found: FoundJson): void {
    if (found.tuple[0] === 'count' && this.#counters.push({ space, found }) > 3)
      this.#counters.shift();
    this.#seen.push({ space, found });
    if (this.#seen.length > 8) this.#seen.shift();
  }

  write(): Plan {
    return this.#plan('write', { space: this.#space(), tuple: this.#tuple(), ...this.#lease() });
  }

  writeMany(): Plan {
    const tuples = Array.from({ length: this.#random.between(2, 6) }, () => this.#tuple());
    return this.#plan('write-many', { space: this.#space(), tuples, ...this.#lease() });
  }

  read(): Plan {
    return this.#plan('read', { ...this.#template(), waitMs: this.#wait() });
  }

  take(): Plan {
    return this.#plan('take', { ...this.#template(), waitMs: this.#wait() });
  }

  readMany(): Plan {
    const asked = this.#template();
    const max = this.#random.between(1, 8);
    const min = this.#random.between(1, Math.min(3, max));
    return this.#plan('read-many', { ...asked, max, min, waitMs: this.#wait() });
  }

  takeMany(): Plan {
    const { asked } = { asked: this.readMany().asked };
    return this.#plan('take-many', asked);
  }

  /** Writes a counter if it knows none, and sometimes in any case, because takes remove them. */
  increment(): Plan {
    const counter = this.#counters.length > 0 && this.#random.pick(this.#counters);
    if (!counter || this.#random.chance(1, 8)) {
      const tuple = ['count', this.#random.below(keysCount), this.#unique(), 0];
      return this.#plan('write', { space: this.#space(), tuple });
    }
    const matchers = counter.found.tuple.slice(0, 3).map((actual) => ({ actual }));
    const template = [{ matchers, rest: true }];
    return this.#plan('increment', {
      space: counter.space,
      template,
      field: 3,
      delta: 1,
      pinned: true,
    });
  }

  count(): Plan {
    if (this.#random.chance(1, 4)) {
      return this.#plan('count', { space: this.#space(), template: null, pinned: false });
    }
    return this.#plan('count', this.#template());
  }

  renew(): Plan {
    const seen = this.#pickSeen();
    if (seen === undefined) return this.write();
    const lease = this.#random.chance(1, 8) ? {} : { leaseMs: this.#random.between(200, 5000) };
    return this.#plan('renew', { space: seen.space, tupleId: seen.found.id, ...lease });
  }

  delete(): Plan {
    const seen = this.#pickSeen();
    if (seen === undefined) return this.write();
    return this.#plan('delete', { space: seen.space, tupleId: seen.found.id });
  }

  #plan(operation: Asked, asked: ArgumentsJson): Plan {
    const timeoutMs = this.#random.chance(1, 12) ? this.#random.between(5, 500) : 60_000;
    const waits = asked.waitMs === null || (asked.waitMs ?? 0) > 0;
    return { operation, asked, timeoutMs: waits ? Number.POSITIVE_INFINITY : timeoutMs };
  }

  #pickSpace(): SimSpace {
    return this.#random.pick(simSpaces.slice(0, this.#options.spaceCount));
  }

  #space(): string {
    return this.#pickSpace().name;
  }

  #pickSeen(): { readonly space: string; readonly found: FoundJson } | undefined {
    return this.#seen.length === 0 ? undefined : this.#random.pick(this.#seen);
  }

  #unique(): string {
    return `u:${this.#name}:${++this.#uniques}`;
  }

  #tuple(): TupleJson {
    const tag = this.#random.pick(tags);
    const key = this.#random.below(keysCount);
    const unique = this.#unique();
    const number = this.#random.below(100);
    const list = [[], ['a', 'b'], ['a', number]][number % 3] ?? [];
    const fields = [tag, key, unique, number, { list }];
    const { paddingBytes } = this.#options;
    if (paddingBytes === 0 || !this.#random.chance(1, 4)) return fields;
    return [...fields, 'x'.repeat(this.#random.between(1, paddingBytes))];
  }

  #lease(): { readonly leaseMs?: number } {
    if (!this.#random.chance(this.#options.leasePercent, 100)) return {};
    return { leaseMs: this.#random.between(100, 4000) };
  }

  #wait(): number | null {
    if (!this.#random.chance(this.#options.waitPercent, 100)) return 0;
    if (this.#random.chance(this.#options.foreverPercent, 100)) return null;
    return this.#random.between(10, 2500);
  }

  #template(): { space: string; template: TemplateJson; pinned: boolean } {
    const space = this.#pickSpace();
    const unpinned = this.#random.chance(this.#options.unpinnedPercent, 100);
    const template = unpinned ? this.#unpinned() : [this.#pinned()];
    return { space: space.name, template, pinned: isPinned(template) };
  }

  #pinned(): PatternJson {
    const random = this.#random;
    const tag: MatcherJson = { actual: random.pick(tags) };
    const key: MatcherJson = { actual: random.below(keysCount) };
    const matchers: MatcherJson[] = [tag, key];
    const more = random.below(7);
    if (more === 0) matchers.push(any, { range: { lower: random.below(50) } });
    if (more === 1) matchers.push(any, { in: [random.below(100), random.below(100)] });
    if (more === 2) matchers.push({ prefix: `u:${this.#name}` });
    if (more === 3) matchers.push({ formal: 'string' }, { not: { actual: random.below(100) } });
    if (more === 5) matchers.push(any, any, { listOf: { formal: 'string' } });
    if (more === 4) matchers[1] = any;
    return { matchers, rest: true };
  }

  #unpinned(): PatternJson[] {
    const random = this.#random;
    if (random.chance(this.#options.pairPercent, 100)) return [this.#pinned(), this.#pinned()];
    const first = random.below(4);
    const key: MatcherJson = { actual: random.below(keysCount) };
    if (first === 0) return [{ matchers: [any, key], rest: true }];
    if (first === 1) return [{ matchers: [{ in: ['job', 'res'] }], rest: true }];
    if (first === 2) return [{ matchers: [{ not: { actual: 'count' } }, key], rest: true }];
    return [{ matchers: [{ prefix: 'job' }, any], rest: true }];
  }
}

/** Whether all alternatives name the same tag (semantics 6.8). */
export function isPinned(template: TemplateJson): boolean {
  const routes = template.map(({ matchers }) => {
    const first = matchers[0];
    if (first === undefined || !('actual' in first)) return undefined;
    return JSON.stringify(first.actual);
  });
  return routes[0] !== undefined && routes.every((route) => route === routes[0]);
}

const plans: Readonly<Record<Asked, (workload: Workload) => Plan>> = {
  write: (workload) => workload.write(),
  'write-many': (workload) => workload.writeMany(),
  read: (workload) => workload.read(),
  take: (workload) => workload.take(),
  'read-many': (workload) => workload.readMany(),
  'take-many': (workload) => workload.takeMany(),
  increment: (workload) => workload.increment(),
  count: (workload) => workload.count(),
  renew: (workload) => workload.renew(),
  delete: (workload) => workload.delete(),
};
