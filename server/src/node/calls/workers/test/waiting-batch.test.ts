import test from 'ava';
import { HandClock } from '../../../../../test/router/bench.ts';
import type { ClaimedJob, WorkerOptions } from '../messages.ts';
import { WaitingBatch } from '../waiting-batch.ts';
import { WorkerContext, type WorkerPorts } from '../worker-context.ts';

test('a job stays out of the next batch if its cancelled watch answers at once', (t) => {
  const clock = new HandClock();
  const ports: Partial<WorkerPorts> = {
    clock,
    call: (_, answered) => () => answered({ kind: 'cancelled' }),
    wake: () => {},
  };
  const options = { batchWaitMs: 60_000, claim: {} } as WorkerOptions;
  const batch = new WaitingBatch(new WorkerContext(options, ports as WorkerPorts), () => t.fail());
  const job = { stored: { writtenAtMs: 0 } } as ClaimedJob;
  batch.add(job);
  clock.advance(1_000);
  t.deepEqual(batch.clear(), [job]);
  clock.advance(5_000);
  t.is(batch.size, 0);
});
