/**
 * Writes ten numbers and waits for their squares. Run it beside worker.ts:
 *
 *     node client/dist/examples/producer.js
 */
import { open, t } from 'tuplet';

const { TUPLET_SERVER = './data' } = process.env;

await using space = await open(TUPLET_SERVER, { name: 'producer' });
for (let n = 1; n <= 10; n += 1) await space.write(['square', n]);
for (let n = 1; n <= 10; n += 1) {
  // The type follows from the template: ['squared', number, number].
  const [, , square] = await space.take(['squared', n, t.int]);
  console.log(`${n} squared is ${square}`);
}
