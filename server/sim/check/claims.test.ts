import test from 'ava';
import { checkLines } from './check.ts';
import type { ArgumentsJson, EventKindJson, FoundJson } from './history.ts';
import { any, Story } from './testing-story.ts';
import type { TupleJson } from './values.ts';

const spaces = [{ name: 's', ordered: { tag: 'a', fields: [] }, failuresMax: 2 }];

/** Workers of a space in which all tuples tagged `a` have one ordered key. */
class Shift extends Story {
  constructor() {
    super();
    this.recorder.start({ spaces });
  }

  /** A complete claim that takes 10 ms. */
  claim(worker: string, found: FoundJson, asked: ArgumentsJson = {}): FoundJson {
    const call = this.invoke(worker, 'claim', { template: any('a'), waitMs: 0, ...asked });
    this.nowMs += 5;
    const revision = ++this.revision;
    const claimed: FoundJson = { ...found, revision, state: 'claimed' };
    this.event('CLAIMED', claimed, { revision, state: 'claimed' });
    this.nowMs += 5;
    this.recorder.complete(call, 'ok', { found: [claimed] });
    return claimed;
  }

  /** A complete call that ends a claim, with its event. */
  end(worker: string, claimed: FoundJson, how: string, kind: EventKindJson, asked = {}): FoundJson {
    const { id, revision } = claimed;
    const call = this.invoke(worker, how, { version: { id, revision }, ...asked });
    this.nowMs += 5;
    const left = this.lose(claimed, kind);
    this.nowMs += 5;
    this.recorder.complete(call, 'ok', {});
    return left;
  }

  /** Ends the claim. */
  lose(claimed: FoundJson, kind: EventKindJson): FoundJson {
    const isGone = kind === 'COMPLETED';
    const deliveries = claimed.deliveries + (isGone ? 0 : 1);
    const state = isGone ? 'claimed' : kind === 'DEAD' ? 'dead' : 'ready';
    // A dead tuple's last token is no longer valid.
    const revision = kind === 'DEAD' ? this.revision + 1 : claimed.revision;
    const left: FoundJson = { ...claimed, revision, deliveries, state };
    this.event(kind, left, { state });
    return left;
  }

  /** Adds a result of completed work. */
  result(tuple: TupleJson): FoundJson {
    const revision = ++this.revision;
    const found = { id: 100 + revision, partition: 1, revision, deliveries: 0, leaseEndMs: null };
    const written: FoundJson = { ...found, state: 'ready', tuple };
    this.event('WRITTEN', written);
    return written;
  }
}

const done: TupleJson = ['b', 'u:done'];

test('claims that end as their workers report pass every checker', (t) => {
  const shift = new Shift();
  const [first, second] = [shift.write('1'), shift.write('2')];
  const failed = shift.end('w1', shift.claim('w1', first), 'fail', 'FAILED', { retryMs: 0 });
  const released = shift.end('w1', shift.claim('w1', failed), 'release', 'RETURNED');
  const dead = shift.end('w2', shift.claim('w2', released), 'fail', 'DEAD');
  const claimed = shift.claim('w1', second, { timeoutMs: 500 });
  const tuples = [done];
  const call = shift.invoke('w1', 'complete', {
    version: { id: claimed.id, revision: claimed.revision },
    tuples,
  });
  shift.lose(claimed, 'COMPLETED');
  const result = shift.result(done);
  shift.recorder.complete(call, 'ok', {});
  t.deepEqual(checkLines(shift.rest([dead, result]).lines), []);
});

test('a claimed tuple that another worker gets fails', (t) => {
  const shift = new Shift();
  const held = shift.claim('w1', shift.write('1'), { timeoutMs: 1_000 });
  const again = shift.lose(held, 'FAILED');
  shift.claim('w2', again);
  t.deepEqual(shift.complaints, ['hand-over', 'claims']);
});

test('a claim can be lost with its session or by its timeout', (t) => {
  const shift = new Shift();
  const held = shift.claim('w1', shift.write('1'));
  shift.recorder.end('w1', 'killed');
  const timed = shift.claim('w2', shift.lose(held, 'FAILED'), { timeoutMs: 1_000 });
  shift.nowMs += 1_000;
  const dead = shift.lose(timed, 'DEAD');
  t.deepEqual(shift.rest([dead]).complaints, []);
});

