/** Finds the tuples that a page asks for: by what the user has typed, by state, reason and age. */
import {
  type Client,
  metaOf,
  type Space,
  type Template,
  type TupleState,
  type Writable,
} from '@tuplet/client';
import { templateBytes } from '@tuplet/client/internal';
import { keyOf, type Value } from '@tuplet/proto';
import { compare, patternsOf } from '../jobs/explain-mismatch.ts';
import { testOf } from '../jobs/failures.ts';
import { readSome, readSomeWith, writtenMsOf } from '../jobs/find.ts';
import { tuplesOf } from '../jobs/kinds.ts';
import { formatValue } from '../language/format.ts';
import { kindOfValue } from '../language/format-template.ts';
import { kindNames } from '../language/matcher.ts';
import { positionalText } from '../language/named-fields.ts';
import { type Tuple, tupleStates } from '../language/output.ts';
import type { Counts, JobOrder, Known, Order, Search } from './api.ts';
import { alternativesMax, isTemplate, patternsFor } from './completions.ts';
import type { Feed } from './feed.ts';
import { shapesOf } from './shapes.ts';
import { parseSearch } from './tuple-texts.ts';

/** How long the shapes of a space are kept, in ms, because finding them can take a while. */
const knownMs = 60_000;
/** Number of tuples that a page can list. */
const listedMax = 1_000;
/** Number of tuples that a list reads to filter or sort them. Each takes about 10 µs. */
const scannedMax = 20_000;

/** Number of fields in which a word is looked for. Each eight of them cost a read. */
const fieldsMax = 64;

const orders: Readonly<Record<JobOrder, (one: Tuple, other: Tuple) => number>> = {
  oldest: (one, other) => writtenMsOf(one) - writtenMsOf(other),
  newest: (one, other) => writtenMsOf(other) - writtenMsOf(one) || idOf(other) - idOf(one),
  failures: (one, other) => (metaOf(other)?.failures ?? 0) - (metaOf(one)?.failures ?? 0),
};

function idOf(tuple: Tuple): number {
  return metaOf(tuple)?.id ?? 0;
}

/** A search as the servers and the console apply it. */
export interface Resolved {
  readonly space: Space;
  /** The template as on the command line. Empty: all tuples. */
  readonly text: string;
  readonly template: Template;
  readonly states: readonly TupleState[];
  /** The conditions that the template lacks. Undefined if there are none. */
  readonly test: ((tuple: Tuple) => boolean) | undefined;
}

export interface Matches {
  /** Up to 1,000, in the wanted order. */
  readonly tuples: readonly Tuple[];
  /** The numbers of matches that are known from the same read as the tuples. */
  readonly counts: Partial<Counts>;
  /** Set if only this many tuples were filtered or sorted. */
  readonly scanned: number | undefined;
}

export class SearchResolver {
  readonly #client: Pick<Client, 'space'>;
  readonly #feed: Pick<Feed, 'kinds'>;
  readonly #known = new Map<string, { atMs: number; tags: string; known: Promise<Known> }>();

  constructor(client: Pick<Client, 'space'>, feed: Pick<Feed, 'kinds'>) {
    this.#client = client;
    this.#feed = feed;
  }

  /** The shapes of the tuples in a space. */
  known(space: string): Promise<Known> {
    for (const [name, { atMs }] of this.#known)
      if (Date.now() - atMs > knownMs) this.#known.delete(name);
    const tags = this.#feed.kinds
      .filter((kind) => kind.space === space && tuplesOf(kind) > 0)
      .map(({ tag }) => tag);
    const kept = this.#known.get(space);
    if (kept?.tags === String(tags)) return kept.known;
    const known = shapesOf(this.#client.space(space), tags).then((shapes) => ({
      shapes,
      kinds: kindNames,
    }));
    this.#known.set(space, { atMs: Date.now(), tags: String(tags), known });
    known.catch(() => this.#known.delete(space));
    return known;
  }

