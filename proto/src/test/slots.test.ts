import test from 'ava';
import * as fc from 'fast-check';
import { small, smallTuple, template } from '../../test/arbitrary.ts';
import {
  blockCount,
  blockSlots,
  compileTemplate,
  encodeTemplate,
  encodeTuple,
  FieldOffsets,
  Float,
  hash64,
  initialPartitionOf,
  Kind,
  keyOf,
  limits,
  type MatcherSpec,
  matchTuple,
  Routing,
  Template,
  type TemplateSpec,
  type Value,
} from '../index.ts';
import { noMeter } from '../meter.ts';

const routing = new Routing('jobs', true);
const offsets = new FieldOffsets();

function slotOf(fields: readonly Value[], by: Routing = routing): number {
  const bytes = encodeTuple(fields);
  return by.slotOfTuple(bytes, offsets.scan(bytes));
}

function slotsOf(
  source: TemplateSpec,
  by: Routing = routing,
): ReturnType<Routing['slotsOfTemplate']> {
  const result = compileTemplate(encodeTemplate(source));
  if (result instanceof Template) return by.slotsOfTemplate(result);
  throw new Error(result.message);
}

const actual = (value: Value): MatcherSpec => ({ kind: 'actual', value });
const any: MatcherSpec = { kind: 'any' };

/** The formula of vectors/README.md, implemented with BigInt and arrays. */
function plainSlot(name: string, tag: Value): number {
  const input = [...keyOf(name), ...keyOf(tag), 0, 0];
  return Number(hash64(Uint8Array.from(input)) % 4_096n);
}

test('§6 the tag alone determines the slot, and equal tags share it [6.1, 6.13]', (t) => {
  t.is(slotOf(['b', 1]), plainSlot('jobs', 'b'));
  t.is(slotOf(['b', 1]), slotOf(['b', 2, 3]));
  t.is(slotOf([2, 'x']), slotOf([new Float(2)]));
});

test('§6 the tags of a space that is not spread use all slots of one block [6.1]', (t) => {
  const plain = new Routing('jobs', false);
  const slots = new Set(Array.from({ length: 1_000 }, (_, i) => slotOf([`tag-${i}`], plain)));
  t.is(slots.size, blockSlots);
  t.is(new Set([...slots].map((slot) => Math.floor(slot / blockSlots))).size, 1);
});

test('§6 the routing name determines the slots [6.5]', (t) => {
  const tags = Array.from({ length: 50 }, (_, i) => [`tag-${i}`]);
  const here = tags.map((tag) => slotOf(tag));
  t.deepEqual(
    tags.map((tag) => slotOf(tag, new Routing('jobs', true))),
    here,
  );
  t.notDeepEqual(
    tags.map((tag) => slotOf(tag, new Routing('other', true))),
    here,
  );
});

test('§6 a template has one slot if its tag is an actual value, or an `in` with one value [6.8]', (t) => {
  const slots = [slotOf(['a'])];
  t.deepEqual(slotsOf([{ matchers: [actual('a'), actual(5)], rest: true }]), slots);
  const one: MatcherSpec = { kind: 'any-of', values: [1, new Float(1)] };
  t.deepEqual(slotsOf([{ matchers: [one] }]), [slotOf([1])]);
});

test('§6 not, range, prefix, any and formal matchers name no slot [6.8]', (t) => {
  const open: readonly MatcherSpec[] = [
    any,
    { kind: 'formal', formal: Kind.NULL },
    { kind: 'negation', matcher: { kind: 'negation', matcher: actual(5) } },
    { kind: 'range', lower: { value: 5 }, upper: { value: 5 } },
    { kind: 'prefix', prefix: 'x' },
  ];
  for (const matcher of open) {
    t.deepEqual(slotsOf([{ matchers: [matcher] }]), undefined);
  }
  t.deepEqual(slotsOf([{ matchers: [], rest: true }]), undefined);
});

test('§6 a template has the slots of all its alternatives [6.8]', (t) => {
  const a = { matchers: [actual('a'), actual(5)] };
  const twice = slotsOf([a, { ...a, rest: true }]);
  t.deepEqual(twice, [slotOf(['a'])]);
  const slots = [slotOf(['a', 5]), slotOf(['b'])].sort((x, y) => x - y);
  t.deepEqual(slotsOf([a, { matchers: [actual('b')] }]), slots);
  const tags: MatcherSpec = { kind: 'any-of', values: ['b', 'c'] };
  const both = [slotOf(['b']), slotOf(['c'])].sort((x, y) => x - y);
  t.deepEqual(slotsOf([{ matchers: [tags] }]), both);
});

test("§6 a matching tuple is always in one of the template's slots [6.11]", async (t) => {
  let matched = 0;
  const named = smallTuple.map((fields) => ['a', ...fields]);
  const sources = template.map((alternatives) => [
    ...alternatives,
    ...alternatives.map((one) => ({ ...one, matchers: [actual('a'), ...one.matchers.slice(1)] })),
  ]);
  const property = fc.property(sources, small, named, (source, value, fields) => {
    const ready = compileTemplate(encodeTemplate(source.slice(1)));
    if (!(ready instanceof Template)) return false;
    const slots = routing.slotsOfTemplate(ready);
    return [fields, [value, ...fields]].every((tuple) => {
      const bytes = encodeTuple(tuple);
      if (!matchTuple(ready, bytes, offsets.scan(bytes), noMeter)) return true;
      matched += 1;
      const slot = routing.slotOfTuple(bytes, offsets);
      return slots?.includes(slot) ?? true;
    });
  });
  await fc.assert(property, { numRuns: 4_000 });
  t.true(matched > 1_000, `only ${matched} tuples matched`);
});

test('§6 partitions own about equal numbers of whole blocks [6.6]', (t) => {
  for (const partitions of [1, 3, 16, blockCount]) {
    const counts = Array.from({ length: partitions }, () => 0);
    let last = 1;
    for (let slot = 0; slot < limits.slotCount; slot += 1) {
      const partition = initialPartitionOf(slot, partitions);
      t.true(partition >= last && partition <= partitions);
      counts[partition - 1] = (counts[partition - 1] ?? 0) + 1;
      last = partition;
    }
    t.true(Math.max(...counts) - Math.min(...counts) <= blockSlots);
    t.true(counts.every((count) => count > 0 && count % blockSlots === 0));
  }
});
