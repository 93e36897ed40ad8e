import { getEventListeners, once } from 'node:events';
import { runInNewContext } from 'node:vm';
import { status as codes, Server, ServerCredentials } from '@grpc/grpc-js';
import test, { type ExecutionContext } from 'ava';
import { message } from '../../test/exchange-codec.ts';
import { type GrpcFake, startGrpcFake } from '../../test/grpc-server.ts';
import type { Admin } from '../admin/index.ts';
import {
  type Client,
  type ClientStatus,
  connect,
  float,
  t as m,
  metaOf,
  type Space,
  Timestamp,
  TupletError,
} from '../index.ts';

async function start(t: ExecutionContext): Promise<{ fake: GrpcFake; client: Client }> {
  const fake = await startGrpcFake();
  const client = await connect(fake.url);
  t.teardown(async () => {
    await client.close();
    fake.stop();
  });
  return { fake, client };
}

test('take returns a written tuple with its values and metadata', async (t) => {
  const { client, fake } = await start(t);
  const jobs = client.space('jobs');
  const bytes = new Uint8Array([1, 2, 3]);
  const at = Timestamp.fromNanoseconds(1_700_000_000_123_456_789n);
  const tuple = [
    'job',
    42,
    2.5,
    float(3),
    2n ** 62n,
    true,
    null,
    bytes,
    at,
    [1, ['x']],
    { k: 'v' },
  ];
  const written = await jobs.write(tuple as never);
  const taken = await jobs.take(['job', m.rest]);
  t.deepEqual(taken, ['job', 42, 2.5, 3, 2n ** 62n, true, null, bytes, at, [1, ['x']], { k: 'v' }]);
  const meta = metaOf(taken);
  t.is(meta?.id, written.id);
  t.is(meta?.deliveries, 0);
  t.is(meta?.state, 'ready');
  t.is(metaOf(['job']), undefined);
  await client.close();
  t.deepEqual(fake.space.received, [written.id]);
  t.is(fake.space.sessions.size, 0, 'closing ends the sessions');
});

test('a blocked take gets a tuple that is written later', async (t) => {
  const { client } = await start(t);
  const jobs = client.space('jobs');
  const taking = jobs.take(['job', m.int]);
  await jobs.write(['job', 7]);
  t.deepEqual(await taking, ['job', 7]);
});

test('a call without a match returns undefined, at once or when its wait is over', async (t) => {
  const { client } = await start(t);
  const jobs = client.space('jobs');
  t.is(await jobs.takeIfExists(['job', m.any]), undefined);
  t.is(await jobs.readIfExists(['job', m.any]), undefined);
  t.is(await jobs.take(['job', m.any], { waitMs: 20 }), undefined);
});

test('an aborted take rejects with CANCELLED and takes nothing', async (t) => {
  const { client, fake } = await start(t);
  const jobs = client.space('jobs');
  const controller = new AbortController();
  const taking = jobs.take(['job', m.any], { signal: controller.signal });
  await jobs.write(['other', 1]);
  controller.abort(new Error('enough'));
  const error = await t.throwsAsync(taking, { instanceOf: TupletError });
  t.like(error, { reason: 'CANCELLED', code: 'CANCELLED', definite: true });
  t.is((error.cause as Error).message, 'enough');
  await jobs.write(['job', 1]);
  t.is(fake.space.tuples.size, 2);
});

test('a call with an aborted signal sends nothing', async (t) => {
  const { client, fake } = await start(t);
  await t.throwsAsync(client.space('jobs').write(['a'], { signal: AbortSignal.abort() }), {
    message: 'write: cancelled by the caller',
  });
  t.is(fake.space.calls.length, 0);
});

test('calls survive broken connections', async (t) => {
  const { client, fake } = await start(t);
  const jobs = client.space('jobs');
  await jobs.write(['a', 0]);
  const taking = jobs.take(['job', m.any]);
  const writes = [1, 2, 3].map((each) => jobs.write(['a', each]));
  setImmediate(() => fake.breakAll());
  await Promise.all(writes);
  await jobs.write(['job', 'done']);
  t.deepEqual(await taking, ['job', 'done']);
  t.is([...fake.space.tuples.values()].filter((each) => each.handedTo === undefined).length, 4);
});

