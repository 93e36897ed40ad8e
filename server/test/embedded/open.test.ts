/** `open` with a folder: who serves it, what a program notices of the node, and folders that cannot be used. */
import { execSync } from 'node:child_process';
import { once } from 'node:events';
import * as fs from 'node:fs';
import { createServer } from 'node:net';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { connect } from '@tuplet/client';
import { setProgram } from '@tuplet/client/internal';
import test, { type ExecutionContext } from 'ava';
import { t as m, type OpenOptions, type OpenSpace, open, TupletError } from '../../src/index.ts';
import { freeClusterPort } from '../cluster/free-ports.ts';
import { Heard } from '../cluster/heard.ts';
import { runCommand } from '../process/command.ts';
import { ServerProcess } from '../process/server-process.ts';
import { Program, patiently, temporaryFolder } from './program.ts';

/** Root can read everything, so some programs run as `nobody`. */
const isRoot = process.getuid?.() === 0;
const nobody = isRoot ? { uid: 65_534, gid: 65_534 } : {};

async function opened(t: ExecutionContext, at: string, more: OpenOptions = {}): Promise<OpenSpace> {
  const space = await open(at, { ...patiently, ...more });
  t.teardown(() => space.close());
  return space;
}

async function rejection(t: ExecutionContext, at: string, more?: OpenOptions): Promise<string> {
  const { reason, message } = await t.throwsAsync(open(at, more), { instanceOf: TupletError });
  return `${reason} ${message}`;
}

test.serial(
  'a script ends by itself, prints nothing, and finds its data at the next start',
  async (t) => {
    const folder = join(temporaryFolder(t), 'new', 'data');
    const code = `
    await space.write(['run']);
    const listeners = ['SIGINT', 'SIGTERM', 'beforeExit', 'uncaughtException'];
    console.log(await space.count(), listeners.flatMap((name) => process.listeners(name)).length);`;
    for (const runs of [1, 2])
      t.deepEqual(await new Program(t, folder, code).ended, {
        code: 0,
        lines: [`${runs} 0`],
        errors: '',
      });
    const files = fs.readdirSync(folder, { recursive: true, encoding: 'utf8' });
    t.true(files.reduce((sum, name) => sum + fs.statSync(join(folder, name)).size, 0) < 50e6);
  },
);

for (const place of ['folder', 'server'])
  test.serial(`a program with a ${place} runs while it has work, and then ends`, async (t) => {
    const server = place === 'server' ? await ServerProcess.start() : undefined;
    t.teardown(() => server?.dispose());
    const location = server ? `tuplet://${server.address}` : temporaryFolder(t);
    // Node.js ends with code 13 if nothing keeps it running during one of these waits.
    const code = `
      const later = { delayMs: 500 };
      await space.write(['take'], later);
      await space.take(['take']);
      await space.write(['job'], later);
      await new Promise((done) => {
        const worker = space.worker(['job'], () => void done(worker.close()));
      });
      await space.write(['first']);
      for await (const { kind } of space.notify([t.oneOf('first', 'expires')], { from: 'all' })) {
        if (kind === 'present') await space.write(['expires'], { leaseMs: 500 });
        if (kind === 'expired') break;
      }
      await space.write(['claim']);
      const { signal } = await space.claim(['claim'], { claimTimeoutMs: 500 });
      if (!signal.aborted) await new Promise((done) => signal.addEventListener('abort', done));
      await space.client.admin.listSpaces();
      await space.take(['claim']);
      console.log('done');`;
    t.deepEqual(await new Program(t, location, code).ended, {
      code: 0,
      lines: ['done'],
      errors: '',
    });
    t.is(await (await opened(t, location)).count(['claim']), 0, 'its last take counts');
  });

test.serial('other processes share a folder, and an idle one takes over', async (t) => {
  const folder = temporaryFolder(t);
  const forever = 'console.log("open"); setInterval(() => {}, 1_000);';
  const first = new Program(t, folder, `await space.write(['job', 1]); ${forever}`);
  await first.printed();
  const second = new Program(t, folder, forever);
  await second.printed();
  await first.kill();
  const taken = await runCommand(['take', 'job,?int', '-s', folder, '--timeout', '2m']);
  t.like(taken, { code: 0, out: 'job,1\n' });
  t.is(fs.readFileSync(join(folder, 'lock'), 'utf8'), `${second.pid}\n`);
});

