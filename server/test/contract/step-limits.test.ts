/** Steps with a limit over a real node (semantics 5.28). */
import { setTimeout as pause } from 'node:timers/promises';
import {
  type Claim,
  type ClusterDescription,
  type Definition,
  t as m,
  metaOf,
  type Space,
} from '@tuplet/client';
import { PermitAction } from '@tuplet/proto/contract';
import test, { type ExecutionContext } from 'ava';
import { BareWorker } from './bare-worker.ts';
import { advanceUntil, startHouse } from './house.ts';

const limited = { limit: 'payments' };
const states = ['ready', 'claimed', 'delayed', 'dead'] as const;

function isWaiting({ waiting }: ClusterDescription): boolean {
  return waiting.some(({ space }) => space === 'limits');
}

/** The claim of a handler that never returns. Only such claims can use limits. */
function claimInWorker(space: Space, template: [string], options = {}): Promise<Claim> {
  return new Promise((resolve) => {
    const handler = (_: unknown, claim: Claim): Promise<never> => new Promise(() => resolve(claim));
    space.worker(template, handler, { onFailure: () => {}, ...options });
  });
}

async function start(t: ExecutionContext, limit: Definition = { concurrency: { total: 1 } }) {
  const house = await startHouse(t);
  const { client, space } = house;
  await client.admin.createSpace('limits');
  await client.space('limits').define('payments', limit);
  let others = 0;
  const claimed = async (options = {}): Promise<Claim> => {
    others += 1;
    const tuple: [string] = [`other ${others}`];
    await space.write(tuple);
    return claimInWorker(space, tuple, options);
  };
  return {
    ...house,
    claimed,
    /** Resolves when a step waits. */
    queued: async (): Promise<void> => {
      while (!isWaiting(await client.admin.describeCluster({ withWaiting: true }))) await pause(10);
    },
    /** Begins a step that runs until the returned function is called. */
    occupy: async (): Promise<() => void> => {
      const claim = await claimed();
      return new Promise((begun) => {
        const run = () => new Promise<void>((end) => begun(end));
        claim.step('hold', run, limited).catch(() => undefined);
      });
    },
  };
}

test('the steps of all workers share a limit, also if their space is full [5.28]', async (t) => {
  const { client, space, sdkClient } = await start(t, { concurrency: { total: 3 } });
  await space.writeMany(Array.from({ length: 12 }, (_, at) => ['job', at]));
  await client.admin.setSpaceQuotas('jobs', { maxTuples: 12 });
  let [running, most] = [0, 0];
  const call = async (): Promise<void> => {
    running += 1;
    most = Math.max(most, running);
    while (most < 3) await pause(5);
    await pause(10);
    running -= 1;
  };
  const seen: unknown[] = [];
  const handler = async ([tag]: readonly unknown[], claim: Claim): Promise<void> => {
    seen.push(tag);
    await Promise.all(['charge', 'fee'].map((name) => claim.step(name, call, limited)));
  };
  const spaces = [space, (await sdkClient()).space('jobs')];
  const workers = spaces.map((each) => each.worker([m.any, m.rest], handler, { concurrency: 4 }));
  while ((await space.count()) > 0) await pause(10);
  for (const worker of workers) await worker.close();
  t.deepEqual([most, seen], [3, Array(12).fill('job')]);
});

test('a retry counts again, and a stored step does not [5.28]', async (t) => {
  const { node, space, queued } = await start(t, { rate: { total: '2/600000ms' } });
  await space.write(['job']);
  const first = space.worker(['job'], async (_, claim) => {
    await t.throwsAsync(
      claim.step('charge', () => Promise.reject(new Error('no answer')), limited),
    );
    t.is(await claim.step('charge', () => 17, limited), 17);
    await first.close();
    await claim.release();
  });
  await first.done;
  const second = await claimInWorker(space, ['job']);
  t.is(await second.step('charge', (): number => 18, limited), 17);
  let hasRun = false;
  const refund = second.step('refund', () => (hasRun = true), limited);
  await queued();
  t.false(hasRun);
  await node.advance(601_000);
  t.true(await refund);
});

test('a process that dies frees its place, and one that is only silent does not [5.28]', async (t) => {
  const { node, space, claimed, queued } = await start(t);
  await space.write(['job', 1]);
  const silent = new BareWorker(t, node.address);
  const { claim } = await silent.job();
  t.is(await silent.permit({ claim, limit: 'payments', action: PermitAction.ACQUIRE }), undefined);
  silent.cut();
  let hasRun = false;
  const charge = (await claimed()).step('charge', () => (hasRun = true), limited);
  await queued();
  await node.advance(8_000);
  t.false(hasRun);
  await space.cancel(['job', 1]);
  t.true(await advanceUntil(node, charge));
});

