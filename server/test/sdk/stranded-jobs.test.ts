/** A worker warns of jobs that it misses because of their shape. The tests end its pauses by hand. */
import { float, t as m, type Space, type Template } from '@tuplet/client';
import { Writer } from '@tuplet/proto';
import test, { type ExecutionContext } from 'ava';
import { lengthTag } from '../../src/base/wire-fields.ts';
import { hostClock } from '../../src/node/system/clock.ts';
import { BareWorker } from '../contract/bare-worker.ts';
import { startHouse } from '../contract/house.ts';

/** The pauses of the node's checks, the newest first. */
const pauses: (() => void)[] = [];
const { after } = hostClock;
hostClock.after = (ms, run) => {
  if (!new Error().stack?.includes('workers/stranded-jobs')) return after(ms, run);
  pauses.unshift(run);
  return () => {};
};

let warnings: string[] = [];
process.emitWarning = (text) => void warnings.push(String(text));

/** Starts a worker, and returns the warnings of its first two checks. `meanwhile` runs in a check. */
async function warningsOf(
  t: ExecutionContext,
  space: Space,
  template: Template,
  meanwhile?: () => Promise<unknown>,
): Promise<string[]> {
  warnings = [];
  pauses.length = 0;
  const worker = space.worker(template, () => {});
  t.teardown(() => worker.close());
  while (pauses.length === 0) await space.count();
  const endPause = async (): Promise<void> => {
    pauses.shift()?.();
    // Each of these calls is answered after one read of the check.
    for (const _ of [1, 2, 3]) await space.count();
  };
  for (const _ of [1, 2]) {
    await endPause();
    if (pauses.length === 1) continue;
    await meanwhile?.();
    await endPause();
  }
  await worker.close();
  return warnings;
}

test.serial('a worker warns once of a job with fewer fields that blocks its key', async (t) => {
  const { client } = await startHouse(t);
  await client.admin.createSpace('hooks');
  const space = client.space('hooks');
  await space.define('hook', { key: 1, ordered: true });
  const { id } = await space.write(['hook', 'ann', 1]);
  await space.write(['hook', 'ann', 2, 'en']);
  t.deepEqual(await warningsOf(t, space, ['hook', m.string, m.int, m.string]), [
    `no worker takes tuple ${id} (hook) in space hooks: it has 3 fields, but this worker asks for 4`,
  ]);
});

test.serial('a warning names the types but no values, also behind older records', async (t) => {
  const { space } = await startHouse(t);
  await space.writeMany([1, 2, 3, 4].map((id) => ['order', id, 'done']));
  await space.write(['order', float(5), 'new', { to: 'ann' }]);
  await space.write(['order', 6, 'new', { for: 'ann' }]);
  const found = await warningsOf(t, space, ['order', m.int, 'new', m.record({ to: m.string })]);
  t.deepEqual(
    found.map((text) => text.split(': ')[1]),
    [
      'field 1 has the type float, but this worker asks for int',
      'field 3 has the type record, but this worker asks for other contents',
    ],
  );
});

test.serial('tuples with other values are no reason to warn, whatever their shape', async (t) => {
  const { space } = await startHouse(t);
  for (const [tag, stage] of Object.entries({ a: 'new', b: m.oneOf('new'), c: m.null })) {
    await space.write([tag, 1, 'paid', 'receipt']);
    t.deepEqual(await warningsOf(t, space, [tag, m.int, stage]), [], tag);
  }
});

test.serial('a worker does not warn of jobs that others claim or take', async (t) => {
  const { space } = await startHouse(t);
  await space.writeMany([1, 2].map((id) => ['mail', id]));
  const claim = await space.claim(['mail', m.int]);
  const template = ['mail', m.int, m.string];
  t.deepEqual(await warningsOf(t, space, template), []);
  await claim?.complete();
  t.deepEqual(await warningsOf(t, space, template, () => space.take(['mail', m.int])), []);
});

test.serial(
  'a worker warns of a tuple that a waiting job misses because of its shape',
  async (t) => {
    const { space } = await startHouse(t);
    warnings = [];
    pauses.length = 0;
    await space.write(['order']);
    const { id } = await space.write(['approval', 1, 'by ann']);
    space.worker(['order'], async (_, claim) => [await claim.waitFor('approval', ['approval', 1])]);
    while (warnings.length === 0) {
      pauses.pop()?.();
      await space.count();
    }
    t.deepEqual(warnings, [
      `no wait takes tuple ${id} (approval) in space jobs: it has 3 fields, but this wait asks for 2`,
    ]);
  },
);

test.serial('a template with a value that no tuple can have is not checked', async (t) => {
  const { node, space } = await startHouse(t);
  pauses.length = 0;
  // The encoder of templates rejects such a value. The fields are: alternatives, matchers, actual, string_value.
  const field = (number: number, ...parts: Uint8Array[]): Uint8Array => {
    const [writer, bytes] = [new Writer(), Buffer.concat(parts)];
    writer.uint32(lengthTag(number));
    writer.uint32(bytes.length);
    writer.raw(bytes);
    return writer.finish();
  };
  const actual = (text: string) => field(1, field(3, field(5, Buffer.from(text))));
  new BareWorker(t, node.address, {
    template: field(1, actual('job'), actual('x'.repeat(3_200_000))),
  });
  while (pauses.length === 0) await space.count();
  pauses.shift()?.();
  t.is(pauses.length, 1, 'the stream goes on, and plans its next check');
});

test.serial('a check skips jobs with long lists, but not those with long strings', async (t) => {
  const { space } = await startHouse(t);
  await space.write(['mail', new Array(100_000).fill(0)]);
  await space.write(['mail', 'x'.repeat(100_000)]);
  const found = await warningsOf(t, space, ['mail', m.int]);
  t.deepEqual(
    found.map((text) => text.split(': ')[1]),
    ['field 1 has the type string, but this worker asks for int'],
  );
});
