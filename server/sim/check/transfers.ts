/**
 * At rest, each account exists once and is ready, and the sum of the balances is 0. An account is
 * `[tag, key, unique, balance, version]`, and its tag begins with `account`.
 */
import { bankSpace } from '../workload.ts';
import type { Checker } from './history.ts';

export const transfers: Checker = {
  name: 'transfers',
  check({ operations, quietAt }) {
    const survey = operations.find(
      ({ operation, arguments: { space } }) => operation === 'survey' && space === bankSpace.name,
    );
    if (quietAt === undefined || survey === undefined) return [];
    const messages: string[] = [];
    const names = new Set<string>();
    let sum = 0;
    for (const { tuple, state } of survey.result.found ?? []) {
      const [tag, key, , balance] = tuple;
      const name = `${tag} ${key}`;
      if (!name.startsWith('account')) continue;
      if (names.has(name)) messages.push(`${name} exists twice`);
      if (state !== 'ready') messages.push(`${name} is still ${state}`);
      names.add(name);
      sum += Number(balance);
    }
    if (sum !== 0) messages.push(`the sum of all balances is ${sum} instead of 0`);
    return messages.map((message) => ({ checker: 'transfers', message, operations: [] }));
  },
};