test.serial(
  'a waiting take continues when the space that serves its folder is closed',
  async (t) => {
    const folder = temporaryFolder(t);
    const first = await opened(t, folder);
    const second = await opened(t, folder);
    const taking = second.take(['job', m.int]);
    await first.write(['job', 1], { delayMs: 1_000 });
    await first.close();
    t.deepEqual(await taking, ['job', 1]);
  },
);

test.serial(
  '`tuplet serve` continues with the folder, and programs can still name it',
  async (t) => {
    const folder = temporaryFolder(t);
    const space = await opened(t, folder);
    await space.write(['job', 1]);
    const refused = await runCommand(['serve', '--data', folder, '--listen', '127.0.0.1:0']);
    t.regex(
      refused.said.join(),
      new RegExp(`another process \\(pid ${process.pid}\\) uses the data`),
    );
    await space.close();
    const server = await ServerProcess.start({ folder });
    t.teardown(() => server.dispose());
    await (await opened(t, folder)).write(['job', 2]);
    t.is(await (await opened(t, `tuplet://${server.address}`)).count(), 2);
  },
);

(isRoot ? test.serial : test.serial.skip)(
  'another user cannot connect, even if the folder allows everything (needs root)',
  async (t) => {
    const folder = temporaryFolder(t);
    fs.mkdirSync(join(folder, 'socket'));
    for (const each of [folder, join(folder, 'socket')]) fs.chmodSync(each, 0o777);
    await opened(t, folder);
    fs.chmodSync(join(folder, 'socket', 'grpc'), 0o777);
    const { code, said } = await runCommand(['count', '-s', folder], nobody);
    t.not(code, 0);
    t.regex(said.join(), /only the owner of a folder can connect to it/);
    t.regex(
      (await new Program(t, folder, '', nobody).ended).errors,
      /open: data folder .* belongs to user 0/,
    );
  },
);

test.serial(
  'a location that cannot be used is rejected with the fix, and stays as it is',
  async (t) => {
    const folder = temporaryFolder(t);
    fs.writeFileSync(join(folder, 'notes.txt'), '');
    t.regex(
      await rejection(t, folder),
      /^CONNECTION_LOST open: .*notes.txt.*choose an empty folder$/,
    );
    t.regex(await rejection(t, join(folder, 'notes.txt')), /there is a file at this path/);
    t.regex(await rejection(t, 'data'), /^REQUEST_INVALID .*a folder such as \.\/data, got data$/);
    t.regex(await rejection(t, undefined as never), /^REQUEST_INVALID .*got undefined$/);
    t.regex(await rejection(t, folder, { memoryBytes: 512 }), /at least 200000000, got 512$/);
    t.regex(
      await rejection(t, join(folder, 'x'.repeat(90))),
      /only 91; use a shorter path, or a sym/,
    );
    t.deepEqual(fs.readdirSync(folder), ['notes.txt']);
  },
);

test.serial('a symbolic link shortens a path that is too long for a socket', async (t) => {
  const folder = temporaryFolder(t);
  const long = join(folder, 'x'.repeat(120));
  fs.mkdirSync(long);
  fs.symlinkSync(long, join(folder, 'short'));
  t.is(await (await opened(t, join(folder, 'short'))).count(), 0);
});

test.serial('a program takes over if the node goes while its client connects', async (t) => {
  const folder = temporaryFolder(t);
  fs.mkdirSync(join(folder, 'socket'));
  const dying = createServer((socket) => {
    socket.destroy();
    dying.close();
  });
  await once(dying.listen(join(folder, 'socket', 'grpc')), 'listening');
  t.is(await (await opened(t, folder)).count(), 0);
});

