/** The account that limits what a node holds for a user. */
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { setImmediate as turn } from 'node:timers/promises';
import { gzipSync } from 'node:zlib';
import { t as field } from '@tuplet/client';
import * as contract from '@tuplet/proto/contract';
import test, { type ExecutionContext } from 'ava';
import { BareWorker } from '../../../../test/contract/bare-worker.ts';
import {
  Attacker,
  allEvents,
  attacks,
  counter,
  frame,
  laborious,
  prepare,
  space,
  workStart,
} from '../../../../test/fuzz/attacks.ts';
import { adding, BareClient, committing, methods } from '../../../../test/gateway/client.ts';
import { type SecuredNode, startSecured } from '../../../../test/gateway/secured.ts';
import { Prng } from '../../../../test/prng.ts';
import { any, template } from '../../../../test/router/bench.ts';
import { Account } from '../../../node/calls/router/requests/user-account.ts';

const mebibyte = 2 ** 20;
const rights = ['read', 'write', 'take', 'notify'] as const;

/** The bytes in the account of each user, and the users whose account has been full. */
const counted = new Map<string, number>();
const rejected = new Set<string>();
const { add, rejection } = Account.prototype;
Account.prototype.add = function (use, bytes) {
  counted.set(this.user, (counted.get(this.user) ?? 0) + bytes);
  add.call(this, use, bytes);
};
Account.prototype.rejection = function (use, priority) {
  const failure = rejection.call(this, use, priority);
  if (failure !== undefined) rejected.add(this.user);
  return failure;
};

/** A node whose space has a quota of 2 MB and a large counter. */
async function limitedNode(t: ExecutionContext): Promise<SecuredNode> {
  // Metrics put another interceptor in front of the gate.
  const listenHttp = '127.0.0.1:0';
  const node = await startSecured(t, undefined, { clientConnectionsMax: 3_072 }, { listenHttp });
  await node.admin.admin.createSpace(space, { maxBytes: 2e6 });
  await prepare(await bareClient(t, node, 'owner'));
  return node;
}

async function bareClient(
  t: ExecutionContext,
  node: SecuredNode,
  user: string,
): Promise<BareClient> {
  const client = new BareClient(node.address, await node.user(user, rights, space));
  t.teardown(() => client.close());
  return client;
}

const hoards = [
  'unreadAnswers',
  'unreadEvents',
  'waitingCalls',
  'waitingStreams',
  'manyCalls',
  'connections',
  'halfMessages',
  'bombs',
  'idleWorkers',
  'inventedJobs',
];

for (const name of hoards)
  test.serial(
    `${name} fill the account of their user until it disconnects, and no other [10.10]`,
    async (t) => {
      const node = await limitedNode(t);
      const other = await bareClient(t, node, 'other');
      const token = await node.user(name, rights, space);
      const bare = new BareClient(node.address, token);
      const attacker = new Attacker(new Prng(1), bare, node.address, token);
      for (let round = 0; !rejected.has(name); round += 1) {
        // The node may still be reading the last attacks.
        if (round < 200) attacks[name]?.(attacker);
        await other.call(methods.count, counter);
      }
      t.truthy((await other.call(methods.read, counter)).found);
      attacker.close();
      while (counted.get(name) !== 0) await turn();
    },
  );

test.serial('an account grows with the quota, and its error names the fix [10.10]', async (t) => {
  const node = await limitedNode(t);
  const client = await bareClient(t, node, 'patient');
  const wait = { seconds: 3_600, nanos: 0 };
  const request = { kind: 'read', value: { space, template: template('none'), wait } } as const;
  const exchange = client.exchange();
  exchange.send(...Array.from({ length: 4_000 }, (_, at) => ({ callId: at + 1, request })));
  t.is((await exchange.reply(4_000))?.kind, 'error');
  const shortly = { ...request.value, wait: { seconds: 0, nanos: 1e6 } };
  const { message } = await client.failure(methods.read, shortly);
  t.regex(
    message,
    /waiting calls and streams of user patient use \d+ bytes.*limit 16777216.*--max-bytes/,
  );
  t.is((await client.call(methods.count, counter)).count, 1, 'other calls still work');
  const change = { kind: 'cancel', value: {} } as const;
  await t.notThrowsAsync(
    client.call(methods.changeJobs, { space, template: template('none'), change }),
  );
  await node.admin.admin.setSpaceQuotas(space, { maxBytes: 64e6 });
  await t.notThrowsAsync(client.call(methods.read, shortly));
});

test.serial('a small account has room for few calls that cause much work [10.10]', async (t) => {
  const client = await bareClient(t, await limitedNode(t), 'busy');
  const change = { kind: 'cancel', value: {} } as const;
  for (const request of [
    { kind: 'changeJobs', value: { space, template: template('none'), change } },
    { kind: 'deleteSchedule', value: { space, name: 'none' } },
    { kind: 'listReaders', value: { space } },
    { kind: 'listWaitQueues', value: { space } },
    laborious.smallTuples,
    laborious.longLists,
  ] as const) {
    const exchange = client.exchange();
    const calls = Array.from({ length: 100 }, (_, at) => ({ callId: at + 1, request }));
    rejected.delete('busy');
    exchange.send(...calls);
    const replies = await Promise.all(calls.map(({ callId }) => exchange.reply(callId)));
    t.is(replies[0]?.kind as string, request.kind);
    t.true(rejected.has('busy'), request.kind);
  }
});

