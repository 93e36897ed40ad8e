/** The worker of the SDK, with a node that the tests play. */
import { mock } from 'node:test';
import { setImmediate as turn } from 'node:timers/promises';
import { type ErrorReason, encodeTuple, statusOf } from '@tuplet/proto';
import {
  type Report,
  type Settlement,
  WorkRequest,
  WorkResponse,
  type WorkResponseInit,
} from '@tuplet/proto/contract';
import test, { type ExecutionContext } from 'ava';
import { callerOf } from '../../base/error-call-site.ts';
import { Failure } from '../../claims/failure.ts';
import type { CallEvents } from '../../grpc/call.ts';
import { streamEnded } from '../../grpc/errors.ts';
import { t as m, PreparedTemplate } from '../../tuples/template.ts';
import { StreamWorker, type WorkerHost } from '../worker.ts';
import type { Handler, WorkerOptions } from '../worker-api.ts';

async function until(isSo: () => unknown): Promise<void> {
  while (!isSo()) await turn();
}

const never = (): Promise<never> => new Promise(() => {});
const claimOf = (id: number) => ({ tupleId: id, revision: 7 });
const status = (reason: ErrorReason) => statusOf({ reason, message: 'why' });

/** A report with a commit, in the form of the other reports. `changes` has the kinds of the changes after the first. */
interface Completion {
  readonly claim: unknown;
  readonly action: { readonly kind: string | undefined };
  readonly changes: readonly (string | undefined)[];
}

class FakeNode {
  readonly worker: StreamWorker;
  readonly requests: WorkRequest[] = [];
  /** The reports that `next` has not returned yet. */
  readonly reports: Report[] = [];
  readonly failures: unknown[] = [];
  events: CallEvents | undefined;

  constructor(t: ExecutionContext, handler: Handler<unknown[]>, options: object = {}) {
    const send = (bytes: Uint8Array): void => {
      const request = WorkRequest.decode(bytes);
      this.requests.push(request);
      this.reports.push(...request.reports);
      if (request.quit) setImmediate(() => this.events?.closed());
    };
    const host: WorkerHost = {
      admin: {} as never,
      leaseMs: 60_000,
      random: { uint32: () => 0 },
      workers: new Set(),
      heartbeatThread: { start: async () => {}, claimed: () => {} } as never,
      openWork: (events) => {
        this.events = events;
        return { send, close: () => {} };
      },
      serverCount: 1,
      reaches: () => true,
    };
    const template = new PreparedTemplate([m.rest]);
    const traces = { isOn: false };
    const space = { traces, calls: { traces } } as never;
    const source = {
      name: 'default',
      space,
      template,
      converter: template,
      caller: callerOf(send),
    };
    const onFailure: WorkerOptions<unknown>['onFailure'] = (error) => this.failures.push(error);
    this.worker = new StreamWorker(host, source, handler, { onFailure, ...options });
    t.teardown(() => this.worker.disconnect());
  }

  async send(response: WorkResponseInit): Promise<void> {
    await until(() => this.events);
    this.events?.message(WorkResponse.encode({ ping: 1, sessionId: 5, ...response }));
    await turn();
  }

  assign(...ids: readonly number[]): Promise<void> {
    const jobs = ids.map((id) => {
      const stored = { ...claimOf(id), tuple: encodeTuple(['order', id, 'Ann']) };
      return { claim: claimOf(id), stored, batchSize: 1, sessionId: 5, sequence: id };
    });
    return this.send({ jobs });
  }

  interrupt(id: number): Promise<void> {
    return this.send({ interruptions: [{ claim: claimOf(id), why: status('CLAIM_LOST') }] });
  }

  /** Waits for the next report, and replies to it, unless `reply` is `lost`. */
  async next(reply?: ErrorReason | 'lost'): Promise<Settlement | Completion> {
    await until(() => this.reports.length > 0);
    const { id, settle, commit } = this.reports.shift() as Report;
    if (reply !== 'lost') await this.send({ replies: [{ id, error: reply && status(reply) }] });
    if (settle !== null) return settle;
    const [first, ...others] = (commit?.changes ?? []).map(({ kind }) => kind);
    return {
      claim: first?.value,
      action: { kind: first?.kind },
      changes: others.map((each) => each?.kind),
    };
  }

