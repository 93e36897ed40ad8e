/** Finds the waiting calls that match a new tuple, and the first of them. */
import {
  type CompiledPattern,
  FieldHashes,
  type FieldOffsets,
  hashOfKey,
  hashOfPattern,
  MATCHES,
  missedBy,
  NumberMap,
  shapeOf,
  type Template,
} from '@tuplet/proto';
import type { SpaceId } from '../../../base/ids.ts';
import type { Query } from '../../../schema/gen/coordination.ts';
import type { ComparisonMeter } from '../../partition/store/comparison-meter.ts';
import { rowBytes } from './comparison-costs.ts';
import { compareRanked, isEarlier } from './ranked-list.ts';
import { RankedTree, type TreeItem, TreeNode } from './ranked-tree.ts';

/**
 * How many different combinations of fixed fields in a space have their own buckets of waiting calls. All
 * other calls share a bucket.
 */
const waiterShapesMax = 64;
/**
 * If an `any_of` has up to this many values, a waiting call is in one bucket for each. Otherwise it
 * is in the general bucket.
 */
const waiterPlacesMax = 16;
/** A waiting call whose template is already compared costs as much as comparing this many bytes. */
const placeBytes = rowBytes / 8;

/** Memory of a place that has a bucket of its own, in bytes. */
const bucketBytes = 256;

/** A waiting call, or a lane of them. */
export interface Waiting extends TreeItem {
  readonly query: Query;
  /** Those with the same one take turns. */
  readonly rivals?: object | undefined;
  /** Those of one kind have the same rivals, and their `least` means the same. */
  readonly kind?: string | undefined;
  /** Its entries in buckets, linked by `other`. Undefined if there are none. */
  entry: IndexEntry | undefined;
}

/** The place of a waiting call in a bucket. */
export class IndexEntry extends TreeNode<Waiting> {
  readonly bucket: Bucket;
  /** Another entry of the same call. */
  readonly other: IndexEntry | undefined;

  constructor(waiting: Waiting, bucket: Bucket) {
    super(waiting);
    this.bucket = bucket;
    this.other = waiting.entry;
  }
}

/** The waiting calls of one kind whose templates fix the same values. */
class Bucket extends RankedTree<Waiting> {
  readonly kind: string | undefined;
  readonly space: SpaceId;
  /** The map that leads to this bucket, and its key there. */
  readonly buckets: NumberMap<Bucket>;
  readonly hash: number;
  /** The bucket of another kind with the same hash. */
  sibling: Bucket | undefined;
  /** The piece of work in which its calls were skipped last. */
  skippedIn = 0;

  constructor({ kind, query }: Waiting, buckets: NumberMap<Bucket>, hash: number) {
    super();
    this.kind = kind;
    this.space = query.space;
    this.buckets = buckets;
    this.hash = hash;
    this.sibling = buckets.get(hash);
    buckets.set(hash, this);
  }

  /** Call it when it is empty. */
  unlink(): void {
    const { buckets, hash, sibling } = this;
    let before = buckets.get(hash);
    if (before !== this) {
      while (before !== undefined && before.sibling !== this) before = before.sibling;
      if (before !== undefined) before.sibling = sibling;
    } else if (sibling === undefined) buckets.delete(hash);
    else buckets.set(hash, sibling);
  }
}

/** The calls whose templates fix the same fields, by the hash of these fields. */
interface Shape {
  readonly fields: readonly number[];
  readonly buckets: NumberMap<Bucket>;
}

/** The fields that an alternative of a template fixes, and the hashes of its matches. */
interface Lookup {
  readonly fields: readonly number[];
  readonly hashes: readonly number[];
}

/** Undefined if the alternative fixes no field. */
function lookupOf(pattern: CompiledPattern): Lookup | undefined {
  const fields = shapeOf(pattern);
  if (fields.length > 0) return { fields, hashes: [hashOfPattern(pattern, fields)] };
  for (const [field, matcher] of pattern.matchers.entries())
    if (matcher.kind === 'any-of')
      return { fields: [field], hashes: matcher.keys.map((key) => hashOfKey(key)) };
  return undefined;
}

/** A name for the values that a template fixes. */
export function nameOfFixedValues({ alternatives }: Template): string {
  return alternatives.map((pattern) => lookupOf(pattern)?.hashes[0]).join();
}