test.serial(
  'a user with the smallest account can move many tuples of 3 MiB at once [10.10]',
  async (t) => {
    const node = await startSecured(t);
    await node.admin.admin.createSpace('large', { maxBytes: 16e6, tupleBytesMax: 3 * mebibyte });
    const client = await node.client(await node.user('honest', rights, 'large'));
    const large = client.space('large');
    const body = new Uint8Array(3e6);
    const all = [1, 2, 3, 4, 5];
    await Promise.all(all.map((id) => large.write(['large', id, body])));
    const taken = await Promise.all(all.map(() => large.take(['large', field.int, field.any])));
    t.deepEqual(taken.map((tuple) => tuple?.[1]).sort(), all);
  },
);

test.serial(
  'workers with large results keep their sessions, and run no job twice [10.10]',
  async (t) => {
    const node = await startSecured(t);
    await node.admin.admin.createSpace('large', { maxBytes: 16e6 });
    const token = await node.user('busy', rights, 'large');
    const own = node.admin.space('large');
    let runs = 0;
    const clients = await Promise.all(Array.from({ length: 30 }, () => node.client(token)));
    const workers = clients.map((client) =>
      client.space('large').worker(['job', field.int], () => {
        runs += 1;
        return [['result', new Uint8Array(1e6)]];
      }),
    );
    await own.writeMany(Array.from({ length: 30 }, (_, id) => ['job', id]));
    for (let id = 0; id < 30; id += 1) await own.take(['result', field.any]);
    await Promise.all(workers.map((worker) => worker.close()));
    t.is(runs, 30);
  },
);

test.serial(
  'unread events and reflection leave the other calls of a user alone [10.10]',
  async (t) => {
    const node = await limitedNode(t);
    const token = await node.user('slow', rights, space);
    const bare = new BareClient(node.address, token);
    const attacker = new Attacker(new Prng(1), bare, node.address, token);
    t.teardown(() => attacker.close());
    const path = '/grpc.reflection.v1.ServerReflection/ServerReflectionInfo';
    await bare.first({ path }, Uint8Array.of(0x3a, 0));
    while (!rejected.has('slow')) {
      attacker.connect();
      attacker.open(methods.notify).end(allEvents);
      await bare.call(methods.count, counter);
    }
    await t.notThrowsAsync(bare.call(methods.commit, committing(space, adding(counter.template))));
  },
);

test.serial('a request with too many fields is rejected while it is decoded', async (t) => {
  const client = await bareClient(t, await limitedNode(t), 'verbose');
  const { message } = await client.failure(methods.write, { items: Array(150_000).fill({}) });
  t.regex(message, /at most 131072 fields/);
});

test.serial('a compressed request counts with its real size while it waits [10.10]', async (t) => {
  const node = await limitedNode(t);
  const token = await node.user('thrifty', rights, space);
  const bare = new BareClient(node.address, token);
  const attacker = new Attacker(new Prng(1), bare, node.address, token);
  t.teardown(() => attacker.close());
  const text = randomBytes(2_000).toString('hex');
  const request = methods.read.request.encode({ space, template: template(text) });
  attacker.open(methods.read, { 'grpc-encoding': 'gzip' }).end(frame(gzipSync(request), 1));
  const bytes = (): number => counted.get('thrifty') ?? 0;
  // A connection and a stream count less than this, and the largest possible content far more.
  while (bytes() < 130_000 || bytes() > mebibyte) await turn();
  t.false(rejected.has('thrifty'));
});

test.serial(
  'workers that read nothing get no more jobs than fit into their account [10.10]',
  async (t) => {
    const node = await limitedNode(t);
    const token = await node.user('deaf', rights, space);
    const attacker = new Attacker(new Prng(1), new BareClient(node.address), node.address, token);
    t.teardown(() => attacker.close());
    const start = workStart({ template: template('job', any) });
    const streams = Array.from({ length: 30 }, () =>
      attacker.open(contract.WorkerService.methods.work),
    );
    for (const stream of streams) stream.write(start);
    await Promise.all(streams.map((stream) => once(stream, 'response')));
    const jobs = node.admin.space(space);
    for (const _ of streams) {
      await jobs.write(['job', new Uint8Array(900_000)]);
      await jobs.delete(['job', field.rest]);
    }
    t.true(Number(counted.get('deaf')) < 32 * mebibyte, `${counted.get('deaf')} bytes`);
  },
);

test.serial('a worker can resume while waiting calls fill its account [10.10, 14.3]', async (t) => {
  const node = await limitedNode(t);
  const token = await node.user('waiter', rights, space);
  await node.admin.space(space).write(['job']);
  const job = await new BareWorker(t, node.address, { space: space }, token).job();
  const attacker = new Attacker(new Prng(1), new BareClient(node.address), node.address, token);
  t.teardown(() => attacker.close());
  for (let each = 0; each < 4; each += 1) attacks['waitingCalls']?.(attacker);
  while (!rejected.has('waiter')) await turn();
  const next = new BareWorker(t, node.address, { space: space, running: [job] }, token);
  t.is(await Promise.race([next.complete(job), next.ended]), undefined);
});