  cut(): void {
    this.events?.closed(streamEnded());
    this.events = undefined;
  }

  /** Ends the stream of a worker that drains. */
  async drained(): Promise<void> {
    await until(() => this.requests.some(({ drain }) => drain));
    this.events?.closed();
  }
}

test('a new stream names the jobs whose end has no reply, and repeats these ends', async (t) => {
  const node = new FakeNode(t, ([, id]) => (id === 3 ? never() : []), { concurrency: 3 });
  await node.assign(1, 2, 3);
  await node.next();
  await node.next('lost');
  node.cut();
  await node.send({});
  const { start } = node.requests.findLast(({ start }) => start) ?? {};
  t.like(start, { lastSessionId: 5, running: [{ sequence: 2, stored: null }, { sequence: 3 }] });
  t.like(await node.next('CLAIM_LOST'), { claim: { tupleId: 2 }, action: { kind: 'complete' } });
  t.deepEqual(node.failures, [], 'the first sending may have completed the job');
});

test('a worker that moves with the reply to its last report names no running job', async (t) => {
  const node = new FakeNode(t, () => []);
  await node.assign(1);
  await until(() => node.reports.length > 0);
  const replies = node.reports.map(({ id }) => ({ id }));
  await node.send({ replies, move: { address: 'other:7447', ticket: 'ticket' } });
  await turn();
  const { start } = node.requests.findLast(({ start }) => start) ?? {};
  t.deepEqual([start?.ticket, start?.running], ['ticket', []]);
});

test('a completion that finds no claim at its first sending is a failure', async (t) => {
  const node = new FakeNode(t, () => []);
  await node.assign(1);
  await node.next('CLAIM_LOST');
  t.like(node.failures, [{ reason: 'CLAIM_LOST' }]);
});

test('a conflict repeats the transaction of a completion, and not the handler [15.8]', async (t) => {
  const ran: string[] = [];
  const node = new FakeNode(t, (_, claim) => {
    ran.push('handler');
    return claim.complete((tx) => {
      ran.push('transaction');
      tx.put(['stock', 1]);
    });
  });
  await node.assign(1);
  for (const reply of ['CONFLICT', undefined] as const)
    t.like(await node.next(reply), { action: { kind: 'complete' }, changes: ['put'] });
  t.deepEqual(ran, ['handler', 'transaction', 'transaction']);
  t.deepEqual(node.failures, []);
});

test('a handler can answer a failed condition with other results [15.4]', async (t) => {
  const node = new FakeNode(t, (_, claim) =>
    claim
      .complete((tx) => tx.increment(['stock', m.atLeast(1)], 1, -1))
      .catch(() => [['sold out']]),
  );
  await node.assign(1);
  t.like(await node.next('CONDITION_FAILED'), { changes: ['increment'] });
  t.like(await node.next(), { action: { kind: 'complete' }, changes: ['write'] });
  t.deepEqual(node.failures, []);
});

test('a job fails if a key of its results exists, and is released if a tuple is busy', async (t) => {
  const node = new FakeNode(t, () => [['user', 1]]);
  await node.assign(1);
  await node.next('KEY_EXISTS');
  t.like(await node.next(), { action: { kind: 'fail' } });
  await node.assign(2);
  await node.next('TUPLE_BUSY');
  t.like(await node.next(), { action: { kind: 'release' } });
  t.like(node.failures, { length: 1, 0: { reason: 'KEY_EXISTS' } });
});

test('a completion that the handler does not await keeps its changes', async (t) => {
  const node = new FakeNode(t, (_, claim) => {
    void claim.complete((tx) => turn().then(() => tx.put(['stock', 1])));
  });
  await node.assign(1);
  t.like(await node.next(), { action: { kind: 'complete' }, changes: ['put'] });
});

