/** `tuplet support` against a real server with access control. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { t as m } from '@tuplet/client';
import test from 'ava';
import { connect } from '../patient-client.ts';
import { runCommand } from './command.ts';
import { ServerProcess } from './server-process.ts';

/** Whatever must not be printed contains this text. */
const planted = 'planted';

test('the diagnostics have the facts about each node, and neither tuples nor secrets', async (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'tuplet-support-'));
  t.teardown(() => rmSync(folder, { recursive: true }));
  const [tokenFile, keys] = [join(folder, 'admin-token'), join(folder, 'keys')];
  const token = `tuplet_${planted}${'x'.repeat(36)}`;
  writeFileSync(tokenFile, token);
  writeFileSync(keys, '{"keys":[]}');
  const server = await ServerProcess.start({
    arguments: [
      ...['--partitions', '2', '--log-level', 'debug', '--slow', '1ms'],
      ...['--admin-token-file', tokenFile, '--jwt-keys', keys],
      ...['--jwt-issuer', `https://user:${planted}@issuer.example/?key=${planted}`],
    ],
  });
  t.teardown(() => server.dispose());
  const url = `tuplet://${server.address}`;
  await using client = await connect(url, { token });
  await client.admin.createSpace('jobs', { spread: false, maxErrors: 1 });
  const jobs = client.space('jobs');
  await jobs.write([planted, 7, { [planted]: planted }]);
  await (await jobs.claim([planted, 7, m.any])).fail(planted);
  const record = m.record({ [planted]: m.prefix(planted) });
  const stop = new AbortController();
  const template = [planted, m.between(planted, `${planted}2`), m.not(planted), record] as const;
  const waiting = t.throwsAsync(jobs.take(template, { signal: stop.signal }));
  await using stranger = await connect(url, { token: `${token}y` });
  await t.throwsAsync(stranger.admin.listSpaces(), { message: /token/ });

  const env = { ...process.env, TUPLET_SERVER: url, TUPLET_TOKEN_FILE: tokenFile };
  const { code, out, said } = await runCommand(['support', '--duration', '1s'], { env });
  t.is(code, 0, said.join('\n'));
  t.deepEqual(said.slice(0, 2), ['collecting the state of the cluster', 'collecting the spaces']);
  stop.abort();
  await waiting;

  t.notRegex(out, new RegExp(planted));
  const [, status = '', spaces = '', node = '', samples = ''] = out.split(/^===== .* =====\n/m);
  // On a busy machine, there is an alarm about the disk.
  t.regex(status, /^healthy/);
  const [calls] = JSON.parse(status.slice(status.indexOf('\n\n{'))).waiting;
  t.like(calls, { space: 'jobs', template: 'string,string..string,!string,{string: ^string}' });
  t.like(JSON.parse(spaces.split('\n')[1] ?? ''), {
    name: 'jobs',
    spread: false,
  });
  t.deepEqual(node.match(/^--- .* ---$/gm), [
    ...['--- metrics.txt ---', '--- process.json ---'],
    ...['--- configuration.yaml ---', '--- log.jsonl ---'],
  ]);
  t.regex(node, /^tuplet_space_tuples\{space="jobs",state="dead"\} 1$/m);
  t.regex(node, /^partitions: "?2"? # command line$/m);
  t.regex(node, /^jwt-issuer: .*https:\/\/\(hidden\)@issuer/m);
  t.regex(node, /"msg":"serving"/);
  t.is(JSON.parse(samples.split('\n')[0] ?? '').spaces[1].name, 'default');
});
