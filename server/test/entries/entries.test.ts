/** Calls that arrive together share their log entries. The tests of Python and Java are in `languages`. */
import { Client, credentials, Metadata } from '@grpc/grpc-js';
import { connect, t as m } from '@tuplet/client';
import { encodeTemplate, encodeTuple, encodeValue, type Method, type Value } from '@tuplet/proto';
import { type ChangeInit, GridService, TupleSpaceService } from '@tuplet/proto/contract';
import test from 'ava';
import { type Bursts, burstCalls, checkBursts, startCounted, type Verb } from './bursts.ts';

const numbers = Array.from({ length: burstCalls }, (_, at) => at);

type Calls = Record<Verb, (number: number) => Promise<unknown>>;

/** `claim` prepares the steps. */
function burstsOfCalls(calls: Calls, claim: () => Promise<void>): Bursts {
  return async (verb) => {
    if (verb === 'step') await claim();
    return () => Promise.all(numbers.map((number) => calls[verb](number)));
  };
}

test.serial('64 calls of the SDK for TypeScript need at most 4 entries', async (t) => {
  const server = await startCounted(t);
  await using client = await connect(server.url);
  const space = client.space('default');
  await space.define('counter', { key: 1, unique: true });
  const first = ['counter', 0, m.int] as const;
  let claims: Awaited<ReturnType<typeof space.claimMany>> = [];
  const calls: Calls = {
    write: (number) => space.write(['job', number]),
    take: (number) => space.take(['job', number]),
    put: (number) => space.put(['counter', number, 0]),
    increment: () => space.increment(first, 2, 1),
    commit: () =>
      space.transact((tx) => {
        tx.increment(first, 2, 1);
        tx.write(['order']);
      }),
    step: async (number) => claims[number]?.transact('ship', (tx) => tx.write(['ship', number])),
  };
  const claim = async (): Promise<void> => {
    claims = await space.claimMany(['order'], { min: burstCalls });
  };
  await checkBursts(t, server, burstsOfCalls(calls, claim));
});

test.serial('64 unary gRPC calls need at most 4 entries', async (t) => {
  const server = await startCounted(t);
  await using sdk = await connect(server.url);
  await sdk.space('default').define('counter', { key: 1, unique: true });
  const client = new Client(server.process.address, credentials.createInsecure());
  t.teardown(() => client.close());
  const space = 'default';
  const call = <In, Out>(method: Method<unknown, In, Out, never>, request: In): Promise<Out> =>
    new Promise((resolve, reject) =>
      client.makeUnaryRequest(
        method.path,
        (message: In) => Buffer.from(method.request.encode(message)),
        (bytes) => method.response.decode(bytes),
        request,
        new Metadata(),
        (error, response) => (error ? reject(error) : resolve(response as Out)),
      ),
    );
  const { write, take } = TupleSpaceService.methods;
  const commit = (...kinds: NonNullable<ChangeInit['kind']>[]) => {
    const changes = kinds.map((kind) => ({ kind }));
    return call(GridService.methods.commit, { space, transaction: { changes } });
  };
  const writing = (...fields: Value[]) =>
    ({ kind: 'write', value: { tuple: encodeTuple(fields) } }) as const;
  const startingWith = (...values: Value[]) =>
    encodeTemplate([{ matchers: values.map((value) => ({ kind: 'actual', value })), rest: true }]);
  const value = { template: startingWith('counter', 0), fieldIndex: 2, delta: encodeValue(1) };
  let claims: readonly { tupleId: number; revision: number }[] = [];
  const calls: Calls = {
    write: (number) => call(write, { space, items: [{ tuple: encodeTuple(['job', number]) }] }),
    take: (number) => call(take, { space, template: startingWith('job', number) }),
    put: (number) => commit({ kind: 'put', value: { tuple: encodeTuple(['counter', number, 0]) } }),
    increment: () => commit({ kind: 'increment', value }),
    commit: () => commit({ kind: 'increment', value }, writing('order')),
    step: (number) => {
      const step = { name: 'ship', result: encodeValue(null) };
      const claim = claims[number] ?? null;
      return commit({ kind: 'saveStep', value: { claim, step } }, writing('ship', number));
    },
  };
  const claim = async (): Promise<void> => {
    const claimOptions = { timeout: { seconds: 600, nanos: 0 } };
    const request = { space, template: startingWith('order'), limit: burstCalls, claimOptions };
    claims = (await call(take, request)).found;
  };
  await checkBursts(t, server, burstsOfCalls(calls, claim));
});

test.serial("with 16 handlers, the README's order needs at most 0.3 entries", async (t) => {
  const orders = 500;
  const server = await startCounted(t);
  await using client = await connect(server.url);
  const space = client.space('default');
  const fields = { item: m.string, left: m.int };
  const Stock = await space.define('stock', { fields, key: 'item', unique: true });
  const sell = async (): Promise<number> => {
    await space.put(Stock({ item: 'tea', left: orders }));
    await space.writeMany(Array.from({ length: orders }, (_, id) => ['order', id, 'tea']));
    const before = await server.entries();
    await using _worker = space.worker(
      ['order', m.int, m.string],
      async ([, id, item], claim) => {
        await claim.complete((tx) => {
          tx.increment(Stock.where({ item, left: m.atLeast(1) }), 'left', -1, { wait: true });
          tx.write(['ship', id]);
        });
      },
      { concurrency: 16 },
    );
    await space.read(Stock.where({ left: 0 }));
    return ((await server.entries()) - before) / orders;
  };
  // As for the bursts, the best round counts.
  const counts = [await sell()];
  while (Math.min(...counts) > 0.3 && counts.length < 10) counts.push(await sell());
  t.log(counts.join(' '));
  t.true(
    counts.some((each) => each > 0 && each <= 0.3),
    counts.join(' '),
  );
});
