/** Servers that cannot start print one line that says what is wrong, where, and what to do. */
import type { SpawnOptions } from 'node:child_process';
import {
  chmodSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { open } from 'node:fs/promises';
import { type AddressInfo, createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import test, { type ExecutionContext } from 'ava';
import { freePorts } from '../cluster/free-ports.ts';
import { connect } from '../patient-client.ts';
import { Authority } from '../transport/authority.ts';
import { type Ended, runCommand, startCommand } from './command.ts';
import { ServerProcess } from './server-process.ts';

/** Runs `tuplet serve` until it ends by itself. */
function serve(args: readonly string[], options: SpawnOptions = {}): Promise<Ended> {
  return runCommand(['serve', ...args], options);
}

function temporary(t: ExecutionContext): string {
  const folder = mkdtempSync(join(tmpdir(), 'tuplet-'));
  t.teardown(() => rmSync(folder, { recursive: true, force: true }));
  return folder;
}

async function server(t: ExecutionContext, args: readonly string[] = []): Promise<ServerProcess> {
  const started = await ServerProcess.start({ folder: temporary(t), arguments: args });
  t.teardown(() => started.dispose());
  return started;
}

/** Exit codes: a later start may succeed, or cannot. */
const [temporarily, permanently] = [1, 78];

/** Checks for this exit code and a single line on standard error. */
function rejected(t: ExecutionContext, ended: Ended, line: RegExp, code = permanently): void {
  t.is(ended.code, code);
  t.is(ended.out, '');
  t.is(ended.said.length, 1, ended.said.join('\n'));
  t.regex(ended.said[0] ?? '', line);
}

const free = ['--listen', '127.0.0.1:0'];

/** Flips the bits of one byte in a file. */
async function flip(path: string, offset: number): Promise<void> {
  const file = await open(path, 'r+');
  const { buffer } = await file.read(Buffer.alloc(1), 0, 1, offset);
  buffer[0] = (buffer[0] ?? 0) ^ 0xff;
  await file.write(buffer, 0, 1, offset);
  await file.close();
}

test('a folder or a port in use by another server is rejected', async (t) => {
  const running = await server(t, ['--partitions', '4']);
  const { folder, address, pid } = running;
  rejected(
    t,
    await serve(['--data', folder, ...free]),
    new RegExp(
      `^tuplet: cannot serve: another process \\(pid ${pid}\\) uses the data folder ${folder}; stop it, or choose another folder with --data$`,
    ),
    temporarily,
  );
  rejected(
    t,
    await serve(['--data', temporary(t), '--listen', address, '--log-level', 'silent']),
    new RegExp(
      `^tuplet: cannot serve: ${address} is in use by another process; stop it, or choose another address with --listen$`,
    ),
    temporarily,
  );
  const bootstrap = ['--node', '1', '--initial-members', `1=${address}`, '--insecure'];
  rejected(
    t,
    await serve(['--data', temporary(t), ...free, ...bootstrap]),
    new RegExp(
      `^tuplet: cannot serve: ${address} is in use by another process; stop it, or choose another address with --listen-peer$`,
    ),
    temporarily,
  );
  const [port] = await freePorts(1);
  rejected(
    t,
    await serve([
      ...['--data', temporary(t), '--listen', `127.0.0.1:${port}`, '--listen-http', address],
    ]),
    new RegExp(`: ${address} is in use by .* choose another address with --listen-http$`),
    temporarily,
  );
  await running.stop();
  rejected(
    t,
    await serve(['--data', folder, ...free, '--partitions', '5']),
    new RegExp(
      `^tuplet: cannot serve: data folder ${folder}: the cluster began with 4 partitions, not 5; leave --partitions out, or choose another folder with --data$`,
    ),
  );
  await running.restart();
  t.pass('none of them has done harm');
});

test('a start that fails because a port is in use creates no data folder', async (t) => {
  const busy = createServer();
  await new Promise<void>((resolve) => busy.listen(0, '127.0.0.1', resolve));
  t.teardown(() => busy.close());
  const taken = `127.0.0.1:${(busy.address() as AddressInfo).port}`;
  const [port] = await freePorts(1);
  const data = join(temporary(t), 'data');
  const bootstrap = ['--node', '1', '--initial-members', `1=127.0.0.1:${port}`, '--insecure'];
  for (const args of [
    ['--listen', taken],
    ['--listen', taken, ...bootstrap],
    [...free, ...bootstrap, '--listen-peer', taken],
  ]) {
    rejected(t, await serve(['--data', data, ...args]), /is in use/, temporarily);
    t.false(existsSync(data), args.join(' '));
  }
});

test('invalid arguments are rejected in one line before anything is created', async (t) => {
  const cwd = temporary(t);
  const cluster = ['--initial-members', '1=127.0.0.1:1', '--node', '1', '--insecure'];
  for (const [args, line] of [
    [
      ['serve', '--data', ''],
      /^tuplet: the value of --data is empty; is a shell variable unset\?$/,
    ],
    [['space', 'create', 'x', '--like', ''], /^tuplet: the value of --like is empty/],
    [['backup', ''], /^tuplet: argument 2 is empty/],
    [['serve', ...cluster, '--listen', '127.0.0.1:1'], /--listen and --listen-peer are both 127/],
    [['serve', ...cluster, '--name', 'a b'], /'a b' is invalid\. Use at most 261 characters/],
    [['serve', ...cluster, '--zone', 'ü'], /Use at most 261 characters/],
    [['serve', '--memory-bytes', '8'], /'8' is invalid\. Expected at least 100MB/],
    [['serve', '--event-bytes', '1e99'], /'1e99' is invalid\. A size looks like 512MB/],
    [
      ['read', 'a', '--limit', '1001'],
      /'1001' is invalid\. Expected a whole number from 1 to 1000\.$/,
    ],
    [['write', 'a', '--lease', '0'], /'0' is invalid\. Expected more than 0/],
    [['write', 'a', '--lease', '-5s'], /'-5s' is invalid\. A duration looks like/],
  ] as const) {
    const { code, out, said } = await runCommand(args, { cwd });
    t.is(code, 2, said.join('\n'));
    t.is(out, '');
    t.is(said.length, 1, said.join('\n'));
    t.regex(said[0] ?? '', line);
  }
  t.deepEqual(readdirSync(cwd), []);
});

test('`cluster up` ends if a port is in use, and names its own option', async (t) => {
  const running = await server(t);
  const port = running.address.split(':')[1] ?? '';
  const up = await runCommand(['cluster', 'up', '--data', temporary(t), '--port', port]);
  t.is(up.code, temporarily);
  t.regex(up.said.join('\n'), new RegExp(`^tuplet: port ${port} is in use .* with --port$`));
});

test('`cluster up` names a folder that it cannot use', async (t) => {
  const file = join(temporary(t), 'file');
  writeFileSync(file, '');
  const up = await runCommand(['cluster', 'up', '--data', file]);
  t.is(up.said.length, 1, up.said.join('\n'));
  t.regex(
    up.said[0] ?? '',
    /^tuplet: cannot use the folder .*file: .*; choose another with --data$/,
  );
});

test('an address of another machine is rejected', async (t) => {
  rejected(
    t,
    await serve([
      '--data',
      temporary(t),
      '--listen',
      '192.0.2.1:7447',
      '--insecure',
      '--log-level',
      'silent',
    ]),
    /^tuplet: cannot serve: 192\.0\.2\.1:7447 is not an address of this machine; choose another address with --listen$/,
    temporarily,
  );
});

test('an invalid data folder, or one with another owner, is rejected', async (t) => {
  const folder = temporary(t);
  writeFileSync(join(folder, 'file'), '');
  for (const data of [join(folder, 'file'), join(folder, 'file', 'below')]) {
    rejected(
      t,
      await serve(['--data', data, ...free]),
      new RegExp(
        `^tuplet: cannot serve: data folder ${data}: .*; there is a file at this path, choose a folder with --data$`,
      ),
    );
  }
  rejected(
    t,
    await serve(['--data', '/proc/none', ...free]),
    /data folder \/proc\/none: ENOENT.*; the folder cannot be created, choose another with --data$/,
  );
  const closed = join(folder, 'closed');
  mkdirSync(closed);
  chmodSync(closed, 0);
  chmodSync(folder, 0o755);
  // Root can read everything, so run the server as `nobody`.
  const nobody = process.getuid?.() === 0 ? { uid: 65_534, gid: 65_534 } : {};
  rejected(
    t,
    await serve(['--data', closed, ...free], nobody),
    new RegExp(
      `^tuplet: cannot serve: data folder ${closed}: EACCES.*; give the folder to the user that runs the server, or choose another with --data$`,
    ),
  );
});

test('an expired certificate or an unknown format ends the server for good', async (t) => {
  const by = Authority.for(t);
  const data = temporary(t);
  const { certificate, key } = by.sign('old', { valid: ['20200101000000Z', '20200201000000Z'] });
  const clientTls = ['--client-tls-cert', certificate, '--client-tls-key', key];
  rejected(
    t,
    await serve(['--data', data, ...free, ...clientTls]),
    /^tuplet: cannot serve: the certificate in .* has expired: Feb/,
  );
  const [port] = await freePorts(1);
  const cluster = ['--node', '1', '--initial-members', `1=127.0.0.1:${port}`, '--insecure'];
  for (const [text, line] of [
    ['{"format":9}', /the node's identity has format 9, .*, start the version of tuplet that/],
    ['{', /node\.json is damaged; run `tuplet cluster replace` for this node, and start with an/],
  ] as const) {
    writeFileSync(join(data, 'node.json'), text);
    rejected(t, await serve(['--data', data, ...free, ...cluster]), line);
  }
});

test('--check fails like the start, and creates nothing', async (t) => {
  const by = Authority.for(t);
  const { folder } = by;
  const data = join(folder, 'data');
  const short = join(folder, 'short');
  writeFileSync(short, 'short');
  const token = join(folder, 'token');
  writeFileSync(token, 'a'.repeat(20));
  const [one, other] = [by.sign('one'), by.sign('other')];
  const clientTls = ['--client-tls-cert', one.certificate, '--client-tls-key'];
  const nodeTls = ['--tls-ca', by.file, '--tls-cert', one.certificate, '--tls-key'];
  const [port] = await freePorts(1);
  const cluster = ['--node', '1', '--initial-members', `1=127.0.0.1:${port}`, ...nodeTls];
  for (const args of [
    [...clientTls, other.key],
    [...cluster, other.key],
    ['--admin-token-file', short],
    ['--admin-token-file', token, '--jwt-keys', join(folder, 'missing')],
    ['--admin-token-file', token, '--jwt-keys', 'https://'],
    ['--restore', folder],
    ['--data', short],
    ['--data', join(short, 'below')],
  ]) {
    const all = ['--data', data, ...free, ...args];
    const [start, check] = await Promise.all([serve(all), serve([...all, '--check'])]);
    t.not(check.code, 0, args.join(' '));
    // The check only reads the folder that the start creates.
    const said = (ended: Ended) => ended.said.join('\n').replace(/(scandir|mkdir|open) '/, "'");
    t.deepEqual([check.code, check.out, said(check)], [start.code, '', said(start)]);
  }
  const valid = [...clientTls, one.key, '--admin-token-file', token];
  const missing = join(folder, 'missing');
  const { code, said } = await serve(['--data', missing, ...free, ...valid, '--check']);
  t.deepEqual([code, said], [0, []]);
  t.false(existsSync(missing));
});

test('a folder with files of another program is rejected and stays unchanged', async (t) => {
  const data = temporary(t);
  mkdirSync(join(data, 'log'));
  writeFileSync(join(data, 'report.txt'), '');
  rejected(
    t,
    await serve(['--data', data, ...free]),
    new RegExp(
      `^tuplet: cannot serve: data folder ${data}: it contains files that are not Tuplet data \\(report.txt\\); choose an empty folder with --data$`,
    ),
  );
  t.deepEqual(readdirSync(data, { recursive: true }).sort(), ['log', 'report.txt']);
});

test('a new disk that contains only lost+found counts as an empty folder', async (t) => {
  const folder = temporary(t);
  mkdirSync(join(folder, 'lost+found'));
  const started = await ServerProcess.start({ folder });
  t.teardown(() => started.dispose());
  t.pass();
});

test('a server needs no other program', async (t) => {
  const started = await ServerProcess.start({ environment: { PATH: '/nowhere' } });
  t.teardown(() => started.dispose());
  t.is(await started.stop(), 0);
});

test('a node that waits for other initial members stops cleanly on request', async (t) => {
  const [port] = await freePorts(1);
  const initialMembers = `1=127.0.0.1:${port},2=127.0.0.1:1`;
  const cluster = ['--node', '1', '--initial-members', initialMembers, '--insecure'];
  const { child, ended } = startCommand(['serve', '--data', temporary(t), ...free, ...cluster]);
  await new Promise((resolve) => child.stderr?.once('data', resolve));
  child.kill('SIGTERM');
  const { code, said } = await ended;
  t.is(code, 0, said.join('\n'));
  t.regex(said.at(-1) ?? '', /"signal":"SIGTERM".*stopping/);
});

test('a log with a flipped byte is reported with its position, stays unchanged, and is rejected again', async (t) => {
  const running = await server(t, ['--partitions', '1']);
  const client = await connect(`tuplet://${running.address}`);
  for (let each = 0; each < 20; each += 1) await client.space('default').write(['job', each]);
  await client.close();
  await running.stop();
  const { folder } = running;
  await flip(join(folder, 'log/000000000001'), 300);
  const line = new RegExp(
    `^tuplet: cannot serve: data folder ${folder}: the log is damaged: .* \\(log/000000000001, offset \\d+.*\\); nothing was changed; start with an empty data folder: in a cluster the other nodes send the data, a single node needs a backup \\(--restore\\); \`tuplet backup --from-folder\` saves what is left$`,
  );
  rejected(t, await serve(['--data', folder, ...free]), line);
  rejected(t, await serve(['--data', folder, ...free]), line);
  await flip(join(folder, 'log/000000000001'), 300);
  await running.restart();
});

test('a damaged snapshot is reported, and is fatal only if the log does not replace it', async (t) => {
  let log = '';
  const folder = temporary(t);
  const started = await ServerProcess.start({
    folder,
    arguments: ['--partitions', '1'],
    log: (text) => {
      log += text;
    },
  });
  t.teardown(() => started.dispose());
  const snapshots = join(folder, 'snapshots');
  const client = await connect(`tuplet://${started.address}`);
  const space = client.space('default');
  const large = new Uint8Array(1_000_000);
  let written = 0;
  const found = (): readonly string[] =>
    readdirSync(snapshots).filter((name) => /^001-[\d-]+$/.test(name));
  while (found().length === 0) {
    // The server writes the snapshot in the background.
    if (written === 60) await pause(100);
    else {
      await space.write(['job', written, large]);
      written += 1;
    }
  }
  await client.close();
  await started.stop();
  const name = found().at(-1) ?? '';
  await flip(join(snapshots, name), 500_000);
  await started.restart();
  t.true(log.includes(`snapshots/${name}`), log);
  const again = await connect(`tuplet://${started.address}`);
  t.is(await again.space('default').count(), written);
  await again.close();
  await started.stop();
  // Without the log, which could replace the snapshot, the server does not start.
  rmSync(join(folder, 'log'), { recursive: true });
  rejected(
    t,
    await serve(['--data', folder, ...free]),
    new RegExp(
      `^tuplet: cannot serve: data folder ${folder}: the log is damaged: there are snapshots, but the log is missing .*; start with an empty data folder: in a cluster the other nodes send the data, a single node needs a backup \\(--restore\\); \`tuplet backup --from-folder\` saves what is left$`,
    ),
  );
});
