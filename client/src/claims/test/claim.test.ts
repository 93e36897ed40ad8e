import test from 'ava';
import type { Session } from '../../engine/session.ts';
import type { ClaimCalls } from '../claim-calls.ts';
import { SessionLink } from '../session-link.ts';

test('a session needs no claim that has joined a lost one', async (t) => {
  const claims = new Set<() => void>();
  const take = { session: { claims } as Session, sequence: 1, claimTimeoutMs: undefined };
  const space = {
    settle: () => Promise.resolve({ lost: [0], stopped: [] }),
    watch: () => Promise.resolve(undefined),
    claim: () => Promise.resolve(new SessionLink([2], space, take).claim),
  } as unknown as ClaimCalls;
  const { claim } = new SessionLink([1], space, take);
  await claim.take([2]);
  t.is(claims.size, 2);
  await t.throwsAsync(claim.complete(), { message: /claim has ended/ });
  t.is(claims.size, 0);
});
