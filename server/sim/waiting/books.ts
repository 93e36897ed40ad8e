/** The scarce things, and what the clients know about their waiters. Times are virtual ms. */
import { encodeTemplate, fieldPaths, type MatcherSpec } from '@tuplet/proto';
import { plainDefinition } from '../../src/core/partition/grid/definition.ts';
import type { Definition } from '../../src/schema/gen/log.ts';

export const space: { readonly name: string } = { name: 'scarce' };

/** A counter is one record `[tag, site, amount]`. A pool has a tuple `[tag, site]` for each unit. */
export const things = {
  stock: { tags: ['stock'], isCounter: true, isStrict: false },
  gpus: { tags: ['gpus'], isCounter: true, isStrict: true },
  seats: { tags: ['seat'], isCounter: false, isStrict: false },
  licences: { tags: ['licence'], isCounter: false, isStrict: true },
  rooms: { tags: ['north room', 'south room', 'west room'], isCounter: false, isStrict: false },
} as const;
export type Thing = keyof typeof things;

/** `take` and `waitFor` stand alone, and the others are verbs of a transaction. `tx.look` is a read without a put. */
export type Verb =
  'take' | 'waitFor' | 'tx.take' | 'tx.read' | 'tx.look' | 'tx.increment' | 'tx.retry';

export interface Want {
  readonly thing: Thing;
  readonly amount: number;
  readonly verb: Verb;
}

/** What a waiter asks for, and how it behaves. */
export interface Wish {
  /** It gets all of them or none. */
  readonly wants: readonly Want[];
  readonly isJob: boolean;
  readonly priority?: number;
  /** Set for a job whose definition is fair: its key. */
  readonly team?: number;
  /** How long each of its runs takes before its first call. */
  readonly runMs?: number;
  /** Whether its worker dies once the job waits. */
  readonly isOrphan?: boolean;
  /** Whether its transaction first reads the notice of its site, and needs nothing if there is one. */
  readonly readsNotice?: boolean;
  /** For `waitFor`. */
  readonly timeoutMs?: number;
}

export interface Waiter extends Wish {
  readonly id: number;
  /** Its age in the queue lies between these times. */
  beganMs: number;
  placedMs: number;
  /** From when it has surely been in the queue. */
  waitsMs: number;
  /** From when it may have left without its things. */
  leftMs: number;
  /** When its client has learned that it was served. */
  servedMs: number;
  runs: number;
}

/** The things of a site belong to its waiters alone. */
export interface SiteBooks {
  readonly site: number;
  readonly waiters: Waiter[];
  readonly delivered: Map<Thing, number>;
  /** When calls of its waiters have failed. */
  readonly failuresMs: number[];
  hasNotice: boolean;
}

/** Matches the units of a pool, or a counter that has at least this amount. */
export function templateOf(site: number, thing: Thing, amount?: number): Uint8Array {
  const { tags, isCounter } = things[thing];
  const bounds: MatcherSpec[] =
    isCounter && amount !== undefined ? [{ kind: 'range', lower: { value: amount } }] : [];
  return encodeTemplate(
    tags.map((tag) => ({ matchers: [actual(tag), actual(site), ...bounds], rest: true })),
  );
}

export function actual(value: string | number): MatcherSpec {
  return { kind: 'actual', value };
}

/** A job is `[tag, site or team, waiter, priority]`. */
export function definitions(): readonly Definition[] {
  const keyed = (tag: string) => ({ ...plainDefinition([tag], 1), key: fieldPaths.slice(1, 2) });
  return [
    { ...keyed('request'), priority: fieldPaths[3] },
    { ...keyed('team request'), priority: fieldPaths[3], isFair: true },
    { ...keyed('notice'), isUnique: true },
    ...Object.values(things).flatMap(({ tags, isCounter, isStrict }) =>
      tags.map((tag) => ({
        ...keyed(tag),
        isUnique: isCounter,
        forbidsOvertaking: isStrict || undefined,
      })),
    ),
  ];
}

export function describe({ id, isJob, priority = 0, wants }: Waiter): string {
  const all = wants.map(({ verb, amount, thing }) => `${verb} ${amount} ${thing}`);
  return `${isJob ? 'job' : 'call'} ${id} (priority ${priority}, ${all.join(', ')})`;
}
