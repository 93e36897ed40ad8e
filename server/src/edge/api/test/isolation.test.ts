/** What users with few rights can learn and change if they guess or copy the ids of another user. */
import { status } from '@grpc/grpc-js';
import type { Right } from '@tuplet/client/admin';
import { encodeValue, type Method } from '@tuplet/proto';
import * as contract from '@tuplet/proto/contract';
import test from 'ava';
import { messages, rpcs } from '../../../../test/fuzz/schema.ts';
import { adding, BareClient, committing, methods } from '../../../../test/gateway/client.ts';
import { startSecured } from '../../../../test/gateway/secured.ts';
import type { Transcript } from '../../../../test/gateway/transcript.ts';
import {
  account,
  accounts,
  everything,
  type Guesses,
  jobs,
  marks,
  marksIn,
  now,
  Vault,
} from '../../../../test/gateway/vault.ts';
import { any, template, tuple } from '../../../../test/router/bench.ts';
import { rules } from '../../access/method-rights.ts';
import type { Pages } from '../../monitoring/http-port.ts';

const services = {
  ...methods,
  ...contract.WorkerService.methods,
  ...contract.AdminService.methods,
};
type Name = keyof typeof services;
type Init<Each extends Name> = Parameters<(typeof services)[Each]['request']['encode']>[0];
type Probes = { readonly [Each in Name]: readonly Init<Each>[] };

const allRights: Right[] = ['read', 'take', 'write', 'notify', 'observe'];
const inTuples = ['tag', 'key', 'value', 'failure', 'deletion', 'history', 'schedule'];

/**
 * Each user, and the marks that its rights allow it to see (docs/reference/rights.md). None can take in the vault,
 * because that right shows and changes all tuples.
 */
const users: readonly (readonly [rights: Right[], space: string, maySee: string[]])[] = [
  [[], 'guest', []],
  ...allRights.map((right): [Right[], string, string[]] => [[right], 'guest', []]),
  [allRights, 'guest', []],
  [['write'], 'vault', ['definition']],
  [['observe'], 'vault', ['definition']],
  [['notify'], 'vault', ['definition', 'reader', ...inTuples]],
  [
    ['read'],
    'vault',
    ['definition', 'cancellation', 'step', 'result', 'trace', 'wanted', ...inTuples],
  ],
];