test('a handler is interrupted if no node answers for `offlineTimeoutMs`', async (t) => {
  const handler: Handler<unknown[]> = (_, { signal }) =>
    new Promise((_, reject) => signal.addEventListener('abort', () => reject(signal.reason)));
  const node = new FakeNode(t, handler, { offlineTimeoutMs: 1 });
  await node.assign(1);
  node.cut();
  await until(() => node.failures.length > 0);
  await node.send({});
  t.like(await node.next(), { action: { kind: 'release' } });
});

test('a claim fails and the worker continues, whatever the handler throws', async (t) => {
  const fails = {
    get: () => {
      throw new Error('cannot be read');
    },
  };
  const revoked = Proxy.revocable({}, {});
  revoked.revoke();
  const rejects = {
    // biome-ignore lint/suspicious/noThenProperty: as a handler can return it
    then: (_: unknown, reject: (error: unknown) => void) => reject(undefined),
  };
  const values: unknown[] = [
    undefined,
    null,
    '',
    0,
    Symbol('why'),
    Object.freeze(new Error('why')),
  ];
  values.push(Object.create(null), { message: Object.create(null) }, new Proxy({}, fails));
  values.push(revoked.proxy, Object.defineProperty(new Error('why'), 'message', fails));
  values.push(Object.defineProperty(new Error('why'), 'stack', fails));
  const handlers: Handler<unknown[]>[] = values.map((thrown) => () => {
    throw thrown;
  });
  handlers.push(() => rejects as never);
  for (const handler of handlers) {
    // Without `onFailure`, the worker prints a warning with the thrown value.
    const node = new FakeNode(t, handler, { onFailure: undefined });
    await node.assign(1, 2);
    for (const _ of [1, 2]) t.like(await node.next(), { action: { kind: 'fail' } });
  }
});

/** Resolves with the next warning of a worker that contains a text. */
function warningWith(text: string): Promise<Error> {
  return new Promise((resolve) => {
    const listen = (warning: Error): void => {
      if (warning.name !== 'TupletWarning' || !warning.message.includes(text)) return;
      process.off('warning', listen);
      resolve(warning);
    };
    process.on('warning', listen);
  });
}

test('the warning for results without room says that the work is repeated', async (t) => {
  const warned = warningWith('tuple 16');
  const node = new FakeNode(t, () => [['parcel']], { onFailure: undefined });
  await node.assign(16);
  await node.next('SPACE_FULL');
  const text =
    'there is no room for the results of tuple 16 (order); a worker repeats the work after 5 s';
  t.is((await warned).message, text);
});

test('the warning for a failed tuple names it, and shows none of its data', async (t) => {
  const warned = warningWith('tuple 17');
  const node = new FakeNode(t, () => Promise.reject(new Error('sold out')), {
    onFailure: undefined,
  });
  await node.assign(17);
  t.is((await warned).message, 'a worker failed to process tuple 17 (order) (attempt 1)');
});

test('a Failure that passes its job to onDead causes no warning', async (t) => {
  const warned = warningWith('tuple 2000');
  const handler = (_: unknown, { id }: { id: number }): never => {
    throw new Failure('declined', { retry: id === 20_002 });
  };
  const node = new FakeNode(t, handler, { onFailure: undefined, onDead: () => [] });
  await node.assign(20_001);
  await node.assign(20_002);
  t.regex((await warned).message, /tuple 20002/);
});

/** Lets the test move the worker's timers, one second at a time. */
function handTimers(t: ExecutionContext): (seconds: number) => void {
  mock.timers.enable({ apis: ['setTimeout'] });
  t.teardown(() => mock.timers.reset());
  return (seconds) => {
    for (let second = 0; second < seconds; second += 1) mock.timers.tick(1_000);
  };
}

test.serial(
  'a handler that hangs loses its slot, and too many of them end the worker',
  async (t) => {
    const pass = handTimers(t);
    const node = new FakeNode(t, never);
    await node.assign(1);
    await node.interrupt(1);
    pass(5);
    t.like(await node.next(), { claim: { tupleId: 1 }, action: { kind: 'release' } });
    t.regex(String(node.failures), /its handler still runs/);
    await node.assign(2);
    await node.interrupt(2);
    pass(59);
    await turn();
    t.is(node.failures.length, 1);
    pass(1);
    await t.throwsAsync(node.worker.done, { message: /2 handlers still run/ });
  },
);

