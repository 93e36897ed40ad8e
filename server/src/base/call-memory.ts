/**
 * Counts the memory that calls leave behind on a node, for each space, and decides whether there is room for more
 * (decision 0008). Data in the log counts towards the budget of its space instead (`space-budgets.ts`).
 */
import type { Template } from '@tuplet/proto';
import type { SpaceId } from './ids.ts';

/**
 * `waits` can last forever: waiting calls and streams. `requests` end by themselves: the reads of transactions,
 * searches, and calls that wait for a lock. Each has its own limit, so waits cannot starve requests.
 */
export type CallUse = 'waits' | 'requests';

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
const nodeShares: Readonly<Record<CallUse, number>> = { waits: 1 / 4, requests: 1 / 8 };
/** The share of those limits that remains while the node is full. Not 0, because workers must drain it. */
const fullShare = 1 / 4;
/** The share of a node's limit that one space can have. */
const spaceShare = 3 / 4;
/** A space with a quota can have this many budgets for each use. */
const budgetsPerUse = 2;
/** Work that frees room can exceed each limit by this factor. */
const reserveFactor = 3 / 2;

const descriptions = {
  waits: { what: 'waiting calls and streams', fix: 'keep fewer of them open', retryMs: 1_000 },
  requests: {
    what: 'open transactions and requests',
    fix: 'run fewer or smaller ones at a time',
    retryMs: 100,
  },
} as const;

/** One use of one space. */
interface SpaceUsage {
  bytes: number;
  /** How many charges have each template. */
  readonly templates: Map<Template, number>;
}

export class CallMemory {
  /** The sum over all spaces, in bytes. */
  readonly bytes: Record<CallUse, number> = { waits: 0, requests: 0 };
  readonly #options: CallMemoryOptions;
  readonly #usages: Record<CallUse, Map<SpaceId, SpaceUsage>> = {
    waits: new Map(),
    requests: new Map(),
  };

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

  /** Returns a rejection if a limit is reached. Below it, a call of any size fits, so large ones cannot starve. */
  rejection(space: SpaceId, use: CallUse, freesRoom = false): NoRoom | undefined {
    const { usableBytes, isFull, budgetBytes } = this.#options;
    const factor = freesRoom ? reserveFactor : 1;
    const nodeBytesMax = factor * nodeShares[use] * usableBytes() * (isFull() ? fullShare : 1);
    if (this.bytes[use] >= nodeBytesMax)
      return noRoom(use, 'all spaces', nodeBytesMax, '--memory-bytes');
    const own = this.#usages[use].get(space)?.bytes ?? 0;
    const shareBytes = spaceShare * nodeBytesMax;
    if (own >= shareBytes) return noRoom(use, 'the space', shareBytes, '--memory-bytes');
    const quotaBytes = factor * budgetsPerUse * budgetBytes(space);
    return own >= quotaBytes ? noRoom(use, 'the space', quotaBytes, 'its --max-bytes') : undefined;
  }

  /** Only `Charges` calls this. */
  count({ space, use, bytes, templates }: Charge, by: 1 | -1): void {
    const usages = this.#usages[use];
    let usage = usages.get(space);
    if (usage === undefined) {
      usage = { bytes: 0, templates: new Map() };
      usages.set(space, usage);
    }
    let total = bytes;
    for (const template of templates ?? []) {
      const before = usage.templates.get(template) ?? 0;
      if (before + by === 0) usage.templates.delete(template);
      else usage.templates.set(template, before + by);
      if (before === 0 || before + by === 0) total += template.memoryBytes;
    }
    usage.bytes += by * total;
    this.bytes[use] += by * total;
    if (usage.bytes === 0) usages.delete(space);
  }
}

/** The charges of one owner, such as a leader or a router, by the objects that hold the memory. */
export class Charges {
  readonly #memory: CallMemory;
  readonly #all = new Map<object, Charge>();

  constructor(memory: CallMemory) {
    this.#memory = memory;
  }

  /** See `CallMemory.rejection`. */
  rejection(space: SpaceId, use: CallUse, freesRoom = false): NoRoom | undefined {
    return this.#memory.rejection(space, use, freesRoom);
  }

  /** Replaces an earlier charge of the same holder. */
  set(holder: object, charge: Charge): void {
    this.#memory.count(charge, 1);
    this.release(holder);
    this.#all.set(holder, charge);
  }

  /** Does nothing if the holder has no charge. */
  release(holder: object): void {
    const charge = this.#all.get(holder);
    if (charge === undefined) return;
    this.#all.delete(holder);
    this.#memory.count(charge, -1);
  }

  releaseAll(): void {
    for (const charge of this.#all.values()) this.#memory.count(charge, -1);
    this.#all.clear();
  }

  holders(): Iterable<object> {
    return this.#all.keys();
  }
}

function noRoom(use: CallUse, whose: string, bytesMax: number, option: string): NoRoom {
  const { what, fix, retryMs } = descriptions[use];
  const message = `the ${what} of ${whose} have reached their limit of ${Math.ceil(bytesMax)} bytes on a node; ${fix}, or raise ${option}`;
  return { reason: 'WAITERS_EXHAUSTED', message, retryMs };
}
