import { Report, WorkRequest } from '@tuplet/proto/contract';
import test from 'ava';
import { workerJobsMax } from '../../../node/calls/workers/messages.ts';
import { decodeReport, decodeRunning } from '../work-codec.ts';

test('a worker can name as many jobs as it can have [14.3]', (t) => {
  const job = { sessionId: 1, sequence: 1, batchSize: 1_000 };
  const running = Array.from({ length: workerJobsMax }, (_, at) => ({
    ...job,
    claim: { tupleId: at + 1, revision: 1 },
    batchId: 1 + Math.floor(at / job.batchSize),
  }));
  const { start } = WorkRequest.decode(WorkRequest.encode({ start: { running } }), 'reject');
  t.is(start && decodeRunning(start).length, workerJobsMax);
});

test('a report without an id shares no memory with its message [10.10]', (t) => {
  const changes = [
    { kind: { kind: 'complete', value: { tupleId: 1, revision: 1 } } },
    { kind: { kind: 'write', value: { tuple: Uint8Array.of(7) } } },
  ] as const;
  const message = Report.encode({ commit: { changes } });
  const report = decodeReport(Report.decode(message));
  message.fill(0);
  t.like(report, {
    item: { outcome: { changes: [{ kind: 'claim' }, { tuple: { bytes: Uint8Array.of(7) } }] } },
  });
});
