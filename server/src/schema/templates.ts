/** Compiles templates, and shares those of waiting calls. */
import {
  compileTemplate,
  equalBytes,
  hash32,
  isProblem,
  type Problem,
  type Run,
  type Template,
} from '@tuplet/proto';

/**
 * Templates up to this size share a chunk, in bytes. Small, so that little space is wasted at the
 * end of a chunk.
 */
const keptBytesMax = 128;
/**
 * How many templates of recent waiting calls a node caches. In the worst case, each keeps a chunk
 * in memory.
 */
const lastingTemplatesMax = 256;

/**
 * Size of the chunks that templates of waiting calls share, in bytes. In the worst case, one
 * template keeps a whole chunk in memory.
 */
const keptChunkBytes = 1_024;

/**
 * Copies small templates into shared chunks, because an array needs more memory than a small
 * template. A chunk stays in memory while any of its templates is in use.
 */
class KeptBytes {
  #chunk = new Uint8Array(0);
  #used = 0;

  /** Copies up to `keptBytesMax` bytes. */
  keep(bytes: Uint8Array): Run {
    const { length } = bytes;
    if (this.#used + length > this.#chunk.length) {
      this.#chunk = new Uint8Array(keptChunkBytes);
      this.#used = 0;
    }
    const start = this.#used;
    this.#used += length;
    this.#chunk.set(bytes, start);
    return { bytes: this.#chunk, start, end: this.#used };
  }
}

/**
 * `view`: the template can point into its source. `copy`: it outlives its source. `shared`: a copy for a call that
 * can wait. Only these are cached, so that other searches don't evict them.
 */
type TemplateUse = 'view' | 'copy' | 'shared';

/**
 * Compiles templates and remembers those of waiting calls. The workers of a pool all use the same
 * template: they share one compiled object, so each tuple is matched once for all of them. Each
 * bucket keeps only its latest entry.
 */
export class TemplateCache {
  readonly #kept = new KeptBytes();
  readonly #known: (Template | undefined)[] = new Array(lastingTemplatesMax).fill(undefined);
  /** The last large one. A call sends its template to many partitions in a row. */
  #large: Template | undefined;

  /** Checks a template against every limit (semantics §2), unless it is known. */
  compiled(source: Run, use: TemplateUse): Template | Problem {
    const { bytes, start, end } = source;
    const isLarge = end - start > keptBytesMax;
    const bucket = isLarge ? 0 : hash32(bytes, start, end) % lastingTemplatesMax;
    const known = isLarge ? this.#large : this.#known[bucket];
    if (known !== undefined && equalBytes(known.bytes, known.start, known.end, bytes, start, end))
      return known;
    if (use === 'view') return compileTemplate(bytes, start, end);
    const own = bytes.subarray(start, end);
    const kept = isLarge
      ? { bytes: new Uint8Array(own), start: 0, end: own.length }
      : this.#kept.keep(own);
    const template = compileTemplate(kept.bytes, kept.start, kept.end);
    if (isProblem(template)) return template;
    if (isLarge) this.#large = template;
    else if (use === 'shared') this.#known[bucket] = template;
    return template;
  }
}
