/** The space `shop` of a run: its settings and definitions, as the seed chooses them. */
import { fieldPaths } from '@tuplet/proto';
import { noLimit, plainDefinition } from '../../src/core/partition/grid/definition.ts';
import type { Definition } from '../../src/schema/gen/log.ts';
import type { SpaceSettings } from '../../src/schema/gen/map.ts';
import { Prng } from '../../test/prng.ts';
import { keyedPaths } from './keyed-checkers.ts';
import { payoutPaths } from './payout-checkers.ts';
import { workerPaths } from './workers.ts';
import { workflowPaths } from './workflow-checkers.ts';

export const shopName = 'shop';

/**
 * Each tuple is `[tag, key, unique text]`. Orders are shared fairly by key, digests are debounced by key,
 * mails and texts share a limit for each key, and tasks are ordered by key.
 */
export const jobTags = ['order', 'digest', 'mail', 'text', 'task'] as const;
/** The result of a job. No worker takes it. */
export const resultTag = 'result';
/** The reason of each cancel that a client asks for. */
export const endingReason = 'enough';
/** The reason of each failure that allows no other attempt. */
export const finalReason = 'never';
export const failuresMax = 3;
export const keysCount = 3;
/** Longer than any run, so only a cancel or a put ends such a delay. In ms. */
export const longDelayMs = 36_000_000;

/** Limits change during a run. No limit allows more tuples at once than this. */
export const atOnceMax = 2;
/** The rate of mails and texts. */
export const messageRate = { max: 4, perMs: 600 } as const;

/** Half of the runs have a shop. */
export function hasShop(seed: number): boolean {
  return new Prng(seed, 'has-shop').chance(1, 2);
}

export interface ShopOptions {
  readonly hasHistory: boolean;
  /** Whether the limits of the history and of named readers are so small, and some jobs so large, that runs reach them. */
  readonly isTight: boolean;
  /** Whether orders and digests have a limit, too. */
  readonly limitsAll: boolean;
  readonly setsClocks: boolean;
}

export function shopOptionsOf(random: Prng): ShopOptions {
  return {
    hasHistory: random.chance(3, 4),
    isTight: random.chance(1, 2),
    limitsAll: random.chance(1, 3),
    setsClocks: random.chance(1, 4),
  };
}

/** Draws new definitions. The checkers hold for all of them. */
export function definitionsOf(
  { limitsAll }: ShopOptions,
  random: Prng,
  version: number,
): readonly Definition[] {
  const keyed = (...tags: string[]) => ({
    ...plainDefinition(tags, version),
    key: fieldPaths.slice(1, 2),
  });
  const atOnce = () => ({ ...noLimit, atOnce: random.between(1, atOnceMax) });
  const additional = () => (limitsAll ? atOnce() : noLimit);
  return [
    {
      ...keyed('mail', 'text'),
      perKey: { ...atOnce(), ...messageRate },
      isFair: random.chance(1, 2),
    },
    { ...keyed('task'), isOrdered: true },
    { ...keyed('order'), isFair: true, perKey: additional() },
    { ...keyed('digest'), isUnique: true, perKey: additional() },
  ];
}

export function shopSettingsOf({ hasHistory, isTight }: ShopOptions): SpaceSettings {
  const quotas = {
    tuplesMax: 0,
    bytesMax: 0,
    writeRateMax: 0,
    ...(hasHistory && { keepDoneMs: isTight ? 3_000 : 30 * 86_400_000 }),
    ...(isTight && { readerBytesMax: 2 ** 16 }),
  };
  return { isSpread: false, like: undefined, tupleBytesMax: 65_536, failuresMax, quotas };
}

/** What runs with a shop must reach. */
export const shopPaths: readonly string[] = [
  ...workflowPaths,
  ...workerPaths,
  ...keyedPaths,
  ...payoutPaths,
  'a claim ended a cancelled job',
  'a claim ended an exhausted job',
  'a replaced job continued its run',
  'a cancelled job left without a claim',
  'a cancel rejected a completion',
  'a job wrote a result',
  'a cancelled job died in another take',
  'a job was cancelled during its claim',
  'a delayed job was cancelled',
  'a put postponed a job',
  'a put left a started job alone',
  'a replaced job started over',
  'jobs reached a limit that tags share',
  'the definitions of the shop changed',
  'fair sharing passed over an older job',
  'a named reader got events',
  'a named reader was removed',
  'a job was in a file',
  'a history had a cancelled job',
  'a history removed old jobs',
  'a block of a history was in a file',
  'jobs were removed from a history',
  'a copy was claimed',
  'a job kept its delay while the clock was set',
];
