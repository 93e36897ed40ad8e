/**
 * Creates, serves, lists and removes named readers (semantics §12). Every partition stores a reader. The
 * first one decides whether it exists and what it wants, so it comes first when a reader is created or
 * removed. What an interrupted call leaves in the others has a lower id, and the next reader with this
 * name replaces it.
 */
import { FieldOffsets, manyMax, matching, matchTuple, type Template } from '@tuplet/proto';
import type * as contract from '@tuplet/proto/contract';
import type { PartitionId, Term, TimestampMs } from '../../../base/ids.ts';
import { nameBytesMax, readersMax, readerTemplateBytesMax } from '../../../base/limits.ts';
import {
  decodeEvent,
  loggedEventKinds,
  tuplesIn,
} from '../../../core/partition/events/event-codec.ts';
import type { LoggedEventKind } from '../../../core/partition/events/event-log.ts';
import { type Failure, isFailure } from '../../../node/router/failure.ts';
import type { RoutedSpace } from '../../../node/router/routing.ts';
import type {
  ReaderOperation,
  ReaderState,
  ReadersAnswer,
} from '../../../schema/gen/coordination.ts';
import type { ReaderOptions } from '../../../schema/gen/log.ts';
import { RejectedError, reject } from '../decode.ts';
import { instant } from '../encode.ts';
import { eventOf, fitsMessage, kindTo } from '../notify-handler.ts';

/** A stream sends a message at least this often, in ms. Clients give up after 12 s of silence. */
const heartbeatMs = 5_000;
/** A fetch ends early when its template has compared this many bytes, so that other calls can run. */
const comparedBytesMax = 1_048_576;
const namePattern = /^\w[\w.:@/-]{0,99}$/;
const firstPartition = 1 as PartitionId;
const allKinds = (Object.keys(loggedEventKinds) as LoggedEventKind[]).filter(
  (kind) => kind !== 'changed',
);

/** The client of a call, and how the call reaches partitions. */
export interface ReaderClient<Message = never> {
  readonly space: RoutedSpace;
  /** Undefined for administrators, and without access control. */
  readonly user: string | undefined;
  /** Rejects with RejectedError. */
  ask(
    partition: PartitionId,
    request: ReaderOperation,
  ): Promise<ReadersAnswer & { readonly epoch: Term }>;
  /** Resolves when the connection has accepted the message. Send only one at a time. */
  readonly send: (message: Message) => Promise<void>;
  /**
   * Runs work on so many bytes in a turn that has time for it, because thousands of answers can arrive
   * together. Rejects with RejectedError if too many bytes wait.
   */
  inTurn<Result>(bytes: number, work: () => Result): Promise<Result>;
  pause(ms: number): Promise<void>;
}

type Methods = typeof contract.ReaderService.methods;

/** Functions that serve decoded requests. They throw RejectedError to reject one. */
export const readerMethods: {
  readonly [Name in keyof Methods]: (
    request: ReturnType<Methods[Name]['request']['decode']>,
    client: ReaderClient<Parameters<Methods[Name]['response']['encode']>[0]>,
  ) => Promise<void>;
} = {
  openReader: async (request, client) => {
    const name = checkedName(request.name, 'name');
    const id = request.readerId || (await create(request, client));
    // Also shows whether the reader was removed while the others were created.
    const { readers } = await client.ask(firstPartition, { kind: 'list' });
    const { options } = usable(client, { name, id }, readers);
    await follow(client, options);
  },

  fetchEvents: async ({ reader, max }, client) => {
    const { partition, ...named } = refOf(reader, client);
    if (max < 1 || max > manyMax)
      reject('REQUEST_INVALID', 'max', `must be 1 to ${manyMax}, got ${max}`, manyMax);
    const answer = await client.ask(partition, { kind: 'fetch', ...named, max });
    const { template } = targetOf(client, usable(client, named, answer.readers).options.template);
    const bytes = answer.events.reduce((sum, { record }) => sum + record.length, 0);
    const replies = await client.inTurn(bytes, () => repliesOf(answer.events, template, partition));
    for (const reply of replies) await client.send(reply);
  },

  acknowledgeEvents: async ({ reader, through, continues }, client) => {
    const { partition, ...named } = refOf(reader, client);
    const answer = await client.ask(partition, { kind: 'finish', ...named, through, continues });
    usable(client, named, answer.readers);
    await client.send({ holds: answer.holds });
  },

  listReaders: async (_, client) => {
    const states = await listAll(client);
    const names = [...new Set(states.map(({ options }) => options.name))].sort();
    const readers = names.map((name) =>
      descriptionOf(states.filter(({ options }) => options.name === name)),
    );
    await client.send({ readers });
  },

  removeReader: async (request, client) => {
    const name = checkedName(request.name, 'name');
    // Users get only their own readers.
    const states = (await listAll(client)).filter(({ options }) => options.name === name);
    if (states.length > 0) {
      const id = Math.max(...states.map(({ options }) => options.id));
      const request = { kind: 'delete', name, id } as const;
      await client.ask(firstPartition, request);
      await Promise.all(others(client).map((partition) => client.ask(partition, request)));
    }
    await client.send({ found: states.length > 0 });
  },
};

