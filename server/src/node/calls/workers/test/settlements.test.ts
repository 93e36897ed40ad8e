/** The reports of jobs, with a partition that the test plays. */
import test from 'ava';
import {
  type Answer,
  type Request,
  type RequestedChange,
  transactionOf,
} from '../../router/requests/request.ts';
import { AssignedJobs } from '../assigned-jobs.ts';
import { BatchBackoff } from '../batch-backoff.ts';
import type { Assignment, ReportedItem } from '../messages.ts';
import { Settlements } from '../settlements.ts';
import { WorkerContext } from '../worker-context.ts';

function start(count = 1) {
  const calls: { request: Request; answer: (answer: Answer) => void }[] = [];
  const sent: unknown[] = [];
  const time = { nowMs: 0 };
  const ports = {
    clock: {
      monotonicMs: () => time.nowMs,
      after: (_: number, run: () => void) => setImmediate(run),
    },
    call: (request: Request, answer: () => void) => calls.push({ request, answer }),
    send: (message: unknown) => sent.push(message),
    wake: () => {},
    spaces: { resolve: () => ({ reason: 'NO_LEADER', message: '' }) },
  };
  const options = { concurrency: 4, claim: { timeoutMs: 6_000 }, batchWaitMs: 1_000 };
  const context = new WorkerContext(options as never, ports as never);
  const jobs = new AssignedJobs(context);
  const settlements = new Settlements(
    context,
    { ended: () => {} } as never,
    jobs,
    new BatchBackoff(1),
  );
  const claims = Array.from(
    { length: count },
    (_, at) => ({ tuple: at + 1, revision: 1 }) as Assignment,
  );
  for (const claim of claims) jobs.add([claim], claim.tuple);
  const report = (outcome: ReportedItem['outcome']): void => {
    settlements.receive({ id: 1, item: { ...(claims[0] as Assignment), outcome } });
    settlements.flush();
  };
  /** Completes the jobs in one turn, each with its own additional change. */
  const complete = (...changes: readonly RequestedChange[]): void => {
    for (const [at, claim] of claims.entries()) {
      const transaction = transactionOf([{ kind: 'claim', claim }, ...changes.slice(at, at + 1)]);
      settlements.receive({
        id: at + 1,
        item: { ...claim, outcome: { kind: 'complete', ...transaction } },
      });
    }
    settlements.flush();
  };
  /** The number of changes in each request. */
  const sizes = (): number[] =>
    calls.map(({ request }) =>
      request.kind === 'commit' ? request.transaction.changes.length : 0,
    );
  return { calls, sent, time, claims, jobs, settlements, report, complete, sizes };
}

const tuple = { bytes: Uint8Array.of(7), leaseMs: undefined };
const write: RequestedChange = { kind: 'write', tuple };
const put: RequestedChange = { kind: 'put', tuple, restarts: false };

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
  const { calls, jobs, complete } = start();
  complete();
  jobs.busyHandlers = 1;
  calls[0]?.answer({ reason: 'SPACE_FULL', message: '' });
  t.is(jobs.free, 3);
});

test('a job without room keeps its slot for 5 s, and then waits without its worker [10.4]', (t) => {
  const { calls, sent, time, jobs, settlements, complete } = start();
  const full = { reason: 'SPACE_FULL', message: 'raise the quota' } as const;
  for (time.nowMs of [0, 4_999, 5_000]) {
    complete(write);
    calls.at(-1)?.answer(full);
    t.is(jobs.free, 3);
  }
  settlements.flush();
  t.like(calls.at(-1)?.request, {
    items: [{ outcome: { kind: 'release', lacks: { tuples: 0 } } }],
  });
  calls.at(-1)?.answer({ kind: 'settled', lost: [] });
  t.like(sent, [{ error: full }, { error: full }, { error: { reason: 'CLAIM_LOST' } }]);
  t.is(jobs.free, 4);
});

test('completions that only write share a commit, and others get their own [15.8]', (t) => {
  const { calls, sent, complete, sizes } = start(3);
  complete(write, put, write);
  t.deepEqual(sizes(), [4, 2]);
  calls[0]?.answer({ kind: 'committed' });
  t.like(sent, [
    { kind: 'reply', id: 1, error: undefined },
    { kind: 'reply', id: 3, error: undefined },
  ]);
});

test('the error of one completion does not fail those that share its commit [15.8]', (t) => {
  const { calls, sent, complete, sizes } = start(2);
  complete(write, write);
  const error = { reason: 'KEY_EXISTS', message: '' } as const;
  calls[0]?.answer(error);
  t.deepEqual([sizes(), sent], [[4, 2, 2], []]);
  calls[1]?.answer({ kind: 'committed' });
  calls[2]?.answer(error);
  t.like(sent, [
    { id: 1, error: undefined },
    { id: 2, error },
  ]);
});

for (const reason of ['CONFLICT', 'CONDITION_FAILED', 'KEY_EXISTS', 'TUPLE_BUSY'] as const)
  test(`after ${reason}, a job continues and can be completed again [15.8]`, (t) => {
    const { calls, sent, jobs, settlements, complete, sizes } = start();
    complete(put);
    calls[0]?.answer({ reason, message: '' });
    settlements.flush();
    t.deepEqual([sizes(), jobs.free, settlements.bytes], [[2], 3, 0]);
    complete();
    calls[1]?.answer({ kind: 'committed' });
    t.like(sent, [{ error: { reason } }, { error: undefined }]);
    t.is(jobs.free, 4);
  });

test('the node releases a job whose completion finds it cancelled [5.26]', (t) => {
  const { calls, settlements, complete } = start();
  complete(write);
  calls[0]?.answer({ reason: 'JOB_CANCELLED', message: '', field: 'transaction.changes[0]' });
  settlements.flush();
  t.like(calls[1]?.request, {
    kind: 'settle',
    items: [{ outcome: { kind: 'release', retryMs: 0 } }],
  });
});

test('a step that one partition rejects does not hold up the others of its request [14.4]', (t) => {
  const { calls, sent, claims, settlements } = start(3);
  const outcome = { kind: 'step', name: 'a', result: undefined } as const;
  for (const claim of claims) settlements.receive({ id: claim.tuple, item: { ...claim, outcome } });
  settlements.flush();
  const failure = { reason: 'TUPLE_TOO_LARGE', message: '' } as const;
  calls[0]?.answer({ kind: 'settled', lost: [1, 2], failure });
  calls[1]?.answer({ kind: 'settled', lost: [] });
  calls[2]?.answer(failure);
  t.deepEqual(sent, [
    { kind: 'reply', id: 1, error: undefined },
    { kind: 'reply', id: 2, error: undefined },
    { kind: 'reply', id: 3, error: failure },
  ]);
});
