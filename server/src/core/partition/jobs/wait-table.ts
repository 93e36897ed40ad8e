import {
  type CompiledPattern,
  compileTemplate,
  FieldHashes,
  type FieldOffsets,
  hashOfPattern,
  isProblem,
  shapeOf,
  type Template,
} from '@tuplet/proto';
import { assert } from '../../../base/assert.ts';
import type { SpaceId, TupleId } from '../../../base/ids.ts';
import { fromByteString } from '../../../schema/fields.ts';
import type { ClaimKey, WaitRequest } from '../../../schema/gen/log.ts';

/** How many combinations of fixed fields in a space have an index. All other waits share one line. */
const shapesMax = 64;
/** Approximate memory of a wait without its template, and of its place in a line, in bytes. */
const waitBytes = 320;
const placeBytes = 64;

/** The waits with the same hash, the oldest first. Most lines have only one. */
type Line = WaitRequest | Set<WaitRequest>;

/** The waits whose templates fix the same fields, by the hash of these fields. */
interface Shape {
  readonly fields: readonly number[];
  readonly lines: Map<number, Line>;
}

/** Compiles the template of a wait. A million compiled ones would need too much memory. */
export function templateOf({ template }: Pick<WaitRequest, 'template'>): Template {
  const compiled = compileTemplate(fromByteString(template));
  assert(!isProblem(compiled), 'the template of a wait must be checked before it is logged');
  return compiled;
}

/**
 * The jobs of all partitions that wait for tuples of this one. Each replica keeps the index, so that a new
 * leader finds the waits for a tuple at once. Only leaders read it, so replicas can differ in it.
 */
export class WaitTable {
  /** Called for each new wait, and again after its timeout. */
  onAdded: ((wait: WaitRequest) => void) | undefined;
  onDeleted: ((wait: WaitRequest) => void) | undefined;
  /** By their jobs, the oldest first. */
  readonly #waits = new Map<TupleId, WaitRequest>();
  readonly #spaces = new Map<SpaceId, { readonly shapes: Map<string, Shape>; bytes: number }>();
  #bytes = 0;

  get count(): number {
    return this.#waits.size;
  }

  /** Approximate memory, in bytes. */
  get bytes(): number {
    return this.#bytes;
  }

  /** The same for one space. 0 if it has no waits. */
  heldFor(space: SpaceId): number {
    return this.#spaces.get(space)?.bytes ?? 0;
  }

  get({ tuple, revision }: ClaimKey): WaitRequest | undefined {
    const wait = this.#waits.get(tuple);
    return wait?.job.revision === revision ? wait : undefined;
  }

  /** All waits, the oldest first. */
  all(): WaitRequest[] {
    return [...this.#waits.values()];
  }

  add(wait: WaitRequest): void {
    const last = this.#waits.get(wait.job.tuple);
    // Y8: a forwarded request can come after the next one.
    if (last !== undefined && last.job.revision > wait.job.revision) return;
    // After a restore, the end of the job's last wait can be missing.
    if (last !== undefined) this.delete(last.job);
    this.#waits.set(wait.job.tuple, wait);
    const patterns = patternsOf(wait);
    const { shapes } = this.#count(wait, patterns.length, 1);
    for (const pattern of patterns) {
      const own = shapeOf(pattern);
      const fields = shapes.size < shapesMax || shapes.has(own.join()) ? own : [];
      const shape = shapes.get(fields.join()) ?? { fields, lines: new Map() };
      shapes.set(fields.join(), shape);
      const hash = lineOf(pattern, fields);
      const line = shape.lines.get(hash) ?? wait;
      if (line instanceof Set) line.add(wait);
      else shape.lines.set(hash, line === wait ? wait : new Set([line, wait]));
    }
    this.onAdded?.(wait);
  }

  delete(job: ClaimKey): void {
    const wait = this.get(job);
    if (wait === undefined) return;
    this.#waits.delete(job.tuple);
    this.onDeleted?.(wait);
    const patterns = patternsOf(wait);
    const { shapes } = this.#count(wait, patterns.length, -1);
    for (const pattern of patterns)
      for (const fields of [shapeOf(pattern), []]) {
        const lines = shapes.get(fields.join())?.lines;
        const hash = lineOf(pattern, fields);
        const line = lines?.get(hash);
        if (line instanceof Set) line.delete(wait);
        if (line instanceof Set ? line.size === 0 : line === wait) lines?.delete(hash);
        if (lines?.size === 0) shapes.delete(fields.join());
      }
  }

  /** Removes the waits of a space. */
  drop(space: SpaceId): void {
    if (!this.#spaces.has(space)) return;
    this.#bytes -= this.heldFor(space);
    this.#spaces.delete(space);
    for (const [job, wait] of this.#waits) if (wait.space === space) this.#waits.delete(job);
  }

  /** The lines of the waits that may match a tuple. The table can change while they are read. */
  linesFor(space: SpaceId, tuple: Uint8Array, offsets: FieldOffsets): Iterable<WaitRequest>[] {
    const hashes = new FieldHashes(tuple, offsets);
    const found: Iterable<WaitRequest>[] = [];
    for (const { fields, lines } of this.#spaces.get(space)?.shapes.values() ?? []) {
      const line = lines.get(hashes.of(fields) >>> 2);
      if (line !== undefined) found.push(line instanceof Set ? line : [line]);
    }
    return found;
  }

  #count(
    { space, template }: WaitRequest,
    places: number,
    by: 1 | -1,
  ): { readonly shapes: Map<string, Shape> } {
    const waits = this.#spaces.get(space) ?? { shapes: new Map(), bytes: 0 };
    const bytes = waitBytes + template.length + places * placeBytes;
    waits.bytes += by * bytes;
    this.#bytes += by * bytes;
    if (waits.bytes > 0) this.#spaces.set(space, waits);
    else this.#spaces.delete(space);
    return waits;
  }
}

/** A job that waits in a transaction has no template. Its leader watches its reads instead. */
function patternsOf(wait: WaitRequest): readonly CompiledPattern[] {
  return wait.template === '' ? [] : templateOf(wait).alternatives;
}

/** V8 stores hashes of 30 bits without extra memory. */
function lineOf(pattern: CompiledPattern, fields: readonly number[]): number {
  return hashOfPattern(pattern, fields) >>> 2;
}
