import test from 'ava';
import type { SpaceId } from '../../../../base/ids.ts';
import { query, read, template } from '../../../../core/partition-leader/test/testing-bed.ts';
import type { Read } from '../../../../schema/gen/coordination.ts';
import { Inbox } from '../inbox.ts';

const router = 1;

function readIn(space: number, call: number): Read {
  const asked = { ...query(template('row')), space: space as SpaceId };
  return read(call, template('row'), { query: asked, waitEnded: true });
}

/** An inbox with these reads, all of whose spaces are slow. */
function slowInbox(reads: readonly Read[]): { inbox: Inbox; total: { bytes: number } } {
  const total = { bytes: 0 };
  const inbox = new Inbox(total);
  for (const each of reads) {
    inbox.markSlow(each);
    inbox.push(router, each);
  }
  return { inbox, total };
}

function shiftAll(inbox: Inbox): unknown[] {
  const messages = [];
  for (let next = inbox.shift(); next !== undefined; next = inbox.shift())
    messages.push(next.message);
  return messages;
}

test('a cancellation removes its slow read, and still reaches the leader', (t) => {
  const { inbox, total } = slowInbox([readIn(1, 1), readIn(1, 2)]);
  const cancellation = { kind: 'cancel-read', call: 1 } as const;
  inbox.push(router, cancellation);
  t.deepEqual(shiftAll(inbox), [cancellation, readIn(1, 2)]);
  t.deepEqual([inbox.size, total.bytes], [0, 0]);
});

test('spaces with slow reads take turns', (t) => {
  const [first, second, third, other] = [readIn(1, 1), readIn(1, 2), readIn(1, 3), readIn(2, 4)];
  const { inbox } = slowInbox([first, second, third, other]);
  t.deepEqual(shiftAll(inbox), [first, other, second, third]);
});

test('slow reads leave room for the calls of other spaces', (t) => {
  const { inbox } = slowInbox([readIn(1, 1), readIn(1, 2), readIn(1, 3)]);
  inbox.shift();
  t.deepEqual([inbox.countAhead(readIn(1, 4)), inbox.countAhead(readIn(2, 4))], [2, 0]);
  t.true(inbox.bytesAhead(readIn(1, 4)) > 0);
  t.is(inbox.bytesAhead(readIn(2, 4)), 0);
});

test('the reads of a space keep their place again once none is left', (t) => {
  const { inbox } = slowInbox([readIn(1, 1)]);
  shiftAll(inbox);
  inbox.push(router, readIn(1, 2));
  inbox.push(router, readIn(2, 3));
  t.deepEqual(shiftAll(inbox), [readIn(1, 2), readIn(2, 3)]);
});

test('the keys of a get and the template of a count use up the limit of bytes', (t) => {
  const { inbox, total } = slowInbox([]);
  const asked = { call: 1, space: 1 as SpaceId };
  inbox.push(router, { kind: 'get', ...asked, keys: [new Uint8Array(10_000)] });
  inbox.push(router, {
    kind: 'count',
    ...asked,
    template: template('x'.repeat(10_000)),
    states: [],
  });
  t.true(total.bytes > 20_000);
});
