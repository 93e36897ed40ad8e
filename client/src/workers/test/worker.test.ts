import test from 'ava';
import type { Claim } from '../../claims/claim.ts';
import { cancelled, claimLost, timedOut } from '../../engine/reasons.ts';
import { TupletError } from '../../error.ts';
import { ClaimingWorker, type WorkerHost } from '../worker.ts';
import type { Handler, WorkerOptions } from '../worker-options.ts';

/** A claim whose calls fail with these errors, one after the other, and then succeed. */
function claimThatFails(...errors: Error[]): { readonly calls: string[]; readonly claim: Claim } {
  const calls: string[] = [];
  const call = (name: string) => async (): Promise<void> => {
    calls.push(name);
    const error = errors.shift();
    claim.isSettled = error === undefined || error.message === claimLost().message;
    if (error !== undefined) throw error;
  };
  const claim = {
    tuple: ['job'],
    isSettled: false,
    complete: call('complete'),
    fail: call('fail'),
    release: call('release'),
  };
  return { calls, claim: claim as unknown as Claim };
}

/** Waits until the worker is stopped. */
function untilStopped(signal: AbortSignal): Promise<never> {
  return new Promise((_resolve, reject) => {
    const stop = (): void => reject(cancelled(true, undefined));
    if (signal.aborted) stop();
    else signal.addEventListener('abort', stop);
  });
}

function hostOf(claim: WorkerHost<unknown[]>['claim']): WorkerHost<unknown[]> {
  return { ready: async () => {}, claim, soon: setImmediate };
}

/** A worker for one claim. After that it waits until it is stopped. */
function workerFor(
  claim: Claim,
  options: WorkerOptions<unknown[]> = {},
  handler: Handler<unknown[]> = () => undefined,
): ClaimingWorker<unknown[]> {
  const claims = [claim];
  const next = async (_max: number, signal: AbortSignal): Promise<Claim[]> =>
    claims.length > 0 ? claims.splice(0) : untilStopped(signal);
  return new ClaimingWorker(hostOf(next), handler, options);
}

test('an unanswered completion is repeated, so that the tuple does not stay claimed', async (t) => {
  const { calls, claim } = claimThatFails(timedOut(false, 5, undefined));
  const worker = workerFor(claim, { onFailure: () => t.fail() });
  while (!claim.isSettled) await new Promise(setImmediate);
  await worker.close();
  t.deepEqual(calls, ['complete', 'complete']);
});

test('if a repeated completion finds no claim, the error says that the first may have succeeded', async (t) => {
  const unknown = timedOut(false, 5, undefined);
  const { calls, claim } = claimThatFails(unknown, claimLost());
  const error = await new Promise((resolve) => {
    workerFor(claim, { onFailure: resolve });
  });
  t.is(error, unknown);
  t.deepEqual(calls, ['complete', 'complete']);
});

const noRoom = new TupletError({
  ...{ code: 'RESOURCE_EXHAUSTED', definite: true, retryable: false, operation: 'complete' },
  ...{ reason: 'SPACE_FULL', message: 'space jobs is full' },
});

test('if the results have no room, the tuple returns later and does not count as failed', async (t) => {
  const { calls, claim } = claimThatFails(noRoom);
  const failures: unknown[] = [];
  const worker = workerFor(claim, { onFailure: (error) => void failures.push(error) });
  while (!claim.isSettled) await new Promise(setImmediate);
  await worker.close();
  t.deepEqual(calls, ['complete', 'release']);
  t.is((failures[0] as TupletError).reason, 'SPACE_FULL');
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
    const [first, second] = [claimThatFails(), claimThatFails()];
    const claims = [first.claim, second.claim];
    const next = async (_max: number, signal: AbortSignal): Promise<Claim[]> =>
      claims.length > 0 ? claims.splice(0, 1) : untilStopped(signal);
    // Without `onFailure`, the worker prints a warning with the thrown value.
    const worker = new ClaimingWorker(hostOf(next), handler, {});
    while (second.calls.length === 0) await new Promise(setImmediate);
    await worker.close();
    t.deepEqual([first.calls, second.calls], [['fail'], ['fail']]);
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
  const { claim } = claimThatFails(noRoom);
  const warned = warningWith('parcel');
  const worker = workerFor({ ...claim, tuple: ['parcel'], failures: 0 } as Claim, {});
  const text =
    /^there is no room for the results of tuple \w+ \(parcel\); a worker repeats the work after 5 s$/;
  t.regex((await warned).message, text);
  await worker.close();
});