test('one server address is enough: the client learns the others and fails over to them', async (t) => {
  const { client, fake } = await start(t);
  const other = await startGrpcFake();
  t.teardown(() => other.stop());
  const nodes = [fake, other].map(({ url }, at) => {
    const address = url.replace('tuplet://', '');
    const node = [[1, at + 1] as const, [2, address] as const];
    return [3, message(node)] as const;
  });
  fake.space.topology = () => message([[1, 'fake'], [2, 1], ...nodes]);
  const jobs = client.space('jobs');
  await jobs.write(['a', 0]);
  t.is(
    other.space.connections.length,
    0,
    'the client opens no connection to a node without leaderships',
  );
  fake.stop();
  // The second fake does not know the first one's sessions, but a read needs none.
  t.is(await jobs.readIfExists(['a', m.any]), undefined);
  t.is(other.space.connections.length, 1);
  t.is((await client.admin.describeSpace('jobs')).partitions, 1);
});

test('clients with the same URL begin with different servers', async (t) => {
  const fakes = [await startGrpcFake(), await startGrpcFake()];
  t.teardown(() => fakes.forEach((fake) => void fake.stop()));
  const url = `${fakes[0]?.url},${fakes[1]?.url.replace('tuplet://', '')}`;
  const used = new Set<string>();
  // Ends only if some clients begin with another server than the others.
  while (used.size < 2) {
    await using client = await connect(url);
    used.add(client.status().address);
  }
  t.pass();
});

test('a call to an unknown space fails with SPACE_NOT_FOUND', async (t) => {
  const { client } = await start(t);
  const error = await t.throwsAsync(client.space('none').write(['a']), {
    instanceOf: TupletError,
  });
  t.like(error, { reason: 'SPACE_NOT_FOUND', code: 'NOT_FOUND', definite: true });
});

test('a space that was looked up is used by its id', async (t) => {
  const { client, fake } = await start(t);
  await client.space('jobs').write(['a', 0]);
  const { described } = fake;
  await Promise.all([1, 2, 3].map((each) => client.space('jobs').write(['a', each])));
  t.is(fake.described, described);
});

for (const [what, tuple] of [
  ['a function', ['a', () => {}]],
  ['undefined', ['a', undefined]],
  ['a lone surrogate', ['a', '\ud800']],
  ['an int beyond 64 bits', ['a', 2n ** 63n]],
  ['an invalid Date', ['a', new Date(Number.NaN)]],
  ['an instance of a class', ['a', new Map()]],
] as const) {
  test(`${what} is rejected before it is sent, and the error names its position`, async (t) => {
    const { client, fake } = await start(t);
    const error = await t.throwsAsync(client.space('jobs').write(tuple as never), {
      instanceOf: TupletError,
    });
    t.like(error, { code: 'INVALID_ARGUMENT', definite: true, retryable: false });
    t.regex(error.field ?? '', /^fields\[1\]/);
    t.is(fake.space.calls.length, 0);
  });
}

test('plain objects of another realm can be stored, as in Jest tests', async (t) => {
  const { client } = await start(t);
  const jobs = client.space('jobs');
  const foreign = runInNewContext(
    '({ n: [1, { a: 1 }], bytes: new Uint8Array([0, 7, 8]).subarray(1), at: new Date(5) })',
  );
  await jobs.write([foreign, foreign.bytes, foreign.at]);
  const template = [m.record(foreign), m.prefix(foreign.bytes), foreign.at];
  const [, bytes, at] = await jobs.take(template);
  t.deepEqual(bytes, Uint8Array.of(7, 8));
  t.deepEqual(at, Timestamp.fromMilliseconds(5));
  const error = await t.throwsAsync(jobs.write([runInNewContext('new Map()')]));
  t.regex(error?.message ?? '', /cannot store an instance of Map; use a plain object/);
  await t.throwsAsync(jobs.write([runInNewContext('new Float32Array(3)')]), {
    message: /instance of Float32Array; convert it with Array.from/,
  });
});

test('an object that contains itself is rejected', async (t) => {
  const { client } = await start(t);
  const loop: unknown[] = [];
  loop.push(loop);
  const error = await t.throwsAsync(client.space('jobs').write(['a', loop] as never));
  t.is((error as TupletError).reason, 'VALUE_INVALID');
});