/** The requests of each RPC. Reads come first, so that the owner sees all marks before it changes them. */
// biome-ignore lint/complexity/noExcessiveLinesPerFunction: one entry for each RPC.
function probesOf(space: string, guesses: Guesses): Omit<Probes, 'exchange'> {
  const { claims, sessions, operations, checks, cursors, pageTokens } = guesses;
  const ids = claims.map(({ tupleId }) => ({ space, tupleId }));
  const search = { space, template: everything, wait: now, limit: 100 };
  const known = { tuple: tuple('account', 'known', 0) };
  const write = { kind: { kind: 'write', value: known } } as const;
  const takes = checks.map((value) => ({ changes: [{ kind: { kind: 'take', value } } as const] }));
  const actions: contract.SettlementInit['action'][] = [
    { kind: 'step', value: { name: 'mine' } },
    { kind: 'extend', value: { seconds: 1 } },
    { kind: 'fail', value: { final: true } },
    { kind: 'release', value: {} },
  ];
  const settlements = claims.flatMap((claim) => actions.map((action) => ({ claim, action })));
  const completions = claims.map((value) => ({ kind: 'complete', value }) as const);
  return {
    listSpaces: [{}],
    describeSpace: [{ name: space }],
    describeNode: [{}],
    describeCluster: [{ withSpaces: true, withWaiting: true, sessions }],
    listDefinitions: [{ space }],
    listReaders: [{ space }],
    listWaitQueues: [{ space }, ...claims.map(({ tupleId: jobId }) => ({ space, jobId }))],
    count: [{ space }, ...takes.map((transaction) => ({ space, template: jobs, transaction }))],
    aggregate: [{ space, template: accounts, kind: contract.AggregateKind.MAX, field: '2' }],
    flush: checks.map((check) => ({ space, transaction: { checks: [check] } })),
    get: [{ space, tag: account, keys: [encodeValue('known')] }],
    read: [
      search,
      { ...search, transaction: {}, forTake: true },
      ...ids.map((id) => ({ ...search, ...id })),
      ...pageTokens.map((value) => ({
        ...{ ...search, template: accounts },
        page: { kind: 'pageToken', value } as const,
      })),
    ],
    searchHistory: [
      ...['', ...pageTokens].map((pageToken) => ({ space, pageToken })),
      ...ids.slice(-3),
    ],
    notify: [
      { space, from: { kind: 'oldest', value: {} } },
      { space, from: { kind: 'all', value: {} } },
      { space, from: { kind: 'all', value: {} }, kinds: [contract.EventKind.PRESENT] },
      ...cursors.map((value) => ({ space, from: { kind: 'cursor', value } as const })),
    ],
    watchClaim: claims.map((claim) => ({ space, claim, wait: now })),
    openSession: [{}],
    keepSession: sessions.map((sessionId) => ({ sessionId })),
    write: [
      { space, items: [known] },
      { space, items: [{ tuple: tuple('account', 'known') }] },
      { space, items: [{ tuple: tuple('note', 1) }] },
      ...operations.map((operation) => ({ space, operation, items: [known] })),
    ],
    take: [undefined, ...operations].map((operation) => ({ ...search, operation, limit: 1 })),
    define: [
      { space, definition: { tags: [account], keyFields: ['2'], unique: true, version: 2 } },
      { space, definition: { tags: [encodeValue('job')], fields: [{ name: 'id', kind: 3 }] } },
      { space, definition: { tags: [encodeValue('fair')] } },
      { space, definition: { tags: [encodeValue('unused')] } },
    ],
    settle: [
      ...settlements.map((settlement) => ({ space, settlement })),
      ...claims.map((claim) => ({
        space,
        settlement: { claim, action: { kind: 'waitFor', value: { checks } } as const },
      })),
    ],
    commit: [
      ...checks.flatMap((check) => [
        { space, transaction: { checks: [check], changes: [write] } },
        { space, transaction: { checks: [check] } },
        { space, transaction: { checks: [check] }, awaitConflict: true, wait: { nanos: 1e6 } },
      ]),
      ...takes.map((transaction) => ({ space, transaction })),
      ...operations.map((operation) => ({ space, operation, transaction: { changes: [write] } })),
      ...completions.map((completion) => committing(space, completion)),
      ...claims.map((claim) =>
        committing(space, { kind: 'saveStep', value: { claim, step: { name: 'mine' } } }),
      ),
      committing(space, adding(template('account', 'known', any), 2)),
      committing(space, {
        kind: 'update',
        value: {
          template: template('account', 'known', any),
          fields: [{ fieldIndex: 2, value: encodeValue(1) }],
        },
      }),
      ...ids.map(({ tupleId }) => committing(space, { kind: 'cancel', value: { tupleId } })),
      committing(space, { kind: 'put', value: known }),
      committing(space, { kind: 'delete', value: { tag: account, key: encodeValue('known') } }),
    ],
    work: sessions.map((sessionId) => ({
      start: {
        ...{ space, template: jobs, lastSessionId: sessionId },
        running: claims.map((claim) => ({ claim, sessionId, sequence: 1, batchSize: 1 })),
      },
      reports: [
        ...settlements.map((settle) => ({ settle })),
        ...completions.map((kind) => ({ commit: { changes: [{ kind }], checks } })),
      ].map((report, at) => ({ ...report, id: at + 1 })),
      quit: true,
    })),
    renew: ids.map((id) => ({ ...id, lease: { seconds: 600 } })),
    cancel: ids.flatMap((id) => [id, { ...id, delete: true }]),
    acknowledge: sessions.flatMap((sessionId) => [
      {
        sessionId,
        lowWatermark: 1,
        receipts: ids.map(({ tupleId }) => ({ sequence: 1, tupleId })),
      },
      { sessionId, lowWatermark: 1, returned: [{ sequence: 1 }, { sequence: 2 }] },
      { sessionId, lowWatermark: 100 },
    ]),
    closeSession: sessions.map((sessionId) => ({ sessionId })),
    changeJobs: (['retry', 'cancel', 'delete'] as const).map((kind) => ({
      ...{ space, template: everything },
      change: { kind, value: {} },
    })),
    setSchedule: [
      {
        ...{ space, name: 'nightly', tuple: tuple('job', 1) },
        when: { kind: 'every', value: { seconds: 60 } },
        change: { kind: 'paused', value: true },
      },
    ],
    deleteSchedule: [{ space, name: 'nightly' }],
    createReader: ['audit', 'mine'].map((name) => ({ space, name })),
    removeReader: ['audit', 'mine'].map((name) => ({ space, name })),
    removeHistory: [{ search: { space, template: everything } }],
    explainTake: [{ space, template: accounts }],
    createSpace: [{ name: 'copy', settings: { like: space } }],
    setSpaceQuotas: [{ name: space, quotas: { tuplesMax: 1 } }],
    dropSpace: [{ name: space }],
    setNodeState: [{ node: 1, state: contract.NodeState.DRAINING }],
    setReplicaCount: [{ count: 1 }],
    openPeerPort: [{}],
    transferLeadership: [{ group: 1, node: 1 }],
    setLevel: [{}],
    splitPartition: [{ space, tag: account }],
    acceptLoss: [{}],
    describeAccess: [{}],
    setAccess: [{}],
    snapshotCluster: [{}],
    readGroup: [0, 1].flatMap((snapshot) => [0, 1, 2].map((group) => ({ group, snapshot }))),
    readDiagnostics: [{}],
  };
}

