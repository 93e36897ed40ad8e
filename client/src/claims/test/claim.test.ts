import test from 'ava';
import { claimLost } from '../../engine/reasons.ts';
import { Claim } from '../claim.ts';

type Parts = ConstructorParameters<typeof Claim>[1];

test('a session needs no claim that has joined a lost one', async (t) => {
  const claims = new Set<() => void>();
  const parts = {
    session: { claims, id: 1 },
    heartbeatThread: { claimed: () => undefined },
    settler: { settle: () => Promise.reject(claimLost()) },
    watch: () => Promise.resolve(undefined),
    join: () => Promise.resolve(new Claim([2], parts)),
  } as unknown as Parts;
  const claim = new Claim([1], parts);
  await claim.take([2]);
  t.is(claims.size, 2);
  await t.throwsAsync(claim.complete(), { message: /claim has ended/ });
  t.is(claims.size, 0);
});
