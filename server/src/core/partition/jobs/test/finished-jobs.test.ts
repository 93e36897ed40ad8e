import { encodeTuple } from '@tuplet/proto';
import test from 'ava';
import {
  idIn,
  type PartitionId,
  type Slot,
  type TimestampMs,
  type TupleId,
} from '../../../../base/ids.ts';
import type { Settlement } from '../../../../schema/gen/log.ts';
import type { SpaceHistory } from '../../history/space-history.ts';
import { SnapshotCut } from '../../snapshot/snapshot.ts';
import { stateHashOf } from '../../snapshot/state-hash.ts';
import { completing } from '../../test/testing-changes.ts';
import { away, Driver, home, loadState, op } from '../../test/testing-driver.ts';

const hourMs = 3_600_000;
const limits = { doneBlockBytes: 1_000 };

function keep(driver: Driver, keepMs: number, bytesMax = 2 ** 20, mapTimestampMs = 5): void {
  driver.do({
    kind: 'keep-done',
    space: home,
    mapTimestampMs: mapTimestampMs as TimestampMs,
    keepMs,
    bytesMax,
  });
}

function write(driver: Driver, afterMs = 0): TupleId {
  const tuple = {
    slot: 0 as Slot,
    bytes: encodeTuple(['job', 'x'.repeat(200)]),
    leaseMs: undefined,
  };
  const command = { operation: undefined, space: home };
  driver.do({ kind: 'write', ...command, tuples: [tuple] }, afterMs);
  return idIn(1 as PartitionId, driver.state.tupleCounter) as TupleId;
}

function finish(driver: Driver, count: number, everyMs = 0): void {
  for (let each = 0; each < count; each += 1) driver.delete(write(driver, everyMs));
}

function historyOf({ state }: Driver): SpaceHistory {
  return state.finished.spaces.get(home) as SpaceHistory;
}

function chunksOf(cut: SnapshotCut): Uint8Array[] {
  const chunks: Uint8Array[] = [];
  for (let chunk = cut.next(100); chunk !== undefined; chunk = cut.next(100)) chunks.push(chunk);
  return chunks;
}

test('a job stays for its time, and at most an eighth longer, also in an idle partition [13.3]', (t) => {
  const driver = new Driver();
  keep(driver, 8 * hourMs);
  const beganMs = driver.timestampMs;
  finish(driver, 20, hourMs / 10);
  for (let count = 20; count > 0; count = historyOf(driver).count) {
    driver.do({ kind: 'expire', tuples: [] }, driver.state.finished.dueMs - driver.timestampMs);
    const removed = 20 - historyOf(driver).count;
    const ageOf = (job: number): number => driver.timestampMs - beganMs - (job * hourMs) / 10;
    t.true(removed === 0 || ageOf(removed) >= 8 * hourMs, 'none is removed early');
    t.true(ageOf(21 - count) <= 9 * hourMs, 'none is removed late');
  }
  t.false(historyOf(driver).isCut(driver.timestampMs));
  t.is(driver.state.finished.dueMs, Number.POSITIVE_INFINITY);
});

test('jobs keep their age when the clock is set, also in a snapshot [13.3, 4.33]', (t) => {
  for (const byMs of [-100 * hourMs, 100 * hourMs]) {
    const driver = new Driver();
    driver.timestampMs = 200 * hourMs;
    keep(driver, 8 * hourMs);
    finish(driver, 3);
    driver.do({ kind: 'set-clock', toMs: (driver.timestampMs + byMs) as TimestampMs });
    driver.timestampMs += byMs;
    t.is(driver.state.eventLog.bytes, 0, 'no event keeps a tuple until a date in the future');
    driver.state = loadState(chunksOf(new SnapshotCut(driver.state)));
    driver.do({ kind: 'expire', tuples: [] }, 8 * hourMs - 1);
    t.is(historyOf(driver).count, 3);
    driver.do({ kind: 'expire', tuples: [] }, 1);
    t.is(historyOf(driver).count, 0);
  }
});

