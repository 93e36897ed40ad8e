/**
 * The take limits of versions up to 0.12.0: see convert-rules.ts. They limit how many tuples of a tag clients
 * can take at once or in a period.
 * A limit of a tag has a group for each combination of values in its fields. Only as many tuples of
 * a group are ready as can be taken now. The others are queued, so searches need not know about
 * limits.
 *
 * If tags share a limit, the first one names their groups. A snapshot does not say which limit
 * a group has: the tag of any of its tuples does. So tuples change their group when their tag begins
 * or ceases to share a limit.
 */
import {
  equalBytes,
  FieldOffsets,
  type Hash64,
  hashInto,
  keyOf,
  NumberMap,
  tagsOfRule,
  Writer,
  writeFieldKey,
} from '@tuplet/proto';
import { assert, present } from '../../../base/assert.ts';
import { DeadlineHeap } from '../../../base/deadline-heap.ts';
import type { SpaceId, TupleId } from '../../../base/ids.ts';
import type { LimitCommand } from '../../../schema/gen/log.ts';
import type { TupleState } from '../../../schema/gen/results.ts';
import type { RecentTakes, TakesUntil } from '../../../schema/gen/snapshot.ts';
import { featureLevels } from '../../../schema/levels.ts';
import { withoutTake, withTake } from '../definitions/recent-takes.ts';
import type { PartitionState } from '../partition-state.ts';
import { limitGroupsFrom, noRow, type Row } from '../tuples/rows.ts';
import { isComplete } from '../tuples/stub.ts';
import type { TupleStore } from '../tuples/tuple-store.ts';
import { AgeQueue } from './age-queue.ts';

/**
 * If a change of limits concerns more groups with waiting tuples, later entries give them their turn.
 * Replicas must agree, so it can only change with a new level.
 */
const turnsMax = 1_000;

interface Limit {
  readonly space: SpaceId;
  /** Its position among the limits of the space. -1: the tag has no limit any more. */
  readonly position: number;
  /** The key encoding of the first tag. */
  readonly tag: Uint8Array;
  /** The same for all tags. */
  readonly tags: readonly Uint8Array[];
  readonly fields: readonly number[];
  /** Infinity: no limit. The same applies to `max`. */
  readonly atOnce: number;
  readonly max: number;
  readonly perMs: number;
}

/** The tuples of `tag` count as those of `first`. Both are key encodings. */
interface Sharing {
  readonly tag: Uint8Array;
  readonly first: Uint8Array;
}

/** The tuples that share a limit. */
interface LimitGroup {
  limit: Limit;
  /** Number of ready tuples. */
  ready: number;
  /** Number of tuples that clients have. */
  held: number;
  /** The queued tuples. Undefined if there are none. */
  waiting: AgeQueue | undefined;
  /** The takes that count, and some that no longer do. */
  takes: readonly TakesUntil[];
}

type LimitsState = Pick<PartitionState, 'tuples' | 'timestampMs' | 'level' | 'limits'>;

const offsets = new FieldOffsets();
const keys = new Writer(1_024);
const hash: Hash64 = { low: 0, high: 0 };
const noTakes: readonly TakesUntil[] = [];

/**
 * The limits and their groups. Snapshots only contain the limits and recent takes, because the rest
 * can be computed from the tuples. A group that is missing equals one without tuples and takes, so
 * replicas need not have the same groups.
 */
