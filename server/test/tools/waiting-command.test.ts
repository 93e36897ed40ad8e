import { connect, t as m } from '@tuplet/client';
import { templateBytes } from '@tuplet/client/internal';
import { TupleSpaceService } from '@tuplet/proto/contract';
import test from 'ava';
import { waitingIn } from '../../src/cli/jobs/waiting-calls.ts';
import { formatTemplate } from '../../src/cli/language/format-template.ts';
import { parseTemplate } from '../../src/cli/language/parse.ts';
import { startNode } from '../../src/lifecycle/node.ts';
import { MemoryDisk } from '../../src/node/system/memory-disk.ts';
import { jobs, startHouse } from '../contract/house.ts';
import { startSecured } from '../gateway/secured.ts';
import { any, template } from '../router/bench.ts';

test('calls of plain gRPC clients show the address of their client, too', async (t) => {
  const { client, bare } = await startHouse(t);
  const take = { space: jobs, template: template('job', any) };
  const taken = bare.call(TupleSpaceService.methods.take, take);
  let found = (await waitingIn(client)).waiting;
  while (found.length === 0) found = (await waitingIn(client)).waiting;
  t.regex(found[0]?.client ?? '', /^127\.0\.0\.1:\d+$/);
  await client.space('jobs').write(['job', 1]);
  await taken;
});

test('a template with t.int of the SDK is listed with ?int', (t) => {
  t.is(
    formatTemplate(templateBytes(['picked', m.string, m.int, m.rest])),
    'picked,?string,?int,...',
  );
  t.is(
    formatTemplate(templateBytes([m.oneOf('mail', 'a b', 5), m.number])),
    'mail|"a b"|5,?number',
  );
});

test('waiting calls show the name, address and user of their client', async (t) => {
  const { admin, user, client } = await startSecured(t);
  const space = (await client(await user('mail', ['take']), 'mailer-1')).space('default');
  const stop = new AbortController();
  const take = t.throwsAsync(space.take(['mail', m.any], { signal: stop.signal }));
  let { waiting } = await waitingIn(admin);
  while (waiting.length === 0) ({ waiting } = await waitingIn(admin));
  t.regex(waiting[0]?.client ?? '', /^mailer-1 at 127\.0\.0\.1:\d+ \(user mail\)$/);
  stop.abort();
  await take;
});

test('waiting calls are listed with their template as typed and their number', async (t) => {
  const node = await startNode({ disk: new MemoryDisk(), listen: '127.0.0.1:0', partitions: 1 });
  const client = await connect(`tuplet://${node.address}`);
  const space = client.space('default');
  const texts = [
    'job,?int,>=5,^ab,!done,[*,...],[]?string,[][]a,contains[a,^b],[],{k: ?string},2..3,"x y",...',
    'mail,*; fax,<2.5,null,>a,<=b,a..c',
    'mail,*; fax,<2.5,null,>a,<=b,a..c',
  ];
  const stop = new AbortController();
  const takes = texts.map((text) =>
    t.throwsAsync(space.take(parseTemplate(text), { signal: stop.signal })),
  );
  const waiting = async (): Promise<readonly (readonly [string, number])[]> => {
    const { waiting } = await waitingIn(client, 'default');
    return waiting.map(({ template, calls }) => [template, calls]);
  };
  let found = await waiting();
  while (found.reduce((sum, [, calls]) => sum + calls, 0) < texts.length) found = await waiting();
  t.deepEqual(found, [
    [texts[0], 1],
    [texts[1], 2],
  ]);
  await client.admin.createSpace('other');
  t.deepEqual((await waitingIn(client, 'other')).waiting, []);
  t.like((await waitingIn(client)).waiting, { length: 2 });
  await t.throwsAsync(waitingIn(client, 'missing'), { message: /missing/ });
  stop.abort();
  await Promise.all(takes);
  await client.close();
  await node.close();
});
