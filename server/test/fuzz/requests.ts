/** Random requests for everything that servers interpret: schedules, definitions, templates and tags. */
import type { Client } from '@tuplet/client';
import {
  durationOfMs,
  encodeTemplate,
  encodeTuple,
  encodeValue,
  type Method,
  type Value,
} from '@tuplet/proto';
import * as contract from '@tuplet/proto/contract';
import type { BareClient } from '../gateway/client.ts';
import type { Prng } from '../prng.ts';
import { any, template } from '../router/bench.ts';
import {
  duration,
  hardTimes,
  mutated,
  number,
  schedule,
  spaces,
  tagBytes,
  templateBytes,
  tupleBytes,
  value,
  when,
  zones,
} from './values.ts';

const { methods } = contract.TupleSpaceService;
const { methods: admin } = contract.AdminService;
const { READY, CLAIMED, DELAYED, DEAD } = contract.TupleState;
const states = [READY, CLAIMED, DELAYED, DEAD] as const;
/** Calls that still wait after this time are cancelled, in ms. */
const callMs = 2_000;
/**
 * Twice what servers accept, in bytes. Repeated lists of large tuples can have gigabytes, and the fuzzer
 * needs four times as much memory to send them.
 */
const requestBytesMax = 7 * 2 ** 20;

interface Caller {
  readonly random: Prng;
  readonly bare: BareClient;
  readonly client: Client;
}

type Send = (caller: Caller) => Promise<unknown>;

/** Makes a call with a request that is often valid, and otherwise has one or more changed parts. */
function call<Request, Init, Response, ResponseInit>(
  method: Method<Request, Init, Response, ResponseInit>,
  make: (random: Prng) => Init,
): Send {
  return async ({ random, bare }) =>
    bare.call(method, sometimesMutated(make(random), random), callMs);
}

function sometimesMutated<Init>(valid: Init, random: Prng): Init {
  let request = valid;
  while (random.chance(1, 4)) {
    const changed = mutated(request, random);
    if (bytesOf(changed) <= requestBytesMax) request = changed;
  }
  return request;
}

/** The approximate size of a message. */
function bytesOf(part: unknown): number {
  if (part instanceof Uint8Array || typeof part === 'string') return part.length;
  if (typeof part !== 'object' || part === null) return 2;
  return Object.values(part).reduce((sum: number, each) => sum + bytesOf(each), 2);
}

const spaceOf = (random: Prng): { name: string } => ({
  name: random.chance(1, 2) ? 'default' : random.pick(spaces),
});
const itemOf = (random: Prng) => ({
  ...{ tuple: tupleBytes(random), lease: duration(random), delay: duration(random) },
});

/** A valid trace, which `mutated` can break. */
function traceOf(random: Prng): contract.TraceContextInit | null {
  const traceparent = `00-${'a'.repeat(32)}-${'b'.repeat(16)}-0${random.below(4)}`;
  const tracestate = random.pick(['', 'tuplet=1', `a=${'x'.repeat(254)}`]);
  return random.chance(1, 2) ? null : { traceparent, tracestate };
}

function quotasOf(random: Prng): contract.SpaceQuotasInit {
  const some = (): number => (random.chance(1, 4) ? number(random) : 0);
  return {
    ...{ tuplesMax: some(), bytesMax: some(), writeRateMax: some() },
    readerBytesMax: random.chance(1, 4) ? 2 ** 16 : some(),
    keepDone: random.chance(1, 2) ? { seconds: 3_600, nanos: 0 } : duration(random),
    doneBytesMax: random.chance(1, 4) ? 2 ** 20 : some(),
  };
}

function settingsOf(random: Prng): contract.SpaceSettingsInit {
  return {
    tagGroups: Array.from({ length: random.pick([0, 0, 1, 2]) }, () => ({
      tags: [tagBytes(random), tagBytes(random)],
    })),
    ...{ tupleBytesMax: random.chance(1, 3) ? number(random) : 0, errorsMax: random.below(3) },
    ...{ quotas: quotasOf(random), together: random.chance(1, 4) },
  };
}

const fieldOf = (random: Prng): string =>
  random.chance(1, 10) ? String(value(random)) : random.pick(['1', '1', '2', '3', '2.a', '1.a.b']);

const orderOf = (random: Prng): contract.OrderInit | null =>
  random.chance(1, 2) ? null : { field: fieldOf(random), descending: random.chance(1, 2) };

/** Grows, so that most definitions replace an earlier one. */
let version = 0;

