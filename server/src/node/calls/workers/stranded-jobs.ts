/**
 * Warns of stranded jobs: ready tuples that a worker misses only because of their number of fields or
 * their types, and that no other worker takes.
 *
 * Such a job becomes the oldest of its tag, so a check only reads the oldest few. Its template has the
 * same plain values as the worker's, so the partitions use the same index and search no backlog.
 *
 * Also warns of tuples that its oldest waiting jobs miss in the same way, and of the jobs that a worker misses
 * because its named reader has overflowed.
 */

import {
  allMatchers,
  type CompiledMatcher,
  type CompiledPattern,
  decodeValue,
  encodeTemplate,
  encodeValue,
  eventTag,
  FieldOffsets,
  Kind,
  type MatcherSpec,
  matchTuple,
  matchValue,
  noMeter,
  type PatternSpec,
  StoredTag,
  type Template,
} from '@tuplet/proto';
import { flatMap } from '../../../base/flat-map.ts';
import { templateOf } from '../../../core/partition/jobs/wait-table.ts';
import type { StoredTuple, TupleState } from '../../../schema/gen/results.ts';
import { overflowText } from '../router/procedures/readers.ts';
import type { Target } from '../router/routing/routing.ts';
import type { WorkerContext } from './worker-context.ts';

const firstCheckMs = 10_000;
/** With `confirmMs`, a warning comes within a minute. */
const checkEveryMs = 45_000;
/** How long a job must stay ready. A waiting worker would take it at once. */
const confirmMs = 3_000;
/**
 * Three tuples of the usual maximum size fit into an answer. It asks for a page, because an exact read of several partitions
 * would hold up their writers and takes.
 */
const sample = { kind: 'read', max: 3, min: 1, waitMs: 0, cursor: '' } as const;

/** A check decodes and encodes the values of a template, which takes too long for a larger one. */
const templateBytesMax = 16 * 1_024;
/** A check cannot pause, so it skips a tuple whose lists and records have more bytes. */
const nestedBytesMax = 16 * 1_024;
/** A longer first field may be personal data, which a log must not have. */
const tagBytesMax = 66;

/** What can miss a tuple, and what to do then. */
const advice = {
  worker:
    'Let a worker match it, for example with a union of templates, or replace or cancel it. If it is not a job, give it another tag.',
  wait: 'A job keeps the template with which its wait began. Let the handler match the tuple, and then run `tuplet redrive TEMPLATE --states waiting` with the template of the jobs.',
};
type Taker = keyof typeof advice;
const any: MatcherSpec = { kind: 'any' };

/** How the shape of a tuple differs from a pattern. */
interface Difference {
  /** Contains no values, which can be personal data. */
  readonly text: string;
  /** Matches the tuples that have this shape. */
  readonly alike: PatternSpec;
}

/** Checks until the stream ends. Finds no stranded jobs if the worker's user lacks the right to read. */
export function watchForStrandedJobs(context: WorkerContext, hasWaited: () => boolean): void {
  const warned = new Set<string>();
  const checkAgain = (): void => {
    const target = context.target();
    if (target !== undefined) {
      check(context, 'worker', target.template, warned);
      // A search for waiting jobs can need another index, which other workers should not pay for.
      if (hasWaited()) checkWaits(context, warned);
      checkReaders(context, target, warned);
    }
    context.after(checkEveryMs, checkAgain);
  };
  context.after(firstCheckMs, checkAgain);
}

function checkWaits(context: WorkerContext, warned: Set<string>): void {
  const { space, template } = context.options;
  const search = { space, template, states: ['waiting'] as const };
  context.ports.call({ ...sample, ...search }, (answer) => {
    for (const { job } of answer.kind === 'found' ? answer.tuples : [])
      if (job?.wait?.need?.takes) check(context, 'wait', templateOf(job.wait.need), warned);
  });
}

function check(
  context: WorkerContext,
  taker: Taker,
  template: Template,
  warned: Set<string>,
): void {
  const tagged = template.alternatives.filter(hasTag);
  if (tagged.length === 0 || template.bytes.length > templateBytesMax) return;
  const { space } = context.options;
  const anyShape = tagged.map((pattern) => ({ matchers: plainValues(pattern), rest: true }));
  /** Reads the oldest tuples, and leaves out those that the worker matches. */
  const readMissed = (
    patterns: readonly PatternSpec[],
    state: TupleState,
    found: (tuples: readonly StoredTuple[]) => void,
  ): void => {
    const search = { space, template: encodeTemplate(patterns), states: [state] };
    context.ports.call({ ...sample, ...search }, (answer) => {
      if (answer.kind === 'nothing') found([]);
      if (answer.kind === 'found')
        found(answer.tuples.filter((each) => isQuickToCompare(each) && !matches(template, each)));
    });
  };
  const warn = ({ id, bytes }: StoredTuple): void => {
    const tuple = storedFields(bytes);
    const [difference] = flatMap(tagged, (pattern) => shapeDifference(taker, pattern, tuple) ?? []);
    if (difference === undefined) return;
    const cause = `(${decodeValue(tuple[0] as Uint8Array)}) in space ${space.name}: ${difference.text}`;
    // Another worker may be busy with such jobs.
    readMissed([difference.alike], 'claimed', (claimed) => {
      if (claimed.length > 0 || warned.has(cause)) return;
      warned.add(cause);
      context.ports.send({
        kind: 'warning',
        text: `no ${taker} takes tuple ${id} ${cause}\n${advice[taker]} See the guide "Change a job".`,
      });
    });
  };
  readMissed(anyShape, 'ready', (first) => {
    const suspects = new Map(first.map(({ id, revision }) => [id, revision]));
    if (suspects.size === 0) return;
    context.after(confirmMs, () =>
      readMissed(anyShape, 'ready', (still) => {
        for (const tuple of still) if (suspects.get(tuple.id) === tuple.revision) warn(tuple);
      }),
    );
  });
}