/** An upper bound of the memory that a call with this template needs in an index, in bytes. */
export function placesBytes({ alternatives }: Template): number {
  let places = 0;
  for (const { matchers } of alternatives) {
    const anyOf = matchers.find(({ kind }) => kind === 'any-of');
    places += anyOf?.kind === 'any-of' ? Math.min(anyOf.keys.length, waiterPlacesMax) : 1;
  }
  return places * bucketBytes;
}

/** The bucket of all other calls. */
const general: Lookup = { fields: [], hashes: [0] };

/**
 * Finds the waiting calls that match a tuple. There is a bucket of calls for each hash of the fixed
 * fields, and a call is in one bucket for each alternative of its template. So the cost depends on
 * the number of likely matches, and not on the number of waiting calls.
 */
export class WaitingIndex<W extends Waiting> {
  readonly #skipped: (waiting: W) => void;
  /** By space, and then by the names of the fixed fields. */
  readonly #spaces = new Map<SpaceId, Map<string, Shape>>();
  /** The last piece of work in which all calls of a space were skipped. */
  readonly #skippedIn = new WeakMap<Map<string, Shape>, number>();
  #count = 0;
  #reportsSkips = true;
  readonly #comparisons: ComparisonMeter;

  /**
   * `skipped` is called for each call that could not be compared with a tuple, because the current
   * piece of work has compared too much. The call must search instead.
   */
  constructor(skipped: (waiting: W) => void, comparisons: ComparisonMeter) {
    this.#comparisons = comparisons;
    this.#skipped = skipped;
  }

  get count(): number {
    return this.#count;
  }

  /**
   * Runs a lookup of a tuple that is not new, without calling `skipped`. Otherwise a search that makes such lookups
   * could cause itself again and again. A call that cannot be compared counts as no match.
   */
  withoutSkips<Result>(lookUp: () => Result): Result {
    const reportsSkips = this.#reportsSkips;
    this.#reportsSkips = false;
    try {
      return lookUp();
    } finally {
      this.#reportsSkips = reportsSkips;
    }
  }

  /** Adds a call that is not in the index. */
  add(waiting: W): void {
    const { space, template } = waiting.query;
    const shapes = this.#spaces.get(space) ?? new Map<string, Shape>();
    this.#spaces.set(space, shapes);
    for (const pattern of template.alternatives) {
      const { fields, hashes } = placesOf(pattern, shapes);
      const shape = shapes.get(fields.join()) ?? { fields, buckets: new NumberMap() };
      shapes.set(fields.join(), shape);
      for (const hash of hashes) {
        let bucket = shape.buckets.get(hash);
        while (bucket !== undefined && bucket.kind !== waiting.kind) bucket = bucket.sibling;
        bucket ??= new Bucket(waiting, shape.buckets, hash);
        waiting.entry = new IndexEntry(waiting, bucket);
        bucket.insert(waiting.entry);
      }
    }
    this.#count += 1;
  }

  /** Call it when the rank of a call has changed. */
  move(waiting: W): void {
    for (let entry = waiting.entry; entry !== undefined; entry = entry.other)
      entry.bucket.remove(entry);
    for (let entry = waiting.entry; entry !== undefined; entry = entry.other)
      entry.bucket.insert(entry);
  }

  /** Removes a call. Does nothing if it is not in the index. */
  remove(waiting: W): void {
    if (waiting.entry === undefined) return;
    const { space } = waiting.entry.bucket;
    const shapes = this.#spaces.get(space);
    for (
      let entry: IndexEntry | undefined = waiting.entry;
      entry !== undefined;
      entry = entry.other
    ) {
      const { bucket } = entry;
      bucket.remove(entry);
      if (bucket.isEmpty) bucket.unlink();
      if (bucket.buckets.size > 0) continue;
      for (const [name, { buckets }] of shapes ?? []) if (buckets.size === 0) shapes?.delete(name);
    }
    if (shapes?.size === 0) this.#spaces.delete(space);
    waiting.entry = undefined;
    this.#count -= 1;
  }

  /**
   * Returns the first call that matches the tuple and that `accepts`. That can also be called for later calls. If
   * `lacks` is true of a call, those of its kind that are no more modest are passed over without a comparison.
   *
   * Semantics 16.2: of the calls with the highest priority, each set of rivals chooses one, and the oldest wins.
   */
  first(
    space: SpaceId,
    tuple: Uint8Array,
    offsets: FieldOffsets,
    accepts?: (waiting: W) => boolean,
    lacks?: (waiting: W) => boolean,
  ): W | undefined {
    const fits = (waiting: W): boolean =>
      this.#matches(waiting, tuple, offsets) && accepts?.(waiting) !== false;
    const chosen: W[] = [];
    looks += 1;
    for (const bucket of this.#bucketsFor(space, tuple, offsets)) {
      const first = bucket.first(fits, lacks);
      if (first === undefined) continue;
      const at = chosen.findIndex(({ rivals }) => rivals === first.rivals);
      const rival = chosen[at];
      if (rival === undefined) chosen.push(first);
      else if (isEarlier(first, rival)) chosen[at] = first;
    }
    return chosen.length > 1 ? chosen.sort(compareRanked)[0] : chosen[0];
  }

