import { EventEmitter } from 'node:events';
import { setImmediate as nextTurn } from 'node:timers/promises';
import * as contract from '@tuplet/proto/contract';
import test from 'ava';
import { Slices } from '../../../base/time-slices.ts';
import { loggedEventKinds } from '../../../core/partition/events/event-codec.ts';
import { stateNumbers } from '../../../core/partition/tuples/rows.ts';
import { UnsentBytes } from '../limits/unsent-bytes.ts';
import { readerHandler } from '../readers/reader-handlers.ts';

test('fetches that are answered together are spread over turns, and only as many wait as fit', async (t) => {
  // An event of a tuple with 200 bytes.
  const record = new Uint8Array(264);
  record[1] = loggedEventKinds.written | (stateNumbers.ready << 5);
  record[52] = 200;
  const readers = [{ options: { name: 'it', id: 1 } }];
  const answer = { kind: 'readers', readers, events: [{ number: 1, record }] };
  const spaces = {
    settle: (_: unknown, done: () => void) => done(),
    resolve: () => ({ record: { name: 'jobs' }, everywhere: () => [1] }),
  };
  const call = (_: unknown, answered: (answer: unknown) => void) => answered(answer);
  const turns: (() => void)[] = [];
  let nowMs = 0;
  // Each piece of work takes a second.
  const monotonicMs = (): number => {
    nowMs += 1_000;
    return nowMs;
  };
  const ports = {
    router: { spaces, call, abandonAll: () => undefined },
    slices: new Slices({ monotonicMs, soon: (run) => void turns.push(run) }),
    unsent: new UnsentBytes({ perConnectionMax: 3 * record.length, max: 1e6 }),
    streams: new Set(),
    failed: (error: unknown) => t.fail(String(error)),
  };
  const reader = { space: { name: 'jobs' }, name: 'it', readerId: 1, partition: 1, consumer: 'a' };
  const seen: string[] = [];
  for (let count = 0; count < 4; count += 1) {
    const stream = Object.assign(new EventEmitter(), {
      request: contract.FetchEventsRequest.encode({ reader, max: 1 }),
      getPeer: () => 'peer',
      write: (_: Buffer, sent: () => void) => sent(),
      end: () => seen.push('answered'),
    });
    stream.on('error', () => seen.push('rejected'));
    readerHandler(ports as never, 'fetchEvents')(stream as never);
  }
  await nextTurn();
  t.deepEqual(seen, ['rejected']);
  turns.shift()?.();
  await nextTurn();
  t.deepEqual(seen, ['rejected', 'answered']);
});
