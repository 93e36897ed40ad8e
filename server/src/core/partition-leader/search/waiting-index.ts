/**
 * Finds the waiting calls that match a new tuple, and which of them gets it: the one that has waited
 * longest.
 */
import {
  type CompiledPattern,
  FieldHashes,
  type FieldOffsets,
  hashOfKey,
  hashOfPattern,
  MATCHES,
  matching,
  missedBy,
  NumberMap,
  shapeOf,
  type Template,
} from '@tuplet/proto';
import type { SpaceId } from '../../../base/ids.ts';
import type { Query } from '../../../schema/gen/coordination.ts';
import { rowBytes, work } from './comparison-budget.ts';

/**
 * How many different combinations of fixed fields in a space have their own lines of waiting calls. All
 * other calls share a line.
 */
const waiterShapesMax = 64;
/**
 * If an `any_of` has up to this many values, a waiting call is in one line for each. Otherwise it
 * is in the general line.
 */
const waiterPlacesMax = 16;
/** A waiting call whose template is already compared costs as much as comparing this many bytes. */
const placeBytes = rowBytes / 8;

/** Memory of a place that has a line of its own, in bytes. */
const lineBytes = 256;

/** The properties of a waiting call that decide its place in a line. */
export interface Waiting {
  readonly query: Query;
  /**
   * When the call arrived, by the node's monotonic clock, minus the time that it has already waited
   * at other leaders.
   */
  readonly arrivalMs: number;
  /** If two calls have the same time, the lower serial arrived first. */
  readonly serial: number;
  /** Its places in lines, linked by `other`. Undefined if there are none. */
  place: Place | undefined;
}

/** Whether `a` arrived before `b`. */
function isBefore(a: Waiting, b: Waiting): boolean {
  return a.arrivalMs < b.arrivalMs || (a.arrivalMs === b.arrivalMs && a.serial < b.serial);
}

/** The place of a waiting call in a line. */
export class Place {
  readonly waiting: Waiting;
  readonly line: WaitingLine;
  /** Another place of the same call. */
  readonly other: Place | undefined;
  previous: Place | undefined = undefined;
  next: Place | undefined = undefined;

  constructor(waiting: Waiting, line: WaitingLine) {
    this.waiting = waiting;
    this.line = line;
    this.other = waiting.place;
  }
}

/** Waiting calls, as a linked list that is sorted by arrival. */
class WaitingLine {
  /** The map that contains this line, and its key there. */
  readonly lines: NumberMap<WaitingLine>;
  readonly hash: number;
  head: Place | undefined = undefined;
  /** The `work.comparedEnd` at which its calls were skipped last. */
  skippedEnd = 0;
  #tail: Place | undefined = undefined;
  /** The last place that was inserted into the middle. The next one often belongs next to it. */
  #near: Place | undefined = undefined;

  constructor(lines: NumberMap<WaitingLine>, hash: number) {
    this.lines = lines;
    this.hash = hash;
    lines.set(hash, this);
  }

  /**
   * Inserts a place. New calls belong at the end, returning ones near the start. After a change of
   * leader, the calls of a router arrive together. So the search runs from both ends and from the
   * last inserted place at the same time.
   */
  insert(place: Place): void {
    let before = this.#tail;
    let after = this.head;
    let near = this.#near;
    while (before !== undefined && after !== undefined) {
      // Two alternatives of a template can be in the same list. Their order does not matter.
      if (!isBefore(place.waiting, before.waiting)) {
        this.#link(before, place, before.next);
        return;
      }
      if (isBefore(place.waiting, after.waiting)) {
        this.#link(after.previous, place, after);
        return;
      }
      if (near !== undefined) {
        const isBehind = !isBefore(place.waiting, near.waiting);
        const { next } = near;
        if (isBehind && next !== undefined && isBefore(place.waiting, next.waiting)) {
          this.#link(near, place, next);
          return;
        }
        near = isBehind ? next : near.previous;
      }
      before = before.previous;
      after = after.next;
    }
    this.#link(undefined, place, undefined);
  }