const callKinds = (messages.get('Call') ?? []).flatMap(({ name, oneof }) =>
  oneof === undefined ? [] : name.replace(/_(.)/g, (_, letter: string) => letter.toUpperCase()),
);

/** The same requests as calls of an Exchange, which name their space by its id. */
function exchangeOf(
  probes: Omit<Probes, 'exchange'>,
  space: Pick<contract.CallInit, 'spaceId' | 'mapEpoch'>,
): Init<'exchange'> {
  const all = { ...probes, importTuples: [{ originals: [{ tuple: tuple('job', 1) }] }] };
  const requests = Object.entries(all).flatMap(([kind, values]) =>
    callKinds.includes(kind)
      ? values.map((value) => ({ kind, value: { ...value, space: '' } }))
      : [],
  );
  const calls = requests.map((request, at) => ({
    ...(/Session|acknowledge/.test(request.kind) ? {} : space),
    callId: at + 1,
    request: request as contract.CallRequestInit,
  }));
  return { calls, wantsTopology: true };
}

/**
 * Sends each request, and waits for its answer. Streams of events stay open. Single calls are slow, so a denial skips
 * the rest of an RPC, unless its other requests can need other rights in the caller's own space.
 */
async function send(
  client: BareClient,
  probes: Partial<Probes>,
  isOwn: boolean,
): Promise<[Name, Transcript][]> {
  const sent: [Name, Transcript][] = [];
  for (const [name, requests] of Object.entries(probes) as [Name, object[]][]) {
    const method = services[name] as Method<unknown, object, unknown, unknown>;
    for (const request of requests) {
      const heard = client.record(method, method.request.encode(request));
      const { calls = [] } = request as Init<'exchange'>;
      const replies = () =>
        heard.messages.flatMap((bytes) => contract.ExchangeResponse.decode(bytes).replies);
      if (name === 'exchange') await heard.until(() => replies().length === calls.length);
      else await heard.until(() => name === 'notify' && heard.messages.length > 0);
      sent.push([name, heard]);
      const canDiffer = isOwn && ['read', 'commit', 'notify', 'define'].includes(name);
      if (heard.status?.code === status.PERMISSION_DENIED && !canDiffer) break;
    }
  }
  return sent;
}

