/** The defaults and the checks of a worker's options. */
import { manyMax } from '@tuplet/proto';
import {
  type Checks,
  checkedCount,
  checkedDuration,
  checkedFunction,
  checkedMs,
  claimChecks,
} from '../base/options.ts';
import type { BatchOptions, WorkerOptions } from './worker-api.ts';

export const concurrencyDefault = 1;
const concurrencyMax = 4_096;

export const offlineTimeoutMsDefault = 60_000;

export const workerChecks: Checks<WorkerOptions<never> & BatchOptions<number | undefined>> = {
  concurrency: (name, count) => checkedCount(name, count, [1, concurrencyMax]),
  claimTimeoutMs: (name, ms) => checkedDuration(name, ms, 1),
  stallTimeoutMs: claimChecks.stallTimeoutMs,
  maxErrors: claimChecks.maxErrors,
  maxCrashes: claimChecks.maxCrashes,
  stepChanges: claimChecks.stepChanges,
  offlineTimeoutMs: (name, ms) => checkedMs(name, ms, [0, Number.POSITIVE_INFINITY]),
  onFailure: checkedFunction,
  onDead: checkedFunction,
  deadlineMs: (name, ms) => checkedDuration(name, ms, 1),
  batch: (name, count) => checkedCount(name, count, [1, manyMax]),
  batchWaitMs: (name, ms) => checkedMs(name, ms, [0, 86_400_000]),
};
