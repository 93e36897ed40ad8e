/** Finds out from which element of a list a schema has made each element of its output. */
import { isDeepStrictEqual } from 'node:util';
import { isDate } from 'node:util/types';
import { isRecord } from './value.ts';

/** The values inside an element that contain no others, by their paths. As text, so that 5 equals 5n. */
type Leaves = Map<string, string>;
/** The elements without a partner, by their positions. */
type Unpaired = Map<number, Leaves>;

/** The elements that have values at the same paths. */
interface Shape {
  readonly paths: ReadonlySet<string>;
  readonly positions: readonly number[];
}

/** Each pair of an input's and an output's shape costs a pass over their elements. */
const shapePairsMax = 256;
/** So many elements are given to the schema alone. It may filter some of them out. */
const aloneMax = 4;

/** Marks an element that could not be matched to an input with unknown keys. Writing it back fails. */
export const lostKey = '\0lost';

/** Finds out what a schema does to a list, by giving it other lists in its place. */
export interface ListProbe {
  /** Undefined if the schema rejects that list. */
  outputFor(list: readonly unknown[]): readonly unknown[] | undefined;
  /** Returns the earlier answer for a similar list, if there is one. */
  once<Answer>(question: string, ask: () => Answer): Answer;
  /** Asks a question whose answer fits only this list. Returns false if too many lists have asked one. */
  confirms(ask: () => boolean): boolean;
}

/** Returns the source of each element of the output. A schema can strip, add and change entries, and sort or filter the list. */
export function sourcesOf(
  input: readonly unknown[],
  output: readonly unknown[],
  probe: ListProbe,
): readonly unknown[] {
  const [inputs, outputs] = [input.map(leavesOf), output.map(leavesOf)];
  const known = new Set(outputs.flatMap((leaves) => [...leaves.keys()]));
  const hasUnknown = inputs.some((leaves) => [...leaves.keys()].some((path) => !known.has(path)));
  const renumbered =
    hasUnknown && input.length > 1 ? renumberedPaths(input, output, probe) : undefined;
  // Stored positions say nothing if they are in order. Otherwise the schema may sort by them.
  for (const path of [...(renumbered ?? [])].filter((each) => !fallsAt(inputs, each)))
    for (const leaves of [...inputs, ...outputs]) leaves.delete(path);
  const isPosition = renumbered
    ? (path: string) => renumbered.has(path)
    : positionGuess(input, outputs, probe);
  const identifies = (path: string): boolean => !hasUnknown || !isPosition(path);
  const paired = pairedByValues(new Map(inputs.entries()), new Map(outputs.entries()), identifies);
  const equalLeaves = (sourceOf: (at: number) => number | undefined): number =>
    outputs.reduce((sum, leaves, at) => {
      const source = inputs[sourceOf(at) ?? -1];
      return sum + [...leaves].filter(([path, text]) => source?.get(path) === text).length;
    }, 0);
  // A value that the schema returns for one element is left alone in all others. So if it has kept the order, no
  // pairing has more equal values than that by position.
  const seemsInOrder =
    input.length === output.length &&
    equalLeaves((at) => at) >= equalLeaves((at) => paired.get(at));
  const sources = new Map([...paired].filter(([to, from]) => !seemsInOrder || to === from));
  // The schema may have changed a value of one element into that of another.
  const guesses = [...sources].filter(([to, from]) => differ(inputs[from], outputs[to]));
  if (hasUnknown && !seemsInOrder && guesses.length > 0) {
    const pairs = [...sources].sort(([one], [other]) => one - other);
    const given = pairs.map(([, from]) => input[from]);
    const expected = pairs.map(([to]) => output[to]);
    if (!probe.confirms(() => isOutputOf(given, expected, probe.outputFor(given), isPosition)))
      for (const [to] of guesses) sources.delete(to);
  }
  const used = new Set(sources.values());
  const canLose = inputs.some((leaves, at) => {
    const kept = (seemsInOrder && outputs[at]) || known;
    return !used.has(at) && [...leaves.keys()].some((path) => path !== '' && !kept.has(path));
  });
  if (seemsInOrder && (!canLose || keepsOrder(input, output, probe, isPosition))) return input;
  return output.map((each, at) => {
    const source = sources.get(at);
    if (source !== undefined) return input[source];
    return canLose ? lostSource(each) : undefined;
  });
}

