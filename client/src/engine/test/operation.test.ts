import { Call, TakeRequest } from '@tuplet/proto/contract';
import test from 'ava';
import * as fc from 'fast-check';
import { asking } from '../../../test/operations.ts';
import { Session, type SessionHost } from '../session.ts';

const id = fc.oneof(fc.nat({ max: 300 }), fc.maxSafeNat());

test('a take is encoded as the contract says, for all numbers and waits', async (t) => {
  const property = fc.property(
    id,
    fc.oneof(fc.nat({ max: 10_000_000 }), fc.constant(Number.POSITIVE_INFINITY)),
    (sessionId, waitMs) => {
      const session = new Session({ sessions: new Set() } as SessionHost, sessionId, 10_000, 0);
      const take = asking('take', 'job', { waitMs });
      session.enter(take);
      take.waitEndMs = 500 + waitMs;
      const { template } = take.request.value as TakeRequest;
      take.attempt(500);
      const call = Call.decode(Call.encode({ request: take.request }));
      const finite = Number.isFinite(waitMs);
      t.deepEqual(call.request, {
        kind: 'take',
        value: TakeRequest.decode(
          TakeRequest.encode({
            space: 'test',
            operation: {
              kind: { kind: 'session', value: { sessionId, sequence: 1, lowWatermark: 1 } },
            },
            template,
            wait: finite
              ? { seconds: Math.floor(waitMs / 1_000), nanos: (waitMs % 1_000) * 1_000_000 }
              : null,
          }),
        ),
      });
    },
  );
  await fc.assert(property, { numRuns: 300 });
});
