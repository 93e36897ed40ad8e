import test from 'ava';
import { checkers, checkLines } from './check.ts';
import { type EventJson, type FoundJson, parseLines } from './history.ts';
import { any, Story } from './testing-story.ts';

const read = { template: any('a'), waitMs: 0, pinned: true };

test('a history without violations passes every checker', (t) => {
  const story = new Story();
  const first = story.write('1');
  const second = story.write('2');
  story.call('r', 'read', read, 'ok', { found: [first] });
  story.take('c1', first);
  story.call('r', 'count', { template: any('a'), pinned: true }, 'ok', { count: 1 });
  story.take('c2', second);
  story.call('r', 'read', read, 'nothing');
  const third = story.write('3', { tag: 'b' });
  t.deepEqual(checkLines(story.rest([third]).lines), []);
});

test('an acknowledged write that is missing counts as lost', (t) => {
  const story = new Story();
  story.write('1');
  t.deepEqual(story.rest([]).complaints, ['conservation']);
});

test('only the tuples that a take has delivered after a pause may be missing', (t) => {
  const complaints = (isDelivered: boolean): readonly string[] => {
    const story = new Story();
    const { id } = story.write('1');
    const take = story.invoke('c1', 'take', { template: any('a'), waitMs: 0, pinned: true });
    story.recorder.complete(take, 'unknown', { late: isDelivered ? [id] : [] });
    return story.rest([]).complaints;
  };
  t.deepEqual(complaints(true), []);
  t.deepEqual(complaints(false), ['conservation']);
});

test('a tuple that two applications received fails, unless the earlier session had ended', (t) => {
  const story = new Story();
  const found = story.write('1');
  story.take('c1', found);
  story.event('RETURNED', { ...found, deliveries: 1 });
  story.take('c2', { ...found, deliveries: 1 });
  t.deepEqual(story.complaints, ['hand-over']);

  const fair = new Story();
  const again = fair.write('1');
  fair.take('c1', again);
  fair.recorder.end('c1', 'killed');
  fair.event('RETURNED', { ...again, deliveries: 1 });
  fair.take('c2', { ...again, deliveries: 1 });
  t.deepEqual(fair.complaints, []);
});

test('a process that receives a tuple after the end of its session fails', (t) => {
  const story = new Story();
  const found = story.write('1');
  story.recorder.end('c1', 'lost');
  story.nowMs += 1;
  story.take('c1', found);
  t.deepEqual(story.complaints, ['hand-over']);
});

test('a session that is lost after a pause counts as ended from the start of the pause', (t) => {
  const story = new Story();
  const found = story.write('1');
  story.take('c1', found);
  story.recorder.fault('pause', { process: 'c1', forMs: 20_000 });
  story.nowMs += 15_000;
  story.event('RETURNED', { ...found, deliveries: 1 });
  story.take('c2', { ...found, deliveries: 1 });
  story.nowMs += 5000;
  t.deepEqual(story.complaints, ['hand-over']);
  story.recorder.end('c1', 'lost');
  t.deepEqual(story.complaints, []);
});

test('a received tuple that is still in the space fails', (t) => {
  const story = new Story();
  const found = story.write('1');
  story.take('c1', found);
  t.true(story.rest([found]).complaints.includes('conservation'));
});

test('a tuple that is still handed over when the run is at rest fails', (t) => {
  const story = new Story();
  const found = story.write('1');
  t.deepEqual(story.rest([{ ...found, state: 'handed' }]).complaints, ['conservation']);
});

test('a tuple with two ids was written twice and fails', (t) => {
  const story = new Story();
  const found = story.write('1');
  const twin = { ...found, id: 7, revision: 12 };
  story.event('WRITTEN', twin);
  t.deepEqual(story.rest([found, twin]).complaints, ['conservation', 'linearizable']);
});

test('a tuple that no client wrote, or whose write was rejected, fails', (t) => {
  const story = new Story();
  const found = story.write('1');
  story.call('r', 'read', read, 'ok', { found: [{ ...found, id: 9, tuple: ['a', 'u:x'] }] });
  t.true(story.complaints.includes('conservation'));
});

test('an acknowledged write that is missing from the committed history fails', (t) => {
  const story = new Story();
  const found = story.write('1', { event: false });
  t.deepEqual(story.rest([found]).complaints, ['linearizable']);
});

test('a read fails if it returns a tuple that was removed before the read began', (t) => {
  const story = new Story();
  const found = story.write('1');
  story.take('c1', found);
  story.call('r', 'read', read, 'ok', { found: [found] });
  t.deepEqual(story.complaints, ['linearizable']);
});

