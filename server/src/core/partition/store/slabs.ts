/**
 * Stores the bytes of tuples in chunks outside the JavaScript heap. The bytes of a tuple never
 * change. Only compaction moves them.
 */
import { copyBytes } from '@tuplet/proto';
import { assert, present } from '../../../base/assert.ts';

/**
 * Size of the chunks for copies of tuples in answers, in bytes. A chunk is freed with its last
 * copy.
 */
const copyChunkBytes = 16_384;
/** Copies up to this size share a chunk, in bytes. Larger ones get their own array. */
const copyBytesMax = 1_024;
/**
 * Memory of removed tuples is freed only if it is at least this large, in bytes. Less would not
 * matter.
 */
const slabDeadBytesMin = 524_288;
/**
 * How many empty chunks of 64 KiB are kept for later. A queue with constant traffic always needs
 * new ones.
 */
const slabSparesMax = 8;

/** Location of a tuple's bytes: chunk × 2^14 + offset in units of four bytes. */
export type SlabPlace = number;

const unitBytes = 4;
const offsetBits = 14;
const offsetMask = (1 << offsetBits) - 1;
const chunkBytes = unitBytes << offsetBits;
const chunksMax = 2 ** (32 - offsetBits);
/**
 * Larger tuples get a chunk of their own. So at most a quarter of a shared chunk is unused at its
 * end.
 */
const sharedBytesMax = chunkBytes / 4;

/** The chunks, with the number of used bytes in each. */
export class Slabs {
  // Invariant: #chunks[i] is undefined if and only if i is in #vacant, or the chunk was freed
  // during a snapshot.
  readonly #chunks: (Uint8Array | undefined)[] = [];
  /** Used bytes of each chunk, in units of four. */
  readonly #live: number[] = [];
  readonly #vacant: number[] = [];
  readonly #spare: Uint8Array[] = [];
  readonly #retired: number[] = [];
  #isHeld = false;
  #current = -1;
  #offset = chunkBytes;
  /** The same two for `addApart`. */
  #apart = -1;
  #apartOffset = chunkBytes;
  /** The chunks that were added during a snapshot, which does not need them. */
  readonly #unheld = new Set<number>();
  #liveBytes = 0;
  #heldBytes = 0;
  /** The memory that `shortCopy` uses, and how much of it. */
  #copies = new Uint8Array(0);
  #copiedBytes = 0;

  /** Used bytes, rounded up to units of four. */
  get liveBytes(): number {
    return this.#liveBytes;
  }

  /** Size of all chunks, without spare ones. */
  get heldBytes(): number {
    return this.#heldBytes;
  }

  /**
   * Whether new tuples can be accepted. An eighth of the chunks is reserved, because a command
   * must always find room.
   */
  get hasRoom(): boolean {
    return this.#chunks.length - this.#vacant.length < (chunksMax / 8) * 7;
  }

  /**
   * Whether the current snapshot must be stopped, because the chunks that it needs leave hardly any
   * free ones.
   */
  get isHeldTooLong(): boolean {
    const used = this.#chunks.length - this.#vacant.length;
    return this.#retired.length > 0 && used > (chunksMax / 16) * 15;
  }

