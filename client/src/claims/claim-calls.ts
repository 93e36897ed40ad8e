/** Sends the requests that claim tuples, for `Space.claim`, workers and transactions. */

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
import { BodyWriter } from '../calls/request-body.ts';
import type { SpaceCalls } from '../calls/space-calls.ts';
import { callKinds } from '../engine/calls.ts';
import { type Body, type Decoded, nothingHanded } from '../engine/operation.ts';
import type { TupletError } from '../error.ts';
import { asStored } from '../tuples/answers.ts';
import { type Converter, PreparedTemplate, type Template } from '../tuples/template.ts';
import { toStoredFields } from '../tuples/value.ts';
import {
  type Anchor,
  Claim,
  type ClaimParts,
  type ClaimWorker,
  type WatchClaim,
  writeVersion,
} from './claim.ts';

const bodies = new BodyWriter();

/** What only the SDK itself passes with a claim. */
interface ClaimContext {
  /** The claim that the new one joins. */
  readonly anchor?: Anchor;
  /** The worker that claims. */
  readonly worker?: ClaimWorker;
  /** True to get the values as they are stored. */
  readonly isExact?: boolean;
}

/** Claims the tuples of one space. */
export class ClaimCalls {
  readonly #calls: SpaceCalls;

  constructor(calls: SpaceCalls) {
    this.#calls = calls;
  }

  /**
   * Claims a tuple, or up to `max` tuples. `method` is the public method that the program has called.
   */
  claim<Result>(
    method: Method,
    template: unknown,
    options: ClaimOptions | undefined,
    max?: number,
    { anchor, worker, isExact }: ClaimContext = {},
  ): Promise<Result> {
    try {
      checkOptions(options, claimChecks);
      const { waitMs = Number.POSITIVE_INFINITY, claimTimeoutMs, stallTimeoutMs } = options ?? {};
      const prepared = new PreparedTemplate(template as Template);
      const errorsMax = failureLimit(options?.maxErrors);
      const crashesMax = failureLimit(options?.maxCrashes);
      const body = bodies
        .begin()
        .template(3, prepared)
        .number(4, max)
        .message(max === undefined ? 5 : 7, (claim) =>
          claim
            .duration(1, claimTimeoutMs)
            .number(2, errorsMax)
            .messages(3, anchor === undefined ? [] : [anchor], writeVersion)
            .number(4, crashesMax)
            .number(6, worker?.canEnd)
            .duration(7, worker?.deadlineMs)
            .number(8, worker?.batch),
        )
        .body(waitMs > 0);
      const kind = max === undefined ? callKinds.claim : callKinds.claimMany;
      const input = this.#calls.input(kind, method, body, options, waitMs);
      const one = waitMs === Number.POSITIVE_INFINITY ? 'one' : 'maybe';
      const { settler, host, traces } = this.#calls;
      const parts = {
        timeoutMs: claimTimeoutMs,
        settler,
        traces,
        heartbeatThread: host.heartbeatThread,
        callsOf: host.callsOf,
        worker,
        stallTimeoutMs,
        join: this.#join,
        exists: this.exists,
        replace: this.#replace,
        watch: this.#watch,
      };
      const pick = max === undefined ? one : 'many';
      const converter = isExact ? asStored : this.#calls.converter(prepared);
      const call = new ClaimCall(input, converter, pick, parts);
      return this.#calls.start(call as Call<Result>, options?.signal);
    } catch (error) {
      return rejected(error, method);
    }
  }

  readonly #join = (
    template: unknown,
    anchor: Anchor,
    options: WaitOptions,
  ): Promise<Claim<unknown[]> | undefined> =>
    this.claim(Claim.prototype.take, template, options, undefined, { anchor });

  /** Whether any tuple matches. Includes ready ones, because a claim may just have ended. */
  readonly exists = async (template: unknown, options: CallOptions): Promise<boolean> => {
    const states = ['ready', 'claimed', 'delayed', 'queued'] as const;
    return (await this.#calls.count(Claim.prototype.take, template, { ...options, states })) > 0;
  };

  readonly #replace: ClaimParts['replace'] = (claim, tuple, options) => {
    const encode = (): Body => {
      const fields = toStoredFields(tuple);
      const writer = bodies.begin().message(7, (body) => writeVersion(body, claim));
      return writer.tuple(5, fields).body(false);
    };
    const { save } = Claim.prototype;
    return this.#calls.plain('replace', save, encode, () => undefined, options, callChecks);
  };

  readonly #watch: WatchClaim = ({ id, token }, waitMs, signal) => {
    const body = bodies
      .begin()
      .message(2, (claim) => claim.number(1, id).number(2, token))
      .body(waitMs > 0);
    const { take } = Claim.prototype;
    const input = this.#calls.input(callKinds.watchClaim, take, body, undefined, waitMs);
    return this.#calls.start(new WatchCall(input), signal);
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

/** A take that claims tuples. */
class ClaimCall extends FindCall<unknown> {
  readonly #parts: Omit<ClaimParts, 'session' | 'sequence'>;

  constructor(
    input: CallInput,
    template: Converter,
    pick: Pick,
    parts: Omit<ClaimParts, 'session' | 'sequence'>,
  ) {
    // No listener for unconfirmed tuples is needed: the signal of the claim reports its loss.
    super(input, template, pick, undefined);
    this.#parts = parts;
  }

  protected override result(): unknown {
    const found = super.result() as unknown[] | undefined;
    const { session, sequence } = this;
    if (found === undefined || session === undefined) return found;
    const parts = { ...this.#parts, session, sequence };
    if (this.kind !== callKinds.claimMany) return new Claim(found, parts);
    return (found as unknown[][]).map((tuple) => new Claim(tuple, parts));
  }
}
