import { errorRow, Fifo } from '@tuplet/proto';
import type { Clock } from '../../../base/environment.ts';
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

/** One message of a leader can answer thousands of procedures. This many continue in each turn. */
const stepsPerTurn = 256;

/** Lets the procedures of a router continue in later turns. */
export class ProcedureSteps {
  readonly #clock: Pick<Clock, 'soon'>;
  readonly #waiting = new Fifo<() => void>();
  #isScheduled = false;

  constructor(clock: Pick<Clock, 'soon'>) {
    this.#clock = clock;
  }

  add(step: () => void): void {
    this.#waiting.push(step);
    this.#schedule();
  }

  clear(): void {
    this.#waiting.clear();
  }

  #schedule(): void {
    if (this.#isScheduled || this.#waiting.size === 0) return;
    this.#isScheduled = true;
    this.#clock.soon(() => {
      this.#isScheduled = false;
      for (let count = 0; count < stepsPerTurn; count += 1) this.#waiting.shift()?.();
      this.#schedule();
    });
  }
}

export interface ProcedurePorts extends OwnTakePorts {
  readonly steps: ProcedureSteps;
}

/** Runs a procedure. */
export class ProcedureCall implements Call {
  readonly #ports: ProcedurePorts;
  readonly #number: CallId;
  readonly #procedure: Procedure;
  #isOver = false;

  constructor(ports: ProcedurePorts, number: CallId, procedure: Procedure) {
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
          if (left === 0) this.#ports.steps.add(() => this.#isOver || this.#resume(answers));
        }
      });
  }

  #end(answer: Answer): void {
    this.#isOver = true;
    this.#ports.answer(this.#number, answer);
  }
}
