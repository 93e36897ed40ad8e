import test from 'ava';
import type { GroupId } from '../../../base/ids.ts';
import { Entry, EntryKind, Message, MessageKind } from '../../../core/raft/message.ts';
import { HeldAppends } from '../held-appends.ts';

/** More than may be on the way to a node before a large append is sent. */
const manyBytes = 100_000_000;
const [four, five] = [4 as GroupId, 5 as GroupId];

/** An append after `index` with one entry of `size` bytes, or with none if `size` is 0. */
function append(index: number, size = 20_000, term = 3): Message {
  const message = new Message(MessageKind.append, 1, 2, term);
  message.index = index;
  if (size > 0)
    message.entries = [new Entry(term, index + 1, EntryKind.normal, new Uint8Array(size))];
  return message;
}

function rest(held: HeldAppends): string[] {
  const left: string[] = [];
  while (held.size > 0) {
    const { message } = held.shift();
    left.push(`${message.term}:${message.index}+${message.entries.length}`);
  }
  return left;
}

test('a repeated probe waits only once, and later messages do not replace it', (t) => {
  const held = new HeldAppends(() => manyBytes);
  for (let each = 0; each < 100; each += 1) t.true(held.hold(four, append(7)));
  t.true(held.hold(four, append(7, 0)), 'an empty probe does not replace it');
  for (let each = 0; each < 100; each += 1) t.true(held.hold(four, append(8, 0)));
  t.deepEqual(rest(held), ['3:7+1', '3:7+0', '3:8+0']);
});

test('a waiting append of an earlier term is dropped', (t) => {
  const held = new HeldAppends(() => manyBytes);
  held.hold(four, append(7));
  held.hold(four, append(8));
  held.hold(four, append(8, 0, 4));
  t.deepEqual(rest(held), ['4:8+0']);
});

test('a waiting append is sent after enough small ones have overtaken it', (t) => {
  let aheadBytes = manyBytes;
  const held = new HeldAppends(() => aheadBytes);
  const small = 8_000;
  const overtake = (): void => {
    t.false(held.hold(6 as GroupId, append(1, small)));
  };
  /** Lets small appends overtake until the waiting one is due. Returns their number. */
  const overtakers = (): number => {
    let count = 0;
    for (; !held.isDue && count < 1_000; count += 1) overtake();
    return count;
  };
  for (let each = 0; each < 1_000; each += 1) overtake();
  held.hold(four, append(7));
  t.false(held.isDue, 'only later appends count');
  aheadBytes = 0;
  t.true(held.hold(five, append(1)), 'large appends do not overtake');
  aheadBytes = manyBytes;
  const count = overtakers();
  t.true(count > 10 && count < 1_000, `${count}`);
  t.is(held.shift().group, four);
  t.is(overtakers(), count, 'the next one waits for the same amount');
});