function definitionOf(random: Prng): contract.DefinitionInit {
  const some = (): boolean => random.chance(1, 3);
  const atOnce = (): number => (some() ? random.pick([1, 3, number(random)]) : 0);
  const rate = (): string =>
    some() ? random.pick(['5/s', '1/ms', '1000/d', `${number(random)}/${number(random)}s`]) : '';
  const fair = some();
  version += 1;
  return {
    tags: random.chance(1, 6) ? [tagBytes(random), tagBytes(random)] : [tagBytes(random)],
    key: Array.from({ length: random.pick([0, 1, 1, 1, 2]) }, () => fieldOf(random)),
    ...{ unique: some(), ordered: some(), fair, priority: some() ? fieldOf(random) : '' },
    weights: fair && some() ? [{ key: String(random.below(3)), weight: number(random) }] : [],
    concurrency: { total: atOnce(), perKey: atOnce() },
    rate: { total: rate(), perKey: rate() },
    version: random.chance(1, 10) ? random.below(version) : version,
  };
}

/** Only this tag is sure to have a unique key for some time. */
const record = 'record';
const keyOf = (random: Prng): Value => (random.chance(1, 4) ? value(random) : random.below(5));
const conditionOf = (random: Prng) =>
  random.chance(1, 4) ? { condition: { kind: 'ifRevision', value: number(random) } as const } : {};

const timeoutOf = (random: Prng) => duration(random) ?? { seconds: 10, nanos: 0 };

function claimOptions(random: Prng): contract.ClaimOptionsInit {
  return {
    timeout: timeoutOf(random),
    errorsMax: number(random),
    crashesMax: number(random),
    canEnd: random.chance(1, 2),
    deadline: duration(random),
  };
}

/** Ends or continues the first of these claims in a random way. */
function settleItem(random: Prng, versions: readonly contract.TupleVersion[]) {
  const template = templateBytes(random);
  const some = () => versions.filter(() => random.chance(1, 2));
  const replacing = () => {
    const replaces = random.chance(1, 2) ? random.pick(versions).tupleId : 0;
    return { ...itemOf(random), replaces };
  };
  const retryIn = duration(random);
  const outcome = random.pick<NonNullable<contract.SettleRequestInit['outcome']>>([
    { kind: 'complete', value: { results: [replacing(), replacing()], trace: traceOf(random) } },
    { kind: 'fail', value: { reason: String(value(random)), retryIn, final: random.chance(1, 3) } },
    { kind: 'release', value: { retryIn } },
    { kind: 'extend', value: timeoutOf(random) },
    { kind: 'step', value: { name: 'x', result: encodeValue(value(random)) } },
    { kind: 'step', value: { name: 'y', result: encodeValue(value(random)).subarray(1) } },
    { kind: 'begin', value: 'x' },
    { kind: 'wait', value: { name: 'z', template, count: number(random), timeout: retryIn } },
  ]);
  return { claim: versions[0], outcome, joined: some(), returned: some() };
}

/** Claims a tuple, lets others join the claim, and then ends it in a random way. */
const claimed: Send = async (caller) => {
  const { random, bare } = caller;
  const space = spaceOf(random);
  const template = templateBytes(random);
  const claim = claimOptions(random);
  const wait = { seconds: 0, nanos: 0 };
  const { found } = await bare.call(methods.take, { space, template, wait, claim }, callMs);
  if (found === null) return;
  const { tupleId, revision } = found;
  const version = { tupleId, revision };
  const versions = [version];
  while (versions.length < 4 && random.chance(1, 2)) {
    const joins = random.pick([version, ...versions, { tupleId, revision: revision + 1 }]);
    const request = { space, template: templateBytes(random), wait, claim: { joins } };
    const { found: other } = await bare.call(methods.take, request, callMs);
    if (other !== null) versions.push({ tupleId: other.tupleId, revision: other.revision });
  }
  if (random.chance(1, 4)) {
    const stop = { reason: String(value(random)) };
    await bare.call(
      methods.cancel,
      { space, tupleId: random.pick(versions).tupleId, stop },
      callMs,
    );
  }
  const ended = { space, ...settleItem(random, versions) };
  await call(methods.settle, () => ended)(caller);
};

/** The last jobs of all workers. Any stream can name them. */
let assignments: readonly contract.Assignment[] = [];

function reportOf(random: Prng, { claim }: contract.Assignment): contract.ReportInit {
  const settle = claim && settleItem(random, [claim]);
  return { id: random.below(3), settle, batchFailed: random.chance(1, 4) };
}

