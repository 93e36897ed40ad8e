/** What each user may do, and how changes take effect. */

import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import type { ServiceError } from '@grpc/grpc-js';
import { type Client, connect, t as m, Timestamp, TupletError } from '@tuplet/client';
import { createToken, type Right, type User } from '@tuplet/client/admin';
import { encodeValue } from '@tuplet/proto';
import * as contract from '@tuplet/proto/contract';
import test from 'ava';
import { exportJWK, generateKeyPair, SignJWT } from 'jose';
import {
  adding,
  BareClient,
  committing,
  failureOf,
  methods,
} from '../../../../test/gateway/client.ts';
import { startSecured as start } from '../../../../test/gateway/secured.ts';
import { any, template, tuple } from '../../../../test/router/bench.ts';
import { idIn, type PartitionId } from '../../../base/ids.ts';
import { toByteString } from '../../../schema/fields.ts';
import type { MethodName } from '../../access/method-rights.ts';
import { encodePlace } from '../../codecs/check-codec.ts';

const space = 'default';
const now = { seconds: 0, nanos: 0 };
const job = template('job', any);
const tag = encodeValue('user');
const claim = { tupleId: idIn(1 as PartitionId, 1), revision: 1 };
const result = { kind: 'write', value: { tuple: tuple('done', 1) } } as const;
const session = { sessionId: idIn(1 as PartitionId, 99) };

function commit(...changes: contract.ChangeInit['kind'][]): contract.CallRequestInit {
  return { kind: 'commit', value: committing(space, ...changes) };
}

/** The calls that also exist in Exchange, as far as one user may need other rights than another. */
const calls: readonly (readonly [Needed, contract.CallRequestInit])[] = [
  [['write'], { kind: 'write', value: { space, items: [{ tuple: tuple('job', 1) }] } }],
  [['read'], { kind: 'read', value: { space, template: job, wait: now } }],
  [['read'], { kind: 'count', value: { space } }],
  [['read'], { kind: 'aggregate', value: { space, template: job, kind: 1, field: '1' } }],
  // The admin is the first user that can define this tag. Later ones repeat its definition.
  [
    'any',
    {
      kind: 'define',
      value: { space, definition: { tags: [tag], keyFields: ['1'], unique: true } },
    },
  ],
  ['any', { kind: 'listDefinitions', value: { space } }],
  [['take', 'write'], commit({ kind: 'put', value: { tuple: tuple('user', 1) } })],
  [['read'], { kind: 'get', value: { space, tag, keys: [encodeValue(1)] } }],
  [['take'], commit({ kind: 'delete', value: { tag, key: encodeValue(1) } })],
  [['take'], { kind: 'take', value: { space, template: template('none'), wait: now } }],
  [
    ['take'],
    {
      kind: 'take',
      value: { space, template: job, wait: now, claimOptions: { timeout: { seconds: 1 } } },
    },
  ],
  [['take'], { kind: 'take', value: { space, template: template('none'), limit: 1, wait: now } }],
  [['take'], { kind: 'cancel', value: { space, tupleId: claim.tupleId } }],
  [['take'], { kind: 'cancel', value: { space, tupleId: claim.tupleId, delete: true } }],
  [
    ['take'],
    { kind: 'changeJobs', value: { space, template: job, change: { kind: 'cancel', value: {} } } },
  ],
  [
    ['take'],
    { kind: 'changeJobs', value: { space, template: job, change: { kind: 'delete', value: {} } } },
  ],
  [['take', 'write'], { kind: 'renew', value: { space, tupleId: claim.tupleId } }],
  ['any', commit()],
  [['write'], { kind: 'flush', value: committing(space, result) }],
  [['write'], commit(result)],
  [['take', 'write'], commit(adding(template('job', 1)))],
  [['take'], commit({ kind: 'complete', value: claim })],
  [['take', 'write'], commit({ kind: 'complete', value: claim }, result)],
  [['take'], commit({ kind: 'saveStep', value: { claim, step: { name: 'pay' } } })],
  [['read'], { kind: 'read', value: { space, template: job, limit: 1, transaction: { id: 1 } } }],
  [
    ['take'],
    {
      kind: 'read',
      value: { space, template: template('none'), limit: 1, transaction: { id: 1 }, forTake: true },
    },
  ],
  [
    ['read', 'write'],
    {
      kind: 'count',
      value: { space, template: job, transaction: committing(space, result).transaction },
    },
  ],
  [
    ['take'],
    {
      kind: 'settle',
      value: { space, settlement: { claim, action: { kind: 'release', value: {} } } },
    },
  ],
  [['take'], { kind: 'watchClaim', value: { space, claim } }],

  [
    ['read', 'take', 'write'],
    {
      kind: 'setSchedule',
      value: { space, when: { kind: 'cron', value: 'wrong' }, tuple: tuple('job', 1) },
    },
  ],
  [['take'], { kind: 'deleteSchedule', value: { space, name: 'sales' } }],
  [['notify', 'take', 'write'], { kind: 'createReader', value: { space, name: 'billing' } }],
  [['read'], { kind: 'listWaitQueues', value: { space } }],
  [['notify'], { kind: 'listReaders', value: { space } }],
  [['notify', 'take'], { kind: 'removeReader', value: { space, name: 'billing' } }],
  ['user', { kind: 'openSession', value: {} }],
  ['user', { kind: 'keepSession', value: session }],
  ['user', { kind: 'closeSession', value: session }],
  [
    'user',
    {
      kind: 'acknowledge',
      value: { ...session, lowWatermark: 1, receipts: [{ sequence: 1, tupleId: claim.tupleId }] },
    },
  ],
];

