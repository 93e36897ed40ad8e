/** Transactions on records: transfers, audits, rivals, leaves and stocks. */
import { encodeValue } from '@tuplet/proto';
import { outcomeOf } from '../router-client.ts';
import { accountTags } from '../workload.ts';
import {
  accountKeys,
  type Item,
  itemOf,
  leaveTags,
  rivalTags,
  stockTags,
  stockTotal,
  templateOf,
} from './books.ts';
import { claim } from './seats.ts';
import { getOf, space, states, type Teller, type Transaction } from './teller.ts';

type Account = Pick<Item, 'tag' | 'key'>;

/** Two or three different accounts. */
function pickAccounts({ random }: Teller, tags: readonly string[]): readonly Account[] {
  const all = tags.flatMap((tag) => accountKeys.map((key) => ({ tag, key })));
  return Array.from({ length: random.pick([2, 2, 3]) }).flatMap(() =>
    all.splice(random.below(all.length), 1),
  );
}

/** Moves 1 from the first account to the second one, and only reads a third one. An absent account has 0. */
async function move(
  { random }: Teller,
  tx: Transaction,
  accounts: readonly Account[],
): Promise<string | undefined> {
  const old = await Promise.all(accounts.map(({ tag, key }) => tx.get(tag, key)));
  let unique: string | undefined;
  for (const [at, { tag, key }] of accounts.slice(0, 2).entries()) {
    const { amount = 0, version = 0 } = old[at]?.[0] ?? {};
    const way = random.pick(['put', 'put', 'put', 'delete', 'take']);
    if (way === 'delete')
      tx.changes.push({ kind: 'delete', tag: encodeValue(tag), key: encodeValue(key) });
    const isFree = way === 'take' ? await tx.take(templateOf(tag, key)) : way === 'delete';
    const next = { tag, key, amount: amount + 2 * at - 1, version: version + 1 };
    unique = tx.set(isFree ? 'write' : 'put', next);
  }
  return unique;
}

export async function transfer(
  teller: Teller,
  tags: readonly string[] = accountTags,
): Promise<void> {
  const { random, record } = teller;
  const accounts = pickAccounts(teller, tags);
  const { outcome } = await teller.transact('transfer', async (tx) => {
    const unique = await move(teller, tx, accounts);
    const { tag = '', key = 0 } = accounts[1] ?? {};
    const [own] = random.chance(1, 6) ? await tx.get(tag, key) : [{ unique }];
    if (own?.unique !== unique) record.say('own changes', `${unique} was read as ${own?.unique}`);
    // The other partitions still have their intents then.
    for (const [at, written] of tx.writes.entries())
      if (random.chance(1, 2))
        teller.books.onEvent.set(written.unique, () => void peek(teller, accounts[1 - at]));
  });
  if (outcome === 'committed') record.count('a transfer has committed');
  if (outcome === 'KEY_EXISTS') record.say('conditions', 'a key was not free after its removal');
}

/** Reads an account outside a transaction. */
async function peek(teller: Teller, { tag, key }: Account = { tag: '', key: 0 }): Promise<void> {
  const { random } = teller;
  const keys = random.chance(2, 3) ? accountKeys : [key];
  const query = { template: templateOf(tag, key), max: 1, min: 1, waitMs: 0, states };
  if (random.chance(1, 4)) await teller.look({ kind: 'read', space, ...query }, tag, [key]);
  else await teller.look(getOf(tag, keys), tag, keys);
}

/** Reads the accounts of a tag again and again, while a transfer changes some of them. */
export async function race(teller: Teller): Promise<void> {
  const { random, client } = teller;
  const tag = random.pick(accountTags);
  const look = async (): Promise<void> => {
    await client.pause(40);
    await teller.look(getOf(tag, accountKeys), tag, accountKeys);
  };
  await Promise.all([transfer(teller, [tag]), look(), look(), look(), look()]);
}

