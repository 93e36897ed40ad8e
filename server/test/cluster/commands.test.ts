/** `tuplet cluster` as an operator uses it: real commands and real nodes. */
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { t as formal } from '@tuplet/client';
import test, { type ExecutionContext } from 'ava';
import { present } from '../../src/base/assert.ts';
import { connect } from '../patient-client.ts';
import { type Ended, runCommand, startCommand } from '../process/command.ts';
import { freeClusterPort } from './free-ports.ts';
import { Heard } from './heard.ts';
import { ServerCluster } from './server-cluster.ts';

/** Runs `tuplet cluster …` with the addresses of these nodes. */
function cluster(servers: ServerCluster, ...args: readonly string[]): Promise<Ended> {
  const env = { ...process.env, TUPLET_SERVER: servers.url() };
  return runCommand(['cluster', ...args], { env });
}

function failed(t: ExecutionContext, ended: Ended, line: RegExp): void {
  t.is(ended.code, 1, ended.out);
  t.regex(ended.said[0] ?? '', line);
}

/** Leadership can only be transferred to a node with a replica. */
async function transfers(t: ExecutionContext, servers: ServerCluster): Promise<void> {
  const moved = await cluster(servers, 'transfer', '3', 'fourth');
  t.is(moved.out, 'fourth leads partition 3\n', moved.said.join());
  failed(
    t,
    await cluster(servers, 'transfer', '3', 'node-2'),
    /node 2 has no voting replica of partition 3/,
  );
  failed(
    t,
    await cluster(servers, 'transfer', '4', 'fourth'),
    /no partition 4: choose from partitions 1-3/,
  );
}

test.serial(
  'a node can be drained and removed, learns of it, and returns only as a new node',
  async (t) => {
    const said = new Map<number, string>();
    const servers = await ServerCluster.start(3, {
      log: (node, text) => said.set(node, (said.get(node) ?? '') + text),
    });
    try {
      const client = await connect(servers.url());
      const space = client.space('default');
      for (let each = 0; each < 40; each += 1) await space.write([`tag-${each}`, each]);
      const draining = await cluster(servers, 'drain', 'node-2', '--no-wait', '-o', 'json');
      t.like(JSON.parse(draining.out), { name: 'node-2', state: 'draining', reachable: true });
      const full = await cluster(servers, 'status');
      t.is(full.code, 1);
      t.regex(
        full.out,
        /node-2 cannot be emptied: 3 replicas of each partition need 3 other nodes, and there are 2/,
      );
      const env = { ...process.env, TUPLET_SERVER: servers.url() };
      const waiting = startCommand(['cluster', 'drain', 'node-2'], { env });
      const [progress = ''] = await waiting.lines(1);
      t.regex(progress, /node-2 still has replicas of 3 partitions, 0 moving; /);
      waiting.child.kill('SIGINT');
      failed(
        t,
        await waiting.ended,
        /interrupted; the cluster continues to move replicas; .* tuplet cluster undrain node-2/,
      );
      t.is((await cluster(servers, 'undrain', 'node-2')).code, 0);
      await servers.join(['--name', 'fourth', '--zone', 'b']);
      const status = await cluster(servers, 'status', '--wait');
      t.is(status.code, 0, status.out);
      // On a busy machine, there are alarms about the disk.
      t.regex(status.out, /^healthy/);
      t.regex(status.out, /cluster [0-9a-f]{32}: 3 partitions, 3 replicas of each/);
      t.regex(status.out, /\n4 +fourth +b +member/);
      failed(t, await cluster(servers, 'remove', 'node-2'), /NODE_NOT_EMPTY.*drain it/);
      // This fails at once: the SDK does not retry it until the timeout.
      const rejected = await t.throwsAsync(client.admin.setNodeState(2, 'removed'));
      t.like(rejected, { reason: 'NODE_NOT_EMPTY', retryable: false });
      failed(t, await cluster(servers, 'replace', 'node-2'), /NODE_REACHABLE.*drain it instead/);
      failed(
        t,
        await cluster(servers, 'drain', 'nobody'),
        /no node with the name or number nobody: choose one of node-1/,
      );
      const drained = await cluster(servers, 'drain', 'node-2');
      t.is(drained.code, 0, drained.said.join());
      t.regex(drained.out, /node-2 \(2\) is empty and can be removed\n$/);
      t.is((await cluster(servers, 'remove', 'node-2')).code, 0);
      const removed = present(servers.nodes.splice(1, 1)[0], 'there are four');
      t.is(await removed.ended(), 78);
      const forEver = {
        message: /data folder .*: node 2 was removed from the cluster; start with an empty folder/,
      };
      await t.throwsAsync(removed.restart(), forEver);
      // With an older copy of its folder it does not know that, but the others tell it.
      const file = join(removed.folder, 'node.json');
      writeFileSync(file, readFileSync(file, 'utf8').replace('"expelled"', '"forgotten"'));
      // They may do so before it serves.
      await removed.restart().catch(() => undefined);
      t.is(await removed.ended(), 78);
      await removed.dispose();
      t.regex(said.get(2) ?? '', /node 2 was removed from the cluster/);
      t.is(await space.count([formal.string, formal.int]), 40);
      const json = await cluster(servers, 'status', '--wait', '-o', 'json');
      const { healthy, problems, nodes } = JSON.parse(json.out);
      t.deepEqual([healthy, problems], [true, []]);
      t.deepEqual(
        nodes.map(({ state }: { state: string }) => state),
        ['member', 'removed', 'member', 'member'],
      );
      await transfers(t, servers);
      await client.close();
    } finally {
      await servers.dispose();
    }
  },
);

