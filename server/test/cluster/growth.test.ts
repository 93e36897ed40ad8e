/** A running cluster gets more nodes and another number of replicas: real commands and real nodes. */
import { t as formal } from '@tuplet/client';
import test, { type ExecutionContext } from 'ava';
import { connect } from '../patient-client.ts';
import { type Ended, runCommand } from '../process/command.ts';
import { ServerProcess } from '../process/server-process.ts';
import { freeClusterPort, freePorts } from './free-ports.ts';
import { grown } from './grown.ts';
import { TupleWriter } from './writing.ts';

const some = [formal.string, formal.int] as const;

async function start(t: ExecutionContext, ...args: readonly string[]): Promise<ServerProcess> {
  const server = await ServerProcess.start({ arguments: args });
  t.teardown(() => server.dispose());
  return server;
}

/** Starts two nodes that join. */
async function joinTwo(t: ExecutionContext, seed: string): Promise<ServerProcess[]> {
  const joining = (await freePorts(2)).map((port) =>
    start(t, '--join', seed, '--listen-peer', `127.0.0.1:${port}`, '--insecure'),
  );
  return await Promise.all(joining);
}

function cluster({ address }: ServerProcess, ...args: readonly string[]): Promise<Ended> {
  return runCommand(['cluster', ...args, '-s', `tuplet://${address}`]);
}

async function countAt({ address }: ServerProcess): Promise<number> {
  const client = await connect(`tuplet://${address}`);
  try {
    return await client.space('default').count(some);
  } finally {
    await client.close();
  }
}

test.serial(
  'a single node grows to three under load, and keeps its command line [6.23]',
  async (t) => {
    const port = await freeClusterPort();
    const first = await start(t, '--listen', `127.0.0.1:${port}`, '--partitions', '3');
    const client = await connect(`tuplet://${first.address}`);
    t.teardown(() => client.close());
    const writers = Array.from({ length: 8 }, () => new TupleWriter(client.space('default')));
    await writers[0]?.written.more(20);

    const taken = await cluster(first, 'add', '--advertise-peer', first.address);
    t.regex(taken.said.join('\n'), /is in use: choose a port with --advertise-peer/);
    const remote = await cluster(first, 'add', '--advertise-peer', '192.0.2.1:7448');
    t.regex(remote.said.join('\n'), /listens only at 127.0.0.1/);
    const seed = `127.0.0.1:${port + 1}`;
    t.true((await cluster(first, 'add')).out.includes(`--join ${seed} `));
    t.is(await client.admin.openPeerPort(), seed);
    const others = await joinTwo(t, seed);
    await grown(client);
    await writers[0]?.written.more(20);
    await Promise.all(writers.map((writer) => writer.end()));
    const written = writers.reduce((sum, { written }) => sum + written.count, 0);

    await first.kill();
    for (const other of others) t.is(await countAt(other), written);
    await first.restart();
    // A majority now needs the first node.
    await others[0]?.kill();
    t.is(await countAt(first), written);
  },
);

test.serial('nodes with numbers above 255 get and give up replicas [6.22]', async (t) => {
  const seed = `127.0.0.1:${(await freePorts(1))[0]}`;
  const members = ['--node', '255', '--initial-members', `255=${seed}`, '--insecure'];
  const first = await start(t, ...members, '--partitions', '3');
  const client = await connect(`tuplet://${first.address}`);
  t.teardown(() => client.close());
  const writer = new TupleWriter(client.space('default'));
  const replicas = async (): Promise<number[]> =>
    (await client.admin.describeCluster()).groups.slice(1).map((each) => each.replicas.length);

  t.is((await cluster(first, 'replicas', '1')).code, 0);
  const early = await cluster(first, 'replicas', '5');
  t.is(early.code, 1);
  t.regex(early.said.join('\n'), /5 replicas need 5 machines, but the cluster has 1/);
  for (const count of [0, 8])
    await t.throwsAsync(client.admin.setReplicaCount(count), { message: /must be 1 to 7/ });

  const others = await joinTwo(t, seed);
  t.regex((await cluster(first, 'replicas', '3')).out, /each partition has 3 replicas/);
  t.deepEqual(await replicas(), [3, 3, 3]);
  const fewer = await cluster(first, 'replicas', '2');
  t.regex(fewer.said.join('\n'), /deletes replicas: each partition keeps 2 instead of 3/);
  t.deepEqual(await replicas(), [2, 2, 2]);

  await writer.end();
  for (const command of ['drain', 'remove']) t.is((await cluster(first, command, '255')).code, 0);
  await first.ended();
  for (const other of others) {
    await other.kill();
    await other.restart();
    t.is(await countAt(other), writer.written.count);
  }
});

test.serial('a server with several processes says how it can accept other nodes', async (t) => {
  const ports = ['--process-ports', String(await freeClusterPort())];
  const added = await cluster(await start(t, '--processes', '2', ...ports), 'add');
  t.is(added.code, 1);
  t.regex(added.said.join('\n'), /several processes: restart it with --node 1 --initial-members/);
});
