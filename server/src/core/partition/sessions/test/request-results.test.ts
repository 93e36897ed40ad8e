import { Writer } from '@tuplet/proto';
import test from 'ava';
import type { SpaceId, TimestampMs, TupleId } from '../../../../base/ids.ts';
import type { Operation, RequestOperation } from '../../../../schema/gen/log.ts';
import type { PartitionState } from '../../partition-state.ts';
import { SnapshotCut } from '../../snapshot/snapshot.ts';
import { stateHashOf } from '../../snapshot/state-hash.ts';
import { close, slot, split } from '../../splits/test/testing-family.ts';
import { putting } from '../../test/testing-changes.ts';
import {
  comparable,
  Driver,
  home,
  loadState,
  record,
  resultIn,
  tuple,
} from '../../test/testing-driver.ts';
import { RequestResults } from '../request-results.ts';

function request(n: number, space: SpaceId = home): RequestOperation {
  return { kind: 'request', requestId: n.toString(16).padStart(8, '0'), space };
}

function write(d: Driver, operation: Operation, afterMs = 0) {
  return d.do(
    {
      kind: 'write',
      operation,
      space: home,
      tuples: [tuple('a')],
    },
    afterMs,
  );
}

function chunksOf(state: PartitionState): Uint8Array[] {
  const cut = new SnapshotCut(state);
  const chunks: Uint8Array[] = [];
  for (let chunk = cut.next(); chunk !== undefined; chunk = cut.next()) chunks.push(chunk);
  return chunks;
}

test('the result of a request is remembered for 5 minutes [4.16]', (t) => {
  const d = new Driver();
  write(d, request(1));
  write(d, request(1), 299_999);
  t.is(d.ready().length, 1);
  write(d, request(2), 1);
  t.is(resultIn(d.state, request(1)), undefined);
  write(d, request(1));
  t.is(d.ready().length, 3);
});

test('requests whose ids have the same hash have their own results [4.16]', (t) => {
  const d = new Driver();
  // Found by trial. It takes seconds, so any client can do it.
  const first = { ...request(0), requestId: '00156da6a36abb8c' };
  const second = { ...request(0), requestId: '0017021833822631' };
  write(d, first);
  write(d, second, 1_000);
  write(d, first);
  write(d, second);
  t.is(d.ready().length, 2);
  const loaded = loadState(chunksOf(d.state));
  for (const state of [d.state, loaded]) {
    state.verify();
    t.notDeepEqual(resultIn(state, first), resultIn(state, second));
  }
  write(d, request(1), 299_000);
  t.is(resultIn(d.state, first), undefined);
  write(d, first);
  write(d, second);
  t.is(d.ready().length, 4);
  d.state.verify();
});

test('an idle partition forgets its results with later entries [4.16]', (t) => {
  const d = new Driver({ eventBytesMax: 0 });
  for (let n = 0; n < 600; n += 1) write(d, request(n));
  t.is(d.state.nextForgetMs(), d.timestampMs + 600_000);
  d.timestampMs += 600_000;
  for (let entries = 0; entries < 3; entries += 1) {
    t.true(d.state.nextForgetMs() <= d.timestampMs);
    d.do({ kind: 'expire', tuples: [] });
  }
  t.is(d.state.nextForgetMs(), Number.POSITIVE_INFINITY);
  t.is(resultIn(d.state, request(599)), undefined);
});

test('after the clock has jumped with a new leader, no result is too old for 5 minutes [4.16]', (t) => {
  const d = new Driver({ eventBytesMax: 0 });
  const { requestResultMs } = d.state.limits;
  write(d, request(1));
  d.do({ kind: 'lead' }, 10 * requestResultMs);
  t.true(resultIn(d.state, request(1)) !== undefined);
  const copy = loadState(chunksOf(d.state));
  for (const state of [d.state, copy]) t.is(d.timestampMs, state.requests.jumpedAtMs);
  d.do({ kind: 'expire', tuples: [] }, requestResultMs - 1);
  t.true(resultIn(d.state, request(1)) !== undefined);
  d.do({ kind: 'expire', tuples: [] }, 1);
  t.is(resultIn(d.state, request(1)), undefined);
});

