/** The rules of the wait queue that limit delays and runs. Only a calm cluster keeps them, so these run after the faults. */
import type { Thing, Verb, Waiter, Wish } from './books.ts';
import type { Calls } from './calls.ts';
import type { Site } from './site.ts';

/** Returns whether it has failed. Its site is new and empty. */
type Trial = (site: Site, sleep: Calls['sleep']) => Promise<boolean>;

function job(verb: Verb, thing: Thing, amount = 1, more: Partial<Wish> = {}): Wish {
  return { isJob: true, wants: [{ verb, thing, amount }], ...more };
}

function enter(site: Site, count: number, wish: Wish): Waiter[] {
  return Array.from({ length: count }, () => site.enter(wish));
}

function isServed({ servedMs }: Waiter): boolean {
  return servedMs < Infinity;
}

/** By the violation. */
export const trials: Readonly<Record<string, Trial>> = {
  'the teams of a fair definition do not take turns (Q1)': async (site, sleep) => {
    enter(site, 4, job('tx.take', 'seats', 1, { team: 1 }));
    await sleep(500);
    const later = enter(site, 2, job('tx.take', 'seats', 1, { team: 2 }));
    for (let seats = 0; seats < 4; seats += 1) {
      await sleep(400);
      await site.deliver('seats', 1);
    }
    await sleep(400);
    return !later.every(isServed);
  },

  'jobs that need two things in opposite orders block each other (Q3)': async (site, sleep) => {
    const wants = [...job('tx.take', 'seats').wants, ...job('tx.read', 'stock').wants];
    const first = site.enter({ isJob: true, wants, priority: 1, runMs: 100 });
    site.enter({ isJob: true, wants: wants.toReversed(), runMs: 300 });
    await sleep(800);
    await Promise.all([site.deliver('seats', 1), site.deliver('stock', 1)]);
    await sleep(900);
    return !isServed(first) || first.runs > 2;
  },

  'a delivery wakes the readers that it cannot serve (Q4)': async (site, sleep) => {
    const all = enter(site, 8, job('tx.read', 'stock'));
    await sleep(500);
    await site.deliver('stock', 1);
    await sleep(1_000);
    return all.filter(({ runs }) => runs > 1).length > 2;
  },

  'readers that change nothing pass one at a time (Q4)': async (site, sleep) => {
    const all = enter(site, 12, job('tx.look', 'stock', 1, { runMs: 200 }));
    await sleep(700);
    await site.deliver('stock', 1);
    await sleep(1_600);
    return !all.every(isServed);
  },

  'each job without a worker holds up the queue (Q5)': async (site, sleep) => {
    enter(site, 6, job('tx.take', 'seats', 1, { isOrphan: true, priority: 1 }));
    const living = site.enter(job('tx.take', 'seats'));
    await sleep(500);
    await site.deliver('seats', 1);
    await sleep(2_000);
    return !isServed(living);
  },

  'a job keeps its turn too briefly or too long (Q7)': async (site, sleep) => {
    const wants = [...job('tx.read', 'gpus', 2).wants, ...job('tx.take', 'licences').wants];
    site.enter({ isJob: true, wants, priority: 1 });
    const small = site.enter(job('tx.increment', 'gpus'));
    await sleep(300);
    await site.deliver('gpus', 1);
    await sleep(700);
    await site.deliver('gpus', 1);
    await sleep(700);
    if (isServed(small)) return true;
    await sleep(2_500);
    return !isServed(small);
  },

  'a change of their other reads does not wake all waiters (Q8)': async (site, sleep) => {
    enter(site, 3, job('tx.take', 'seats', 1, { readsNotice: true }));
    await sleep(500);
    await site.postNotice();
    await sleep(1_000);
    return site.running.size > 0;
  },

  'a job that has lost one thing keeps blocking another (Q9)': async (site, sleep) => {
    const wants = [...job('tx.increment', 'stock').wants, ...job('tx.increment', 'gpus', 2).wants];
    await Promise.all([site.deliver('stock', 1), site.deliver('gpus', 1)]);
    site.enter({ isJob: true, wants, priority: 1 });
    await sleep(500);
    const small = site.enter(job('tx.increment', 'gpus'));
    site.enter(job('tx.increment', 'stock'));
    await sleep(3_000);
    return !isServed(small);
  },

  'a timeout beats a match that has come in time (A3)': async (site, sleep) => {
    // The seat is reserved for the orphan until after the timeout, so only the last search can find it.
    site.enter(job('tx.take', 'seats', 1, { isOrphan: true, priority: 1 }));
    await sleep(300);
    await site.deliver('seats', 1);
    const waiter = site.enter(job('waitFor', 'seats', 1, { timeoutMs: 200 }));
    await sleep(2_000);
    return !isServed(waiter);
  },
};
