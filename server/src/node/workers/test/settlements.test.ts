/** The reports of one job, with a partition that the test plays. */
import test from 'ava';
import type { Answer, Request, SettleItem } from '../../router/request.ts';
import { AssignedJobs } from '../assigned-jobs.ts';
import { BatchSizes } from '../batch-sizes.ts';
import type { Assignment } from '../messages.ts';
import { Settlements } from '../settlements.ts';
import { WorkerContext } from '../worker-context.ts';

function start() {
  const calls: { request: Request; answer: (answer: Answer) => void }[] = [];
  const ports = {
    clock: { monotonicMs: () => 0, after: (_: number, run: () => void) => setImmediate(run) },
    call: (request: Request, answer: () => void) => calls.push({ request, answer }),
    send: () => {},
    wake: () => {},
  };
  const options = { concurrency: 4, claim: { timeoutMs: 6_000 }, batchWaitMs: 1_000 };
  const context = new WorkerContext(options as never, ports as never);
  const jobs = new AssignedJobs(context);
  const settlements = new Settlements(context, {} as never, jobs, new BatchSizes(1));
  const job = { tuple: 1, revision: 1 } as Assignment;
  jobs.add([job], 1);
  const report = (outcome: SettleItem['outcome']): void => {
    settlements.receive({ id: 1, item: { ...job, outcome } });
    settlements.flush();
  };
  return { calls, jobs, settlements, report };
}

test("a repeated extension of the node does not undo the worker's own one [14.8]", async (t) => {
  const { calls, settlements, report } = start();
  settlements.pauseTimeouts(0);
  settlements.flush();
  calls[0]?.answer({ reason: 'NO_LEADER', message: '' });
  report({ kind: 'extend', timeoutMs: 60_000 });
  await new Promise(setImmediate);
  settlements.pauseTimeouts(0);
  settlements.flush();
  t.like(calls.at(-1)?.request, { items: [{ outcome: { timeoutMs: 60_000 } }] });
});

test('a handler that waits for room for its results uses one slot [14.1]', (t) => {
  const { calls, jobs, report } = start();
  report({ kind: 'complete', results: [] });
  jobs.busyHandlers = 1;
  calls[0]?.answer({ reason: 'SPACE_FULL', message: '' });
  t.is(jobs.free, 3);
});