test.serial('a node stops if its socket is removed, and the program learns why', async (t) => {
  const folder = temporaryFolder(t);
  const reasons: string[] = [];
  await opened(t, folder, { onStatus: ({ reason = '' }) => void reasons.push(reason) });
  fs.rmSync(join(folder, 'socket'), { recursive: true });
  while (!reasons.some((reason) => reason.includes('was removed'))) await pause(20);
  await (await opened(t, folder)).write(['again']);
  t.pass();
});

test.serial(
  'a program waits for its folder that was moved away, and starts no empty one',
  async (t) => {
    const root = temporaryFolder(t);
    const reasons: string[] = [];
    const onStatus = ({ reason = '' }): void => void reasons.push(reason);
    const space = await opened(t, join(root, 'data'), { onStatus });
    await space.write(['kept']);
    execSync('mv data away', { cwd: root });
    const hasReacted = (): boolean =>
      reasons.some((reason) => reason.includes('no longer exists')) ||
      fs.existsSync(join(root, 'data'));
    while (!hasReacted()) await pause(20);
    t.deepEqual(fs.readdirSync(root), ['away']);
    execSync('mv away data', { cwd: root });
    t.is(await space.count(['kept']), 1);
  },
);

test.serial('programs continue with the copy that has replaced their folder [4.35]', async (t) => {
  const root = temporaryFolder(t);
  const folder = join(root, 'data');
  await (await opened(t, folder)).close();
  execSync('cp -a data copy', { cwd: root });
  const code = `
    await space.write(['before']);
    const claim = await new Promise((got) =>
      space.worker(['before'], (_, claim) => new Promise(() => got(claim))));
    await new Promise((done) => process.once('SIGCONT', done) && console.log('written'));
    while (!(await space.write(['first']).catch(() => undefined)));
    console.log(claim.signal.reason?.message);`;
  const first = new Program(t, folder, code);
  await first.printed();
  // While it is suspended, its node cannot stop before the next one starts.
  process.kill(first.pid as number, 'SIGSTOP');
  execSync('mv data old && mv copy data', { cwd: root });
  const reasons: string[] = [];
  const second = await opened(t, folder, { onStatus: (s) => void reasons.push(s.reason ?? '') });
  // The session of these writes has the id that the first program has used in the old folder.
  for (const at of [1, 2, 3]) await second.write(['second', at]);
  process.kill(first.pid as number, 'SIGCONT');
  await first.printed(2);
  t.regex(first.lines[1] ?? '', /the data folder was replaced/);
  t.is(await second.count(['first']), 1);
  t.is(await second.count(), 4);
  t.notRegex(reasons.join(), /removed/, 'the old node must leave the new socket alone');
});

test.serial(
  'a client sends nothing until it has noticed that its folder was replaced',
  async (t) => {
    const folder = temporaryFolder(t);
    const space = await opened(t, folder);
    await using client = await connect(folder);
    setProgram(client, { id: 7, isLost: true });
    await t.throwsAsync(client.space('default').write(['early'], { timeoutMs: 500 }));
    const written = client.space('default').write(['late']);
    setProgram(client, undefined);
    await written;
    t.deepEqual(await space.readMany([m.string]), [['late']]);
  },
);

for (const processes of ['1', '2'])
  test.serial(
    `a server with ${processes} processes exits if its folder is replaced [4.35]`,
    async (t) => {
      const root = temporaryFolder(t);
      const heard = new Heard();
      const server = await ServerProcess.start({
        folder: join(root, 'data'),
        arguments: ['--processes', processes, '--process-ports', String(await freeClusterPort())],
        log: (text) => heard.add(text),
      });
      t.teardown(() => server.dispose());
      // The sockets between the processes are all that a copy needs here.
      const swap =
        'mkdir copy && cp -a data/socket $(find data -name ".sockets*") copy && mv data old && mv copy data';
      const list = (): string => execSync('find data', { cwd: root, encoding: 'utf8' });
      execSync(swap, { cwd: root });
      const before = list();
      await heard.until(new RegExp(`${root}/data\\S* was removed, moved or replaced`));
      t.is(await server.ended(), 78);
      t.is(list(), before);
    },
  );

