/** What happens to a taken tuple if its program ends at once. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { t as m, open, type Space } from '../../src/index.ts';
import { ServerProcess } from '../process/server-process.ts';
import { Authority } from '../transport/authority.ts';
import { Program, patiently, temporaryFolder } from './program.ts';

const vouchers = ['voucher', m.int] as const;
const take = `await space.take(['voucher', t.int]);`;
const all = { states: ['ready', 'handed'] } as const;

async function serve(t: ExecutionContext): Promise<{ url: string; space: Space; pid: number }> {
  const server = await ServerProcess.start({ arguments: ['--partitions', '4'] });
  t.teardown(() => server.dispose());
  const url = `tuplet://${server.address}`;
  const space = await open(url, patiently);
  t.teardown(() => space.close());
  return { url, space, pid: server.pid };
}

test.serial('a taken tuple stays gone, however its program ends [4.18]', async (t) => {
  const { url, space } = await serve(t);
  const inThread = `import('tuplet').then(async ({ open, t }) => {
    const space = await open('${url}'); ${take} process.exit(); })`;
  const programs: [string, number][] = [
    [take, 0],
    [`${take} process.exit(3);`, 3],
    [`${take} throw new Error();`, 1],
    [`${take} Promise.reject(new Error());`, 1],
    [`process.on('SIGTERM', () => process.exit(4)); ${take} process.emit('SIGTERM');`, 4],
    [`${take} void space.close(); process.exit();`, 0],
    [`await space.takeIfExists(['voucher', t.int]); process.exit();`, 0],
    [
      `const { Worker } = await import('node:worker_threads');
       new Worker(${JSON.stringify(inThread)}, { eval: true });`,
      0,
    ],
  ];
  for (const [program, code] of programs) {
    await space.write(['voucher', 1]);
    t.like(await new Program(t, url, program).ended, { code }, program);
    t.is(await space.count(vouchers, all), 0, program);
  }
});

test.serial(
  'an exit after the first of several takes loses none of the other tuples',
  async (t) => {
    const { url, space } = await serve(t);
    await space.writeMany([1, 2, 3].map((id) => ['voucher', id]));
    const program = `for (const _ of [1, 2, 3]) space.take(['voucher', t.int]).then(() => process.exit());`;
    t.like(await new Program(t, url, program).ended, { code: 0 });
    t.is(await space.count(vouchers, all), 2);
  },
);

test.serial('one listener sends the receipts of all clients, more than fit a call', async (t) => {
  const { url, space } = await serve(t);
  for (const _ of [1, 2, 3]) await space.writeMany(Array(1_000).fill(['voucher', 1]));
  const program = `
    const listeners = process.listenerCount('exit');
    const other = await open('${url}');
    console.log(process.listenerCount('exit') - listeners);
    await Promise.all([space, space, other].map((each) => each.takeMany(['voucher', t.int])));
    process.exit();`;
  t.deepEqual(await new Program(t, url, program).ended, { code: 0, lines: ['0'], errors: '' });
  t.is(await space.count(vouchers, all), 0);
});

test.serial('a tuple that has arrived, but has not reached the program, is not lost', async (t) => {
  const { url, space } = await serve(t);
  await space.writeMany(Array(10).fill(['voucher', 1]));
  const program = `
    let count = 0;
    for (const _ of Array(10))
      space.take(['voucher', t.int]).then(() => ++count === 3 && process.exit());`;
  await new Program(t, url, program).ended;
  t.is(await space.count(vouchers, all), 7);
});

test.serial('a tuple of a folder stays gone, whichever program runs the node', async (t) => {
  const folder = temporaryFolder(t);
  const program = `await space.write(['voucher', 1]); ${take} process.exit();`;
  await new Program(t, folder, program).ended;
  await using space = await open(folder, patiently);
  t.is(await space.count(vouchers, all), 0);
  await new Program(t, folder, program).ended;
  t.is(await space.count(vouchers, all), 0);
});

test.serial('the last receipts use the certificates and the token of their client', async (t) => {
  const by = Authority.for(t);
  const [token, file] = ['the-token-of-the-administrator', join(by.folder, 'token')];
  writeFileSync(file, token);
  const { certificate, key } = by.sign('server');
  const tls = ['--client-tls-cert', certificate, '--client-tls-key', key];
  const server = await ServerProcess.start({ arguments: [...tls, '--admin-token-file', file] });
  t.teardown(() => server.dispose());
  const url = `tuplets://${server.address}`;
  await using space = await open(url, { ...patiently, token, tls: { ca: { file: by.file } } });
  await space.write(['voucher', 1]);
  const env = { ...process.env, TUPLET_CA: by.file, TUPLET_TOKEN: token };
  await new Program(t, url, `${take} process.exit();`, { env }).ended;
  t.is(await space.count(vouchers, all), 0);
});

test.serial('a frozen server does not keep a program from ending', async (t) => {
  const { url, space, pid } = await serve(t);
  for (const end of ['', 'process.exit();']) {
    const { id } = await space.write(['voucher', 1]);
    const program = `
      const own = await open('${url}', { onUnconfirmed: (ids) => console.log(ids.join()) });
      await own.take(['voucher', t.int]);
      process.kill(${pid}, 'SIGSTOP');
      ${end}`;
    t.like(await new Program(t, url, program).ended, { code: 0, lines: [`${id}`] });
    process.kill(pid, 'SIGCONT');
  }
});

test.serial('a program that has taken nothing exits without a wait', async (t) => {
  const { url, space } = await serve(t);
  await space.write(['voucher', 1]);
  const program = `
    Atomics.wait = () => console.log('waits');
    await space.claim(['voucher', t.int]);
    process.exit();`;
  t.deepEqual(await new Program(t, url, program).ended, { code: 0, lines: [], errors: '' });
});
