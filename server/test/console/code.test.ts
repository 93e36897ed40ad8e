/** Runs what the console copies as code. */
import { t as m, metaOf } from '@tuplet/client';
import test from 'ava';
import { consoleCalls } from '../../src/cli/console/calls.ts';
import { Feed } from '../../src/cli/console/feed.ts';
import { printable } from '../../src/cli/terminal/terminal.ts';
import { runBlock } from '../code-blocks.ts';
import { startHouse } from '../contract/house.ts';

const space = 'jobs';
/** Without correct quotes, each of these would end a text, start a command, or become an option. */
const hostile = [
  [-5, `it's "$(exit 7)" \`exit 8\` $HOME \\ ! %s`],
  ['--help', 'a\nexit 9\n\r\t\u0000\u001b[2J\u202e', { "it's": '\\' }],
  ["'; exit 6; '", new Uint8Array([0, 255]), 2 ** 60, 0.5, 2, null],
] as const;

/** Runs code as a user who has pasted it, and returns its output. */
async function run(code: string | undefined, server: string, language = 'sh'): Promise<string> {
  // The console escapes such characters in all its answers.
  const text = printable(code ?? '');
  const block = { page: text, line: 0, language, tags: [], code: text, output: undefined };
  return (await runBlock(block, server)).stdout;
}

test('copied code does what the buttons do, whatever the tuples contain', async (t) => {
  const { client, space: jobs, node } = await startHouse(t);
  const calls = consoleCalls(client, new Feed(client, false));
  const ids = [...(await jobs.writeMany(hostile))];
  await jobs.write(['other']);
  const { codes, matches } = await calls.code({ search: { space, q: '' }, ids });
  t.is(matches, hostile.length);
  const [find, retry, cancel, remove] = codes;
  t.is((await run(find?.command, node.url)).split('\n').length - 1, hostile.length);
  t.true((await run(find?.program, node.url, 'ts')).includes('$(exit 7)'));
  t.is(await run(retry?.program, node.url, 'ts'), '0\n');
  t.is(await run(cancel?.command, node.url), '3\n');
  t.is(await jobs.count(), 4);
  t.is(await run(remove?.program, node.url, 'ts'), '3\n');
  t.deepEqual(await jobs.readMany([m.rest]), [['other']]);
});

test('copied code changes only tuples in the chosen state', async (t) => {
  const { client, space: jobs, node } = await startHouse(t);
  const calls = consoleCalls(client, new Feed(client, false));
  await jobs.writeMany([1, 2, 3].map((at) => ['job', at]));
  await (await jobs.claim(['job', 1])).fail('broken', { retry: false });
  await (await jobs.claim(['job', 2])).fail('busy', { retryInMs: 3_600_000 });
  const code = async (state: 'dead' | 'delayed' | 'ready', name: string): Promise<string> => {
    const { codes } = await calls.code({ search: { space, q: 'job,...', state } });
    return codes.find((each) => each.name === name)?.command ?? '';
  };
  t.is(await run(await code('delayed', 'Retry'), node.url), '1\n');
  t.is(await run(await code('dead', 'Delete'), node.url), '1\n');
  t.is(await run(await code('ready', 'Delete'), node.url), '2\n');
  t.is(await jobs.count(), 0);
});

test('code for selected tuples says how many tuples it finds', async (t) => {
  const { client, space: jobs } = await startHouse(t);
  const calls = consoleCalls(client, new Feed(client, false));
  await jobs.writeMany([
    ['job', { user: 'ann' }],
    ['job', { user: 'ann', urgent: true }],
  ]);
  const id = metaOf((await jobs.readIfExists(['job', { user: 'ann' }])) ?? [])?.id ?? 0;
  const { matches } = await calls.code({ search: { space, q: '', state: 'ready' }, ids: [id] });
  t.is(matches, 2, 'a record in a template also matches records with more keys');
});