/** The paths at which the schema gives equal elements different values. Undefined if it allows no equal ones. */
function renumberedPaths(
  input: readonly unknown[],
  output: readonly unknown[],
  probe: ListProbe,
): ReadonlySet<string> | undefined {
  if (output.length === 0) return undefined;
  return probe.once('copies', () => {
    const [one, ...others] = probe.outputFor(input.map(() => output[0]))?.map(leavesOf) ?? [];
    if (one === undefined || others.length === 0) return undefined;
    const varies = (path: string): boolean =>
      others.some((each) => each.get(path) !== one.get(path));
    return new Set([...one.keys()].filter(varies));
  });
}

/** Returns a function that tells whether the schema may write each element's position at a path. */
function positionGuess(
  input: readonly unknown[],
  outputs: readonly Leaves[],
  probe: ListProbe,
): (path: string) => boolean {
  const answers = new Map<string, boolean>();
  const ask = (path: string): boolean => {
    const texts = outputs.map((leaves) => leaves.get(path));
    if (input.length < 2 || new Set(texts).size < texts.length) return false;
    const [one, other] = probe.once('alone', () =>
      input.slice(0, aloneMax).flatMap((each) => probe.outputFor([each])?.map(leavesOf) ?? []),
    );
    // Elements that are alone all have the first position.
    if (one && other) return one.has(path) && one.get(path) === other.get(path);
    const [first = 0, second = first + 1] = texts.map(Number);
    return (
      second !== first && texts.every((text, at) => Number(text) === first + at * (second - first))
    );
  };
  return (path) => {
    if (!answers.has(path)) answers.set(path, ask(path));
    return answers.get(path) === true;
  };
}

/** Whether rotating the input rotates the output. */
function keepsOrder(
  input: readonly unknown[],
  output: readonly unknown[],
  probe: ListProbe,
  isPosition: (path: string) => boolean,
): boolean {
  // Equal elements would show nothing, and a sort leaves them in order.
  if (isDeepStrictEqual(rotated(output), output)) return true;
  return probe.once('keepsOrder', () => {
    const other = probe.outputFor(rotated(input));
    if (other === undefined) return true;
    if (isDeepStrictEqual(other, output)) return false;
    return isOutputOf(rotated(input), rotated(output), other, isPosition);
  });
}

/** Whether the schema has made the expected list of the given one. Defaults can be random, so only stored values count. */
function isOutputOf(
  given: readonly unknown[],
  expected: readonly unknown[],
  found: readonly unknown[] | undefined,
  isPosition: (path: string) => boolean,
): boolean {
  return expected.every((each, at) => {
    const [stored, made] = [leavesOf(given[at]), leavesOf(found?.[at])];
    return [...leavesOf(each)].every(
      ([path, text]) =>
        (stored.get(path) ?? 'null') === 'null' || made.get(path) === text || isPosition(path),
    );
  });
}

/** Whether an element has a lower number at a path than the one before it. */
function fallsAt(elements: readonly Leaves[], path: string): boolean {
  return elements.some(
    (leaves, at) => Number(leaves.get(path)) < Number(elements[at - 1]?.get(path)),
  );
}

/** Whether they have different values at a path. */
function differ(one: Leaves | undefined, other: Leaves | undefined): boolean {
  return [...(one ?? [])].some(([path, text]) => (other?.get(path) ?? text) !== text);
}

function rotated(list: readonly unknown[]): unknown[] {
  return [...list.slice(1), ...list.slice(0, 1)];
}

function lostSource(output: unknown): unknown {
  if (Array.isArray(output)) return output.map(lostSource);
  const inner = Object.entries(isRecord(output) ? output : {});
  return Object.fromEntries([
    ...inner.map(([key, each]) => [key, lostSource(each)]),
    [lostKey, true],
  ]);
}

