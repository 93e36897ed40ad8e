/** Transfers between accounts, each in one step, while nodes and workers fail. */
import { type Client, type Space, TupletError, t } from '@tuplet/client';
import { bankSpace } from '../sim/workload.ts';
import type { Prng } from '../test/prng.ts';

const accountsCount = 100;
const anyAccount = [t.string, t.int, t.string, t.int, t.int] as const;

/** Writes all accounts. The sum of their balances is 0. */
export async function openAccounts(client: Client): Promise<void> {
  const accounts = Array.from({ length: accountsCount }, (_, key) =>
    account(key, `u:w${key}`, 0, 0),
  );
  await client.space(bankSpace.name).writeMany(accounts);
}

/** Number of accounts that a transfer has. */
export function accountsInUse(client: Client): Promise<number> {
  return client.space(bankSpace.name).count(anyAccount, { states: ['claimed', 'handed'] });
}

/** Moves 1 from a random account to another one. Does nothing if they are busy or a node fails. */
export async function transfer(client: Client, random: Prng, unique: () => string): Promise<void> {
  const from = random.below(accountsCount);
  const to = (from + random.between(1, accountsCount - 1)) % accountsCount;
  const space: Space = client.space(bankSpace.name);
  const [first, second] = [from, to].map(
    (key) => [tagOf(key), key, t.string, t.int, t.int] as const,
  );
  if (first === undefined || second === undefined) return;
  try {
    await space.transact([first, second], ([[, , , a, versionA], [, , , b, versionB]]) => [
      account(from, unique(), a - 1, versionA + 1),
      account(to, unique(), b + 1, versionB + 1),
    ]);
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
