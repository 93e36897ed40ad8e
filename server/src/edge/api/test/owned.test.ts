/** Sessions and request ids belong to the user that uses them first. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { connect } from '@tuplet/client';
import { createToken } from '@tuplet/client/admin';
import * as contract from '@tuplet/proto/contract';
import test, { type ExecutionContext } from 'ava';
import { freePorts } from '../../../../test/cluster/free-ports.ts';
import { BareClient, methods } from '../../../../test/gateway/client.ts';
import { adminToken, type SecuredNode, startSecured } from '../../../../test/gateway/secured.ts';
import { any, template, tuple } from '../../../../test/router/bench.ts';
import { idIn, type NodeId, type PartitionId } from '../../../base/ids.ts';
import { startNode } from '../../../lifecycle/node.ts';
import { MemoryDisk } from '../../../node/system/memory-disk.ts';

const sessions = contract.SessionService.methods;
const space = 'default';
const now = { seconds: 0, nanos: 0 };
const job = template('job', any);

async function setUp(t: ExecutionContext) {
  const node = await startSecured(t);
  const connect = (token: string): BareClient => {
    const client = new BareClient(node.address, token);
    t.teardown(() => client.close());
    return client;
  };
  const alice = await node.user('alice', ['read', 'take', 'write']);
  const bob = await node.user('bob', ['read', 'take', 'write']);
  return { node, connect, alice: connect(alice), bob: connect(bob), aliceToken: alice };
}

/** An operation of a session, as its client would send it next. */
function next(sessionId: number, sequence: number) {
  return { sessionId, sequence, lowWatermark: 1 };
}

function inSession(sessionId: number, sequence: number): contract.OperationIdInit {
  return { kind: { kind: 'session', value: next(sessionId, sequence) } };
}

/** A change of rights, after which the node knows the owners of no sessions. */
async function forget({ admin }: SecuredNode): Promise<void> {
  await admin.admin.changeAccess(({ roles, users }) => ({
    users,
    roles: roles.map((role) => ({
      ...role,
      grants: [...role.grants, { spaces: 'other', rights: ['read'] }],
    })),
  }));
}

test('the session of another user does not exist for a client [10.9]', async (t) => {
  const { node, alice, bob } = await setUp(t);
  const { sessionId } = await alice.call(sessions.openSession, {});
  const taking = alice.begin(methods.take, {
    ...{ space, template: job, operation: inSession(sessionId, 1) },
  });
  await alice.call(methods.count, { space });
  const reasonOf = async (call: Promise<{ readonly reasonText: string }>): Promise<string> =>
    (await call).reasonText;
  for (const knows of [true, false]) {
    if (!knows) await forget(node);
    t.is(await reasonOf(bob.failure(sessions.keepSession, { sessionId })), 'SESSION_EXPIRED');
    const operation = inSession(sessionId, 9);
    const writing = { space, items: [{ tuple: tuple('job', 9) }], operation };
    t.is(await reasonOf(bob.failure(methods.write, writing)), 'SESSION_EXPIRED');
    const waiting = { space, template: job, operation };
    t.is(await reasonOf(bob.failure(methods.take, waiting)), 'SESSION_EXPIRED');
    // Both are answered as for a session that never existed, and have no effect.
    await bob.call(sessions.closeSession, { sessionId });
    await bob.call(methods.acknowledge, {
      sessionId,
      lowWatermark: 99,
      returned: [{ sequence: 1, partition: 0 }],
    });
    const exchange = bob.exchange();
    exchange.send({ callId: 1, request: { kind: 'write', value: writing } });
    exchange.send({ callId: 2, request: { kind: 'closeSession', value: { sessionId } } });
    const reply = await exchange.reply(1);
    t.true(reply?.kind === 'error');
    t.is((await exchange.reply(2))?.kind, 'closeSession');
    exchange.stream.end();
  }
  // The change of rights has ended the take's connection. Another one is served.
  await t.throwsAsync(taking.answer);
  const again = alice.begin(methods.take, {
    space,
    template: job,
    operation: { kind: { kind: 'session', value: next(sessionId, 2) } },
  });
  await bob.call(methods.write, { space, items: [{ tuple: tuple('job', 1) }] });
  t.is((await again.answer).found.length, 1);
  await alice.call(sessions.keepSession, { sessionId });
});