/** Returns the messages that answer a fetch. */
function repliesOf(
  fetched: ReadersAnswer['events'],
  template: Template | undefined,
  partition: PartitionId,
): contract.FetchEventsResponseInit[] {
  const offsets = new FieldOffsets();
  const matches = (tuple: Uint8Array): boolean =>
    template === undefined || matchTuple(template, tuple, offsets.scan(tuple));
  const comparedEnd = matching.bytes + comparedBytesMax;
  const replies: contract.FetchEventsResponseInit[] = [];
  const events: contract.ReaderEventInit[] = [];
  let through = 0;
  for (const { number, record } of fetched) {
    if (through > 0 && matching.bytes > comparedEnd) break;
    through = number;
    if (!tuplesIn(record).some(matches)) continue;
    const found = { event: decodeEvent(record), partition, last: true, listed: 0 };
    const event = eventOf(found);
    // Such a large event is the only one of its answer.
    const isSplit = !fitsMessage(found);
    if (isSplit) replies.push({ events: [{ event: { ...event, tuple: null } }] });
    events.push({ number, event: isSplit ? { ...event, old: null } : event });
  }
  return [...replies, { events, through }];
}

/** Creates the reader in each partition that does not have it. Returns its id. */
async function create(request: contract.OpenReaderRequest, client: ReaderClient): Promise<number> {
  const { name } = request;
  const { space, user } = client;
  const template = request.template?.slice();
  if (template !== undefined && template.length > readerTemplateBytesMax) {
    const message = `the template of a named reader can have at most ${readerTemplateBytesMax} bytes, got ${template.length}`;
    reject('REQUEST_TOO_LARGE', 'template', message, readerTemplateBytesMax);
  }
  const slots = space.slotsOf(targetOf(client, template).template);
  const kinds = kindBitsOf(request.kinds);
  const createIn = async (
    partition: PartitionId,
    options: ReaderOptions,
  ): Promise<ReaderOptions> => {
    const here = slots && { slots: slots.filter((slot) => space.partitionOf(slot) === partition) };
    const { readers } = await client.ask(partition, { kind: 'create', options, slots: here });
    if (readers.length === 0) throw new RejectedError(tooManyReaders(client));
    return usable(client, { name, id: options.id || undefined }, readers).options;
  };
  const options = await createIn(firstPartition, { name, id: 0, owner: user, template, kinds });
  const isSame = Buffer.compare(options.template ?? noBytes, template ?? noBytes) === 0;
  if (!isSame || options.kinds !== kinds) {
    const message = `reader ${name} exists with ${isSame ? 'other kinds of events' : 'another template'}: use a new name, or remove the reader and its events with ${removal(client, name)}`;
    throw new RejectedError({ reason: 'READER_DIFFERS', message });
  }
  await Promise.all(others(client).map((partition) => createIn(partition, options)));
  return options.id;
}

/** Tells the client which partitions have events, until the call ends. */
async function follow(
  client: ReaderClient<contract.OpenReaderResponseInit>,
  { name, id, template }: ReaderOptions,
): Promise<void> {
  const ready = new Set<PartitionId>();
  let isDue = true;
  let wake = (): void => undefined;
  const watch = async (partition: PartitionId): Promise<void> => {
    for (let seen = { epoch: 0, turn: 0 }; ; ) {
      const answer = await client.ask(partition, { kind: 'watch', name, id, ...seen });
      usable(client, { name, id }, answer.readers);
      seen = { epoch: answer.epoch, turn: answer.turn };
      ready.add(partition);
      isDue = true;
      wake();
    }
  };
  const beat = async (): Promise<void> => {
    for (;;) {
      await client.pause(heartbeatMs);
      isDue = true;
      wake();
    }
  };
  const tell = async (): Promise<void> => {
    for (;;) {
      if (!isDue)
        await new Promise<void>((resolve) => {
          wake = resolve;
        });
      const partitions = [...ready];
      ready.clear();
      isDue = false;
      await client.send({ readerId: id, partitions });
    }
  };
  await Promise.all([tell(), beat(), ...targetOf(client, template).partitions.map(watch)]);
}

const noBytes = new Uint8Array(0);