test('after the clock is set back, results stay for 5 minutes, and no longer [4.16, 4.33]', (t) => {
  const d = new Driver({ eventBytesMax: 0 });
  const { requestResultMs } = d.state.limits;
  for (let n = 0; n < 300; n += 1) write(d, request(n));
  const toMs = (d.timestampMs - 2 * requestResultMs) as TimestampMs;
  d.do({ kind: 'set-clock', toMs }, 0);
  d.timestampMs = toMs;
  write(d, request(300));
  write(d, request(0), requestResultMs - 1);
  t.is(d.ready().length, 301);
  d.do({ kind: 'expire', tuples: [] }, 1);
  t.is(d.state.nextForgetMs(), d.timestampMs, 'an idle partition needs another entry for the rest');
  d.do({ kind: 'expire', tuples: [] }, 0);
  t.is(d.state.requests.count, 0);
});

test('frequent elections do not keep old results [4.16]', (t) => {
  const d = new Driver({ eventBytesMax: 0 });
  write(d, request(1));
  for (let ms = 0; ms <= d.state.limits.requestResultMs; ms += 10_000)
    d.do({ kind: 'lead' }, 10_000);
  t.is(resultIn(d.state, request(1)), undefined);
});

test('elections in an idle partition do not keep old results [4.16]', (t) => {
  const d = new Driver({ eventBytesMax: 0 });
  write(d, request(1));
  for (let minute = 0; minute < 7; minute += 1) {
    const electionMs = d.timestampMs + 60_000;
    while (d.state.nextForgetMs() < electionMs)
      d.do({ kind: 'expire', tuples: [] }, d.state.nextForgetMs() - d.timestampMs);
    d.do({ kind: 'lead' }, electionMs - d.timestampMs);
    t.is(resultIn(d.state, request(1)) !== undefined, minute < 5);
  }
});

test('results do not stay forever in a partition that runs for seconds each day [4.16]', (t) => {
  const d = new Driver();
  write(d, request(1));
  const kept = [1, 2, 3, 4, 5, 6].map(() => {
    d.do({ kind: 'lead' }, 86_400_001);
    return resultIn(d.state, request(1)) !== undefined;
  });
  t.deepEqual(kept, [true, true, true, true, false, false]);
});

test('a merge keeps the results that the child has kept after an outage [4.16]', (t) => {
  const parent = new Driver();
  const child = split(parent);
  const { requestResultMs } = child.state.limits;
  child.do({
    kind: 'write',
    operation: request(1),
    space: home,
    tuples: [tuple('a', undefined, slot)],
  });
  child.do({ kind: 'lead' }, 2 * requestResultMs);
  parent.do(close(child), 2 * requestResultMs);
  parent.do({ kind: 'expire', tuples: [] }, requestResultMs - 1);
  t.not(resultIn(parent.state, request(1)), undefined);
});

for (const when of ['before', 'after'])
  test(`a merge keeps results from before the split if the child was down ${when} it closed [4.16]`, (t) => {
    const parent = new Driver();
    const { requestResultMs } = parent.state.limits;
    write(parent, request(1));
    const child = split(parent);
    if (when === 'before') child.do({ kind: 'lead' }, requestResultMs - 1);
    parent.do(close(child), requestResultMs - 1);
    parent.do({ kind: 'expire', tuples: [] }, requestResultMs - 1);
    t.not(resultIn(parent.state, request(1)), undefined);
    parent.do({ kind: 'expire', tuples: [] }, 1);
    t.is(resultIn(parent.state, request(1)), undefined);
  });

test('a merge does not keep old results because both partitions have a newer one [4.16]', (t) => {
  const parent = new Driver();
  const { requestResultMs } = parent.state.limits;
  write(parent, request(1));
  parent.do({ kind: 'expire', tuples: [] }, requestResultMs / 2);
  const child = split(parent);
  write(parent, request(2));
  const tuples = [tuple('a', undefined, slot)];
  child.do({ kind: 'write', operation: request(2), space: home, tuples }, 100);
  parent.do(close(child), 100);
  parent.do({ kind: 'expire', tuples: [] }, requestResultMs / 2);
  t.is(resultIn(parent.state, request(1)), undefined);
});

