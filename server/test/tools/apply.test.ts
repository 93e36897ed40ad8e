import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Client } from '@tuplet/client';
import { createToken } from '@tuplet/client/admin';
import test, { type ExecutionContext } from 'ava';
import { itemsIn, readFiles } from '../../src/cli/apply/cluster-file.ts';
import { contentOf } from '../../src/cli/apply/content.ts';
import { changesOf, problemsIn } from '../../src/cli/apply/find-changes.ts';
import { apply, showCluster } from '../../src/cli/apply/print-and-apply-changes.ts';
import type { Session } from '../../src/cli/connection/client-command.ts';
import { codeBlocks } from '../code-blocks.ts';
import { startHouse } from '../contract/house.ts';
import { runCommand } from '../process/command.ts';
import { repositoryRoot } from '../repository.ts';

/** Runs the command with a file, and returns what it prints. `printed` also gets this. */
async function applied(
  t: ExecutionContext,
  client: Client,
  text: string,
  { isDry = false, printed = [] as string[] } = {},
): Promise<string> {
  const folder = mkdtempSync(join(tmpdir(), 'tuplet-apply-'));
  t.teardown(() => rmSync(folder, { recursive: true }));
  const file = join(folder, 'cluster.yaml');
  writeFileSync(file, text);
  await apply(sessionOf(client, printed), await readFiles([file]), isDry);
  return printed.join('\n');
}

function sessionOf(client: Client, printed: string[]): Session {
  const print = (text: string): void => void printed.push(text);
  const show = (_: object, text: string): void => print(text);
  const { signal } = new AbortController();
  return { client, signal, format: 'table', progress() {}, print, show } as unknown as Session;
}

async function shown(client: Client): Promise<string> {
  const printed: string[] = [];
  await showCluster(sessionOf(client, printed));
  return printed.join('\n');
}

test('a file changes only what it names, and nothing the second time', async (t) => {
  const { client } = await startHouse(t);
  const { admin } = client;
  await admin.setSpaceQuotas('jobs', { maxTuples: 5, maxBytes: 1_000 });
  const token = createToken();
  const worker = {
    ...{ name: 'worker', admin: false },
    grants: [
      { spaces: 'jobs', rights: ['take'] as const },
      { spaces: 'old', rights: ['read'] as const },
    ],
  };
  const other = { name: 'other', admin: true, grants: [] };
  await admin.changeAccess(() => ({
    roles: [other, worker],
    users: [{ name: 'resizer', roles: ['other'], tokens: [token] }],
  }));
  const file = `
spaces: { jobs: { maxTuples: 7 }, mails: }
roles: { worker: { grants: { jobs: [write, take] } } }
users: { resizer: { roles: [worker] }, ann: { roles: [other] } }`;
  const changes = `change space jobs
  maxTuples: 5 → 7
create space mails
change role worker
  grants.jobs: take → take, write
  grants.old: read → none
change user resizer
  roles: other → worker
create user ann
  roles: other`;
  const before = await shown(client);
  const dry = await applied(t, client, file, { isDry: true });
  t.is(dry, `${changes}\ndry run: nothing was changed`);
  t.is(await shown(client), before);
  t.is(await applied(t, client, file), `${changes}\ndone`);
  t.is(await applied(t, client, file), 'nothing to change');
  t.like(await admin.describeSpace('jobs'), { maxTuples: 7, maxBytes: 1_000 });
  const { access } = await admin.describeAccess();
  t.deepEqual(access.roles, [
    other,
    { ...worker, grants: [{ spaces: 'jobs', rights: ['take', 'write'] }] },
  ]);
  const [ann, resizer] = access.users;
  t.deepEqual(ann, { name: 'ann', roles: ['other'], tokens: [] });
  t.deepEqual(Buffer.from(resizer?.tokens[0]?.hash ?? []), Buffer.from(token.hash));
});