test('the warning for a failed tuple names it, and shows none of its data', async (t) => {
  const { claim } = claimThatFails();
  const order = { id: 17, customer: { name: 'Ann' }, items: [{ article: 'desk' }] };
  const warned = warningWith('order');
  const worker = workerFor({ ...claim, tuple: ['order', order], failures: 0 } as Claim, {}, () => {
    throw new Error('out of stock');
  });
  t.regex((await warned).message, /^a worker failed to process tuple \w+ \(order\) \(attempt 1\)$/);
  await worker.close();
});

test('a handler that hangs after its claim was lost does not occupy its slot for good', async (t) => {
  const hanging = { ...claimThatFails().claim, isLost: false, tuple: ['hangs'] };
  const { calls, claim } = claimThatFails();
  const claims = [hanging as unknown as Claim, claim];
  const failures: unknown[] = [];
  const worker = new ClaimingWorker(
    hostOf(async (max, signal) =>
      claims.length > 0 ? claims.splice(0, max) : untilStopped(signal),
    ),
    ([kind]) => {
      if (kind !== 'hangs') return undefined;
      hanging.isLost = true;
      return new Promise(() => {});
    },
    { onFailure: (error, { tuple }) => failures.push(tuple, (error as TupletError).reason) },
  );
  while (!claim.isSettled) await new Promise((resolve) => setTimeout(resolve, 100));
  await worker.close();
  t.deepEqual(calls, ['complete']);
  t.deepEqual(failures, [['hangs'], 'CLAIM_LOST']);
});

test('a worker ends when more handlers hang for a minute than may run', async (t) => {
  const hangs = (): Claim => ({ ...claimThatFails().claim, isLost: false }) as unknown as Claim;
  const { setInterval: startTimer } = globalThis;
  let looks = 0;
  // Checks every 10 ms instead of every second.
  globalThis.setInterval = ((poll: () => void) =>
    startTimer(() => {
      looks += 1;
      poll();
    }, 10)) as typeof setInterval;
  const worker = new ClaimingWorker(
    hostOf(async () => [hangs()]),
    (_, claim) => {
      Object.assign(claim, { isLost: true });
      return new Promise(() => {});
    },
    { onFailure: () => {} },
  );
  globalThis.setInterval = startTimer;
  const error = await t.throwsAsync(worker.done, { instanceOf: TupletError });
  t.regex(error.message, /^2 handlers still run .* restart the process$/);
  t.true(looks >= 60, `${looks} checks`);
  await worker.close();
});

test('`done` resolves when the last results are written', async (t) => {
  const { calls, claim } = claimThatFails();
  let write = (): void => {};
  const written = new Promise<void>((resolve) => {
    write = resolve;
  });
  const slow = { ...claim, complete: () => written.then(() => claim.complete()) };
  const worker = workerFor(slow as unknown as Claim);
  for (let turn = 0; turn < 5; turn += 1) await new Promise(setImmediate);
  const stopped = worker.close();
  const done = worker.done.then(() => calls.length);
  await new Promise(setImmediate);
  write();
  t.is(await done, 1);
  await stopped;
});

test('a tuple that arrives after `close` is given back', async (t) => {
  const { calls, claim } = claimThatFails();
  const worker = await new Promise<ClaimingWorker<unknown[]>>((requested) => {
    const claimLate = (_max: number, signal: AbortSignal): Promise<Claim[]> => {
      requested(its);
      return new Promise((resolve) => signal.addEventListener('abort', () => resolve([claim])));
    };
    const its = new ClaimingWorker(hostOf(claimLate), () => undefined, {});
  });
  await worker.close();
  await worker.done;
  t.deepEqual(calls, ['release']);
});

test('`close` does not wait for an unavailable partition, but its tuples are settled later', async (t) => {
  const down = (): Error => timedOut(false, 5, undefined);
  const { calls, claim } = claimThatFails(down(), down());
  const late = claimThatFails(down());
  const claims = [claim, late.claim];
  const worker = new ClaimingWorker(
    hostOf(async (_max, signal) => (claims.length > 0 ? claims.splice(0) : untilStopped(signal))),
    () => void worker.close(),
    {},
  );
  await worker.done;
  t.deepEqual([calls, late.calls], [['complete'], ['release']]);
  while (!claim.isSettled || !late.claim.isSettled) await new Promise(setImmediate);
  t.deepEqual(calls, ['complete', 'complete', 'complete']);
  t.deepEqual(late.calls, ['release', 'release']);
});

test('a claim that was lost while it waited for a free slot gets no handler', async (t) => {
  const handled: unknown[] = [];
  const first = claimThatFails().claim;
  const lost = { ...claimThatFails().claim, tuple: ['lost'], isLost: false };
  const claims = [first, lost as unknown as Claim, claimThatFails().claim];
  const worker: ClaimingWorker<unknown[]> = new ClaimingWorker(
    // The server returns more tuples than there are slots, so that the others wait.
    hostOf(async (_max, signal) => (claims.length > 0 ? claims.splice(0) : untilStopped(signal))),
    async ([tag]) => {
      handled.push(tag);
      lost.isLost = true;
    },
    {},
  );
  while (handled.length < 2) await new Promise(setImmediate);
  await worker.close();
  t.deepEqual(handled, ['job', 'job']);
});