test('a merge does not bring back results that the parent has forgotten [4.16]', (t) => {
  const parent = new Driver();
  const { requestResultMs } = parent.state.limits;
  write(parent, request(1));
  const child = split(parent);
  parent.do({ kind: 'expire', tuples: [] }, requestResultMs);
  child.timestampMs = parent.timestampMs;
  parent.do(close(child));
  parent.do({ kind: 'expire', tuples: [] }, 1);
  t.is(resultIn(parent.state, request(1)), undefined);
});

test('beyond the maximum size, the oldest results are forgotten [4.16]', (t) => {
  const d = new Driver({ requestResultBytesMax: 2_000, requestResultYoungMs: 0 });
  for (let n = 0; n < 100; n += 1) write(d, request(n));
  const kept = Array.from({ length: 100 }, (_, n) => resultIn(d.state, request(n)) !== undefined);
  const first = kept.indexOf(true);
  t.true(first > 10 && first < 90);
  t.false(kept.slice(first).includes(false));
});

test('results of the last 2 minutes can use four times as much memory [4.16]', (t) => {
  const d = new Driver({ requestResultBytesMax: 4_000 });
  const remembered = (): number => {
    const all = Array.from({ length: 800 }, (_, n) => resultIn(d.state, request(n)));
    return all.filter((result) => result !== undefined).length;
  };
  for (let n = 0; n < 300; n += 1) write(d, request(n), 1);
  t.is(remembered(), 300);
  t.true(d.state.requests.bytes > 4_000);
  for (let n = 300; n < 800; n += 1) write(d, request(n), 1);
  d.state.verify();
  t.true(
    d.state.requests.bytes > 14_000 && d.state.requests.bytes <= 16_000,
    `${d.state.requests.bytes}`,
  );
  d.do({ kind: 'expire', tuples: [] }, 120_001);
  d.do({ kind: 'expire', tuples: [] });
  t.true(d.state.requests.bytes <= 4_000);
});

test('a user with many requests does not shorten the memory of other users and spaces [4.16]', (t) => {
  const d = new Driver({ requestResultBytesMax: 2_000, requestResultYoungMs: 0 });
  const there = 2 as SpaceId;
  const others = [request(1), request(1, there), { ...request(1), user: '00000001000000bb' }];
  for (const each of others) write(d, each);
  const busy = (n: number): Operation => ({ ...request(n), user: '00000002000000cc' });
  for (let n = 0; n < 1_000; n += 1) write(d, busy(n), 1);
  for (const each of others) t.like(resultIn(d.state, each), { kind: 'written' });
  t.is(resultIn(d.state, busy(900)), undefined);
  t.like(resultIn(d.state, busy(999)), { kind: 'written' });
});

test('changes of a large tuple do not shorten the memory of requests [4.16]', (t) => {
  const d = new Driver();
  write(d, request(0));
  d.defineKey('k');
  const change = (n: number) =>
    d.commit([putting(record(['k', 1, new Uint8Array(1_000_000).fill(n)]))], request(n));
  const first = change(1);
  for (let n = 2; n <= 20; n += 1) change(n);
  t.like(resultIn(d.state, request(0)), { kind: 'written' });
  t.deepEqual(comparable(change(1)), comparable(first));
});

test('a replica with a snapshot forgets the same results as the others', (t) => {
  const limits = { requestResultBytesMax: 1_000, requestResultMs: 300, requestResultYoungMs: 40 };
  const [d, restored] = [new Driver(limits), new Driver(limits)];
  for (let n = 0; n < 500; n += 1) {
    const user = `0000000${(n * n) % 7}000000aa`;
    for (const driver of [d, restored])
      write(driver, { ...request(n, (1 + (n % 3)) as SpaceId), user }, n % 11);
    if (n % 50 === 0) restored.state = loadState(chunksOf(restored.state), limits);
    t.is(stateHashOf(restored.state), stateHashOf(d.state));
  }
});

