/** All ways to wait share one queue and one order: each situation runs against each of them (semantics 16). */
import { t as m } from '@tuplet/client';
import test, { type ExecutionContext } from 'ava';
import { setup } from '../setup.ts';
import { shareNodes } from './house.ts';
import {
  Barrier,
  numbers,
  Shop,
  type ShopOptions,
  seats,
  type Way,
  wayNamed,
  ways,
} from './ways-to-wait.ts';

shareNodes(60);

/** Why a situation makes no sense for some ways. */
const exemptions = {
  'a call has no definition and no job to stop': (way) => !way.isJob,
  'no definition holds a record back': (way) => way.thing === 'counter',
  'a record is in one partition': (way) => way.thing === 'counter',
  'a single node has no failover': () => setup.startsWith('one-'),
  'the server serves it without running a function': (way) => !way.hasFunction,
  'nothing is reserved for a retry': (way) => way.retries,
  'only its deadline, which stops it, ends the wait of this job': (way) =>
    way.isJob && way.hasFunction,
} satisfies Record<string, (way: Way) => boolean>;

interface Situation extends ShopOptions {
  readonly title: string;
  readonly except?: readonly (keyof typeof exemptions)[];
  run(t: ExecutionContext, shop: Shop): Promise<void>;
}

/** Other ways that compete for the same thing. `large` can ask for any amount. */
function rivalsOf({ thing, retries }: Way): Record<'call' | 'job' | 'large', Way> {
  const [call = '', job = '', large = call] = retries
    ? ['tx.retry', 'tx.retry in a job']
    : thing === 'pool'
      ? ['take', 'tx.take in a job', 'takeMany']
      : ['increment', 'tx.read with put in a job'];
  return { call: wayNamed(call), job: wayNamed(job), large: wayNamed(large) };
}

async function servesInOrder(t: ExecutionContext, shop: Shop, ...names: string[]): Promise<void> {
  t.deepEqual(await shop.deliverFor(...names), names);
  t.is(await shop.left(), 0);
}

/** Wakes a waiter with a delivery, and stops its function before that reaches the server. */
async function wakeSlowly(shop: Shop, name: string): Promise<Barrier> {
  const barrier = new Barrier();
  await shop.reshape();
  await shop.settle();
  shop.waiter(name).barrier = barrier;
  await shop.supply();
  await shop.until(`${name} runs`, () => barrier.isReached);
  return barrier;
}

/** Writes a seat with each label, for as many keys as the way of the shop needs at once. */
function supplyKeys({ space, way }: Shop, labels: readonly number[]): Promise<unknown> {
  return space.writeMany(
    labels.flatMap((label) => numbers(way.amount).map((key) => ['seat', key, label])),
  );
}

const labelsOf = (shop: Shop, name: string): number[] => [...new Set(shop.waiter(name).labels)];

