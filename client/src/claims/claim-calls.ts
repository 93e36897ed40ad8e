/** Sends the calls that claim tuples, and those of claims without a worker. */

import type { ClaimOptionsInit, SettleItemInit, SettleManyResponse } from '@tuplet/proto/contract';
import type { ReadResponse } from '../calls/call.ts';
import { type CallOptions, type ClaimOptions, failureLimit } from '../calls/options.ts';
import { prepare, toDuration, toOrder } from '../calls/request-fields.ts';
import type { SpaceCalls } from '../calls/space-calls.ts';
import { toList } from '../engine/operation.ts';
import type { Session } from '../engine/session.ts';
import { TupletError } from '../error.ts';
import type { Traces } from '../tracing/traces.ts';
import { tupleOf } from '../tuples/answers.ts';
import type { ActiveClaim } from './active-claim.ts';
import { type ClaimKey, toVersion } from './claim-link.ts';
import { SessionLink } from './session-link.ts';

export class ClaimCalls {
  readonly traces: Traces;
  readonly #calls: SpaceCalls;

  constructor(calls: SpaceCalls) {
    this.traces = calls.traces;
    this.#calls = calls;
  }

  /** Resolves with undefined if nothing matches in time. `anchor` is the claim that the new one joins. */
  claim(
    template: unknown,
    options?: ClaimOptions,
    anchor?: ClaimKey,
  ): Promise<ActiveClaim | undefined> {
    return this.claimMany(template, undefined, options, anchor).then(([claim]) => claim);
  }

  claimMany(
    template: unknown,
    max?: number,
    options?: ClaimOptions,
    anchor?: ClaimKey,
  ): Promise<ActiveClaim[]> {
    const { waitMs = Number.POSITIVE_INFINITY, claimTimeoutMs, stallTimeoutMs } = options ?? {};
    const prepared = prepare(template);
    const converter = this.#calls.converter(prepared);
    const claim = { joins: anchor && toVersion(anchor), ...toClaimOptions(options) };
    const request = { template: prepared.encode(), max, claim, order: toOrder(options) };
    const read: ReadResponse<'take' | 'takeMany', ActiveClaim[]> = ({ found }, operation) => {
      const session = operation.session as Session;
      const take = { session, sequence: operation.sequence, claimTimeoutMs };
      const tuples = toList(found).map((stored) => tupleOf(stored, converter));
      const claims = tuples.map((tuple) => new SessionLink(tuple, this, take).claim);
      if (claims.length > 0) this.#calls.host.heartbeatThread.claimed(session.id, stallTimeoutMs);
      return claims;
    };
    return this.#calls.send(
      max === undefined ? 'take' : 'takeMany',
      request,
      options,
      read,
      waitMs,
    );
  }

  /** Whether any tuple matches. Includes ready ones, because a claim may just have ended. */
  async exists(template: unknown, options: CallOptions): Promise<boolean> {
    const states = ['ready', 'claimed', 'delayed'] as const;
    return (await this.#calls.count(template, { ...options, states })) > 0;
  }

  /** Replaces the content of a claimed tuple. */
  replace(claim: ClaimKey, tuple: Uint8Array, options?: CallOptions): Promise<void> {
    const target = { kind: 'claim', value: toVersion(claim) } as const;
    return this.#calls.send('replace', { target, tuple }, options, () => {});
  }

  /** Ends or continues a claim. */
  settle(item: SettleItemInit, options?: CallOptions): Promise<SettleManyResponse> {
    return this.#calls.send('settleMany', { items: [item] }, options, (response) => response);
  }

  /** Waits up to `waitMs` until a claim has ended. Resolves with the reason, and never rejects. */
  watch(claim: ClaimKey, waitMs: number, options?: CallOptions): Promise<TupletError | undefined> {
    const request = { claim: toVersion(claim) };
    return this.#calls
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
