/** The worker process of a soak test. Its argument is the URL of the cluster. */
import { connect, t } from '@tuplet/client';

/** The first attempt of one in so many orders fails. */
const failsEvery = 10;

// End with the test.
process.on('disconnect', () => process.exit(2));

const client = await connect(process.argv[2] ?? '', { connectTimeoutMs: 120_000 });
client.space('default').worker(
  ['order', t.int, t.int, t.int],
  async ([, customer, turn, payee], claim) => {
    if (turn % failsEvery === 0 && claim.errors === 0) throw new Error('a planned failure');
    await claim.step('quote', () => `quote ${turn}`);
    await claim.waitFor('approval', ['approval', customer, turn]);
    await claim.complete(async (tx) => {
      const [, , spent] = await tx.read(['spent', customer, t.int]);
      tx.put(['spent', customer, spent + 1]);
      tx.increment(['earned', payee, t.int], 2, 1);
      tx.write(['receipt', customer, turn]);
    });
  },
  { concurrency: 8, onFailure() {} },
);
client.space('default').worker(
  ['request', t.int],
  ([, id], claim) =>
    claim.complete(async (tx) => {
      tx.write(await tx.take(['tool', t.int]));
      tx.increment(['stock', 'tea', t.atLeast(1)], 2, -1, { wait: true });
      tx.write(['grant', id]);
    }),
  { concurrency: 8, onFailure() {} },
);
