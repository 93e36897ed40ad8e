/** Sends the requests that claim tuples, for `Space.claim` and transactions. */

import type { ClaimOptionsInit } from '@tuplet/proto/contract';
import { Call, type CallInput, FindCall, type Pick } from '../calls/call.ts';
import { type Method, rejected } from '../calls/caller.ts';
import {
  type CallOptions,
  type ClaimOptions,
  callChecks,
  checkOptions,
  claimChecks,
  failureLimit,
  type WaitOptions,
} from '../calls/options.ts';
import { toDuration, tupleBytes } from '../calls/request-fields.ts';
import type { SpaceCalls } from '../calls/space-calls.ts';
import { callKinds } from '../engine/calls.ts';
import { type Decoded, nothingHanded } from '../engine/operation.ts';
import type { Session } from '../engine/session.ts';
import type { TupletError } from '../error.ts';
import type { Traces } from '../tracing/traces.ts';
import { type Converter, PreparedTemplate, type Template } from '../tuples/template.ts';
import { ActiveClaim } from './active-claim.ts';
import { type ClaimKey, toVersion } from './claim-link.ts';
import { SessionLink, type SessionSpace } from './session-link.ts';
import type { Settler } from './settler.ts';

/** Claims the tuples of one space. */
export class ClaimCalls implements SessionSpace {
  readonly settler: Settler;
  readonly traces: Traces;
  readonly #calls: SpaceCalls;

  constructor(calls: SpaceCalls) {
    this.settler = calls.settler;
    this.traces = calls.traces;
    this.#calls = calls;
  }

  /**
   * Claims a tuple, or up to `max` tuples. `method` is the public method that the program has called.
   * `anchor` is the claim that the new one joins.
   */
  claim<Result>(
    method: Method,
    template: unknown,
    options: ClaimOptions | undefined,
    max?: number,
    anchor?: ClaimKey,
  ): Promise<Result> {
    try {
      checkOptions(options, claimChecks);
      const { waitMs = Number.POSITIVE_INFINITY, claimTimeoutMs, stallTimeoutMs } = options ?? {};
      const prepared = new PreparedTemplate(template as Template);
      const claim = { ...toClaimOptions(options), joins: anchor && toVersion(anchor) };
      const request = { template: prepared.encode(), max, claim };
      const kind = max === undefined ? 'claim' : 'claimMany';
      const input = this.#calls.input(kind, method, request, options, waitMs);
      const one = waitMs === Number.POSITIVE_INFINITY ? 'one' : 'maybe';
      const toClaim: ToClaim = (tuple, session, sequence) => {
        const { claim } = new SessionLink(tuple, this, { session, sequence, claimTimeoutMs });
        this.#calls.host.heartbeatThread.claimed(session.id, stallTimeoutMs);
        return claim;
      };
      const pick = max === undefined ? one : 'many';
      const converter = this.#calls.converter(prepared);
      const call = new ClaimCall(input, converter, pick, toClaim);
      return this.#calls.start(call as Call<Result>, options?.signal);
    } catch (error) {
      return rejected(error, method);
    }
  }

  join(
    template: unknown,
    anchor: ClaimKey,
    options: WaitOptions,
  ): Promise<ActiveClaim | undefined> {
    return this.claim(ActiveClaim.prototype.take, template, options, undefined, anchor);
  }

  /** Whether any tuple matches. Includes ready ones, because a claim may just have ended. */
  readonly exists = async (template: unknown, options: CallOptions): Promise<boolean> => {
    const states = ['ready', 'claimed', 'delayed', 'queued'] as const;
    return (
      (await this.#calls.count(ActiveClaim.prototype.take, template, { ...options, states })) > 0
    );
  };

  replace(claim: ClaimKey, tuple: unknown, options?: CallOptions): Promise<unknown> {
    const target = { kind: 'claim', value: toVersion(claim) } as const;
    const encode = () => ({ target, tuple: tupleBytes(tuple) });
    const { save } = ActiveClaim.prototype;
    return this.#calls.plain('replace', save, encode, () => undefined, options, callChecks);
  }

  watch(claim: ClaimKey, waitMs: number, signal?: AbortSignal): Promise<TupletError | undefined> {
    const request = { claim: toVersion(claim) };
    const { take } = ActiveClaim.prototype;
    const input = this.#calls.input('watchClaim', take, request, undefined, waitMs);
    return this.#calls.start(new WatchCall(input), signal);
  }
}

export function toClaimOptions(options: ClaimOptions | undefined): ClaimOptionsInit {
  return {
    timeout: toDuration(options?.claimTimeoutMs),
    errorsMax: failureLimit(options?.maxErrors),
    crashesMax: failureLimit(options?.maxCrashes),
  };
}

/** Waits until a claim has ended. Resolves with the reason, and never rejects. */
class WatchCall extends Call<TupletError | undefined> {
  #why: TupletError | undefined;

  override decode(): Decoded {
    return nothingHanded;
  }

  override fail(error: TupletError): void {
    this.#why = error;
    this.succeed();
  }

  protected override result(): TupletError | undefined {
    return this.#why;
  }
}

type ToClaim = (tuple: unknown[], session: Session, sequence: number) => ActiveClaim;

/** A take that claims tuples. */
class ClaimCall extends FindCall<unknown> {
  readonly #toClaim: ToClaim;

  constructor(input: CallInput, template: Converter, pick: Pick, toClaim: ToClaim) {
    // No listener for unconfirmed tuples is needed: the signal of the claim reports its loss.
    super(input, template, pick, undefined);
    this.#toClaim = toClaim;
  }

  protected override result(): unknown {
    const found = super.result() as unknown[] | undefined;
    const { session, sequence } = this;
    if (found === undefined || session === undefined) return found;
    if (this.kind !== callKinds.claimMany) return this.#toClaim(found, session, sequence);
    return (found as unknown[][]).map((tuple) => this.#toClaim(tuple, session, sequence));
  }
}
