import { errorRow } from '@tuplet/proto';
import type { CallId } from '../../../base/ids.ts';
import type { Call } from '../call.ts';
import { type Failure, isFailure } from '../failure.ts';
import type { Answer, Request, Success } from '../request.ts';
import type { OwnTakePorts } from './sessionless-take.ts';

/**
 * Work that consists of several calls. It yields the requests that can run at the same time, and continues
 * with their answers. The first failure ends it, but a conflict is the answer `nothing`. Clients retry, so each of its steps must leave a valid state.
 */
export type Procedure<Result = Answer> = Generator<readonly Request[], Result, readonly Success[]>;

/** Makes one call in a procedure. */
export function* ask(request: Request): Procedure<Success> {
  const [answer] = yield [request];
  return answer as Success;
}

function unfinished(why: string): Failure {
  return { reason: 'OUTCOME_UNKNOWN', message: `the call has not finished; repeat it: ${why}` };
}

/** Runs a procedure. */
export class ProcedureCall implements Call {
  readonly #ports: OwnTakePorts;
  readonly #number: CallId;
  readonly #procedure: Procedure;
  #isOver = false;

  constructor(ports: OwnTakePorts, number: CallId, procedure: Procedure) {
    this.#ports = ports;
    this.#number = number;
    this.#procedure = procedure;
  }

  start(): void {
    this.#resume([]);
  }

  giveUp(): void {
    this.#end(unfinished('see `tuplet cluster status`'));
  }

  abandon(): void {
    this.#isOver = true;
  }

  #resume(earlier: readonly Success[]): void {
    const next = this.#procedure.next(earlier);
    if (next.done) this.#end(next.value);
    else if (next.value.length === 0) this.#resume([]);
    else this.#askAll(next.value);
  }

  #askAll(requests: readonly Request[]): void {
    const answers: Success[] = [];
    let left = requests.length;
    for (const [at, request] of requests.entries())
      this.#ports.begin(this.#number, request, (got) => {
        if (this.#isOver) return;
        const answer: Answer =
          isFailure(got) && got.reason === 'CONFLICT' ? { kind: 'nothing' } : got;
        // Earlier steps may have had their effect, so only an error in the request is definite.
        if (isFailure(answer))
          this.#end(errorRow(answer.reason).retryable ? unfinished(answer.message) : answer);
        else {
          answers[at] = answer;
          left -= 1;
          if (left === 0) this.#resume(answers);
        }
      });
  }

  #end(answer: Answer): void {
    this.#isOver = true;
    this.#ports.answer(this.#number, answer);
  }
}