type Needed = Right[] | 'user' | 'any' | 'observer' | 'admin';

/** The other methods: an encoded request and the right that it needs. */
const others: Partial<Record<MethodName, readonly [Needed, Uint8Array]>> = {
  notify: [['notify'], contract.NotifyRequest.encode({ space, from: { kind: 'now', value: {} } })],
  searchHistory: [['read'], contract.SearchHistoryRequest.encode({ space })],
  removeHistory: [
    ['read', 'take'],
    contract.RemoveHistoryRequest.encode({ search: { space, template: job } }),
  ],
  exchange: ['user', contract.ExchangeRequest.encode({ wantsTopology: true })],
  work: [['take'], contract.WorkRequest.encode({ start: { space: space, template: job } })],
  describeSpace: ['any', contract.DescribeSpaceRequest.encode({ name: space })],
  createSpace: ['admin', contract.CreateSpaceRequest.encode({ name: 'other' })],
  listSpaces: ['user', contract.ListSpacesRequest.encode({})],
  setSpaceQuotas: ['admin', contract.SetSpaceQuotasRequest.encode({ name: 'other' })],
  dropSpace: ['admin', contract.DropSpaceRequest.encode({ name: 'other' })],
  describeNode: ['observer', contract.DescribeNodeRequest.encode({})],
  describeCluster: ['observer', contract.DescribeClusterRequest.encode({})],
  explainTake: [
    'admin',
    contract.ExplainTakeRequest.encode({ space: space, template: template('job', 1) }),
  ],
  setNodeState: ['admin', contract.SetNodeStateRequest.encode({ node: 9, state: 1 })],
  setReplicaCount: ['admin', contract.SetReplicaCountRequest.encode({})],
  openPeerPort: ['admin', contract.OpenPeerPortRequest.encode({ address: 'invalid' })],
  splitPartition: ['admin', contract.SplitPartitionRequest.encode({})],
  acceptLoss: ['admin', contract.AcceptLossRequest.encode({})],
  setLevel: ['admin', contract.SetLevelRequest.encode({ level: 99 })],
  transferLeadership: ['admin', contract.TransferLeadershipRequest.encode({ group: 99, node: 9 })],
  describeAccess: ['admin', contract.DescribeAccessRequest.encode({})],
  setAccess: ['admin', contract.SetAccessRequest.encode({ revision: 999 })],
  readGroup: ['admin', contract.ReadGroupRequest.encode({ group: 0 })],
  snapshotCluster: ['admin', contract.SnapshotClusterRequest.encode({})],
  readDiagnostics: ['admin', contract.ReadDiagnosticsRequest.encode({})],
};