test('negative and oversized durations are rejected', async (t) => {
  const { client } = await start(t);
  const jobs = client.space('jobs');
  for (const waitMs of [-1, Number.NaN, '5s' as never]) {
    const error = await t.throwsAsync(jobs.take(['a'], { waitMs }));
    t.like(error, { code: 'INVALID_ARGUMENT', field: 'waitMs' });
  }
  for (const leaseMs of [0, Number.NaN, Number.POSITIVE_INFINITY, 1e300]) {
    const error = await t.throwsAsync(jobs.write(['a'], { leaseMs }));
    t.like(error, { code: 'INVALID_ARGUMENT', field: 'leaseMs' });
  }
});

test('`connect` can wait longer than the longest timer of Node.js', async (t) => {
  const fake = await startGrpcFake();
  t.teardown(() => fake.stop());
  for (const connectTimeoutMs of [
    2 ** 31 - 1,
    2 ** 31,
    Number.MAX_VALUE,
    Number.POSITIVE_INFINITY,
  ]) {
    const client = await connect(fake.url, { connectTimeoutMs });
    const timeoutMs = connectTimeoutMs;
    t.is((await client.admin.describeSpace('jobs', { timeoutMs })).id, 3);
    await client.close();
  }
});

test('an invalid option is rejected with its name, limit and value', async (t) => {
  const { client, fake } = await start(t);
  const jobs = client.space('jobs');
  const rejected = async (call: () => unknown, field: string, message: RegExp) => {
    const error = await t.throwsAsync(async () => await call(), { instanceOf: TupletError });
    t.like(error, { code: 'INVALID_ARGUMENT', definite: true, field });
    t.regex(error.message, message);
  };
  const wrong = (options: object) => () => connect(fake.url, options);
  await rejected(
    wrong({ sessionLeaseMs: 999 }),
    'sessionLeaseMs',
    /from 1000 to 3600000, got 999$/,
  );
  await rejected(wrong({ sessionLeaseMs: '5s' }), 'sessionLeaseMs', /got '5s'$/);
  await rejected(
    wrong({ connectTimeoutMs: Number.NaN }),
    'connectTimeoutMs',
    /1 or more, got NaN$/,
  );
  await rejected(wrong({ name: 'x'.repeat(129) }), 'name', /up to 128 bytes/);
  await rejected(wrong({ onUnconfirmed: true }), 'onUnconfirmed', /a function, got true$/);
  await rejected(() => jobs.take(['a'], 5_000 as never), 'options', /an object .*, got 5000$/);
  await rejected(() => jobs.takeIfExists(['a'], 5_000 as never), 'options', /got 5000$/);
  await rejected(
    () => jobs.claimMany(['a'], { limit: 0, min: 1 }),
    'limit',
    /from 1 to 1000, got 0$/,
  );
  await rejected(
    () => jobs.takeMany(['a'], { limit: 1_001 }),
    'limit',
    /from 1 to 1000, got 1001$/,
  );
  await rejected(() => jobs.readMany(['a'], { limit: 2, min: 3 }), 'min', /from 1 to 2, got 3$/);
  const signal = new AbortController() as never;
  for (const call of [
    () => jobs.write(['a'], { signal }),
    () => jobs.notify(undefined, { signal }),
    () => client.admin.listSpaces({ signal }),
    () => client.admin.readGroup(1, { signal }).next(),
  ])
    await rejected(call, 'signal', /: signal must be an AbortSignal, got AbortController/);
});

test('arguments of the wrong type are rejected with INVALID_ARGUMENT, and nothing is sent', async (t) => {
  const { client, fake } = await start(t);
  const jobs = client.space('jobs');
  const position = 'no position';
  for (const wrong of [5, null] as never[])
    for (const call of [
      () => connect(wrong),
      () => connect(fake.url, { tls: { key: wrong } }),
      () => client.space(wrong),
      () => client.admin.describeSpace(wrong),
      () => client.admin.dropSpace(wrong),
      () => client.admin.createSpace('a', wrong),
      () => client.admin.createSpace('a', { like: wrong }),
      () => client.admin.createSpace('a', { spread: wrong }),
      () => client.admin.readGroup(1, { address: wrong }).next(),
      () => jobs.writeMany(wrong),
      () => jobs.transact(wrong),
      () => jobs.renew([wrong]),
      () => jobs.notify(undefined, { from: wrong }),
      () => jobs.notify(undefined, { from: position }),
    ]) {
      const error = await t.throwsAsync(async () => await call(), undefined, String(call));
      t.like(
        error,
        { name: 'TupletError', code: 'INVALID_ARGUMENT', definite: true },
        String(call),
      );
    }
  t.is(metaOf(5 as never), undefined);
  t.is(fake.space.calls.length, 0);
});

