/** Deliberate bugs in transactions, by their rules in docs/reference/protocol.md. See table.ts. */
import { leader, partition } from './shop-table.ts';
import { type Edit, type Mutant, tested } from './table.ts';

const commit = `${partition}/transactions/commit.js`;
const effects = `${partition}/jobs/apply-effects.js`;
const intents = `${partition}/store/intents.js`;
const finder = `${leader}/tuples/free-match-finder.js`;
const coordinator = `${leader}/transactions/coordinator.js`;
const openReads = `${leader}/context/open-transaction-reads.js`;
const participant = `${leader}/transactions/participant.js`;
const reads = `${leader}/tuples/reads.js`;
const procedures = 'server/dist/src/node/calls/router/procedures';
const router = 'server/dist/src/node/calls/router/transactions';

/** Runs on one node, which has many partitions. */
function one(name: string, file: string, find: string, replace: string, ...more: Edit[]): Mutant {
  return { name, profile: 'transactions', edits: [{ file, find, replace }, ...more] };
}

export const transactionMutants: readonly Mutant[] = [
  one(
    'T1: a read stays valid when its tuple changes',
    openReads,
    'isEdit ? this.#byTuple.get(tuples.idOf(row)) : []',
    '[]',
  ),
  one('T1: a count stays valid when a match arrives', openReads, 'isEdit || isLacked', 'isLacked'),
  one(
    'T4: an intent does not lock its templates',
    intents,
    'if (intent.templates.length > 0)',
    'if (false)',
    {
      file: intents,
      find: 'matcher.matchesEffects(part.templates, intent.effects)',
      replace: 'false',
    },
  ),
  one(
    'T3: the home commits after the first vote',
    coordinator,
    'if (attempt.open.size === 0)',
    'attempt.open.clear();\nif (true)',
  ),
  one('T3: an abort commits its intents', effects, 'if (commits)', 'if (true)'),
  one(
    'T4: reads ignore intents',
    reads,
    'awaitIntents(this.#context, intents, Number.POSITIVE_INFINITY, resume',
    'awaitIntents(this.#context, [], Number.POSITIVE_INFINITY, resume',
  ),
  one('T4: takes ignore intents', finder, 'state.intents.protectorOf(row) ?? ', '', {
    file: `${partition}/apply.js`,
    find: 'intents.count > 0 ? ids : []',
    replace: '[]',
  }),
  one(
    'T4: a lease ends under an intent',
    commit,
    'intents.count === 0 || tuples.deadlines.nextMs > timestampMs',
    'true',
  ),
  one('T4: an intent does not lock absent keys', intents, 'locks.readKeys.add(key, intent);', ';', {
    file: intents,
    find: 'first(part.readKeys, (key) => changedKeys.get(key))',
    replace: 'undefined',
  }),
  one(
    'T5: a partition never asks about an intent',
    participant,
    'watched.askAtMs <= nowMs',
    'false',
  ),
  one(
    'T5: the home aborts an attempt that is still open',
    coordinator,
    'const attempt = this.#attemptOf(id);\n        if (attempt !== undefined) {',
    'const attempt = this.#attemptOf(id);\n        if (false) {',
  ),
  one(
    'T6: a veto is not stored',
    coordinator,
    'const command = { operation, space: own.space,',
    'const command = { space: own.space,',
  ),
  one(
    'T7: a commit without changes ignores intents',
    `${leader}/transactions/validations.js`,
    'reads && state.intents.count > 0',
    'false',
  ),
  one(
    'T7: a failed condition counts although a read has changed',
    `${router}/commit.js`,
    'transaction.reads.length > 0',
    'false',
  ),
  {
    ...one(
      'T8: a get reads each partition by itself',
      `${procedures}/atomic-reads.js`,
      'const verdict =',
      'return withoutReads(answer);\nconst verdict =',
    ),
    test: 'server/dist/src/node/calls/router/test/atomic-get.test.js',
  },
  one(
    'T8: a get only waits for the intent of its first key',
    reads,
    'if (intent)\n                intents.push',
    'if (intent && position === 0)\n                intents.push',
  ),
  one('Q8: a change wakes no transaction', openReads, 'read.onChanged?.(cause);', ''),
  // On one node, the first transaction reaches all partitions before the second one begins.
  {
    ...one(
      'T10: an older transaction waits for a newer one',
      `${leader}/context/park-call.js`,
      'age < intent.age',
      'false',
    ),
    world: 'partition',
  },
  {
    ...one(
      'T10: a wounded transaction prepares again before its intents have ended',
      coordinator,
      'retryWhenDelivered(sent, prepared?.partitions ?? [])',
      'retryWhenDelivered(sent, [])',
    ),
    test: `${leader}/transactions/test/transactions.test.js`,
  },
  tested(
    'server/dist/src/core/partition-leader/transactions/test/transactions.test.js',
    one(
      'T11: a conflict leads to no reservation',
      `${leader}/wait-queue/reservations.js`,
      'isAhead(each) && !spares(effect, each)',
      'false',
    ),
  ),
  one(
    'T13: a read ignores the flushed changes',
    `${leader}/transactions/kept-runs.js`,
    'return kept.run;',
    'const run = new Run(this.#context, space, false); run.add(changes, earlier); return run;',
  ),
  tested(
    'server/dist/test/contract/long-transactions.test.js',
    one(
      'T13: a plan is continued although one of its tuples has changed',
      `${leader}/transactions/planned-run.js`,
      'openReads.areValid(this.#watches)',
      'true',
    ),
  ),
  tested(
    `${leader}/transactions/test/transactions.test.js`,
    one(
      'T4: a read that has waited ignores later intents',
      reads,
      'isLaterPage && waiting.intentWait',
      'waiting.intentWait',
    ),
  ),
  tested(
    'server/dist/test/contract/answered-commits.test.js',
    one(
      'T14: a take passes an earlier intent',
      `${leader}/tuples/earlier-intents.js`,
      'state.intents.count === 0',
      'true',
    ),
  ),
  {
    ...one(
      'T14: a commit is answered before events that a later call can pass',
      `${leader}/tuples/change-proposer.js`,
      '!allowsEarlyAnswer',
      'false',
    ),
    world: 'cluster',
    profile: 'splits',
  },
];
