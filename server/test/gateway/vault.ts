/** A space with marked contents in every place that can hold data, and all that names them. */
import { encodeTemplate, encodeValue } from '@tuplet/proto';
import * as contract from '@tuplet/proto/contract';
import { present } from '../../src/base/assert.ts';
import { decodeChecks, encodeCheck } from '../../src/edge/codecs/check-codec.ts';
import { decodeCursor, encodeCursor } from '../../src/node/calls/notify/cursor.ts';
import { any, template, tuple } from '../router/bench.ts';
import { type BareClient, committing, methods } from './client.ts';

/** Each one is stored as `secret-key`, `secret-value` and so on. */
export const marks: readonly string[] = [
  ...['tag', 'key', 'value', 'failure', 'deletion', 'cancellation', 'step', 'result', 'trace'],
  ...['history', 'schedule', 'reader', 'waiting', 'wanted', 'definition', 'client'],
];

/** The marks in a text. */
export function marksIn(text: string): string[] {
  return marks.filter((mark) => text.includes(`secret-${mark}`));
}

export const account: Uint8Array = encodeValue('account');
export const accounts: Uint8Array = template('account', any, any);
export const jobs: Uint8Array = template('job', any);
export const everything: Uint8Array = encodeTemplate([{ matchers: [], rest: true }]);
export const now = { seconds: 0, nanos: 0 };
const hour = { seconds: 3_600, nanos: 0 };
const space = 'vault';
const { AdminService, TupleState } = contract;
const states = Object.values(TupleState).filter((state) => state !== TupleState.UNSPECIFIED);

/** What an attacker can guess or copy: the names that the owner has got, and their neighbours. */
export interface Guesses {
  readonly claims: readonly contract.ClaimTokenInit[];
  readonly sessions: readonly number[];
  readonly operations: readonly contract.OperationIdInit[];
  readonly checks: readonly Uint8Array[];
  readonly cursors: readonly Uint8Array[];
  readonly pageTokens: readonly string[];
}

export class Vault {
  readonly #owner: BareClient;
  readonly #sessionId: number;
  readonly #guesses: Omit<Guesses, 'checks'>;
  /** The checks of a transaction that has not committed yet. */
  #open: Uint8Array[] = [];

  private constructor(owner: BareClient, sessionId: number, guesses: Omit<Guesses, 'checks'>) {
    this.#owner = owner;
    this.#sessionId = sessionId;
    this.#guesses = guesses;
  }

  /** Fills the space `vault`, and gives `guest` the same tags. Both must exist, and have a history. */
  static async fill(owner: BareClient): Promise<Vault> {
    await fillWithRecords(owner, 'guest', 'public');
    await fillWithRecords(owner, space, 'secret');
    const name = 'secret-client';
    const { sessionId } = await owner.call(methods.openSession, { name, lease: hour });
    const operations = await fillWithJobs(owner, sessionId);
    const search = { space, template: everything, states, wait: now, limit: 1_000 };
    const { found } = await owner.call(methods.read, search);
    const { jobs: ended } = await owner.call(methods.searchHistory, { space });
    const tuples = [...found, ...ended.flatMap(({ stored }) => stored ?? [])];
    const page = { kind: 'pageToken', value: '' } as const;
    const pages = [
      await owner.call(methods.read, { space, template: accounts, wait: now, page }),
      await owner.call(methods.searchHistory, { space, limit: 1 }),
    ];
    return new Vault(owner, sessionId, {
      claims: tuples.map(({ tupleId, revision }) => ({ tupleId, revision })),
      sessions: [sessionId, sessionId + 1],
      operations,
      cursors: [...(await cursorsIn(owner, space)), ...(await cursorsIn(owner, 'guest'))],
      pageTokens: pages.map(({ nextPageToken }) => nextPageToken),
    });
  }

