/** The ways in which a user with a small quota can try to make a node hold much memory, or stall it. */

import { randomBytes } from 'node:crypto';
import { type ClientHttp2Session, type ClientHttp2Stream, connect } from 'node:http2';
import { setTimeout as pause } from 'node:timers/promises';
import { gzipSync } from 'node:zlib';
import { encodeValue } from '@tuplet/proto';
import * as contract from '@tuplet/proto/contract';
import { idIn, type PartitionId } from '../../src/base/ids.ts';
import { completion } from '../contract/house.ts';
import { type BareClient, methods } from '../gateway/client.ts';
import type { Prng } from '../prng.ts';
import { any, template, tuple } from '../router/bench.ts';

const { openSession, closeSession } = contract.SessionService.methods;
const { work } = contract.WorkerService.methods;
export const space = 'hostile';
const callMs = 2_000;
const hour = { seconds: 3_600, nanos: 0 };
const large = new Uint8Array(900_000);
/** Matches the large tuple. */
export const counter: { space: typeof space; template: ReturnType<typeof template> } = {
  space,
  template: template('counter', any, any),
};
const increment = { template: counter.template, fieldIndex: 1, delta: encodeValue(1) };
/** Matches many small tuples. */
const rows: typeof counter = { space, template: template('row', any, any) };
type Request = NonNullable<contract.CallInit['request']>;
type Laborious = 'smallTuples' | 'longLists' | 'awaitedLists' | 'searches';
/** Small requests that change or find many tuples. */
export const laborious: Readonly<Record<Laborious, Request>> = {
  smallTuples: {
    kind: 'write',
    value: { space, items: Array(1_000).fill({ tuple: tuple('s'), lease: { nanos: 1e6 } }) },
  },
  longLists: { kind: 'read', value: { ...rows, limit: 1_000, wait: { seconds: 0 } } },
  awaitedLists: { kind: 'read', value: { ...rows, limit: 1_000, wait: hour } },
  searches: { kind: 'count', value: { space, template: template(any, any, any) } },
};
/** The request of a notify stream that begins with the large tuple. */
export const allEvents: Buffer = frame(
  methods.notify.request.encode({ space, from: { kind: 'all', value: {} } }),
);
const largest = frame(new Uint8Array(3_500_000));
const emptyItems = frame(Buffer.alloc(3_500_000, methods.write.request.encode({ items: [{}] })));
const bomb = frame(gzipSync(largest), 1);
/** Jobs that do not exist, in as many sessions as a worker can name. */
const invented = Array.from({ length: 16_000 }, (_, at) => ({
  claim: { tupleId: idIn(1 as PartitionId, 1e9 + at), revision: 1 },
  sessionId: idIn(1 as PartitionId, 1e9 + (at % 1_024)),
  sequence: 1,
}));
const idleStart = workStart({});
const resumingStart = workStart({ running: invented });
const pongs = Buffer.concat([
  workStart({ running: invented.slice(0, 1_024) }),
  ...Array.from({ length: 1_000 }, () => frame(work.request.encode({ pong: 1 }))),
]);
const invalidReports = frame(
  work.request.encode({
    reports: invented.slice(0, 1_000).map(({ claim }) => ({
      id: 1,
      commit: completion(claim, Uint8Array.of(255)),
    })),
  }),
);

/** A client that reads no answers and closes no streams. Only `bare` behaves well. */
export class Attacker {
  readonly random: Prng;
  readonly bare: BareClient;
  readonly #address: string;
  readonly #token: string;
  readonly #connections: ClientHttp2Session[] = [];
  #session = 0;
  #sequence = 0;

  constructor(random: Prng, bare: BareClient, address: string, token: string) {
    this.random = random;
    this.bare = bare;
    this.#address = address;
    this.#token = token;
  }

  /** A number that no other call of this attacker has. */
  next(): number {
    this.#sequence += 1;
    return this.#sequence;
  }

