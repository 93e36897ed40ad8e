import test from 'ava';
import type { Sequence, SessionId, TimestampMs, TupleId } from '../../../base/ids.ts';
import type { Command } from '../../../schema/gen/log.ts';
import { beginWait, claimJob, redriveWait } from '../jobs/job-life.ts';
import { SnapshotCut } from '../snapshot/snapshot.ts';
import { stateHashOf } from '../snapshot/state-hash.ts';
import { completing, putting } from './testing-changes.ts';
import { away, Driver, home, loadState, op, record } from './testing-driver.ts';

const hourMs = 3_600_000;

/** A partition with the unique tag `k`, whose clock has room to go back. */
class ClockDriver extends Driver {
  #sequence = 0;

  constructor(doneBlockBytes = 1) {
    super({ doneBlockBytes });
    this.timestampMs = Date.UTC(2027, 0);
    this.know(away);
    this.defineKey('k');
  }

  setClock(byMs: number): void {
    const toMs = (this.timestampMs + byMs) as TimestampMs;
    this.do({ kind: 'set-clock', toMs }, 0);
    this.timestampMs = toMs;
  }

  run(id: TupleId): ReturnType<Driver['claim']> {
    this.#sequence += 1;
    const sequence = this.#sequence;
    const claim = this.claim(op(away, sequence, sequence), id);
    this.receipt(away, sequence, id, sequence + 1);
    return claim;
  }

  delayMsOf(id: TupleId): number {
    return this.state.tuples.rows.dueMs(this.state.tuples.rowOf(id)) - this.timestampMs;
  }
}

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

for (const hours of [-10_000, -24, 24]) {
  const title = `if the clock is set by ${hours} hours`;

  test(`the next run of a debounced job keeps its delay ${title} [4.33, 15.7]`, (t) => {
    const d = new ClockDriver();
    const id = d.put(['k', 1, 0]);
    const claim = d.run(id);
    d.put(['k', 1, 1], { delayMs: 1_000 });
    d.setClock(hours * hourMs);
    d.commit([completing(claim)]);
    t.is(d.delayMsOf(id), 1_000);
  });

  test(`puts delay a job for at most its longest delay ${title} [4.33, 15.7]`, (t) => {
    const d = new ClockDriver();
    const id = d.put(['k', 1, 0], { delayMs: 1_000 });
    d.setClock(hours * hourMs);
    for (let puts = 0; puts < 10 && d.delayMsOf(id) > 0; puts += 1) {
      d.commit([putting(record(['k', 1, puts], { delayMs: 1_000 }), 5_000)]);
      d.timestampMs += 500;
    }
    t.true(d.delayMsOf(id) <= 0);
  });

  test(`a redriven wait keeps its timeout ${title} [4.33]`, (t) => {
    const d = new ClockDriver();
    const id = d.put(['k', 1, 0]);
    const row = d.state.tuples.rowOf(id);
    const wait = { name: 'pause', need: undefined, timeoutMs: hourMs, partitions: [] };
    d.run(id);
    beginWait(d.state, row, { kind: 'wait', ...wait });
    redriveWait(d.state, row);
    d.timestampMs += 1_000;
    d.do({ kind: 'lead' });
    d.setClock(hours * hourMs);
    d.run(id);
    beginWait(d.state, row, { kind: 'wait', ...wait });
    t.is(d.delayMsOf(id), hourMs - 1_000);
  });

  test(`a history reports a cut for as long as it keeps jobs ${title} [4.33, 13.3]`, (t) => {
    const d = new ClockDriver();
    const mapTimestampMs = 1 as TimestampMs;
    d.do({ kind: 'keep-done', space: home, mapTimestampMs, keepMs: hourMs, bytesMax: 1 });
    for (const key of [1, 2, 3]) d.commit([completing(d.run(d.put(['k', key, 0])))]);
    const history = d.state.finished.spaces.get(home);
    d.setClock(hours * hourMs);
    t.true(history?.isCut(d.timestampMs));
    d.do({ kind: 'expire', tuples: [] }, hourMs);
    t.false(history?.isCut(d.timestampMs));
    t.is(history?.sinceMs, d.timestampMs - hourMs + 1);
  });

  test(`a full history stays the same on a replica from a snapshot ${title} [4.33, 13.3]`, (t) => {
    const d = new ClockDriver(300);
    const options = { mapTimestampMs: 1 as TimestampMs, keepMs: 8 * hourMs, bytesMax: 900 };
    d.do({ kind: 'keep-done', space: home, ...options });
    const history = d.state.finished.spaces.get(home) ?? t.fail();
    for (let key = 1; history.open.count === 0 || history.bytes <= options.bytesMax; key += 1)
      d.commit([completing(d.run(d.put(['k', key, 0])))]);
    d.setClock(hours * hourMs);
    const state = loadState([new SnapshotCut(d.state).next(1e9) as Uint8Array], d.state.limits);
    const loaded = Object.assign(new Driver(), { state, timestampMs: d.timestampMs });
    for (const each of [d, loaded]) each.do({ kind: 'expire', tuples: [] }, 1);
    t.is(stateHashOf(state), stateHashOf(d.state));
    t.true(history.bytes <= options.bytesMax);
  });
}