const services = [
  ...Object.entries(methods),
  ...Object.entries(contract.WorkerService.methods),
  ...Object.entries(contract.AdminService.methods),
];

/** The reason why a call failed; empty if it did not. */
async function reasonOf(call: Promise<unknown>): Promise<string> {
  try {
    await call;
    return '';
  } catch (error) {
    return failureOf(error as ServiceError).reasonText;
  }
}

test('each method of the contract needs its rights, as a unary call and in Exchange [10.8]', async (t) => {
  const { address, user } = await start(t);
  const users: readonly (readonly (Right | 'admin')[])[] = [
    ...[[], ['admin'], ['read'], ['take'], ['write'], ['notify'], ['observe']],
    ...[
      ['read', 'write'],
      ['take', 'write'],
      ['notify', 'take'],
      ['notify', 'take', 'write'],
      ['read', 'take', 'write'],
    ],
  ] as (Right | 'admin')[][];
  const tested = new Set<string>();
  for (const rights of users) {
    const bare = new BareClient(address, await user(`with-${rights.join('-')}`, rights));
    t.teardown(() => bare.close());
    const isFit = (needed: Needed): boolean => {
      if (rights.includes('admin') || needed === 'user') return true;
      if (needed === 'admin') return false;
      if (needed === 'observer') return rights.includes('observe');
      return needed === 'any' ? rights.length > 0 : needed.every((right) => rights.includes(right));
    };
    const exchange = bare.exchange();
    for (const [at, [needed, request]] of calls.entries()) {
      const what = `${request.kind} ${at} with ${rights}`;
      const [, method] = services.find(([name]) => name === request.kind) ?? [];
      if (method === undefined) return t.fail(request.kind);
      tested.add(request.kind);
      const bytes = (method.request.encode as (value: unknown) => Uint8Array)(request.value);
      const reason = await reasonOf(bare.first(method, bytes));
      t.is(reason !== 'PERMISSION_DENIED', isFit(needed), `${what}: ${reason}`);
      exchange.send({ callId: at + 1, request });
      const reply = await exchange.reply(at + 1);
      const isDenied = reply?.kind === 'error' && reply.value.code === 7;
      t.is(!isDenied, isFit(needed), `${what} in Exchange`);
    }
    exchange.stream.end();
    for (const [name, [needed, request]] of Object.entries(others)) {
      const [, method] = services.find(([each]) => each === name) ?? [];
      if (method === undefined) return t.fail(name);
      tested.add(name);
      const reason = await reasonOf(bare.first(method, request));
      t.is(reason !== 'PERMISSION_DENIED', isFit(needed), `${name} with ${rights}: ${reason}`);
    }
  }
  t.deepEqual(
    services.map(([name]) => name).filter((name) => !tested.has(name)),
    [],
    'add the new method to this test',
  );
});

test('rights apply to the spaces that a grant names, and to spaces with its prefix', async (t) => {
  const { admin, user, client } = await start(t);
  for (const name of ['jobs', 'jobs/mail', 'jobs-private', 'other'])
    await admin.admin.createSpace(name);
  const exact = await client(await user('exact', ['write'], 'jobs'));
  const prefix = await client(await user('prefix', ['write'], 'jobs/*'));
  const allowed = async (its: Client, name: string): Promise<boolean> => {
    try {
      // The first call asks for the space, the second one names it by its id.
      await its.space(name).write(['job', 1]);
      await its.space(name).write(['job', 2]);
      return true;
    } catch (error) {
      t.is((error as TupletError).reason, 'PERMISSION_DENIED');
      t.true((error as TupletError).definite);
      return false;
    }
  };
  const of = async (its: Client): Promise<boolean[]> => [
    await allowed(its, 'jobs'),
    await allowed(its, 'jobs/mail'),
    await allowed(its, 'jobs-private'),
  ];
  t.deepEqual(await of(exact), [true, false, false]);
  t.deepEqual(await of(prefix), [false, true, false]);
});

