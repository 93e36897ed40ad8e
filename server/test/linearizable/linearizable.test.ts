/** With FULL_LENGTH=on, the test of the cluster runs until 100,000 transactions have committed, and a broken server is checked. */
import { mkdtempSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import test from 'ava';
import { Prng } from '../prng.ts';
import { absent, buildChecker, check, type Effect, type Operation } from './history.ts';
import { type Fault, faults, type RoundResult, runRound } from './round.ts';
import { kinds } from './workload.ts';

const isFull = process.env['FULL_LENGTH'] === 'on';
const transactionsMin = isFull ? 100_000 : 1;
/**
 * Porcupine's time and memory grow fast with the length of a history and its concurrent calls. So a long run has
 * several rounds, and several spaces in each. No transaction can span spaces.
 */
const plan = {
  faults: ['split', 'split', ...faults] satisfies Fault[],
  lanes: isFull ? [3, 2, 1, 1, 1, 1, 1, 1, 1, 1] : [3],
  transactionsPerPhase: isFull ? 850 : 40,
};
/** Each fault restarts AVA's timeout, in ms, so that a run can be long. */
const timeoutMs = 400_000;

const random = new Prng(Date.now() % 2 ** 32, 'linearizable');

test.before(buildChecker);

test.serial(
  'all tags have one history while nodes fail and partitions split and merge [7.4, 15.1]',
  async (t) => {
    const counts = new Map<string, number>();
    const add = (name: string, count = 1) => counts.set(name, (counts.get(name) ?? 0) + count);
    const onPhase = (name: string, transactions: number): void => {
      t.timeout(timeoutMs);
      tell(`${(counts.get('transactions') ?? 0) + transactions} transactions after ${name}`);
    };
    while ((counts.get('transactions') ?? 0) < transactionsMin) {
      const round = await runRound({ ...plan, random, onPhase });
      const { workloads, problems, merges } = round;
      const verdicts = new Set<string>();
      for (const workload of workloads) {
        verdicts.add(await check(workload.history));
        for (const [name, count] of workload.counts) add(name, count);
        add('histories');
        add('operations', workload.history.length);
        add('transactions', workload.transactions);
      }
      const verdict = [...verdicts].join();
      const details = verdict === 'Ok' && problems.length === 0 ? '' : saved(round);
      t.deepEqual({ verdict, problems }, { verdict: 'Ok', problems: [] }, details);
      for (const fault of plan.faults) add(`fault: ${fault}`);
      add('merges', merges);
      tell(`${verdict}. So far: ${JSON.stringify(Object.fromEntries(counts))}`);
    }
    t.log(
      [...counts]
        .map(([name, count]) => `${name}: ${count}`)
        .sort()
        .join('\n'),
    );
    const vetoes = ['transact CONDITION_FAILED', 'transact KEY_EXISTS'];
    for (const name of [...kinds.map((kind) => `${kind} ok`), ...vetoes, 'merges'])
      t.true((counts.get(name) ?? 0) > 0, `the run has no "${name}"`);
  },
);

// It takes minutes, and only tests the checker.
if (isFull)
  test.serial('the checker rejects a server in which reads ignore intents', async (t) => {
    const script = fileURLToPath(new URL('blind-server.js', import.meta.url));
    const options = {
      random,
      script,
      lanes: [3],
      faults: ['split', 'split'] as const,
      transactionsPerPhase: 250,
    };
    let verdict = 'Ok';
    // The bug needs a race, so a round can miss it.
    for (let rounds = 0; rounds < 5 && verdict === 'Ok'; rounds += 1) {
      const { workloads } = await runRound({ ...options, onPhase: () => t.timeout(timeoutMs) });
      verdict = await check(workloads[0]?.history ?? []);
    }
    t.is(verdict, 'Illegal');
  });

/** Shows the progress of a long run. */
function tell(text: string): void {
  if (isFull) process.stderr.write(`${Math.round(process.uptime())} s: ${text}\n`);
}

function saved({ workloads, log }: RoundResult): string {
  const folder = mkdtempSync(join(tmpdir(), 'tuplet-history-'));
  for (const [at, { history, counts }] of workloads.entries()) {
    writeFileSync(join(folder, `history-${at}.json`), JSON.stringify(history));
    writeFileSync(join(folder, `counts-${at}.json`), JSON.stringify([...counts]));
  }
  writeFileSync(join(folder, 'nodes.log'), log);
  return `see ${folder}, and run: build/linearizability-checker -explain < ${folder}/history-0.json`;
}

/** Operations that follow each other, after records 1 and 2 have got the values 10 and 20. */
function inTurn(...effects: readonly Effect[]): Operation[] {
  return [{ wrote: { 1: 10, 2: 20 } }, ...effects].map((effect, at) => ({
    calledNs: 10 * at + 1,
    returnedNs: 10 * at + 2,
    ...effect,
  }));
}

function read(values: Record<number, number>): Effect {
  return { saw: [{ values }] };
}

const transfer = { ...read({ 1: 10, 2: 20 }), wrote: { 1: 11, 2: 21 } };
const unknown = { calledNs: 3, ...transfer };
const leaving = (record: number): Operation => ({
  calledNs: 3,
  returnedNs: 4,
  saw: [{ counted: [1, 2], count: 2 }],
  wrote: { [record]: absent },
});
const illegal: Record<string, readonly Operation[]> = {
  'a lost put': inTurn({ wrote: { 1: 11 } }, read({ 1: 10 })),
  'a record that returns after a delete': inTurn({ wrote: { 1: absent } }, read({ 1: 10 })),
  'a lost update': inTurn(transfer, { ...read({ 1: 10 }), wrote: { 1: 12 } }),
  'a lost increment': inTurn({ added: { 1: -1 } }, { added: { 1: -1 } }, read({ 1: 9 })),
  'a condition that fails although it is true': inTurn({ saw: [{ others: { 1: 10 } }] }),
  'write skew': [...inTurn(), leaving(1), leaving(2)],
  'half of a transaction': [...inTurn(read({ 1: 11, 2: 20 })), unknown],
  'a transaction that is undone': [...inTurn(read({ 1: 11 }), read({ 1: 10 })), unknown],
  'a transaction that reaches one record later': [
    ...inTurn(read({ 1: 11 }), read({ 2: 20 })),
    unknown,
  ],
};

for (const [what, history] of Object.entries(illegal))
  test(`the checker rejects ${what}`, async (t) => t.is(await check(history), 'Illegal'));

test('the checker accepts that an unknown outcome has an effect later, or none', async (t) => {
  t.is(await check([...inTurn(read({ 1: 10 }), read({ 1: 11, 2: 21 })), unknown]), 'Ok');
  t.is(await check([...inTurn({ ...read({ 1: 10 }), wrote: { 1: 12 } }), unknown]), 'Ok');
});