  /** All calls that match the tuple, each once, in no particular order. */
  all(space: SpaceId, tuple: Uint8Array, offsets: FieldOffsets): readonly W[] {
    const found = new Set<W>();
    looks += 1;
    for (const bucket of this.#bucketsFor(space, tuple, offsets))
      for (const waiting of bucket.filter((each) => this.#matches(each, tuple, offsets)))
        found.add(waiting);
    return [...found];
  }

  /**
   * Whether it is worth reading a tuple of this space from its file. If too much was compared, it is not,
   * and all calls in the space search instead.
   */
  wantsTuple(space: SpaceId): boolean {
    const shapes = this.#spaces.get(space);
    if (shapes === undefined) return false;
    if (!this.#comparisons.isSpent) return true;
    if (!this.#reportsSkips || this.#skippedIn.get(shapes) === this.#comparisons.piece)
      return false;
    this.#skippedIn.set(shapes, this.#comparisons.piece);
    for (const { buckets } of shapes.values())
      for (const first of buckets.values())
        for (let bucket: Bucket | undefined = first; bucket; bucket = bucket.sibling)
          this.#skip(bucket);
    return false;
  }

  /** The buckets of all calls that may match. */
  #bucketsFor(space: SpaceId, tuple: Uint8Array, offsets: FieldOffsets): readonly RankedTree<W>[] {
    const shapes = this.#spaces.get(space);
    if (shapes === undefined) return [];
    const hashes = new FieldHashes(tuple, offsets, this.#comparisons);
    const found: Bucket[] = [];
    for (const { fields, buckets } of shapes.values()) {
      if ((fields.at(-1) ?? -1) >= offsets.arity) continue;
      for (let bucket = buckets.get(hashes.of(fields) >>> 1); bucket; bucket = bucket.sibling) {
        this.#comparisons.add(placeBytes);
        if (!this.#comparisons.isSpent) found.push(bucket);
        else this.#skip(bucket);
      }
    }
    return found as RankedTree<Waiting>[] as RankedTree<W>[];
  }

  /**
   * Lets all calls of a bucket search, because too much was compared. Once is enough in a piece of work, which
   * can have a thousand tuples.
   */
  #skip(bucket: Bucket): void {
    if (!this.#reportsSkips || bucket.skippedIn === this.#comparisons.piece) return;
    bucket.skippedIn = this.#comparisons.piece;
    for (const waiting of bucket.filter(() => true)) this.#skipped(waiting as W);
  }

  /**
   * Whether a waiting call matches the tuple. If many calls share a template, the tuple is compared with
   * it only once.
   */
  #matches(waiting: W, tuple: Uint8Array, offsets: FieldOffsets): boolean {
    const { template } = waiting.query;
    this.#comparisons.add(placeBytes);
    if (Math.abs(template.compared) === looks) return template.compared > 0;
    if (!this.#comparisons.isSpent) {
      this.#comparisons.add(rowBytes);
      const missed = missedBy(
        template,
        tuple,
        offsets,
        this.#comparisons,
        0,
        this.#comparisons.end,
      );
      const isMatch = missed === MATCHES;
      if (isMatch || missed === template.alternatives.length) {
        template.compared = isMatch ? looks : -looks;
        return isMatch;
      }
    }
    if (this.#reportsSkips) this.#skipped(waiting);
    return false;
  }
}

/**
 * Number of tuples that were compared by all indexes. It is global because partitions share
 * templates.
 */
let looks = 0;

/** The buckets of an alternative. V8 stores hashes of 31 bits without extra memory. */
function placesOf(pattern: CompiledPattern, shapes: ReadonlyMap<string, Shape>): Lookup {
  const { fields, hashes } = lookupOf(pattern) ?? general;
  const isUsed = shapes.size < waiterShapesMax || shapes.has(fields.join());
  if (!isUsed || hashes.length > waiterPlacesMax) return general;
  return { fields, hashes: [...new Set(hashes.map((hash) => hash >>> 1))] };
}