test('the runs of a debounced job have different dates, also while the clock stands still [15.7]', (t) => {
  const d = new ClockDriver();
  const id = d.put(['k', 1, 0]);
  const claim = d.run(id);
  d.put(['k', 1, 1], { delayMs: 1_000 });
  d.commit([completing(claim)]);
  d.put(['k', 1, 2], { delayMs: 1_000 });
  t.is(d.state.tuples.rows.writtenAtMs(d.state.tuples.rowOf(id)), (d.timestampMs + 1) as never);
});

test('a put during a run keeps its date if the clock goes ahead later, and is set back [4.33, 15.7]', (t) => {
  const d = new ClockDriver();
  const id = d.put(['k', 1, 0]);
  const claim = d.run(id);
  d.put(['k', 1, 1], { delayMs: 2 * hourMs });
  d.do({ kind: 'lead' }, hourMs);
  d.setClock(-hourMs);
  d.commit([completing(claim)]);
  t.is(d.delayMsOf(id), 2 * hourMs);
});

test('a redriven wait lasts until the deadline of its job if the clock is set back [4.33, 5.24]', (t) => {
  const d = new ClockDriver();
  const id = d.write('job');
  const row = d.state.tuples.rowOf(id);
  const claimAndWait = (): void => {
    const operation = { session: 1 as SessionId, sequence: 1 as Sequence };
    const options = { failuresMax: 0, detached: true, deadlineMs: 2 * hourMs };
    claimJob(d.state, row, operation, { ...options, timeoutMs: undefined });
    const wait = { name: 'pause', need: undefined, timeoutMs: 48 * hourMs, partitions: [] };
    beginWait(d.state, row, { kind: 'wait', ...wait });
  };
  claimAndWait();
  redriveWait(d.state, row);
  d.do({ kind: 'lead' }, hourMs);
  d.setClock(-hourMs);
  claimAndWait();
  t.is(d.delayMsOf(id), 2 * hourMs);
});

const pauses = {
  wait: (ms: number) =>
    ({ kind: 'wait', name: 'pause', need: undefined, timeoutMs: ms, partitions: [] }) as const,
  retry: (ms: number) => ({ kind: 'fail', reason: 'busy', retryMs: ms, isFinal: false }) as const,
};

for (const [name, pauseOf] of Object.entries(pauses)) {
  /** How many hours a job with a deadline of 10 hours still pauses after the clock is set. */
  const hoursLeft = (pauseHours: number, byHours: number): number => {
    const d = new ClockDriver();
    const id = d.put(['k', 1, 0]);
    const claim = d.claim(op(away, 1), id, { canEnd: true, deadlineMs: 10 * hourMs });
    const settlement = pauseOf(pauseHours * hourMs);
    d.do({ kind: 'settle', operation: undefined, space: home, claims: [{ ...claim, settlement }] });
    d.setClock(byHours * hourMs);
    return d.delayMsOf(id) / hourMs;
  };

  test(`a ${name} ends at the deadline of its job if the clock is set forward [4.33, 5.24]`, (t) => {
    t.is(hoursLeft(9, 4), 6);
  });

  test(`a ${name} does not last until a deadline that a wrong clock has dated [4.33, 5.24]`, (t) => {
    t.true(hoursLeft(11, -10_000) <= 11);
  });
}
