/** All ways to wait share one queue and one order: each situation runs against each of them (semantics 16). */
import { t as m, type Transaction } from '@tuplet/client';
import test, { type ExecutionContext } from 'ava';
import { setup } from '../setup.ts';
import { shareNodes } from './house.ts';
import {
  Barrier,
  Market,
  type MarketOptions,
  numbers,
  seats,
  type Way,
  wayNamed,
  ways,
} from './ways-to-wait.ts';

shareNodes(60);

/** Why a situation makes no sense for some ways. */
const exemptions = {
  'a call has no definition and no job to cancel': (way) => !way.isJob,
  'no definition holds a record back': (way) => way.thing === 'counter',
  'a record is in one partition': (way) => way.thing === 'counter',
  'a job keeps its place without its worker': (way) => way.isJob,
  'a single node has no failover': () => setup.startsWith('one-'),
  'the server serves it without running a function': (way) => !way.hasFunction,
  'nothing is reserved for a retry': (way) => way.retries,
  'only its deadline, which stops it, ends the wait of this job': (way) =>
    way.isJob && way.hasFunction,
} satisfies Record<string, (way: Way) => boolean>;

interface Situation extends MarketOptions {
  readonly title: string;
  readonly except?: readonly (keyof typeof exemptions)[];
  run(t: ExecutionContext, market: Market): Promise<void>;
}

/** Other ways that compete for the same thing. `large` can ask for any amount. */
function rivalsOf(way: Way): Record<'call' | 'job' | 'large', Way> {
  // The client's clock gives a call that retries its age, and here it differs from that of the nodes.
  const [call = '', job = '', large = call] = way.retries
    ? [way.name, 'tx.retry in a job']
    : way.thing === 'pool'
      ? ['take', 'tx.take in a job', 'takeMany']
      : ['increment', 'tx.read with put in a job'];
  return { call: wayNamed(call), job: wayNamed(job), large: wayNamed(large) };
}

async function servesInOrder(
  t: ExecutionContext,
  market: Market,
  ...names: string[]
): Promise<void> {
  t.deepEqual(await market.deliverFor(...names), names);
  t.is(await market.left(), 0);
}

/** Wakes a waiter with a delivery, and stops its function before that reaches the server. */
async function wakeSlowly(market: Market, name: string): Promise<Barrier> {
  const barrier = new Barrier();
  await market.reshape();
  await market.settle();
  market.waiter(name).barrier = barrier;
  await market.supply();
  await market.until(`${name} runs`, () => barrier.isReached);
  return barrier;
}

/** Writes a seat with each label, for as many keys as the way of the market needs at once. */
function supplyKeys({ space, way }: Market, labels: readonly number[]): Promise<unknown> {
  return space.writeMany(
    labels.flatMap((label) => numbers(way.amount).map((key) => ['seat', key, label])),
  );
}

const labelsOf = (market: Market, name: string): number[] => [
  ...new Set(market.waiter(name).labels),
];

/** Lets a large request block a small one until there is a notice. `ends` then decides how its function ends. */
async function blockUntilNotice(market: Market, ends: (tx: Transaction) => void): Promise<void> {
  const { space, way } = market;
  await market.finish(space.define('notice', { key: 1, unique: true }));
  await market.join('large', {
    way: way.thing === 'pool' ? wayNamed(`tx.takeMany${way.isJob ? ' in a job' : ''}`) : way,
    amount: 3,
    needsNothing: async (tx) => {
      if ((await tx.get('notice', 'closed')) === undefined) return false;
      ends(tx);
      return true;
    },
  });
  await market.supply();
  await market.join('small');
  await market.settle();
}

const lastRuns: Record<string, (tx: Transaction) => void> = {
  'only reads': () => {},
  'writes elsewhere': (tx) => tx.put(['notice', 'closed', 'seen']),
};

