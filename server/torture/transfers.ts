/** Transfers between accounts, each in one transaction, while nodes and workers fail. */
import { type Client, type Space, TupletError, t } from '@tuplet/client';
import { bankSpace } from '../sim/workload.ts';
import type { Prng } from '../test/prng.ts';

/** Half of the space's quota, so that the writes of transfers have room. */
const accountsCount = 50;

/** Writes all accounts. The sum of their balances is 0. */
export async function openAccounts(client: Client): Promise<void> {
  const accounts = Array.from({ length: accountsCount }, (_, key) =>
    account(key, `u:w${key}`, 0, 0),
  );
  await client.space(bankSpace.name).writeMany(accounts);
}

/** Moves 1 from a random account to another one. Can do nothing if a node fails. */
export async function transfer(client: Client, random: Prng, unique: () => string): Promise<void> {
  const from = random.below(accountsCount);
  const to = (from + random.between(1, accountsCount - 1)) % accountsCount;
  const space: Space = client.space(bankSpace.name);
  try {
    await space.transact(async (tx) => {
      for (const key of [from, to]) {
        const [, , , balance, version] = await tx.take([tagOf(key), key, t.string, t.int, t.int]);
        tx.write(account(key, unique(), balance + (key === to ? 1 : -1), version + 1));
      }
    });
  } catch (error) {
    if (!(error instanceof TupletError)) throw error;
  }
}

/** With several tags, most transfers span two partitions. */
function tagOf(key: number): string {
  return `account ${key % 8}`;
}

function account(key: number, unique: string, balance: number, version: number) {
  return [tagOf(key), key, unique, balance, version] as const;
}