test('revisions that contradict the order of time fail', (t) => {
  const story = new Story();
  story.revision = 20;
  const late = story.write('1');
  story.revision = 10;
  const early = story.write('2');
  t.deepEqual(story.rest([late, early]).complaints, ['linearizable', 'timestamps']);
});

test('a tuple that is taken twice without being given back fails', (t) => {
  const story = new Story();
  const found = story.write('1');
  story.take('c1', found);
  story.recorder.end('c1', 'killed');
  story.take('c2', { ...found, deliveries: 1 });
  t.deepEqual(story.complaints, ['committed']);
});

test('a tuple that is given back with a wrong delivery count fails', (t) => {
  const story = new Story();
  const found = story.write('1');
  story.take('c1', found);
  story.recorder.end('c1', 'killed');
  story.event('RETURNED', { ...found, deliveries: 0 });
  t.deepEqual(story.complaints, ['committed']);
});

test('"nothing" fails only if a match was there all the time', (t) => {
  const story = new Story();
  const found = story.write('1');
  story.call('r', 'read', read, 'nothing');
  t.deepEqual(story.complaints, ['empty']);
  const racing = new Story();
  const call = racing.invoke('r', 'take', read);
  racing.write('1');
  racing.recorder.complete(call, 'nothing', {});
  t.deepEqual(racing.complaints, []);
  t.is(found.deliveries, 0);
});

test('a take of several tuples that finds nothing fails if enough were there', (t) => {
  const story = new Story();
  story.write('1');
  const asked = { ...read, max: 5, min: 2 };
  story.call('r', 'take-many', asked, 'nothing');
  t.deepEqual(story.complaints, []);
  story.write('2');
  story.call('r', 'take-many', asked, 'nothing');
  t.deepEqual(story.complaints, ['empty']);
});

test('a read many fails if it omits a tuple that always matched, although it has room', (t) => {
  const story = new Story();
  const [first, second] = [story.write('1'), story.write('2')];
  const asked = { ...read, pinned: false, max: 2, min: 1 };
  const racing = story.invoke('r', 'read-many', { ...asked, max: 3 });
  story.write('3');
  story.recorder.complete(racing, 'ok', { found: [first, second] });
  story.call('r', 'read-many', asked, 'ok', { found: [first, second] });
  t.deepEqual(story.complaints, []);
  story.call('r', 'read-many', asked, 'ok', { found: [first] });
  t.deepEqual(story.complaints, ['empty']);
});

test('a count that was never true fails', (t) => {
  const story = new Story();
  story.write('1');
  story.call('r', 'count', { template: null, pinned: false }, 'ok', { count: 1 });
  t.deepEqual(story.complaints, []);
  story.call('r', 'count', { template: any('a'), pinned: true }, 'ok', { count: 2 });
  t.deepEqual(story.complaints, ['empty']);
});

test('two reads of many must be consistent with one instant', (t) => {
  const story = new Story();
  const first = story.write('1');
  const call = story.invoke('r', 'read-many', { ...read, max: 9, min: 1 });
  story.take('c1', first);
  const second = story.write('2');
  story.recorder.complete(call, 'ok', { found: [first, second] });
  t.deepEqual(story.complaints, ['linearizable']);
});

test('increments that are lost or applied twice fail', (t) => {
  const complaintsOf = (values: readonly number[], unknown = 0): readonly string[] => {
    const story = new Story();
    const asked = {
      template: [{ matchers: [{ actual: 'n' }, { actual: 'u:n' }], rest: true }],
      field: 2,
      delta: 1,
    };
    for (let each = 0; each < unknown; each++) story.invoke('c', 'increment', asked);
    for (const sum of values) story.call('c', 'increment', asked, 'ok', { sum });
    return story.complaints.filter((name) => name === 'increments');
  };
  t.deepEqual(complaintsOf([1, 2, 3]), []);
  t.deepEqual(complaintsOf([1, 2, 2]), ['increments']);
  t.deepEqual(complaintsOf([1, 2, 4]), ['increments']);
  t.deepEqual(complaintsOf([1, 2, 4], 1), []);
  t.deepEqual(complaintsOf([1, 2, 5], 1), ['increments']);
});

test('a tuple that is handed out after its lease fails', (t) => {
  const story = new Story();
  const found = story.write('1', { leaseMs: 1000 });
  story.nowMs += 900;
  story.call('r', 'read', read, 'ok', { found: [found] });
  t.deepEqual(story.complaints, []);
  story.nowMs += 500;
  story.call('r', 'read', read, 'ok', { found: [found] });
  t.true(story.complaints.includes('late-expiry'));
});

