/** Events that the runs of clusters must reach. */

import { bankPaths } from '../bank/checkers.ts';
import { type Coverage, callerPaths, jobPaths } from '../coverage.ts';
import { shopPaths } from '../shop/settings.ts';

const faults = [
  'node crashed',
  'crash before a sync',
  'crash with torn writes',
  'node paused',
  'node paused beyond an election timeout',
  'network split',
  'link cut one way',
  'leader isolated',
  'link broken',
  'leader isolated with its clients',
  'raft message lost',
  'raft message repeated',
  'raft message of an earlier life',
  'slow sync',
  'disk full',
  'disk error',
  'file damaged',
  'wall clock jumped',
  'client killed',
  'client paused',
  'client paused beyond its lease',
  'connection broken',
  'connection stalled',
  'gateway killed',
] as const;

const paths = [
  'a leadership began',
  'a leadership ended without a crash',
  'a deposed leader was asked',
  'a former leader took back its entries',
  'a leadership was transferred',
  'a transfer under a split',
  'a snapshot was installed',
  'a snapshot was installed during a joint change',
  'a file was removed',
  'a learner was added',
  'a voter was added',
  'a voter was replaced in one joint change',
  'a voter was removed',
  'a leader was removed',
  'a replica was removed while it was cut off',
  'a replica was removed from its node',
  'a partition returned to a node that had removed it',
  'a link to a living leader broke',
  'a broken link cost a node its leader',
  'an acceptance of an old epoch',
  'an offer was declined',
  'an offer lapsed',
  'a session ended and gave back',
  'a take was returned',
  'a waiter waited across a restart',
  'a blocked take was cancelled',
  'a notify resumed',
  'a notify resumed before it had all tuples',
  'a space was listed',
  'the disks of some nodes were full',
  'a full disk rejected a write',
  ...callerPaths,
  ...jobPaths,
  ...shopPaths,
  ...bankPaths,
] as const;

/** Each at least 100 times in 2,000 seeds, and proportionally from 200 seeds on. */
export const clusterCoverage: Coverage = {
  faults,
  paths,
  floorFor: (seeds) => (seeds < 200 ? 0 : Math.floor((100 * seeds) / 2_000)),
  operationsLeast: 500,
};