  /** Stores a copy of `source` from `from` to `to`. Returns its location. */
  add(source: Uint8Array, from = 0, to: number = source.length): SlabPlace {
    const size = roundUp(to - from);
    if (size > sharedBytesMax) return this.#addAlone(source.subarray(from, to), size);
    if (this.#offset + size > chunkBytes) this.#open();
    const chunk = this.#current;
    const offset = this.#offset;
    copyBytes(this.#chunk(chunk), offset, source, from, to);
    this.#offset = offset + size;
    this.#account(chunk, size);
    return ((chunk << offsetBits) | (offset / unitBytes)) >>> 0;
  }

  /**
   * Like `add`, but in other chunks. The stub of a tuple in a file must not keep a chunk from which the
   * large tuples around it will soon be moved.
   */
  addApart(source: Uint8Array): SlabPlace {
    this.#swapCurrent();
    const place = this.add(source);
    this.#swapCurrent();
    return place;
  }

  #swapCurrent(): void {
    [this.#current, this.#apart] = [this.#apart, this.#current];
    [this.#offset, this.#apartOffset] = [this.#apartOffset, this.#offset];
  }

  #isOpen(chunk: number): boolean {
    return chunk === this.#current || chunk === this.#apart;
  }

  /** Frees bytes. An empty chunk is used again when no snapshot needs it. */
  remove(place: SlabPlace, bytes: number): void {
    const chunk = place >>> offsetBits;
    this.#account(chunk, -roundUp(bytes));
    if (this.#live[chunk] === 0 && !this.#isOpen(chunk)) this.#retire(chunk);
  }

  /** The chunk at a location. With `startOf`, it can be read without creating a view. */
  chunkOf(place: SlabPlace): Uint8Array {
    return this.#chunk(place >>> offsetBits);
  }

  /** Offset of a location in its chunk, in bytes. */
  startOf(place: SlabPlace): number {
    return (place & offsetMask) * unitBytes;
  }

  /** Returns a view of stored bytes. */
  view(place: SlabPlace, size: number): Uint8Array {
    const start = this.startOf(place);
    return this.chunkOf(place).subarray(start, start + size);
  }

  /** Returns a copy of stored bytes that can be kept. */
  copy(place: SlabPlace, size: number): Uint8Array {
    const start = this.startOf(place);
    return this.chunkOf(place).slice(start, start + size);
  }

  /**
   * Returns a copy of stored bytes for short-lived use: a small copy keeps a chunk of memory that it
   * shares with others. V8 allocates arrays of more than 64 bytes outside its heap, which takes
   * 1.5 µs. A view of a shared chunk takes a seventh of that (measured, Node 20).
   */
  shortCopy(place: SlabPlace, size: number): Uint8Array {
    if (size > copyBytesMax) return this.copy(place, size);
    if (this.#copiedBytes + size > this.#copies.length) {
      this.#copies = new Uint8Array(copyChunkBytes);
      this.#copiedBytes = 0;
    }
    const start = this.#copiedBytes;
    this.#copiedBytes += size;
    this.copyInto(place, size, this.#copies, start);
    return this.#copies.subarray(start, this.#copiedBytes);
  }

  /** Copies stored bytes to `at` in `target`. */
  copyInto(place: SlabPlace, size: number, target: Uint8Array, at: number): void {
    const start = this.startOf(place);
    copyBytes(target, at, this.chunkOf(place), start, start + size);
  }

  /** Keeps freed bytes readable until `release`, for a snapshot. */
  hold(): void {
    assert(!this.#isHeld, 'only one snapshot can be written at a time');
    this.#isHeld = true;
  }

  /** Ends `hold`. */
  release(): void {
    assert(this.#isHeld, 'release needs a hold');
    this.#isHeld = false;
    this.#unheld.clear();
    for (const chunk of this.#retired.splice(0)) this.#vacate(chunk);
  }

  /** Whether a snapshot needs the freed bytes. Compaction must wait for its end. */
  get held(): boolean {
    return this.#isHeld;
  }

  /**
   * Shared chunks that should be compacted, because a quarter of each is unused. Empty while less
   * than a quarter of all bytes is unused, so that compaction stays cheap. With a limit of one half, a
   * split would leave half of the parent's chunks just above it.
   */
  victims(): Set<number> {
    const victims = new Set<number>();
    const dead = this.#heldBytes - this.#liveBytes;
    if (dead < slabDeadBytesMin || dead * 4 < this.#heldBytes) return victims;
    for (const [chunk, live] of this.#live.entries()) {
      const bytes = this.#chunks[chunk];
      // A chunk of another size contains a single tuple, so it has no unused part.
      if (bytes?.length !== chunkBytes || this.#isOpen(chunk)) continue;
      if (live > 0 && live <= chunkBytes - sharedBytesMax) victims.add(chunk);
    }
    return victims;
  }

  /** Number of the chunk at a location, as in `victims`. */
  chunkNumberOf(place: SlabPlace): number {
    return place >>> offsetBits;
  }

  /** Moves bytes to another chunk. Returns their new location. */
  move(place: SlabPlace, size: number, isApart = false): SlabPlace {
    const bytes = this.view(place, size);
    const to = isApart ? this.addApart(bytes) : this.add(bytes);
    this.remove(place, size);
    return to;
  }

  /** Checks the counters against the given used bytes of each chunk. Expensive, for tests. */
  verify(liveOf: ReadonlyMap<number, number>): void {
    let live = 0;
    let held = 0;
    for (const [chunk, bytes] of this.#chunks.entries()) {
      const expected = liveOf.get(chunk) ?? 0;
      assert((this.#live[chunk] ?? 0) === expected, 'wrong number of live bytes in a chunk');
      live += expected;
      if (bytes !== undefined) held += bytes.length;
    }
    assert(live === this.#liveBytes, 'wrong number of live bytes');
    assert(held === this.#heldBytes, 'wrong size of the chunks');
  }

  #chunk(chunk: number): Uint8Array {
    return present(this.#chunks[chunk], 'the chunk must exist');
  }

  #account(chunk: number, bytes: number): void {
    const live = (this.#live[chunk] ?? 0) + bytes;
    assert(live >= 0, 'bytes must be released only once');
    this.#live[chunk] = live;
    this.#liveBytes += bytes;
  }

  #open(): void {
    const left = this.#current;
    const spare = this.#spare.pop() ?? new Uint8Array(chunkBytes);
    this.#current = this.#place(spare);
    this.#offset = 0;
    if (left >= 0 && this.#live[left] === 0) this.#retire(left);
  }

  #addAlone(bytes: Uint8Array, size: number): SlabPlace {
    const own = new Uint8Array(size);
    own.set(bytes);
    const chunk = this.#place(own);
    this.#account(chunk, size);
    return (chunk << offsetBits) >>> 0;
  }

  #place(bytes: Uint8Array): number {
    const chunk = this.#vacant.pop() ?? this.#chunks.length;
    assert(chunk < chunksMax, 'the partition exceeds the size that slabs can address');
    this.#chunks[chunk] = bytes;
    this.#live[chunk] = 0;
    this.#heldBytes += bytes.length;
    if (this.#isHeld) this.#unheld.add(chunk);
    return chunk;
  }

  #retire(chunk: number): void {
    if (this.#isHeld && !this.#unheld.has(chunk)) this.#retired.push(chunk);
    else this.#vacate(chunk);
  }

  #vacate(chunk: number): void {
    const bytes = this.#chunk(chunk);
    this.#chunks[chunk] = undefined;
    this.#heldBytes -= bytes.length;
    this.#vacant.push(chunk);
    const keep = bytes.length === chunkBytes && this.#spare.length < slabSparesMax;
    if (keep) this.#spare.push(bytes);
  }
}

function roundUp(bytes: number): number {
  return (bytes + unitBytes - 1) & ~(unitBytes - 1);
}