  remove(place: Place): void {
    const { previous, next } = place;
    if (this.#near === place) this.#near = previous ?? next;
    if (previous === undefined) this.head = next;
    else previous.next = next;
    if (next === undefined) this.#tail = previous;
    else next.previous = previous;
  }

  #link(previous: Place | undefined, place: Place, next: Place | undefined): void {
    place.previous = previous;
    place.next = next;
    if (previous === undefined) this.head = place;
    else previous.next = place;
    if (next === undefined) this.#tail = place;
    else next.previous = place;
    if (previous !== undefined && next !== undefined) this.#near = place;
  }
}

/** The calls whose templates fix the same fields, by the hash of these fields. */
interface Shape {
  readonly fields: readonly number[];
  readonly lines: NumberMap<WaitingLine>;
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

/** An upper bound of the memory that a call with this template needs in an index, in bytes. */
export function placesBytes({ alternatives }: Template): number {
  let places = 0;
  for (const { matchers } of alternatives) {
    const anyOf = matchers.find(({ kind }) => kind === 'any-of');
    places += anyOf?.kind === 'any-of' ? Math.min(anyOf.keys.length, waiterPlacesMax) : 1;
  }
  return places * lineBytes;
}

/** The place of all other calls. */
const general: Lookup = { fields: [], hashes: [0] };

/**
 * Finds the waiting calls that match a tuple. There is a line of calls for each hash of the fixed
 * fields, and a call is in one line for each alternative of its template. So the cost depends on
 * the number of likely matches, and not on the number of waiting calls.
 */
export class WaitingIndex<W extends Waiting> {
  readonly #skipped: (waiting: W) => void;
  /** By space, and then by the names of the fixed fields. */
  readonly #spaces = new Map<SpaceId, Map<string, Shape>>();
  /** The last piece of work in which all calls of a space were skipped. */
  readonly #skippedEnds = new WeakMap<Map<string, Shape>, number>();
  #count = 0;

  /**
   * `skipped` is called for each call that could not be compared with a tuple, because the current
   * piece of work has compared too much. The call must search instead.
   */
  constructor(skipped: (waiting: W) => void) {
    this.#skipped = skipped;
  }

  get count(): number {
    return this.#count;
  }

  /** Adds a call that is not in the index. Calls are sorted by arrival. */
  add(waiting: W): void {
    const { space, template } = waiting.query;
    const shapes = this.#spaces.get(space) ?? new Map<string, Shape>();
    this.#spaces.set(space, shapes);
    for (const pattern of template.alternatives) {
      const { fields, hashes } = placesOf(pattern, shapes);
      const shape = shapes.get(fields.join()) ?? { fields, lines: new NumberMap() };
      shapes.set(fields.join(), shape);
      for (const hash of hashes) {
        const line = shape.lines.get(hash) ?? new WaitingLine(shape.lines, hash);
        waiting.place = new Place(waiting, line);
        line.insert(waiting.place);
      }
    }
    this.#count += 1;
  }

  /** Removes a call. Does nothing if it is not in the index. */
  remove(waiting: W): void {
    if (waiting.place === undefined) return;
    const { space } = waiting.query;
    const shapes = this.#spaces.get(space);
    for (let place: Place | undefined = waiting.place; place !== undefined; place = place.other) {
      const { line } = place;
      line.remove(place);
      if (line.head === undefined) line.lines.delete(line.hash);
      if (line.lines.size > 0) continue;
      for (const [name, { lines }] of shapes ?? []) if (lines.size === 0) shapes?.delete(name);
    }
    if (shapes?.size === 0) this.#spaces.delete(space);
    waiting.place = undefined;
    this.#count -= 1;
  }