/** Calls each method with the given options. The compiler reports missing methods. */
type Calls<Type> = { readonly [Name in Exclude<keyof Type, 'name'>]: (wrong: never) => unknown };
const ofSpace = (
  space: Space,
): Calls<Omit<Space, 'jobs' | 'schedules' | 'readers' | 'copies'>> => ({
  write: (wrong) => space.write(['a'], wrong),
  writeMany: (wrong) => space.writeMany([['a']], wrong),
  read: (wrong) => space.read(['a'], wrong),
  readIfExists: (wrong) => space.readIfExists(['a'], wrong),
  readMany: (wrong) => space.readMany(['a'], wrong),
  take: (wrong) => space.take(['a'], wrong),
  readEach: (wrong) => space.readEach(['a'], wrong).next(),
  view: (wrong) => space.view(['a'], wrong),
  takeIfExists: (wrong) => space.takeIfExists(['a'], wrong),
  claimMany: (wrong) => space.claimMany(['a'], wrong),
  takeMany: (wrong) => space.takeMany(['a'], wrong),
  claim: (wrong) => space.claim(['a'], wrong),
  transact: (wrong) => space.transact((tx) => tx.write(['a']), wrong),
  worker: (wrong) => space.worker(['a'], () => {}, wrong),
  increment: (wrong) => space.increment(['a', 1], 1, 1, wrong),
  update: (wrong) => space.update(['a', 1], { 1: 2 }, wrong),
  count: (wrong) => space.count(['a'], wrong),
  waitQueues: (wrong) => space.waitQueues(['a'], wrong),
  define: (wrong) => space.define('a', {}, wrong),
  definitions: (wrong) => space.definitions(wrong),
  put: (wrong) => space.put(['a', 1], wrong),
  get: (wrong) => space.get('a', 1, wrong),
  getMany: (wrong) => space.getMany('a', [1], wrong),
  delete: (wrong) => space.delete('a', 1, wrong),
  readPage: (wrong) => space.readPage(['a'], wrong),
  sum: (wrong) => space.sum(['a'], 1, wrong),
  min: (wrong) => space.min(['a'], 1, wrong),
  max: (wrong) => space.max(['a'], 1, wrong),
  renew: (wrong) => space.renew(1, 5, wrong),
  cancel: (wrong) => space.cancel({ id: 1 }, wrong),
  notify: (wrong) => space.notify(['a'], wrong),
});
const ofGroups = (space: Space) => [
  {
    redrive: (wrong) => space.jobs.redrive(['a'], wrong),
    history: (wrong) => space.jobs.history(['a'], wrong),
  } satisfies Calls<Space['jobs']>,
  {
    set: (wrong) => space.schedules.set('a', '* * * * *', ['a'], wrong),
    list: (wrong) => space.schedules.list(wrong),
    delete: (wrong) => space.schedules.delete('a', wrong),
  } satisfies Calls<Space['schedules']>,
  {
    create: (wrong) => space.readers.create('a', ['a'], wrong),
    list: (wrong) => space.readers.list(wrong),
    delete: (wrong) => space.readers.delete('a', wrong),
  } satisfies Calls<Space['readers']>,
  {
    write: (wrong) => space.copies.write([], wrong),
  } satisfies Calls<Space['copies']>,
];
const ofAdmin = (admin: Admin): Calls<Admin> => ({
  createSpace: (wrong) => admin.createSpace('a', {}, wrong),
  listSpaces: (wrong) => admin.listSpaces(wrong),
  describeSpace: (wrong) => admin.describeSpace('a', wrong),
  setSpaceQuotas: (wrong) => admin.setSpaceQuotas('a', {}, wrong),
  dropSpace: (wrong) => admin.dropSpace('a', wrong),
  describeNode: (wrong) => admin.describeNode(wrong),
  describeCluster: (wrong) => admin.describeCluster(wrong),
  explainTake: (wrong) => admin.explainTake('a', ['a'], wrong),
  setNodeState: (wrong) => admin.setNodeState(1, 'gone', wrong),
  setReplicaCount: (wrong) => admin.setReplicaCount(3, wrong),
  openPeerPort: (wrong) => admin.openPeerPort('', wrong),
  splitPartition: (wrong) => admin.splitPartition({ partition: 1 }, wrong),
  acceptLoss: (wrong) => admin.acceptLoss(wrong),
  skipFailedEntries: (wrong) => admin.skipFailedEntries(wrong),
  setLevel: (wrong) => admin.setLevel(1, wrong),
  transferLeadership: (wrong) => admin.transferLeadership(1, 1, wrong),
  readGroup: (wrong) => admin.readGroup(1, wrong).next(),
  snapshotCluster: (wrong) => admin.snapshotCluster(wrong).next(),
  readDiagnostics: (wrong) => admin.readDiagnostics(wrong).next(),
  describeAccess: (wrong) => admin.describeAccess(wrong),
  setAccess: (wrong) => admin.setAccess({ roles: [], users: [] }, 1, wrong),
  changeAccess: (wrong) => admin.changeAccess((access) => access, wrong),
});

