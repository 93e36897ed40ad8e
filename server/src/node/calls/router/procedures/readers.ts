/**
 * Creates, lists and removes named readers (semantics §12). Every partition stores a reader. The first one
 * decides whether it exists and what it wants, so it comes first when a reader is created or removed. An
 * interrupted call can leave a reader with a lower id in the others. The next one with this name replaces it.
 */
import { encodeTemplate, equalBytes, eventTag, type MatcherSpec } from '@tuplet/proto';
import { assert } from '../../../../base/assert.ts';
import { readersMax } from '../../../../base/limits.ts';
import { untakenStates } from '../../../../core/partition/store/rows.ts';
import { type Failure, isFailure } from '../../../../schema/failure.ts';
import type { ReaderOperation, ReaderState } from '../../../../schema/gen/coordination.ts';
import type { ReaderOptions } from '../../../../schema/gen/log.ts';
import type { CreateReaderRequest, ReaderSummary } from '../requests/request.ts';
import type { RoutedSpace } from '../routing/routing.ts';
import { fieldChecks } from './check-fields.ts';
import { ask, type Procedure } from './procedure.ts';

type Partitions = 'first' | 'all';

const any: MatcherSpec = { kind: 'any' };
const noBytes = new Uint8Array(0);

/** Creates the reader in each partition that does not have it. */
export function* createReader(space: RoutedSpace, request: CreateReaderRequest): Procedure {
  const { name, template, kinds } = request;
  const target = template && space.target(template, 'template');
  if (target !== undefined && isFailure(target)) return target;
  yield fieldChecks(space, template);
  const slots = space.slotsOf(target?.template);
  const create = (partitions: Partitions, options: ReaderOptions): ReturnType<typeof askEach> =>
    askEach(space, partitions, { kind: 'create', options, slots: slots && { slots } });
  const wanted = { name, id: 0, template, kinds };
  const [first] = (yield* create('first', wanted)).flat();
  if (first === undefined) return tooManyReaders(space);
  const difference = differenceOf(first.options, wanted);
  if (difference !== undefined) {
    const message = `reader ${name} exists with ${difference}: use a new name, or remove the reader and its events with ${removal(space.record.name, name)}`;
    return { reason: 'READER_DIFFERS', message };
  }
  const created = yield* create('all', first.options);
  if (created.some((readers) => readers.length === 0)) return tooManyReaders(space);
  const { id } = first.options;
  // This also shows whether the reader was removed while the other partitions created it.
  const listed = yield* askEach(space, 'all', { kind: 'list' });
  const states = listed.flat().filter(({ options }) => options.name === name);
  if (states.filter(({ options }) => options.id === id).length < listed.length) {
    const message = `reader ${name} was removed; start it again to get the events from then on`;
    return { reason: 'READER_NOT_FOUND', message };
  }
  if (!states.some(({ overflowed }) => overflowed)) return { kind: 'reader-created' };
  return { reason: 'READER_OVERFLOWED', message: overflowText(space.record.name, name) };
}

export function overflowText(space: string, name: string): string {
  return `reader ${name} has lost events, because its space or a node was full for too long: remove it with ${removal(space, name)}, and start it again`;
}

export function* listReaders(space: RoutedSpace): Procedure {
  const all = yield* listAll(space);
  const names = [...new Set(all.map(({ options }) => options.name))].sort();
  const counts = yield names.map((name) => ({ kind: 'count', ...eventsOf(space, name) }));
  const readers = names.map((name, at): ReaderSummary => {
    const named = all.filter(({ options }) => options.name === name);
    const { options } = named.reduce((a, b) => (b.options.id > a.options.id ? b : a));
    const states = named.filter((state) => state.options.id === options.id);
    const counted = counts[at];
    assert(counted?.kind === 'counted', 'a count must be answered with a number');
    const events = states.reduce((sum, state) => sum + state.events, counted.count);
    return { options, events, overflowed: states.some(({ overflowed }) => overflowed) };
  });
  return { kind: 'readers-listed', readers };
}

export function* removeReader(space: RoutedSpace, name: string): Procedure {
  const states = (yield* listAll(space)).filter(({ options }) => options.name === name);
  const id = Math.max(0, ...states.map(({ options }) => options.id));
  // This comes first, so that the reader is still listed if it fails.
  yield* removeEvents(space, name, id || undefined);
  if (id === 0) return { kind: 'removed', found: false };
  yield* askEach(space, 'first', { kind: 'delete', name, id });
  yield* askEach(space, 'all', { kind: 'delete', name, id });
  yield* removeEvents(space, name, id);
  return { kind: 'removed', found: true };
}

/** With an id, leaves the events of a reader that a program has created again meanwhile. */
function* removeEvents(space: RoutedSpace, name: string, id: number | undefined): Procedure<void> {
  const events = eventsOf(space, name, id);
  const change = { kind: 'delete', reason: `reader ${name} was removed` } as const;
  yield* ask({ kind: 'change-jobs', ...events, change, waitMs: Number.POSITIVE_INFINITY });
}

/** Returns the readers in the answer of each partition. */
function* askEach(
  { record }: RoutedSpace,
  partitions: Partitions,
  request: ReaderOperation,
): Procedure<readonly (readonly ReaderState[])[]> {
  // By name, because the version of the map can change between two calls.
  const answer = yield* ask({ kind: 'reader', space: { name: record.name }, partitions, request });
  return answer.kind === 'readers' ? answer.byPartition : [];
}

function* listAll(space: RoutedSpace): Procedure<readonly ReaderState[]> {
  return (yield* askEach(space, 'all', { kind: 'list' })).flat();
}

/** Selects the tuples of the readers with this name, up to an id. */
function eventsOf({ record }: RoutedSpace, name: string, idMax?: number) {
  const matchers = [eventTag, name].map((value): MatcherSpec => ({ kind: 'actual', value }));
  if (idMax !== undefined) {
    const reader: MatcherSpec = { kind: 'range', upper: { value: idMax, exclusive: false } };
    matchers.push(any, any, any, { kind: 'record', entries: new Map([['reader', reader]]) });
  }
  const template = encodeTemplate([{ matchers, rest: true }]);
  return { space: { name: record.name }, template, states: untakenStates };
}

function differenceOf(known: ReaderOptions, wanted: ReaderOptions): string | undefined {
  const [one = noBytes, other = noBytes] = [known.template, wanted.template];
  if (!equalBytes(one, 0, one.length, other, 0, other.length)) return 'another template';
  return known.kinds === wanted.kinds ? undefined : 'other kinds of events';
}

function tooManyReaders({ record: { name } }: RoutedSpace): Failure {
  const message = `space ${name} has ${readersMax} named readers, which is the limit; remove one that \`tuplet reader list --space ${name}\` shows`;
  return { reason: 'READERS_EXHAUSTED', message, limit: readersMax };
}

function removal(space: string, name: string): string {
  return `\`tuplet reader remove ${name} --space ${space}\``;
}
