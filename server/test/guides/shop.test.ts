import test from 'ava';
import { checkShop } from '../languages/shop.ts';
import { repositoryRoot } from '../repository.ts';

test('the shop in TypeScript scales, and its books are right after each part was killed', async (t) => {
  const command = [process.execPath, `${repositoryRoot}/client/dist/examples/shop.js`];
  await checkShop(t, { first: command, second: command, options: [] });
});