test('a message that comes after the release does not get the permit again [5.28]', async (t) => {
  const { node, space } = await start(t);
  await space.write(['job', 1]);
  const worker = new BareWorker(t, node.address);
  const { claim } = await worker.job();
  const send = (action: PermitAction, number = 1) =>
    worker.permit({ claim, limit: 'payments', number, action });
  t.is(await send(PermitAction.ACQUIRE), undefined);
  t.is(await send(PermitAction.ACQUIRE), undefined, 'a retry');
  await send(PermitAction.RELEASE);
  await send(PermitAction.KEEP);
  t.is(await send(PermitAction.ACQUIRE), 'CLAIM_LOST');
  t.is(await send(PermitAction.ACQUIRE, 2), undefined);
  // A client cannot hold any number of permits, so number 4 does not count.
  for (const invented of [3, 4]) await send(PermitAction.KEEP, invented);
  for (const held of [2, 3]) await send(PermitAction.RELEASE, held);
  t.is(await send(PermitAction.ACQUIRE, 5), undefined);
});

for (const [limit, quietMs] of [
  [{ rate: { total: '1/2500ms' } }, 1_000],
  [{ concurrency: { total: 1 } }, 1_000],
  [{ rate: { total: '1/3600000ms' } }, 3_000_000],
] as const)
  test(`a restart does not forget a permit of ${JSON.stringify(limit)} [5.28]`, async (t) => {
    const first = await start(t, limit);
    await first.occupy();
    await first.node.close();
    const { node, space } = await startHouse(t, { disk: first.node.disk });
    await space.write(['job']);
    let hasRun = false;
    const charge = (await claimInWorker(space, ['job'])).step(
      'charge',
      () => (hasRun = true),
      limited,
    );
    await node.advance(quietMs);
    t.false(hasRun);
    await node.advance(quietMs);
    t.true(await advanceUntil(node, charge));
  });

test('a stopped worker returns a waiting job without a failure, after its running steps [5.28]', async (t) => {
  const { space, occupy, queued } = await start(t);
  await occupy();
  await space.write(['job']);
  let endShipping = (): void => {};
  const shipping = new Promise<void>((resolve) => {
    endShipping = resolve;
  });
  const worker = space.worker(
    ['job'],
    async (_, claim) => {
      const charge = claim.step('charge', () => t.fail(), limited);
      await Promise.all([charge, claim.step('ship', () => shipping)]).catch(() => undefined);
      return [['payment rejected']];
    },
    { onFailure: (error) => t.fail(String(error)) },
  );
  await queued();
  const stopped = worker.close();
  // Longer than a step waits if no other one runs.
  await pause(1_200);
  endShipping();
  await stopped;
  const claim = await space.claim(['job']);
  t.deepEqual([claim.failures, [...claim.steps.keys()]], [0, ['ship']]);
  t.is(await space.count(['payment rejected']), 0);
});

test('a stopped worker returns a batch that waits for its limit, without a failure [5.25, 5.28]', async (t) => {
  const { space, occupy, queued } = await start(t);
  await occupy();
  await space.writeMany([['job'], ['job']]);
  const worker = space.worker(
    ['job'],
    async (_, __, batch) => {
      await batch.step('charge', (): never => t.fail(), limited);
    },
    { batch: 2, batchWaitMs: 60_000, onFailure: (error) => t.fail(String(error)) },
  );
  await queued();
  await worker.close();
  const returned = [await space.claim(['job']), await space.claim(['job'])];
  t.deepEqual(
    returned.map(({ failures, steps }) => failures + steps.size),
    [0, 0],
  );
});

test('jobs that are cancelled while their batch waits are left out, and the others need one call [5.25, 5.28]', async (t) => {
  const { space, occupy, queued } = await start(t);
  const end = await occupy();
  await space.writeMany([0, 1, 2, 3].map((at) => ['job', at]));
  const calls: unknown[] = [];
  let all: readonly Claim<unknown>[] = [];
  await using _worker = space.worker(
    ['job', m.int],
    async (jobs, claims, batch) => {
      all = claims;
      const call = (some: typeof jobs) =>
        some.map(() => calls.push(some.map(([, at]) => at).join()));
      await batch.step('charge', call, limited);
      return jobs.map(() => [['done']]);
    },
    { batch: 4, onFailure: (error) => t.fail(String(error)) },
  );
  await queued();
  await space.cancel(['job', m.oneOf(0, 2)]);
  while (all.filter(({ isLost }) => isLost).length < 2) await pause(10);
  end();
  await space.takeMany(['done'], { min: 2 });
  t.deepEqual(calls, ['1,3', '1,3']);
});

test('onDead of a stopped job waits for its limit [5.28]', async (t) => {
  const { space, occupy, queued } = await start(t);
  const end = await occupy();
  await space.write(['job']);
  await space.jobs.stop(['job'], 'too late');
  await using _worker = space.worker(['job'], () => t.fail(), {
    onDead: async (_, __, claim) => [['ended', await claim.step('refund', () => 17, limited)]],
  });
  await queued();
  // Time for the step to check whether it must stop waiting.
  await pause(100);
  end();
  t.deepEqual(await space.take(['ended', m.any]), ['ended', 17]);
});