/** A worker that resumes and reports its own jobs and those of others, until its deadline. */
const worked: Send = async ({ random, bare }) => {
  const some = () => assignments.filter(() => random.chance(1, 4));
  const batch = random.chance(1, 3) ? number(random) : 0;
  const start = {
    ...{ space: spaceOf(random).name, template: templateBytes(random), lease: duration(random) },
    ...{ concurrency: number(random), claim: { ...claimOptions(random), batch } },
    ...{ batchWait: batch > 0 ? duration(random) : null },
    ...{ lastSessionId: some()[0]?.sessionId ?? number(random), running: some() },
  };
  const stream = bare.work(random.pick([200, callMs]));
  const send = (request: contract.WorkRequestInit) =>
    stream.write(sometimesMutated(request, random));
  // Usually only one part is invalid, so that the stream begins.
  send({ start: random.chance(1, 4) ? start : { ...start, concurrency: 4, claim: { batch } } });
  for await (const { jobs, ping } of stream as AsyncIterable<contract.WorkResponse>) {
    assignments = [...assignments, ...jobs.map((job) => ({ ...job, tuple: null }))].slice(-8);
    const reports = [...jobs.slice(0, 4), ...some()].map((job) => reportOf(random, job));
    send({ reports, pong: ping, drain: random.chance(1, 20), quit: random.chance(1, 20) });
  }
};

/** A schedule through the SDK, which then waits until a server has started it. */
const scheduled: Send = async ({ random, client }) => {
  const time = when(random);
  return client
    .space(random.pick(spaces))
    .schedules.set(
      `sdk${random.below(20)}`,
      typeof time === 'string' ? time : { every: time as number },
      [random.pick(['tick', 'tock']), random.below(5)] as never,
      { timeoutMs: callMs },
    );
};

const readerNameOf = (random: Prng): string =>
  random.chance(1, 10) ? String(value(random)) : `reader${random.below(80)}`;

const searchOf = (random: Prng) => ({
  ...{ space: spaceOf(random), template: templateBytes(random) },
  wait: random.chance(3, 4) ? { seconds: 0, nanos: 0 } : duration(random),
  order: orderOf(random),
});

/** Sets a schedule for each of `hardTimes`. */
export async function sendHardTimes({ bare }: Pick<Caller, 'bare'>): Promise<void> {
  for (const [at, time] of hardTimes.entries()) {
    const times =
      typeof time === 'string'
        ? ({ kind: 'cron', value: time } as const)
        : ({ kind: 'every', value: durationOfMs(Number(time)) } as const);
    const tuple = encodeTuple(['tick']);
    const request = { space: { name: 'default' }, name: `hard ${at}`, when: times, tuple };
    await bare.call(methods.setSchedule, request, 10 * callMs).catch(() => undefined);
  }
}

