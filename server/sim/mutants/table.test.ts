import { readFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import test from 'ava';
import { claimMutants } from './claims-table.ts';
import { clusterMutants } from './cluster-table.ts';
import { gateMutants } from './gate-table.ts';
import { mergeMutants } from './merge-table.ts';
import { partitionMutants } from './partition-table.ts';
import { payoutMutants } from './payout-table.ts';
import { raftMutants } from './raft-table.ts';
import { shopMutants } from './shop-table.ts';
import { splitMutants } from './split-table.ts';
import { mutants } from './table.ts';
import { transactionMutants } from './transaction-table.ts';
import { waitingMutants } from './waiting-table.ts';
import { workflowMutants } from './workflow-table.ts';

const root = fileURLToPath(new URL('../../../../', import.meta.url));

test('the code that each mutant replaces occurs exactly once in the build', (t) => {
  const lost: string[] = [];
  for (const { name, edits } of [
    ...mutants,
    ...claimMutants,
    ...shopMutants,
    ...workflowMutants,
    ...payoutMutants,
    ...transactionMutants,
    ...raftMutants,
    ...partitionMutants,
    ...clusterMutants,
    ...splitMutants,
    ...mergeMutants,
    ...waitingMutants,
    ...gateMutants,
  ]) {
    for (const { file, find } of edits) {
      const count = readFileSync(`${root}${file}`, 'utf8').split(find).length - 1;
      if (count !== 1) lost.push(`${name}: ${count} times in ${file}`);
    }
  }
  t.deepEqual(lost, []);
});

test('there are at least 40 node mutants and 30 Raft mutants, each with a unique name', (t) => {
  t.true(mutants.length >= 40);
  t.true(raftMutants.length >= 30);
  for (const each of [[...mutants, ...claimMutants], raftMutants, partitionMutants]) {
    t.is(new Set(each.map(({ name }) => name)).size, each.length);
  }
});
