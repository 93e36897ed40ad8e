/**
 * Charges and ships orders, five a second. Refunds those that fail, are cancelled or take too long:
 *
 *     npx -y tsx workflow.mts book unicorn lamp
 *     npx -y tsx workflow.mts cancel:lamp
 *
 * There are no unicorns. Start it several times, and kill some of the processes: each order that was
 * charged is shipped or refunded, and none is both.
 */
import { setTimeout as pause } from 'node:timers/promises';
import { type Claim, Failure, open, t } from 'tuplet';

const { TUPLET_SERVER = './data' } = process.env;

await using tuplet = await open(TUPLET_SERVER, { name: 'workflow' });
const { client } = tuplet;
await client.admin.createSpace('checkout', { ifNotExists: true });
const space = client.space('checkout');
await space.define('order', { rate: { total: '5/s' } });
for (const item of process.argv.slice(2)) {
  if (item.startsWith('cancel:'))
    await space.cancel(['order', item.slice(7)], { reason: 'cancelled' });
  // Writes only new orders, so that you can start the program again with the same arguments.
  else
    await space.transact(async (tx) => {
      if (!(await tx.readIfExists([t.oneOf('order', 'ended'), item, t.rest])))
        tx.write(['order', item]);
    });
}

const charge = (item: string, claim: Claim) =>
  claim.step('charge', (key) => call('charge', item, key));
const ship = (item: string, claim: Claim) => claim.step('ship', (key) => call('ship', item, key));

const worker = space.worker(
  ['order', t.string],
  async ([, item], claim) => {
    if (!(await charge(item, claim))) throw new Failure('card rejected', { retry: false });
    if (!(await ship(item, claim))) throw new Failure('out of stock', { retry: false });
    return [['ended', item, 'shipped']];
  },
  {
    concurrency: 10,
    deadlineMs: 3_600_000,
    claimTimeoutMs: 60_000,
    onDead: async ([, item], reason, claim) => {
      const shipment = claim.steps.get('ship');
      if (shipment?.result) return [['ended', item, 'shipped']];
      if (shipment?.isDone === false)
        await claim.step('void', (key) => call('void', shipment.key, key));
      // A step that has begun returns its stored result, or runs again with the same key.
      const payment = claim.steps.has('charge') && (await charge(item, claim));
      if (payment) await claim.step('refund', (key) => call('refund', payment, key));
      return [['ended', item, payment ? 'refunded' : 'not charged', reason]];
    },
  },
);
for (const signal of ['SIGINT', 'SIGTERM']) process.once(signal, () => worker.close());
await worker.done;

/**
 * Stands for a request to another system, which ignores a key that it has already seen. Resolves with
 * null if that system rejects. Throws if it does not answer: then a retry asks again.
 */
async function call(action: string, what: string, key: string): Promise<string | null> {
  await pause(200);
  if (action === 'ship' && what === 'unicorn') return null;
  console.log(`${action} ${what}`);
  return `${what} (${key})`;
}
