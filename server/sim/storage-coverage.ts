/** Events that runs of the storage world must reach, and how often. */
import type { Coverage } from './coverage.ts';

/** The minimum applies from `fewSeeds` on, and is one in `seedsATime` seeds. */
const fewSeeds = 100;
const seedsATime = 10;

export const storageCoverage: Coverage = {
  faults: [
    'power cut',
    'power cut during a start',
    'process crash',
    'torn write',
    'lost write',
    'lost name',
    'slow sync',
    'disk error',
    'disk full',
    'bit flip',
    'file shortened',
    'file lost',
  ],
  paths: [
    'a torn tail was trimmed',
    'a log tail was replaced',
    'a log tail was appended again',
    'a write was too large for a frame',
    'a snapshot was cut',
    'a received snapshot was beyond the log',
    'a received snapshot conflicted with the log',
    'a received snapshot was within the log',
    'a replica was removed from its node',
    'a replica started where another was removed',
    'damage was detected',
    'damage was harmless',
    'an older snapshot was used',
  ],
  floorFor: (seeds) => (seeds < fewSeeds ? 0 : Math.floor(seeds / seedsATime)),
  operationsLeast: 100,
};