  /** The next operation of a session whose low watermark never rises. */
  async operation(): Promise<contract.OperationIdInit> {
    this.#session ||= (await this.bare.call(openSession, { lease: hour })).sessionId;
    return inSession(this.#session, this.next());
  }

  connect(): ClientHttp2Session {
    const connection = connect(`http://${this.#address}`).on('error', ignore);
    this.#connections.push(connection);
    return connection;
  }

  /** Opens a stream on the newest connection. */
  open({ path }: { readonly path: string }, more: Record<string, string> = {}): ClientHttp2Stream {
    const newest = this.#connections.at(-1);
    const isUsable = newest !== undefined && !newest.closed && !newest.destroyed;
    const connection = isUsable && this.next() % 1_000 > 0 ? newest : this.connect();
    const headers = { ':method': 'POST', ':path': path, 'content-type': 'application/grpc' };
    const authorization = `Bearer ${this.#token}`;
    return connection.request({ ...headers, authorization, ...more }).on('error', ignore);
  }

  /** Sends calls on a new Exchange. */
  exchange(count: number, request: () => contract.CallInit['request']): void {
    const calls = Array.from({ length: count }, (_, at) => ({
      callId: at + 1,
      request: request(),
    }));
    this.open(methods.exchange).write(frame(methods.exchange.request.encode({ calls })));
  }

  /** Sends many equal calls at once, and reads their answers. */
  async flood(request: Request): Promise<void> {
    const calls = Array.from({ length: 100 }, (_, at) => ({ callId: at + 1, request }));
    const exchange = this.bare.exchange();
    exchange.send(...calls);
    const replies = Promise.all(calls.map(({ callId }) => exchange.reply(callId)));
    // The message waits for as long as other attacks fill the account.
    await Promise.race([replies, exchange.ended, pause(callMs)]);
    exchange.stream.cancel();
  }

  close(): void {
    this.bare.close();
    for (const connection of this.#connections) connection.destroy();
  }
}

/** Each one is repeated for as long as the attack lasts. */
export const attacks: Readonly<Record<string, (attacker: Attacker) => unknown>> = {
  async results(it) {
    const operation = await it.operation();
    const changes = [{ kind: { kind: 'increment', value: increment } }] as const;
    await it.bare.call(methods.commit, { space, transaction: { changes }, operation }, callMs);
  },
  /** The leaders remember each read, and hold its tuples, for a commit that never comes. */
  openReads: (it) =>
    it.flood({
      kind: 'read',
      value: {
        ...rows,
        limit: 1_000,
        forTake: it.random.chance(1, 2),
        transaction: { conflicts: 9 },
      },
    }),
  async waitingCommits(it) {
    const read = { space, template: template(any, it.next(), 'none'), transaction: {} };
    const { check } = await it.bare.call(methods.count, read, callMs);
    const transaction = { checks: new Array(1_000).fill(check) };
    it.exchange(10, () => ({
      kind: 'commit',
      value: { space, transaction, awaitConflict: true, wait: hour },
    }));
  },
  ...Object.fromEntries(
    Object.entries(laborious).map(([name, request]) => [name, (it: Attacker) => it.flood(request)]),
  ),
  async requestIds(it) {
    const tag = `id ${it.random.below(64)}`;
    const items = Array.from({ length: 1_000 }, () => ({
      tuple: tuple(tag),
      lease: { nanos: 1e6 },
    }));
    const operation = { kind: { kind: 'requestId', value: randomBytes(16) } } as const;
    await it.bare.call(methods.write, { space, items, operation }, callMs);
  },
  async events(it) {
    const tag = `event ${it.random.below(64)}`;
    await it.bare.call(
      methods.write,
      { space, items: [{ tuple: tuple(tag, large), lease: { nanos: 1e8 } }] },
      callMs,
    );
    await it.bare.call(methods.take, { space, template: template(tag, any) }, callMs);
  },
  async sessions(it) {
    const { sessionId } = await it.bare.call(openSession, { lease: hour });
    const take = { space, template: template(any, 'none'), operation: inSession(sessionId, 1) };
    await it.bare.call(methods.take, take, callMs);
    if (it.random.below(2) === 0) await it.bare.call(closeSession, { sessionId });
  },
  unreadAnswers: (it) => {
    if (it.random.chance(1, 4)) it.connect();
    it.exchange(100, () => ({ kind: 'read', value: counter }));
  },
  unreadEvents: (it) => {
    for (let each = 0; each < 20; each += 1) it.open(methods.notify).end(allEvents);
  },
  waitingCalls: (it) =>
    it.exchange(1_000, () => ({
      kind: it.random.pick(['read', 'take'] as const),
      value: { space, template: template(any, it.next(), 'none'), wait: hour },
    })),
  waitingStreams: (it) => {
    const request = methods.read.request.encode({ space, template: template('none'), wait: hour });
    for (let each = 0; each < 20; each += 1) it.open(methods.read).end(frame(request));
  },
  manyCalls: (it) => it.exchange(32_000, () => ({ kind: 'count', value: { space } })),
  manyFields: (it) => it.open(methods.write).end(emptyItems),
  connections: (it) => {
    for (let each = 0; each < 2; each += 1) {
      it.connect();
      it.open(methods.exchange, { padding: 'x'.repeat(10_000) });
    }
  },
  halfMessages: (it) => it.open(methods.write).write(largest.subarray(0, -1)),
  bombs: (it) => {
    for (let each = 0; each < 20; each += 1)
      it.open(methods.write, { 'grpc-encoding': 'gzip' }).write(bomb);
  },
  idleWorkers: (it) => {
    for (let each = 0; each < 20; each += 1) it.open(work).write(idleStart);
  },
  inventedJobs: (it) => it.open(work).write(resumingStart),
  manyPongs: (it) => it.open(work).write(pongs),
  unreadReplies: (it) => {
    const stream = it.open(work);
    stream.write(idleStart);
    for (let each = 0; each < 20; each += 1) stream.write(invalidReports);
  },
  /** The jobs leave the space, but wait for their workers or for their batches. */
  async unreadJobs(it) {
    const batches = it.random.chance(1, 2) && { claimOptions: { batch: 1_000 }, batchWait: hour };
    it.open(work).write(workStart({ template: template('job', any), concurrency: 8, ...batches }));
    const job = { space, items: [{ tuple: tuple('job', large) }] };
    const { tupleIds } = await it.bare.call(methods.write, job, callMs);
    await it.bare.call(methods.cancel, { space, tupleId: tupleIds[0], delete: true }, callMs);
  },
};

/** Writes the large tuple and the rows that several attacks ask for. */
export async function prepare(bare: BareClient): Promise<void> {
  await bare.call(methods.write, { space, items: [{ tuple: tuple('counter', 0, large) }] });
  for (let first = 0; first < 4_000; first += 1_000) {
    const items = Array.from({ length: 1_000 }, (_, at) => ({
      tuple: tuple('row', first + at, 0),
    }));
    await bare.call(methods.write, { space, items });
  }
}

/** The first message of a worker. By default, it matches no jobs. */
export function workStart(more: contract.WorkStartInit): Buffer {
  const start = { space: space, template: template(any, 'none'), lease: hour, ...more };
  return frame(work.request.encode({ start }));
}

function inSession(sessionId: number, sequence: number): contract.OperationIdInit {
  return { kind: { kind: 'session', value: { sessionId, sequence, lowWatermark: 1 } } };
}

/** A message as gRPC sends it: whether it is compressed, its length and its bytes. */
export function frame(message: Uint8Array, isCompressed = 0): Buffer {
  const prefix = Buffer.alloc(5, isCompressed);
  prefix.writeUInt32BE(message.length, 1);
  return Buffer.concat([prefix, message]);
}

function ignore(): void {}
