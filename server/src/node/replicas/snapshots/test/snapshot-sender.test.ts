import test from 'ava';
import { HandClock } from '../../../../../test/router/bench.ts';
import { emptyConfiguration } from '../../../../core/raft/configuration.ts';
import { Message, MessageKind, noBytes } from '../../../../core/raft/message.ts';
import type { SnapshotSummary } from '../../../storage/snapshot-file.ts';
import { SnapshotSender } from '../snapshot-sender.ts';

/** A snapshot that is being sent. The test reads and ends it. */
interface Sending {
  readonly chunks: AsyncIterable<Uint8Array>;
  readonly end: (end: 'lost' | undefined) => void;
}

/** A store with a snapshot of two chunks at index 7, and a group that records lost snapshots. */
class Bench {
  readonly clock = new HandClock();
  readonly sendings: Sending[] = [];
  readonly lost: number[] = [];
  reads = 0;
  newest = 7;
  isServing = true;
  room: 'room' | 'disk' = 'room';
  readonly sender: SnapshotSender = new SnapshotSender({
    clock: this.clock,
    snapshots: {
      newest: () => ({ mark: { index: this.newest } }) as SnapshotSummary,
      chunksOf: () => this.#read(),
    },
    files: { record: (address) => address },
    peers: () => ({
      sendSnapshot: (_group, _message, chunks) =>
        new Promise((end) => this.sendings.push({ chunks, end })),
      roomAt: () => this.room,
    }),
    isServing: () => this.isServing,
  });

  send(): Promise<void> {
    const message = new Message(MessageKind.snapshot, 1, 2, 3);
    message.snapshot = { index: 7, term: 3, configuration: emptyConfiguration, payload: noBytes };
    const replica = { reportSnapshot: (to: number) => this.lost.push(to) };
    const group = { id: 4, replica, appliedThere: new Map(), revisionKnownAt: () => 0 };
    return this.sender.send(group as never, message);
  }

  /** Reads the whole snapshot, as the connection would. */
  async take(at: number): Promise<number> {
    let bytes = 0;
    for await (const chunk of this.sendings[at]?.chunks ?? []) bytes += chunk.length;
    return bytes;
  }

  async *#read(): AsyncGenerator<Uint8Array, void, undefined> {
    for (let at = 0; at < 2; at += 1) {
      this.reads += 1;
      yield new Uint8Array(250_000);
    }
  }
}

test('a snapshot is read when the connection accepts it, however long that takes', async (t) => {
  const bench = new Bench();
  const sending = bench.send();
  bench.clock.advance(200_000);
  t.deepEqual([bench.lost, bench.reads], [[], 0]);
  t.is(await bench.take(0), 500_000);
  bench.clock.advance(200_000);
  bench.sendings[0]?.end(undefined);
  await sending;
  t.deepEqual(bench.lost, []);
  t.is(bench.sendings.length, 1);
});

test('a snapshot that is not acknowledged counts as lost once, after a time that grows with its size', async (t) => {
  const bench = new Bench();
  const sending = bench.send();
  await bench.take(0);
  bench.sendings[0]?.end(undefined);
  await sending;
  bench.clock.advance(10_099);
  t.deepEqual(bench.lost, []);
  bench.clock.advance(20_000);
  t.deepEqual(bench.lost, [2]);
});

test('a snapshot that a full disk rejected is resent much later, or when something has changed', async (t) => {
  const changes = [{}, { room: 'room' }, { newest: 9 }] as const;
  for (const change of changes) {
    const bench = new Bench();
    bench.room = 'disk';
    const sending = bench.send();
    bench.sendings[0]?.end(undefined);
    await sending;
    bench.clock.advance(30_000);
    t.deepEqual(bench.lost, []);
    Object.assign(bench, change);
    bench.clock.advance(10_000);
    t.deepEqual(bench.lost, change === changes[0] ? [] : [2]);
    bench.clock.advance(50_000);
    t.deepEqual(bench.lost, [2]);
  }
});

test('a lost snapshot is reported at once', async (t) => {
  const bench = new Bench();
  const sending = bench.send();
  bench.sendings[0]?.end('lost');
  await sending;
  t.deepEqual(bench.lost, [2]);
  bench.clock.advance(20_000);
  t.deepEqual(bench.lost, [2]);
});

test('a queued snapshot is not sent if a newer one has replaced it', async (t) => {
  const bench = new Bench();
  void bench.send();
  bench.newest = 9;
  await t.throwsAsync(bench.take(0));
  t.is(bench.reads, 0);
});

test('a later snapshot replaces one that is still being sent', async (t) => {
  const bench = new Bench();
  const first = bench.send();
  const second = bench.send();
  bench.sendings[0]?.end('lost');
  await first;
  t.deepEqual(bench.lost, []);
  bench.sendings[1]?.end('lost');
  await second;
  t.deepEqual(bench.lost, [2]);
});

test('a stopped host reports no lost snapshot', async (t) => {
  const bench = new Bench();
  const sending = bench.send();
  bench.isServing = false;
  bench.sendings[0]?.end('lost');
  await sending;
  t.deepEqual(bench.lost, []);
});

test('no timeout outlives the host', async (t) => {
  const bench = new Bench();
  const sending = bench.send();
  bench.sendings[0]?.end(undefined);
  await sending;
  bench.sender.close();
  bench.clock.advance(20_000);
  t.deepEqual(bench.lost, []);
});

test('a snapshot that arrives after the host has stopped starts no timeout', async (t) => {
  const bench = new Bench();
  const sending = bench.send();
  bench.sender.close();
  bench.sendings[0]?.end(undefined);
  await sending;
  bench.clock.advance(20_000);
  t.deepEqual(bench.lost, []);
});