  /** Converts a word or a number to a template for this space. Returns templates unchanged. */
  async templateOf(space: string, text: string): Promise<string> {
    if (isTemplate(text)) return await positionalText(this.#client.space(space), text);
    const patterns = patternsFor(text, await this.known(space)).slice(0, fieldsMax);
    const used =
      patterns.length > alternativesMax ? await matching(this.#client.space(space), patterns) : [];
    return (used.length > 0 ? used : patterns).slice(0, alternativesMax).join('; ');
  }

  async resolve({ space, q, state, not = '', ...filter }: Search): Promise<Resolved> {
    const text = await this.templateOf(space, q);
    const excluded =
      not === '' ? [] : patternsOf(templateBytes(parseSearch(await this.templateOf(space, not))));
    const passes = testOf(filter);
    const hasReason = testOf({ reason: not });
    const isLeft = (tuple: Tuple): boolean =>
      !hasReason?.(tuple) && compare(excluded, tuple)?.fields.length !== 0;
    return {
      space: this.#client.space(space),
      text,
      template: parseSearch(text),
      states: state === undefined ? tupleStates : [state],
      test: not === '' ? passes : (tuple) => passes?.(tuple) !== false && isLeft(tuple),
    };
  }
}

/** The patterns that match a tuple. A template has no room for the others. */
async function matching(space: Space, patterns: readonly string[]): Promise<readonly string[]> {
  const matches = async (some: readonly string[]): Promise<boolean> =>
    (await space.readMany(parseSearch(some.join('; ')), { states: tupleStates, limit: 1 })).length >
    0;
  const found: string[] = [];
  for (let at = 0; at < patterns.length; at += alternativesMax) {
    const some = patterns.slice(at, at + alternativesMax);
    if (!(await matches(some))) continue;
    for (const each of some) if (await matches([each])) found.push(each);
  }
  return found;
}

/** Among equal values, the oldest tuple comes first. */
function sorted(tuples: readonly Tuple[], order: Order): readonly Tuple[] {
  const byAge = tuples.toSorted(orders.oldest);
  if (typeof order === 'string') return byAge.sort(orders[order]);
  const sign = order.descending ? -1 : 1;
  return byAge
    .map((tuple) => ({ tuple, key: sortKeyOf(tuple[order.field] as Writable | undefined) }))
    .sort((one, other) => sign * Buffer.compare(one.key, other.key))
    .map(({ tuple }) => tuple);
}

/** The order of the servers, except that lists and records are sorted by their texts. */
function sortKeyOf(value: Writable = null): Uint8Array {
  const isNested = ['list', 'record'].includes(kindOfValue(value));
  return keyOf(isNested ? formatValue(value) : (value as Value));
}

/** Reads the matches of a search, and counts them as far as the same read allows. */
export async function matchesOf(
  { space, template, states, test }: Resolved,
  order: Order,
): Promise<Matches> {
  const counted = (
    tuples: readonly Tuple[],
    known: readonly TupleState[],
    scanned?: number,
  ): Matches => {
    const passed = test === undefined ? tuples : tuples.filter(test);
    const stateOf = (tuple: Tuple): TupleState => metaOf(tuple)?.state ?? 'ready';
    const counts = known.map((state) => [
      state,
      passed.filter((each) => stateOf(each) === state).length,
    ]);
    const listed = passed.filter((each) => states.includes(stateOf(each)));
    return {
      tuples: sorted(listed, order).slice(0, listedMax),
      counts: Object.fromEntries(counts),
      scanned,
    };
  };
  const all = await readSome(space, template, ...tupleStates);
  if (all.isAll) return counted(all.tuples, tupleStates);
  const some = states.length === 1 ? await readSome(space, template, ...states) : all;
  if (some.isAll) return counted(some.tuples, states);
  if (test === undefined && order === 'oldest') return counted(some.tuples, []);
  if (test === undefined && typeof order === 'object') {
    const options = { states, orderBy: order.field, descending: order.descending };
    return counted((await readSomeWith(space, template, options)).tuples, []);
  }
  const scanned: Tuple[] = [];
  // Large tuples are read in smaller numbers.
  const max = (scannedMax * some.tuples.length) / listedMax;
  for await (const tuple of space.readEach(template, { states }))
    if (scanned.push(tuple as Tuple) > max) return counted(scanned.slice(0, max), [], max);
  return counted(scanned, states);
}
