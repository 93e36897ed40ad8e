/** The link of a claim without a worker. It ends with the session of its take, or with its timeout. */
import { clearTimeout, setTimeout } from 'node:timers';
import { msOfDuration, type SecondsAndNanos, timerMsMax } from '@tuplet/proto';
import type { SettlementInit, SettleResponse, TransactionInit } from '@tuplet/proto/contract';
import type { TupletError } from '../base/error.ts';
import type { CallOptions, StepChanges } from '../base/options.ts';
import type { SpaceCalls } from '../calls/space-calls.ts';
import { claimLost, jobCancelled } from '../engine/client-errors.ts';
import type { Session } from '../engine/session.ts';
import { type ClaimKey, toVersion } from '../transactions/changes.ts';
import { ActiveClaim, hasEnded } from './active-claim.ts';
import { type ClaimLink, isAboutLaterChange } from './claim-link.ts';

/** Only a claim that lasts longer than this many ms is watched, because that needs a call. */
const watchAfterMs = 100;
/** The server answers a watch of an ending job at once. It is repeated after this many ms. */
const endingWatchMs = 1_000;

/** The take that has claimed a tuple. */
interface Take {
  readonly session: Session;
  readonly sequence: number;
  readonly claimTimeoutMs: number | undefined;
  readonly stepChanges: StepChanges | undefined;
}

/** What a link needs from `ClaimCalls`. */
interface ClaimSpace {
  readonly calls: SpaceCalls;
  settle(item: SettlementInit, options?: CallOptions): Promise<SettleResponse>;
  watch(claim: ClaimKey, waitMs: number, options?: CallOptions): Promise<TupletError | undefined>;
}

export class SessionLink implements ClaimLink {
  readonly claim: ActiveClaim;
  readonly hasTimeout: boolean;
  readonly worker = undefined;
  readonly #space: ClaimSpace;
  readonly #take: Take;
  readonly #lose = (): void => this.claim.interrupt(claimLost());
  /** Undefined until the claim is watched. */
  #unwatch: (() => void) | undefined;
  /** When the claim will have timed out, by the clock of `performance`. */
  #endMs = Number.POSITIVE_INFINITY;
  #timer: NodeJS.Timeout | undefined;

  constructor(tuple: unknown[], space: ClaimSpace, take: Take) {
    this.claim = new ActiveClaim(tuple, space.calls, this, take.stepChanges);
    this.hasTimeout = take.claimTimeoutMs !== undefined;
    this.#space = space;
    this.#take = take;
    take.session.claims.add(this.#lose);
    if (take.claimTimeoutMs !== undefined) this.#endAt(performance.now() + take.claimTimeoutMs);
  }

  settle(item: SettlementInit, options?: CallOptions): Promise<void> {
    const { action } = item;
    const answer = this.#explained(this.#space.settle(item, options)).then((response) =>
      this.#noticeEnding(response, item),
    );
    if (action?.kind !== 'extend') return answer;
    return this.#extended(answer, msOfDuration(action.value as SecondsAndNanos));
  }

  complete(transaction: TransactionInit, options?: CallOptions): Promise<void> {
    return this.#explained(this.#space.calls.commit(transaction, options)).then(
      () => undefined,
      async (error: TupletError) => {
        if (error.reason === 'JOB_CANCELLED' && !isAboutLaterChange(error)) await this.#release();
        throw error;
      },
    );
  }

  /** If this fails, the claim has ended anyway, or ends with its session. */
  #release(): Promise<unknown> {
    const action = { kind: 'release', value: {} } as const;
    return this.#space.settle({ claim: toVersion(this.claim), action }).catch(() => undefined);
  }

  watch(afterMs: number = watchAfterMs): void {
    if (this.#unwatch !== undefined || this.#hasEnded) return;
    const watching = new AbortController();
    const timer = setTimeout(async () => {
      const why = await this.#space.watch(this.claim, Infinity, { signal: watching.signal });
      // The claim may have ended because the program has settled it.
      if (why !== undefined && hasEnded(why) && !this.claim.isSettled) this.claim.interrupt(why);
      if (why?.reason !== 'JOB_CANCELLED') return;
      this.claim.interrupt(why);
      // If the cancel does not help, a client can still delete the tuple.
      this.#unwatch = undefined;
      this.watch(endingWatchMs);
    }, afterMs).unref();
    this.#unwatch = () => {
      clearTimeout(timer);
      watching.abort();
    };
  }

  ended(isSettled: boolean): void {
    const { session, sequence } = this.#take;
    clearTimeout(this.#timer);
    this.#unwatch?.();
    session.claims.delete(this.#lose);
    if (isSettled) session.received(sequence, this.claim.id);
  }

  get #hasEnded(): boolean {
    return !this.#take.session.claims.has(this.#lose);
  }

  /** The error only says that the claim has ended. A watch knows why. */
  #explained<Response>(answer: Promise<Response>): Promise<Response> {
    return answer.catch(async (error: TupletError) => {
      const isNews = error.reason === 'CLAIM_LOST' && !this.claim.isLost;
      const why = isNews ? await this.#space.watch(this.claim, 0) : undefined;
      throw why?.reason === 'TUPLE_DELETED' ? why : error;
    });
  }

  async #noticeEnding({ ending }: SettleResponse, item: SettlementInit): Promise<void> {
    const { claim } = this;
    if (!ending || item.action?.kind !== 'step' || claim.interruption) return;
    const why = await this.#space.watch(claim, 0);
    claim.interrupt(why?.reason === 'JOB_CANCELLED' ? why : jobCancelled());
  }

  async #extended(answer: Promise<void>, ms: number): Promise<void> {
    let leastEndMs = this.#endMs;
    // Until the answer arrives, the old or the new timeout can apply.
    this.#endAt(Number.POSITIVE_INFINITY);
    try {
      await answer;
      leastEndMs = 0;
    } finally {
      this.#endAt(Math.max(leastEndMs, performance.now() + ms));
    }
  }

  #endAt(endMs: number): void {
    this.#endMs = endMs;
    clearTimeout(this.#timer);
    const ms = Math.max(0, endMs - performance.now());
    if (ms <= timerMsMax && !this.#hasEnded) this.#timer = setTimeout(this.#lose, ms).unref();
  }
}