test.serial(
  'status exits with 1 while a node is down, and lists the nodes that must keep running',
  async (t) => {
    const servers = await ServerCluster.start(3);
    try {
      t.is((await cluster(servers, 'status', '--can-stop', 'node-1', '--wait')).code, 0);
      await servers.nodes[2]?.kill();
      const env = { ...process.env, TUPLET_SERVER: servers.url(servers.nodes.slice(0, 2)) };
      const ask = (...args: string[]): Promise<Ended> =>
        runCommand(['cluster', 'status', ...args], { env });
      const waiting = await ask('--can-stop', '3', '--wait');
      t.is(waiting.code, 0, 'the node is already down');
      const stop = await ask('--can-stop', 'node-1');
      t.is(stop.code, 1);
      t.regex(stop.out, /^no: .*partitions 1-3 would lose their majority\n/);
      let status = await ask('--wait', '1s');
      // Elections of new leaders can take longer.
      while (!/^1 problem:/.test(status.out) || !/^waiting: node-3/.test(status.said[0] ?? ''))
        status = await ask('--wait', '1s');
      t.is(status.code, 1);
      t.regex(
        status.out,
        /^1 problem:\n- node-3 is not reachable at \S+\n {2}-> start or restart it/,
      );
      t.regex(status.said[0] ?? '', /^waiting: node-3 is not reachable/);
      const back = ask('--wait');
      await servers.nodes[2]?.restart();
      t.is((await back).code, 0);
    } finally {
      await servers.dispose();
    }
  },
);

test.serial(
  'one command starts a cluster on one machine, and restarts it with its data',
  async (t) => {
    const folder = mkdtempSync(join(tmpdir(), 'tuplet-up-'));
    t.teardown(() => rmSync(folder, { recursive: true, force: true }));
    const port = String(await freeClusterPort());
    for (const isAgain of [false, true]) {
      const up = ['cluster', 'up', '--data', folder, '--port', port];
      const running = startCommand(isAgain ? up : [...up, '--nodes', '2']);
      const lines = await running.lines(3);
      const url = /tuplet:\/\/\S+/.exec(lines[2] ?? '')?.[0] ?? lines.join();
      t.is(url.split(',').length, 2, url);
      const client = await connect(url);
      if (isAgain) t.is(await client.space('default').count(['kept', formal.int]), 1);
      else await client.space('default').write(['kept', 1]);
      await client.close();
      const add = await runCommand(['cluster', 'add', '-s', url]);
      t.regex(
        add.out,
        /tuplet serve --join 127.0.0.1:\d+,127.0.0.1:\d+ --listen-peer HOST:7448 --listen HOST:7447/,
      );
      // Ctrl-C, and a closed terminal.
      running.child.kill(isAgain ? 'SIGHUP' : 'SIGINT');
      const { code, said } = await running.ended;
      t.is(code, 0, said.join('\n'));
    }
    const other = await runCommand(['cluster', 'up', '--data', folder, '--nodes', '5']);
    t.is(other.code, 2);
    t.regex(other.said.join(), /a cluster of 2 nodes: leave --nodes out/);
    t.deepEqual(readdirSync(folder), ['node-1', 'node-2']);
  },
);

