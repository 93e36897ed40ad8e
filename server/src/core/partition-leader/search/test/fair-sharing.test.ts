import { decodeTuple, type Template, type Value } from '@tuplet/proto';
import test from 'ava';
import { Prng } from '../../../../../test/prng.ts';
import { idIn, type SessionId, type TupleId } from '../../../../base/ids.ts';
import type { Definition } from '../../../../schema/gen/log.ts';
import type { StoredTuple } from '../../../../schema/gen/results.ts';
import { comparedBytes } from '../../../partition/store/test/testing-meter.ts';
import { committing, incrementing } from '../../../partition/test/testing-changes.ts';
import {
  any,
  applyDirectly,
  define,
  handed,
  newGroup,
  newTuple,
  operation,
  put,
  query,
  read,
  register,
  type TestingPartition,
  take,
  template,
  union,
  withSession,
  write,
} from '../../test/testing-bed.ts';

const jobs = template('job', any, any);

/** A partition that shares `['job', tenant, value]` fairly, and a client. */
class Bed {
  readonly group: TestingPartition = newGroup();
  readonly session: SessionId = withSession(this.group);
  sequence = 0;
  /** Whether `got` lets the leader finish its queues. */
  isPatient = true;

  constructor(isFair = true) {
    if (isFair) this.share();
  }

  share(more: Partial<Definition> = {}): void {
    define(this.group, 'job', { isFair: true, ...more });
  }

  add(tenant: Value, count = 1, value?: Value): void {
    for (let from = 0; from < count; from += 1_000) {
      const length = Math.min(1_000, count - from);
      put(
        this.group,
        ...Array.from({ length }, (_, at) => newTuple('job', tenant, value ?? from + at)),
      );
    }
  }

  /** Sends a take, without committing anything. */
  ask(wanted: Template = jobs, max = 1): void {
    this.sequence += 1;
    const more = { query: query(wanted, { max }) };
    this.group.receive(1, take(this.group, operation(this.session, this.sequence), wanted, more));
  }

  /** What the takes have got since the last call. */
  got(): (StoredTuple & { readonly sequence: number })[] {
    this.group.settle();
    if (this.isPatient) while (this.group.leader?.hasSlices) this.group.settle();
    return this.group
      .take('result')
      .flatMap((said) => handed(said).map((tuple) => ({ ...tuple, sequence: said.call })));
  }

  /** Takes one tuple after the other, and returns their tenants. `finishes`: each ends at once. */
  run(count: number, { wanted = jobs, finishes = false } = {}): string {
    const tenants = Array.from({ length: count }, () => {
      this.ask(wanted);
      const got = this.got();
      if (finishes) for (const tuple of got) this.finish(tuple);
      return got.map(tenantOf).join();
    });
    return tenants.join('');
  }

  finish({ id, sequence }: ReturnType<Bed['got']>[number], returns = false): void {
    const { session, lowWatermark, sequence: own } = operation(this.session, sequence);
    const receipts = returns ? [] : [{ sequence: own, tuple: id }];
    const returned = returns ? [own] : [];
    applyDirectly(this.group, { kind: 'receipt', session, lowWatermark, receipts, returned });
  }
}

function tenantOf({ bytes }: StoredTuple): string {
  return String(decodeTuple(bytes)[1]);
}

test('a take gets a tuple of the tenant with the least work in progress [7.11]', (t) => {
  const bed = new Bed();
  bed.add('a', 100);
  t.is(bed.run(3), 'aaa');
  bed.add('b', 100);
  bed.add('c', 2);
  t.is(bed.run(9), 'bcbcbabab');
});

test('a tuple that is replaced while it waits counts with its new content [7.11]', (t) => {
  const bed = new Bed();
  const wanted = template('job', any, 0);
  bed.add('a', 5, 0);
  for (const tenant of ['b', 'c', 'd']) bed.add(tenant, 1, 0);
  t.is(bed.run(1, { wanted }), 'a');
  const { state } = bed.group;
  const tuple = idIn(state.partition, 6) as TupleId;
  applyDirectly(bed.group, committing(state, incrementing(jobs, 2, 1, tuple)));
  t.is(bed.run(7, { wanted }), 'cdaaaa');
});

test('tenants with equal loads take turns, and each gets its oldest tuple [7.11]', (t) => {
  const bed = new Bed();
  for (const tenant of ['a', 'b', 'c']) bed.add(tenant, 3);
  const order = Array.from({ length: 9 }, () => {
    bed.ask();
    const [tuple] = bed.got();
    if (tuple !== undefined) bed.finish(tuple);
    return tuple && decodeTuple(tuple.bytes).slice(1).join('');
  });
  t.is(order.join(' '), 'a0 b0 c0 a1 b1 c1 a2 b2 c2');
});

