/** Named fields on the command line, in `tuplet apply`, and in an export. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { connect, t as m } from '@tuplet/client';
import { templateBytes } from '@tuplet/client/internal';
import test from 'ava';
import { formatTemplate } from '../../src/cli/language/format-template.ts';
import { parseFields, templateIn, tupleIn, typeText } from '../../src/cli/language/named-fields.ts';
import { startRealTimeNode } from '../example.ts';
import { runCommand } from '../process/command.ts';

const fieldsText = 'id:int,price:number,state:free|sold,note:"a b"|null';
const space = {
  definitions: async () => [{ tags: ['seat'], version: 1, fields: parseFields(fieldsText) }],
};

test('names become positions, and other texts stay as they are', async (t) => {
  t.is(
    parseFields(fieldsText)
      .map((each) => `${each.name}:${typeText(each)}`)
      .join(),
    fieldsText,
  );
  t.deepEqual(await tupleIn(space, 'seat, state: free, id:1, price:2'), [
    'seat',
    1,
    2,
    'free',
    null,
  ]);
  t.deepEqual(await tupleIn(space, 'seat,{a: 1, b: 2}'), ['seat', { a: 1, b: 2 }]);
  const shown = async (text: string) =>
    formatTemplate(templateBytes(await templateIn(space, text)));
  t.is(await shown('seat,price:<5,...; job,{a: 1}'), 'seat,*,<5,...; job,{a: 1}');
  t.is(await shown('seat,id:1,note:null'), 'seat,1,*,*,null,...null');
  t.is(await shown('seat,1,*,*,null,...null'), 'seat,1,*,*,null,...null');
});

test('a mistake in a name shows its place and its fix', async (t) => {
  for (const [text, message] of Object.entries({
    'seat,id:1,prize:2': /did you mean price/,
    'seat,id:1,price:2': /state is missing/,
    'seat,id:1,id:2': /named twice/,
    'seat,id:1,2': /expected name:value/,
    'link,http://a': /no named fields.* double quotes/,
    'seat,id=1,price=2': /write id:/,
  }))
    await t.throwsAsync(tupleIn(space, text), { message });
  t.throws(() => parseFields('id:integer'), { message: /expected one of any, bool, int/ });
});

test('commands use names, and `define`, `apply` and an export keep the fields', async (t) => {
  const [node, other] = await Promise.all([startRealTimeNode(), startRealTimeNode()]);
  const folder = mkdtempSync(join(tmpdir(), 'tuplet-named-'));
  t.teardown(async () => {
    await Promise.all([node.close(), other.close()]);
    rmSync(folder, { recursive: true });
  });
  const run = async (...args: string[]): Promise<string> => {
    const { out, said } = await runCommand([...args, '-s', node.url]);
    return [out, ...said].join('\n').trim();
  };
  const file = join(folder, 'cluster.yaml');
  const fields = '{ id: int, price: int, state: sold|free, note: string|null }';
  writeFileSync(
    file,
    `spaces: { default: { definitions: { seat: { fields: ${fields}, key: id, unique: true } } } }`,
  );
  await run('apply', '-f', file);
  await run('write', 'seat,id:1,price:5,state:free', 'seat,id:2,price:3,state:free');
  t.is(await run('read', 'seat,state:free', '--order-by', 'price'), 'seat,2,3,free,null');
  t.regex(await run('sum', 'seat,...', 'state'), /field state of tag "seat" has the kind string/);
  // Only this raises the version.
  await run('apply', '-f', file);
  t.regex(
    await run('define', 'seat', '--no-split'),
    / 2 +--fields 'id:int,.*null' --key id --unique/,
  );

  await run('export', join(folder, 'export.ndjson'));
  await runCommand(['import', join(folder, 'export.ndjson'), '-s', other.url]);
  await using from = await connect(node.url);
  await using to = await connect(other.url);
  t.deepEqual(await to.space('default').definitions(), await from.space('default').definitions());
  t.is(await to.space('default').sum(['seat', m.rest], 2), 8);
  t.regex(await run('define', 'seat', '--reset'), / 3 +--fields 'id:int,.*null'$/);
  await run('define', 'gpus', '--no-overtake');
  t.regex(await run('define', 'gpus', '--key', '1'), / 2 +--key 1 --no-overtake$/);
});

test('commands and an export accept any identifier as a name', async (t) => {
  const [node, other] = await Promise.all([startRealTimeNode(), startRealTimeNode()]);
  const folder = mkdtempSync(join(tmpdir(), 'tuplet-named-'));
  t.teardown(async () => {
    await Promise.all([node.close(), other.close()]);
    rmSync(folder, { recursive: true });
  });
  const run = async (url: string, command: string): Promise<string> => {
    const { out, said } = await runCommand([...command.split(' '), '-s', url]);
    return [out, ...said].join('\n').trim();
  };
  await run(node.url, 'define box --fields _id:int,größe:int,$1:record --key _id --unique');
  await run(node.url, 'write box,_id:1,größe:5,$1:{名前:1} box,größe:3,_id:2,$1:{名前:2}');
  const file = join(folder, 'export.ndjson');
  await runCommand(['export', file, '-s', node.url]);
  await runCommand(['import', file, '-s', other.url]);
  t.regex(await run(other.url, 'read box,$1:* --order-by größe'), /^box,2,3,/);
  t.is(await run(other.url, 'sum box,größe:5 $1.名前'), '1');
  t.regex(await run(other.url, 'count box,größe=5'), /write größe: instead/);
});
