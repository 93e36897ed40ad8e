/** Compiles and runs the examples of transactions that are no complete programs, each inside a program. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import test from 'ava';
import { codeBlocks, runBlock } from '../code-blocks.ts';
import { startRealTimeNode } from '../example.ts';
import { waitForTurn } from '../gateway/turn.ts';
import { repositoryRoot } from '../repository.ts';
import { setup } from '../setup.ts';

/** The `ts` blocks of a page that are not run by themselves. */
function fragmentsOf(name: string): string[] {
  const page = `docs/guides/${name}.md`;
  return codeBlocks(page, readFileSync(join(repositoryRoot, page), 'utf8'))
    .filter(({ language, tags }) => language === 'ts' && tags.length === 0)
    .map(({ code }) => code);
}

function check(title: string, page: string, body: string, output: string): void {
  test(`${title}, as in ${page}.md`, async (t) => {
    if (setup === 'churning') await waitForTurn(t);
    const node = await startRealTimeNode();
    t.teardown(() => node.close());
    const code = `import { connect, Failure, TupletError, t } from 'tuplet';
      await using client = await connect('tuplet://localhost:7447');
      const print = (value: unknown) => console.log(JSON.stringify(value));
      ${body}`;
    const block = { page, line: 0, language: 'ts', tags: [], code, output: `${output}\n` };
    await t.notThrowsAsync(runBlock(block, node.url));
  });
}

const [transfer, order, sale, training, booking, ...others] = fragmentsOf('transactions');
const [reserve, restock] = fragmentsOf('workflow');

test('each example of transactions.md is run', (t) => {
  t.deepEqual(others, []);
});

check(
  'a transfer changes two accounts',
  'transactions',
  `const space = client.space('default');
  await space.writeMany([['account', 'ann', 15], ['account', 'bob', 0]]);
  ${transfer}
  print(await space.getMany('account', ['ann', 'bob']));`,
  '[["account","ann",5],["account","bob",10]]',
);

check(
  'an order is shipped or sold out',
  'transactions',
  `const space = client.space('default');
  const printLabel = async (id: number) => 'label ' + id;
  await space.writeMany([['stock', 'tea', 1]]);
  await space.writeMany([['order', 1, 'tea'], ['order', 2, 'tea']]);
  ${order}
  print([await space.take(['sold out', t.int]), await space.readMany(['ship', t.rest])]);`,
  '[["sold out",2],[["ship",1,"label 1"]]]',
);

// A split or a merge also makes a transaction run again.
check(
  'concurrent sales add to a total, and none runs twice',
  'transactions',
  `const shop = client.space('default');
  for (const tag of ['item', 'customer', 'revenue']) await shop.define(tag, { key: 1, unique: true });
  await shop.writeMany([['item', 'tea', 250], ['customer', 'ann', 'Oslo'], ['revenue', 'tea', 0]]);
  let runs = 0;
  const space: Pick<typeof shop, 'transact'> = {
    transact: (run) => shop.transact((tx) => { runs += 1; return run(tx); }),
  };
  await Promise.all(Array.from({ length: 10 }, async () => { ${sale} }));
  print([${setup === 'churning' ? 10 : 'runs'}, await shop.get('revenue', 'tea'), await shop.count(['invoice', 'ann', 'Oslo', 250])]);`,
  '[10,["revenue","tea",2500],10]',
);

check(
  'a transaction waits for two tuples, and locks neither',
  'transactions',
  `const space = client.space('default');
  await space.write(['free gpu', 'a']);
  const waiting = (async () => { ${training} })();
  await space.take(['free gpu', 'a']);
  await space.write(['free licence', 'x']);
  await space.write(['free gpu', 'b']);
  await waiting;
  print(await space.readMany([t.string, t.rest]));`,
  '[["training","b","x"]]',
);

check(
  'a job holds a seat while it waits',
  'transactions',
  `const space = client.space('default');
  await space.writeMany([['free seat', 1], ['free seat', 2]]);
  await space.writeMany([['booking', 'ann'], ['booking', 'bob']]);
  ${booking}
  await space.write(['payment', 'bob']);
  print([await space.take(['ticket', t.rest]), await space.count(['free seat', t.int])]);`,
  '[["ticket","bob",2],0]',
);

check(
  'a booking that is stopped releases its seat',
  'transactions',
  `const space = client.space('default');
  await space.writeMany([['free seat', 1], ['booking', 'ann']]);
  ${booking}
  while (await space.readIfExists(['free seat', 1])) continue;
  await space.cancel(['booking', 'ann'], { reason: 'cancelled' });
  print([await space.take(['free seat', t.int]), await space.count()]);`,
  '[["free seat",1],0]',
);

check(
  'onDead gives back only what a step has reserved',
  'workflow',
  `const space = client.space('default');
  await space.write(['stock', 'tea', 1]);
  space.worker(['order', t.string], async ([, item], claim) => {
    ${reserve}
    await claim.waitFor('payment', ['payment']);
  }, {
    onDead: async ([, item], reason, claim) => {
      ${restock}
      return [['ended', reason]];
    },
  });
  await space.writeMany([['order', 'tea'], ['order', 'tea']]);
  const first = await space.take(['ended', t.string]);
  await space.cancel(['order', 'tea'], { reason: 'cancelled' });
  print([first, await space.take(['ended', t.string]), await space.read(['stock', t.rest])]);`,
  '[["ended","out of stock"],["ended","cancelled"],["stock","tea",1]]',
);