/** Claims an account, and ends that claim with a transfer that writes the account again. */
export async function transferAsJob(teller: Teller): Promise<void> {
  const [from, to] = pickAccounts(teller, accountTags);
  const job = from && (await claim(teller, templateOf(from.tag, from.key)));
  if (job === undefined || to === undefined) return;
  await teller.client.pause(teller.random.pick([5, 100]));
  const { outcome } = await teller.transact('job', async (tx) => {
    const own = itemOf(job);
    tx.versions.push(own);
    tx.settle(job);
    const [{ amount = 0, version = 0 } = {}] = await tx.get(to.tag, to.key);
    tx.set('write', { ...own, amount: own.amount - 1, version: own.version + 1 });
    tx.set('put', { ...to, amount: amount + 1, version: version + 1 });
  });
  if (outcome === 'committed') teller.record.count('a job wrote its own key');
}

/** Reads all accounts, in a transaction without changes. */
export async function audit(teller: Teller): Promise<void> {
  const { outcome, value: sum } = await teller.transact('audit', async (tx) => {
    let total = 0;
    for (const tag of accountTags)
      for (const account of await tx.get(tag, ...accountKeys)) total += account?.amount ?? 0;
    return total;
  });
  if (outcome !== 'committed') return;
  if (sum === 0) teller.record.count('an audit has committed');
  else teller.record.say('audits', `the sum of all balances is ${sum} instead of 0`);
}

/** Write skew through absent keys: each of two transactions writes its record unless the other one exists. */
export async function compete(teller: Teller): Promise<void> {
  const key = teller.books.now();
  // With the same tag, both entries can be in flight at once.
  const tags = teller.random.pick([rivalTags, ['left', 'left']]);
  await Promise.all(
    tags.map(async (tag, at) => {
      await teller.client.pause(teller.random.pick([1, 10]));
      await teller.transact('rival', async (tx) => {
        const [other] = await tx.get(tags[1 - at] ?? '', key);
        if (other === undefined) tx.set('put', { tag, key, amount: 0, version: 1 });
        else teller.record.count('a transaction found its rival');
      });
    }),
  );
}

/** Write skew through a count: each of several transactions adds a leave unless there is one. */
export async function leave(teller: Teller): Promise<void> {
  const { random, record } = teller;
  const once = async (): Promise<void> => {
    const { outcome, value: count = 0 } = await teller.transact('leave', async (tx) => {
      const found = await tx.count(templateOf([...leaveTags]));
      const fields = { tag: random.pick(leaveTags), key: random.below(4), amount: 0, version: 0 };
      if (found === 0) tx.set('write', fields, random.between(100, 500));
      return found;
    });
    if (outcome !== 'committed') return;
    if (count > 1) record.say('write skew', `there are ${count} leaves`);
    else if (count === 0) record.count('a count allowed a write');
  };
  await Promise.all([once(), once().then(once)]);
}

/** Moves 1 between a stock and its sales without a read, and then repeats the request. */
export async function sell(teller: Teller): Promise<void> {
  const { random, record, client } = teller;
  const key = random.below(2);
  const [from, to] = random.chance(1, 2) ? stockTags : stockTags.toReversed();
  const { outcome, request } = await teller.transact('sale', (tx) => {
    tx.increment(templateOf(from, key, undefined, [1, stockTotal]), -1);
    tx.increment(templateOf(to, key), 1);
  });
  const results = ['committed', 'CONDITION_FAILED'];
  if (!teller.isExact || request === undefined || !results.includes(outcome)) return;
  // The first copy of a request can arrive at any time.
  void client.pause(600).then(async () => {
    const again = outcomeOf(await client.call(request));
    if (results.includes(again) && again !== outcome)
      record.say('repeats', `a sale was answered with ${outcome}, and then with ${again}`);
  });
}

/** Opens a stock, or reads it and asks for the sales that follow from it. So that condition cannot fail. */
export async function checkStock(teller: Teller): Promise<void> {
  const { random, record } = teller;
  const key = random.below(2);
  const { outcome } = await teller.transact('stock', async (tx) => {
    const [stock] = await tx.get('stock', key);
    if (stock === undefined) {
      tx.set('write', { tag: 'stock', key, amount: stockTotal, version: 0 });
      tx.set('write', { tag: 'sold', key, amount: 0, version: 0 });
      return;
    }
    if (tx.conflicts === 0) await Promise.race([sell(teller), teller.client.pause(100)]);
    tx.increment(templateOf('sold', key, undefined, stockTotal - stock.amount), 0);
  });
  if (outcome === 'CONDITION_FAILED' || outcome === 'KEY_EXISTS')
    record.say('conditions', `the sales do not fit stock ${key}: ${outcome}`);
}
