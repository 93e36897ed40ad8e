import { encodeTemplate, encodeValue } from '@tuplet/proto';
import { ExchangeRequest, SettleRequest } from '@tuplet/proto/contract';
import test from 'ava';
import { receivedBytes, requestOf } from '../decode.ts';

test('the parts of a message that are kept are copies, so the message itself can be freed', (t) => {
  const template = encodeTemplate([{ matchers: [{ kind: 'actual', value: 'job' }] }]);
  const operation = { sessionId: 1, sequence: 1, lowWatermark: 1 };
  const encoded = ExchangeRequest.encode({
    calls: [
      {
        callId: 1,
        request: {
          kind: 'take',
          value: {
            space: 'default',
            operation: { kind: { kind: 'session', value: operation } },
            template,
          },
        },
      },
    ],
  });
  // As in grpc-js: a Buffer that is part of a larger slab, so that `slice` returns a view.
  const slab = Buffer.alloc(65_536);
  slab.set(encoded, 1_000);
  const message = slab.subarray(1_000, 1_000 + encoded.length);
  const [call] = ExchangeRequest.decode(receivedBytes(message), 'reject').calls;
  if (call?.request?.kind !== 'take') throw new Error('the take is there');
  const request = requestOf(call.request);
  if (request.kind !== 'take') throw new Error('the take is asked for');
  const kept = request.template.slice();
  t.deepEqual(kept, template);
  t.not(kept.buffer, slab.buffer);
  t.is(kept.buffer.byteLength, template.length);
});

test('the result of a step must be a value', (t) => {
  const settle = (result: Uint8Array) => () => {
    const encoded = SettleRequest.encode({
      space: 'default',
      settlement: {
        claim: { tupleId: 1, revision: 1 },
        action: { kind: 'step', value: { name: 'pay', result } },
      },
    });
    return requestOf({ kind: 'settle', value: SettleRequest.decode(encoded, 'reject') });
  };
  t.notThrows(settle(encodeValue('paid')));
  t.like(t.throws(settle(Uint8Array.of(0xff))), { failure: { field: 'step.result' } });
});
