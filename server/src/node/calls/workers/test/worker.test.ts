/** The calls that a node makes for a worker. The test plays the worker and its only partition. */

import test from 'ava';
import { HandClock } from '../../../../../test/router/bench.ts';
import { Lineage } from '../../../../core/cluster/lineage.ts';
import {
  type Answer,
  type Request,
  type RequestedChange,
  transactionOf,
} from '../../router/requests/request.ts';
import type { WorkerOptions } from '../messages.ts';
import { Worker } from '../worker.ts';
import type { WorkerPorts } from '../worker-context.ts';

function start(concurrency: number) {
  const clock = new HandClock();
  const calls: { request: Request; answer: (answer: Answer) => void }[] = [];
  const ports: WorkerPorts = {
    clock,
    spaces: {
      lineage: new Lineage(1),
      onChange: () => () => {},
      resolve: () => ({ reason: 'NO_LEADER', message: '' }),
    } as never,
    call: (request, answer) => {
      calls.push({ request, answer });
      return () => {};
    },
    send: () => {},
    isCongested: () => false,
    wake: () => {},
    end: () => {},
  };
  const options = { concurrency, claim: {}, batchWaitMs: 0, leaseMs: 60_000 } as WorkerOptions;
  const worker = new Worker(options, ports);
  const open = (kind: Request['kind']) => calls.filter(({ request }) => request.kind === kind);
  const answer = (kind: Request['kind'], reply: Answer): void => {
    const at = calls.findIndex(({ request }) => request.kind === kind);
    calls.splice(at, 1)[0]?.answer(reply);
    worker.advance();
  };
  let lastId = 0;
  /** Gives the oldest take all the jobs that it wants. */
  const fill = (): void => {
    const tuples = Array.from({ length: takeSizes()[0] ?? 0 }, () => {
      return { id: ++lastId, revision: 1, writtenAtMs: 0, bytes: new Uint8Array() };
    });
    answer('take', { kind: 'found', tuples } as never);
  };
  const takeSizes = (): number[] =>
    open('take').map(({ request }) => (request.kind === 'take' ? request.max : 0));
  const pass = (ms: number): void => {
    for (let passed = 0; passed < ms; passed += 10) {
      clock.advance(10);
      worker.advance();
    }
  };
  for (const _ of worker.start(undefined, []));
  worker.advance();
  answer('open-session', { kind: 'session-opened', session: 1 } as never);
  return { worker, open, fill, takeSizes, pass };
}

test('a job that runs for long is watched', (t) => {
  const { worker, open, fill, pass } = start(1);
  worker.pong(1);
  fill();
  pass(200);
  t.is(open('watch-claim').length, 1);
});

test('after a slow round trip, a job is watched later', (t) => {
  const { worker, open, fill, pass } = start(1);
  pass(300);
  worker.pong(1);
  fill();
  pass(1_000);
  t.is(open('watch-claim').length, 0);
  pass(400);
  t.is(open('watch-claim').length, 1);
});

test('after a very slow round trip, a job is still watched within seconds', (t) => {
  const { worker, open, fill, pass } = start(1);
  pass(2_000);
  worker.pong(1);
  fill();
  pass(2_200);
  t.is(open('watch-claim').length, 1);
});

test('one take asks one backlog for all free slots [X4]', (t) => {
  const { worker, fill, takeSizes } = start(16);
  while (takeSizes().length > 0) fill();
  for (let tuple = 1; tuple <= 16; tuple += 1) {
    const claim = { kind: 'claim', claim: { tuple, revision: 1 } } as RequestedChange;
    const item = { tuple, revision: 1, outcome: { kind: 'complete', ...transactionOf([claim]) } };
    worker.report({ id: 0, item } as never);
  }
  worker.advance();
  t.deepEqual(takeSizes(), [16]);
});