const situations: readonly Situation[] = [
  // Order
  {
    title: 'waiters are served in the order of their arrival',
    async run(t, shop) {
      await shop.joinAll(['first', 'second', 'third']);
      await servesInOrder(t, shop, 'first', 'second', 'third');
    },
  },
  {
    title: 'a waiter stands in one queue with the calls and jobs of other ways',
    except: ['nothing is reserved for a retry'],
    async run(t, shop) {
      const { call, job } = rivalsOf(shop.way);
      await shop.join('first');
      await shop.join('call', { way: call });
      await shop.join('job', { way: job });
      await shop.join('last');
      await servesInOrder(t, shop, 'first', 'call', 'job', 'last');
    },
  },
  {
    title: 'waiters keep their places when their pool splits, and newcomers stand behind them',
    house: { needsOneNode: 'it chooses its own splits' },
    except: ['a record is in one partition'],
    async run(t, shop) {
      const { call, job } = rivalsOf(shop.way);
      await shop.join('first');
      await shop.join('call', { way: call });
      await shop.splitPool();
      await shop.join('job', { way: job });
      await shop.joinAll(['fourth', 'last']);
      await servesInOrder(t, shop, 'first', 'call', 'job', 'fourth', 'last');
    },
  },
  {
    title: 'waiters keep their places through a failover',
    except: ['a single node has no failover'],
    async run(t, shop) {
      const { call, job } = rivalsOf(shop.way);
      await shop.join('job', { way: job });
      await shop.join('second');
      await shop.join('call', { way: call });
      await shop.join('last');
      await shop.failOver();
      await servesInOrder(t, shop, 'job', 'second', 'call', 'last');
    },
  },
  {
    title: 'an older job comes first, even if it began to wait later',
    except: ['a call has no definition and no job to stop'],
    async run(t, shop) {
      await shop.start('older', { delayMs: 2_000 });
      await shop.advance(20);
      await shop.join('younger');
      await shop.advance(2_000);
      await shop.untilWaiting('older');
      await servesInOrder(t, shop, 'older', 'younger');
    },
  },
  {
    title: 'a newcomer does not overtake a waiter whose turn has come',
    except: ['nothing is reserved for a retry'],
    async run(t, shop) {
      await shop.join('waiter');
      const barrier = shop.way.hasFunction ? await wakeSlowly(shop, 'waiter') : undefined;
      const supplied = barrier ?? shop.supply();
      await shop.join('newcomer');
      await shop.join('call', { way: rivalsOf(shop.way).call });
      await supplied;
      barrier?.open();
      await shop.untilServed(1);
      t.deepEqual(shop.served, ['waiter']);
      await servesInOrder(t, shop, 'newcomer', 'call');
    },
  },
  {
    title: 'a waiter keeps its turn through a conflict',
    except: ['the server serves it without running a function', 'nothing is reserved for a retry'],
    async run(t, shop) {
      const { space } = shop;
      let barrier: Barrier | undefined;
      let price: unknown;
      await shop.finish(space.define('price', { key: 1, unique: true }));
      await shop.join('first', {
        alsoDoes: async (tx) => {
          price = (await tx.get('price', 'tea'))?.[2];
          await barrier?.pass();
        },
      });
      await shop.join('second');
      await shop.reshape();
      await shop.settle();
      const slow = new Barrier();
      barrier = slow;
      await shop.supply();
      await shop.until('the first has read the price', () => slow.isReached);
      await shop.finish(space.put(['price', 'tea', 5]));
      slow.open();
      await shop.untilServed(1);
      t.deepEqual([shop.served, price], [['first'], 5]);
      await servesInOrder(t, shop, 'second');
    },
  },
  {
    title: 'a woken waiter that does not arrive is passed, and keeps its place',
    except: ['the server serves it without running a function', 'nothing is reserved for a retry'],
    async run(t, shop) {
      const { call, large } = rivalsOf(shop.way);
      const others = { way: shop.way.amount > 1 ? large : call };
      await shop.join('slow');
      await shop.joinAll(['second', 'third'], others);
      const barrier = await wakeSlowly(shop, 'slow');
      const wokenMs = shop.elapsedMs;
      await shop.advance(700);
      t.deepEqual(shop.served, []);
      await shop.untilServed(1);
      t.deepEqual(shop.served, ['second']);
      t.true(shop.elapsedMs - wokenMs < 2_000);
      barrier.open();
      if (shop.way.isJob) await shop.untilWaiting('slow');
      await shop.advance(20);
      await servesInOrder(t, shop, 'slow', 'third');
    },
  },
  {
    title: 'a large delivery serves the first waiters, and no others',
    // Partitions do not agree on the tuples that they reserve for a request of several.
    supply: { split: false },
    except: ['nothing is reserved for a retry'],
    async run(t, shop) {
      await shop.joinAll(['a', 'b', 'c', 'd', 'e']);
      await shop.reshape();
      await shop.settle();
      await shop.supply(3 * shop.way.amount);
      await shop.untilServed(3);
      t.deepEqual(shop.served.toSorted(), ['a', 'b', 'c']);
      await servesInOrder(t, shop, 'd', 'e');
    },
  },
  {
    title: 'each waiter is served once if deliveries race with arrivals, splits and merges',
    async run(t, shop) {
      const names = numbers(8).map(String);
      const trade = async (): Promise<void> => {
        for (const name of names) await Promise.all([shop.start(name), shop.supply()]);
      };
      await Promise.all([trade(), shop.reshape().then(() => shop.reshape())]);
      await shop.untilServed(names.length);
      t.deepEqual(shop.served.toSorted(), names);
      t.is(await shop.left(), 0);
    },
  },

  // Requests of different sizes
  {
    title: 'a request that does not fit is passed, and keeps its place',
    async run(t, shop) {
      const { way } = shop;
      const large = way.thing === 'pool' && way.amount === 1 ? rivalsOf(way).large : way;
      await shop.join('large', { way: large, amount: 3 });
      await shop.joinAll(['small', 'later']);
      await servesInOrder(t, shop, 'small', 'large', 'later');
    },
  },
  {
    title: 'with overtake: false, no request passes a larger one',
    supply: { overtake: false },
    except: ['nothing is reserved for a retry'],
    async run(t, shop) {
      const { way } = shop;
      const large = way.thing === 'pool' && way.amount === 1 ? rivalsOf(way).large : way;
      await shop.join('large', { way: large, amount: 3 });
      await shop.join('small');
      await shop.reshape();
      await shop.settle();
      await shop.supply(2);
      await shop.join('newcomer');
      await shop.settle();
      t.deepEqual(shop.served, []);
      await shop.supply(1);
      await shop.untilServed(1);
      t.deepEqual(shop.served, ['large']);
      await servesInOrder(t, shop, 'small', 'newcomer');
    },
  },
  {
    title: 'with overtake: false, the next request is served when the larger one leaves',
    supply: { overtake: false },
    except: ['nothing is reserved for a retry'],
    async run(t, shop) {
      const { way } = shop;
      const large = way.thing === 'pool' && way.amount === 1 ? rivalsOf(way).large : way;
      await shop.join('large', { way: large, amount: 3 });
      await shop.supply();
      await shop.join('small');
      await shop.settle();
      t.deepEqual(shop.served, []);
      await shop.cancel('large');
      await shop.untilServed(1);
      t.deepEqual(shop.served, ['small']);
    },
  },

  // The definition of the waiting jobs
  {
    title: 'a higher priority comes first, and a call has priority 0',
    jobs: { priority: 3 },
    async run(t, shop) {
      const way = shop.way.isJob ? shop.way : rivalsOf(shop.way).job;
      await shop.join('idle', { way, priority: -1 });
      await shop.joinAll(['routine', 'later']);
      await shop.join('urgent', { way, priority: 9 });
      await servesInOrder(t, shop, 'urgent', 'routine', 'later', 'idle');
    },
  },
  {
    title: 'the keys of a fair definition take turns',
    jobs: { fair: true },
    // Each partition counts its own turns.
    supply: { split: false },
    except: ['a call has no definition and no job to stop'],
    async run(t, shop) {
      await shop.joinAll(['a1', 'a2', 'a3'], { key: 'a' });
      await shop.joinAll(['b1', 'b2'], { key: 'b' });
      await servesInOrder(t, shop, 'a1', 'b1', 'a2', 'b2', 'a3');
    },
  },
  {
    title: 'a key with twice the weight gets twice the turns',
    jobs: { fair: true, weights: { b: 2 } },
    supply: { split: false },
    except: ['a call has no definition and no job to stop'],
    async run(t, shop) {
      await shop.joinAll(['a1', 'a2', 'a3'], { key: 'a' });
      await shop.joinAll(['b1', 'b2', 'b3', 'b4', 'b5'], { key: 'b' });
      const served = await shop.deliverFor(...numbers(6).map(() => 'a1'));
      t.deepEqual(served.toSorted(), ['a1', 'a2', 'b1', 'b2', 'b3', 'b4']);
    },
  },
  {
    title: 'a waiting job blocks its ordered key, and its follower then has its own age',
    jobs: { ordered: true },
    except: ['a call has no definition and no job to stop'],
    async run(t, shop) {
      await shop.join('a1', { key: 'a' });
      await shop.start('a2', { key: 'a' });
      await shop.advance(20);
      await shop.join('b1', { key: 'b' });
      t.is(await shop.finish(shop.space.count(['order', m.rest], { states: ['waiting'] })), 2);
      await servesInOrder(t, shop, 'a1');
      await shop.untilWaiting('a2');
      await servesInOrder(t, shop, 'a2', 'b1');
    },
  },
  {
    title: 'waiting jobs use up no limit, and keep their order under one',
    jobs: { concurrency: { total: 1 }, split: false },
    except: ['a call has no definition and no job to stop'],
    async run(t, shop) {
      await shop.joinAll(['first', 'second', 'third']);
      await servesInOrder(t, shop, 'first', 'second', 'third');
    },
  },

  // The definition of the tuples that they wait for
  {
    title: 'the first waiter gets the most urgent tuples of a delivery',
    supply: { priority: 2, split: false },
    except: ['no definition holds a record back'],
    async run(t, shop) {
      await shop.joinAll(['first', 'second']);
      await shop.reshape();
      await shop.settle();
      await shop.finish(supplyKeys(shop, [1, 9, 5]));
      await shop.untilServed(2);
      t.deepEqual([labelsOf(shop, 'first'), labelsOf(shop, 'second')], [[9], [5]]);
    },
  },
  {
    title: 'waiters get the tuples of an ordered key in order, after the one that runs',
    supply: { ordered: true },
    except: ['no definition holds a record back'],
    async run(t, shop) {
      await shop.finish(supplyKeys(shop, [1, 2, 3]));
      const running = await claimEach(shop);
      await shop.joinAll(['first', 'second']);
      await shop.reshape();
      await shop.settle();
      t.deepEqual(shop.served, []);
      await running.complete();
      await shop.untilServed(2);
      t.deepEqual([labelsOf(shop, 'first')[0], labelsOf(shop, 'second').at(-1)], [2, 3]);
    },
  },
  {
    title: 'a waiter gets no tuple beyond a limit, and is served when that has room',
    supply: { concurrency: { perKey: 1 } },
    except: ['no definition holds a record back'],
    async run(t, shop) {
      await shop.finish(supplyKeys(shop, [1, 2]));
      const running = await claimEach(shop);
      await shop.joinAll(['first', 'second']);
      await shop.reshape();
      await shop.settle();
      t.deepEqual(shop.served, []);
      await running.complete();
      await shop.untilServed(1);
      t.deepEqual([shop.served, labelsOf(shop, 'first')], [['first'], [2]]);
    },
  },
  {
    title: 'a rate serves the waiters one after the other',
    supply: { rate: { perKey: '1/5s' } },
    except: ['no definition holds a record back'],
    async run(t, shop) {
      await shop.joinAll(['first', 'second', 'third']);
      await shop.finish(supplyKeys(shop, [1, 2, 3]));
      await shop.untilServed(1);
      await shop.advance(4_000);
      t.deepEqual(shop.served, ['first']);
      await shop.untilServed(2);
      t.deepEqual(shop.served, ['first', 'second']);
    },
  },

  // Stopped jobs
  {
    title: 'a stopped job is not taken, and does not block its ordered key',
    supply: { ordered: true },
    except: ['no definition holds a record back'],
    async run(t, shop) {
      await shop.finish(supplyKeys(shop, [1, 2, 3]));
      await shop.finish(shop.space.jobs.stop(['seat', m.int, 1], 'withdrawn'));
      await shop.reshape();
      await shop.joinAll(['first', 'second']);
      await shop.untilServed(2);
      t.deepEqual([labelsOf(shop, 'first')[0], labelsOf(shop, 'second').at(-1)], [2, 3]);
    },
  },
  {
    title: 'a stopped job leaves the queue, and takes nothing',
    except: ['a call has no definition and no job to stop'],
    async run(t, shop) {
      await shop.joinAll(['stopped', 'second', 'third']);
      await shop.stop('stopped');
      await servesInOrder(t, shop, 'second', 'third');
    },
  },
  {
    title: 'a job that is stopped in its turn leaves the delivery to the next',
    except: [
      'a call has no definition and no job to stop',
      'the server serves it without running a function',
    ],
    async run(t, shop) {
      await shop.joinAll(['stopped', 'second']);
      const barrier = await wakeSlowly(shop, 'stopped');
      await shop.stop('stopped');
      barrier.open();
      await shop.untilServed(1);
      t.deepEqual([shop.served, await shop.left()], [['second'], 0]);
    },
  },

  // Timeouts
  {
    title: 'a waiter that has timed out leaves the queue, and takes nothing',
    except: ['only its deadline, which stops it, ends the wait of this job'],
    async run(t, shop) {
      const impatient = await shop.join('impatient', { waitMs: 100 });
      await shop.join('second');
      await shop.until('the wait is over', () => impatient.end !== undefined);
      t.is(impatient.end, 'timed out');
      await servesInOrder(t, shop, 'second');
    },
  },
  {
    title: 'a match that came in time beats the timeout',
    except: ['only its deadline, which stops it, ends the wait of this job'],
    async run(t, shop) {
      const waitMs = 300;
      const waiter = await shop.join('waiter', { waitMs });
      // The SDK measures the wait of a transaction in real time.
      const endMs = performance.now() + (shop.way.hasFunction ? waitMs : 0);
      waiter.barrier = new Barrier();
      await shop.supply();
      await shop.advance(waitMs);
      while (performance.now() < endMs) await shop.advance(0);
      waiter.barrier.open();
      await shop.until('the wait is over', () => waiter.end !== undefined);
      t.deepEqual([waiter.end, await shop.left()], ['served', 0]);
    },
  },

  // Cancelled waiters
  {
    title: 'cancelled waiters leave the queue, and take nothing',
    async run(t, shop) {
      await shop.joinAll(['first', 'second', 'third', 'fourth']);
      await shop.cancel('first');
      await shop.cancel('third');
      await servesInOrder(t, shop, 'second', 'fourth');
    },
  },
  {
    title: 'a waiter that is cancelled in its turn leaves the delivery to the next',
    except: ['the server serves it without running a function'],
    async run(t, shop) {
      await shop.joinAll(['cancelled', 'second']);
      const barrier = await wakeSlowly(shop, 'cancelled');
      await shop.cancel('cancelled');
      barrier.open();
      await shop.untilServed(1);
      t.deepEqual([shop.served, await shop.left()], [['second'], 0]);
    },
  },
];

/** Claims the first seat of each key. `complete` ends all claims in one commit. */
async function claimEach(shop: Shop): Promise<{ complete(): Promise<unknown> }> {
  const { space, way } = shop;
  const claims = await shop.finish(Promise.all(numbers(way.amount).map(() => space.claim(seats))));
  return {
    complete: () => shop.finish(space.transact((tx) => claims.map((claim) => tx.complete(claim)))),
  };
}

for (const situation of situations)
  for (const way of ways) {
    if (situation.except?.some((reason) => exemptions[reason](way))) continue;
    test(`${way.name}: ${situation.title}`, (t) =>
      Shop.run(t, way, situation, (shop) => situation.run(t, shop)));
  }
