/** Events that runs of bare Raft groups must reach, and how often. */
import type { Coverage } from '../coverage.ts';

/** Faults of a group. */
const faultNames = [
  'crash',
  'crash while leading',
  'crash during a write',
  'crash with a torn write',
  'a write survived unconfirmed',
  'replica paused',
  'replica paused beyond an election timeout',
  'replica paused for five election timeouts',
  'drifting clocks',
  'slow sync',
  'group split',
  'one-way split',
  'one link cut',
  'leader cut off',
  'an election without a timeout',
  'a voter restarted under a candidate',
  'followers lost a crashed leader',
  'followers lost contact with a living leader',
  'a leader crashed while announcing its removal',
  'message lost',
  'message repeated',
  'message overtaken',
  'message of an earlier life',
] as const;

/** Rare paths, which only the schedule can produce. */
const pathNames = [
  'two leaders at once',
  'a leader stepped down in its term',
  'an entry of a prior term was committed',
  'a log was truncated',
  'a write whose entries were replaced meanwhile',
  'a vote was denied for a shorter log',
  'a pre-vote was rejected',
  'a read while the group was split',
  'a transfer succeeded',
  'a transfer under a split',
  'a proposal was rejected during a transfer',
  'a simple change',
  'a joint change',
  'a joint change ended by itself',
  'a joint change ended on request',
  'an election during a joint change',
  'a crash during a joint change',
  'a change was rejected',
  'a learner became a voter',
  'a voter became a learner',
  'a leader removed',
  'a leader removed while partitioned',
  'a removed replica was destroyed',
  'an answer from an unknown replica',
  'a log was compacted',
  'a snapshot installed',
  'a snapshot installed during a joint change',
  'a snapshot was lost',
  'a start from a snapshot',
  'a steady leader that a follower reported as lost',
  'a steady leader with a slow disk',
  'a steady leader with a paused follower',
] as const;
export type RaftPath = (typeof faultNames)[number] | (typeof pathNames)[number];

/** The minimum applies from `fewSeeds` on, and is `manyTimes` in a full run of `manySeeds`. */
const fewSeeds = 300;
const manySeeds = 10_000;
const manyTimes = 100;

export const raftCoverage: Coverage = {
  faults: faultNames,
  paths: pathNames,
  floorFor: (seeds) => (seeds < fewSeeds ? 0 : Math.floor((manyTimes * seeds) / manySeeds)),
  operationsLeast: 100,
};
