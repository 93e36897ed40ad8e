/**
 * Warns of stranded jobs: ready tuples that a worker misses only because of their number of fields or
 * their types, and that no other worker takes.
 *
 * Such a job becomes the oldest of its tag, so a check only reads the oldest few. Its template has the
 * same plain values as the worker's, so the servers use the same index and search no backlog.
 */
import {
  compileTemplate,
  encodeTemplate,
  encodeValue,
  isProblem,
  Kind,
  type MatcherSpec,
  matchValue,
  type PatternSpec,
} from '@tuplet/proto';
import type { ManyOptions, ReadOptions } from '../calls/options.ts';
import { TupletError } from '../error.ts';
import { pause } from '../grpc/pause.ts';
import { tagOf } from '../tracing/trace-field.ts';
import { metaOf } from '../tuples/answers.ts';
import { Matcher, PreparedTemplate, type Template, t, Union } from '../tuples/template.ts';
import { toStored, type Writable } from '../tuples/value.ts';

const firstCheckMs = 10_000;
/** With `confirmMs`, a warning comes within a minute. */
const checkEveryMs = 45_000;
/** How long a job must stay ready. A waiting worker would take it at once. */
const confirmMs = 3_000;
/** Three tuples of the usual maximum size fit into an answer. */
const oldest = { states: ['ready'], max: 3 } as const;

type Tuple = readonly Writable[];
/** `readMany`, with values as they are stored. */
export type ReadExact = (
  template: Template,
  options: ReadOptions & ManyOptions,
) => Promise<readonly Tuple[]>;

/** How the shape of a tuple differs from a pattern. */
interface Difference {
  /** Contains no values, which can be personal data. */
  readonly text: string;
  /** Matches the tuples that differ in this way. */
  readonly alike: Template;
}

/** The causes of earlier warnings, of all workers in this process. */
const warned = new Set<string>();

/** Checks until the signal aborts, or until it learns that it must not read. Never rejects. */
export async function watchForStrandedJobs(
  space: string,
  template: Template,
  read: ReadExact,
  signal: AbortSignal,
): Promise<void> {
  const wait = (ms: number): Promise<void> => pause(ms, signal, { ref: false });
  for (await wait(firstCheckMs); !signal.aborted; await wait(checkEveryMs)) {
    try {
      await check(space, new PreparedTemplate(template).specs, read, wait);
    } catch (error) {
      // The worker itself reports all other problems.
      if (error instanceof TupletError && error.reason === 'PERMISSION_DENIED') return;
    }
  }
}

async function check(
  space: string,
  patterns: readonly PatternSpec[],
  read: ReadExact,
  wait: (ms: number) => Promise<void>,
): Promise<void> {
  const tagged = patterns.filter(
    ({ matchers: [first] }) => first?.kind === 'actual' && tagOf(first.value) !== undefined,
  );
  if (tagged.length === 0) return;
  const anyShape = new Union(tagged.map((pattern) => [...plainValues(pattern), t.rest]));
  const suspects = (await read(anyShape, oldest)).flatMap((tuple) => {
    if (patterns.some((pattern) => matches(pattern, tuple))) return [];
    const [difference] = tagged.flatMap((pattern) => shapeDifference(pattern, tuple) ?? []);
    if (difference === undefined) return [];
    const cause = `(${tuple[0]}) in space ${space}: ${difference.text}`;
    return warned.has(cause) ? [] : [{ meta: metaOf(tuple), cause, alike: difference.alike }];
  });
  if (suspects.length === 0) return;
  await wait(confirmMs);
  const still = (await read(anyShape, oldest)).map(metaOf);
  for (const { meta, cause, alike } of suspects) {
    if (!still.some((now) => now?.id === meta?.id && now?.revision === meta?.revision)) continue;
    // Another worker may be busy with such jobs.
    const claimed = await read(alike, { states: ['claimed'], max: 1 });
    if (claimed.length > 0 || warned.has(cause)) continue;
    warned.add(cause);
    process.emitWarning(`no worker takes tuple ${meta?.id} ${cause}`, {
      type: 'TupletWarning',
      detail:
        'Let a worker match it, for example with t.union, or replace or cancel it. If it is not a job, give it another tag. See the guide "Change a job".',
    });
  }
}

/** The fields of a pattern up to its last plain value, with `t.any` for all matchers. */
function plainValues({ matchers }: PatternSpec): Matcher<unknown>[] {
  return matchers
    .slice(0, matchers.findLastIndex(({ kind }) => kind === 'actual') + 1)
    .map((spec) => (spec.kind === 'actual' ? new Matcher(spec) : t.any));
}

/** Undefined if a value differs, such as the stage: then the tuple is meant for another reader. */
function shapeDifference(pattern: PatternSpec, tuple: Tuple): Difference | undefined {
  const { matchers, rest } = pattern;
  const misses = [...matchers.entries()].filter(([at, spec]) => !accepts(spec, tuple[at]));
  if (!misses.every(([, spec]) => asksForType(spec))) return undefined;
  const values = plainValues(pattern);
  const alike = tuple.map((_, at) => values[at] ?? t.any);
  const [miss] = misses;
  if (miss === undefined || !hasLength(pattern, tuple)) {
    const wanted = `${matchers.length}${rest ? ' or more' : ''}`;
    return { alike, text: `it has ${tuple.length} fields, but this worker asks for ${wanted}` };
  }
  const [at, spec] = miss;
  const [its, wanted] = [typeOf(tuple[at]), typeIn(spec)];
  const asked = its === wanted ? 'other contents' : wanted;
  return {
    alike: alike.with(at, t.not(new Matcher(spec))),
    text: `field ${at} has the type ${its}, but this worker asks for ${asked}`,
  };
}

function matches(pattern: PatternSpec, tuple: Tuple): boolean {
  return (
    hasLength(pattern, tuple) && pattern.matchers.every((spec, at) => accepts(spec, tuple[at]))
  );
}

function hasLength({ matchers, rest }: PatternSpec, { length }: Tuple): boolean {
  return rest ? length >= matchers.length : length === matchers.length;
}

function accepts(spec: MatcherSpec, value: Writable | undefined): boolean {
  const compiled = compileTemplate(encodeTemplate([{ matchers: [spec] }]));
  const matcher = isProblem(compiled) ? undefined : compiled.alternatives[0]?.matchers[0];
  if (matcher === undefined || value === undefined) return false;
  const bytes = encodeValue(toStored(value));
  return matchValue(matcher, bytes, 0, bytes.length);
}

/** Whether a matcher selects no values. `t.null` does: it often stands for "no result yet". */
function asksForType(spec: MatcherSpec): boolean {
  if (spec.kind === 'list') return spec.pattern.matchers.every(asksForType);
  if (spec.kind === 'list-of') return asksForType(spec.matcher);
  if (spec.kind === 'record') return [...spec.entries.values()].every(asksForType);
  if (spec.kind === 'formal') return spec.formal !== Kind.NULL;
  return spec.kind === 'any' || spec === t.int.spec;
}

/** The type that a matcher asks for. See `asksForType`. */
function typeIn(spec: MatcherSpec): string | undefined {
  if (spec.kind === 'formal') return kinds.find(([, kind]) => kind === spec.formal)?.[0];
  if (spec.kind === 'range') return 'int';
  return spec.kind === 'list-of' ? 'list' : spec.kind;
}

function typeOf(value: Writable | undefined): string | undefined {
  return kinds.find(([, formal]) => accepts({ kind: 'formal', formal }, value))?.[0];
}

const kinds = Object.entries(Kind).map(([name, kind]) => [name.toLowerCase(), kind] as const);
