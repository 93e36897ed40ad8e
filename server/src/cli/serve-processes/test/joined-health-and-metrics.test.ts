import test from 'ava';
import type { Page } from '../../../edge/monitoring/http-port.ts';
import { collect, metricsText, value, values } from '../../../edge/monitoring/metric.ts';
import { joinedPage } from '../joined-health-and-metrics.ts';

function joined(path: string, ...pages: readonly (Page | undefined)[]): Promise<Page> {
  const processes = pages.map((page, at) => ({
    process: at + 1,
    restarts: at,
    page: () => Promise.resolve(page),
  }));
  return joinedPage(processes, path, new URLSearchParams());
}

test('each metric is described once, and has the samples of all processes', async (t) => {
  const metrics = [value('a', 'A.', () => 1), values('b', 'B.', () => [[{ x: '{y} z' }, 2]])];
  const own = { status: 200, metrics: metrics.map(collect) } as const;
  const page = await joined('/metrics', own, undefined, own);
  const text = await metricsText('metrics' in page ? page.metrics : []);
  t.deepEqual(
    text.split('\n').filter((line) => line !== '' && !line.includes(' tuplet_process')),
    [
      ...['# HELP a A.', '# TYPE a gauge', 'a{process="1"} 1', 'a{process="3"} 1'],
      ...[
        '# HELP b B.',
        '# TYPE b gauge',
        'b{process="1",x="{y} z"} 2',
        'b{process="3",x="{y} z"} 2',
      ],
      ...[1, 0, 1].map((up, at) => `tuplet_process_up{process="${at + 1}"} ${up}`),
      ...[0, 1, 2].map((count) => `tuplet_process_restarts_total{process="${count + 1}"} ${count}`),
    ],
  );
});

test('a server is ready when all its processes are', async (t) => {
  const ready = { status: 200, text: 'ok\n' } as const;
  t.deepEqual(await joined('/readyz', ready, ready), ready);
  const behind = { status: 503, text: '[-]replicas failed: late\nreadyz check failed\n' } as const;
  t.deepEqual(await joined('/readyz', ready, behind, undefined), {
    status: 503,
    text: '[-]replicas failed: late (process 2)\n[-]process failed: it does not run, or does not answer (process 3)\nreadyz check failed\n',
  });
});
