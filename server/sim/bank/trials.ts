/** Checks that transactions make progress. Only a calm cluster promises that, so these run after the faults. */
import { accountTags } from '../workload.ts';
import { deskKey } from './books.ts';
import type { Ended, Teller, Transaction } from './teller.ts';

/** A leader can still move, so a trial must fail this often. */
const triesMax = 3;
/** A deadlock ends when a home gives up its attempt, which takes a little longer than this. In ms. */
const deadlockMs = 2_900;
const [firstTag = ''] = accountTags;

function putDesk(tx: Transaction, tag: string): void {
  tx.set('put', { tag, key: deskKey, amount: 0, version: 0 });
}

export function putDesks(teller: Teller, tags: readonly string[]): Promise<Ended<void>> {
  return teller.transact('desks', (tx) => {
    for (const tag of tags) putDesk(tx, tag);
  });
}

/** By the violation: a trial that returns whether it has failed. */
const trials: Readonly<Record<string, (teller: Teller) => Promise<boolean>>> = {
  'a change does not wake a transaction (Q8)': async (teller) => {
    let put: Promise<Ended<void>> | undefined;
    const { outcome } = await teller.transact('wait', async (tx) => {
      if (tx.conflicts > 0) return;
      await tx.get(firstTag, deskKey);
      put = teller.client.pause(300).then(() => putDesks(teller, [firstTag]));
      tx.wait = (reads) => teller.watch(reads, 2_500);
    });
    return (await put)?.outcome === 'committed' && outcome === 'unchanged';
  },

  'transactions in opposite orders wait for each other (T10)': async (teller) => {
    for (let round = 0; round < 8; round += 1) {
      const endMs = teller.nowMs + deadlockMs;
      await Promise.all(
        [accountTags, accountTags.toReversed()].map((tags) => putDesks(teller, tags)),
      );
      if (teller.nowMs > endMs) return true;
    }
    return false;
  },

  'fast transactions starve a slow one (T11)': async (teller) => {
    const { outcome } = await teller.transact('slow', async (tx) => {
      await tx.get(firstTag, deskKey);
      await Promise.race([putDesks(teller, [firstTag]), teller.client.pause(300)]);
      putDesk(tx, firstTag);
    });
    return outcome === 'CONFLICT';
  },
};

export async function runTrials(teller: Teller): Promise<void> {
  for (const [violation, hasFailed] of Object.entries(trials)) {
    let tries = 0;
    while (tries < triesMax && (await hasFailed(teller))) tries += 1;
    if (tries === triesMax) teller.record.say('progress', violation);
  }
}