test('an observer sees the load of its spaces, but no tuples', async (t) => {
  const { address, admin, user } = await start(t);
  for (const name of ['jobs', 'jobs/mail', 'other']) {
    await admin.admin.createSpace(name);
    await admin.space(name).write(['job', 'secret']);
    void admin
      .space(name)
      .take(['none', 'secret'])
      .catch(() => undefined);
  }
  const { describeCluster } = contract.AdminService.methods;
  const seenWith = async (rights: Right[]): Promise<contract.DescribeClusterResponse> => {
    const bare = new BareClient(address, await user(rights.join('-'), rights, 'jobs*'));
    t.teardown(() => bare.close());
    for (;;) {
      const seen = await bare.call(describeCluster, { withSpaces: true, withWaiting: true });
      // The takes may not have arrived yet.
      if (seen.waiting.length === 2) return seen;
    }
  };
  const { spaces, waiting } = await seenWith(['observe']);
  t.deepEqual(
    spaces.map(({ name, ready, waitingCalls }) => [name, ready, waitingCalls]),
    [
      ['jobs', 1, 1],
      ['jobs/mail', 1, 1],
    ],
  );
  t.deepEqual(
    waiting.map(({ template }) => template.length),
    [0, 0],
  );
  t.deepEqual(
    spaces.flatMap(({ tags }) => tags),
    [],
  );
  const reader = await seenWith(['observe', 'read']);
  t.is(reader.spaces.flatMap(({ tags }) => tags).length, 2);
  t.true(reader.waiting.every(({ template }) => Buffer.from(template).includes('secret')));
});

test('a user with few rights can neither merge partitions nor see the tags of merged ones [10.6]', async (t) => {
  const { address, admin, user } = await start(t);
  await admin.admin.dropSpace(space);
  await admin.admin.createSpace(space, { spread: false });
  const records = admin.space(space);
  await records.define('secret', { key: 1 });
  await admin.admin.splitPartition({ space, tag: 'secret' });
  await records.writeMany(Array.from({ length: 200 }, (_, key) => ['secret', key]));
  const bare = new BareClient(address, await user('eve', ['observe']));
  t.teardown(() => bare.close());
  const closedGroups = async () =>
    (await bare.call(contract.AdminService.methods.describeCluster, { withSpaces: true }))
      .closedGroups;
  const tags = ['secret', 'other'].map((each) => encodeValue(each));
  const failure = await bare.failure(methods.define, { space, definition: { tags } });
  t.is(failure.reason, 'CANNOT_MERGE');
  t.deepEqual(await closedGroups(), []);
  await records.define('secret', { key: 1, split: false, version: 2 });
  t.like(await closedGroups(), [{ tags: [] }]);
});

test('a user that can only read commits its own transactions [10.8]', async (t) => {
  const { admin, user, client } = await start(t);
  await admin.space(space).writeMany([
    ['a', 1],
    ['b', 1],
    ['c', 1],
  ]);
  const reader = (await client(await user('reader', ['read']))).space(space);
  t.is(await reader.transact((tx) => tx.count([m.string, 1])), 3);
});

test('only a user that can take can use the place of a job [10.8]', async (t) => {
  const { address, user } = await start(t);
  const bare = new BareClient(address, await user('writer', ['read', 'write']));
  t.teardown(() => bare.close());
  const need = { template: toByteString(template('a')), count: 1, takes: false };
  const commit = (isJob: boolean) => ({
    space,
    transaction: { id: 1, place: encodePlace({ owner: 1, isJob, sinceMs: 1, need }) },
    awaitConflict: true,
    wait: {},
  });
  await bare.call(methods.commit, commit(false));
  t.like(await bare.failure(methods.commit, commit(true)), { reason: 'PERMISSION_DENIED' });
});