  /**
   * Returns the first call that matches the tuple and that `accepts`, if given, does not reject.
   * Undefined if there is none. `accepts` can also be called for later calls.
   */
  first(
    space: SpaceId,
    tuple: Uint8Array,
    offsets: FieldOffsets,
    accepts?: (waiting: W) => boolean,
  ): W | undefined {
    let best: W | undefined;
    looks += 1;
    for (const line of this.#linesFor(space, tuple, offsets)) {
      for (let place = line.head; place !== undefined; place = place.next) {
        const waiting = place.waiting as W;
        if (best !== undefined && !isBefore(waiting, best)) break;
        if (!this.#matches(waiting, tuple, offsets) || accepts?.(waiting) === false) continue;
        best = waiting;
        break;
      }
    }
    return best;
  }

  /** All calls that match the tuple, each once, in no particular order. */
  all(space: SpaceId, tuple: Uint8Array, offsets: FieldOffsets): readonly W[] {
    const found = new Set<W>();
    looks += 1;
    for (const line of this.#linesFor(space, tuple, offsets))
      for (let place = line.head; place !== undefined; place = place.next)
        if (this.#matches(place.waiting as W, tuple, offsets)) found.add(place.waiting as W);
    return [...found];
  }

  /**
   * Whether it is worth reading a tuple of this space from its file. If too much was compared, it is not,
   * and all calls in the space search instead.
   */
  wantsTuple(space: SpaceId): boolean {
    const shapes = this.#spaces.get(space);
    if (shapes === undefined) return false;
    if (matching.bytes < work.comparedEnd) return true;
    if (this.#skippedEnds.get(shapes) === work.comparedEnd) return false;
    this.#skippedEnds.set(shapes, work.comparedEnd);
    for (const { lines } of shapes.values()) for (const line of lines.values()) this.#skip(line);
    return false;
  }

  /** The lines of all calls that may match. */
  #linesFor(space: SpaceId, tuple: Uint8Array, offsets: FieldOffsets): readonly WaitingLine[] {
    const shapes = this.#spaces.get(space);
    if (shapes === undefined) return [];
    const hashes = new FieldHashes(tuple, offsets);
    const found: WaitingLine[] = [];
    for (const { fields, lines } of shapes.values()) {
      if ((fields.at(-1) ?? -1) >= offsets.arity) continue;
      const line = lines.get(hashes.of(fields) >>> 1);
      if (line === undefined) continue;
      if (matching.bytes < work.comparedEnd) found.push(line);
      else this.#skip(line);
    }
    return found;
  }

  /**
   * Lets all calls of a line search, because too much was compared. Once is enough in a piece of work, which
   * can have a thousand tuples.
   */
  #skip(line: WaitingLine): void {
    if (line.skippedEnd === work.comparedEnd) return;
    line.skippedEnd = work.comparedEnd;
    for (let place = line.head; place !== undefined; place = place.next)
      this.#skipped(place.waiting as W);
  }

  /**
   * Whether a waiting call matches the tuple. If many calls share a template, the tuple is compared with
   * it only once.
   */
  #matches(waiting: W, tuple: Uint8Array, offsets: FieldOffsets): boolean {
    const { template } = waiting.query;
    matching.bytes += placeBytes;
    if (Math.abs(template.compared) === looks) return template.compared > 0;
    if (matching.bytes < work.comparedEnd) {
      matching.bytes += rowBytes;
      const missed = missedBy(template, tuple, offsets, 0, work.comparedEnd);
      const isMatch = missed === MATCHES;
      if (isMatch || missed === template.alternatives.length) {
        template.compared = isMatch ? looks : -looks;
        return isMatch;
      }
    }
    this.#skipped(waiting);
    return false;
  }
}

/**
 * Number of tuples that were compared by all indexes. It is global because partitions share
 * templates.
 */
let looks = 0;

/** The lines of an alternative. V8 stores hashes of 31 bits without extra memory. */
function placesOf(pattern: CompiledPattern, shapes: ReadonlyMap<string, Shape>): Lookup {
  const { fields, hashes } = lookupOf(pattern) ?? general;
  const isUsed = shapes.size < waiterShapesMax || shapes.has(fields.join());
  if (!isUsed || hashes.length > waiterPlacesMax) return general;
  return { fields, hashes: [...new Set(hashes.map((hash) => hash >>> 1))] };
}
