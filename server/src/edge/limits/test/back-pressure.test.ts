import { EventEmitter } from 'node:events';
import * as contract from '@tuplet/proto/contract';
import test from 'ava';
import { RouterBench, tuple } from '../../../../test/router/bench.ts';
import type { PartitionId } from '../../../base/ids.ts';
import { backPressureMsMax } from '../../../base/limits.ts';
import { hostClock } from '../../../node/system/clock.ts';
import { Exchange } from '../../api/exchange.ts';
import { BackPressure } from '../back-pressure.ts';

const p1 = 1 as PartitionId;
const p2 = 2 as PartitionId;

interface Bench {
  readonly overloaded: Set<PartitionId>;
  readonly pressure: BackPressure;
  nowMs: number;
}

function bench(): Bench {
  const overloaded = new Set<PartitionId>();
  const gauge = { ready: (partition: PartitionId) => !overloaded.has(partition) };
  const made: Bench = { overloaded, nowMs: 0, pressure: new BackPressure(gauge, () => made.nowMs) };
  return made;
}

test('a stream is paused from its first call to an overloaded partition until that has room', (t) => {
  const { overloaded, pressure } = bench();
  t.false(pressure.holds);
  overloaded.add(p1);
  t.false(pressure.holds, 'the stream has sent nothing to that partition');
  pressure.met(p1);
  t.true(pressure.holds);
  overloaded.add(p2);
  overloaded.delete(p1);
  t.false(pressure.holds);
});

test('a stream is paused for a limited time, and not again until the partition had room', (t) => {
  const made = bench();
  const { overloaded, pressure } = made;
  overloaded.add(p1);
  pressure.met(p1);
  made.nowMs = backPressureMsMax - 1;
  t.true(pressure.holds);
  made.nowMs = backPressureMsMax;
  t.false(pressure.holds, 'the next message may be a keep-alive');
  pressure.met(p1);
  t.false(pressure.holds);
  overloaded.delete(p1);
  t.false(pressure.holds);
  overloaded.add(p1);
  pressure.met(p1);
  t.true(pressure.holds);
});

/** A stream whose other end is the test. */
class FakeStream extends EventEmitter {
  paused = false;
  readonly written: Uint8Array[] = [];
  resumed: () => void = () => undefined;

  getPeer(): string {
    return 'peer';
  }
  pause(): void {
    this.paused = true;
  }
  isPaused(): boolean {
    return this.paused;
  }
  resume(): void {
    this.paused = false;
    this.resumed();
  }
  write(bytes: Uint8Array, done: () => void): void {
    this.written.push(bytes);
    done();
  }
  end(): void {
    this.emit('close');
  }
}

test('an Exchange is not read while a partition is overloaded, and then continues', async (t) => {
  const bench = new RouterBench({ partitions: 1 });
  const stream = new FakeStream();
  const exchange = new Exchange(stream, {
    router: bench.router,
    topology: { message: () => ({}), follow: () => () => undefined },
    streams: new Set(),
    clock: hostClock,
    soon: (run) => bench.clock.soon(run),
    failed: (error) => t.fail(String(error)),
    limits: {
      callsPerStreamMax: 1_000,
      replyBytesPause: 1e6,
      replyBytesMax: 1e6,
      replyMessageBytes: 1e6,
    },
  });
  exchange.start();
  const send = (from: number, count: number): void => {
    const calls = Array.from({ length: count }, (_, at) => ({
      callId: from + at,
      request: {
        kind: 'write',
        value: { space: 'jobs', items: [{ tuple: tuple('job', at) }] },
      } as const,
    }));
    stream.emit('data', Buffer.from(contract.ExchangeRequest.encode({ calls })));
  };
  send(1, 10);
  t.is(bench.sent().length, 10);
  t.false(stream.paused);
  bench.overloaded.add(p1);
  send(11, 10);
  t.is(bench.sent().length, 1, 'only the first call is sent');
  t.true(stream.paused);
  bench.overloaded.clear();
  await new Promise<void>((resolve) => {
    stream.resumed = resolve;
  });
  t.is(bench.sent().length, 9, 'the remaining calls are sent, and none was rejected');
  t.deepEqual(stream.written, []);
  stream.emit('cancelled');
});