test.serial('a cluster on one machine continues without a removed node', async (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'tuplet-up-'));
  t.teardown(() => rmSync(folder, { recursive: true, force: true }));
  const port = String(await freeClusterPort());
  const up = ['cluster', 'up', '--data', folder, '--port', port];
  const first = startCommand([...up, '--nodes', '4', '--replicas', '2', '--partitions', '2']);
  const heard = new Heard();
  first.child.stderr?.on('data', (chunk: Buffer) => heard.add(chunk.toString()));
  const url = /tuplet:\/\/\S+/.exec((await first.lines(5))[4] ?? '')?.[0] ?? '';
  for (const command of ['drain', 'remove']) {
    const done = await runCommand(['cluster', command, 'node-2', '-s', url]);
    t.is(done.code, 0, done.said.join());
  }
  await heard.until(/node-2 stopped unexpectedly \(exit code or signal: 78\); the others continue/);
  first.child.kill('SIGINT');
  await first.ended;
  const again = startCommand(up);
  const lines = await again.lines(4);
  again.child.kill('SIGINT');
  t.is((await again.ended).code, 0);
  t.deepEqual(
    lines
      .slice(0, 3)
      .map((line) => line.slice(0, 6))
      .sort(),
    ['node-1', 'node-3', 'node-4'],
  );
  t.is(
    /tuplet:\/\/\S+/.exec(lines[3] ?? '')?.[0],
    url.replace(`127.0.0.1:${Number(port) + 1},`, ''),
  );
});

test('invalid combinations of options are rejected before a node starts', async (t) => {
  const wrong: readonly (readonly [readonly string[], RegExp])[] = [
    [['--join', 'a:1', '--insecure'], /--join needs --listen-peer/],
    [['--join', 'a:1', '--node', '2', '--insecure'], /--join cannot be combined with --node/],
    [
      ['--join', 'a:1', '--replicas', '2', '--insecure'],
      /--replicas only applies to a new cluster/,
    ],
    [
      ['--join', 'a:1', '--listen-peer', 'b:1'],
      /--tls-ca, --tls-cert and --tls-key, or --insecure/,
    ],
    [['--join', 'a:1', '--listen-peer', 'b:1', '--tls-ca', 'ca'], /needs --tls-cert and --tls-key/],
    [
      ['--join', 'a:1', '--listen-peer', 'b:1', '--tls-ca', 'ca', '--insecure'],
      /--tls-cert and --tls-key, too/,
    ],
    [['--join', 'a:1', '--listen-peer', '0.0.0.0:1', '--insecure'], /--advertise-peer/],
    [['--join', 'a:1', '--listen-peer', '127.0.0.1:0', '--insecure'], /choose a port from 1/],
    [['--join', 'nowhere'], /Expected host:port/],
    [['--name', 'one'], /--name only applies to a cluster/],
    [['--replicas', '9'], /from 1 to 7/],
    [['--log-level', 'loud'], /Allowed choices are trace, debug/],
  ];
  for (const [args, line] of wrong) {
    const ended = await runCommand(['serve', ...args], { env: process.env });
    t.is(ended.code, 2, args.join(' '));
    t.regex(ended.said.join('\n'), line, args.join(' '));
  }
});
