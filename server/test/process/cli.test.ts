/** The `tuplet` command as a user runs it: real processes and one real server. */
import { spawn, spawnSync } from 'node:child_process';
import { closeSync, mkdtempSync, openSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { createConnection, createServer, type Server } from 'node:net';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { t as m, metaOf, type TupleMeta } from '@tuplet/client';
import test, { type ExecutionContext } from 'ava';
import { exitCodes } from '../../src/base/exit-codes.ts';
import { Heard } from '../cluster/heard.ts';
import { connect } from '../patient-client.ts';
import { type Ended, type Running, runCommand, startCommand, tupletCommand } from './command.ts';
import { ServerProcess } from './server-process.ts';

const server = await ServerProcess.start();
test.after.always(() => server.dispose());

/** Limits how many tests start processes at a time. More would slow down each other's commands. */
const turns: Promise<void>[] = Array.from({ length: 4 }, () => Promise.resolve());
let turn = 0;

/** Creates a space for one test. */
async function spaceFor(t: ExecutionContext, name: string): Promise<string> {
  const at = turn++ % turns.length;
  const mayBegin = turns[at];
  turns[at] = new Promise((resolve) => t.teardown(resolve));
  await mayBegin;
  const client = await connect(`tuplet://${server.address}`);
  await client.admin.createSpace(name);
  t.teardown(() => client.close());
  return name;
}

function environment(space = 'default'): NodeJS.ProcessEnv {
  return { ...process.env, TUPLET_SERVER: `tuplet://${server.address}`, TUPLET_SPACE: space };
}

function tuplet(space: string, ...args: readonly string[]): Promise<Ended> {
  return runCommand(args, { env: environment(space) });
}

function start(space: string, ...args: readonly string[]): Running {
  return startCommand(args, { env: environment(space) });
}

/** Checks that a command succeeded with this output and no errors. */
function done(t: ExecutionContext, ended: Ended, out: string | RegExp): void {
  t.deepEqual(ended.said, []);
  t.is(ended.code, 0);
  if (typeof out === 'string') t.is(ended.out, out === '' ? '' : `${out}\n`);
  else t.regex(ended.out, out);
}

function failed(t: ExecutionContext, ended: Ended, code: number, line: RegExp): void {
  t.is(ended.code, code, ended.said.join('\n'));
  t.is(ended.out, '');
  t.regex(ended.said[0] ?? '', line);
}

/** Listens on a free port and returns it. */
function listen(listener: Server): Promise<number> {
  return new Promise((resolve) => {
    listener.listen(0, '127.0.0.1', () => {
      const address = listener.address();
      resolve(typeof address === 'object' && address !== null ? address.port : 0);
    });
  });
}

test('a whole float is printed with .0, and a template for floats matches it', async (t) => {
  const space = await spaceFor(t, 'floats');
  done(t, await tuplet(space, 'write', 'total,20.0'), /^written/);
  done(t, await tuplet(space, 'read', 'total,?number'), 'total,20.0');
  t.is((await tuplet(space, 'read', 'total,?int')).code, 3);
  const json = JSON.parse((await tuplet(space, 'read', 'total,?float', '-o', 'json')).out);
  t.deepEqual(json.tuple, ['total', { $float: '20' }]);
});

test('a tuple that the shell has split is rejected with the correct command', async (t) => {
  const space = await spaceFor(t, 'split');
  const ended = await tuplet(space, 'write', 'job', '1', "it's");
  failed(
    t,
    ended,
    2,
    /^tuplet: job has only one field: separate the fields of a tuple with commas/,
  );
  t.is(ended.said[1], "  tuplet write 'job,1,it'\\''s'");
  done(t, await tuplet(space, 'count'), '0');
  done(t, await tuplet(space, 'write', 'stop'), /^written/);
});

test('a tag alone means all its tuples, and with a comma those with no other field', async (t) => {
  const space = await spaceFor(t, 'tags');
  await tuplet(space, 'write', 'order,1', 'order,2,eu', '"mail:send",1');
  await tuplet(space, 'write', 'order');
  done(t, await tuplet(space, 'jobs', 'order'), /^ready +3 /m);
  done(t, await tuplet(space, 'count', '"mail:send"'), '1');
  done(t, await tuplet(space, 'read', '--all', 'order,'), 'order');
  done(t, await tuplet(space, 'take', 'order'), 'order,1');
  const folder = mkdtempSync(join(tmpdir(), 'tuplet-tags-'));
  t.teardown(() => rmSync(folder, { recursive: true }));
  const exported = await tuplet(space, 'export', join(folder, 'file'), 'order', '--only', space);
  t.regex(exported.out, /^2 tuples/);
});

test('a command that removes all matches rejects a tag alone', async (t) => {
  const space = await spaceFor(t, 'lone-tags');
  await tuplet(space, 'write', 'order,1');
  await tuplet(space, 'write', 'order');
  for (const command of [['delete'], ['cancel'], ['history', '--remove']])
    failed(t, await tuplet(space, ...command, 'order'), 2, /pass 'order,\.\.\.' .* or 'order,' /);
  done(t, await tuplet(space, 'delete', 'order,'), '1');
  done(t, await tuplet(space, 'read', '--all'), 'order,1');
});

test('a worker and the commands ask whether a similar tag was meant', async (t) => {
  const space = await spaceFor(t, 'typos');
  await tuplet(space, 'write', 'email,1', 'squared,2,4');
  const worker = start(space, 'work', 'square,*;emial,*', '--', 'true');
  t.teardown(() => worker.child.kill());
  const hint =
    /waits for "emial", but no tuple in space typos has this tag; did you mean "email"\?/;
  await new Promise<void>((resolve) =>
    worker.child.stderr?.on('data', (chunk) => hint.test(String(chunk)) && resolve()),
  );
  const said = async (...args: string[]) => (await tuplet(space, ...args)).said.join('\n');
  for (const args of [['jobs'], ['waiting', '--space', space], ['explain', 'email']]) {
    const text = await said(...args);
    t.regex(text, hint);
    t.notRegex(text, /square/);
  }
  for (const args of [
    ['jobs', 'Emails'],
    ['waiting', 'Emails', '--space', space],
    ['job', 'Emails', '1'],
  ])
    t.regex(await said(...args), /has the tag "Emails"; did you mean "email"\?$/);
  t.is(await said('jobs', 'squared'), '');
});

test('control characters in data are escaped on the terminal', async (t) => {
  const space = await spaceFor(t, 'terminal');
  const client = await connect(`tuplet://${server.address}`);
  t.teardown(() => client.close());
  const evil = 'a\u001b[31m\u009b2J\u007f\u202eb\r';
  await client.space(space).write([evil, { [evil]: 1 }]);
  const shown = String.raw`"a\u001b[31m\u009b2J\u007f\u202eb\r"`;
  done(t, await tuplet(space, 'read', '*,*'), `${shown},{${shown}: 1}`);
  const json = await tuplet(space, 'read', '*,*', '-o', 'json');
  t.regex(json.out, /^[\x20-\x7e]+\n$/);
  t.is(JSON.parse(json.out).tuple[0], evil);
  for (const args of [['read', `${evil},`], ['read', 'a', '--wait', evil], [evil]]) {
    const { said, code } = await tuplet(space, ...args);
    t.is(code, 2);
    t.regex(said.join(''), /^[\x20-\x7e]+$/);
  }
});

test('write, read, count and take work one after the other', async (t) => {
  const space = await spaceFor(t, 'operations');
  done(t, await tuplet(space, 'count'), '0');
  done(t, await tuplet(space, 'write', 'job,42,"two words",2.5,true,null'), /^written \d+\n$/);
  done(t, await tuplet(space, 'write', 'job,43', 'job,44'), /^written \d+\nwritten \d+\n$/);
  done(t, await tuplet(space, 'count'), '3');
  done(t, await tuplet(space, 'count', 'job,?int'), '2');
  done(t, await tuplet(space, 'read', 'job,?int,*,2.5,...'), 'job,42,"two words",2.5,true,null');
  done(t, await tuplet(space, 'read', 'job,?int', '--limit', '10'), 'job,43\njob,44');
  done(t, await tuplet(space, 'read', '--all', 'job,?int'), 'job,43\njob,44');
  t.is((await tuplet(space, 'read', '--all', 'nothing')).code, 3);
  done(t, await tuplet(space, 'take', 'job,>=44'), 'job,44');
  done(t, await tuplet(space, 'take', 'job,...', '--limit', '10'), /^job,42,.*\njob,43\n$/);
  done(t, await tuplet(space, 'count', '--states', 'handed'), '0');
});

test('-o json prints one object per line', async (t) => {
  const space = await spaceFor(t, 'objects');
  const written = await tuplet(space, 'write', '-o', 'json', 'job,1,0x00ff,1e300', '--lease', '1h');
  done(t, written, /^\{.*\}\n$/);
  const { id, leaseEnd } = JSON.parse(written.out);
  t.true(Number.isSafeInteger(id));
  t.true(Date.parse(leaseEnd) > Date.now());
  const read = JSON.parse((await tuplet(space, 'read', '-o', 'json', 'job,...')).out);
  t.deepEqual(read.tuple, ['job', 1, { $bytes: '00ff' }, { $float: '1e+300' }]);
  t.like(read, { id, deliveries: 0, leaseEnd });
  t.deepEqual(JSON.parse((await tuplet(space, 'count', '-o', 'json')).out), { count: 1 });
  t.is(JSON.parse((await tuplet(space, 'take', '-o', 'json', 'job,...')).out).id, id);
});

test('a command that finds nothing ends with exit code 3, at once or after its wait', async (t) => {
  const space = await spaceFor(t, 'empty');
  for (const args of [
    ['read', 'job,...'],
    ['take', 'job,...'],
    ['take', 'job,...', '--limit', '5', '-o', 'json'],
    ['take', 'job,...', '--wait', '100ms'],
  ]) {
    t.deepEqual(await tuplet(space, ...args), { code: 3, out: '', said: [] });
  }
});

test('a waiting take prints a tuple that is written meanwhile', async (t) => {
  const space = await spaceFor(t, 'waiting');
  const taking = start(space, 'take', 'job,...', '--wait');
  done(t, await tuplet(space, 'write', 'job,1'), /^written/);
  done(t, await taking.ended, 'job,1');
});

test('spaces can be created, listed, described and dropped', async (t) => {
  const create = ['space', 'create', 'orders', '--tuple-bytes-max', '2000'];
  done(t, await tuplet('default', ...create), /^created orders \(id \d+\)\n$/);
  const like = await tuplet(
    'default',
    'space',
    'create',
    'orders-done',
    '--like',
    'orders',
    '-o',
    'json',
  );
  t.like(JSON.parse(like.out), { name: 'orders-done', routingName: 'orders' });
  const list = await tuplet('default', 'space', 'list');
  done(t, list, /^NAME +ID +ROUTING +QUOTAS +CREATED\n/);
  t.regex(list.out, /^orders +\d+ +orders +- +\d{4}-/m);
  const listed = await tuplet('default', 'space', 'list', '-o', 'json');
  const names = listed.out
    .trim()
    .split('\n')
    .map((line) => JSON.parse(line).name);
  t.true(names.includes('default') && names.includes('orders'));
  const described = await tuplet('default', 'space', 'describe', 'orders');
  done(t, described, /^name +orders\n/);
  t.regex(described.out, /^largest tuple +2000 bytes$/m);
  const json = await tuplet('default', 'space', 'describe', 'orders', '-o', 'json');
  t.like(JSON.parse(json.out), {
    name: 'orders',
    tupleBytesMax: 2000,
  });
  done(t, await tuplet('default', 'space', 'drop', 'orders'), 'dropped orders');
  const dropped = await tuplet('default', 'space', 'drop', 'orders-done', '-o', 'json');
  t.deepEqual(JSON.parse(dropped.out), { dropped: 'orders-done' });
});

test('a space can have a failure limit', async (t) => {
  done(t, await tuplet('default', 'space', 'create', 'strict', '--max-errors', '1'), /^created/);
  const described = await tuplet('default', 'space', 'describe', 'strict');
  t.regex(described.out, /^max errors +1$/m);
  const json = JSON.parse(
    (await tuplet('default', 'space', 'describe', 'strict', '-o', 'json')).out,
  );
  t.is(json.maxErrors, 1);
});

test('a space is only spread on request', async (t) => {
  const described = async (name: string, ...options: readonly string[]): Promise<string> => {
    done(t, await tuplet('default', 'space', 'create', name, ...options), /^created/);
    return (await tuplet('default', 'space', 'describe', name)).out;
  };
  t.regex(await described('inboxes', '--spread'), /^spread +yes/m);
  t.notRegex(await described('whole', '--no-spread'), /^spread/m);
  t.notRegex(await described('usual'), /^spread/m);
});

test('quotas are set, changed one by one, and shown with their use', async (t) => {
  const quotas = ['--max-tuples', '4', '--max-bytes', '2MB', '--max-write-rate', '500'];
  done(t, await tuplet('default', 'space', 'create', 'inbox', ...quotas), /^created/);
  done(t, await tuplet('inbox', 'write', 'job,1'), /^written/);
  const list = await tuplet('default', 'space', 'list');
  t.regex(list.out, /^inbox +\d+ +inbox +4 tuples, 2.0 MB, 500 writes\/s +\d{4}-/m);
  const stats = await tuplet('default', 'space', 'stats');
  t.regex(stats.out, /^SPACE .* SIZE +QUOTA +OLDEST/);
  t.regex(stats.out, /^inbox +1 .* 25% /m);
  done(t, await tuplet('default', 'space', 'stats', 'inbox'), /^SPACE .*\ninbox .*\n$/);
  failed(t, await tuplet('default', 'space', 'stats', 'none'), 1, /no space is called none/);
  const top = await tuplet('default', 'top', '--space', 'inbox', '--every', '100ms');
  done(t, top, /\nSPACE .*\ninbox .*\n$/);
  const set = ['space', 'set', 'inbox'];
  const changed = await tuplet('default', ...set, '--max-tuples', '1', '--max-write-rate', '0');
  done(t, changed, /^quotas +1 tuples, 2.0 MB$/m);
  failed(t, await tuplet('inbox', 'write', 'job,2'), 1, /SPACE_FULL: .*its quota of 1; take/);
  failed(
    t,
    await tuplet('default', ...set),
    2,
    /add --max-tuples, --max-bytes, --max-write-rate, --max-reader-bytes, --keep-done or --max-done-bytes/,
  );
  failed(t, await tuplet('default', ...set, '--max-tuples', '-5'), 2, /'-5'.* whole number from 0/);
});

test('define changes only the options that it names, and raises the version only for a change', async (t) => {
  const space = await spaceFor(t, 'defined');
  const defines = async (options: string, row: string): Promise<void> => {
    const { out, said } = await tuplet(space, 'define', 'mail', ...options.split(' '));
    t.is(out.split('\n')[1]?.replace(/ +/g, ' '), `mail ${row}`, said.join());
  };
  const key = '--key 1,2.id';
  await defines(
    `${key} --fair --weight a=3 --priority 3`,
    `1 ${key} --fair --weight a=3 --priority 3`,
  );
  await defines(
    '--rate 5/1s --weight b=2 --no-priority',
    `2 ${key} --fair --weight a=3 --weight b=2 --rate 5/s`,
  );
  await defines('--no-fair --rate-per-key 1/m', `3 ${key} --rate 5/s --rate-per-key 1/m`);
  await defines('--rate 5/1000ms', `3 ${key} --rate 5/s --rate-per-key 1/m`);
  await defines('--rate 0 --concurrency 2', `4 ${key} --concurrency 2 --rate-per-key 1/m`);
  await defines('--reset', '5 -');
  done(t, await tuplet(space, 'define', '-o', 'json'), '{"tags":["mail"],"version":5}');
});

test('tags share a definition, unless that would drop one of two', async (t) => {
  await tuplet('default', 'space', 'create', 'shared', '--no-spread');
  await tuplet('shared', 'define', 'mail', '--rate', '5/s');
  await tuplet('shared', 'define', 'sms', '--key', '1', '--unique');
  const both = ['define', 'mail', 'sms', '--concurrency', '2'];
  failed(t, await tuplet('shared', ...both), 2, /different definitions.* add --reset/);
  done(t, await tuplet('shared', ...both, '--reset'), /\nmail,sms +2 +--concurrency 2\n$/);
});

test('records are put, found and deleted by their keys', async (t) => {
  const space = await spaceFor(t, 'keys');
  await tuplet(space, 'define', 'stock', '--key', '1,2', '--unique');
  done(t, await tuplet(space, 'put', 'stock,rome,fig,1'), /^written/);
  const again = await tuplet(space, 'write', 'stock,rome,fig,2');
  t.regex(again.said.join(), /KEY_EXISTS/);
  const put = await tuplet(space, 'put', 'stock,rome,fig,3', '--lease', '1h', '-o', 'json');
  t.truthy(JSON.parse(put.out).leaseEnd);
  done(t, await tuplet(space, 'get', 'stock', 'rome,fig'), 'stock,rome,fig,3');
  const some = await tuplet(space, 'get', 'stock', 'oslo,fig', 'rome,fig');
  t.like(some, { code: exitCodes.nothing, out: 'stock,rome,fig,3\n' });
  const remove = ['delete', 'stock', 'rome,fig'];
  t.is((await tuplet(space, ...remove, '--dry-run')).code, exitCodes.usage);
  done(t, await tuplet(space, ...remove), '1');
  t.is((await tuplet(space, ...remove)).code, exitCodes.nothing);
});

test('a put with a delay debounces a job, which reads find meanwhile [15.7]', async (t) => {
  const space = await spaceFor(t, 'debounced');
  await tuplet(space, 'define', 'index', '--key', '1', '--unique');
  done(t, await tuplet(space, 'put', 'index,home,1', '--delay', '1h'), /^written/);
  done(t, await tuplet(space, 'read', 'index,...'), 'index,home,1');
  t.is((await tuplet(space, 'take', 'index,...')).code, exitCodes.nothing);
  await tuplet(space, 'put', 'index,home,2', '--delay', '1h', '--max-delay', '1ms');
  done(t, await tuplet(space, 'take', 'index,...', '--wait', '60s'), 'index,home,2');
});

test('tuples are sorted and added up by a field', async (t) => {
  const space = await spaceFor(t, 'sorted');
  await tuplet(space, 'write', 'p,5', 'p,9', 'p,2');
  const top = ['--order-by', '1', '--descending', '--limit', '2'];
  done(t, await tuplet(space, 'read', 'p,*', ...top), 'p,9\np,5');
  done(t, await tuplet(space, 'sum', 'p,*', '1'), '16');
  done(t, await tuplet(space, 'take', 'p,*', '--order-by', '1'), 'p,2');
  done(t, await tuplet(space, 'sum', 'p,*', '1', '-o', 'json'), '{"sum":14}');
});

// Alone, because it applies the settings of all spaces again, also those of other tests.
test.serial(
  'the current spaces, roles and users can be printed, changed and applied again',
  async (t) => {
    const folder = mkdtempSync(join(tmpdir(), 'tuplet-apply-'));
    t.teardown(() => rmSync(folder, { recursive: true }));
    const [spaces, users] = [join(folder, 'spaces.yaml'), join(folder, 'users.json')];
    writeFileSync(spaces, 'spaces: { applied: { maxBytes: 2GB } }');
    writeFileSync(users, '{ "users": { "ann": {} } }');
    const both = ['apply', '-f', spaces, users];
    const created = 'create space applied\n  maxBytes: 2000000000\ncreate user ann';
    const dry = await tuplet('default', ...both, '--dry-run');
    done(t, dry, `${created}\ndry run: nothing was changed`);
    done(t, await tuplet('default', ...both), `${created}\ndone`);
    const shown = await tuplet('default', 'apply', '--show');
    done(t, shown, /^ {2}applied:\n {4}maxBytes: 2000000000$/m);
    writeFileSync(spaces, shown.out.replace('2000000000', '3000'));
    const input = openSync(spaces, 'r');
    const piped = startCommand(['apply', '-f', '-', '-o', 'json'], {
      ...{ env: environment(), stdio: [input, 'pipe', 'pipe'] },
    });
    closeSync(input);
    const settings = [{ name: 'maxBytes', from: '2000000000', to: '3000' }];
    t.deepEqual(JSON.parse((await piped.ended).out), {
      changes: [{ action: 'change', kind: 'space', name: 'applied', settings, done: true }],
    });
    failed(t, await tuplet('default', 'apply'), 2, /add a file, such as -f cluster.yaml/);
    failed(
      t,
      await tuplet('default', ...both, spaces),
      2,
      /users.json:1: user ann is also in .*spaces.yaml:/,
    );
  },
);

test('cancel leaves jobs to onDead, and other commands do not work on them', async (t) => {
  done(t, await tuplet('default', 'space', 'create', 'stopping'), /^created/);
  await using client = await connect(`tuplet://${server.address}`);
  const space = client.space('stopping');
  await space.writeMany(
    Array.from({ length: 1_000 }, (_, at) => ['job', at]),
    { delayMs: 3_600_000 },
  );
  const cancel = (...args: string[]) => tuplet('stopping', 'cancel', ...args);
  const first = await cancel('job,...', '--reason', 'too late', '--limit', '1');
  t.like(first, { code: 0, out: '1\n' });
  t.regex(first.said.join(), /a worker will end each/);
  t.is((await cancel('job,...', '--reason', 'too late', '--limit', '1')).out, '1\n');
  t.is((await cancel('job,...', '--reason', 'too late')).out, '998\n');
  done(t, await tuplet('stopping', 'read', 'job,0', '-o', 'json'), /"reason":"too late"/);
  const onDead = (_: unknown, reason: string) => [['ended', reason]];
  space.worker(['job', 0], () => t.fail(), { onDead });
  await space.take(['ended', 'too late']);
  t.is(await space.takeIfExists(['job', 1]), undefined);
  t.deepEqual(await cancel('job,0'), { code: 3, out: '0\n', said: [] });
});

test('job and jobs show that a job is being cancelled, and what it has begun', async (t) => {
  const name = await spaceFor(t, 'ending');
  await using client = await connect(`tuplet://${server.address}`);
  const space = client.space(name);
  await space.define('pay', { key: 1, unique: true });
  const { id } = await space.write(['pay', 1, 100]);
  const claim = await space.claim(['pay', 1, m.int]);
  await claim.step('debit', () => 7n);
  await t.throwsAsync(claim.step('wire', () => Promise.reject(new Error('no answer'))));
  await space.put(['pay', 1, 50], { delayMs: 0 });
  const story =
    /this run began with pay,1,100\n\nFINISHED STEP +RESULT\ndebit +7\n\nBEGUN STEP\nwire\n/;
  done(t, await tuplet(name, 'job', String(id)), story);
  const other = await space.write(['pay', 2, 10]);
  await space.cancel(['pay', m.rest], { reason: 'fraud' });
  done(t, await tuplet(name, 'job', String(id)), /being cancelled: fraud\nclaimed by/);
  const job = () => tuplet(name, 'job', String(other.id));
  done(t, await job(), /being cancelled: fraud\nready, waits for a worker to end it/);
  const rows = /cancelled +ready +pay,2,10 +fraud\ncancelled +claimed +wire +pay,1,\d+ +fraud/;
  done(t, await tuplet(name, 'jobs'), rows);
  done(t, await tuplet(name, 'delete', 'pay,2,*'), '1');
  done(t, await job(), /\ndeleted .* ago/);
});

test('`job` finds a job by its key, in any state and after its end', async (t) => {
  await using client = await connect(`tuplet://${server.address}`);
  await client.admin.createSpace('with-history', { keepDone: '1d' });
  for (const name of ['with-history', await spaceFor(t, 'without-history')]) {
    const space = client.space(name);
    await space.define('order', { key: 2, unique: true });
    await space.write(['order', 17, 18]);
    const { id } = await space.write(['order', 'ann', 17]);
    const claim = await space.claim(['order', 'ann', 17]);
    const job = () => tuplet(name, 'job', 'order', '17');
    done(t, await job(), new RegExp(`^order,ann,17  \\(id ${id}\\)\nclaimed by`));
    await claim.complete();
    done(
      t,
      await job(),
      name === 'with-history' ? /Z {2}claimed .*\n.*Z {2}completed/ : /\ncompleted .* ago/,
    );
    failed(t, await tuplet(name, 'job', 'order', '19'), 3, /no job order,\*,19.* in space/);
  }
  failed(t, await tuplet('default', 'job', 'order'), 2, /use `tuplet jobs TAG`/);
});

test('`job` takes keys of several fields, keys that jobs share, and tags without a key', async (t) => {
  const name = await spaceFor(t, 'job-keys');
  await using client = await connect(`tuplet://${server.address}`);
  const space = client.space(name);
  await space.define('stock', { key: ['2.city', 1, '2.shelf'], unique: true });
  await space.define('hook', { key: 1, ordered: true });
  await space.define('ticket', { fields: { id: m.string, at: m.int }, key: 'id' });
  await space.writeMany([
    ['stock', 'apple', { city: 'bonn', shelf: 1 }],
    ['stock', 'apple', { city: 'bonn', shelf: 2 }],
    ['mail', 'ann', 1],
    ['mail', 'ann', 2],
    ['mail', '17', 3],
    ['ticket', '17', 4],
    ...[1, 2, 3, 4, 5, 6].map((at) => ['hook', 'ann', at]),
  ]);
  const job = async (...args: string[]) => {
    const { out, said } = await tuplet(name, 'job', ...args, '-o', 'json');
    const lines = out.trim().split('\n');
    return [...lines.map((line) => JSON.parse(line).tuple[2]), ...said];
  };
  t.deepEqual(await job('stock', 'bonn,apple,2'), [{ city: 'bonn', shelf: 2 }]);
  failed(t, await tuplet(name, 'job', 'stock', 'bonn'), 2, /2\.city,1,2\.shelf: pass 3 values/);
  t.deepEqual(await job('mail', 'ann'), [1, 2]);
  t.deepEqual(await job('mail', 'ann,2'), [2]);
  t.deepEqual([await job('mail', '17'), await job('ticket', '17')], [[3], [4]]);
  t.regex(String(await job('hook', 'ann')), /^1,2,3,4,5,tuplet: more jobs .* hook,ann,\.\.\. /);
});

test('failures are grouped by reason, and one group is retried', async (t) => {
  await using client = await connect(`tuplet://${server.address}`);
  await client.admin.createSpace('paying');
  const space = client.space('paying');
  for (const [at, reason] of [
    'reset by 10.0.0.1',
    'card 17 declined',
    'reset by 10.0.0.2',
  ].entries()) {
    await space.write(['pay', at]);
    await (await space.claim(['pay', at])).fail(reason, { retry: false });
  }
  done(
    t,
    await tuplet('paying', 'jobs', '--by', 'reason'),
    /\n2 +0 .* reset by #\n1 +0 .* card # declined/,
  );
  const redrive = ['redrive', 'pay,...', '--failed-with', 'reset by #', '--since', '1h'];
  await space.write(['late', 1]);
  const claim = await space.claim(['late', 1]);
  done(t, await tuplet('paying', 'jobs', '--by', 'reason', '--since', 'today'), /TODAY/);
  await claim.fail('reset by 10.0.0.3', { retry: false });
  const late = await tuplet('paying', 'read', 'late,1', '--states', 'dead', '-o', 'json');
  const since = JSON.parse(late.out).job.failedAt;
  done(t, await tuplet('paying', 'delete', '...', '--since', since), '1');
  done(t, await tuplet('paying', ...redrive, '--dry-run'), '2');
  done(t, await tuplet('paying', 'cancel', 'pay,...', '--dry-run'), '3');
  t.is(await space.count(undefined, { states: ['dead'] }), 3);
  done(t, await tuplet('paying', ...redrive), '2');
  t.deepEqual(await space.readMany(['pay', 1], { states: ['dead'] }), [['pay', 1]]);
});

test('a question changes nothing after Ctrl-C, and after yes no more than it has named', async (t) => {
  const name = await spaceFor(t, 'asking');
  await using client = await connect(`tuplet://${server.address}`);
  const space = client.space(name);
  const write = (count: number) =>
    space.writeMany(Array.from({ length: count }, (_, at) => ['job', at]));
  /** Returns the output. */
  const answer = async (command: string, meanwhile: () => Promise<unknown>, keys = 'y\r') => {
    const run = `${process.execPath} ${tupletCommand} ${command} job,...; echo "code $?"`;
    const terminal = spawn('script', ['-qfc', run, '/dev/null'], { env: environment(name) });
    t.teardown(() => terminal.kill());
    const heard = new Heard();
    terminal.stdout.on('data', (chunk: Buffer) => heard.add(chunk.toString()));
    await heard.until(/\[y\/N\]/);
    await meanwhile();
    terminal.stdin.write(keys);
    await heard.until(/code \d/);
    return heard.text;
  };
  await write(11);
  t.regex(await answer('delete', () => write(1), '\u0003'), /nothing was changed/);
  await answer('cancel', () => write(1));
  t.is(await space.cancel(['job', m.int]), 1);
  await answer('delete', () => write(12));
  t.is(await space.count(), 12);
  for (let left = 12; left > 0; left -= 1)
    await (await space.claim(['job', m.int])).fail('broken', { retry: false });
  await answer('delete --failed-with broken', async () => {
    const oldest = await space.readIfExists(['job', m.int], { states: ['dead'] });
    return space.jobs.redrive(metaOf(oldest) as TupleMeta);
  });
  t.is(await space.count(), 1);
});

test('`schedule run` says how the job has ended, or what it waits for', async (t) => {
  await using client = await connect(`tuplet://${server.address}`);
  await client.admin.createSpace('reporting');
  const space = client.space('reporting');
  await space.schedules.set('sales', '0 0 1 1 *', ['report']);
  const run = (wait: string) => tuplet('reporting', 'schedule', 'run', 'sales', '--wait', wait);
  t.regex((await run('1ms')).out, /^written \d+\nready.*\nNo worker waits for report/);
  await space.take(['report']);
  const [ran] = await Promise.all([
    run('1m'),
    space.claim(['report']).then((claim) => claim.complete()),
  ]);
  done(t, ran, /^written \d+\ncompleted after \d+ ms/);
  const dying = space.claim(['report']).then((claim) => claim.fail('no data', { retry: false }));
  const [failed] = await Promise.all([run('1m'), dying]);
  t.regex(failed.out, /\ndead after \d+ ms: no data/);
  t.is(failed.code, 1);
});

test('dead tuples can be counted, redriven and discarded', async (t) => {
  const create = ['space', 'create', 'dying', '--max-errors', '1'];
  done(t, await tuplet('default', ...create), /^created/);
  await using client = await connect(`tuplet://${server.address}`);
  const space = client.space('dying');
  const die = async (): Promise<void> => (await space.claim(['job', 1])).fail('no disk');
  done(t, await tuplet('dying', 'write', 'job,1'), /^written/);
  await die();
  done(t, await tuplet('dying', 'count', '--states', 'dead'), '1');
  done(t, await tuplet('dying', 'redrive', 'job,...'), '1');
  await die();
  done(
    t,
    await tuplet('dying', 'delete', 'job,...', '--states', 'dead', '-o', 'json'),
    '{"count":1}',
  );
  t.deepEqual(await tuplet('dying', 'delete', 'job,...', '--states', 'dead'), {
    code: 3,
    out: '0\n',
    said: [],
  });
  done(t, await tuplet('dying', 'write', 'job,1', 'job,3'), /^written/);
  const claim = await space.claim(['job', 1]);
  done(t, await tuplet('dying', 'delete', 'job,...', '--reason', 'no more'), '2');
  await t.throwsAsync(claim.complete(), { message: /: no more$/ });
  t.deepEqual(await tuplet('dying', 'delete', 'job,...'), { code: 3, out: '0\n', said: [] });
  done(t, await tuplet('dying', 'write', '--delay', '1h', 'job,2'), /^written/);
  done(t, await tuplet('dying', 'count', '--states', 'ready,delayed'), '1');
  t.is((await tuplet('dying', 'read', 'job,...', '--states', 'ready')).code, 3);
});

test('the first Ctrl-C lets the commands of `work` finish, and the second ends them', async (t) => {
  const space = await spaceFor(t, 'working');
  const script = 'echo "$TUPLET_SPACE"; exec sleep 1000';
  const { child, ended, lines } = start(space, 'work', 'job,...', '--', 'sh', '-c', script);
  done(t, await tuplet(space, 'write', 'job,1'), /^written/);
  t.deepEqual(await lines(1), ['working']);
  const heard = new Heard();
  child.stderr?.on('data', (chunk: Buffer) => heard.add(chunk.toString()));
  child.kill('SIGINT');
  await heard.until(/interrupt again/);
  // For a second, additional signals count as the same one.
  await new Promise((resolve) => setTimeout(resolve, 1_500));
  t.is(child.exitCode, null);
  child.kill('SIGINT');
  const { code, said } = await ended;
  t.is(code, 1);
  t.deepEqual(said, ['tuplet: waiting for running commands (1); interrupt again to end them']);
  t.like(JSON.parse((await tuplet(space, 'read', 'job,...', '-o', 'json')).out), { failures: 0 });
});

test('notify prints events until it is interrupted, which is not an error', async (t) => {
  const space = await spaceFor(t, 'events');
  const client = await connect(`tuplet://${server.address}`);
  t.teardown(() => client.close());
  await client.space(space).write(['kept', 1]);
  const present = start(space, 'notify', '--all', 'kept,...');
  const [kept, synced] = await present.lines(2);
  t.regex(kept ?? '', /^\d{4}-\S+ {2}present +kept,1$/);
  t.is(synced, 'synced');
  const all = start(space, 'notify', 'job,...');
  const taken = start(space, 'notify', '-k', 'taken', '-o', 'json');
  const first = Promise.all([all.lines(1), taken.lines(1)]);
  let seen = false;
  void first.then(() => {
    seen = true;
  });
  // It is unknown when both are listening, so write until both have an event.
  for (let each = 0; !seen; each += 1) {
    await client.space(space).write(['job', each]);
    await client.space(space).take(['job', each]);
  }
  const [[line = ''], [object = '']] = await first;
  t.regex(line, /^\d{4}-\S+ {2}(written|taken) +job,\d+$/);
  t.like(JSON.parse(object), { kind: 'taken' });
  for (const { child, ended } of [present, all, taken]) {
    child.kill('SIGINT');
    const { code, said } = await ended;
    t.deepEqual({ code, said }, { code: 0, said: [] });
  }
});

test('notify with a name prints what has happened while it did not run', async (t) => {
  const space = await spaceFor(t, 'named');
  await using client = await connect(`tuplet://${server.address}`);
  await client.space(space).readers.create('audit', ['job', 1]);
  await client.space(space).write(['job', 1]);
  const { child, ended, lines } = start(space, 'notify', '--name', 'audit', 'job,1');
  t.regex((await lines(1))[0] ?? '', /written +job,1$/);
  child.kill('SIGINT');
  t.like(await ended, { code: 0, said: [] });
  t.like(await client.space(space).readers.list(), [{ name: 'audit', events: 0 }]);
});

test('a command ends silently when the reader of its output is gone', async (t) => {
  const space = await spaceFor(t, 'unread');
  const { child, ended, lines } = start(space, 'notify', '-o', 'json');
  await using client = await connect(`tuplet://${server.address}`);
  // The last write may still be in flight when the client closes.
  const write = () =>
    client
      .space(space)
      .write(['x'])
      .catch(() => undefined);
  const writing = setInterval(() => void write(), 50);
  t.teardown(() => clearInterval(writing));
  await lines(1);
  child.stdout?.destroy();
  const { code, said } = await ended;
  clearInterval(writing);
  t.deepEqual([code, said], [0, []]);
});

test('a command that cannot print reports that in one line', async (t) => {
  const full = openSync('/dev/full', 'w');
  t.teardown(() => closeSync(full));
  const stdio = ['ignore', full, 'pipe'] as const;
  const ended = await runCommand(['count'], { env: environment(), stdio: [...stdio] });
  failed(t, ended, 1, /^tuplet: .*ENOSPC/);
  t.is(ended.said.length, 1);
});

test('a taken tuple that cannot be printed is given back', async (t) => {
  const space = await spaceFor(t, 'unprinted');
  const taking = start(space, 'take', 'job,...', '--wait');
  // The reader of its output is gone before the job arrives.
  taking.child.stdout?.destroy();
  done(t, await tuplet(space, 'write', 'job,1', '--lease', '1h'), /^written/);
  const { code, said } = await taking.ended;
  t.is(code, 1);
  t.deepEqual(said, ['tuplet: cannot print a tuple, so it was written back: job,1']);
  const found = await tuplet(space, 'read', 'job,...', '-o', 'json', '--wait');
  t.true(Date.parse(JSON.parse(found.out).leaseEnd) < Date.now() + 3_600_000);
});

test('a taken tuple that is printed only in part is given back', async (t) => {
  const space = await spaceFor(t, 'part');
  const file = join(mkdtempSync(join(tmpdir(), 'tuplet-')), 'jobs');
  t.teardown(() => rmSync(dirname(file), { recursive: true }));
  writeFileSync(file, '-'.repeat(500));
  done(t, await tuplet(space, 'write', 'job,"a rather long one"', 'job,2'), /^written/);
  // A size limit of 512 bytes per file simulates a full disk.
  const limited = `ulimit -f 1; exec "$0" "$@" >> '${file}'`;
  const command = [process.execPath, tupletCommand, 'take', 'job,...', '--limit', '2'];
  const ended = spawnSync('sh', ['-c', limited, ...command], { env: environment(space) });
  t.is(ended.status, 1, String(ended.stderr));
  t.is(statSync(file).size, 512);
  done(t, await tuplet(space, 'count'), '2');
});

test('a take warns that its tuple may be given back if the receipt was not confirmed', async (t) => {
  const lost = await ServerProcess.start();
  t.teardown(() => lost.dispose());
  const url = `tuplet://${lost.address}`;
  t.is((await runCommand(['write', 'job,secret', '-s', url])).code, 0);
  const [host = '', port = ''] = lost.address.split(':');
  let killed: Promise<unknown> | undefined;
  // A proxy that passes on the answer, and nothing after it.
  const between = createServer((near) => {
    const far = createConnection(Number(port), host);
    for (const socket of [near, far]) socket.on('error', () => undefined);
    near.on('data', (chunk) => killed === undefined && far.write(chunk));
    far.on('data', (chunk) => {
      if (chunk.includes('secret')) killed ??= lost.kill();
      near.write(chunk);
    });
    far.on('close', () => near.destroy());
  });
  t.teardown(() => between.close());
  const { code, out, said } = await runCommand([
    'take',
    'job,...',
    '-s',
    `tuplet://127.0.0.1:${await listen(between)}`,
  ]);
  t.is(out, 'job,secret\n');
  t.is(code, 4);
  t.regex(
    said.at(-1) ?? '',
    /^tuplet: no server confirmed the receipt, so another client may take these tuples again: \d+$/,
  );
});

test('a rejection gives exit code 1 and one line with the reason', async (t) => {
  const space = await spaceFor(t, 'rejecting');
  failed(t, await tuplet(space, 'space', 'drop', 'none'), 1, /^tuplet: SPACE_NOT_FOUND: there is /);
  const exists = /^tuplet: SPACE_EXISTS: space rejecting already exists$/;
  failed(t, await tuplet(space, 'space', 'create', 'rejecting'), 1, exists);
  const name = /^tuplet: SPACE_NAME: a name must begin /;
  failed(t, await tuplet(space, 'space', 'create', '.a'), 2, name);
  failed(t, await tuplet('none', 'write', 'job,1'), 1, /^tuplet: SPACE_NOT_FOUND: /);
});

test('an invalid command line gives exit code 2', async (t) => {
  const space = await spaceFor(t, 'usage');
  failed(t, await tuplet(space, 'write', 'job,"'), 2, /^tuplet: /);
  failed(t, await tuplet(space, 'take', 'job', '--wait', 'soon'), 2, /A duration looks like/);
  failed(t, await tuplet(space, 'take', 'job', '--limit', '1001'), 2, /from 1 to 1000/);
  failed(t, await tuplet(space, 'import', tmpdir()), 2, /is a folder: name a file/);
  failed(t, await tuplet(space, 'take'), 2, /missing required argument/);
  failed(t, await tuplet(space, 'write', 'job', '--nope'), 2, /unknown option/);
  failed(t, await tuplet(space, 'count', '-o', 'xml'), 2, /Allowed choices are table, json/);
  failed(t, await tuplet(space, 'define', 'job', '--rate', '5'), 2, /A rate looks like/);
  failed(t, await tuplet(space, 'define', '--rate', '5/s'), 2, /name the tag/);
  failed(t, await tuplet(space, 'notify', '-k', 'seen'), 2, /Expected a list of written, taken/);
  failed(t, await tuplet(space, 'serve', '--partitions', '0'), 2, /from 1 to 64/);
  const http = ['--listen', '127.0.0.1:7447', '--listen-http', '127.0.0.1:7447'];
  failed(t, await tuplet(space, 'serve', ...http, '--check'), 2, /--listen-http are both 127/);
  failed(t, await tuplet(space, 'read', 'job', '--states', 'x'), 2, /Expected a list of ready, cl/);
  failed(t, await tuplet(space, 'nothing'), 2, /unknown command/);
  failed(t, await tuplet(space, 'help', 'nothing'), 2, /unknown command/);
  failed(t, await tuplet(space, 'spaces', '--help'), 2, /unknown command 'spaces'/);
});

// Alone, because it measures time, and the other tests start many processes.
test.serial('an unreachable server gives exit code 4', async (t) => {
  const listener = createServer();
  const port = await listen(listener);
  await new Promise((resolve) => listener.close(resolve));
  const closed = `tuplet://127.0.0.1:${port}`;
  /** Whether the command ends soon after its error. */
  const endsSoon = async (): Promise<boolean> => {
    const { child, ended } = startCommand(['count', '--timeout', '500ms', '--server', closed]);
    let saidAt = 0;
    child.stderr?.on('data', () => {
      saidAt = performance.now();
    });
    failed(t, await ended, 4, /^tuplet: [A-Z_]+: /);
    return performance.now() - saidAt < 9_000;
  };
  // A busy machine can delay the end of a process, but not each time.
  t.true((await endsSoon()) || (await endsSoon()), 'no timer keeps the process running');
});

test('every command has help with examples, and the program has a version', async (t) => {
  const commands = [
    ['serve'],
    ['write'],
    ['read'],
    ['take'],
    ['count'],
    ['notify'],
    ['work'],
    ['run'],
    ['scaler'],
    ['jobs'],
    ['redrive'],
    ['cancel'],
    ['delete'],
    ['apply'],
    ['space', 'create'],
    ['space', 'set'],
    ['space', 'list'],
    ['space', 'describe'],
    ['space', 'drop'],
  ];
  for (const command of commands) {
    const help = await tuplet('default', ...command, '--help');
    done(t, help, new RegExp(`^Usage: tuplet ${command.join(' ')} `));
    t.regex(help.out, new RegExp(`^Examples:\\n {2}\\$ tuplet ${command.join(' ')}`, 'm'));
  }
  const nested = await tuplet('default', 'help', 'space', 'create');
  done(t, nested, /^Usage: tuplet space create /);
  const whole = await tuplet('default', '--help');
  for (const [name = ''] of commands) t.true(whole.out.includes(`  ${name} `), name);
  done(t, await tuplet('default', '--version'), /^\d+\.\d+\.\d+/);
});

test('a command runs in a working folder that was removed', (t) => {
  const cwd = mkdtempSync(join(tmpdir(), 'tuplet-removed-'));
  const script = 'rmdir "$PWD" && exec "$@"';
  const args = ['-c', script, 'sh', process.execPath, tupletCommand, '--version'];
  t.regex(spawnSync('sh', args, { cwd, encoding: 'utf8' }).stdout, /^\d+\.\d+\.\d+/);
});