test('an expiry before the end of the lease fails', (t) => {
  const story = new Story();
  const found = story.write('1', { leaseMs: 1000 });
  story.nowMs += 500;
  story.event('EXPIRED', found);
  t.deepEqual(story.complaints, ['leases']);
});

test('a tuple that remains long after its lease fails', (t) => {
  const story = new Story();
  const found = story.write('1', { leaseMs: 1000 });
  t.deepEqual(story.rest([found]).complaints, ['leases']);
});

test('a timestamp that decreases fails', (t) => {
  const story = new Story();
  story.write('1');
  const second = story.write('2', { event: false });
  story.event('WRITTEN', second, { atMs: 500 });
  t.true(story.complaints.includes('timestamps'));
});

test('a stream with a gap, a repetition, a foreign event or a wrong one fails', (t) => {
  const complaintsOf = (change: (events: EventJson[]) => EventJson[]): readonly string[] => {
    const story = new Story();
    const stream = story.invoke('n', 'notify', { template: any('a'), kinds: ['WRITTEN'] });
    story.recorder.cursor(stream, 'n');
    const kept: FoundJson[] = [];
    for (const unique of ['1', '2', '3', '4']) kept.push(story.write(unique));
    kept.push(story.write('5', { tag: 'b' }));
    const events = story.lines.flatMap((line) => (line.kind === 'event' ? [line.event] : []));
    for (const event of change(events.slice(0, 4))) story.recorder.event(stream, 'n', event);
    return story.rest(kept).complaints;
  };
  t.deepEqual(
    complaintsOf((events) => events),
    [],
  );
  t.deepEqual(
    complaintsOf((events) => events.filter((_, at) => at !== 1)),
    ['notify'],
  );
  t.deepEqual(
    complaintsOf((events) => events.slice(1)),
    ['notify'],
  );
  t.deepEqual(
    complaintsOf((events) => events.slice(0, 3)),
    ['notify'],
  );
  t.deepEqual(
    complaintsOf((events) => [...events, ...events.slice(3)]),
    ['notify'],
  );
  t.deepEqual(
    complaintsOf((events) => [...events].reverse()),
    ['notify'],
  );
  t.deepEqual(
    complaintsOf((events) => events.map((event) => ({ ...event, deliveries: 3 }))),
    ['notify'],
  );
});

test('a rejected cursor fails the check, unless many events came since the client was connected', (t) => {
  const complaintsAfter = (writes: number): readonly string[] => {
    const story = new Story();
    story.recorder.start({ eventBytesMax: 1_000 });
    const stream = story.invoke('n', 'notify', { template: any('b'), kinds: [] });
    story.recorder.cursor(stream, 'n');
    for (let each = 0; each < 20; each += 1) story.write(`before ${each}`);
    story.nowMs += 1_000;
    story.recorder.fault('subscription broken', { process: 'n' });
    for (let each = 0; each < writes; each += 1) story.write(`after ${each}`);
    story.recorder.complete(stream, 'failed', { reason: 'CURSOR_COMPACTED' });
    return story.complaints;
  };
  t.deepEqual(complaintsAfter(3), ['cursors']);
  t.deepEqual(complaintsAfter(9), []);
});

test('a waiter beside a free match fails when the run is at rest', (t) => {
  const story = new Story();
  const call = story.invoke('c1', 'take', { template: any('a'), waitMs: null, pinned: true });
  const found = story.write('1');
  story.rest([found]);
  t.deepEqual(story.complaints, ['waiters', 'starved']);
  t.true(call > 0);
  story.recorder.end('c1', 'killed');
  t.deepEqual(story.complaints, []);
});

test('a call that waits long beside a free tuple fails, unless a fault disturbs it', (t) => {
  const complaintsOf = (waitedMs: number, disturbed: boolean): readonly string[] => {
    const story = new Story();
    const found = story.write('1');
    const take = story.invoke('c1', 'take', { template: any('a'), waitMs: null, pinned: true });
    if (disturbed) story.recorder.fault('connection stalled', { process: 'c1', forMs: 60_000 });
    story.nowMs += waitedMs;
    story.event('TAKEN', found);
    story.nowMs += 5;
    story.recorder.complete(take, 'ok', { found: [found] });
    return story.rest([]).complaints;
  };
  t.deepEqual(complaintsOf(500, false), []);
  t.deepEqual(complaintsOf(30_000, false), ['starved']);
  t.deepEqual(complaintsOf(30_000, true), []);
});