test('takes in flight, waiting takes and takes of several tuples share fairly, too [7.11]', (t) => {
  const bed = new Bed();
  for (let each = 0; each < 4; each += 1) bed.ask();
  const all = ['a', 'a', 'a', 'a', 'a', 'a', 'a', 'a', 'b', 'b', 'b', 'b', 'b', 'b', 'b', 'b'];
  put(bed.group, ...all.map((tenant) => newTuple('job', tenant, 0)));
  const tenants = (): string => bed.got().map(tenantOf).sort().join('');
  t.is(tenants(), 'aabb');
  bed.ask(jobs, 6);
  t.is(tenants(), 'aaabbb');
  for (let each = 0; each < 4; each += 1) bed.ask();
  t.is(tenants(), 'aabb');
});

test('a new tenant has its turn in the next round, and starves no other [7.11]', (t) => {
  const bed = new Bed();
  for (const tenant of 'abc') bed.add(tenant, 100);
  bed.run(4, { finishes: true });
  const order = [...'uvwxyz'].map((tenant) => {
    bed.add(tenant);
    return bed.run(1, { finishes: true });
  });
  t.is(order.join(''), 'bcabcu');
  t.regex(bed.run(8, { finishes: true }), /a/);
});

test('a definition applies to tuples that already wait, and ends when it is removed [7.11]', (t) => {
  const bed = new Bed(false);
  bed.add('a', 10);
  bed.add('b', 10);
  t.is(bed.run(2), 'aa');
  bed.share();
  t.is(bed.run(3), 'bba');
  bed.share({ isFair: false });
  t.is(bed.run(2), 'aa');
});

test('the next leader counts the work in progress [7.11]', (t) => {
  const bed = new Bed();
  bed.add('a', 10);
  bed.run(3);
  bed.add('b', 10);
  bed.group.elect();
  t.is(bed.run(4), 'bbba');
});

test('priorities come first, and other templates and tags are not affected [7.11]', (t) => {
  const bed = new Bed();
  bed.add('c', 5, 'low');
  bed.add('a', 3, 'high');
  bed.add('b', 1, 'high');
  const wanted = union(
    [
      ['job', any, 'high'],
      ['job', any, 'low'],
    ],
    true,
  );
  t.is(bed.run(5, { wanted }), 'abaac');
  t.is(bed.run(2, { wanted: template('job', 'c', any) }), 'cc');
  put(bed.group, ...['x', 'x', 'y'].map((tenant) => newTuple('mail', tenant, 0)));
  t.is(bed.run(3, { wanted: template('mail', any, any) }), 'xxy');
});

test('the tuple of an offer that expires has its turn again [7.11]', (t) => {
  const bed = new Bed();
  bed.add('a', 10);
  bed.add('b', 1);
  bed.run(1);
  bed.group.receive(1, register(bed.group, operation(bed.session, 1_000), jobs));
  t.deepEqual(bed.group.kinds(), ['offer']);
  t.is(bed.run(1), 'a');
  bed.group.pass(300);
  t.is(bed.run(1), 'b');
});

test('a tenant keeps its turn if an offer is declined [7.11]', (t) => {
  const bed = new Bed();
  for (const tenant of 'ab') bed.add(tenant, 20);
  bed.run(2, { finishes: true });
  const order = [1, 2, 3, 4].map((each) => {
    const own = operation(bed.session, 1_000 + each);
    bed.group.receive(1, register(bed.group, own, jobs));
    const [{ offer } = { offer: 0 }] = bed.group.take('offer');
    const { epoch } = bed.group;
    bed.group.receive(1, { kind: 'decline', call: own.sequence, operation: own, epoch, offer });
    return bed.run(1, { finishes: true });
  });
  t.is(order.join(''), 'abab');
});

test('tuples that arrive while a take waits are handed over once, however many there are [7.11]', (t) => {
  const bed = new Bed();
  bed.add('a', 2);
  bed.ask();
  bed.ask(template('other'));
  bed.add('a', 2_000);
  const taken = new Set(bed.got().map(({ id }) => id));
  for (let each = 0; each < 3; each += 1) {
    bed.ask(jobs, 1_000);
    for (const { id } of bed.got()) taken.add(id);
  }
  t.is(taken.size, 2_002);
  // The queues are empty, and the next take comes before its tuple is sorted.
  const others = Array.from({ length: 1_000 }, () => newTuple('mail'));
  for (let each = 0; each < 10; each += 1)
    bed.group.receive(1, write(bed.group, undefined, ...others));
  bed.group.receive(1, write(bed.group, undefined, newTuple('job', 'b', 0)));
  bed.group.commit();
  t.is(bed.run(1), 'b');
});