const situations: readonly Situation[] = [
  // Order
  {
    title: 'waiters are served in the order of their arrival',
    async run(t, market) {
      await market.joinAll(['first', 'second', 'third']);
      await servesInOrder(t, market, 'first', 'second', 'third');
    },
  },
  {
    title: 'a waiter stands in one queue with the calls and jobs of other ways',
    except: ['nothing is reserved for a retry'],
    async run(t, market) {
      const { call, job } = rivalsOf(market.way);
      await market.join('first');
      await market.join('call', { way: call });
      await market.join('job', { way: job });
      await market.join('last');
      await servesInOrder(t, market, 'first', 'call', 'job', 'last');
    },
  },
  {
    title: 'waiters keep their places when their pool splits, and newcomers stand behind them',
    house: { needsOneNode: 'it chooses its own splits' },
    except: ['a record is in one partition'],
    async run(t, market) {
      const { call, job } = rivalsOf(market.way);
      await market.join('first');
      await market.join('call', { way: call });
      await market.splitPool();
      await market.join('job', { way: job });
      await market.joinAll(['fourth', 'last']);
      await servesInOrder(t, market, 'first', 'call', 'job', 'fourth', 'last');
    },
  },
  {
    title: 'waiters keep their places when a pool in several partitions splits further',
    house: { needsOneNode: 'it chooses its own splits' },
    except: ['a record is in one partition'],
    async run(t, market) {
      await market.splitPool();
      await market.joinAll(['first', 'second']);
      await market.join('call', { way: rivalsOf(market.way).call });
      await market.splitPool();
      await servesInOrder(t, market, 'first', 'second', 'call');
    },
  },
  {
    title: 'waiters keep their places through a failover',
    except: ['a single node has no failover'],
    async run(t, market) {
      const { call, job } = rivalsOf(market.way);
      await market.join('job', { way: market.way.retries ? call : job });
      await market.join('second');
      await market.join('call', { way: call });
      await market.join('last');
      await market.failOver();
      await servesInOrder(t, market, 'job', 'second', 'call', 'last');
    },
  },
  {
    title: 'an older job comes first, even if it began to wait later',
    except: ['a call has no definition and no job to cancel'],
    async run(t, market) {
      await market.start('older', { delayMs: 2_000 });
      await market.advance(20);
      await market.join('younger');
      await market.advance(2_000);
      await market.untilWaiting('older');
      await servesInOrder(t, market, 'older', 'younger');
    },
  },
  {
    title: 'a newcomer does not overtake a waiter whose turn has come',
    except: ['nothing is reserved for a retry'],
    async run(t, market) {
      await market.join('waiter');
      const barrier = market.way.hasFunction ? await wakeSlowly(market, 'waiter') : undefined;
      const supplied = barrier ?? market.supply();
      await market.join('newcomer');
      await market.join('call', { way: rivalsOf(market.way).call });
      await supplied;
      barrier?.open();
      await market.untilServed(1);
      t.deepEqual(market.served, ['waiter']);
      await servesInOrder(t, market, 'newcomer', 'call');
    },
  },
  {
    title: 'a waiter keeps its turn through a conflict',
    except: ['the server serves it without running a function', 'nothing is reserved for a retry'],
    async run(t, market) {
      const { space } = market;
      let barrier: Barrier | undefined;
      let price: unknown;
      await market.finish(space.define('price', { key: 1, unique: true }));
      await market.join('first', {
        alsoDoes: async (tx) => {
          price = (await tx.get('price', 'tea'))?.[2];
          await barrier?.pass();
        },
      });
      await market.join('second');
      await market.reshape();
      await market.settle();
      const slow = new Barrier();
      barrier = slow;
      await market.supply();
      await market.until('the first has read the price', () => slow.isReached);
      await market.finish(space.put(['price', 'tea', 5]));
      slow.open();
      await market.untilServed(1);
      t.deepEqual([market.served, price], [['first'], 5]);
      await servesInOrder(t, market, 'second');
    },
  },
  {
    title: 'a waiter keeps its turn through the conflict of a run that did not need its thing',
    except: ['the server serves it without running a function', 'nothing is reserved for a retry'],
    async run(t, market) {
      const { space } = market;
      const stale = new Barrier();
      let runs = 0;
      await market.finish(space.define('notice', { key: 1, unique: true }));
      await market.join('first', {
        needsNothing: async (tx) => {
          runs += 1;
          if (runs === 1 || (await tx.get('notice', 'closed')) === undefined) return false;
          await stale.pass();
          throw new Error('the shop is closed');
        },
      });
      await market.join('second');
      await market.finish(space.put(['notice', 'closed']));
      await market.supply();
      await market.until('the first has read the notice', () => stale.isReached);
      await market.finish(space.delete(['notice', 'closed']));
      stale.open();
      await market.untilServed(1);
      t.deepEqual(market.served, ['first']);
    },
  },
  {
    title: 'a woken waiter that does not arrive is passed, and keeps its place',
    except: ['the server serves it without running a function', 'nothing is reserved for a retry'],
    async run(t, market) {
      const { call, large } = rivalsOf(market.way);
      const others = { way: market.way.amount > 1 ? large : call };
      await market.join('slow');
      await market.joinAll(['second', 'third'], others);
      const barrier = await wakeSlowly(market, 'slow');
      const wokenMs = market.elapsedMs;
      await market.advance(700);
      t.deepEqual(market.served, []);
      await market.untilServed(1);
      t.deepEqual(market.served, ['second']);
      t.true(market.elapsedMs - wokenMs < 2_000);
      barrier.open();
      if (market.way.isJob) await market.untilWaiting('slow');
      await market.advance(20);
      await servesInOrder(t, market, 'slow', 'third');
    },
  },
  {
    title: 'a large delivery serves the first waiters, and no others',
    // Partitions do not agree on the tuples that they reserve for a request of several.
    supply: { split: false },
    except: ['nothing is reserved for a retry'],
    async run(t, market) {
      await market.joinAll(['a', 'b', 'c', 'd', 'e']);
      await market.reshape();
      await market.settle();
      await market.supply(3 * market.way.amount);
      await market.untilServed(3);
      t.deepEqual(market.served.toSorted(), ['a', 'b', 'c']);
      await servesInOrder(t, market, 'd', 'e');
    },
  },
  {
    title: 'each waiter is served once if deliveries race with arrivals, splits and merges',
    async run(t, market) {
      const names = numbers(8).map(String);
      const trade = async (): Promise<void> => {
        for (const name of names) await Promise.all([market.start(name), market.supply()]);
      };
      await Promise.all([trade(), market.reshape().then(() => market.reshape())]);
      await market.untilServed(names.length);
      t.deepEqual(market.served.toSorted(), names);
      t.is(await market.left(), 0);
    },
  },

  // Requests of different sizes
  {
    title: 'a request that does not fit is passed, and keeps its place',
    async run(t, market) {
      const { way } = market;
      const large = way.thing === 'pool' && way.amount === 1 ? rivalsOf(way).large : way;
      await market.join('large', { way: large, amount: 3 });
      await market.joinAll(['small', 'later']);
      await servesInOrder(t, market, 'small', 'large', 'later');
    },
  },
  {
    title: 'with overtake: false, no request passes a larger one',
    supply: { overtake: false },
    except: ['nothing is reserved for a retry'],
    async run(t, market) {
      const { way } = market;
      const large = way.thing === 'pool' && way.amount === 1 ? rivalsOf(way).large : way;
      await market.join('large', { way: large, amount: 3 });
      await market.join('small');
      await market.reshape();
      await market.settle();
      await market.supply(2);
      await market.join('newcomer');
      await market.settle();
      t.deepEqual(market.served, []);
      await market.supply(1);
      await market.untilServed(1);
      t.deepEqual(market.served, ['large']);
      await servesInOrder(t, market, 'small', 'newcomer');
    },
  },
  {
    title: 'with overtake: false, the next request is served when the larger one leaves',
    supply: { overtake: false },
    except: ['nothing is reserved for a retry'],
    async run(t, market) {
      const { way } = market;
      const large = way.thing === 'pool' && way.amount === 1 ? rivalsOf(way).large : way;
      await market.join('large', { way: large, amount: 3 });
      await market.supply();
      await market.join('small');
      await market.settle();
      t.deepEqual(market.served, []);
      await market.remove('large');
      await market.untilServed(1);
      t.deepEqual(market.served, ['small']);
    },
  },
  ...Object.entries(lastRuns).map(
    ([lastRun, ends]): Situation => ({
      title: `with overtake: false, a waiter whose last run ${lastRun} stops blocking at once`,
      supply: { overtake: false },
      except: [
        'the server serves it without running a function',
        'nothing is reserved for a retry',
      ],
      async run(t, market) {
        await blockUntilNotice(market, ends);
        await market.finish(market.space.put(['notice', 'closed']));
        const noticedMs = market.elapsedMs;
        await market.untilServed(1);
        t.deepEqual(market.served, ['small']);
        t.true(market.elapsedMs - noticedMs < 900);
      },
    }),
  ),
  {
    title: 'with overtake: false, a call that must run again and does not arrive is passed',
    supply: { overtake: false },
    except: [
      'a job keeps its place without its worker',
      'the server serves it without running a function',
      'nothing is reserved for a retry',
    ],
    async run(t, market) {
      await blockUntilNotice(market, () => {});
      market.waiter('large').barrier = new Barrier();
      await market.finish(market.space.put(['notice', 'closed']));
      const noticedMs = market.elapsedMs;
      await market.untilServed(1);
      t.deepEqual(market.served, ['small']);
      t.true(market.elapsedMs - noticedMs < 2_000);
    },
  },

  // The definition of the waiting jobs
  {
    title: 'a higher priority comes first, and a call has priority 0',
    jobs: { priority: 3 },
    async run(t, market) {
      const way = market.way.isJob ? market.way : rivalsOf(market.way).job;
      await market.join('idle', { way, priority: -1 });
      await market.joinAll(['routine', 'later']);
      await market.join('urgent', { way, priority: 9 });
      await servesInOrder(t, market, 'urgent', 'routine', 'later', 'idle');
    },
  },
  {
    title: 'the keys of a fair definition take turns',
    jobs: { fair: true },
    // Each partition counts its own turns.
    supply: { split: false },
    except: ['a call has no definition and no job to cancel'],
    async run(t, market) {
      await market.joinAll(['a1', 'a2', 'a3'], { key: 'a' });
      await market.joinAll(['b1', 'b2'], { key: 'b' });
      await servesInOrder(t, market, 'a1', 'b1', 'a2', 'b2', 'a3');
    },
  },
  {
    title: 'a key with twice the weight gets twice the turns',
    jobs: { fair: true, weights: { b: 2 } },
    supply: { split: false },
    except: ['a call has no definition and no job to cancel'],
    async run(t, market) {
      await market.joinAll(['a1', 'a2', 'a3'], { key: 'a' });
      await market.joinAll(['b1', 'b2', 'b3', 'b4', 'b5'], { key: 'b' });
      const served = await market.deliverFor(...numbers(6).map(() => 'a1'));
      t.deepEqual(served.toSorted(), ['a1', 'a2', 'b1', 'b2', 'b3', 'b4']);
      t.is(await market.left(), 0);
    },
  },
  {
    title: 'a waiting job blocks its ordered key, and its follower then has its own age',
    jobs: { ordered: true },
    except: ['a call has no definition and no job to cancel'],
    async run(t, market) {
      await market.join('a1', { key: 'a' });
      await market.start('a2', { key: 'a' });
      await market.advance(20);
      await market.join('b1', { key: 'b' });
      t.is(await market.finish(market.space.count(['order', m.rest], { states: ['waiting'] })), 2);
      await servesInOrder(t, market, 'a1');
      await market.untilWaiting('a2');
      await servesInOrder(t, market, 'a2', 'b1');
    },
  },
  {
    title: 'waiting jobs use up no limit, and keep their order under one',
    jobs: { concurrency: { total: 1 }, split: false },
    except: ['a call has no definition and no job to cancel'],
    async run(t, market) {
      await market.joinAll(['first', 'second', 'third']);
      await servesInOrder(t, market, 'first', 'second', 'third');
    },
  },

  // The definition of the tuples that they wait for
  {
    title: 'the first waiter gets the most urgent tuples of a delivery',
    supply: { priority: 2, split: false },
    except: ['no definition holds a record back'],
    async run(t, market) {
      await market.joinAll(['first', 'second']);
      await market.reshape();
      await market.settle();
      await market.finish(supplyKeys(market, [1, 9, 5]));
      await market.untilServed(2);
      t.deepEqual([labelsOf(market, 'first'), labelsOf(market, 'second')], [[9], [5]]);
    },
  },
  {
    title: 'waiters get the tuples of an ordered key in order, after the one that runs',
    supply: { ordered: true },
    except: ['no definition holds a record back'],
    async run(t, market) {
      await market.finish(supplyKeys(market, [1, 2, 3]));
      const running = await claimEach(market);
      await market.joinAll(['first', 'second']);
      await market.reshape();
      await market.settle();
      t.deepEqual(market.served, []);
      await running.complete();
      await market.untilServed(2);
      t.deepEqual([labelsOf(market, 'first')[0], labelsOf(market, 'second').at(-1)], [2, 3]);
    },
  },
  {
    title: 'a waiter gets no tuple beyond a limit, and is served when that has room',
    supply: { concurrency: { perKey: 1 } },
    except: ['no definition holds a record back'],
    async run(t, market) {
      await market.finish(supplyKeys(market, [1, 2]));
      const running = await claimEach(market);
      await market.joinAll(['first', 'second']);
      await market.reshape();
      await market.settle();
      t.deepEqual(market.served, []);
      await running.complete();
      await market.untilServed(1);
      t.deepEqual([market.served, labelsOf(market, 'first')], [['first'], [2]]);
    },
  },
  {
    title: 'a rate serves the waiters one after the other',
    supply: { rate: { perKey: '1/5s' } },
    except: ['no definition holds a record back'],
    async run(t, market) {
      await market.joinAll(['first', 'second', 'third']);
      await market.finish(supplyKeys(market, [1, 2, 3]));
      await market.untilServed(1);
      await market.advance(4_000);
      t.deepEqual(market.served, ['first']);
      await market.untilServed(2);
      t.deepEqual(market.served, ['first', 'second']);
    },
  },

  // Cancelled jobs
  {
    title: 'a cancelled job is not taken, and does not block its ordered key',
    supply: { ordered: true },
    except: ['no definition holds a record back'],
    async run(t, market) {
      await market.finish(supplyKeys(market, [1, 2, 3]));
      await market.finish(market.space.cancel(['seat', m.int, 1], { reason: 'withdrawn' }));
      await market.reshape();
      await market.joinAll(['first', 'second']);
      await market.untilServed(2);
      t.deepEqual([labelsOf(market, 'first')[0], labelsOf(market, 'second').at(-1)], [2, 3]);
    },
  },
  {
    title: 'a cancelled job leaves the queue, and takes nothing',
    except: ['a call has no definition and no job to cancel'],
    async run(t, market) {
      await market.joinAll(['cancelled', 'second', 'third']);
      await market.cancel('cancelled');
      await servesInOrder(t, market, 'second', 'third');
    },
  },
  {
    title: 'a job that is cancelled in its turn leaves the delivery to the next',
    except: [
      'a call has no definition and no job to cancel',
      'the server serves it without running a function',
    ],
    async run(t, market) {
      await market.joinAll(['cancelled', 'second']);
      const barrier = await wakeSlowly(market, 'cancelled');
      await market.cancel('cancelled');
      barrier.open();
      await market.untilServed(1);
      t.deepEqual([market.served, await market.left()], [['second'], 0]);
    },
  },

  // Timeouts
  {
    title: 'a waiter that has timed out leaves the queue, and takes nothing',
    except: ['only its deadline, which stops it, ends the wait of this job'],
    async run(t, market) {
      const impatient = await market.join('impatient', { waitMs: 100 });
      await market.join('second');
      await market.until('the wait is over', () => impatient.end !== undefined);
      t.is(impatient.end, 'timed out');
      await servesInOrder(t, market, 'second');
    },
  },
  {
    title: 'a match that came in time beats the timeout',
    except: ['only its deadline, which stops it, ends the wait of this job'],
    async run(t, market) {
      const waitMs = 300;
      const waiter = await market.join('waiter', { waitMs });
      // The SDK measures the wait of a transaction in real time.
      const endMs = performance.now() + (market.way.hasFunction ? waitMs : 0);
      waiter.barrier = new Barrier();
      await market.supply();
      await market.advance(waitMs);
      while (performance.now() < endMs) await market.advance(0);
      waiter.barrier.open();
      await market.until('the wait is over', () => waiter.end !== undefined);
      t.deepEqual([waiter.end, await market.left()], ['served', 0]);
    },
  },

  // Removed waiters
  {
    title: 'removed waiters leave the queue, and take nothing',
    async run(t, market) {
      await market.joinAll(['first', 'second', 'third', 'fourth']);
      await market.remove('first');
      await market.remove('third');
      await servesInOrder(t, market, 'second', 'fourth');
    },
  },
  {
    title: 'a waiter that is removed in its turn leaves the delivery to the next',
    except: ['the server serves it without running a function'],
    async run(t, market) {
      await market.joinAll(['removed', 'second']);
      const barrier = await wakeSlowly(market, 'removed');
      await market.remove('removed');
      barrier.open();
      await market.untilServed(1);
      t.deepEqual([market.served, await market.left()], [['second'], 0]);
    },
  },
];

/** Claims the first seat of each key. `complete` ends all claims in one commit. */
async function claimEach(market: Market): Promise<{ complete(): Promise<unknown> }> {
  const { space, way } = market;
  const claims = await market.finish(
    Promise.all(numbers(way.amount).map(() => space.claim(seats))),
  );
  return {
    complete: () =>
      market.finish(space.transact((tx) => claims.map((claim) => tx.complete(claim)))),
  };
}

for (const situation of situations)
  for (const way of ways) {
    if (situation.except?.some((reason) => exemptions[reason](way))) continue;
    test(`${way.name}: ${situation.title} [16.1, 16.2, 16.4, 16.5, 16.6]`, (t) =>
      Market.run(t, way, situation, (market) => situation.run(t, market)));
  }
