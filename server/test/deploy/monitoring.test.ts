/** Checks alerts and dashboard with Prometheus, and with the metrics of real nodes. */
import { execFileSync } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import test from 'ava';
import { ServerCluster } from '../cluster/server-cluster.ts';
import { connect } from '../patient-client.ts';
import { repositoryRoot } from '../repository.ts';
import { firing } from './alert-examples.ts';
import { alerts, folderOf, Prometheus, rulesFile } from './prometheus.ts';

interface Panel {
  readonly title: string;
  readonly targets?: readonly { readonly expr: string }[];
}

const read = (path: string): string => readFileSync(join(repositoryRoot, path), 'utf8');
const panels: Panel[] = JSON.parse(read('server/deploy/chart/files/dashboard.json')).panels;
const queries = panels.flatMap(({ title, targets = [] }) =>
  targets.map(({ expr }) => ({ title, expr })),
);

test('each alert links to its section of the guide, and the guide has no other sections', (t) => {
  const guide = 'docs/reference/alerts.md';
  t.deepEqual(
    read(guide).match(/(?<=^## ).*/gm),
    alerts.map(({ alert }) => alert),
  );
  for (const { alert, annotations } of alerts)
    t.is(annotations.runbook, `${guide}#${alert.toLowerCase()}`);
});

test('Prometheus accepts the rules', (t) => {
  const output = execFileSync('promtool', ['check', 'rules', rulesFile], { encoding: 'utf8' });
  t.regex(output, new RegExp(`SUCCESS: ${alerts.length} rules found`));
});

test('each alert fires on its example, for one object only, and on no other example', (t) => {
  t.deepEqual(
    Object.keys(firing),
    alerts.map(({ alert }) => alert),
  );
  const tests = Object.entries(firing).map(([example, series]) => ({
    interval: '1m',
    input_series: Object.entries(series).map(([name, values]) => ({ series: name, values })),
    // Counts the alerts that fire, by name.
    promql_expr_test: [
      {
        expr: 'count by (alertname) (ALERTS{alertstate="firing"})',
        eval_time: '85m',
        exp_samples: [{ labels: `{alertname="${example}"}`, value: 1 }],
      },
    ],
  }));
  const file = join(folderOf(t), 'tests.json');
  writeFileSync(
    file,
    JSON.stringify({ rule_files: [rulesFile], evaluation_interval: '5m', tests }),
  );
  t.notThrows(() => execFileSync('promtool', ['test', 'rules', file], { encoding: 'utf8' }));
});

test('every dashboard query returns data from a real cluster, and no alert fires', async (t) => {
  let log = '';
  const servers = await ServerCluster.start(3, {
    arguments: ['--listen-http', '127.0.0.1:0'],
    log: (_node, text) => (log += text),
  });
  t.teardown(() => servers.dispose());
  const targets = [...log.matchAll(/metrics at http:\/\/([\d.:]+)/g)].map(([, at = '']) => at);
  t.is(targets.length, 3);
  const prometheus = await Prometheus.start(t, { targets });
  const client = await connect(servers.url());
  t.teardown(() => client.close());
  const space = client.space('default');
  const quotas = { maxTuples: 1_000, maxBytes: 1_000_000, keepDone: '1d' };
  await client.admin.setSpaceQuotas('default', quotas);
  const ask = (expr: string): Promise<readonly unknown[]> =>
    prometheus.query(
      expr.replaceAll('$__rate_interval', '20s').replaceAll(/\$(namespace|job|space)/g, '.*'),
    );
  // Prometheus needs two measurements of a counter.
  let empty = queries;
  for (let tries = 0; empty.length > 0 && tries < 120; tries += 1) {
    await space.write(['job', tries]);
    if (tries % 2 === 0) await space.take(['job', tries]);
    await t.throwsAsync(client.admin.createSpace('default'));
    await pause(1_000);
    const results = await Promise.all(queries.map(({ expr }) => ask(expr)));
    empty = queries.filter((_, index) => results[index]?.length === 0);
  }
  t.not(queries.length, 0);
  t.deepEqual(empty, []);
  t.deepEqual(await prometheus.firing(), []);
  // An alert on a metric that does not exist would never fire.
  const text = await (await fetch(`http://${targets[0]}/metrics`)).text();
  const used = alerts.flatMap(
    ({ expr }) => expr.match(/\b(tuplet|grpc|nodejs|process)_\w+/g) ?? [],
  );
  t.deepEqual(
    used.filter((name) => !text.includes(`\n${name}`) && !name.startsWith('grpc_code')),
    [],
  );
  const kinds = alerts.flatMap(({ expr }) =>
    [...expr.matchAll(/kind="(\w+)"/g)].map(([, kind]) => kind),
  );
  const exported = [...text.matchAll(/^tuplet_alarm\{kind="(\w+)"/gm)].map(([, kind]) => kind);
  t.deepEqual(kinds.sort(), exported.sort(), 'each kind of alarm has an alert');
});