test('a backlog is sorted in slices, and takes continue meanwhile [7.12]', (t) => {
  const bed = new Bed();
  bed.add('a', 30_000);
  bed.add('b');
  const before = comparedBytes();
  bed.group.elect();
  bed.isPatient = false;
  bed.group.leader?.flush();
  t.is(bed.run(1), 'a');
  t.true(comparedBytes() - before < 15_000 * 64, `${comparedBytes() - before} bytes`);
  while (bed.group.leader?.hasSlices) bed.group.leader.flush();
  t.is(bed.run(1), 'b');
});

test('takes of single jobs, and many other templates, do not end the fair sharing of workers [7.12]', (t) => {
  const bed = new Bed();
  bed.add('a', 200);
  for (let job = 100; job < 140; job += 1) bed.run(1, { wanted: template('job', any, job) });
  bed.add('b');
  t.is(bed.run(1), 'b');
  for (let from = 0; from < 40; from += 1) {
    const numbers = { kind: 'range', lower: { value: from } } as const;
    t.is(bed.run(1, { wanted: template('job', any, numbers) }), 'a');
  }
  bed.add('c');
  t.is(bed.run(1), 'c');
});

test('reads that compare much while a template is indexed do not end its fair sharing [7.12]', (t) => {
  const bed = new Bed();
  const { group } = bed;
  bed.add('a', 8_000);
  bed.add('b', 1, 2_000);
  // No index helps with this template.
  const lists = template(any, { kind: 'list-of', matcher: any }, any);
  for (let call = 1; call <= 100; call += 1)
    group.receive(2, read(call, lists, { query: query(lists, { max: 2 }) }));
  while (group.leader?.hasSlices) group.leader.flush();
  const wanted = template('job', any, { kind: 'range', lower: { value: 2_000 } });
  bed.ask(wanted);
  put(group, newTuple('news', [], 0));
  t.deepEqual(bed.got().map(tenantOf), ['a']);
  t.is(bed.run(1, { wanted }), 'b');
});

test('a tenant with a weight gets that many times the share of the others [7.11]', (t) => {
  const bed = new Bed(false);
  bed.share({ weights: [{ key: 'a', weight: 3 }] });
  for (const tenant of 'ab') bed.add(tenant, 100);
  const sorted = (tenants: string): string => [...tenants].sort().join('');
  t.is(sorted(bed.run(8, { finishes: true })), 'aaaaaabb');
  t.is(sorted(bed.run(8)), 'aaaaaabb');
});

test('in random histories, no take waits beside a match, and no tenant with less work is passed over [7.11]', (t) => {
  for (let seed = 1; seed <= 30; seed += 1) {
    const random = new Prng(seed);
    const bed = new Bed();
    const { group } = bed;
    let held: ReturnType<Bed['got']> = [];
    const ready = new Map<string, number>();
    const count = (tenant: string, by: number): void =>
      void ready.set(tenant, (ready.get(tenant) ?? 0) + by);
    const loadOf = (tenant: string): number =>
      held.filter((tuple) => tenantOf(tuple) === tenant).length;
    for (let step = 0; step < 300; step += 1) {
      const choice = random.below(10);
      const waiting = [...ready].filter(([, tuples]) => tuples > 0).map(([tenant]) => tenant);
      if (choice < 2) {
        const [tenant, tuples] = [random.pick([...'aaabcde']), 1 + random.below(4)];
        const all = Array.from({ length: tuples }, () => newTuple('job', tenant, step));
        group.receive(1, write(group, undefined, ...all));
        bed.got();
        count(tenant, tuples);
      } else if (choice < 6 && waiting.length > 0) {
        // Takes with the second template remove tuples behind the back of the first.
        bed.ask(
          random.chance(1, 4) ? template('job', any, { kind: 'range', lower: { value: 0 } }) : jobs,
        );
        const [tuple] = bed.got();
        if (tuple === undefined) return t.fail(`seed ${seed}, step ${step}: the take waits`);
        const least = Math.min(...waiting.map(loadOf));
        t.is(loadOf(tenantOf(tuple)), least, `seed ${seed}, step ${step}`);
        held.push(tuple);
        count(tenantOf(tuple), -1);
      } else if (choice < 9 && held.length > 0) {
        const tuple = random.pick(held);
        held = held.filter((each) => each !== tuple);
        bed.finish(tuple, choice === 8);
        if (choice === 8) count(tenantOf(tuple), 1);
      } else if (random.chance(1, 5)) group.elect();
      else group.pass(10);
    }
  }
});
