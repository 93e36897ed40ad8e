/** Compares the metrics and health checks of a cluster with the guide. */
import { spawnSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { t as formal } from '@tuplet/client';
import test from 'ava';
import { Heard } from '../cluster/heard.ts';
import { ServerCluster } from '../cluster/server-cluster.ts';
import { connect } from '../patient-client.ts';
import { repositoryRoot } from '../repository.ts';

/** The names of the metrics in the guide, with their labels. */
function documented(): string[] {
  const guide = readFileSync(join(repositoryRoot, 'docs/reference/monitoring.md'), 'utf8');
  return [...guide.matchAll(/^\| `((?:tuplet|grpc)_\w+)` \| ([^|]*)\|/gm)]
    .map(([, name = '', labels = '']) => nameWith(name, labels.match(/\w+/g) ?? []))
    .sort();
}

/** The names of exported metrics, with their labels. */
function exported(text: string): string[] {
  const labels = new Map<string, Set<string>>();
  for (const [, name = ''] of text.matchAll(/^# TYPE ((?:tuplet|grpc)_\w+)/gm))
    labels.set(name, new Set());
  for (const [, sample = '', list = ''] of text.matchAll(/^(\w+)\{(.*)\} /gm)) {
    const name = sample.replace(/_(bucket|sum|count)$/, '');
    for (const [, label = ''] of list.matchAll(/(\w+)="/g))
      if (label !== 'le') labels.get(name)?.add(label);
  }
  return [...labels].map(([name, found]) => nameWith(name, [...found])).sort();
}

function nameWith(name: string, labels: readonly string[]): string {
  return `${name}{${[...labels].sort().join(',')}}`;
}

/** What promtool says about the names and the format. */
function complaintsOf(metrics: string): string {
  const { error, stdout, stderr } = spawnSync('promtool', ['check', 'metrics'], { input: metrics });
  if (error !== undefined) throw error;
  return `${stdout}${stderr}`;
}

test('a cluster exports the metrics of the guide, and all its nodes become ready', async (t) => {
  const logs = [1, 2, 3].map(() => new Heard());
  const servers = await ServerCluster.start(3, {
    arguments: ['--listen-http', '127.0.0.1:0'],
    log: (node, text) => logs[node - 1]?.add(text),
  });
  t.teardown(() => servers.dispose());
  const client = await connect(servers.url());
  t.teardown(() => client.close());
  await client.admin.createSpace('limited', { maxTuples: 10, keepDone: '1d' });
  const jobs = client.space('default');
  await jobs.readers.create('audit');
  await jobs.write(['job', 1]);
  await jobs.take(['job', formal.int]);
  // A job that waits has metrics.
  await jobs.write(['order']);
  jobs.worker(['order'], (_, claim) => claim.complete((tx) => tx.take(['stock'])).then(() => {}));
  await jobs.read(['order'], { states: ['waiting'] });
  await using other = await connect(servers.url());
  // The first run conflicts, so that a record has a metric.
  await client.space('limited').transact(async (tx) => {
    if ((await tx.count(['seat'])) === 0) await other.space('limited').write(['seat']);
  });
  await Promise.all(logs.map((log) => log.until(/all replicas on this node have caught up/)));
  const urls = logs.map(({ text }) => /metrics at (http:[^"]*)/.exec(text)?.[1] ?? '');
  // On a busy machine, a node that was ready may lose its connections for a moment.
  const areReady = async (): Promise<boolean> =>
    (await Promise.all(urls.map((url) => fetch(`${url}/readyz`)))).every(({ ok }) => ok);
  const read = async (path: string): Promise<string[]> => {
    while (!(await areReady())) await pause(100);
    const answers = await Promise.all(urls.map((url) => fetch(`${url}${path}`)));
    t.deepEqual(
      answers.map(({ status }) => status),
      [200, 200, 200],
      path,
    );
    return await Promise.all(answers.map((answer) => answer.text()));
  };
  await read('/livez');
  for (const text of await read('/readyz?verbose')) t.regex(text, /^\[\+\]quorum ok$/m);
  const pages = await read('/metrics');
  for (const page of pages) t.is(complaintsOf(page), '');
  const metrics = pages.join('\n');
  t.deepEqual(exported(metrics), documented());
  const taken = [...metrics.matchAll(/^tuplet_space_events_total\{.*event="taken"\} (\d+)/gm)];
  t.is(
    taken.reduce((sum, [, count]) => sum + Number(count), 0),
    1,
    'only the leader of a partition counts its events',
  );
});
