import test from 'ava';
import * as fc from 'fast-check';
import { type OpenCall, OpenCalls } from '../open-calls.ts';
import type { Call } from '../requests/call.ts';

function open(number: number): Parameters<OpenCalls['add']>[0] {
  return {
    number,
    call: {} as Call,
    listener: () => undefined,
    tag: 0,
    wireNumber: number,
    layout: 1,
    request: { kind: 'read' } as OpenCall['request'],
    beganMs: 0,
    bytes: 0,
    account: undefined,
    accountBytes: 0,
    use: 'waits',
    waits: false,
    waitEndMs: undefined,
    isCancelled: false,
    ending: undefined,
    previous: undefined,
    next: undefined,
  };
}

test('open calls are listed in the order in which they began, in whatever order they end', async (t) => {
  const ends = fc.array(fc.option(fc.nat(20), { nil: undefined }), { maxLength: 100 });
  await fc.assert(
    fc.property(ends, (steps) => {
      const calls = new OpenCalls();
      const model = new Set<number>();
      for (const [number, ended] of steps.entries()) {
        if (ended === undefined) {
          calls.add(open(number));
          model.add(number);
          continue;
        }
        const call = calls.get(ended);
        t.is(call !== undefined, model.delete(ended));
        if (call === undefined) continue;
        calls.delete(call);
        // A second delete does nothing.
        calls.delete(call);
      }
      t.deepEqual(calls.numbers(), [...model]);
      t.is(calls.size, model.size);
    }),
  );
});