test('an operation without an answer fails', (t) => {
  const story = new Story();
  story.invoke('c1', 'write', { tuple: ['a', 'u:1'] });
  t.deepEqual(story.rest([]).complaints, ['waiters']);
});

test('a wait that is answered too late fails, unless a fault disturbed it', (t) => {
  const story = new Story();
  const call = story.invoke('c1', 'read', { ...read, waitMs: 100 });
  story.nowMs += 1000;
  story.recorder.complete(call, 'nothing', {});
  story.rest([]);
  t.deepEqual(story.complaints, ['wait-ends']);
  story.at(1050).recorder.fault('stall', { forMs: 500 });
  t.deepEqual(story.complaints, []);
});

test('a wait of 0 may take a second round trip if its session must be opened first', (t) => {
  const complaintsOf = (isOpen: boolean): readonly string[] => {
    const story = new Story();
    if (isOpen)
      story.recorder.complete(story.invoke('c1', 'read', { ...read, waitMs: 0 }), 'nothing', {});
    story.nowMs += 10;
    const call = story.invoke('c1', 'read', { ...read, waitMs: 0 });
    story.nowMs += 250;
    story.recorder.complete(call, 'nothing', {});
    story.rest([]);
    return story.complaints;
  };
  t.deepEqual([complaintsOf(false), complaintsOf(true)], [[], ['wait-ends']]);
});

test('an unpinned take with a wait of 0 may take a second round trip, but not a third', (t) => {
  const complaintsOf = (pinned: boolean, tookMs: number): readonly string[] => {
    const story = new Story();
    story.recorder.complete(story.invoke('c1', 'read', { ...read, waitMs: 0 }), 'nothing', {});
    story.nowMs += 10;
    const call = story.invoke('c1', 'take', { ...read, pinned, waitMs: 0 });
    story.nowMs += tookMs;
    story.recorder.complete(call, 'nothing', {});
    return story.rest([]).complaints;
  };
  t.deepEqual(complaintsOf(true, 250), ['wait-ends']);
  t.deepEqual(complaintsOf(false, 250), []);
  t.deepEqual(complaintsOf(false, 400), ['wait-ends']);
});

test('a waiter that is served before an older one with the same template fails', (t) => {
  const story = new Story();
  const older = story.invoke('c1', 'take', { ...read, waitMs: null });
  story.nowMs += 1000;
  const younger = story.invoke('c2', 'take', { ...read, waitMs: null });
  story.nowMs += 1000;
  const first = story.write('1');
  const second = story.write('2');
  story.event('TAKEN', first);
  story.event('TAKEN', second);
  story.recorder.complete(younger, 'ok', { found: [first] });
  story.recorder.complete(older, 'ok', { found: [second] });
  t.deepEqual(story.complaints, ['first-come']);
});

test('a history without an observer is judged by its answers alone', (t) => {
  const story = new Story();
  const found = story.write('1', { event: false });
  const unseen = story.lines.filter((line) => !('process' in line) || line.process !== 'observer');
  t.deepEqual(checkLines(unseen), []);
  story.take('c1', found);
  story.take('c2', found);
  const doubled = story.lines.filter((line) => !('process' in line) || line.process !== 'observer');
  t.deepEqual([...new Set(checkLines(doubled).map(({ checker }) => checker))], ['hand-over']);
});

test('a history survives its conversion to JSON lines', (t) => {
  const story = new Story();
  story.take('c1', story.write('1'));
  const text = story.lines.map((line) => `${JSON.stringify(line)}\n`).join('');
  t.deepEqual(parseLines(text), story.lines);
  t.throws(() => parseLines('{"no": "kind"}'), { message: /line 1/ });
  t.true(checkers.length >= 11);
});

for (const [tag, isPassing] of [
  ['a', false],
  ['b', true],
] as const)
  test(`a later write of tag ${tag} ${isPassing ? 'can' : 'cannot'} pass the event of an answered commit`, (t) => {
    const story = new Story();
    const inPartition = (partition: number) => {
      const tuple = ['a', `u:part${partition}`];
      return {
        id: 900 + partition,
        partition,
        revision: 50,
        leaseEndMs: null,
        deliveries: 0,
        state: 'ready' as const,
        tuple,
      };
    };
    const parts = [inPartition(1), inPartition(2)];
    story.call('c', 'write-many', { tuples: parts.map(({ tuple }) => tuple) }, 'ok');
    story.nowMs += 1;
    story.write('later', { tag });
    for (const part of parts) story.event('WRITTEN', part, { partition: part.partition });
    t.is(story.complaints.includes('linearizable'), !isPassing);
  });
