/**
 * Decides which indexes a space has in a partition, by what they cost and save (decision 0019).
 *
 * Costs are in *scans*: the work of comparing each tuple of the space once, if all are small. Unlike a number
 * of rows, this stays valid while the space grows.
 */
import { isSamePath } from '@tuplet/proto';
import type { SpaceId } from '../../../base/ids.ts';
import type { TupleState } from '../../../schema/gen/results.ts';
import type { PartitionState } from '../../partition/partition-state.ts';
import type { FieldMask } from '../../partition/store/field-mask.ts';
import type { Row } from '../../partition/store/rows.ts';
import type { OldTuple } from '../../partition/store/tuple-index.ts';
import { totalOf } from '../../partition/store/tuple-store.ts';
import { rowBytes } from './comparison-costs.ts';
import { type IndexShape, LiveIndex } from './live-index.ts';

/** If there is room, an index is built when searches have wasted this many scans. So one full scan is enough. */
const wastedScansMin = 0.5;
/** About what building an index costs, in scans. */
const buildScans = 10;
/** An index evicts others only if it is worth this many times as much. So equally useful ones never take turns. */
const evictionFactor = 2;
/** An index is dropped when its upkeep since its last use has cost this many scans: rebuilding is cheaper. */
const upkeepScansMax = 4 * buildScans;
/** An index is dropped if more updates wait than these, plus this share of its rows. They need memory. */
const backlogRows = 8_192;
const backlogShare = 1 / 8;
/** After this many ms, a search counts half towards the worth of its index. */
const halfLifeMs = 30_000;
/** An index that no search has wanted for this long is forgotten, in ms. */
const unusedMsMax = 600_000;
/** How many indexes that do not exist keep their accounts. */
const missingMax = 64;

/** Approximate memory of a tuple in an index, and in the store besides its contents, in bytes. */
const entryBytes = 24;
const storedRowBytes = 64;
/** Indexes can use this many times the memory of the tuples. That is enough to sort a table by each column. */
const memoryFactor = 4;
/** They can always use this much, in bytes. */
const memoryBytesMin = 1_048_576;
/** A space can have this many indexes whatever their size, so that takes can empty a full node. */
const indexesMin = 2;
/**
 * Readers must not be able to add any number of small indexes. A write updates those of its tag, and those without a
 * tag, which count as one more tag.
 */
const indexesMax = { tag: 64, space: 256 };

/** What the indexes need to know about their leader. */
export interface IndexHost {
  readonly state: PartitionState;
  readonly nowMs: number;
  readonly budgets: { budgetBytes(space: SpaceId): number };
  readonly ports: { full(): string | undefined };
}

/** What the spaces of a partition share. */
interface Shared {
  /** The indexes that may be incomplete. */
  readonly builds: Set<LiveIndex>;
  /** Whether the node has memory for additional indexes. */
  readonly canGrow: boolean;
}

/** What an index saves, or would save. */
export interface IndexAccount extends IndexShape {
  /** Undefined while the index does not exist. */
  live: LiveIndex | undefined;
  /** How many searches had to do without the index, and how many scans they wasted. */
  misses: number;
  wastedScans: number;
  /** The value of `wastedScans` at which building the index is considered next. */
  dueScans: number;
  /** The scans that it has saved recently, or would have saved. */
  worth: number;
  wantedMs: number;
}

/** What has happened to a row. See RowObserver. */
export interface RowChange {
  readonly isRemoved: boolean;
  readonly from: TupleState | undefined;
  readonly edited: FieldMask | undefined;
}

/** Whether an index can answer the searches that want another one, which may fix more fields. */
export function serves(own: IndexShape, wanted: IndexShape): boolean {
  return (
    own.scope === wanted.scope &&
    (own.tag === undefined || own.tag === wanted.tag) &&
    isSamePath(own.sortedBy, wanted.sortedBy) &&
    own.fields.every((field) => wanted.fields.some((other) => isSamePath(field, other)))
  );
}

export class SpaceIndexes {
  readonly #space: SpaceId;
  readonly #host: IndexHost;
  readonly #shared: Shared;
  #accounts: IndexAccount[] = [];
  /** The accounts whose index exists. Replaced on each change, so loops can drop one. */
  #built: readonly IndexAccount[] = [];

  constructor(space: SpaceId, host: IndexHost, shared: Shared) {
    this.#space = space;
    this.#host = host;
    this.#shared = shared;
  }

  get built(): readonly IndexAccount[] {
    return this.#built;
  }

  get isEmpty(): boolean {
    return this.#accounts.length === 0;
  }