test('errors do not tell a user which other spaces exist', async (t) => {
  const { address, admin, user } = await start(t);
  for (const name of ['mine', 'secret']) await admin.admin.createSpace(name);
  const { id, mapEpoch } = await admin.admin.describeSpace('secret');
  const bare = new BareClient(address, await user('eve', ['write'], 'mine'));
  t.teardown(() => bare.close());
  const { count, notify } = methods;
  const { describeSpace } = contract.AdminService.methods;
  const errorOf = (call: Promise<unknown>, name: string): Promise<string> =>
    call.then(
      () => 'none',
      (error: ServiceError) => error.details.replace(name, 'NAME'),
    );
  const errorsFor = (name: string) =>
    Promise.all([
      errorOf(bare.call(count, { space: name }), name),
      errorOf(bare.first(notify, contract.NotifyRequest.encode({ space: name })), name),
      errorOf(bare.call(describeSpace, { name }), name),
    ]);
  t.deepEqual(await errorsFor('secret'), await errorsFor('absent'));
  const byId = (spaceId: number) => bare.byId({ spaceId, mapEpoch }, { kind: 'count', value: {} });
  const error = await byId(id);
  t.deepEqual(error, await byId(999));
  t.notRegex(error?.message ?? 'secret', /secret/);
});

test('missing, wrong and expired tokens are rejected with the reason', async (t) => {
  const { url, admin, user } = await start(t);
  await user('worker', ['read']);
  const rejection = async (token?: string): Promise<string> => {
    await using client = await connect(url, token === undefined ? {} : { token });
    const error = await t.throwsAsync(client.space('default').count(), { instanceOf: TupletError });
    t.true(error?.definite);
    return `${error?.reason}: ${error?.message}`;
  };
  t.regex(await rejection(), /^UNAUTHENTICATED: .*requires a token: set TUPLET_TOKEN/);
  t.regex(await rejection('wrong'), /^UNAUTHENTICATED: .*the token is unknown/);
  const { token, hash } = createToken();
  const expiresAt = new Timestamp(1_600_000_000);
  await admin.admin.changeAccess(({ roles, users }) => ({
    roles,
    users: users.map((each) => ({ ...each, tokens: [{ hash, expiresAt }] })),
  }));
  t.regex(await rejection(token), /^UNAUTHENTICATED: .*the token expired at 2020-09-13/);
});

test('no call fails while the token of a client is replaced', async (t) => {
  const { address, url, admin, folder, user } = await start(t);
  const file = join(folder, 'worker-token');
  let token = await user('worker', ['take', 'write', 'read']);
  writeFileSync(file, token);
  await using client = await connect(url, { token: { file } });
  const space = client.space('default');
  let isOver = false;
  let calls = 0;
  const load = async (each: number): Promise<void> => {
    for (; !isOver; calls += 1) {
      await space.write(['job', each]);
      await space.take(['job', each]);
    }
  };
  const loads = Promise.all([1, 2, 3, 4].map(load));
  const change = (tokens: User['tokens']): Promise<void> =>
    admin.admin.changeAccess(({ roles, users }) => ({
      roles,
      users: users.map((each) => ({ ...each, tokens })),
    }));
  const someCalls = async (): Promise<void> => {
    for (const before = calls; calls < before + 8;) await space.count();
  };
  for (let round = 0; round < 2; round += 1) {
    const old = new BareClient(address, token);
    t.teardown(() => old.close());
    const taking = old.call(methods.take, {
      space: 'default',
      template: template('none'),
    });
    const next = createToken();
    const { access } = await admin.admin.describeAccess();
    await change([...(access.users[0]?.tokens ?? []), { hash: next.hash }]);
    writeFileSync(file, next.token);
    await someCalls();
    await change([{ hash: next.hash }]);
    // The server ends the calls with the old token.
    await t.throwsAsync(taking, {
      message: /the credentials or rights of this client have changed/,
    });
    token = next.token;
    await someCalls();
  }
  isOver = true;
  await t.notThrowsAsync(loads);
});

