/**
 * Gives the copy of a space the definitions of its original. No event tells of a change, so the mirror asks.
 *
 * A unique key makes one copy replace another. So the copy must lose such a key before it gets the tuples that were
 * written without it, and must not get one while older events are still on their way.
 */
import { isDeepStrictEqual } from 'node:util';
import {
  type CallOptions,
  type Space,
  type TagDefinition,
  TupletError,
  type Writable,
} from '@tuplet/client';
import { definitionsWith, definitionText, redefine, tagsText } from '../definitions.ts';

/** How often the definitions are compared, in ms. */
const compareMs = 5_000;
/** A partition without a leader delays the tuples of the others at most so long, in ms. */
const listMs = 1_000;

export class DefinitionMirror {
  readonly #source: Space;
  readonly #target: Space;
  readonly #calls: CallOptions;
  /** Those of the source. */
  #known: readonly TagDefinition[] = [];
  #dueMs = 0;
  /** Why the copy lacks a definition. It can have tuples that contradict it, until the mirror has removed them. */
  problem: string | undefined;

  constructor(source: Space, target: Space, calls: CallOptions) {
    this.#source = source;
    this.#target = target;
    this.#calls = calls;
  }

  get isDue(): boolean {
    return performance.now() >= this.#dueMs;
  }

  isUnique(tag: Writable): boolean {
    return definitionsWith(this.#known, [tag]).some(({ unique }) => unique);
  }

  /** Call it before the first event is read. It does not change the copy. */
  async read(): Promise<void> {
    this.#known = await this.#source.definitions(this.#calls).catch((error: unknown) => {
      if (TupletError.from(error).code !== 'UNIMPLEMENTED') throw error;
      // Servers up to 0.12.0 cannot list their rules, so the copy keeps its own definitions.
      this.#dueMs = Number.POSITIVE_INFINITY;
      return [];
    });
  }

  /**
   * Call it before each batch is written. Resolves with false if the source has a new unique key: the mirror must
   * then start again.
   */
  async follow(): Promise<boolean> {
    const { isDue } = this;
    const known = this.#known;
    const wasUnique = known.some(({ unique }) => unique);
    if (!wasUnique && !isDue) return true;
    const wanted = wasUnique
      ? await this.#source.definitions(this.#calls)
      : await this.#source.definitions({ timeoutMs: listMs }).catch(() => known);
    if (wanted.some((each) => each.unique && !hasKey(known, each))) return false;
    if (!isDue && isDeepStrictEqual(wanted, known)) return true;
    await this.#define(wanted);
    this.#known = wanted;
    this.#dueMs = performance.now() + compareMs;
    return true;
  }

  async #define(wanted: readonly TagDefinition[]): Promise<void> {
    const [target, calls] = [this.#target, this.#calls];
    const before = await target.definitions(calls);
    // These must go even if the server rejects their successors.
    for (const each of before) {
      const successor = wanted.find(({ tags }) => tagsText(tags) === tagsText(each.tags));
      // A tag that has split must keep its key.
      const weaker = { tags: each.tags, ...(each.key !== undefined && { key: each.key }) };
      if (successor === undefined || (each.unique && !hasKey(wanted, each)))
        await redefine(target, before, { tags: each.tags }, calls).catch((error: unknown) => {
          if (TupletError.from(error).reason !== 'DEFINITION_INVALID') throw error;
          return redefine(target, before, weaker, calls);
        });
    }
    const present = await target.definitions(calls);
    this.problem = undefined;
    for (const definition of wanted)
      await redefine(target, present, definition, calls).catch((error: unknown) => {
        const { reason, message } = TupletError.from(error);
        if (reason !== 'DEFINITION_INVALID') throw error;
        this.problem = `the copy lacks the definition ${definitionText(definition)}: ${message}`;
      });
  }
}

/** Whether one of the definitions has the same tags and the same unique key. */
function hasKey(all: readonly TagDefinition[], { tags, key }: TagDefinition): boolean {
  return all.some(
    (each) =>
      each.unique && tagsText(each.tags) === tagsText(tags) && String(each.key) === String(key),
  );
}
