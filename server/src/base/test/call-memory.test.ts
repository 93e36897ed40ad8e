import { compileTemplate, encodeTemplate, type Template } from '@tuplet/proto';
import test from 'ava';
import { CallMemory, Charges } from '../call-memory.ts';
import type { SpaceId } from '../ids.ts';

const [one, other] = [1, 2] as [SpaceId, SpaceId];

/** The node has 1,000 bytes for waits, and a space 750. */
function start(budgetBytes = Number.POSITIVE_INFINITY): {
  charges: Charges;
  node: { isFull: boolean };
} {
  const node = { isFull: false };
  const options = {
    usableBytes: () => 4_000,
    isFull: () => node.isFull,
    budgetBytes: () => budgetBytes,
  };
  return { charges: new Charges(new CallMemory(options)), node };
}

test('a full space keeps out neither other spaces, nor its own requests, nor work that frees room [10.17]', (t) => {
  const { charges } = start();
  charges.set({}, { space: one, use: 'waits', bytes: 750 });
  t.regex(charges.rejection(one, 'waits')?.message ?? '', /of the space .* 750 bytes/);
  t.is(charges.rejection(other, 'waits'), undefined);
  t.is(charges.rejection(one, 'requests'), undefined);
  t.is(charges.rejection(one, 'waits', true), undefined);
  charges.set({}, { space: other, use: 'waits', bytes: 250 });
  t.regex(charges.rejection(other, 'waits')?.message ?? '', /of all spaces .* 1000 bytes/);
});

test('a quota and a full node lower the limits [10.17]', (t) => {
  const { charges, node } = start(150);
  const holder = {};
  charges.set(holder, { space: one, use: 'waits', bytes: 300 });
  t.regex(charges.rejection(one, 'waits')?.message ?? '', /--max-bytes/);
  charges.set(holder, { space: one, use: 'waits', bytes: 200 });
  t.is(charges.rejection(one, 'waits'), undefined);
  node.isFull = true;
  t.regex(charges.rejection(one, 'waits')?.message ?? '', /--memory-bytes/);
});

test('a space that exceeds its share, or uses its reserve, keeps no other space out [10.17]', (t) => {
  const { charges } = start();
  charges.set({}, { space: one, use: 'waits', bytes: 5_000 });
  while (charges.rejection(one, 'waits', true) === undefined)
    charges.set({}, { space: one, use: 'waits', bytes: 100 });
  t.is(charges.rejection(other, 'waits'), undefined);
  charges.set({}, { space: other, use: 'waits', bytes: 250 });
  t.truthy(charges.rejection(other, 'waits'));
  t.is(charges.rejection(other, 'waits', true), undefined);
});

test('calls from before the node was full leave the reserve to work that frees room [10.17]', (t) => {
  const { charges, node } = start();
  charges.set({}, { space: one, use: 'waits', bytes: 700 });
  node.isFull = true;
  t.truthy(charges.rejection(one, 'waits'));
  t.is(charges.rejection(one, 'waits', true), undefined);
  t.is(charges.rejection(other, 'waits'), undefined);
});

test('a template counts once, until its last holder is released', (t) => {
  const memory = new CallMemory();
  const template = compileTemplate(encodeTemplate([{ matchers: [], rest: true }])) as Template;
  const owners = [new Charges(memory), new Charges(memory)];
  for (const each of owners)
    each.set({}, { space: one, use: 'waits', bytes: 1, templates: [template] });
  const totals = owners.map((each) => {
    const total = memory.bytes.waits;
    each.releaseAll();
    return total;
  });
  t.deepEqual(
    [...totals, memory.bytes.waits],
    [template.memoryBytes + 2, template.memoryBytes + 1, 0],
  );
});