test("a deleted user's waiting calls end, and a changed role takes effect on them", async (t) => {
  const { admin, user, client } = await start(t);
  const worker = await client(await user('worker', ['take', 'read', 'notify', 'write']));
  const space = worker.space('default');
  const rejected = async (call: Promise<unknown>): Promise<string | undefined> =>
    (await t.throwsAsync(call, { instanceOf: TupletError }))?.reason;
  const taking = rejected(space.take(['job', m.int]));
  const events = space.notify();
  await events.ready;
  // A change that does not reduce the user's rights leaves the stream open.
  await admin.admin.changeAccess(({ roles, users }) => ({
    users,
    roles: roles.map((role) => ({
      ...role,
      grants: [{ spaces: '*', rights: ['notify', 'read'] }],
    })),
  }));
  t.is(await taking, 'PERMISSION_DENIED');
  await admin.space('default').write(['seen', 1]);
  const { value } = await events.next();
  t.deepEqual(value?.tuple, ['seen', 1]);
  const reading = rejected(space.read(['job', m.int], { waitMs: 60_000 }));
  const watching = rejected(events.next());
  await admin.admin.changeAccess(({ roles }) => ({ roles, users: [] }));
  t.is(await reading, 'UNAUTHENTICATED');
  t.is(await watching, 'UNAUTHENTICATED');
});

test('the admin token can be replaced while the server runs', async (t) => {
  const { admin, folder, client } = await start(t);
  const waiting = t.throwsAsync(admin.space('default').take(['none']), { instanceOf: TupletError });
  writeFileSync(join(folder, 'admin-token'), 'another-token-of-the-administrator');
  t.is((await waiting)?.reason, 'UNAUTHENTICATED');
  const next = await client('another-token-of-the-administrator');
  t.is(await next.space('default').count(), 0);
});

test('JSON Web Tokens name their user, and calls end when they expire', async (t) => {
  const { publicKey, privateKey } = await generateKeyPair('ES256');
  const other = await generateKeyPair('ES256');
  const key = { ...(await exportJWK(publicKey)), kid: 'one', alg: 'ES256' };
  const { user, client, folder } = await start(t, (at) => {
    const keys = join(at, 'keys.json');
    writeFileSync(keys, JSON.stringify({ keys: [key] }));
    return { webTokens: { keys, audience: 'tuplet', issuer: 'https://login.example' } };
  });
  await user('alice', ['read']);
  const sign = ({
    subject = 'alice',
    audience = 'tuplet',
    endsIn = '1h',
    by = privateKey,
  } = {}): Promise<string> =>
    new SignJWT()
      .setProtectedHeader({ alg: 'ES256', kid: 'one' })
      .setSubject(subject)
      .setAudience(audience)
      .setIssuer('https://login.example')
      .setExpirationTime(endsIn)
      .sign(by);
  const outcome = async (token: string): Promise<string> => {
    const its = await client(token);
    return its
      .space('default')
      .count()
      .then(String, (error: TupletError) => `${error.reason}: ${error.message}`);
  };
  t.is(await outcome(await sign()), '0');
  t.regex(
    await outcome(await sign({ subject: 'bob' })),
    /UNAUTHENTICATED: .*there is no user "bob"/,
  );
  t.regex(
    await outcome(await sign({ audience: 'x' })),
    /UNAUTHENTICATED: .*unexpected "aud".*; expected tuplet$/,
  );
  t.regex(await outcome(await sign({ endsIn: '-1h' })), /UNAUTHENTICATED: .*it has expired/);
  t.regex(await outcome(await sign({ by: other.privateKey })), /UNAUTHENTICATED: .*signature/);
  // While the file is invalid, the previous keys stay valid.
  writeFileSync(join(folder, 'keys.json'), '{');
  t.is(await outcome(await sign({ endsIn: '2h' })), '0');
  // Tokens stay valid for 30 seconds more, because clocks can differ.
  const soon = (await client(await sign({ endsIn: '-27s' }))).space('default');
  const reading = soon.read(['none'], { waitMs: 60_000 });
  const waiting = t.throwsAsync(reading, { instanceOf: TupletError });
  t.is((await waiting)?.reason, 'UNAUTHENTICATED');
});

