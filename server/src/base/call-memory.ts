/**
 * Counts the memory that calls leave behind on a node, for each space, and decides whether there is room for more
 * (decision 0008). Data in the log counts towards the budget of its space instead (`space-budgets.ts`).
 */
import type { Template } from '@tuplet/proto';
import type { SpaceId } from './ids.ts';

/**
 * `waits` can last forever: waiting calls and streams. `requests` end by themselves: the reads of transactions,
 * searches, and calls that wait for a lock. Each has its own limit, so waits cannot starve requests. Nor can
 * `readOnly`: the transactions of users that cannot change tuples.
 */
export type CallUse = 'waits' | 'requests' | 'readOnly';

/** Memory that something holds. The estimate must never be too low: `npm run fuzz -- --memory` checks that. */
export interface Charge {
  readonly space: SpaceId;
  readonly use: CallUse;
  /** Without the templates. */
  readonly bytes: number;
  /** A template counts only once, however many calls share it. */
  readonly templates?: readonly Template[] | undefined;
}

export interface CallMemoryOptions {
  /** What the process can use for its heap and its buffers, in bytes. */
  usableBytes(): number;
  /** Whether the node has reached its limit of memory. */
  isFull(): boolean;
  /** The budget of a space in bytes, or Infinity. */
  budgetBytes(space: SpaceId): number;
}

/** Why a call has no room. */
export interface NoRoom {
  readonly reason: 'WAITERS_EXHAUSTED';
  readonly message: string;
  readonly retryMs: number;
}

/** The share of the usable memory that each use can have. */
const nodeShares: Readonly<Record<CallUse, number>> = {
  waits: 1 / 4,
  requests: 1 / 8,
  readOnly: 1 / 32,
};
/** The share of those limits that remains while the node is full. */
const fullShare = 1 / 4;
/** The share of a node's limit that one space can have. */
const spaceShare = 3 / 4;
/** A space with a quota can have this many budgets for each use. */
const budgetsPerUse = 2;
/** The size of the reserve for work that frees room, as a share of each limit. It stays the same on a full node. */
const reserveShare = 1 / 4;

const descriptions = {
  waits: { what: 'waiting calls and streams', fix: 'keep fewer of them open', retryMs: 1_000 },
  requests: {
    what: 'open transactions and requests',
    fix: 'run fewer or smaller ones at a time',
    retryMs: 100,
  },
  readOnly: {
    what: 'transactions of read-only users',
    fix: 'run fewer or smaller ones at a time',
    retryMs: 100,
  },
} as const;

interface SpaceUsage {
  bytes: number;
  /** How many charges have each template. */
  readonly templates: Map<Template, number>;
}

/** Memory that spaces share. */
class Pool {
  bytes = 0;
  readonly #usages = new Map<SpaceId, SpaceUsage>();

  /** The limit that keeps a space from getting more. Below the limits, a call of any size fits, so large ones cannot starve. */
  reached(space: SpaceId, nodeBytesMax: number, quotaBytes: number): Limit | undefined {
    const own = this.#usages.get(space)?.bytes ?? 0;
    const shareBytes = spaceShare * nodeBytesMax;
    if (own >= quotaBytes)
      return { whose: 'the space', bytes: quotaBytes, option: 'its --max-bytes' };
    if (own >= shareBytes)
      return { whose: 'the space', bytes: shareBytes, option: '--memory-bytes' };
    if (this.bytes < nodeBytesMax) return undefined;
    // A space can exceed its share by its last call, or because the share has shrunk. That must not keep others out.
    let counted = 0;
    for (const { bytes } of this.#usages.values()) counted += Math.min(bytes, shareBytes);
    if (counted < nodeBytesMax) return undefined;
    return { whose: 'all spaces', bytes: nodeBytesMax, option: '--memory-bytes' };
  }

  count({ space, bytes, templates }: Charge, by: 1 | -1): void {
    let usage = this.#usages.get(space);
    if (usage === undefined) {
      usage = { bytes: 0, templates: new Map() };
      this.#usages.set(space, usage);
    }
    let total = bytes;
    for (const template of templates ?? []) {
      const before = usage.templates.get(template) ?? 0;
      if (before + by === 0) usage.templates.delete(template);
      else usage.templates.set(template, before + by);
      if (before === 0 || before + by === 0) total += template.memoryBytes;
    }
    usage.bytes += by * total;
    this.bytes += by * total;
    if (usage.bytes === 0) this.#usages.delete(space);
  }
}

function newPools(): Record<CallUse, Pool> {
  return { waits: new Pool(), requests: new Pool(), readOnly: new Pool() };
}

interface Limit {
  readonly whose: string;
  readonly bytes: number;
  /** What raises it. */
  readonly option: string;
}

export class CallMemory {
  readonly #options: CallMemoryOptions;
  readonly #pools: Record<CallUse, Pool> = newPools();
  /** Charges go here while their pool is full, so the calls that fill a pool cannot use up its reserve. */
  readonly #reserves: Record<CallUse, Pool> = newPools();