test('every call rejects an unknown option and names the right one, and nothing is sent', async (t) => {
  const { client, fake } = await start(t);
  const space = ofSpace(client.space('jobs'));
  const { admin } = client;
  const rejects = async (call: () => unknown, message: RegExp): Promise<void> => {
    const error = await t.throwsAsync(async () => await call(), { message }, String(call));
    t.like(error, { code: 'INVALID_ARGUMENT', definite: true }, String(call));
  };
  const all = [space, ...ofGroups(client.space('jobs')), ofAdmin(admin)];
  for (const call of all.flatMap(Object.values)) {
    await rejects(
      () => call({ sgnal: undefined } as never),
      /: unknown option sgnal: did you mean signal\?|: unknown option sgnal: use concurrency, /,
    );
    await rejects(() => call(5 as never), /: options must be an object with .*, got 5$/);
  }
  const told: readonly (readonly [() => unknown, RegExp])[] = [
    [() => space.write({ lease: 5 } as never), /did you mean leaseMs\?/],
    [() => space.worker({ concurency: 5 } as never), /did you mean concurrency\?/],
    [() => space.worker({ claimTimeoutMs: -1 } as never), /claimTimeoutMs must be .* got -1/],
    [
      () => space.takeIfExists({ waitMs: 5 } as never),
      /unknown option waitMs: use timeoutMs, signal/,
    ],
    [
      () => client.space('jobs').jobs.redrive(['a'], { retryInMs: Number.NaN }),
      /retryInMs must be .* got NaN/,
    ],
    [
      () => admin.setSpaceQuotas('a', { tuples: 5 } as never),
      /unknown option tuples: use maxTuples/,
    ],
    [() => admin.createSpace('a', { maxError: 5 } as never), /did you mean maxErrors\?/],
    [() => client.space('a').define('a', { orderd: true } as never), /did you mean ordered\?/],
    [
      () =>
        admin.setAccess(
          { roles: [], users: [{ name: 'a', roles: [], tokens: [{ expires: 5 }] }] } as never,
          1,
        ),
      /did you mean expiresAt|unknown option expires: use hash/,
    ],
    [() => connect(fake.url, { sessionLease: 5 } as never), /did you mean sessionLeaseMs\?/],
    [
      () => connect(fake.url, { tls: { certificate: 'secret' } } as never),
      /unknown option certificate: use ca, cert/,
    ],
  ];
  for (const [call, message] of told) await rejects(call, message);
  t.is(fake.space.calls.length, 0);
});

test('one signal can serve many calls without a leak warning of Node.js', async (t) => {
  const { client } = await start(t);
  const warnings: Error[] = [];
  const warned = (warning: Error): void => void warnings.push(warning);
  process.on('warning', warned);
  t.teardown(() => process.off('warning', warned));
  const stop = new AbortController();
  const { signal } = stop;
  const calls = Array.from({ length: 20 }, () => [
    client.space('jobs').take(['none'], { signal }),
    client.space('jobs').notify(undefined, { signal }).next(),
    client.admin.describeSpace('unanswered', { signal }),
    client.admin.readGroup(1, { signal }).next(),
  ]);
  await new Promise(setImmediate);
  t.is(getEventListeners(signal, 'abort').length, 1);
  stop.abort();
  for (const { status } of await Promise.allSettled(calls.flat())) t.is(status, 'rejected');
  // Tests that run at the same time can cause warnings of the SDK.
  const leaks = warnings.filter(({ name }) => name !== 'TupletWarning');
  t.deepEqual(leaks, []);
});

