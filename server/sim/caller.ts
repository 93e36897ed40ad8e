/**
 * A program without an SDK: unary calls, each on its own connection, without a session (semantics
 * 4.16). Its changes carry a request id and are resent, through different nodes, until they are
 * answered.
 */
import * as contract from '@tuplet/proto/contract';
import type { Prng } from '../test/prng.ts';
import type { ArgumentsJson, OutcomeJson, ResultJson } from './check/history.ts';
import type { Recorder } from './check/recorder.ts';
import type { AnyAsked, Told } from './client.ts';
import type { Link, Net } from './network.ts';
import type { SimProcess } from './scheduler.ts';
import { type AnswerJson, answerOf, type Called, callOf, reasonOf, toDuration } from './wire.ts';

/** Milliseconds after which it abandons a change with an unknown outcome. */
const sendingsMax = 30;
const pauseMsMax = 1_000;

const methods = {
  ...contract.TupleSpaceService.methods,
  ...contract.GridService.methods,
  ...contract.JobService.methods,
};

/** What a caller needs. */
export interface CallerOptions {
  readonly process: SimProcess;
  readonly net: Net;
  readonly random: Prng;
  readonly recorder: Recorder;
  /** The address for the next call. */
  readonly address: () => string;
  /**
   * Whether servers recognize every retry. False if a partition's clock can jump past the time for
   * which it keeps results.
   */
  readonly isExact: boolean;
}

/** A call that has no answer yet. */
interface OpenCall {
  readonly id: number;
  readonly name: AnyAsked;
  readonly kind: Called['kind'];
  readonly takes: boolean;
  readonly request: Uint8Array;
  readonly told: Told;
  link: Link | undefined;
  sendings: number;
  /** An earlier attempt may have taken effect. */
  isInDoubt: boolean;
}

/** See the top of the file. */
export class SimCaller {
  readonly process: SimProcess;
  readonly #options: CallerOptions;
  readonly #open = new Set<OpenCall>();

  constructor(options: CallerOptions) {
    this.process = options.process;
    this.#options = options;
  }

  /** Whether it accepts more work. */
  get open(): boolean {
    return this.process.alive;
  }

  /** Starts an operation. `told` is called when it ends. */
  start(name: AnyAsked, asked: ArgumentsJson, _timeoutMs: number, told: Told): void {
    const { kind, value } = callOf(name, asked);
    const takes = kind === 'take';
    const { recorder } = this.#options;
    const said = takes ? { ...asked, session: false } : asked;
    const id = recorder.invoke(this.process.name, name, said);
    const requestId = Buffer.from(`${this.process.name}/${id}`);
    const envelope = takes
      ? { wait: toDuration(asked.waitMs) }
      : { operation: { kind: { kind: 'requestId', value: requestId } } };
    const request = methods[kind].request.encode({
      ...value,
      ...envelope,
      space: asked.space,
    } as never);
    const call = { id, name, kind, takes, request, told, link: undefined };
    const open: OpenCall = { ...call, sendings: 0, isInDoubt: false };
    this.#open.add(open);
    this.#send(open);
  }

  /** Cancels one of its takes. Returns false if there is none. */
  dropOne(random: Prng): boolean {
    const takes = [...this.#open].filter((call) => call.takes);
    if (takes.length === 0) return false;
    const call = random.pick(takes);
    call.link?.close();
    this.#end(call, 'unknown', { reason: 'CANCELLED' });
    return true;
  }

  #send(call: OpenCall): void {
    call.sendings += 1;
    const isCurrent = (): boolean => call.link === link;
    const link: Link = this.#options.net.connect(
      `${this.#options.address()}${methods[call.kind].path}`,
      {
        message: (bytes) => {
          if (isCurrent()) this.#answered(call, bytes);
        },
        drained: () => undefined,
        closed: () => {
          if (isCurrent()) this.#failed(call, 'CONNECTION_LOST', false);
        },
      },
    );
    call.link = link;
    link.send(call.request);
  }

  /** The first byte says what follows: an answer, or the status of a failure. */
  #answered(call: OpenCall, bytes: Uint8Array): void {
    call.link?.close();
    if (bytes[0] === 1) {
      const { reason, definite } = reasonOf(bytes.subarray(1));
      if (reason === 'CONDITION_FAILED') this.#succeeded(call, { outcome: 'nothing', result: {} });
      else this.#failed(call, reason, definite);
      return;
    }
    const { name, kind } = call;
    const value = methods[kind].response.decode(bytes.subarray(1));
    this.#succeeded(call, answerOf(name, { kind, value } as contract.ReplyResponse));
  }

  #succeeded(call: OpenCall, { outcome, result }: AnswerJson): void {
    const foundNothing = outcome === 'nothing' || result.deleted === false;
    // An earlier attempt may have removed or changed what this one did not find.
    if (foundNothing && call.isInDoubt && !this.#options.isExact)
      this.#end(call, 'unknown', { reason: 'RESULT_FORGOTTEN' });
    else this.#end(call, outcome, result);
  }

  #failed(call: OpenCall, reason: string, isDefinite: boolean): void {
    call.link = undefined;
    // An earlier attempt may have ended the claim, and its result may have been
    // forgotten. Servers retry, too, when a leader changes.
    const isLost = reason === 'CLAIM_LOST';
    call.isInDoubt ||= !isDefinite || (isLost && !this.#options.isExact);
    if (!call.isInDoubt) this.#end(call, 'failed', { reason });
    else if (call.takes || isLost) this.#end(call, 'unknown', { reason });
    else {
      const pauseMs = this.#options.random.between(1, pauseMsMax);
      this.process.after(pauseMs * 1000, () => this.#sendAgain(call, reason));
    }
  }

  #sendAgain(call: OpenCall, reason: string): void {
    if (call.sendings < sendingsMax) this.#send(call);
    else this.#end(call, 'unknown', { reason });
  }

  #end(call: OpenCall, outcome: OutcomeJson, result: ResultJson): void {
    call.link = undefined;
    this.#open.delete(call);
    this.#options.recorder.complete(call.id, outcome, result);
    call.told(outcome, result, false);
  }
}