test.serial('only the jobs of programs that have ended return at once [4.34]', async (t) => {
  const folder = temporaryFolder(t);
  const hold = (name: string): Program => {
    const code = `
      const own = await open(${JSON.stringify(folder)}, { ...options, sessionLeaseMs: 3_600_000 });
      await own.writeMany([['${name}', 'claim'], ['${name}', 'job']]);
      await own.claim(['${name}', 'claim']);
      own.worker(['${name}', 'job'], () => new Promise(() => console.log('working')));`;
    return new Program(t, folder, code);
  };
  const owner = hold('owner');
  await owner.printed();
  const survivor = hold('survivor');
  await survivor.printed();
  process.kill(survivor.pid as number, 'SIGSTOP');
  await owner.kill();
  const space = await opened(t, folder);
  const ready = (name: string) => space.count([name, m.string], { states: ['ready'] });
  t.deepEqual([await ready('owner'), await ready('survivor')], [2, 0]);
  await survivor.kill();
  await space.readMany(['survivor', m.string], { min: 2, states: ['ready'] });
  while (fs.readdirSync(join(folder, 'socket')).length > 2) await pause(20);
});

test.serial('an embedded node says how to grow to a cluster', async (t) => {
  const folder = temporaryFolder(t);
  await opened(t, folder);
  const { said } = await runCommand(['cluster', 'add', '-s', folder]);
  t.regex(said.join(), /runs inside a program; serve its folder with `tuplet serve`/);
});

test.serial('a program leaves the folder of a cluster to its server', async (t) => {
  const folder = temporaryFolder(t);
  const processes = ['--processes', '2', '--process-ports', String(await freeClusterPort())];
  const server = await ServerProcess.start({ folder, arguments: processes });
  t.teardown(() => server.dispose());
  t.is(await (await opened(t, folder)).count(), 0);
  await server.stop();
  t.regex(await rejection(t, folder), /belongs to a cluster.*start `tuplet serve`/);
  await server.restart();
});

test.serial('a read-only folder is rejected with the fix', async (t) => {
  const folder = temporaryFolder(t);
  fs.chmodSync(folder, 0o555);
  const { code, errors } = await new Program(t, folder, '', nobody).ended;
  t.is(code, 1);
  t.regex(errors, /open: data folder .* EACCES.*; give the folder to the user/);
});

test.serial('a damaged folder is rejected, and a program that stands by learns why', async (t) => {
  const folder = temporaryFolder(t);
  const code = 'for (const at of [1, 2, 3]) await space.write(["secret", at]);';
  const first = new Program(
    t,
    folder,
    `${code} console.log("open"); setInterval(() => {}, 1_000);`,
  );
  await first.printed();
  const statuses = new EventTarget();
  let reason = '';
  await opened(t, folder, {
    onStatus: (status) => {
      if (!status.reason?.includes('data folder')) return;
      reason = status.reason;
      statuses.dispatchEvent(new Event('reason'));
    },
  });
  const segment = join(folder, 'log', '000000000001');
  const intact = fs.readFileSync(segment);
  const damaged = Buffer.from(intact);
  damaged.write('broken', intact.indexOf('secret'));
  fs.writeFileSync(segment, damaged);
  await Promise.all([once(statuses, 'reason'), first.kill()]);
  t.regex(reason, /damaged/);
  t.regex(await rejection(t, folder, patiently), /^CONNECTION_LOST open: data folder .*damaged/);
  t.true(fs.readFileSync(segment).equals(damaged));
});

test.serial(
  'a full memory rejects writes until tuples are taken, and the program continues',
  async (t) => {
    const space = await opened(t, temporaryFolder(t), { memoryBytes: 200_000_000 });
    const batch = Array.from({ length: 1_000 }, () => ['job', 'x'.repeat(900)]);
    let written = 0;
    const fill = async (): Promise<void> => {
      for (; written < 400_000; written += batch.length) await space.writeMany(batch);
    };
    t.like(await t.throwsAsync(fill), { reason: 'MEMORY_FULL' });
    t.is(await space.count(), written);
    while ((await space.takeMany(['job', m.string])).length > 0);
    while (!(await space.write(['job', '']).catch(() => undefined))) await pause(100);
  },
);
