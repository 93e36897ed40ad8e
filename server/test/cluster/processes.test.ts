/** Servers with several processes: `tuplet serve --processes`. */
import {
  cpSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  renameSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { type Client, t as m } from '@tuplet/client';
import parallel, { type ExecutionContext } from 'ava';
import { nodeTextBytesMax } from '../../src/base/limits.ts';
import { connect } from '../patient-client.ts';
import { runCommand } from '../process/command.ts';
import { ServerProcess } from '../process/server-process.ts';
import { Authority } from '../transport/authority.ts';
import { freeClusterPort, freePorts } from './free-ports.ts';
import { Heard } from './heard.ts';

/** One after the other. A busy machine cannot start the servers of all tests at the same time. */
const test = parallel.serial;

const tuples = 64;
/** Together more than one message between two nodes carries of a partition. */
const content = 'x'.repeat(900);

function folderFor(t: ExecutionContext): string {
  const folder = mkdtempSync(join(tmpdir(), 'tuplet-processes-'));
  t.teardown(() => rmSync(folder, { recursive: true, force: true }));
  return folder;
}

async function serve(
  t: ExecutionContext,
  folder: string,
  flags: readonly string[],
  heard = new Heard(),
): Promise<ServerProcess> {
  const server = await ServerProcess.start({
    folder,
    arguments: ['--process-ports', String(await freeClusterPort()), ...flags],
    log: (text) => heard.add(text),
  });
  t.teardown(() => server.dispose());
  return server;
}

async function until(isTrue: () => boolean | Promise<boolean>): Promise<void> {
  while (!(await isTrue())) await pause(50);
}

async function fill(client: Client): Promise<void> {
  const all = Array.from({ length: tuples }, (_, at) => [`tag-${at}`, at] as const);
  await client.space('default').writeMany(all);
}

function count(client: Client): Promise<number> {
  return client.space('default').count([m.string, m.int]);
}

/** Resolves when each partition has this many voters, and all these nodes have some. */
function untilSpread(client: Client, nodes: number, voters: number): Promise<void> {
  return until(async () => {
    const places = (await client.admin.describeCluster()).groups
      .slice(1)
      .map((its) => its.replicas);
    const all = places.flat();
    const isStill = all.every(({ role }) => role === 'voter');
    const isFull = places.every(({ length }) => length === voters);
    return isStill && isFull && new Set(all.map(({ node }) => node)).size === nodes;
  });
}

/** The id of the process that has locked a folder. */
function pidIn(...folder: readonly string[]): number {
  return Number(readFileSync(join(...folder, 'lock'), 'utf8'));
}

/** A process without a parent can stay a zombie, for example in a container. */
function runs(pid: number): boolean {
  try {
    return !/\) Z /.test(readFileSync(`/proc/${pid}/stat`, 'utf8'));
  } catch {
    return false;
  }
}

test('a server gets more processes and fewer again, and keeps every tuple [6.16]', async (t) => {
  const data = join(folderFor(t), 'data');
  const one = await serve(t, data, ['--partitions', '6']);
  {
    await using client = await connect(`tuplet://${one.address}`);
    await fill(client);
  }
  await one.stop();

  const [http] = await freePorts(1);
  const heard = new Heard();
  const flags = ['--processes', '3', '--listen-http', `127.0.0.1:${http}`];
  const three = await serve(t, data, flags, heard);
  {
    await using client = await connect(`tuplet://${three.address}`);
    await untilSpread(client, 3, 1);
    process.kill(pidIn(data, 'process-2'), 'SIGKILL');
    await heard.until(/restarting process 2: it was ended by SIGKILL/);
    t.is(await count(client), tuples);
    await until(async () => (await fetch(`http://127.0.0.1:${http}/readyz`)).ok);
    const metrics = await (await fetch(`http://127.0.0.1:${http}/metrics`)).text();
    t.regex(metrics, /^tuplet_process_restarts_total\{process="2"\} 1$/m);
    t.regex(metrics, /^tuplet_node_info\{process="3",.*name="node-1\.3",.*machine="node-1"\} 1$/m);
  }
  const pids = ['.', 'process-2', 'process-3'].map((name) => pidIn(data, name));
  await three.kill();
  await until(() => !pids.some(runs));

  renameSync(join(data, 'process-3'), `${data}-3`);
  const ports = ['--listen', '127.0.0.1:0', '--log-level', 'silent'];
  const rejected = await runCommand(['serve', '--data', data, ...ports]);
  t.is(rejected.code, 78);
  t.regex(rejected.said.join(), /the folder process-3 with the data of node-1\.3 is missing/);
  renameSync(`${data}-3`, join(data, 'process-3'));

  const shrinking = await serve(t, data, ['--processes', '1']);
  await until(() => !['process-2', 'process-3'].some((name) => existsSync(join(data, name))));
  t.is(await shrinking.stop(), 0);
  const again = await serve(t, data, []);
  t.is(pidIn(data), again.pid);
  await using client = await connect(`tuplet://${again.address}`);
  t.is(await count(client), tuples);
});