/** The position in the input for each position in the output. */
function pairedByValues(
  before: Unpaired,
  after: Unpaired,
  identifies: (path: string) => boolean,
): ReadonlyMap<number, number> {
  const sources = new Map<number, number>();
  const pair = (from: number, to: number): void => {
    if (!before.has(from) || !after.has(to)) return;
    sources.set(to, from);
    before.delete(from);
    after.delete(to);
  };
  for (const [from, to] of agreeing(before, after)) pair(from, to);
  // The schema has changed a value of each remaining element.
  for (const [from, to, path] of sharingUniqueLeaf(before, after))
    if (identifies(path)) pair(from, to);
  if (before.size === 1 && after.size === 1)
    pair(Math.min(...before.keys()), Math.min(...after.keys()));
  return sources;
}

/** The pairs with equal values wherever both have one. The caller removes each pair. */
function* agreeing(before: Unpaired, after: Unpaired): Generator<readonly [number, number]> {
  const [inputs, outputs] = [byShape(before), byShape(after)];
  if (inputs.length * outputs.length > shapePairsMax) return;
  // An element that agrees in more values is the better partner, and then one with fewer others.
  const shapes = inputs
    .flatMap((from) =>
      outputs.map((to) => ({
        from,
        to,
        paths: [...from.paths].filter((path) => to.paths.has(path)),
      })),
    )
    .sort(
      (one, other) =>
        other.paths.length - one.paths.length || one.from.paths.size - other.from.paths.size,
    );
  for (const { from, to, paths } of shapes) {
    const nameOf = (leaves: Leaves | undefined): string | undefined =>
      leaves && JSON.stringify(paths.map((path) => leaves.get(path)));
    const stacks = grouped(from.positions.toReversed(), (at) => nameOf(before.get(at)));
    for (const at of to.positions) {
      const source = after.has(at) ? stacks.get(nameOf(after.get(at)))?.pop() : undefined;
      if (source !== undefined && paths.length > 0) yield [source, at];
    }
  }
}

function byShape(elements: Unpaired): Shape[] {
  const pathsAt = (at: number): string[] => [...(elements.get(at)?.keys() ?? [])].sort();
  const groups = grouped([...elements.keys()], (at) => pathsAt(at).join('\n'));
  return [...groups.values()].map((positions) => ({
    paths: new Set(pathsAt(positions[0] ?? 0)),
    positions,
  }));
}

/** The pairs that have a value at a path that no other element has there, such as an id. */
function* sharingUniqueLeaf(
  before: Unpaired,
  after: Unpaired,
): Generator<readonly [number, number, string]> {
  const byLeaf = (elements: Unpaired) =>
    grouped(
      [...elements].flatMap(([at, leaves]) => [...leaves].map((leaf) => ({ at, leaf }))),
      ({ leaf }) => JSON.stringify(leaf),
    );
  const inputs = byLeaf(before);
  for (const [name, [to, ...others]] of byLeaf(after)) {
    const [from, ...rivals] = inputs.get(name) ?? [];
    if (from && to && others.length + rivals.length === 0) yield [from.at, to.at, to.leaf[0]];
  }
}

function leavesOf(element: unknown): Leaves {
  const leaves = new Map<string, string>();
  // An entry that the schema strips can lead back to the list.
  const seen = new Set<unknown>();
  const visit = (value: unknown, path: string): void => {
    if (!isContainer(value)) {
      if (value !== undefined) leaves.set(path, textOf(value));
    } else if (!seen.has(value)) {
      seen.add(value);
      if (Object.keys(value).length === 0 && path !== '') leaves.set(path, JSON.stringify(value));
      // The unknown keys of a record that was read.
      if (Object.getOwnPropertySymbols(value).length > 0) leaves.set(`${path}.${lostKey}`, '');
      for (const [key, each] of Object.entries(value)) visit(each, `${path}.${key}`);
    }
  };
  visit(element, '');
  return leaves;
}

function isContainer(value: unknown): value is Record<string, unknown> {
  return Array.isArray(value) || isRecord(value);
}

function textOf(value: unknown): string {
  return isDate(value) ? String(value.toJSON()) : String(value);
}

function grouped<Item, Key>(items: readonly Item[], keyOf: (item: Item) => Key): Map<Key, Item[]> {
  const groups = new Map<Key, Item[]>();
  for (const item of items) {
    const key = keyOf(item);
    if (!groups.has(key)) groups.set(key, []);
    groups.get(key)?.push(item);
  }
  return groups;
}