test('a lost claim that counts no failure fails, and so does a tuple that is dead too early', (t) => {
  const lost = new Shift();
  const held = lost.claim('w1', lost.write('1'));
  lost.recorder.end('w1', 'killed');
  lost.lose(held, 'RETURNED');
  t.deepEqual(lost.complaints, ['claims']);
  const early = new Shift();
  early.end('w1', early.claim('w1', early.write('1')), 'fail', 'DEAD');
  t.deepEqual(early.complaints, ['claims']);
});

test('a claim without a session may return if its connection broke during the call', (t) => {
  const complaintsAfterBreakOf = (process: string): readonly string[] => {
    const shift = new Shift();
    const written = shift.write('1');
    shift.recorder.fault('connection broken', { process });
    shift.lose(shift.claim('w1', written, { session: false }), 'RETURNED');
    return shift.complaints;
  };
  t.deepEqual(complaintsAfterBreakOf('w1'), []);
  t.deepEqual(complaintsAfterBreakOf('w2'), ['claims']);
});

test('a claim that outlives its worker fails', (t) => {
  const shift = new Shift();
  const held = shift.claim('w1', shift.write('1'));
  t.deepEqual(shift.rest([held]).complaints, []);
  shift.recorder.end('w1', 'killed');
  shift.nowMs += 10_000;
  t.deepEqual(shift.rest([held]).complaints, ['claims']);
});

test('all results are written once, and only when their claim ends', (t) => {
  const complaintsOf = (outcome: 'ok' | 'failed' | 'unknown', ends: boolean, results: number) => {
    const shift = new Shift();
    const held = shift.claim('w1', shift.write('1'));
    const version = { id: held.id, revision: held.revision };
    const tuples = [done, ['b', 'u:more']];
    const call = shift.invoke('w1', 'complete', { version, tuples });
    if (ends) shift.lose(held, 'COMPLETED');
    const written = tuples.slice(0, results).map((tuple) => shift.result(tuple));
    shift.recorder.complete(call, outcome, {});
    return shift.rest([...written, ...(ends ? [] : [held])]).complaints;
  };
  t.deepEqual(complaintsOf('ok', true, 2), []);
  t.deepEqual(complaintsOf('unknown', true, 2), []);
  t.deepEqual(complaintsOf('unknown', false, 0), []);
  t.deepEqual(complaintsOf('unknown', true, 1), ['claims']);
  t.deepEqual(complaintsOf('unknown', true, 0), ['claims']);
  t.true(complaintsOf('ok', true, 1).includes('linearizable'));
  t.true(complaintsOf('ok', false, 2).includes('linearizable'));
  t.true(complaintsOf('failed', false, 2).includes('linearizable'));
});

test('the second tuple of a group fails if it is handed out beside the first', (t) => {
  const shift = new Shift();
  const [first, second] = [shift.write('1'), shift.write('2')];
  shift.claim('w1', first);
  shift.claim('w2', second);
  t.deepEqual(shift.complaints, ['groups']);
});

test('a claim can find nothing beside a ready job only while another job of its key runs', (t) => {
  const complaintsOf = (isRunning: boolean): readonly string[] => {
    const shift = new Shift();
    const first = shift.write('1');
    shift.write('2');
    const claimed = shift.claim('w1', first);
    if (!isRunning) shift.end('w1', claimed, 'complete', 'COMPLETED');
    shift.nowMs += 5;
    const call = shift.invoke('w2', 'claim', { template: any('a'), waitMs: 0 });
    shift.nowMs += 5;
    shift.recorder.complete(call, 'nothing', {});
    return shift.complaints;
  };
  t.deepEqual(complaintsOf(true), []);
  t.deepEqual(complaintsOf(false), ['empty']);
});

test('a delayed tuple must become ready in time, and not earlier', (t) => {
  const complaintsOf = (afterMs: number): readonly string[] => {
    const shift = new Shift();
    const call = shift.invoke('w1', 'write', { tuple: done, delayMs: 1_000 });
    const revision = ++shift.revision;
    const written = { id: 500, partition: 1, revision, leaseEndMs: null };
    const found: FoundJson = { ...written, deliveries: 0, state: 'ready', tuple: done };
    shift.event('WRITTEN', found, { state: 'delayed' });
    shift.nowMs += 5;
    shift.recorder.complete(call, 'ok', { written });
    shift.nowMs += afterMs;
    shift.event('READY', found, { state: 'ready' });
    return shift.rest([found]).complaints;
  };
  t.deepEqual(complaintsOf(1_000), []);
  t.deepEqual(complaintsOf(900), ['delays']);
  t.deepEqual(complaintsOf(3_000), ['late-ready']);
});