test('a file changes the definitions that it names, and raises their versions', async (t) => {
  const { client, space } = await startHouse(t);
  await space.define('mail', { key: 1, ordered: true, rate: { total: '5/s' }, version: 4 });
  await space.define('same', { key: 1, rate: { total: '5/s' } });
  await space.define('sms', { priority: 1 });
  await space.define('user', { key: 1, unique: true });
  const file = `
spaces:
  jobs:
    definitions:
      mail: { key: 1, rate: { total: 9/1s } }
      same: { key: [1], fair: false, rate: { total: 5/1000ms } }
      sms:
      call: { concurrency: { total: 2 } }`;
  t.is(
    await applied(t, client, file),
    `change space jobs
  definitions.mail: --key 1 --ordered --rate 5/s → --key 1 --rate 9/s
  definitions.sms: --priority 1 → none
  definitions.call: none → --concurrency 2
done`,
  );
  t.is(await applied(t, client, file), 'nothing to change');
  t.deepEqual(await space.definitions(), [
    { tags: ['call'], concurrency: { total: 2 }, version: 1 },
    { tags: ['mail'], key: 1, rate: { total: '9/s' }, version: 5 },
    { tags: ['same'], key: 1, rate: { total: '5/s' }, version: 1 },
    { tags: ['sms'], version: 2 },
    { tags: ['user'], key: 1, unique: true, version: 1 },
  ]);
});

test('the printed file creates the same spaces, roles and users in another cluster', async (t) => {
  const { client } = await startHouse(t);
  const { admin } = client;
  await admin.createSpace('shop', { spread: false });
  await admin.createSpace('ruled', { spread: false, maxErrors: 0, tupleBytesMax: 2_000 });
  const ruled = client.space('ruled');
  await ruled.define(['mail', 7], { key: [1, '2.id'], fair: true, weights: { 7: 2 }, priority: 3 });
  await ruled.define('7', {
    key: 1,
    unique: true,
    concurrency: { total: 2 },
    rate: { perKey: '5/250ms' },
  });
  await admin.createSpace('7', { like: 'ruled', maxBytes: 5 });
  await admin.createSpace('dropped', { spread: true });
  await admin.createSpace('orphan', { like: 'dropped' });
  await admin.dropSpace('dropped');
  await admin.createSpace('copy', { like: 'shop' });
  const grants = [
    { spaces: 'jobs/*', rights: ['read'] as const },
    { spaces: 'jobs/*', rights: ['notify'] as const },
    { spaces: '*', rights: ['read'] as const },
  ];
  await admin.changeAccess(() => ({
    roles: [{ name: 'true', admin: false, grants }],
    users: [{ name: 'Ann Smith', roles: ['true'], tokens: [createToken()] }],
  }));
  const file = await shown(client);
  t.is(await applied(t, client, file), 'nothing to change');
  const { client: copy } = await startHouse(t);
  await applied(t, copy, file);
  t.is(await shown(copy), file);
  t.like(await copy.admin.describeSpace('7'), { routingName: 'ruled', maxBytes: 5 });
  t.deepEqual(await copy.space('ruled').definitions(), await ruled.definitions());
  t.true((await copy.admin.describeSpace('orphan')).spread);
  t.false((await copy.admin.describeSpace('copy')).spread);
});