function checkReaders(
  { options, ports }: WorkerContext,
  target: Target,
  warned: Set<string>,
): void {
  const { space } = options;
  const names = flatMap(target.template.alternatives, ({ matchers: [tag, name] }) =>
    tag?.kind === 'actual' && accepts(tag, encodeValue(eventTag)) ? [name] : [],
  );
  if (names.length === 0) return;
  const warn = (reader: string): void => {
    if (warned.has(reader) || !names.some((name) => !name || accepts(name, encodeValue(reader))))
      return;
    warned.add(reader);
    ports.send({ kind: 'warning', text: overflowText(space.name, reader) });
  };
  ports.call({ kind: 'reader', space, partitions: 'all', request: { kind: 'list' } }, (answer) => {
    for (const reader of answer.kind === 'readers' ? answer.byPartition.flat() : [])
      if (reader.overflowed) warn(reader.options.name);
  });
}

function storedFields(tuple: Uint8Array): readonly Uint8Array[] {
  const offsets = new FieldOffsets().scan(tuple);
  return Array.from({ length: offsets.arity }, (_, at) =>
    tuple.subarray(offsets.start(at), offsets.end(at)),
  );
}

function isQuickToCompare({ bytes }: StoredTuple): boolean {
  const nested = storedFields(bytes).filter(
    ([kind]) => kind === StoredTag.LIST || kind === StoredTag.RECORD,
  );
  return nested.reduce((sum, { length }) => sum + length, 0) <= nestedBytesMax;
}

function matches(template: Template, { bytes }: StoredTuple): boolean {
  return matchTuple(template, bytes, new FieldOffsets().scan(bytes), noMeter);
}

/** Whether the first field is a text that a warning can show. */
function hasTag({ matchers: [first] }: CompiledPattern): boolean {
  if (first?.kind !== 'actual' || first.end - first.start > tagBytesMax) return false;
  return matchValue(
    { kind: 'formal', formal: Kind.STRING },
    first.bytes,
    first.start,
    first.end,
    noMeter,
  );
}

/** The fields of a pattern up to its last plain value, with `any` for all other matchers. */
function plainValues({ matchers }: CompiledPattern): MatcherSpec[] {
  return matchers
    .slice(0, matchers.findLastIndex(({ kind }) => kind === 'actual') + 1)
    .map((matcher) =>
      matcher.kind === 'actual'
        ? { kind: 'actual', value: decodeValue(matcher.bytes.subarray(matcher.start, matcher.end)) }
        : any,
    );
}

/** Undefined if a value differs, such as the stage: then the tuple is meant for another reader. */
function shapeDifference(
  taker: Taker,
  pattern: CompiledPattern,
  tuple: readonly Uint8Array[],
): Difference | undefined {
  const { matchers, rest } = pattern;
  const misses = [...allMatchers(pattern).entries()].filter(
    ([at, matcher]) => at < Math.max(matchers.length, tuple.length) && !accepts(matcher, tuple[at]),
  );
  if (!misses.every(([, matcher]) => asksForType(matcher))) return undefined;
  const values = plainValues(pattern);
  const alike = tuple.map((_, at) => values[at] ?? any);
  const [miss] = misses;
  const hasLength = rest ? tuple.length >= matchers.length : tuple.length === matchers.length;
  if (miss === undefined || !hasLength) {
    const wanted = `${matchers.length}${rest ? ' or more' : ''}`;
    const text = `it has ${tuple.length} fields, but this ${taker} asks for ${wanted}`;
    return { alike: { matchers: alike }, text };
  }
  const [at, matcher] = miss;
  const [its, formal = Kind.NULL] =
    kinds.find(([, formal]) => accepts({ kind: 'formal', formal }, tuple[at])) ?? [];
  const asked = its === typeIn(matcher) ? 'other contents' : typeIn(matcher);
  return {
    alike: { matchers: alike.with(at, { kind: 'formal', formal }) },
    text: `field ${at} has the type ${its}, but this ${taker} asks for ${asked}`,
  };
}

function accepts(matcher: CompiledMatcher, stored: Uint8Array | undefined): boolean {
  return stored !== undefined && matchValue(matcher, stored, 0, stored.length, noMeter);
}

/** Whether a matcher checks only the type. Null counts as a value: it often stands for "no result yet". */
function asksForType(matcher: CompiledMatcher): boolean {
  switch (matcher.kind) {
    case 'list':
      return matcher.pattern.matchers.every(asksForType);
    case 'list-of':
      return asksForType(matcher.matcher);
    case 'record':
      return matcher.entries.every((entry) => asksForType(entry.matcher));
    case 'formal':
      return matcher.formal !== Kind.NULL;
    case 'number-range':
      // The ints of JavaScript and Java are ranges.
      return (
        matcher.family === Kind.INT && matcher.lower <= -(2 ** 31) && matcher.upper >= 2 ** 31 - 1
      );
    default:
      return matcher.kind === 'any';
  }
}

/** The type that a matcher asks for. See `asksForType`. */
function typeIn(matcher: CompiledMatcher): string | undefined {
  if (matcher.kind === 'formal') return kinds.find(([, kind]) => kind === matcher.formal)?.[0];
  if (matcher.kind === 'number-range') return 'int';
  return matcher.kind === 'list-of' ? 'list' : matcher.kind;
}

const kinds = Object.entries(Kind)
  .filter(([name]) => name !== 'UNSPECIFIED')
  .map(([name, kind]) => [name.toLowerCase(), kind] as const);