/** All requests, by name. */
export const sends: Readonly<Record<string, Send>> = {
  schedule: scheduled,
  'schedule as a plain tuple': call(methods.writeIfAbsent, (random) => {
    const tuple = schedule(random);
    const first = tuple.slice(0, 2).map((each) => ({ kind: 'actual', value: each }) as const);
    const absent = encodeTemplate([{ matchers: first, rest: true }]);
    const delay = random.chance(3, 4) ? null : duration(random);
    return {
      space: spaceOf(random),
      absent,
      tuple: encodeTuple(tuple),
      delay,
      trace: traceOf(random),
    };
  }),
  write: call(methods.write, (random) => ({
    space: spaceOf(random),
    ...itemOf(random),
    trace: traceOf(random),
  })),
  debounce: call(methods.write, (random) => {
    const tuple = [random.pick(['job', 'a']), random.below(3), value(random)];
    const replaces = random.chance(1, 4)
      ? templateBytes(random)
      : template(tuple[0] as string, any, any);
    return { space: spaceOf(random), ...itemOf(random), tuple: encodeTuple(tuple), replaces };
  }),
  stop: async ({ random, bare }) => {
    const { space, template } = searchOf(random);
    const search = { space, template, max: 3, states, wait: { seconds: 0, nanos: 0 } };
    for (const { tupleId } of (await bare.call(methods.readMany, search, callMs)).found)
      await bare.call(methods.cancel, { space, tupleId, stop: {} }, callMs);
  },
  writeMany: call(methods.writeMany, (random) => ({
    ...{ space: spaceOf(random), items: [itemOf(random), itemOf(random)] },
    trace: traceOf(random),
  })),
  claim: claimed,
  work: worked,
  take: call(methods.take, searchOf),
  takeMany: call(methods.takeMany, (random) => ({ ...searchOf(random), max: number(random) })),
  readPages: async (caller) => {
    const request = { ...searchOf(caller.random), wait: { seconds: 0 }, max: 2 };
    const first = { ...request, page: { kind: 'cursor', value: '' } as const };
    const { cursor } = await caller.bare.call(methods.readMany, first, callMs);
    const page = { kind: 'cursor', value: cursor } as const;
    await call(methods.readMany, () => ({ ...request, page }))(caller);
  },
  aggregate: call(methods.aggregate, (random) => ({
    ...{ space: spaceOf(random), template: templateBytes(random), field: fieldOf(random) },
    ...{ kind: random.between(1, 3) as contract.AggregateKind, states: [random.pick(states)] },
  })),
  define: call(methods.define, (random) => ({
    ...{ space: spaceOf(random), definition: definitionOf(random) },
  })),
  defineUnique: call(methods.define, (random) => ({
    space: spaceOf(random),
    definition: { tags: [encodeValue(record)], key: ['1'], unique: true, version },
  })),
  listDefinitions: call(methods.listDefinitions, (random) => ({ space: spaceOf(random) })),
  put: call(methods.put, (random) => ({
    ...{ space: spaceOf(random), lease: duration(random), ...conditionOf(random) },
    tuple: random.chance(1, 4)
      ? tupleBytes(random)
      : encodeTuple([record, keyOf(random), value(random)]),
  })),
  get: call(methods.get, (random) => ({
    ...{
      space: spaceOf(random),
      tag: random.chance(1, 4) ? tagBytes(random) : encodeValue(record),
    },
    keys: [encodeValue(keyOf(random)), encodeValue(keyOf(random))],
  })),
  delete: call(methods.delete, (random) => ({
    ...{
      space: spaceOf(random),
      tag: random.chance(1, 4) ? tagBytes(random) : encodeValue(record),
    },
    ...{ key: encodeValue(keyOf(random)), ...conditionOf(random) },
  })),
  readById: call(methods.read, (random) => ({
    ...{ space: spaceOf(random), template: templateBytes(random), states, wait: { seconds: 0 } },
    tupleId: random.chance(1, 4)
      ? number(random)
      : (1 + random.below(4)) * 2 ** 44 + random.below(99),
  })),
  readMany: call(methods.readMany, (random) => ({
    ...{ ...searchOf(random), max: number(random), min: random.below(3) },
    states: [random.pick(states)],
  })),
  count: call(methods.count, (random) => ({
    ...{ space: spaceOf(random), template: templateBytes(random), states },
  })),
  replace: call(methods.replace, (random) => ({
    ...{ space: spaceOf(random), tuple: tupleBytes(random), lease: duration(random) },
    target: { kind: 'template', value: templateBytes(random) } as const,
  })),
  increment: call(methods.increment, (random) => ({
    ...{ space: spaceOf(random), template: templateBytes(random), field: random.below(5) },
    delta: encodeValue(when(random)),
  })),
  setSchedule: call(methods.setSchedule, (random) => ({
    ...{ space: spaceOf(random), name: readerNameOf(random), tuple: tupleBytes(random) },
    when: random.chance(1, 2)
      ? ({ kind: 'cron', value: random.pick(['* * * * *', String(when(random))]) } as const)
      : ({ kind: 'every', value: duration(random) ?? {} } as const),
    timeZone: random.chance(1, 3) ? random.pick(zones) : '',
    ...{
      change: { kind: 'paused', value: random.chance(1, 4) } as const,
      ifSame: random.chance(1, 8),
    },
  })),
  deleteSchedule: call(methods.deleteSchedule, (random) => ({
    ...{ space: spaceOf(random), name: readerNameOf(random) },
  })),
  createReader: call(methods.createReader, (random) => ({
    ...{ space: spaceOf(random), name: readerNameOf(random) },
    template: random.chance(1, 2) ? null : templateBytes(random),
    kinds: random.chance(3, 4) ? [] : [random.below(14) as contract.EventKind],
  })),
  listReaders: call(methods.listReaders, (random) => ({ space: spaceOf(random) })),
  removeReader: call(methods.removeReader, (random) => ({
    ...{ space: spaceOf(random), name: readerNameOf(random) },
  })),
  searchHistory: call(contract.HistoryService.methods.searchHistory, (random) => ({
    ...{ space: spaceOf(random), template: random.chance(1, 2) ? templateBytes(random) : null },
    ...{ since: duration(random), until: random.chance(1, 4) ? duration(random) : null },
    outcomes: random.chance(1, 4) ? [random.below(8) as contract.JobOutcome] : [],
    containing: random.chance(1, 4) ? [encodeValue(value(random))] : [],
    ...{ tupleId: random.chance(1, 8) ? number(random) : 0, max: random.below(1_100) },
    cursor: random.chance(1, 8) ? String(value(random)) : '',
  })),
  removeHistory: call(contract.HistoryService.methods.removeHistory, (random) => ({
    search: { space: spaceOf(random), template: templateBytes(random) },
  })),
  createSpace: call(admin.createSpace, (random) => ({
    ...{ name: random.pick(spaces), settings: settingsOf(random) },
  })),
  setSpaceQuotas: call(admin.setSpaceQuotas, (random) => ({
    ...{ name: random.pick(spaces), quotas: quotasOf(random) },
  })),
  dropSpace: call(admin.dropSpace, (random) => ({ name: random.pick(spaces.slice(1)) })),
};
