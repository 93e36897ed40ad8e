import { encodeTuple } from '@tuplet/proto';
import test from 'ava';
import type { Slot, TimestampMs, TupleId } from '../../../base/ids.ts';
import type { TakeLimit } from '../../../schema/gen/map.ts';
import { away, Driver, home, loadState, op, other, replacing, tuple } from './testing-driver.ts';

/** A space with a limit, and a session that takes its tuples. */
class Shop extends Driver {
  readonly #tag: string;
  #sequence = 0;

  constructor(limit: Partial<TakeLimit>, tag = 'job') {
    super();
    this.#tag = tag;
    const takeLimits = [{ tag, fields: [], atOnce: 0, max: 0, perMs: 0, ...limit }];
    this.do({ kind: 'limit', space: home, mapTimestampMs: 1 as TimestampMs, takeLimits });
    this.know(away);
  }

  add(count: number, ...fields: number[]): void {
    const bytes = encodeTuple([this.#tag, ...fields]);
    const tuples = Array.from({ length: count }, () => ({
      slot: 0 as Slot,
      bytes,
      leaseMs: undefined,
    }));
    const command = { kind: 'write', operation: undefined, space: home, tuples } as const;
    this.do({ ...command, absence: undefined, handOvers: [] });
  }

  /** Takes all ready tuples for good. Returns how many there were. */
  takeAll(): number {
    let count = 0;
    for (
      let row = this.state.tuples.oldestReady(home);
      row >= 0;
      row = this.state.tuples.oldestReady(home)
    ) {
      const id: TupleId = this.state.tuples.idOf(row);
      this.#sequence += 1;
      this.hand(op(away, this.#sequence, this.#sequence), id);
      this.receipt(away, this.#sequence, id, this.#sequence);
      count += 1;
    }
    return count;
  }

  /** Does what is due, as the leader would. */
  tick(afterMs: number): void {
    const timestampMs = (this.timestampMs + afterMs) as TimestampMs;
    this.do({ kind: 'expire', tuples: this.state.expiredRows(timestampMs) }, afterMs);
  }
}

test('takes count for the rest of their period after the clock was set [7.9, 4.33]', (t) => {
  for (const byMs of [-500_000, 500_000]) {
    const shop = new Shop({ max: 2, perMs: 1_000 });
    shop.add(4);
    t.is(shop.takeAll(), 2);
    shop.do({ kind: 'set-clock', toMs: (shop.timestampMs + byMs) as TimestampMs });
    shop.timestampMs += byMs;
    shop.tick(999);
    t.is(shop.takeAll(), 0);
    shop.tick(1);
    t.is(shop.takeAll(), 2);
  }
});

test('no period has more takes than its limit, and hardly fewer [7.9]', (t) => {
  const shop = new Shop({ max: 70, perMs: 1_000 });
  shop.add(300);
  const takes: number[] = [];
  for (let step = 0; step < 250; step += 1) {
    for (let count = shop.takeAll(); count > 0; count -= 1) takes.push(shop.timestampMs);
    shop.tick(10);
  }
  for (const from of takes)
    t.true(takes.filter((each) => each >= from && each < from + 1_000).length <= 70);
  t.true(takes.length >= 205, `${takes.length} takes in 2.5 seconds`);
});

test('a limit also applies to the first tuple with a long tag [7.8]', (t) => {
  const shop = new Shop({ atOnce: 1 }, '\0'.repeat(1_000));
  shop.add(2);
  t.like(shop.state.tuples.counts(home), { ready: 1, queued: 1 });
});

test('a tuple that returns and is taken again counts twice [7.9]', (t) => {
  const shop = new Shop({ max: 2, perMs: 1_000 });
  shop.add(2);
  const id = shop.state.tuples.idOf(shop.state.tuples.oldestReady(home));
  shop.hand(op(away, 1), id);
  shop.giveBack(away, 1);
  t.is(shop.state.tuples.counts(home).ready, 1, 'one of two takes is left');
  shop.tick(1_000);
  t.is(shop.state.tuples.counts(home).ready, 2);
});

test('a queued tuple gets the place of a ready one only if both share a limit [7.9]', (t) => {
  const shop = new Shop({ atOnce: 1, fields: [1] });
  shop.add(2, 1);
  shop.add(2, 2);
  const [ready, queued, otherReady] = [1, 2, 3].map((counter) =>
    shop.state.tuples.idOf(shop.state.tuples.rowOfCounter(counter)),
  ) as [TupleId, TupleId, TupleId];
  const hand = (tuples: readonly TupleId[], requeued: readonly TupleId[]) => {
    const command = { kind: 'hand', operation: op(away, 1), tuples, claim: undefined } as const;
    return shop.do({ ...command, requeued: { tuples: requeued } });
  };
  for (const wrong of [
    hand([queued], [otherReady]),
    hand([queued, ready], [ready]),
    hand([queued], [queued]),
    hand([queued], [ready, otherReady]),
  ])
    t.like(wrong, { kind: 'miss' });
  t.like(shop.state.tuples.counts(home), { ready: 2, queued: 2 });
  t.like(hand([queued], [ready]), { kind: 'result' });
  t.like(shop.state.tuples.counts(home), { ready: 1, queued: 2, handed: 1 });
  shop.state.verify();
  shop.receipt(away, 1, queued, 2);
  t.is(shop.state.tuples.idOf(shop.state.tuples.oldestReady(home)), ready);
  shop.state.verify();
});

test('a tuple without a limit cannot be changed into one that has a limit [7.8]', (t) => {
  const shop = new Shop({ atOnce: 1 });
  const changed = (from: string, to: string): string => {
    // Different tags can have the same slot.
    const id = shop.write(Buffer.from(encodeTuple([from])).toString('latin1'));
    const { revision } = shop.state.tuples.stored(shop.state.tuples.rowOf(id));
    const outcome = shop.do(replacing(id, revision, encodeTuple([to])));
    return outcome.kind === 'result' && outcome.result.kind === 'replaced'
      ? 'replaced'
      : 'rejected';
  };
  t.is(changed('other', 'third'), 'replaced');
  t.is(changed('other', 'job'), 'rejected');
  t.is(changed('job', 'other'), 'rejected');
});

test('tuples follow their tag when it begins or ceases to share a limit, also after a snapshot [7.13]', (t) => {
  const settings: readonly (readonly string[])[] = [
    ['a', 'b'],
    ['ab'],
    ['ba'],
    ['abc'],
    ['a', 'cb'],
    ['c'],
    [],
  ];
  for (const before of settings.slice(0, 5))
    for (const after of settings) {
      const shop = new Shop({ atOnce: 1 });
      const set = (limits: readonly string[]): void => {
        const takeLimits = limits.map(([tag = '', ...moreTags]) => ({
          ...{ tag, moreTags, fields: [1], atOnce: 1, max: 9, perMs: 1_000 },
        }));
        shop.do({ kind: 'limit', space: home, mapTimestampMs: 2 as TimestampMs, takeLimits });
      };
      set(before);
      for (const tag of 'babababa')
        shop.write(Buffer.from(encodeTuple([tag, 1])).toString('latin1'));
      const first = shop.state.tuples.idOf(shop.state.tuples.oldestReady(home));
      shop.hand(op(away, 1), first);
      const restored = new Shop({ atOnce: 1 });
      restored.state = loadState([shop.state.beginSnapshot().next(1e9) as Uint8Array]);
      set(after);
      restored.do({
        kind: 'limit',
        ...(shop.state.takeLimits.of(home) ?? {
          space: home,
          mapTimestampMs: 2 as TimestampMs,
          takeLimits: [],
        }),
      });
      const label = `${before} -> ${after}`;
      t.deepEqual(restored.state.tuples.counts(home), shop.state.tuples.counts(home), label);
      // The limit of `b` is used up. A ready `a` stays ready.
      const [ofA, ofB] = ['a', 'b'].map((tag) => after.find((tags) => tags.includes(tag)));
      const wasApart = !before.some((tags) => tags.includes('a') && tags.includes('b'));
      const readyA = ofA === undefined ? 4 : Number(ofA !== ofB || wasApart);
      t.like(shop.state.tuples.counts(home), { ready: readyA + (ofB ? 0 : 3) }, label);
    }
});

test('a preferred tuple that returns to a long queue is in it only once [7.9]', (t) => {
  const shop = new Shop({ atOnce: 1 });
  for (let count = 0; count < 3; count += 1) shop.add(400);
  const idOf = (counter: number): TupleId =>
    shop.state.tuples.idOf(shop.state.tuples.rowOfCounter(counter));
  const requeued = { tuples: [idOf(1)] };
  shop.know(other);
  shop.do({ kind: 'hand', operation: op(other, 1), tuples: [idOf(1_200)], requeued });
  shop.giveBack(other, 1);
  // So many tuples leave that the queue drops their counters.
  for (let counter = 1; counter < 1_200; counter += 1) shop.cancel(idOf(counter));
  t.is(shop.takeAll(), 1);
  shop.add(1);
  t.like(shop.allEvents().at(-1), { kind: 'written', tuple: { state: 'ready' } });
});

/** 2,500 tenants have a ready and a queued tuple each, and then their limit is raised. */
function raised(level?: number): Shop {
  const shop = new Shop({ atOnce: 1, fields: [1] });
  const tuples = Array.from({ length: 5_000 }, (_, at) => ({
    ...tuple(''),
    bytes: encodeTuple(['job', at % 2_500]),
  }));
  const command = { kind: 'write', operation: undefined, space: home, tuples } as const;
  shop.do({ ...command, absence: undefined, handOvers: [] });
  shop.level = level ?? shop.level;
  const takeLimits = [{ tag: 'job', fields: [1], atOnce: 2, max: 0, perMs: 0 }];
  shop.do({ kind: 'limit', space: home, mapTimestampMs: 2 as TimestampMs, takeLimits });
  return shop;
}

test('a change of a limit leaves many groups to later entries, also after a snapshot [7.10]', (t) => {
  const shop = raised();
  const loaded = loadState([shop.state.beginSnapshot().next(1e9) as Uint8Array]);
  const queued = [shop.state.tuples.counts().queued];
  for (let entries = 0; entries < 3; entries += 1) {
    const command = { kind: 'expire', tuples: loaded.takeLimits.postponedTuples() } as const;
    shop.do(command);
    const { appliedIndex, level, timestampMs } = shop.state;
    loaded.apply(appliedIndex, { level, timestampMs, command });
    queued.push(shop.state.tuples.counts().queued);
  }
  t.deepEqual(queued, [2_500, 1_500, 500, 0]);
  t.is(loaded.stateHash(), shop.state.stateHash());
  t.deepEqual(shop.state.takeLimits.postponedTuples(), []);
});

test('at level 16, all groups have their turn in the entry that changes their limit [7.10]', (t) => {
  const lowered = raised();
  lowered.level = 16;
  lowered.do({ kind: 'lead' });
  for (const shop of [lowered, raised(16)]) {
    t.is(shop.state.tuples.counts().queued, 1_500);
    shop.tick(0);
    t.is(shop.state.tuples.counts().queued, 500);
  }
});
