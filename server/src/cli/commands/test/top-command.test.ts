import type { ClusterDescription, SpaceLoad } from '@tuplet/client/admin';
import test from 'ava';
import type { StuckWork } from '../../jobs/why-jobs-wait.ts';
import { showSample } from '../top-command.ts';

const name = 'orders-of-the-european-shops';
const load: SpaceLoad = {
  ...{ name, ready: 18_240, claimed: 64, delayed: 0, queued: 0, dead: 2, handed: 0, tupleBytes: 9 },
  ...{
    oldestReadyMs: 5_000,
    waiting: 0,
    waitingCalls: 0,
    records: 0,
    written: 0,
    taken: 0,
    read: 0,
    failed: 0,
    tags: [],
  },
  contended: [],
};

/** The sample of a cluster with one partition and these spaces. */
function sample(
  spaces: readonly SpaceLoad[],
  leader?: number,
  stuck: readonly StuckWork[] = [],
): readonly string[] {
  const group = { group: 1, leader, term: 1, bytes: 0, committed: 1, replicas: [], tags: [] };
  const cluster: ClusterDescription = {
    ...{
      clusterId: 'a',
      level: 17,
      dataFormat: 1,
      replicaCount: 1,
      answeringNode: 1,
      closedGroups: [],
      nodes: [],
      waiting: [],
      sessions: [],
    },
    ...{ groups: [{ ...group, group: 0 }, group], spaces },
  };
  return showSample(undefined, { cluster, atMs: 0 }, stuck).split('\n');
}

test('top shortens long names of spaces, so that the numbers stay visible', (t) => {
  t.deepEqual(sample([{ ...load, name: `${name}-and-asian-shops` }], 1).slice(-2), [
    'SPACE                              WRITE/S  TAKE/S  READY  OLDEST  IDLE  CLAIMED  WAITING  DEAD  FAIL/S  READ/S  QUEUED  DELAYED  RECORDS',
    'orders-of-the-european-shops-and…  -        -       18240  5s      0     64       0        2     -       -       0       0        0',
  ]);
});

test('top says that the tuples of partitions without a leader are not counted', (t) => {
  const missing = /^the tuples in partition 1 are not counted: no leader; see /;
  t.true(sample([load]).some((line) => missing.test(line)));
  t.false(sample([load], 1).some((line) => missing.test(line)));
});

test('top does not say healthy above stuck or dead jobs', (t) => {
  const fine = { ...load, dead: 0 };
  t.is(sample([fine], 1)[1], 'healthy');
  const stuck = { space: name, tag: 'ship', id: 1, message: '18 jobs wait', fix: 'Start one.' };
  t.deepEqual(sample([fine], 1, [stuck]).slice(1, 4), [
    '1 problem:',
    '- 18 jobs wait',
    '  -> Start one.',
  ]);
  t.deepEqual(sample([load], 1).slice(1, 4), [
    '1 problem:',
    '- 2 jobs have failed for good',
    `  -> see the reasons: tuplet jobs --by reason --space ${name}`,
  ]);
});

test('top names the tuples that no worker has ever asked for', (t) => {
  const tags = [{ ...load, tag: 'ship', claimed: 0, dead: 0, retrying: 0, done: 0, kept: 0 }];
  t.is(
    sample([{ ...load, dead: 0, tags }], 1)[2],
    `records, or jobs that no worker has asked for: 18240 ship in ${name}`,
  );
});