test('a worker keeps trying while the identity provider is unreachable', async (t) => {
  const { publicKey, privateKey } = await generateKeyPair('ES256');
  const key = await exportJWK(publicKey);
  let isAway = true;
  let rejected: () => void = () => undefined;
  const asked = new Promise<void>((resolve) => (rejected = resolve));
  const provider = createServer((_, response) => {
    if (isAway) response.writeHead(503).end(rejected);
    else response.end(JSON.stringify({ keys: [key] }));
  }).listen(0, '127.0.0.1');
  await once(provider, 'listening');
  t.teardown(() => provider.close());
  const { port } = provider.address() as AddressInfo;
  const { admin, client, user } = await start(t, () => ({
    webTokens: { keys: `http://127.0.0.1:${port}/`, audience: 'tuplet' },
  }));
  await user('alice', ['take', 'read']);
  await admin.space('default').write(['job', 1]);
  const token = await new SignJWT({ sub: 'alice', aud: 'tuplet' })
    .setProtectedHeader({ alg: 'ES256' })
    .setExpirationTime('1h')
    .sign(privateKey);
  const its = await client(token);
  const done = new Promise((resolve) => {
    const worker = its.space('default').worker(['job', m.int], async (tuple) => resolve(tuple));
    t.teardown(() => worker.close());
    worker.done.catch(resolve);
  });
  await asked;
  isAway = false;
  t.deepEqual(await done, ['job', 1]);
});

test('the server delays each subsequent rejection of wrong credentials', async (t) => {
  const { address } = await start(t);
  const client = new BareClient(address, 'wrong');
  t.teardown(() => client.close());
  const beganMs = performance.now();
  const reasons = Array.from({ length: 30 }, () => reasonOf(client.call(methods.count, { space })));
  t.deepEqual(new Set(await Promise.all(reasons)), new Set(['UNAUTHENTICATED']));
  t.true(performance.now() - beganMs >= 900);
});

test('contradictory roles and users are rejected with the fix', async (t) => {
  const { admin } = await start(t);
  const rejection = async (access: object): Promise<string> => {
    const change = admin.admin.changeAccess((old) => ({ ...old, ...access }));
    return (await t.throwsAsync(change, { instanceOf: TupletError }))?.message ?? '';
  };
  const role = { name: 'a', admin: false, grants: [] };
  t.regex(await rejection({ roles: [role, role] }), /role a is listed twice/);
  t.regex(
    await rejection({ roles: [{ ...role, grants: [{ spaces: '*x', rights: ['read'] }] }] }),
    /grant for "\*x": expected a space such as jobs, a prefix such as jobs\/\*, or \*/,
  );
  t.regex(
    await rejection({ users: [{ name: 'u', roles: ['none'], tokens: [] }] }),
    /user u has the role none, which does not exist/,
  );
  t.regex(
    await rejection({ users: [{ name: 'u', roles: [], tokens: [{ hash: new Uint8Array(3) }] }] }),
    /no SHA-256 hash of 32 bytes/,
  );
  const expiresAt = new Timestamp(-9_000_000_000_000);
  t.regex(
    await rejection({
      users: [{ name: 'u', roles: [], tokens: [{ ...createToken(), expiresAt }] }],
    }),
    /a token of user u has an invalid expiry/,
  );
  t.regex(await rejection({ users: [{ name: 'a,b', roles: [], tokens: [] }] }), /without commas/);
});

test('a notification that begins with all tuples needs the right to read, and a list only that [10.8]', async (t) => {
  const { address, user } = await start(t);
  const all = { space, from: { kind: 'all', value: {} } } as const;
  const list = { ...all, kinds: [contract.EventKind.PRESENT] };
  const allowed: unknown[] = [];
  for (const rights of [['read'], ['notify'], ['read', 'notify']] as const) {
    const bare = new BareClient(address, await user(`with-${rights.join('-')}`, [...rights]));
    t.teardown(() => bare.close());
    const { notify } = methods;
    const reasons = [all, list].map((request) =>
      reasonOf(bare.first(notify, contract.NotifyRequest.encode(request))),
    );
    allowed.push(await Promise.all(reasons));
  }
  const no = 'PERMISSION_DENIED';
  t.deepEqual(allowed, [
    [no, ''],
    [no, no],
    ['', ''],
  ]);
});
