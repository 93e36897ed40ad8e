import test from 'ava';
import type { Sequence, SessionId, TimestampMs } from '../../../base/ids.ts';
import type { Command } from '../../../schema/gen/log.ts';
import { beginWait, claimJob } from '../jobs/job-life.ts';
import { SnapshotCut } from '../snapshot/snapshot.ts';
import { stateHashOf } from '../snapshot/state-hash.ts';
import { Driver, loadState } from './testing-driver.ts';

test('leases end in order after some have kept their dates and others have not [4.33]', (t) => {
  const d = new Driver();
  const toMs = d.timestampMs as TimestampMs;
  const leases = Array.from({ length: 60 }, (_, at) => 20_000 + ((at * 7_919) % 9_000));
  for (const leaseMs of leases) d.write('older', { leaseMs });
  d.timestampMs += 10_000;
  for (const leaseMs of leases) d.write('newer', { leaseMs: leaseMs - 5_000 });
  const hash = stateHashOf(d.state);
  const cut = new SnapshotCut(d.state);
  d.do({ kind: 'set-clock', toMs });
  for (const afterMs of [16_000, 22_000, 27_000]) {
    const due = leases.filter((ms) => ms <= afterMs).length;
    const dueNewer = leases.filter((ms) => ms - 5_000 <= afterMs).length;
    t.is(d.state.expiredRows((toMs + afterMs) as TimestampMs).length, due + dueNewer);
  }
  t.is(stateHashOf(loadState([cut.next(1e9) as Uint8Array])), hash, 'a snapshot keeps its times');
});

test('a replica that was loaded from a snapshot keeps the same events if the clock is set [4.33]', (t) => {
  const d = new Driver();
  const sameAfter = (command: Command, afterMs = 0): void => {
    const state = loadState([new SnapshotCut(d.state).next(1e9) as Uint8Array]);
    const loaded = Object.assign(new Driver(), { state, timestampMs: d.timestampMs });
    for (const each of [d, loaded]) each.do(command, afterMs);
    t.deepEqual(loaded.events(), d.events());
  };
  d.write('before');
  sameAfter({ kind: 'set-clock', toMs: (d.timestampMs - 60_000) as TimestampMs });
  d.timestampMs -= 60_000;
  d.write('after');
  sameAfter({ kind: 'lead' }, d.state.limits.eventAgeMs);
});

test('a wait that lasts until the deadline of its job does not end early if the clock is set back [4.33, 5.24]', (t) => {
  const d = new Driver();
  const writtenMs = d.timestampMs;
  const tuple = d.write('job');
  const row = d.state.tuples.rowOf(tuple);
  const operation = { session: 1 as SessionId, sequence: 1 as Sequence };
  claimJob(d.state, row, operation, {
    failuresMax: 0,
    detached: true,
    timeoutMs: undefined,
    deadlineMs: 60_000,
  });
  beginWait(d.state, row, {
    kind: 'wait',
    name: 'pause',
    need: undefined,
    timeoutMs: undefined,
    partitions: [],
  });
  d.do({ kind: 'set-clock', toMs: (writtenMs - 30_000) as TimestampMs });
  t.deepEqual(d.state.expiredRows((writtenMs + 59_000) as TimestampMs), []);
  t.deepEqual(d.state.expiredRows((writtenMs + 61_000) as TimestampMs), [tuple]);
});
