/**
 * Counts prime numbers in ten parts. With an argument, it prints how many there are below it:
 *
 *     node client/dist/examples/scatter-gather.js
 *     node client/dist/examples/scatter-gather.js 10000
 *
 * Start the first command several times, and kill some of the processes: the result is still right.
 */
import { setTimeout as pause } from 'node:timers/promises';
import { open, t } from 'tuplet';

const { TUPLET_SERVER = './data' } = process.env;
const parts = 10;

await using space = await open(TUPLET_SERVER, { name: 'scatter-gather' });
const [, , limit] = process.argv;
if (limit === undefined) await work();
else {
  await space.write(['count primes', Number(limit)]);
  const [, , count] = await space.take(['primes', Number(limit), t.int]);
  console.log(count);
}

async function work(): Promise<void> {
  const scatterer = space.worker(['count primes', t.int], ([, below], { id: task }) => [
    ...Array.from({ length: parts }, (_, part) => ['part', task, part, below]),
    ['gather', task, below],
  ]);
  const counter = space.worker(['part', t.int, t.int, t.int], async ([, task, part, below]) => {
    console.log(`counting part ${part}`);
    await pause(100); // the work
    return [['counted', task, countPrimes(part, below)]];
  });
  const gatherer = space.worker(['gather', t.int, t.int], async ([, task, below], claim) => {
    const counts = await claim.waitFor('parts', ['counted', task, t.int], { count: parts });
    return [['primes', below, counts.reduce((sum, [, , count]) => sum + count, 0)]];
  });
  const workers = [scatterer, counter, gatherer];
  const stop = () => Promise.all(workers.map((worker) => worker.close()));
  for (const signal of ['SIGINT', 'SIGTERM']) process.once(signal, stop);
  await Promise.all(workers.map(({ done }) => done));
}

/** Counts the prime numbers among `first`, `first + parts`, `first + 2 * parts` and so on. */
function countPrimes(first: number, below: number): number {
  let count = 0;
  for (let n = first; n < below; n += parts) if (isPrime(n)) count += 1;
  return count;
}

function isPrime(n: number): boolean {
  for (let divisor = 2; divisor * divisor <= n; divisor += 1) if (n % divisor === 0) return false;
  return n > 1;
}