test('after the clock was set, a history keeps its age [13.3]', (t) => {
  const driver = new Driver();
  keep(driver, 8 * hourMs);
  finish(driver, 3);
  driver.do({ kind: 'set-clock', toMs: (driver.timestampMs + 100 * hourMs) as TimestampMs });
  driver.timestampMs += 100 * hourMs;
  driver.do({ kind: 'expire', tuples: [] }, 8 * hourMs - 1);
  t.is(historyOf(driver).count, 3);
  t.notThrows(() => chunksOf(new SnapshotCut(driver.state)));
});

test('the size limit removes the oldest jobs, and says so until they would be too old [13.3]', (t) => {
  const driver = new Driver(limits);
  keep(driver, hourMs, 5_000);
  finish(driver, 100, 1);
  const history = historyOf(driver);
  t.true(history.bytes > 3_500 && history.bytes <= 6_000);
  t.is(history.sinceMs, history.blocks[0]?.firstMs ?? 0);
  t.deepEqual(
    [history.isCut(driver.timestampMs), history.isCut(driver.timestampMs + hourMs)],
    [true, false],
  );
});

test('a snapshot has the history and the attempts of its beginning [13.6]', (t) => {
  const driver = new Driver(limits);
  keep(driver, hourMs, 3_000);
  t.is(loadState(chunksOf(new SnapshotCut(driver.state))).finished.spaces.get(home)?.count, 0);
  finish(driver, 14, 1);
  driver.know(away);
  const claim = { timeoutMs: undefined, failuresMax: 1, detached: false, worker: 'ann' };
  driver.do({ kind: 'hand', operation: op(away, 1), tuples: [write(driver)], claim });
  const [hash, { timestampMs }] = [stateHashOf(driver.state), driver];
  const cut = new SnapshotCut(driver.state);
  const continued = (its: Driver): bigint => {
    its.end(away);
    finish(its, 10, 1);
    return stateHashOf(its.state);
  };
  const later = continued(driver);
  const other = Object.assign(new Driver(), {
    state: loadState(chunksOf(cut), limits),
    timestampMs,
  });
  t.is(stateHashOf(other.state), hash);
  t.is(continued(other), later);
});

test('an older map does not remove a history [13.1]', (t) => {
  const driver = new Driver(limits);
  keep(driver, hourMs);
  driver.know(away);
  const claim = { timeoutMs: undefined, failuresMax: 0, detached: false, worker: 'ann' };
  driver.do({ kind: 'hand', operation: op(away, 1), tuples: [write(driver)], claim });
  finish(driver, 10);
  keep(driver, 0, 0, 4);
  t.is(historyOf(driver).count, 10);
  keep(driver, 0, 0, 6);
  t.is(stateHashOf(loadState(chunksOf(new SnapshotCut(driver.state)))), stateHashOf(driver.state));
  t.is(driver.state.finished.spaces.size, 0);
});

test('the entry that removes a history leaves the attempts of jobs', (t) => {
  const driver = new Driver();
  keep(driver, hourMs);
  driver.know(away);
  const claim = { timeoutMs: undefined, failuresMax: 0, detached: false };
  const tuple = write(driver);
  driver.do({ kind: 'hand', operation: op(away, 1), tuples: [tuple], claim });
  const attempts = () => driver.state.jobs.get(driver.state.tuples.rowOf(tuple))?.attempts.length;
  keep(driver, 0, 0, 6);
  t.is(attempts(), 1);
});

test('a job ends although its last step has a result that is not a value', (t) => {
  const driver = new Driver();
  keep(driver, hourMs);
  driver.know(away);
  const tuple = write(driver);
  const claim = { timeoutMs: undefined, failuresMax: 0, detached: false };
  driver.do({ kind: 'hand', operation: op(away, 1), tuples: [tuple], claim });
  const revision = driver.state.appliedIndex;
  const settlement: Settlement = { kind: 'step', name: 'tuplet/end', result: Uint8Array.of(0xff) };
  const claims = [{ tuple, revision, settlement }];
  driver.do({ kind: 'settle', operation: op(away, 2), space: home, claims });
  driver.commit([completing({ tuple, revision })]);
  t.is(historyOf(driver).count, 1);
});
