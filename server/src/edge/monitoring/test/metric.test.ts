import test from 'ava';
import { Durations } from '../../../base/duration-histogram.ts';
import { collect, metricsText, value, values } from '../metric.ts';

test('metrics have the text format of Prometheus', async (t) => {
  const times = new Durations([0.001, 1]);
  for (const ms of [1, 500, 4_000]) times.add(ms);
  const metrics = [
    value('tuplet_sessions', 'Number of sessions.', () => 3),
    value('tuplet_unknown', 'Not measured yet.', () => undefined),
    values('tuplet_calls_total', 'Number of calls.', () => [[{ method: 'Take', code: 'OK' }, 7]]),
    values('tuplet_seconds', 'How long.', () => [[{}, times]]),
  ];
  t.is(
    await metricsText(metrics.map(collect)),
    `# HELP tuplet_sessions Number of sessions.
# TYPE tuplet_sessions gauge
tuplet_sessions 3

# HELP tuplet_calls_total Number of calls.
# TYPE tuplet_calls_total counter
tuplet_calls_total{method="Take",code="OK"} 7

# HELP tuplet_seconds How long.
# TYPE tuplet_seconds histogram
tuplet_seconds_bucket{le="0.001"} 1
tuplet_seconds_bucket{le="1"} 2
tuplet_seconds_bucket{le="+Inf"} 3
tuplet_seconds_sum 4.501
tuplet_seconds_count 3
`,
  );
});
