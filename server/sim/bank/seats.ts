/**
 * Transactions that take and wait. A customer pays for a seat with a coin. The job of an order holds a seat in a step,
 * and turns that hold into a ticket when it completes.
 */
import { counterOf } from '../../src/base/ids.ts';
import { waitOfTransaction } from '../../src/node/calls/router/requests/request.ts';
import type { StoredTuple } from '../../src/schema/gen/results.ts';
import { outcomeOf } from '../router-client.ts';
import { endOf, placeOf } from '../shop/ends.ts';
import { templateOf } from './books.ts';
import { space, type Teller } from './teller.ts';

export async function supply(teller: Teller): Promise<void> {
  const { random, client, books } = teller;
  const tag = random.pick(['seat', 'seat', 'coin', 'order']);
  const { tuple } = teller.newTuple({ tag, key: random.below(3), amount: 0, version: 0 });
  const answer = await client.call({ kind: 'write', space, operation: undefined, tuples: [tuple] });
  if (answer?.kind === 'written') for (const id of answer.ids) books.supplied.set(id, books.now());
}

export async function claim(
  { client, random }: Teller,
  template: Uint8Array,
): Promise<StoredTuple | undefined> {
  const options = { timeoutMs: random.pick([150, 800]), failuresMax: undefined, detached: true };
  const take = { template, max: 1, min: 1, waitMs: 200, claim: options };
  const answer = await client.call({ kind: 'take', space, operation: undefined, ...take });
  return answer?.kind === 'found' ? answer.tuples[0] : undefined;
}

export async function buy(teller: Teller): Promise<void> {
  const { random, record } = teller;
  const tags = random.chance(1, 2) ? ['seat', 'coin'] : ['coin', 'seat'];
  // The others use `tx.retry`.
  const willWait = random.chance(2, 3);
  let hasWaited = false;
  const { outcome } = await teller.transact('purchase', async (tx) => {
    const ids = new Map<string, number | undefined>();
    for (const tag of tags) {
      ids.set(tag, (await tx.take(templateOf(tag), willWait))?.id);
      if (willWait && ids.get(tag) === undefined) break;
    }
    const [amount, version] = [ids.get('seat'), ids.get('coin')];
    if (amount && version) tx.set('write', { tag: 'ticket', key: 0, amount, version });
    else if (willWait && tx.conflicts > 2) tx.wait = () => teller.watch([], 0, tx.place);
    else {
      hasWaited = true;
      tx.wait = (reads) => teller.watch(reads, 500, tx.place);
    }
  });
  if (outcome === 'committed' && hasWaited) record.count('a transaction waited for its tuples');
}

/** Takes a seat at about the end of its lease, and needs no coin for that. */
export async function buyLate(teller: Teller): Promise<void> {
  const { client, random, books } = teller;
  const [key, leaseMs] = [books.now(), random.pick([15, 40, 120])];
  const { tuple } = teller.newTuple({ tag: 'seat', key, amount: 0, version: 0 }, leaseMs);
  await client.call({ kind: 'write', space, operation: undefined, tuples: [tuple] });
  await teller.transact('late purchase', async (tx) => {
    const seat = await tx.take(templateOf('seat', key));
    await client.pause(leaseMs);
    if (seat) tx.set('write', { tag: 'ticket', key: 2, amount: seat.id, version: 0 });
  });
}

export async function serve(teller: Teller): Promise<void> {
  const { random, record, client } = teller;
  const job = await claim(teller, templateOf('order'));
  if (job === undefined) return;
  // Some workers repeat the step. It must not commit again.
  const hasStep = job.job?.steps.length === 1;
  if ((!hasStep || random.chance(1, 3)) && !(await holdSeat(teller, job)) && !hasStep) return;
  await client.pause(random.pick([5, 200]));
  if (random.chance(1, 4)) {
    await client.call(endOf(space, job, { kind: 'release', retryMs: 0 }));
    return;
  }
  const { outcome, value: hasHold } = await teller.transact('completion', async (tx) => {
    tx.settle(job);
    const hold = await tx.take(templateOf('hold', job.id));
    tx.set('write', { tag: 'ticket', key: 1, amount: hold?.amount ?? 0, version: job.id });
    return hold !== undefined;
  });
  if (outcome !== 'committed') return;
  if (hasHold) record.count('a job completed with a take');
  else record.say('steps', `order ${job.id} has its step, but no hold`);
}

/** Returns whether the step has committed. */
async function holdSeat(teller: Teller, job: StoredTuple): Promise<boolean> {
  const willWait = counterOf(job.id) % 3 > 0;
  const { outcome } = await teller.transact('step', async (tx) => {
    tx.settle(job, 'hold');
    tx.place ??= placeOf(job);
    const seat = await tx.take(templateOf('seat'), willWait);
    if (seat) tx.set('write', { tag: 'hold', key: job.id, amount: seat.id, version: 0 });
    else
      tx.wait = async (reads) =>
        outcomeOf(await teller.client.call(endOf(space, job, waitOfTransaction(reads, tx.place))));
  });
  if (outcome === 'settled') teller.record.count('a job waited in a transaction');
  return outcome === 'committed';
}
