/** What a worker that names many jobs costs its node, with a router that the test plays. */

import { EventEmitter } from 'node:events';
import { WorkRequest } from '@tuplet/proto/contract';
import test from 'ava';
import { Lineage } from '../../../core/cluster/lineage.ts';
import type { AnswerListener, Request } from '../../../node/calls/router/requests/request.ts';
import { WorkStream } from '../work-stream.ts';

function resume(sessions: readonly number[], slices?: object) {
  const ignore = (): void => {};
  const seen = { bytes: 0, renewals: 0, commits: 0, isPaused: false };
  const account = {
    slices,
    rejection: ignore,
    add: (_: string, bytes: number) => (seen.bytes += bytes),
  };
  const caller = {
    permissions: {},
    owner: { account },
    rejectionOf: ignore,
    rejectionOfCall: ignore,
  };
  const stream = Object.assign(new EventEmitter(), {
    caller,
    getPeer: () => '',
    write: ignore,
    isPaused: () => seen.isPaused,
    pause: () => (seen.isPaused = true),
    resume: () => (seen.isPaused = false),
  });
  const calls: AnswerListener[] = [];
  const turns: (() => void)[] = [];
  const call = ({ kind }: Request, listener: AnswerListener): void => {
    if (kind === 'keep-session') seen.renewals += 1;
    if (kind === 'commit') seen.commits += 1;
    calls.push(listener);
  };
  const ports = {
    router: {
      call,
      charges: { rejection: ignore, set: ignore, release: ignore },
      spaces: {
        lineage: new Lineage(1),
        resolve: () => ({ reason: 'SPACE_NOT_FOUND' }),
        onChange: () => ignore,
      },
    },
    view: {},
    clock: {
      monotonicMs: () => 0,
      after: () => ignore,
      soon: (run: () => void) => turns.push(run),
    },
    limits: {},
    workers: new Set(),
    failed: (error: unknown) => {
      throw error;
    },
    isLeaving: () => false,
    soon: (run: () => void) => turns.push(run),
  };
  new WorkStream(stream as never, ports as never).start();
  const running = sessions.map((id) => ({
    claim: { tupleId: id, revision: 1 },
    sessionId: id,
    sequence: 1,
  }));
  stream.emit('data', WorkRequest.encode({ start: { template: new Uint8Array(), running } }));
  return { seen, stream, calls, turns };
}

const many = Array.from({ length: 1_000 }, (_, at) => at + 1);

test('a worker counts in its account from its start until its last call has ended [10.10]', (t) => {
  const { seen, stream, calls, turns } = resume(many);
  t.true(seen.bytes > 1e6);
  stream.emit('cancelled');
  for (const run of turns.splice(0)) run();
  t.true(seen.bytes > 1e6);
  while (calls.length + turns.length > 0) {
    calls.shift()?.({ reason: 'SESSION_EXPIRED', message: '' }, 0, 0);
    turns.shift()?.();
  }
  t.is(seen.bytes, 0);
});

test('an idle worker counts in its account as it does in its space [10.10]', (t) => {
  t.true(resume([]).seen.bytes >= 96 * 1_024);
});

test('the sessions of a worker are renewed a few at a time [10.10]', (t) => {
  const { seen, turns } = resume(many);
  turns.shift()?.();
  t.true(seen.renewals < 100);
  for (const run of turns) run();
  t.is(seen.renewals, many.length);
});

const reports = many.map((tupleId) => {
  const kind = { kind: 'complete', value: { tupleId, revision: 1 } } as const;
  return { id: 1, commit: { changes: [{ kind }] } };
});

test('open reports count in the account at once, also with an id [10.10]', (t) => {
  const { seen, stream } = resume([]);
  stream.emit('data', WorkRequest.encode({ reports }));
  t.true(seen.bytes > 500_000);
});

test('a message waits undecoded while its user has used up the turn [10.10]', (t) => {
  const waiting: (() => void)[] = [];
  const { seen, stream } = resume([], { now: (run: () => void) => waiting.push(run) });
  waiting.shift()?.();
  stream.emit('data', WorkRequest.encode({ reports }));
  t.true(seen.isPaused && seen.bytes < 110_000);
  waiting.shift()?.();
  t.like(seen, { commits: 1, isPaused: false });
});

test('a worker that names many jobs starts over several turns, and counts at once [10.10]', (t) => {
  const { seen, turns } = resume(Array.from({ length: 16_000 }, () => 1));
  t.true(seen.isPaused && seen.bytes > 16e6 && seen.renewals === 0);
  for (const run of turns) run();
  t.like(seen, { renewals: 1, isPaused: false });
});