  /** By default, there is no limit. */
  constructor(options: Partial<CallMemoryOptions> = {}) {
    const unlimited = (): number => Number.POSITIVE_INFINITY;
    this.#options = {
      usableBytes: unlimited,
      isFull: () => false,
      budgetBytes: unlimited,
      ...options,
    };
  }

  /** The sums over all spaces, in bytes. */
  get bytes(): Record<'waits' | 'requests', number> {
    const sum = (use: CallUse): number => this.#pools[use].bytes + this.#reserves[use].bytes;
    return { waits: sum('waits'), requests: sum('requests') + sum('readOnly') };
  }

  /** Returns a rejection if a limit is reached. */
  rejection(space: SpaceId, use: CallUse, freesRoom = false): NoRoom | undefined {
    const limit = this.#reached(space, use);
    if (limit === undefined || (freesRoom && this.#hasReserve(space, use))) return undefined;
    const { what, fix, retryMs } = descriptions[use];
    const message = `the ${what} of ${limit.whose} have reached their limit of ${Math.ceil(limit.bytes)} bytes on a node; ${fix}, or raise ${limit.option}`;
    return { reason: 'WAITERS_EXHAUSTED', message, retryMs };
  }

  /** Only `Charges` calls this. */
  poolFor({ space, use }: Charge): Pool {
    return (this.#reached(space, use) === undefined ? this.#pools : this.#reserves)[use];
  }

  #reached(space: SpaceId, use: CallUse): Limit | undefined {
    const { usableBytes, isFull, budgetBytes } = this.#options;
    const nodeBytesMax = nodeShares[use] * usableBytes() * (isFull() ? fullShare : 1);
    return this.#pools[use].reached(space, nodeBytesMax, budgetsPerUse * budgetBytes(space));
  }

  #hasReserve(space: SpaceId, use: CallUse): boolean {
    const { usableBytes, budgetBytes } = this.#options;
    const nodeBytesMax = reserveShare * nodeShares[use] * usableBytes();
    const quotaBytes = reserveShare * budgetsPerUse * budgetBytes(space);
    return this.#reserves[use].reached(space, nodeBytesMax, quotaBytes) === undefined;
  }
}

/** The charges of one owner, such as a leader or a router, by the objects that hold the memory. */
export class Charges {
  readonly #memory: CallMemory;
  readonly #all = new Map<object, { readonly charge: Charge; readonly pool: Pool }>();

  constructor(memory: CallMemory) {
    this.#memory = memory;
  }

  /** See `CallMemory.rejection`. */
  rejection(space: SpaceId, use: CallUse, freesRoom = false): NoRoom | undefined {
    return this.#memory.rejection(space, use, freesRoom);
  }

  /** Replaces an earlier charge of the same holder. */
  set(holder: object, charge: Charge): void {
    this.release(holder);
    const pool = this.#memory.poolFor(charge);
    pool.count(charge, 1);
    this.#all.set(holder, { charge, pool });
  }

  /** Does nothing if the holder has no charge. */
  release(holder: object): void {
    const counted = this.#all.get(holder);
    if (counted === undefined) return;
    this.#all.delete(holder);
    counted.pool.count(counted.charge, -1);
  }

  releaseAll(): void {
    for (const { charge, pool } of this.#all.values()) pool.count(charge, -1);
    this.#all.clear();
  }

  holders(): Iterable<object> {
    return this.#all.keys();
  }
}