test('calls and backups need only the one address, and a backup of the folder has all processes', async (t) => {
  const folder = folderFor(t);
  const [data, online, offline] = [join(folder, 'data'), join(folder, 'a'), join(folder, 'b')];
  const [nowhere] = await freePorts(1);
  const flags = ['--processes', '2', '--partitions', '2', '--advertise', `127.0.0.2:${nowhere}`];
  const server = await serve(t, data, flags);
  const url = `tuplet://${server.address}`;
  {
    await using client = await connect(url);
    await untilSpread(client, 2, 1);
    await fill(client);
    const large = Array.from({ length: 1_000 }, (_, at) => [`large-${at}`, content] as const);
    await client.space('default').writeMany(large);
  }
  const tuplesIn = async (...args: readonly string[]): Promise<unknown> => {
    const { code, out, said } = await runCommand(['backup', ...args, '-o', 'json']);
    return code === 0 ? JSON.parse(out).tuples : said;
  };
  t.is(await tuplesIn(online, '-s', url), tuples + 1_000);
  t.is(await server.stop(), 0);
  t.is(await tuplesIn(offline, '--from-folder', data), tuples + 1_000);
  const restored = await serve(t, join(folder, 'new'), ['--processes', '2', '--restore', online]);
  await using client = await connect(`tuplet://${restored.address}`);
  await untilSpread(client, 2, 1);
  rmSync(online, { recursive: true });
  process.kill(pidIn(folder, 'new'), 'SIGKILL');
  t.is(await count(client), tuples);
});

test('a server stops if a folder is missing or an older copy, and keeps one that its map needs [6.16]', async (t) => {
  const folder = folderFor(t);
  const [data, older, newer] = [join(folder, 'data'), join(folder, 'a'), join(folder, 'b')];
  const second = join(data, 'process-2');
  const server = await serve(t, data, ['--processes', '2', '--partitions', '2']);
  {
    await using client = await connect(`tuplet://${server.address}`);
    await untilSpread(client, 2, 1);
  }
  await server.stop();
  cpSync(second, older, { recursive: true });
  await server.restart();
  {
    await using client = await connect(`tuplet://${server.address}`);
    await fill(client);
  }
  await server.stop();
  const rejection = async (): Promise<string> => {
    const { code, said } = await runCommand(['serve', '--data', data, '--listen', '127.0.0.1:0']);
    t.is(code, 78);
    return said.join();
  };
  renameSync(second, newer);
  t.regex(
    await rejection(),
    /only one of the processes 1, 2 of a server; put the missing data back/,
  );
  renameSync(older, second);
  t.regex(await rejection(), /process 2: the data of node 2 is an older copy.*as a whole/);

  rmSync(second, { recursive: true });
  renameSync(newer, second);
  const identity = JSON.parse(readFileSync(join(second, 'node.json'), 'utf8'));
  const expelled = 'node 2 was removed from the cluster';
  writeFileSync(join(second, 'node.json'), JSON.stringify({ ...identity, expelled }));
  const heard = new Heard();
  await serve(t, data, ['--processes', '1'], heard);
  await heard.until(/process 2 has left the cluster/);
  // Longer than the supervisor waits before it deletes a folder.
  await pause(3_500);
  t.true(existsSync(second));
});

test('a server runs without a new process that the cluster rejects, and leaves no unused folders', async (t) => {
  const data = join(folderFor(t), 'data');
  const trash = join(data, '.process-3');
  mkdirSync(join(trash, 'log'), { recursive: true });
  const [peer] = await freePorts(1);
  const initialMember = ['--node', '1', '--initial-members', `1=127.0.0.1:${peer}`, '--insecure'];
  // The name of process 2 is two characters longer.
  const name = ['--name', 'n'.repeat(nodeTextBytesMax)];
  const heard = new Heard();
  await serve(t, data, [...initialMember, ...name, '--processes', '2', '--partitions', '1'], heard);
  await heard.until(/continuing without process 2: .* rejected this node/);
  t.false(existsSync(join(data, 'process-2')));
  await until(() => !existsSync(trash));
});

test('a server with two processes grows to three such machines with TLS and a token, and can lose one', async (t) => {
  const by = Authority.for(t);
  const folder = folderFor(t);
  const token = join(folder, 'token');
  writeFileSync(token, 'a'.repeat(64), { mode: 0o600 });
  const { certificate, key } = by.sign('node');
  const common = [
    ...['--processes', '2', '--admin-token-file', token],
    ...['--client-tls-cert', certificate, '--client-tls-key', key],
  ];
  const options = { tls: { ca: { file: by.file } }, token: { file: token } };
  const alone = await serve(t, join(folder, 'a'), [...common, '--partitions', '4']);
  {
    await using client = await connect(`tuplets://${alone.address}`, options);
    await untilSpread(client, 2, 1);
    await fill(client);
  }
  await alone.stop();
  const [a, b, c] = (await freePorts(3)).map((port) => `127.0.0.1:${port}`);
  const tls = ['--tls-ca', by.file, '--tls-cert', certificate, '--tls-key', key];
  const start = (name: string, ...way: readonly string[]): Promise<ServerProcess> =>
    serve(t, join(folder, name), [...common, ...tls, '--heartbeat', '300ms', ...way]);
  const [first, second] = await Promise.all([
    start('a', '--node', '1', '--initial-members', `1=${a}`),
    start('b', '--join', `${a}`, '--listen-peer', `${b}`),
    start('c', '--join', `${a}`, '--listen-peer', `${c}`),
  ]);
  await using client = await connect(`tuplets://${second.address}`, options);
  await untilSpread(client, 6, 3);
  await first.kill();
  t.is(await count(client), tuples);
  await client.space('default').write(['after the loss']);
});
