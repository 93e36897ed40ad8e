/** Records the course of a claim in the history. */
import { setTimeout as pause } from 'node:timers/promises';
import { type Claim, TupletError, type Writable } from '@tuplet/client';
import type { RetryOptions, WriteManyOptions } from '@tuplet/client/internal';
import type { ArgumentsJson } from '../sim/check/history.ts';
import { foundJson, tupleJson } from './convert.ts';
import { gapNs, type Journal, nowNs } from './journal.ts';

/** Records the claims that one worker's handlers get. */
export class ClaimRecorder {
  readonly #journal: Journal;
  readonly #process: string;
  readonly #asked: ArgumentsJson;
  /** No claim started earlier. */
  readonly #begunNs: number = nowNs();

  /** Create it before the worker. `asked`: the arguments of its claims. */
  constructor(journal: Journal, process: string, asked: ArgumentsJson) {
    this.#journal = journal;
    this.#process = process;
    this.#asked = { ...asked, isAssigned: true };
  }

  /**
   * The handler must await this call before it works. In the history each claim has its own session,
   * which ends when the SDK reports the claim as lost, or its end fails.
   */
  async handed(claim: Claim<unknown>): Promise<void> {
    const rejected = new AbortController();
    this.#watchEnd(claim, () => rejected.abort());
    await afterTurn();
    if (claim.signal.aborted || this.#journal.heldUpMs > 0) return;
    const { recorder } = this.#journal;
    const id = recorder.invoke(this.#process, 'claim', this.#asked, this.#begunNs);
    recorder.complete(id, 'ok', { found: [foundJson(claim.tuple)] }, id);
    for (const { signal } of [claim, rejected])
      signal.addEventListener('abort', () => recorder.end(this.#process, 'lost', id));
  }

  /** The handler or the SDK's worker ends the claim; both call these methods. */
  #watchEnd(claim: Claim<unknown>, onRejected: () => void): void {
    const version = { id: claim.id, revision: claim.token };
    const { space = '' } = this.#asked;
    const { recorder } = this.#journal;
    const complete = claim.complete.bind(claim);
    const fail = claim.fail.bind(claim);
    const release = claim.release.bind(claim);
    const invoke = (operation: string, asked: ArgumentsJson): number =>
      recorder.invoke(this.#process, operation, { space, version, ...asked });
    const answered = async (id: number, call: Promise<void>): Promise<void> => {
      try {
        await call;
        recorder.complete(id, 'ok', {});
      } catch (cause) {
        const { definite, reason } = TupletError.from(cause);
        recorder.complete(id, definite ? 'failed' : 'unknown', { reason });
        onRejected();
        throw cause;
      }
    };
    // The workers of this test complete with a list, never with a function.
    claim.complete = ((
      results: readonly (readonly Writable[])[] = [],
      options?: WriteManyOptions,
    ) => {
      const id = invoke('complete', { tuples: results.map(tupleJson) });
      return answered(id, complete(results, options));
    }) as typeof complete;
    claim.fail = (reason, options) =>
      answered(invoke('fail', retryOf(options)), fail(reason, options));
    claim.release = (options) => answered(invoke('release', retryOf(options)), release(options));
  }
}

/**
 * Resolves when the SDK has noticed whether the claim was lost before the handler got it. If the
 * process was stopped meanwhile, the SDK needs another turn.
 */
async function afterTurn(): Promise<void> {
  let begunNs: number;
  do {
    begunNs = nowNs();
    await pause(1);
  } while (nowNs() - begunNs > gapNs);
}

function retryOf(options: RetryOptions | undefined): ArgumentsJson {
  return options?.retryInMs === undefined ? {} : { retryMs: options.retryInMs };
}
