/** The coverage that the runs of the cluster world must reach. */
import type { Coverage } from '../coverage.ts';
import { clusterCoverage } from '../partition/coverage.ts';
import { outagePaths } from './outage.ts';
import { splitPaths } from './splits.ts';

/**
 * Paths that are impossible here: a connection repeats nothing, and late messages are from the
 * current process at both ends.
 */
const notOverLinks: readonly string[] = [
  'raft message repeated',
  'raft message of an earlier life',
];

/**
 * Changes that only the partition world makes. A reconciler leaves no joint change open for long.
 */
const notByOperators: readonly string[] = [
  'a snapshot was installed during a joint change',
  'a learner was added',
  'a voter was added',
  'a voter was replaced in one joint change',
  'a voter was removed',
  'a leader was removed',
  'a replica was removed while it was cut off',
  'a partition returned to a node that had removed it',
];

const byOperators: readonly string[] = [
  'a node joined',
  'a snapshot of the cluster had an intent',
  'a node was drained',
  'a node was declared gone',
  'a node was removed',
  'the number of replicas changed',
  'a move began',
  'a move was reported',
  'a replica was added',
  'a leadership was balanced',
  'a node was upgraded',
  'a node went back to the old version',
  'the level was raised',
  'the level was lowered',
];

const faults: readonly string[] = [
  'a link became silent',
  'a lane was full',
  'node stopped',
  'node lost for good',
  'disk hung',
];

const paths: readonly string[] = [
  'a node stopped without leaderships',
  'a node stopped cleanly',
  'all nodes of a machine stopped at once',
  'a replica moved within its machine',
  'a space was created',
  'a space was dropped',
  'the map was looked up',
  'the outcome of a change of spaces was unknown',
  'a snapshot of the cluster was checked',
  'a snapshot of the cluster had results on their way',
];

/** Each path must occur at least 100 times in 2,000 seeds, and in proportion from 200 seeds on. */
export const meshCoverage: Coverage = {
  ...clusterCoverage,
  faults: [...clusterCoverage.faults, ...faults].filter((name) => !notOverLinks.includes(name)),
  paths: [...clusterCoverage.paths, ...byOperators, ...paths, ...splitPaths, ...outagePaths].filter(
    (name) => !notOverLinks.includes(name) && !notByOperators.includes(name),
  ),
};