test.serial(
  '`close` waits for the last results, but not for an unavailable partition',
  async (t) => {
    const pass = handTimers(t);
    const node = new FakeNode(t, () => []);
    await node.assign(1);
    await node.next('lost');
    const closed = node.worker.close();
    pass(9);
    t.is(await Promise.race([closed, node.worker.done, turn('open')]), 'open');
    pass(1);
    await closed;
    node.cut();
    await node.send({});
    t.like(await node.next(), { action: { kind: 'complete' } });
  },
);

test('a job that arrives after `close` is given back', async (t) => {
  const node = new FakeNode(t, () => t.fail());
  await node.send({});
  const closed = node.worker.close();
  await node.assign(1);
  t.like(await node.next(), { action: { kind: 'release', value: { unstarted: true } } });
  await node.drained();
  await closed;
});

test('a job waits for a handler that has ended its claim, and gets none if it is lost', async (t) => {
  const ids: unknown[] = [];
  let canEnd = false;
  const node = new FakeNode(t, async ([, id], claim) => {
    ids.push(id);
    await claim.complete();
    await until(() => canEnd);
  });
  await node.assign(1);
  await node.next();
  await node.assign(2);
  await node.interrupt(2);
  canEnd = true;
  t.like(await node.next(), { claim: { tupleId: 2 }, action: { kind: 'release' } });
  t.deepEqual(ids, [1]);
});

test('a handler that has ended its claim is busy until it returns, also on a new stream', async (t) => {
  let canEnd = false;
  const node = new FakeNode(t, (_, claim) => claim.complete().then(() => until(() => canEnd)));
  await node.assign(1);
  await node.next();
  node.cut();
  await node.send({});
  canEnd = true;
  await until(() => node.worker.status().handled === 1);
  const sinceEnd = node.requests.slice(node.requests.findIndex(({ reports }) => reports[0]));
  t.regex(sinceEnd.map(({ busy }) => busy).join(''), /^1+0$/);
});

const waysToCall: Record<string, (close: () => Promise<void>) => Promise<void>> = {
  directly: (close) => turn().then(close),
  'in a race': (close) => Promise.race([turn().then(close), never()]),
  'in a callback': (close) => new Promise((resolve) => setImmediate(() => resolve(close()))),
};

for (const [name, call] of Object.entries(waysToCall))
  test(`a handler can await \`close\` of its own worker ${name}`, async (t) => {
    const node: FakeNode = new FakeNode(t, () => call(() => node.worker.close()));
    await node.assign(1);
    t.like(await node.next(), { action: { kind: 'complete' } });
    await node.drained();
    await node.worker.done;
  });

test('a handler that closes another worker waits for it', async (t) => {
  const other = new FakeNode(t, () => []);
  await other.send({});
  const node = new FakeNode(t, () => other.worker.close());
  await node.assign(1);
  await turn();
  t.deepEqual(node.reports, []);
  await other.drained();
  await node.next();
});

test('results are sent between handlers that block the event loop', async (t) => {
  const sent: number[] = [];
  const block = (): void => {
    sent.push(node.reports.length);
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 15);
  };
  const node: FakeNode = new FakeNode(t, block, { concurrency: 3 });
  await node.assign(1, 2, 3);
  await until(() => sent.length === 3);
  t.deepEqual(sent, [0, 1, 2]);
});

test('an invalid option or handler is rejected at once', (t) => {
  const starts = {
    concurrency: () => new FakeNode(t, never, { concurrency: 0 }),
    onFailure: () => new FakeNode(t, never, { onFailure: 5 }),
    handler: () => new FakeNode(t, undefined as never),
  };
  for (const [field, start] of Object.entries(starts))
    t.like(t.throws(start), { code: 'INVALID_ARGUMENT', field });
});