test('a file that cannot be applied as a whole changes nothing, and each reason has a line', async (t) => {
  const { client } = await startHouse(t);
  const before = await shown(client);
  const file = `
spaces:
  new: {}
  jobs:
    maxTuples: 5
    maxErrors: 3
    spread: false
  a b: {}
  copy: { like: none }
  keyless: { definitions: { a: { unique: true } } }
roles:
  idle: { grants: { jobs: [] } }
users:
  ann: { roles: [none] }
`;
  await t.throwsAsync(applied(t, client, file), { message: /^nothing was changed/ });
  const items = itemsIn('f', file);
  const { access } = await client.admin.describeAccess();
  const content = contentOf(await client.admin.listSpaces(), access);
  t.deepEqual(problemsIn(items, changesOf(items, content), access, content), [
    `f:8: space a b: a name must begin with a letter or digit and contain only letters, digits, '.', '_', '-', '/', got "a b"`,
    'f:9: space copy is like none, which does not exist: create it first, or name it above',
    'f:10: space keyless, definition of a: unique needs a key; add for example key: 1',
    'f:12: role idle has a grant without a right for jobs',
    'f:14: user ann has the role none, which does not exist',
    'f:6: space jobs exists, and its maxErrors cannot be changed from 10 to 3',
    'f:7: space jobs exists, and its spread cannot be changed from true to false',
  ]);
  t.is(await shown(client), before);
});

test('a command that stops half way says what is done', async (t) => {
  const { client } = await startHouse(t);
  const names = Array.from({ length: 5_000 }, (_, at) => `${at}-${'x'.repeat(120)}`);
  const roles = Object.fromEntries(names.map((name) => [name, {}]));
  const printed: string[] = [];
  const file = JSON.stringify({ spaces: { mails: {} }, roles });
  await t.throwsAsync(applied(t, client, file, { printed }), { message: /all roles and users/ });
  t.regex(
    printed.at(-1) ?? '',
    /^stopped .*\n {2}done: space mails\n {2}not done: role 0-x+, role/,
  );
  t.like(await client.admin.describeSpace('mails'), { name: 'mails' });
});

test('a mistake in a file is reported with its line and the fix', (t) => {
  const cases: readonly (readonly [string, string])[] = [
    [
      'spaces:\n  jobs:\n    maxTuples: x',
      '3: spaces.jobs.maxTuples: invalid value "x": Expected a',
    ],
    ['spaces:\n  jobs:\n\n    max-tuples: 5', '4: spaces.jobs.max-tuples: unknown, expected maxT'],
    ['users:\n  ann: { tokens: [secret] }', '2: users.ann.tokens: unknown, expected roles'],
    ['spaces:\n  - jobs', '1: spaces: expected names with values'],
    ['roles:\n  a:\n    grants:\n      b:\n        - fly', '5: roles.a.grants.b.0: invalid value'],
    ['roles:\n  a: { admin: yes }', '2: roles.a.admin: expected true or false'],
    [
      'spaces:\n  a:\n    definitions:\n      b: {}\n      c,b: {}',
      '5: spaces.a.definitions.c,b: the tag b already has a definition',
    ],
    ['spaces:\n  a: {}\n  a: {}', '3: Map keys must be unique'],
    ['spaces:\n  a: [', '2: Flow sequence'],
    ['jobs', '1: expected names with values'],
  ];
  for (const [text, message] of cases)
    t.true(t.throws(() => itemsIn('f', text)).message.startsWith(`f:${message}`), text);
});

test('a mistake in a file is reported without a server', async (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'tuplet-apply-'));
  t.teardown(() => rmSync(folder, { recursive: true }));
  const file = join(folder, 'cluster.yaml');
  writeFileSync(file, 'space: {}');
  const { code, said } = await runCommand(['apply', '-f', file, '-s', 'tuplet://127.0.0.1:1']);
  t.is(code, 2);
  t.deepEqual(said, [`tuplet: ${file}:1: space: unknown, expected spaces, roles, users`]);
});

test('the example in the guide does what the guide shows', async (t) => {
  const { client } = await startHouse(t);
  await client.admin.dropSpace('jobs');
  const page = 'docs/guides/maintain.md';
  const blocks = codeBlocks(page, readFileSync(join(repositoryRoot, page), 'utf8'));
  const at = blocks.findIndex(({ code }) => code.startsWith('# cluster.yaml'));
  const { code = '' } = blocks[at] ?? {};
  t.is(`${await applied(t, client, code, { isDry: true })}\n`, blocks[at + 1]?.output ?? '');
});