test('free slots share a few requests, and never get more tuples than there are slots', async (t) => {
  const requests: number[] = [];
  const running = new Set<() => void>();
  let [open, most] = [0, 0];
  const claimMany = async (max: number, signal: AbortSignal): Promise<Claim[]> => {
    requests.push(max);
    if (requests.length > 8) await untilStopped(signal);
    open += max;
    most = Math.max(most, open);
    return Array.from({ length: max }, () => claimThatFails().claim);
  };
  const worker = new ClaimingWorker(
    hostOf(claimMany),
    async () => {
      await new Promise<void>((resolve) => running.add(resolve));
      return undefined;
    },
    { concurrency: 10 },
  );
  for (let round = 0; round < 2; round += 1) {
    while (running.size < 10) await new Promise(setImmediate);
    // All handlers finish at the same time.
    for (const finish of running) finish();
    running.clear();
    open = 0;
  }
  await worker.close();
  t.is(most, 10);
  t.deepEqual(requests.slice(0, 8), [3, 3, 2, 2, 3, 3, 2, 2]);
});

test('a slot continues after a while if the partition of its last tuple is unavailable', async (t) => {
  const stuck = { ...claimThatFails().claim, complete: () => new Promise(() => {}) };
  const next = claimThatFails();
  const claims = [stuck as unknown as Claim, next.claim];
  const claimOne = async (_max: number, signal: AbortSignal): Promise<Claim[]> =>
    claims.length > 0 ? claims.splice(0, 1) : untilStopped(signal);
  const worker = new ClaimingWorker(hostOf(claimOne), () => undefined, {});
  const begun = performance.now();
  while (!next.claim.isSettled) await new Promise((resolve) => setTimeout(resolve, 20));
  t.deepEqual(next.calls, ['complete']);
  t.true(performance.now() - begun >= 900, 'otherwise results of a slot are written in order');
  t.is(await Promise.race([worker.close(), 'still settling']), 'still settling');
});

test('a handler can await `close` of its own worker, and its results are still written', async (t) => {
  const { calls, claim } = claimThatFails();
  const worker = workerFor(claim, {}, async () => {
    await new Promise(setImmediate);
    await Promise.all([worker.close()]);
  });
  await worker.done;
  t.deepEqual(calls, ['complete']);
});

test('a handler that stops another worker waits for its handlers', async (t) => {
  const order: string[] = [];
  let release = (): void => {};
  const other = workerFor(claimThatFails().claim, {}, async () => {
    await new Promise<void>((resolve) => {
      release = resolve;
    });
    order.push('other');
  });
  const worker = workerFor(claimThatFails().claim, {}, async () => {
    setImmediate(release);
    await other.close();
    order.push('mine');
  });
  while (order.length < 2) await new Promise(setImmediate);
  await worker.close();
  t.deepEqual(order, ['other', 'mine']);
});

test('results are sent between handlers that block the event loop', async (t) => {
  const events: string[] = [];
  const claims = [1, 2, 3, 4].map((n) => {
    const { claim } = claimThatFails();
    const complete = async (): Promise<void> => {
      // Sending takes more than one turn of the event loop.
      await new Promise(setImmediate);
      await new Promise(setImmediate);
      events.push(`result ${n}`);
      await claim.complete();
    };
    return { ...claim, tuple: [n], complete } as unknown as Claim;
  });
  const worker = new ClaimingWorker(
    hostOf(async (max, signal) =>
      claims.length > 0 ? claims.splice(0, max) : untilStopped(signal),
    ),
    ([n]) => {
      events.push(`handler ${n}`);
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 50);
    },
    { concurrency: 4 },
  );
  while (events.length < 8) await new Promise(setImmediate);
  await worker.close();
  const expected = [1, 2, 3, 4].flatMap((n) => [`handler ${n}`, `result ${n}`]);
  t.deepEqual(events, expected);
});

test('an invalid option or handler is rejected at once', (t) => {
  const { claim } = claimThatFails();
  const code = 'INVALID_ARGUMENT';
  t.like(
    t.throws(() => workerFor(claim, { concurrency: 0 })),
    { code, field: 'concurrency' },
  );
  t.like(
    t.throws(() => workerFor(claim, { onFailure: 5 as never })),
    { code, field: 'onFailure' },
  );
  t.like(
    t.throws(
      () =>
        new ClaimingWorker(
          hostOf(async () => [claim]),
          undefined as never,
          {},
        ),
    ),
    { code, field: 'handler' },
  );
});
