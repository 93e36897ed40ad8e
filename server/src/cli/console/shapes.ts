/** Finds the tags and shapes of the tuples in a space, so that the page can complete templates. */
import { type Pattern, type Space, t, type Writable } from '@tuplet/client';
import { readSome } from '../jobs/find.ts';
import { formatValue } from '../language/format.ts';
import { matcherKind } from '../language/format-template.ts';
import { type Tuple, tupleStates } from '../language/output.ts';

/** Maximum length of a tag, in characters. */
const tagLengthMax = 60;
/** Number of tags. A space with more has no real tags, but ids in the first field. */
const tagsMax = 100;
/**
 * In larger spaces, only the counted tags and those of the oldest tuples are known. A search for others
 * reads all tuples, which takes about 0.3 µs for each.
 */
const searchedMax = 200_000;
/** Maximum length of a completed record, in characters. Longer ones are completed as `?record`. */
const recordLengthMax = 80;

/**
 * Returns the matchers of each shape, such as `['job', '?int', '{user: ?string}']`. `counted`: the tags
 * that the servers have named.
 */
export async function shapesOf(
  space: Space,
  counted: readonly string[],
): Promise<readonly (readonly string[])[]> {
  const shapes = new Map<string, readonly string[]>();
  const tags = new Set<string>();
  const learn = (tuples: readonly Tuple[]): void => {
    for (const tuple of tuples) {
      const [tag] = tuple;
      if (typeof tag !== 'string' || tag.length > tagLengthMax) continue;
      tags.add(tag);
      const shape = shapeOf(tuple);
      shapes.set(shape.join(), shape);
    }
  };
  const isSearched = (await space.count()) <= searchedMax;
  for (let known = -1; known < tags.size && tags.size < tagsMax;) {
    known = tags.size;
    const others: Pattern = known === 0 ? [t.rest] : [t.not(t.oneOf(...tags)), t.rest];
    const { tuples, isAll } = await readSome(space, others, ...tupleStates);
    learn(tuples);
    if (isAll || !isSearched) break;
  }
  const missed = counted.filter((tag) => !tags.has(tag));
  const options = { states: tupleStates, limit: 1 };
  learn((await Promise.all(missed.map((tag) => space.readMany([tag, t.rest], options)))).flat());
  return [...shapes.values()].slice(0, tagsMax);
}

function shapeOf([tag, ...fields]: Tuple): readonly string[] {
  return [formatValue(tag as Writable), ...(fields as readonly Writable[]).map(matcherOf)];
}

/** A record with the types of its values, so that they can be replaced. Otherwise the type. */
function matcherOf(value: Writable): string {
  const kind = matcherKind(value);
  if (kind !== 'record') return `?${kind}`;
  const entries = Object.entries(value as Record<string, Writable>).map(
    ([key, each]) => `${formatValue(key)}: ?${matcherKind(each)}`,
  );
  const record = `{${entries.join(', ')}}`;
  return record.length <= recordLengthMax ? record : '?record';
}
