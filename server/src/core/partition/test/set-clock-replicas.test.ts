import { deepStrictEqual, strictEqual } from 'node:assert';
import test from 'ava';
import * as fc from 'fast-check';
import type { LogIndex, TimestampMs } from '../../../base/ids.ts';
import type { Command } from '../../../schema/gen/log.ts';
import { levels } from '../../../schema/levels.ts';
import { PartitionState } from '../partition-state.ts';
import { SnapshotCut } from '../snapshot/snapshot.ts';
import { stateHashOf } from '../snapshot/state-hash.ts';
import { loadState } from './testing-driver.ts';
import {
  type Choice,
  choices,
  entryOf,
  testLimits,
  testPartition,
  testSpaces,
} from './testing-history.ts';
import { StateModel } from './testing-model.ts';

const hourMs = 3_600_000;
const stepsMs = [60_000, 2 * hourMs, 72 * hourMs, 9_600 * hourMs].flatMap((ms) => [ms, -ms]);
const limits = { ...testLimits, doneBlockBytes: 300 };
const keep = { mapTimestampMs: 1 as TimestampMs, keepMs: hourMs, bytesMax: 200 };

/** The model only supplies commands. Its clock is never set, so the replicas have their own. */
function replicasAgree(history: readonly Choice[]): void {
  const model = new StateModel(testPartition, testLimits);
  const live = new PartitionState({ partition: testPartition, limits });
  let loaded = new PartitionState({ partition: testPartition, limits });
  const apply = (command: Command, timestampMs: number, modelMs = model.timestampMs): void => {
    const index = (live.appliedIndex + 1) as LogIndex;
    const entry = { level: levels.levelMax, timestampMs: timestampMs as TimestampMs, command };
    model.apply(index, { ...entry, timestampMs: modelMs });
    strictEqual(loaded.apply(index, entry).kind, live.apply(index, entry).kind);
    strictEqual(stateHashOf(loaded), stateHashOf(live));
  };

  const startMs = Date.UTC(2000, 0);
  for (const choice of history) {
    const { timestampMs, command } = entryOf(model, choice);
    apply(command, (live.timestampMs || startMs) + choice.stepMs, timestampMs);
    if (live.appliedIndex === testSpaces.length)
      for (const space of testSpaces) apply({ kind: 'keep-done', space, ...keep }, 0);
    if (live.appliedIndex < testSpaces.length) continue;
    const byMs = stepsMs[choice.a % (8 * stepsMs.length)];
    if (byMs !== undefined)
      apply({ kind: 'set-clock', toMs: (live.timestampMs + byMs) as TimestampMs }, 0);
    if (choice.b % 4 > 0) continue;
    live.verify();
    loaded = loadState([new SnapshotCut(live).next(1e9) as Uint8Array], limits);
  }

  const endMs = live.timestampMs + 2 * keep.keepMs;
  for (let left = 100; left > 0 && live.nextForgetMs() <= endMs; left -= 1)
    apply({ kind: 'expire', tuples: [] }, live.nextForgetMs());
  const jobs = [...live.finished.spaces.values()].filter(({ count }) => count > 0);
  deepStrictEqual([live.requests.count, live.eventLog.bytes, jobs.length], [0, 0, 0]);
}

test('replicas agree and forget old data, however their clock is set [4.32, 4.33]', async (t) => {
  const histories = fc.boolean().chain((isForJobs) => choices(150, isForJobs));
  await fc.assert(fc.property(histories, replicasAgree), { numRuns: 30, endOnFailure: true });
  t.pass();
});