test('no RPC shows or changes what its caller has no right to, whatever ids it guesses [10.6]', async (t) => {
  const pages: Pages[] = [];
  const { address, admin, user } = await startSecured(
    t,
    undefined,
    {},
    { onPages: (its) => pages.push(its) },
  );
  const settings = { keepDone: '1h' };
  // Equal tags of both spaces are in the same partition.
  await admin.admin.createSpace('vault', settings);
  await admin.admin.createSpace('guest', { ...settings, like: 'vault' });
  const spaces = await Promise.all(
    ['guest', 'vault'].map((name) => admin.admin.describeSpace(name)),
  );
  const tokens: string[] = [];
  // Before any call waits, because a change of the users can end it.
  for (const [at, [rights, space]] of users.entries())
    tokens.push(await user(`user-${at}`, rights, space));
  const owner = new BareClient(address, await user('owner', allRights));
  t.teardown(() => owner.close());
  const vault = await Vault.fill(owner);

  const metrics = JSON.stringify(await pages[0]?.('/metrics', new URLSearchParams()));
  t.regex(metrics, /"vault"/);
  t.deepEqual(marksIn(metrics), [], 'the HTTP port needs no credentials');

  /** Waits until the streams of events have caught up in all partitions. */
  const catchUp = async (sent: readonly [Name, Transcript][], name: string): Promise<void> => {
    const ends = [0, 1, 2, 3, 4, 5].map((number) => `end-${name}-${number}`);
    const items = ends.map((end) => ({ tuple: tuple(end) }));
    for (const { name: space } of spaces) await owner.call(methods.write, { space, items });
    for (const [, heard] of sent.filter(([rpc]) => rpc === 'notify'))
      await heard.until(() => ends.every((end) => heard.text.includes(end)));
  };

  for (const [at, [rights, own, maySee]] of users.entries()) {
    const who = `a user with [${rights}] in ${own}`;
    const client = new BareClient(address, tokens[at]);
    t.teardown(() => client.close());
    const guesses = await vault.guesses();
    const before = await vault.contents();
    const sent: [Name, Transcript][] = [];
    for (const { name, id: spaceId, mapEpoch } of spaces) {
      const probes = probesOf(name, guesses);
      const exchange = [exchangeOf(probes, { spaceId, mapEpoch })];
      sent.push(...(await send(client, { ...probes, exchange }, name === own)));
    }
    await catchUp(sent, `${at}`);
    const leaks = sent.flatMap(([name, { text }]) =>
      marksIn(text).flatMap((mark) => (maySee.includes(mark) ? [] : `${name} shows the ${mark}`)),
    );
    t.deepEqual([...new Set(leaks)], [], who);
    t.deepEqual(await vault.contents(), before, `${who} has changed the vault`);
    await t.notThrowsAsync(vault.commit(), `${who} has ended the transaction of the owner`);
    const called = new Set(sent.map(([name]) => services[name].path));
    t.deepEqual(
      rpcs.filter(({ path }) => !called.has(path)).map(({ name }) => name),
      [],
      'add requests of these RPCs to `probesOf`',
    );
    client.close();
  }

  // The requests are valid, and they do reach the marks.
  const sent = await send(owner, probesOf('vault', await vault.guesses()), true);
  t.deepEqual(marksIn(sent.map(([, { text }]) => text).join()), [...marks]);
  const accepted = sent.filter(([, heard]) => (heard.status?.code ?? status.OK) === status.OK);
  const failing = new Set(sent.map(([name]) => name).filter((name) => rules[name] !== 'admin'));
  for (const [name] of accepted) failing.delete(name);
  t.deepEqual([...failing], []);
});