test('renewals, deletes and commits are remembered like writes', (t) => {
  const d = new Driver();
  d.defineKey('k');
  const a = d.put(['k', 1, 'a'], { leaseMs: 100 });
  const renew = {
    kind: 'renew',
    operation: request(1),
    tuple: a,
    leaseMs: 500,
    space: home,
  } as const;
  const first = d.do(renew, 5);
  t.deepEqual(d.do(renew, 50), first);
  const committed = d.commit([putting(record(['k', 1, 'b']))], request(2));
  t.like(committed, { result: { kind: 'committed' } });
  t.deepEqual(
    comparable(d.commit([putting(record(['k', 1, 'c']))], request(2))),
    comparable(committed),
  );
  t.deepEqual(d.records(), [['k', 1, 'b']]);
  t.like(d.delete(a, request(3)), { result: { kind: 'cancelled', found: true } });
  t.like(d.delete(a, request(3)), { result: { kind: 'cancelled', found: true } });
  t.like(d.delete(a, request(4)), { result: { kind: 'cancelled', found: false } });
});

test('a request id counts only in its own space, even after a snapshot [4.16]', (t) => {
  const d = new Driver();
  const there = 2 as SpaceId;
  write(d, request(1));
  t.is(resultIn(d.state, request(1, there)), undefined);
  t.like(d.delete(9 as TupleId, request(1, there)), { result: { kind: 'cancelled' } });
  for (let n = 2; n < 300; n += 1) write(d, request(n, n % 2 === 0 ? home : there));
  const loaded = loadState(chunksOf(d.state));
  loaded.verify();
  t.is(stateHashOf(loaded), stateHashOf(d.state));
  for (const state of [d.state, loaded]) {
    t.like(resultIn(state, request(1)), { kind: 'written' });
    t.like(resultIn(state, request(1, there)), { kind: 'cancelled' });
    t.is(resultIn(state, request(2, there)), undefined);
  }
});

test('a result is stored at the level of its entry', (t) => {
  const results = new RequestResults({
    requestResultMs: 1_000,
    requestResultBytesMax: 1e6,
    requestResultYoungMs: 0,
  });
  const { open } = Writer.prototype;
  const used = new Set<number>();
  Writer.prototype.open = function (): number {
    used.add(this.level);
    return open.call(this);
  };
  try {
    results.add(
      request(1),
      { level: 99, timestampMs: 5 as TimestampMs },
      { kind: 'cancelled', found: true },
    );
  } finally {
    Writer.prototype.open = open;
  }
  // The hash of the request is written as well, at no level.
  t.true(used.has(99));
});

test('after a pause, each entry forgets some of the old results, not all at once', (t) => {
  const limits = { requestResultMs: 1_000, requestResultBytesMax: 1e6, requestResultYoungMs: 0 };
  const results = new RequestResults(limits);
  const result = { kind: 'cancelled', found: false } as const;
  const entry = { level: 1, timestampMs: 5 as TimestampMs };
  for (let n = 0; n < 2_000; n += 1) results.add(request(n), entry, result);
  const later = 1_005 as TimestampMs;
  results.endEntry(later);
  t.is(results.count, 2_000 - 256);
  for (let each = 0; each < 7; each += 1) results.endEntry(later);
  t.is(results.count, 0);
  results.verify();
});

test('after a pause, the same applies to results that are no longer young [4.16]', (t) => {
  const limits = {
    requestResultMs: 9_000,
    requestResultBytesMax: 20_000,
    requestResultYoungMs: 10,
  };
  const results = new RequestResults(limits);
  const result = { kind: 'cancelled', found: false } as const;
  const entry = { level: 1, timestampMs: 5 as TimestampMs };
  for (let n = 0; n < 2_000; n += 1) results.add(request(n), entry, result);
  const { bytes } = results;
  t.true(bytes > 30_000 && bytes <= 80_000, `${bytes}`);
  const later = 500 as TimestampMs;
  results.endEntry(later);
  t.is(results.count, 2_000 - 256);
  for (let each = 0; each < 7; each += 1) results.endEntry(later);
  t.true(results.bytes <= 20_000 && results.bytes > 19_000, `${results.bytes}`);
  results.verify();
});