test('a user can use its session with other credentials, and after its rights have changed', async (t) => {
  const { node, alice, connect, aliceToken } = await setUp(t);
  const { sessionId } = await alice.call(sessions.openSession, {});
  await forget(node);
  const other = connect(aliceToken);
  const writes = [1, 2, 3].map((sequence) =>
    other.call(methods.write, {
      space,
      items: [{ tuple: tuple('job', sequence) }],
      operation: inSession(sessionId, sequence),
    }),
  );
  t.is((await Promise.all(writes)).length, 3);
  // Without a wait, and with one that ends.
  for (const [sequence, wait] of [now, { seconds: 0, nanos: 50_000_000 }].entries()) {
    await forget(node);
    const operation = inSession(sessionId, 4 + sequence);
    const asked = { space, template: template('none', any), wait, operation };
    t.deepEqual((await other.call(methods.take, asked)).found, []);
  }
});

test('clients can use neither the sessions of administrators nor those of the node', async (t) => {
  const { alice, connect } = await setUp(t);
  const admin = connect(adminToken);
  const opened = await admin.call(sessions.openSession, {});
  const waiting = alice.begin(methods.take, { space, template: job });
  await alice.call(methods.count, { space });
  // The first two sessions of each partition: the one above, and the one that the take waits in.
  for (const partition of [1, 2] as PartitionId[])
    for (const counter of [1, 2])
      await alice.call(sessions.closeSession, { sessionId: idIn(partition, counter) });
  await admin.call(sessions.keepSession, opened);
  await alice.call(methods.write, { space, items: [{ tuple: tuple('job', 1) }] });
  t.is((await waiting.answer).found.length, 1);
});

test('equal request ids of two users are two requests [4.16]', async (t) => {
  const { alice, bob } = await setUp(t);
  const operation = { kind: { kind: 'requestId', value: new Uint8Array(64).fill(7) } } as const;
  const write = { space, items: [{ tuple: tuple('job', 1) }], operation };
  const first = await alice.call(methods.write, write);
  t.deepEqual(await alice.call(methods.write, write), first);
  const other = await bob.call(methods.write, write);
  t.not(other.tupleIds[0], first.tupleIds[0]);
  t.is((await alice.call(methods.count, { space })).count, 2);
});

test('in a cluster, each node finds out whom a session belongs to', async (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'tuplet-owned-'));
  const adminTokenFile = join(folder, 'admin-token');
  writeFileSync(adminTokenFile, adminToken);
  const ports = await freePorts(2);
  const initialMembers = new Map(
    ports.map((port, at) => [(at + 1) as NodeId, `127.0.0.1:${port}`]),
  );
  const nodes = await Promise.all(
    [...initialMembers].map(([node, listen]) =>
      startNode({
        ...{ disk: new MemoryDisk(), partitions: 4, segmentBytes: 8_388_608 },
        ...{ listen: '127.0.0.1:0', access: { adminTokenFile } },
        cluster: {
          ...{ listen, advertise: listen, credentials: { kind: 'insecure' } },
          way: { kind: 'initialMembers', node, initialMembers, replicaCount: 1 },
        },
      }),
    ),
  );
  t.teardown(async () => {
    await Promise.all(nodes.map((node) => node.close()));
    rmSync(folder, { recursive: true });
  });
  await using admin = await connect(`tuplet://${nodes[0]?.address}`, { token: adminToken });
  const [alice, bob] = [createToken(), createToken()];
  await admin.admin.changeAccess(() => ({
    roles: [{ name: 'writer', admin: false, grants: [{ spaces: '*', rights: ['write'] }] }],
    users: [
      { name: 'alice', roles: ['writer'], tokens: [{ hash: alice.hash }] },
      { name: 'bob', roles: ['writer'], tokens: [{ hash: bob.hash }] },
    ],
  }));
  const clientOf = (token: string, at: number): BareClient => {
    const client = new BareClient(nodes[at]?.address ?? '', token);
    t.teardown(() => client.close());
    return client;
  };
  const { sessionId } = await clientOf(alice.token, 0).call(sessions.openSession, {});
  for (const at of nodes.keys()) {
    const write = {
      space,
      items: [{ tuple: tuple('job', at) }],
      operation: inSession(sessionId, at + 1),
    };
    t.truthy((await clientOf(alice.token, at).call(methods.write, write)).revision);
    const stolen = { ...write, operation: inSession(sessionId, 9) };
    const { reasonText } = await clientOf(bob.token, at).failure(methods.write, stolen);
    t.is(reasonText, 'SESSION_EXPIRED');
  }
});