test('the deadline ends the wait, and the step has not begun [5.28]', async (t) => {
  const { node, space, occupy, queued } = await start(t);
  await occupy();
  await using _worker = space.worker(
    ['job'],
    (_, claim) => claim.step('charge', () => t.fail(), limited),
    {
      deadlineMs: 1_000,
      onDead: (_, __, { steps, failures }) => [['ended', steps.size, failures]],
    },
  );
  await space.write(['job']);
  await queued();
  t.deepEqual(await advanceUntil(node, space.take(['ended', m.rest])), ['ended', 0, 0]);
});

test('the wait ends with the claim, or when the job is stopped [5.28]', async (t) => {
  const { space, claimed, occupy, queued } = await start(t);
  await occupy();
  const claim = await claimed();
  const charge = t.throwsAsync(claim.step('charge', () => t.fail(), limited));
  await queued();
  await space.cancel(claim.id);
  t.like(await charge, { reason: 'CLAIM_LOST' });
  const stopped = t.throwsAsync((await claimed()).step('charge', () => t.fail(), limited));
  await space.jobs.stop(['other 3'], 'too late');
  t.like(await stopped, { name: 'Failure', message: 'too late' });
});

test('the wait does not use up the timeout of the claim [5.28]', async (t) => {
  const { node, space, occupy, claimed } = await start(t);
  const end = await occupy();
  const claim = await claimed({ claimTimeoutMs: 8_000 });
  const dueMs = async () => metaOf(await space.read(['other 2']))?.job?.due?.toMilliseconds() ?? 0;
  const firstMs = await dueMs();
  const charge = claim.step('charge', () => 17, limited);
  await node.advance(6_000);
  while ((await dueMs()) < firstMs + 4_000) await pause(10);
  await node.advance(3_000);
  end();
  t.is(await charge, 17);
});

test('a paused timeout outlasts a lost stream, and continues after the wait [14.8]', async (t) => {
  const { node, space, occupy } = await start(t);
  const end = await occupy();
  await space.write(['job', 1]);
  const options = { claim: { timeout: { seconds: 8 } } };
  const old = new BareWorker(t, node.address, options);
  const job = await old.job();
  const dueMs = async () => metaOf(await space.read(['job', 1]))?.job?.due?.toMilliseconds() ?? 0;
  const changeOf = async (ms: number) => {
    while ((await dueMs()) === ms) await pause(10);
  };
  const permit = { claim: job.claim, limit: 'payments', action: PermitAction.ACQUIRE };
  const firstMs = await dueMs();
  void old.permit(permit);
  await changeOf(firstMs);
  old.cut();
  await node.advance(30_000);
  t.is(metaOf(await space.read(['job', 1]))?.failures, 0);
  const pausedMs = await dueMs();
  const next = new BareWorker(t, node.address, { ...options, running: [job] });
  const granted = next.permit(permit);
  await changeOf(pausedMs);
  end();
  t.is(await granted, undefined);
  while ((await dueMs()) > firstMs + 60_000) await pause(10);
});

test('a limit that is not defined lets no step run, and no job fail [5.28]', async (t) => {
  const { client, space, claimed } = await start(t);
  await client.admin.createSpace('team/limits', { together: true });
  await client.space('team/limits').define(['mail', 'sms'], { concurrency: { total: 1 } });
  const claim = await claimed();
  const step = (limit: string) => claim.step('charge', () => t.fail(), { limit });
  t.is(await claim.step('text', () => 1, { limit: 'team/sms' }), 1);
  await t.throwsAsync(step('shop/mail'), {
    message: /space create shop\/limits && tuplet define mail --space shop\/limits/,
  });
  await space.write(['alone']);
  const alone = (await space.claim(['alone'])).step('charge', () => t.fail(), limited);
  await t.throwsAsync(alone, { message: /outside a handler/ });
  await t.throwsAsync(step(''), { message: /the name of a limit/ });
  await space.write(['job']);
  const reported = new Promise((onFailure) => {
    space.worker(['job'], (_, its) => its.step('a', () => t.fail(), { limit: 'mail' }), {
      onFailure,
    });
  });
  t.regex(String(await reported), /limit mail: it is not defined; .*define mail --space limits/);
  const job = await space.read(['job'], { states: ['delayed'], waitMs: 60_000 });
  t.is(metaOf(job)?.failures, 0);
});

test('if a limit is not defined, other steps finish, and the handler cannot complete the job [5.28]', async (t) => {
  const { space } = await start(t);
  await space.write(['job']);
  await using _worker = space.worker(['job'], async (_, claim) => {
    const charge = claim.step('charge', (): void => t.fail(), { limit: 'mail' });
    await Promise.all([charge, claim.step('ship', () => pause(200))]).catch(() => undefined);
    return [['rejected']];
  });
  while ((await space.count(['job'], { states: ['ready', 'claimed'] })) > 0) await pause(10);
  const steps = metaOf(await space.read(['job'], { states }))?.job?.steps ?? [];
  t.deepEqual([await space.count(['rejected']), steps.map(({ name }) => name)], [0, ['ship']]);
});