/** Returns the reader of an answer. Throws if the client cannot use it. Without `id`, any will do. */
function usable(
  client: ReaderClient,
  { name, id }: { readonly name: string; readonly id: number | undefined },
  readers: readonly ReaderState[],
): ReaderState {
  const state = readers.find(({ options }) => options.name === name);
  const { user, space } = client;
  if (state === undefined || state.options.id !== (id ?? state.options.id)) {
    const message = `reader ${name} was removed; start it again to get the events from then on`;
    throw new RejectedError({ reason: 'READER_NOT_FOUND', message });
  }
  if (user !== undefined && state.options.owner !== user) {
    const message = `reader ${name} does not belong to user ${user}; use another name`;
    throw new RejectedError({ reason: 'PERMISSION_DENIED', message });
  }
  if (!state.overflowed) return state;
  const message = `reader ${name} has lost events, because it exceeded the limit of its space (now ${state.bytesMax} bytes in a partition): remove it with ${removal(client, name)}, and start it again; to keep more, use \`tuplet space set ${space.record.name} --max-reader-bytes SIZE\``;
  throw new RejectedError({ reason: 'READER_OVERFLOWED', message, limit: state.bytesMax });
}

function tooManyReaders({ space }: ReaderClient): Failure {
  const { name } = space.record;
  const message = `space ${name} has ${readersMax} named readers, which is the limit; remove one that \`tuplet reader list --space ${name}\` shows`;
  return { reason: 'READERS_EXHAUSTED', message, limit: readersMax };
}

function removal({ space }: ReaderClient, name: string): string {
  return `\`tuplet reader remove ${name} --space ${space.record.name}\``;
}

function others({ space }: ReaderClient): readonly PartitionId[] {
  return space.everywhere().filter((partition) => partition !== firstPartition);
}

async function listAll(client: ReaderClient): Promise<readonly ReaderState[]> {
  const asked = client.space.everywhere().map((each) => client.ask(each, { kind: 'list' }));
  return (await Promise.all(asked)).flatMap(({ readers }) => readers);
}

/** Adds up the states of a reader in all partitions. */
function descriptionOf(all: readonly ReaderState[]): contract.ReaderDescriptionInit {
  const { options, bytesMax } = all.reduce((a, b) => (b.options.id > a.options.id ? b : a));
  const states = all.filter((state) => state.options.id === options.id);
  const timestamps = states.flatMap(({ oldestMs }) => (oldestMs === 0 ? [] : oldestMs));
  return {
    name: options.name,
    owner: options.owner,
    template: options.template,
    kinds: allKinds.filter((kind) => options.kinds & bitOf(kind)).map((kind) => kindTo[kind]),
    events: states.reduce((sum, { events }) => sum + events, 0),
    oldestAt: timestamps.length === 0 ? null : instant(Math.min(...timestamps) as TimestampMs),
    bytes: Math.max(...states.map(({ bytes }) => bytes)),
    bytesMax,
    overflowed: states.some(({ overflowed }) => overflowed),
  };
}

function targetOf({ space }: ReaderClient, template: Uint8Array | undefined) {
  if (template === undefined) return { template, partitions: space.everywhere() };
  const target = space.target(template, 'template');
  if (isFailure(target)) throw new RejectedError(target);
  return target;
}

function bitOf(kind: LoggedEventKind): number {
  return 1 << loggedEventKinds[kind];
}

function kindBitsOf(kinds: readonly contract.EventKind[]): number {
  if (kinds.some((kind) => !allKinds.some((known) => kindTo[known] === kind)))
    reject('REQUEST_INVALID', 'kinds', 'a named reader cannot get PRESENT or CHANGED');
  return allKinds
    .filter((kind) => kinds.length === 0 || kinds.includes(kindTo[kind]))
    .reduce((bits, kind) => bits | bitOf(kind), 0);
}

function checkedName(name: string, field: string): string {
  if (namePattern.test(name)) return name;
  const message = `must have 1 to 100 letters, digits and characters of _.:@/-, and begin with a letter or a digit, got ${JSON.stringify(name.slice(0, 110))}`;
  return reject('REQUEST_INVALID', field, message);
}

function refOf(ref: contract.ReaderRef | null, { space }: ReaderClient) {
  if (ref === null) reject('REQUEST_INVALID', 'reader', 'missing');
  const { readerId: id, consumer } = ref;
  const partition = space.everywhere().find((each) => each === ref.partition);
  if (partition === undefined) {
    const message = `must be 1 to ${space.everywhere().length}, got ${ref.partition}`;
    reject('REQUEST_INVALID', 'reader.partition', message);
  }
  const bytes = Buffer.byteLength(consumer);
  if (bytes < 1 || bytes > nameBytesMax) {
    const message = `must have 1 to ${nameBytesMax} bytes, got ${bytes}`;
    reject('REQUEST_INVALID', 'reader.consumer', message, nameBytesMax);
  }
  return { partition, name: checkedName(ref.name, 'reader.name'), id, consumer };
}