test('a finished call removes its listener from the signal', async (t) => {
  const { client, fake } = await start(t);
  fake.onNotify = [(call) => call.end()];
  const { signal } = new AbortController();
  const jobs = client.space('jobs');
  await jobs.write(['a'], { signal });
  await jobs.take(['a'], { signal });
  await client.admin.describeSpace('jobs', { signal });
  await t.throwsAsync(client.admin.describeSpace('none', { signal }));
  await t.throwsAsync(client.admin.readGroup(1, { signal }).next());
  const subscription = jobs.notify(undefined, { signal });
  await subscription.return();
  await t.throwsAsync(subscription.ready);
  t.is(getEventListeners(signal, 'abort').length, 0);
});

test('a value that is not an array is rejected as a tuple and as a template', async (t) => {
  const { client } = await start(t);
  const jobs = client.space('jobs');
  for (const wrong of ['job', undefined, null, 5]) {
    const like = { name: 'TupletError', code: 'INVALID_ARGUMENT' };
    t.like(await t.throwsAsync(jobs.write(wrong as never)), like);
    t.like(await t.throwsAsync(jobs.take(wrong as never)), like);
  }
});

test('a prefix that is neither a string nor bytes is rejected by name', async (t) => {
  const { client, fake } = await start(t);
  const template = ['a', m.prefix(5 as never)];
  const error = await t.throwsAsync(client.space('jobs').take(template));
  t.like(error, { reason: 'TEMPLATE_INVALID', code: 'INVALID_ARGUMENT' });
  t.regex(error?.message ?? '', /a prefix must be a string or bytes, got 5/);
  t.is(fake.space.calls.length, 0);
});

test('an unknown state is rejected, not ignored', async (t) => {
  const { client } = await start(t);
  const jobs = client.space('jobs');
  const states = ['handled'] as unknown as ['handed'];
  for (const call of [jobs.count(['a'], { states }), jobs.readIfExists(['a'], { states })]) {
    t.like(await t.throwsAsync(call), { code: 'INVALID_ARGUMENT', field: 'states' });
  }
});

test.serial('`connect` waits for a server that starts, and says why it waits', async (t) => {
  const fake = await startGrpcFake();
  const address = fake.url.replace('tuplet://', '');
  fake.stop();
  const told: ClientStatus[] = [];
  let startLater: Promise<GrpcFake> | undefined;
  const onStatus = (status: ClientStatus): void => {
    told.push(status);
    startLater ??= startGrpcFake(address);
  };
  const client = await connect(fake.url, { onStatus });
  t.teardown(async () => {
    await client.close();
    (await startLater)?.stop();
  });
  await new Promise(setImmediate);
  const reason = `connect ECONNREFUSED ${address}; correct the URL, or start the server`;
  t.deepEqual(told, [
    { state: 'connecting', address, reason },
    { state: 'connected', address },
  ]);
});

test.serial(
  '`connect` fails if no server listens, and prints a warning while it waits',
  async (t) => {
    // Another test could get a port that was only just closed.
    const address = '127.0.0.1:1';
    const warned = once(process, 'warning');
    const error = await t.throwsAsync(connect(`tuplet://${address}`, { connectTimeoutMs: 1_500 }));
    t.like(error, { reason: 'CONNECTION_LOST', definite: true });
    const why = `${address}: connect ECONNREFUSED ${address}; correct the URL, or start the server`;
    t.is(error?.message, `connect: no connection within 1500 ms to ${why}`);
    const [{ name, message }] = (await warned) as [Error];
    t.is(`${name}: ${message}`, `TupletWarning: still connecting to ${why}`);
  },
);

test('`splitPartition` says that a tag needs its space', async (t) => {
  const { client } = await start(t);
  await t.throwsAsync(client.admin.splitPartition({ tag: 'job' } as never), {
    message: /space must be the name of the tag's space/,
  });
});

test('`connect` rejects at once if another service answers', async (t) => {
  t.timeout(10_000);
  const other = new Server();
  const port = await new Promise<number>((resolve, reject) =>
    other.bindAsync('127.0.0.1:0', ServerCredentials.createInsecure(), (error, bound) =>
      error === null ? resolve(bound) : reject(error),
    ),
  );
  t.teardown(() => other.forceShutdown());
  const connecting = connect(`tuplet://127.0.0.1:${port}`, { connectTimeoutMs: 60_000 });
  t.like(await t.throwsAsync(connecting), {
    reason: 'CONNECTION_LOST',
    message: `connect: no connection to 127.0.0.1:${port}: another service answered: The server does not implement the method /tuplet.v1.AdminService/DescribeSpace; correct the URL`,
  });
});

