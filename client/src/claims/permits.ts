/** Asks the servers for the permits of steps that wait for a limit (semantics 5.28). */
import { PermitAction, PermitResponse } from '@tuplet/proto/contract';
import { PlainCall } from '../calls/call.ts';
import { BodyWriter } from '../calls/request-body.ts';
import type { SpaceCalls } from '../calls/space-calls.ts';
import { callKinds } from '../engine/calls.ts';
import { isRetryable, TupletError } from '../error.ts';
import { pause } from '../grpc/pause.ts';

const bodies = new BodyWriter();
/** Time between two reports of a running step, and before a failed call is repeated, in ms. */
export const reportMs = 1_000;

/** The right of a step to make one call. */
export class Permit {
  readonly #calls: SpaceCalls;
  readonly #space: string;
  readonly #tag: string;
  readonly #claim: { readonly id: number; readonly token: number };
  readonly #number: number;
  /** Whether the servers may count it until it is released. */
  #isHeld = false;

  /** `limit` is as in StepOptions. `number` must differ for each permit of the claim. */
  constructor(
    callsOf: (space: string) => SpaceCalls,
    limit: string,
    claim: { readonly id: number; readonly token: number },
    number: number,
  ) {
    const at = limit.lastIndexOf('/') + 1;
    this.#space = `${limit.slice(0, at)}limits`;
    this.#tag = limit.slice(at);
    this.#calls = callsOf(this.#space);
    this.#claim = claim;
    this.#number = number;
  }

  /** Waits until the limit allows the call, or until the signal aborts. */
  async acquire(signal: AbortSignal): Promise<void> {
    this.#isHeld = true;
    try {
      const { isGranted, isHeld } = await this.#send(PermitAction.ACQUIRE, signal);
      if (!isGranted) throw TupletError.cancelled(signal.reason);
      this.#isHeld = isHeld;
    } catch (error) {
      const { reason, field } = TupletError.from(error);
      if (reason !== 'SPACE_NOT_FOUND' && field !== 'tag') throw error;
      const command = `tuplet space ${field === 'tag' ? 'set' : 'create'} ${this.#space} --take-limit ${this.#tag}=5/1s`;
      throw new Error(`it is not defined; run for example \`${command}\``);
    }
  }

  /** Reports that the step still runs. Never rejects. */
  async keep(): Promise<void> {
    if (this.#isHeld) await this.#send(PermitAction.KEEP).catch(() => undefined);
  }

  /** Call it after each `acquire`, also after one that has failed. Never rejects. */
  async release(): Promise<void> {
    while (this.#isHeld) {
      this.#isHeld = await this.#send(PermitAction.RELEASE).then(() => false, isRetryable);
      if (this.#isHeld) await pause(reportMs);
    }
  }

  #send(action: PermitAction, signal?: AbortSignal): Promise<PermitResponse> {
    const waitMs = action === PermitAction.ACQUIRE ? Number.POSITIVE_INFINITY : 0;
    const { id, token } = this.#claim;
    const body = bodies
      .begin()
      .string(2, this.#tag)
      .message(3, (claim) => claim.number(1, id).number(2, token))
      .number(4, this.#number)
      .number(5, action)
      .body(waitMs > 0);
    const input = this.#calls.input(
      callKinds.permit,
      Permit.prototype.acquire,
      body,
      undefined,
      waitMs,
    );
    return this.#calls.start(new PlainCall(input, PermitResponse.decodeRun), signal);
  }
}