export class TakeLimits {
  readonly #state: LimitsState;
  readonly #spaces = new NumberMap<{
    readonly command: LimitCommand;
    readonly limits: readonly Limit[];
  }>();
  readonly #groups = new NumberMap<LimitGroup>();
  /** Groups with waiting tuples that may have their turn. Empty between two entries. */
  readonly #changed = new Set<LimitGroup>();
  /** Groups whose turn may have been postponed. Replicas differ in this, so entries name the tuples. */
  readonly #postponed = new Set<LimitGroup>();
  /** When the last take of each group without tuples stops counting. Some have tuples again. */
  #unused = new DeadlineHeap();

  constructor(state: LimitsState) {
    this.#state = state;
  }

  /** Whether waiting tuples may have their turn. Call `takeChanged` then. */
  get hasChanged(): boolean {
    return this.#changed.size > 0;
  }

  /** The groups with waiting tuples that may have their turn, the one with the oldest first. */
  takeChanged(): readonly LimitGroup[] {
    const { rows } = this.#state.tuples;
    const groups = [...this.#changed].filter(({ waiting }) => waiting !== undefined);
    this.#changed.clear();
    if (groups.length < 2) return groups;
    const ages = new Map(groups.map((group) => [group, rows.counter(this.firstOf(group))]));
    return groups.sort((one, other) => (ages.get(one) ?? 0) - (ages.get(other) ?? 0));
  }

  /** Call it when all waiting tuples had their turn. */
  settled(): void {
    this.#changed.clear();
  }

  /** Leaves the turns to later entries. Call it after loading, because snapshots do not list such groups. */
  postponeTurns(): void {
    for (const group of this.#changed) if (group.waiting !== undefined) this.#postponed.add(group);
    this.#changed.clear();
  }

  /** The first tuples of postponed groups, as many as one EXPIRE entry can name. */
  postponedTuples(): TupleId[] {
    const { tuples, level, limits } = this.#state;
    const ids: TupleId[] = [];
    if (level < featureLevels.boundedEntries) return ids;
    for (const group of this.#postponed)
      if (ids.push(tuples.idOf(this.firstOf(group))) === limits.batchTuplesMax) break;
    return ids;
  }

  /** Gives all groups their turn in this entry, because lower levels cannot postpone it. */
  endPostponing(): void {
    for (const group of this.#groups.unsortedValues()) this.#giveTurn(group);
  }

  #giveTurn(group: LimitGroup): void {
    if (this.#postponed.size > 0) this.#postponed.delete(group);
    if (group.waiting !== undefined) this.#changed.add(group);
  }

  /** Number of groups. */
  get count(): number {
    return this.#groups.size;
  }

  /** The limits of a space, as they were logged. */
  of(space: SpaceId): LimitCommand | undefined {
    return this.#spaces.get(space)?.command;
  }

  /** Spaces with limits. */
  spaces(): readonly SpaceId[] {
    return this.#spaces.keys() as SpaceId[];
  }

  /** Replaces the limits of a space, unless those here are from a newer cluster map. */
  set(command: LimitCommand): void {
    const { space, mapTimestampMs, takeLimits } = command;
    if ((this.of(space)?.mapTimestampMs ?? 0) > mapTimestampMs) return;
    const sharing = this.#sharingOf(space);
    if (takeLimits.length === 0) this.#spaces.delete(space);
    else this.#spaces.set(space, { command, limits: compile(command) });
    for (const group of this.#groups.unsortedValues()) {
      if (group.limit.space !== space) continue;
      const { tag } = group.limit;
      const limit = this.#limitOf(space, tag, tag.length);
      group.limit = limit && isSame(limit.tag, tag) ? limit : withoutLimit(space, tag);
      if (group.limit.max === Number.POSITIVE_INFINITY) group.takes = noTakes;
      this.#giveTurn(group);
    }
    const now = this.#sharingOf(space);
    const moved = [...without(sharing, now), ...without(now, sharing)];
    if (moved.length > 0) this.#regroup(space, moved);
    if (this.#state.level >= featureLevels.boundedEntries && this.#changed.size > turnsMax)
      this.postponeTurns();
  }

  /** The tags that count as another one. */
  #sharingOf(space: SpaceId): readonly Sharing[] {
    const limits = this.#spaces.get(space)?.limits ?? [];
    return limits.flatMap(({ tag: first, tags }) => tags.slice(1).map((tag) => ({ tag, first })));
  }

  /** Moves the tuples of these tags to their present groups. Reads all rows, but is rarely needed. */
  #regroup(space: SpaceId, moved: readonly Sharing[]): void {
    const { tuples } = this.#state;
    const { rows } = tuples;
    const limited: Row[] = [];
    for (let row = 0 as Row; row < rows.rowCount; row = (row + 1) as Row) {
      if (rows.isFree(row) || rows.limitGroup(row) === 0 || rows.space(row) !== space) continue;
      limited.push(row);
      const tuple = tuples.bytesOf(row);
      const length = readTag(tuple);
      if (moved.some(({ tag }) => equalBytes(tag, 0, tag.length, keys.bytes, 0, length)))
        // Without a limit, queued tuples still need a group, which makes them ready in batches.
        rows.setLimitGroup(row, this.groupOf(space, tuple) || hashedKeys(space));
    }
    for (const key of this.#groups.keys()) {
      const group = this.#groups.get(key);
      if (group?.limit.space !== space) continue;
      Object.assign(group, { ready: 0, held: 0, waiting: undefined });
      this.#unused.set(key, endOfTakes(group));
    }
    // A queue is cheap to fill only from the oldest tuple on.
    limited.sort((one, other) => rows.counter(one) - rows.counter(other));
    for (const row of limited) {
      // Delayed and dead tuples do not count, and need no group yet.
      const state = rows.state(row);
      if (state !== 'delayed' && state !== 'dead') this.changed(row, undefined, state);
    }
  }

  /** The group of a tuple, as `TupleRows.limitGroup`. 0 if its tag has no limit. */
  groupOf(space: SpaceId, tuple: Uint8Array): number {
    if (this.#spaces.size === 0 || !this.#spaces.has(space)) return 0;
    // Call this before reading `keys.bytes`, because it can reallocate the buffer.
    const length = readTag(tuple);
    const limit = this.#limitOf(space, keys.bytes, length);
    if (limit === undefined) return 0;
    if (limit.tags.length > 1) {
      keys.reset();
      for (const byte of limit.tag) keys.byte(byte);
    }
    for (const field of limit.fields) {
      keys.byte(field);
      writeFieldKey(keys, tuple, offsets, field);
    }
    return hashedKeys(space);
  }

  /**
   * Whether a tuple that is not queued can be ready now. `isHeld`: a client has it, so it already
   * counts.
   */
  admits(group: number, isHeld: boolean): boolean {
    const found = group === 0 ? undefined : this.#groups.get(group);
    if (found === undefined) return true;
    return found.waiting === undefined && this.#room(found, isHeld ? 1 : 0) > 0;
  }

  /** Whether another waiting tuple of the group can be ready now. */
  hasRoom(group: LimitGroup): boolean {
    return this.#room(group, 0) > 0;
  }

  /** The oldest waiting tuple, or `noRow`. */
  firstOf({ waiting }: LimitGroup): Row {
    const counter = waiting?.first((each) => this.#isWaiting(each));
    return counter === undefined ? noRow : this.#state.tuples.rowOfCounter(counter);
  }

  /**
   * When takes of a full group stop counting, so that another tuple can be ready. Infinity if it
   * must wait for something else, such as the end of a claim.
   */
  nextRoomMs(group: LimitGroup): number {
    const { limit, held, ready } = group;
    if (held + ready >= limit.atOnce) return Number.POSITIVE_INFINITY;
    return Math.min(...this.#counting(group).map(({ endMs }) => endMs));
  }

  /** Call it for each change of a tuple with a limit. Undefined: the tuple is new, or removed. */
  changed(row: Row, from: TupleState | undefined, to: TupleState | undefined): void {
    if (isHeld(from) && isHeld(to)) return;
    const { tuples } = this.#state;
    const key = tuples.rows.limitGroup(row);
    const group =
      this.#groups.get(key) ?? this.#add(key, tuples.rows.space(row), tagged(tuples, row));
    if (from !== to) {
      this.#count(group, row, from, -1);
      this.#count(group, row, to, 1);
      if (isHeld(to) && from !== undefined) this.#countTakes(group);
    }
    this.#giveTurn(group);
    if (group.waiting === undefined && group.ready + group.held === 0) this.#rest(key, group);
  }

  #count(group: LimitGroup, row: Row, state: TupleState | undefined, by: 1 | -1): void {
    if (state === 'ready') group.ready += by;
    else if (isHeld(state)) group.held += by;
    else if (state === 'queued') {
      const counter = this.#state.tuples.rows.counter(row);
      group.waiting ??= new AgeQueue();
      if (by > 0) group.waiting.add(counter);
      else group.waiting.remove(counter, (each) => this.#isWaiting(each));
      if (group.waiting.size === 0) group.waiting = undefined;
    }
  }

  #isWaiting(counter: number): boolean {
    const { tuples } = this.#state;
    const row = tuples.rowOfCounter(counter);
    return row !== noRow && tuples.rows.state(row) === 'queued';
  }

  /** Forgets the take of a tuple at this time, because its worker has not begun the work. */
  refund(row: Row, takenAtMs: number): void {
    const group = this.#groups.get(this.#state.tuples.rows.limitGroup(row));
    if (group === undefined) return;
    group.takes = withoutTake(group.takes, group.limit, takenAtMs);
  }

  #countTakes(group: LimitGroup): void {
    if (group.limit.max === Number.POSITIVE_INFINITY) return;
    group.takes = withTake(group.takes, group.limit, this.#state.timestampMs);
  }

  /** The takes that count now. */
  #counting({ takes }: LimitGroup): readonly TakesUntil[] {
    const { timestampMs } = this.#state;
    return takes.length === 0 ? takes : takes.filter(({ endMs }) => endMs > timestampMs);
  }

  /** How many more tuples can be ready now, if `leaving` of those that clients have return. */
  #room(group: LimitGroup, leaving: number): number {
    const { limit, ready, held } = group;
    const taken = this.#counting(group).reduce((sum, { count }) => sum + count, 0);
    return Math.min(limit.atOnce - held + leaving, limit.max - taken) - ready;
  }

  #add(key: number, space: SpaceId, tuple: Uint8Array): LimitGroup {
    const length = readTag(tuple);
    const limit =
      this.#limitOf(space, keys.bytes, length) ?? withoutLimit(space, keys.bytes.slice(0, length));
    const group = newGroup(limit);
    this.#groups.set(key, group);
    return group;
  }

  /** Schedules the removal of an empty group for when its takes no longer count. */
  #rest(key: number, resting: LimitGroup): void {
    this.#unused.set(key, endOfTakes(resting));
    // Remove up to two due groups per call, so that they cannot pile up and no entry is slow.
    for (let left = 2; left > 0; left -= 1) {
      const due = this.#unused.takeDue(this.#state.timestampMs);
      const group = due === undefined ? undefined : this.#groups.get(due);
      if (due === undefined || group === undefined) return;
      if (group.waiting === undefined && group.ready + group.held === 0) this.#groups.delete(due);
    }
  }

  /** The limit of the tag whose key is at the beginning of `bytes`. */
  #limitOf(space: SpaceId, bytes: Uint8Array, length: number): Limit | undefined {
    return this.#spaces
      .get(space)
      ?.limits.find(({ tags }) =>
        tags.some((tag) => equalBytes(tag, 0, tag.length, bytes, 0, length)),
      );
  }

  /** The limits and the takes that count, for the header of a snapshot. */
  saved(): { readonly takeLimits: LimitCommand[]; readonly recentTakes: RecentTakes[] } {
    const recentTakes: RecentTakes[] = [];
    for (const key of this.#groups.keys()) {
      const group = present(this.#groups.get(key), 'a key has a group');
      const takes = [...this.#counting(group)].sort((one, other) => one.endMs - other.endMs);
      const { space, position } = group.limit;
      if (takes.length > 0) recentTakes.push({ group: key, space, position, takes });
    }
    return { takeLimits: this.#spaces.values().map(({ command }) => command), recentTakes };
  }

  /** Loads what `saved` returned, before the tuples. Returns false if it is invalid. */
  load(takeLimits: readonly LimitCommand[], recentTakes: readonly RecentTakes[]): boolean {
    for (const command of takeLimits) this.set(command);
    for (const { group: key, space, position, takes } of recentTakes) {
      const limit = this.#spaces.get(space)?.limits[position];
      if (limit === undefined) return false;
      const group = { ...newGroup(limit), takes };
      this.#groups.set(key, group);
      this.#rest(key, group);
    }
    return true;
  }

  /** Call it before the partition's clock is set. `moved` converts a time to the new clock. */
  moveTimes(moved: (timeMs: number) => number): void {
    for (const key of this.#groups.keys()) {
      const group = present(this.#groups.get(key), 'a key has a group');
      if (group.takes.length === 0) continue;
      group.takes = this.#counting(group).map(({ endMs, count }) => ({
        endMs: moved(endMs),
        count,
      }));
      this.#unused.set(key, endOfTakes(group));
    }
  }

  /** Removes all limits. */
  clear(): void {
    this.#spaces.clear();
    this.#groups.clear();
    this.#unused = new DeadlineHeap();
    this.#changed.clear();
    this.#postponed.clear();
  }

  /** Checks all groups. Expensive, for tests. */
  verify(): void {
    const { rows } = this.#state.tuples;
    const counts = new Map<number, { ready: number; held: number; queued: number }>();
    for (let row = 0 as Row; row < rows.rowCount; row = (row + 1) as Row) {
      if (rows.isFree(row) || rows.limitGroup(row) === 0) continue;
      const count = counts.get(rows.limitGroup(row)) ?? { ready: 0, held: 0, queued: 0 };
      counts.set(rows.limitGroup(row), count);
      if (rows.isReady(row)) count.ready += 1;
      if (rows.isHeld(row)) count.held += 1;
      if (rows.state(row) === 'queued') count.queued += 1;
    }
    assert(this.#changed.size === 0, 'the waiting tuples of a group must have their turn');
    for (const [key, { ready, held, queued }] of counts) {
      const group = this.#groups.get(key);
      assert((group?.ready ?? 0) === ready, 'wrong number of ready tuples with a limit');
      assert((group?.held ?? 0) === held, 'wrong number of taken tuples with a limit');
      assert((group?.waiting?.size ?? 0) === queued, 'wrong number of queued tuples with a limit');
      if (group === undefined || queued === 0 || this.#postponed.has(group)) continue;
      const first = this.firstOf(group);
      const nextMs = this.hasRoom(group) ? this.#state.timestampMs : this.nextRoomMs(group);
      assert(rows.dueMs(first) <= nextMs, 'a queued tuple must be ready when there is room');
    }
  }
}

function newGroup(limit: Limit): LimitGroup {
  return { limit, ready: 0, held: 0, waiting: undefined, takes: [] };
}

function endOfTakes({ takes }: LimitGroup): number {
  return Math.max(0, ...takes.map(({ endMs }) => endMs));
}

function isHeld(state: TupleState | undefined): boolean {
  return state === 'handed' || state === 'claimed';
}

/** The bytes of a tuple, or of its stub if that has the tag. */
function tagged(tuples: TupleStore, row: Row): Uint8Array {
  const stub = tuples.rows.stubBytes(row) > 0 ? tuples.stub(row) : undefined;
  return stub && isComplete(stub, offsets.scan(stub).start(0)) ? stub : tuples.bytesOf(row);
}

/** Writes the key of the tuple's tag to the beginning of `keys`, and returns its length. */
function readTag(tuple: Uint8Array): number {
  keys.reset();
  writeFieldKey(keys, tuple, offsets.scan(tuple), 0);
  return keys.position;
}

/** The group whose tag and fields are in `keys`. */
function hashedKeys(space: SpaceId): number {
  keys.uint32(space);
  hashInto(keys.bytes, 0, keys.position, hash);
  return limitGroupsFrom + (hash.high % 2 ** 19) * 2 ** 32 + hash.low + 1;
}

function isSame(one: Uint8Array, other: Uint8Array): boolean {
  return equalBytes(one, 0, one.length, other, 0, other.length);
}

function without(all: readonly Sharing[], others: readonly Sharing[]): readonly Sharing[] {
  return all.filter(
    ({ tag, first }) => !others.some((each) => isSame(each.tag, tag) && isSame(each.first, first)),
  );
}

function compile({ space, takeLimits }: LimitCommand): readonly Limit[] {
  return takeLimits.map(({ fields, atOnce, max, perMs, ...tagged }, position) => ({
    space,
    position,
    fields,
    perMs,
    tag: keyOf(tagged.tag),
    tags: tagsOfRule(tagged).map((tag) => keyOf(tag)),
    atOnce: atOnce === 0 ? Number.POSITIVE_INFINITY : atOnce,
    max: max === 0 ? Number.POSITIVE_INFINITY : max,
  }));
}

function withoutLimit(space: SpaceId, tag: Uint8Array): Limit {
  const [atOnce, max] = [Number.POSITIVE_INFINITY, Number.POSITIVE_INFINITY];
  return { space, position: -1, tag, tags: [tag], fields: [], atOnce, max, perMs: 0 };
}
