/** Sends the calls that claim tuples, and those of claims without a worker. */

import { manyMax } from '@tuplet/proto';
import type { ClaimOptionsInit, SettlementInit, SettleResponse } from '@tuplet/proto/contract';
import { TupletError } from '../base/error.ts';
import {
  type CallOptions,
  type ClaimOptions,
  checkedCount,
  failureLimit,
  type ManyOptions,
} from '../base/options.ts';
import type { ReadResponse } from '../calls/call.ts';
import { prepare, toDuration, toOrder } from '../calls/request-fields.ts';
import type { SpaceCalls } from '../calls/space-calls.ts';
import type { TakePromise } from '../calls/take-promise.ts';
import type { Session } from '../engine/session.ts';
import { type ClaimKey, toVersion } from '../transactions/changes.ts';
import { tupleOf } from '../tuples/answers.ts';
import type { ActiveClaim } from './active-claim.ts';
import { SessionLink } from './session-link.ts';

export class ClaimCalls {
  readonly calls: SpaceCalls;

  constructor(calls: SpaceCalls) {
    this.calls = calls;
  }

  /** Resolves with undefined if nothing matches in time. */
  claim(
    template: unknown,
    options: ClaimOptions | undefined,
    promise: TakePromise<unknown>,
  ): Promise<ActiveClaim | undefined> {
    return this.claimMany(template, { ...options, limit: 1, min: 1 }, promise).then(
      ([claim]) => claim,
    );
  }

  claimMany(
    template: unknown,
    options: (ClaimOptions & ManyOptions) | undefined,
    promise: TakePromise<unknown>,
  ): Promise<ActiveClaim[]> {
    const { min, limit = manyMax, claimTimeoutMs, stallTimeoutMs } = options ?? {};
    const waitMs = options?.waitMs ?? (min === undefined ? 0 : Number.POSITIVE_INFINITY);
    checkedCount('min', min, [1, limit]);
    const prepared = prepare(template);
    const converter = this.calls.converter(prepared);
    const claimOptions = toClaimOptions(options);
    const request = {
      template: prepared.encode(),
      limit,
      min,
      claimOptions,
      order: toOrder(prepared, options),
    };
    const read: ReadResponse<'take', ActiveClaim[]> = ({ found }, operation) => {
      const session = operation.session as Session;
      const take = {
        session,
        sequence: operation.sequence,
        claimTimeoutMs,
        stepChanges: options?.stepChanges,
      };
      const tuples = found.map((stored) => tupleOf(stored, converter));
      const claims = tuples.map((tuple) => new SessionLink(tuple, this, take).claim);
      if (claims.length > 0) this.calls.host.heartbeatThread.claimed(session.id, stallTimeoutMs);
      return claims;
    };
    return this.calls.send('take', request, options, read, waitMs, promise);
  }

  /** Ends or continues a claim. */
  settle(settlement: SettlementInit, options?: CallOptions): Promise<SettleResponse> {
    return this.calls.send('settle', { settlement }, options, (response) => response);
  }

  /** Waits up to `waitMs` until a claim has ended. Resolves with the reason, and never rejects. */
  watch(claim: ClaimKey, waitMs: number, options?: CallOptions): Promise<TupletError | undefined> {
    const request = { claim: toVersion(claim) };
    return this.calls
      .send('watchClaim', request, options, () => undefined, waitMs)
      .catch(TupletError.from);
  }
}

export function toClaimOptions(options: ClaimOptions | undefined): ClaimOptionsInit {
  return {
    timeout: toDuration(options?.claimTimeoutMs),
    errorsMax: failureLimit(options?.maxErrors),
    crashesMax: failureLimit(options?.maxCrashes),
  };
}