  /** Begins a transaction, and another one that has a conflict. Their checks are among the guesses. */
  async guesses(): Promise<Guesses> {
    const get = (key: string) =>
      this.#owner.call(methods.get, {
        ...{ space, tag: account, keys: [encodeValue(key)] },
        transaction: {},
      });
    const outdated = await get('secret-key');
    const put = { tuple: tuple('account', 'secret-key', 'secret-value') };
    await this.#owner.call(methods.commit, committing(space, { kind: 'put', value: put }));
    const taking = { space, template: accounts, transaction: {}, forTake: true };
    this.#open = [(await get('known')).check, (await this.#owner.call(methods.read, taking)).check];
    const reads = decodeChecks([outdated.check, ...this.#open], 'checks');
    const next = reads.slice(-1).map((read) => ({ ...read, counter: read.counter + 1 }));
    const checks = [...reads, ...next].map((read) => encodeCheck({ reads: [read] }));
    return { ...this.#guesses, checks };
  }

  /** Commits the transaction of `guesses`, which has no changes. */
  async commit(): Promise<void> {
    await this.#owner.call(methods.commit, { space, transaction: { checks: this.#open } });
  }

  /** All that is stored in the space, except the tuples that others have written. Rejects if the session has ended. */
  async contents(): Promise<object> {
    const owner = this.#owner;
    await owner.call(methods.keepSession, { sessionId: this.#sessionId });
    const search = { space, template: everything, states, wait: now, limit: 1_000 };
    const { found } = await owner.call(methods.read, search);
    const cluster = await owner.call(AdminService.methods.describeCluster, { withWaiting: true });
    return {
      tuples: found.filter(({ tuple }) => Buffer.from(tuple ?? []).includes('secret')),
      history: (await owner.call(methods.searchHistory, { space })).jobs,
      definitions: await owner.call(methods.listDefinitions, { space }),
      readers: await owner.call(methods.listReaders, { space }),
      settings: (await owner.call(AdminService.methods.describeSpace, { name: space })).space,
      waiting: cluster.waiting.filter((each) => each.space === space).map(({ calls }) => calls),
    };
  }
}

async function fillWithRecords(owner: BareClient, space: string, mark: string): Promise<void> {
  const fields = [{ name: 'id' }, { name: 'balance' }];
  const weights = [{ key: `${mark}-definition`, weight: 2 }];
  for (const definition of [
    { tags: [account], keyFields: ['1'], unique: true, fields },
    { tags: [encodeValue('fair')], keyFields: ['1'], fair: true, weights },
  ])
    await owner.call(methods.define, { space, definition });
  const items = [
    tuple('account', 'known', `${mark}-value`),
    tuple('account', `${mark}-key`, `${mark}-value`),
    tuple(`${mark}-tag`),
  ].map((tuple) => ({ tuple }));
  const trace = {
    traceparent: '00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01',
    tracestate: `a=${mark}-trace`,
  };
  await owner.call(methods.write, { space, items, trace });
  const reader = { space, name: 'audit', template: template(`${mark}-reader`) };
  await owner.call(methods.createReader, reader);
  await owner.call(methods.setSchedule, {
    ...{ space, name: 'nightly', tuple: tuple(`${mark}-schedule`) },
    when: { kind: 'every', value: hour },
    change: { kind: 'paused', value: true },
  });
}

/** Leaves a job in each state. Returns operations whose stored results have marks. */
async function fillWithJobs(
  owner: BareClient,
  sessionId: number,
): Promise<contract.OperationIdInit[]> {
  const operations: contract.OperationIdInit[] = [];
  const take = async (value: string, claimOptions?: contract.ClaimOptionsInit) => {
    await owner.call(methods.write, { space, items: [{ tuple: tuple('job', value) }] });
    const session = { sessionId, sequence: operations.length + 1, lowWatermark: 1 };
    const operation = { kind: { kind: 'session', value: session } } as const;
    operations.push(operation);
    const taken = await owner.call(methods.take, {
      space,
      template: jobs,
      operation,
      claimOptions,
    });
    const { tupleId, revision } = present(taken.found[0], 'the job must be there');
    return { tupleId, revision };
  };
  const settle = (claim: contract.ClaimTokenInit, action: contract.SettlementInit['action']) =>
    owner.call(methods.settle, { space, settlement: { claim, action } });
  await take('secret-value');
  const running = await take('secret-value', {});
  const step = { name: 'secret-step', result: encodeValue('secret-result') };
  await settle(running, { kind: 'step', value: step });
  const wait = { name: 'approval', template: template('account', 'secret-wanted', any) };
  await settle(await take('secret-value', {}), { kind: 'waitFor', value: wait });
  const { tupleId } = await take('secret-value', {});
  await owner.call(methods.cancel, { space, tupleId, reason: 'secret-cancellation' });
  const deleted = await take('secret-history', {});
  const deletion = { reason: 'secret-deletion', delete: true };
  await owner.call(methods.cancel, { space, tupleId: deleted.tupleId, ...deletion });
  for (const final of [true, false]) {
    const failure = { reason: 'secret-failure', final, retryIn: final ? undefined : hour };
    await settle(await take('secret-value', {}), { kind: 'fail', value: failure });
  }
  const operation = { kind: { kind: 'requestId', value: Buffer.from('1') } } as const;
  const items = [{ tuple: tuple('account', 'secret-key', 0) }];
  await owner.failure(methods.write, { space, operation, items });
  owner.begin(methods.read, { space, template: template('secret-waiting') });
  return [...operations.slice(0, 2), operation];
}

/** The cursor of the oldest events, and a forged one that asks for all present tuples. */
async function cursorsIn(owner: BareClient, space: string): Promise<Uint8Array[]> {
  const stream = owner.notify({ space, from: { kind: 'oldest', value: {} } });
  await stream.until(() => stream.cursors.length > 0);
  stream.stream.cancel();
  const { cursor } = present(stream.cursors[0], 'there must be a cursor');
  const { fingerprint, places } = present(decodeCursor(cursor), 'the cursor must be valid');
  const listing = new Map([...places].map(([id, place]) => [id, { ...place, listed: 0 }]));
  return [cursor, encodeCursor({ fingerprint, places: listing })];
}
