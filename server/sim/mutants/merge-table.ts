/** Deliberate bugs in merges. Each name begins with its rule in the protocol. See table.ts. */
import { leader, partition } from './shop-table.ts';
import { killedBy, one } from './split-table.ts';
import type { Mutant } from './table.ts';

const cluster = 'server/dist/src/core/cluster';
const node = 'server/dist/src/node';
const close = `${partition}/splits/close-child.js`;
const merge = `${partition}/splits/merge.js`;
const lineage = `${cluster}/lineage.js`;

export const mergeMutants: readonly Mutant[] = [
  {
    ...one(
      'M5: an intent waits for a home that has merged',
      `${leader}/transactions/participant.js`,
      'ports.map.lineage.hasMerged(attempt.home, attempt.leadership)',
      'false',
    ),
    profile: 'outages',
  },
  ...killedBy(`${leader}/splits/test/splits.test.js`, [
    one(
      'M8: a partition applies the messages for an earlier one with its number',
      `${leader}/tuples/outbox-delivery.js`,
      'this.#isForPredecessor(message))',
      'false)',
    ),
  ]),
  ...killedBy(`${cluster}/test/merges.test.js`, [
    one('M1: a child with children merges', lineage, 'parent === split.child ||', ''),
    one('M1: a merge ignores later splits', lineage, 'covers(cut, split.cut)', 'false'),
    one(
      'Y1: a partition splits off what it no longer has',
      `${cluster}/cluster-map.js`,
      '!this.#lineage.hasTuplesOf(parent, cut)',
      'false',
    ),
    one(
      'M6: an old id names the new partition with its number',
      lineage,
      'counter <= (this',
      'false && (this',
    ),
    one(
      'M8: the number of a closed partition is used again',
      `${cluster}/cluster-map.js`,
      '!groups.includes(each)',
      '!partitions.includes(each)',
    ),
    one(
      'M8: a new partition has the replica numbers of an old one',
      `${cluster}/cluster-map.js`,
      'child, this.#lineage.mergeOf(child)?.removal);',
      'child, undefined);',
    ),
  ]),
  ...killedBy(`${partition}/splits/test/merges.test.js`, [
    one(
      'M2: a child forgets a close that it has rejected',
      close,
      'state.changeAttempt = attempt;',
      '',
    ),
    one('M2: a child closes with any number of tuples', close, 'items <= itemsMax &&', ''),
    one('M2: a closed child keeps its tuples', close, '    clear(state);', ''),
    one(
      'M3: revisions fall after a merge',
      merge,
      'Math.max(counter, counterOfRevision(state.revision))',
      'counterOfRevision(state.revision)',
    ),
    one(
      'M3: the parent lacks the results of request ids',
      merge,
      'state.requests.inherit(record, closing.timestampMs, state);',
      ';',
    ),
    one('M3: the parent lacks the sessions', merge, 'addSession(state, session);', ';'),
    one('M3: a session ends only on one side', merge, 'endSession(state, session);', ';'),
    one(
      'M3: the parent lacks the definitions',
      merge,
      '    addDefinitions(state, contents, closing.split.cut, movedBy(aheadMs));',
      '',
    ),
    one(
      'M3: timers ignore that only one clock was set',
      merge,
      'if (moved.size > 0)',
      'if (false)',
    ),
    one(
      'M3: a returning tuple finds its old mark',
      `${partition}/store/age-list.js`,
      'this.after(rows.id(row) - 1)',
      'this.after(rows.id(row))',
    ),
    one('M5: a forwarded tuple is written twice', merge, 'number > received &&', ''),
    one('M5: a forwarded tuple is lost', merge, 'number > received &&', 'false &&'),
    one(
      'M6: a call by id stores that its tuple is gone',
      `${partition}/apply.js`,
      'isHere || family.splits.length === 0',
      'true',
    ),
    one(
      'M7: ids do not follow the clock',
      `${partition}/tuples/write.js`,
      'counter = counterAt(state.timestampMs)',
      'counter = 0',
    ),
    one(
      'M8: a new partition repeats the counters of an old one',
      `${partition}/splits/split.js`,
      'earlier?.counter ?? 0',
      '0',
    ),
  ]),
  ...killedBy(`${node}/placement/test/reconciler.test.js`, [
    one(
      'M8: a node keeps its replica of an earlier partition',
      `${node}/placement/reconciler.js`,
      'replica.id < firstReplica',
      'false',
    ),
  ]),
  ...killedBy(`${node}/replicas/test/local-replicas.test.js`, [
    one(
      'M8: a restarted node creates a removed replica again',
      `${node}/replicas/local-replicas.js`,
      "known.state === 'living' && !isRunning",
      '!isRunning',
    ),
    one(
      'M8: a node creates two replicas of a partition at once',
      `${node}/replicas/local-replicas.js`,
      'this.#queues.get(partition) ?? Promise.resolve()',
      'Promise.resolve()',
    ),
  ]),
  ...killedBy('server/dist/test/layout/merges.test.js', [
    one(
      'M8: a closed partition is removed with its history',
      'server/dist/src/core/partition-leader/splits/close-for-merge.js',
      '&& !hasHistory',
      '',
    ),
    one(
      'Y10: a stream passes a merge before it has read the child',
      `${node}/calls/notify/notify.js`,
      'child?.hasEnded === false',
      'false',
    ),
  ]),
];