test('a waiting take survives the answers of a proxy or another service', async (t) => {
  const { client, fake } = await start(t);
  const jobs = client.space('jobs');
  const taking = jobs.take(['job', m.any]);
  await jobs.write(['a']);
  for (const code of [codes.PERMISSION_DENIED, codes.UNIMPLEMENTED, codes.UNAUTHENTICATED]) {
    fake.breakAll(code);
    await jobs.write(['a']);
  }
  await jobs.write(['job', 1]);
  t.deepEqual(await taking, ['job', 1]);
});

test('`connect` tries the next address if one refuses the connection', async (t) => {
  const fake = await startGrpcFake();
  t.teardown(() => fake.stop());
  const client = await connect(fake.url.replace('//', '//127.0.0.1:1,'));
  t.deepEqual(client.status(), { state: 'connected', address: fake.url.replace('tuplet://', '') });
  await client.close();
});

test('without a URL, `connect` uses TUPLET_SERVER', async (t) => {
  const fake = await startGrpcFake();
  Object.assign(process.env, { TUPLET_SERVER: fake.url });
  t.teardown(() => {
    Reflect.deleteProperty(process.env, 'TUPLET_SERVER');
    fake.stop();
  });
  const client = await connect();
  t.is(client.status().address, fake.url.replace('tuplet://', ''));
  await client.close();
});

test('the status shows whether the client has lost its server', async (t) => {
  const fake = await startGrpcFake();
  const states: string[] = [];
  const onStatus = ({ state }: ClientStatus): void => void states.push(state);
  const client = await connect(fake.url, { onStatus });
  t.is(client.status().state, 'connected');
  fake.stop();
  while (client.status().state === 'connected') await new Promise(setImmediate);
  t.is(client.status().state, 'connecting');
  await client.close();
  t.is(client.status().state, 'closed');
  // On a busy machine, `connect` has reported before that it waits.
  t.deepEqual(states.slice(-2), ['connecting', 'closed']);
});

test('a closed client rejects calls, also to spaces that it has not looked up', async (t) => {
  const { client } = await start(t);
  await client.space('jobs').write(['a']);
  await client.close();
  const rejected = [
    client.space('jobs').write(['a']),
    client.space('other').write(['a']),
    client.space('jobs').notify().next(),
    client.space('other').notify().next(),
    client.admin.listSpaces(),
  ];
  for (const call of rejected) {
    t.like(await t.throwsAsync(call), { reason: 'CLIENT_CLOSED', definite: true });
  }
});

test('blocked calls never keep other calls from being sent, however many there are', async (t) => {
  const { client, fake } = await start(t);
  const jobs = client.space('jobs');
  await jobs.write(['a', 1]);
  // The first connection answers no takes and no reads.
  const [first] = fake.space.connections;
  fake.space.instead = ({ name }, connection) =>
    connection === first && (name === 'take' || name === 'read') ? true : undefined;
  const parked = Array.from({ length: 4_096 }, () => [
    jobs.take(['none']),
    jobs.read(['none'], { waitMs: 60_000 }),
  ]);
  const ends = Promise.allSettled(parked.flat());
  t.deepEqual(await jobs.read(['a', m.any], { waitMs: 60_000 }), ['a', 1]);
  t.deepEqual(await jobs.take(['a', m.any]), ['a', 1]);
  await client.close();
  t.true((await ends).every(({ status }) => status === 'rejected'));
});

test('the first call to a space respects its timeout if no server is left', async (t) => {
  const { client, fake } = await start(t);
  fake.stop();
  const startMs = performance.now();
  const error = await t.throwsAsync(client.space('jobs').write(['a'], { timeoutMs: 100 }));
  t.like(error, { reason: 'DEADLINE', definite: true });
  t.true(performance.now() - startMs < 20_000, 'the default is 30 s');
});

test('the error for a wrong URL does not show its password', async (t) => {
  await t.throwsAsync(connect('redis://:secret@cache:6379'), {
    message: /got redis:\/\/\*\*@cache:6379$/,
  });
});