  find(shape: IndexShape): IndexAccount | undefined {
    const { tag, fields } = shape;
    return this.#accounts.find(
      (each) => each.tag === tag && each.fields.length === fields.length && serves(each, shape),
    );
  }

  /** Counts a search that uses an index, or wants to. A use saves what an average miss has wasted. */
  countSearch(account: IndexAccount): void {
    account.wantedMs = this.#host.nowMs;
    if (account.live?.isComplete) {
      account.worth += account.wastedScans / account.misses;
      account.live.upkeepBytes = 0;
    } else account.misses += 1;
  }

  /** Records work that an index would have saved (see `ComparisonMeter`), and builds the index if that pays. */
  charge(shape: IndexShape, bytes: number): void {
    const account = this.find(shape) ?? this.#open(shape);
    const scans = bytes / this.#scanBytes(account);
    account.wastedScans += scans;
    account.worth += scans;
    if (account.live !== undefined) {
      // One turn can start many searches, for example at a new leader. They must not all scan everything.
      account.live.build(
        Math.min(
          this.#host.state.tuples.comparisons.bytes + bytes,
          this.#host.state.tuples.comparisons.end,
        ),
      );
    } else if (account.wastedScans >= account.dueScans) {
      account.dueScans = account.wastedScans + wastedScansMin;
      if (!this.#makeRoom(account)) return;
      account.live = new LiveIndex(this.#space, account);
      this.#built = [...this.#built, account];
      this.#shared.builds.add(account.live);
    }
  }

  #open(shape: IndexShape): IndexAccount {
    const missing = this.#accounts.filter(({ live }) => live === undefined).sort(byWorth);
    const account = {
      ...shape,
      live: undefined,
      misses: 1,
      wastedScans: 0,
      dueScans: wastedScansMin,
      worth: 0,
      wantedMs: this.#host.nowMs,
    };
    this.#accounts = [...this.#built, ...missing.slice(0, missingMax - 1), account];
    return account;
  }

  /** Evicts the least valuable indexes, if the new one needs their room and is worth it. */
  #makeRoom(account: IndexAccount): boolean {
    const bytesMax = this.#shared.canGrow ? this.#bytesMax : this.#sizeOf(this.#built);
    const ranked = this.#built.toSorted(byWorth);
    const victims = ranked.filter(({ tag }) => tag === account.tag).slice(indexesMax.tag - 1);
    const kept = ranked.filter((each) => !victims.includes(each));
    while (!this.#fit([...kept, account], bytesMax)) victims.push(...kept.splice(-1));
    const lost = victims.reduce((sum, { worth }) => sum + worth, 0);
    if (victims.length > 0 && account.worth < evictionFactor * lost + buildScans) return false;
    for (const victim of victims) this.#drop(victim);
    return true;
  }

  /** Updates the indexes for a tuple that has changed or will be removed. Postpones the work after `end`. */
  update(row: Row, { isRemoved, from, edited }: RowChange, end: number): void {
    let old: OldTuple | undefined;
    const copy = (): OldTuple => {
      old ??= this.#host.state.tuples.kept(row);
      return old;
    };
    for (const account of this.#built) {
      const { scope, tag } = account;
      const live = account.live as LiveIndex;
      const wasIn = from === undefined ? isRemoved && scope.has(row) : scope.hasState(from);
      const isIn = !isRemoved && scope.has(row);
      if (wasIn === isIn || !live.index.isAffectedBy(edited)) continue;
      if (!live.covers(row)) {
        if (wasIn) live.skip(row);
        continue;
      }
      const begin = this.#host.state.tuples.comparisons.bytes;
      const hasTime = begin < end;
      if (isIn) live.insert(row, hasTime);
      else live.delete(row, hasTime, copy);
      live.upkeepBytes += this.#host.state.tuples.comparisons.bytes - begin;
      if (hasTime) continue;
      this.#shared.builds.add(live);
      if (live.backlog > backlogRows + backlogShare * scope.count(this.#space, tag))
        this.#drop(account);
    }
  }

  /** Drops the indexes that no longer pay or fit. On a full node, each call also gives up the least valuable one. */
  review(elapsedMs: number, isNodeFull: boolean): void {
    const unusedSinceMs = this.#host.nowMs - unusedMsMax;
    for (const account of this.#accounts) {
      account.worth *= 2 ** (-elapsedMs / halfLifeMs);
      const upkeepScans = (account.live?.upkeepBytes ?? 0) / this.#scanBytes(account);
      if (account.wantedMs <= unusedSinceMs || upkeepScans > upkeepScansMax) this.#drop(account);
    }
    this.#accounts = this.#accounts.filter(({ wantedMs }) => wantedMs > unusedSinceMs);
    this.#built = this.#built.toSorted(byWorth);
    const bytesMax = isNodeFull ? this.#sizeOf(this.#built.slice(0, -1)) : this.#bytesMax;
    while (!this.#fit(this.#built, bytesMax)) this.#drop(this.#built.at(-1) as IndexAccount);
  }

  dropAll(): void {
    for (const account of this.#built) this.#drop(account);
  }

  /** Drops an index. It is rebuilt only after searches have wasted the cost of a build. */
  #drop(account: IndexAccount): void {
    if (account.live !== undefined) this.#shared.builds.delete(account.live);
    account.live = undefined;
    account.dueScans = account.wastedScans + buildScans;
    this.#built = this.#built.filter((each) => each !== account);
  }

  #fit(accounts: readonly IndexAccount[], bytesMax: number): boolean {
    if (accounts.length <= indexesMin) return true;
    if (accounts.length > indexesMax.space) return false;
    return this.#sizeOf(accounts) <= Math.max(memoryBytesMin, bytesMax);
  }

  /** The memory of some indexes when they are complete, in bytes. Those of one tag have about the same size. */
  #sizeOf(accounts: readonly IndexAccount[]): number {
    const largest = new Map<object, number>();
    for (const { scope, tag = scope, live } of this.#built)
      largest.set(tag, Math.max(largest.get(tag) ?? 0, live?.index.bytes ?? 0));
    let bytes = 0;
    for (const { scope, tag } of accounts)
      bytes += Math.max(largest.get(tag ?? scope) ?? 0, scope.count(this.#space, tag) * entryBytes);
    return bytes;
  }

  get #bytesMax(): number {
    const { state, budgets } = this.#host;
    const count = totalOf(state.tuples.counts(this.#space));
    const tupleBytes = state.tuples.bytesIn(this.#space) + count * storedRowBytes;
    return Math.min(memoryFactor * tupleBytes, budgets.budgetBytes(this.#space));
  }

  #scanBytes({ scope }: IndexShape): number {
    return Math.max(scope.count(this.#space), this.#host.state.limits.tupleIndexRowsMin) * rowBytes;
  }
}

function byWorth(one: IndexAccount, other: IndexAccount): number {
  return other.worth - one.worth;
}
