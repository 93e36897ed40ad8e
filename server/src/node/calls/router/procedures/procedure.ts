import { errorRow, Fifo } from '@tuplet/proto';
import type { Clock } from '../../../../base/environment.ts';
import type { CallId, SpaceId } from '../../../../base/ids.ts';
import { type Failure, isFailure, partlyDone } from '../../../../schema/failure.ts';
import type { Call } from '../requests/call.ts';
import type { Answer, Request, Success } from '../requests/request.ts';
import type { OwnTakePorts } from '../takes/sessionless-take.ts';

/**
 * Work that consists of several calls. It yields the requests that can run at the same time, and continues with their
 * answers.
 */
export type Calls<Result = Answer> = Generator<readonly Request[], Result, readonly Answer[]>;

/** Like `Calls`, but it never sees a failure: see `untilFailure`. */
export type Procedure<Result = Answer> = Generator<readonly Request[], Result, readonly Success[]>;

/** Makes one call. */
export function* perform(request: Request): Calls {
  const [answer] = yield [request];
  return answer as Answer;
}

/** Like `perform`, for a `Procedure`. */
export function* ask(request: Request): Procedure<Success> {
  const [answer] = yield [request];
  return answer as Success;
}

/**
 * The first failure ends the procedure, but a conflict is the answer `nothing`. Clients retry, so each of its steps must
 * leave a valid state.
 */
export function* untilFailure(procedure: Procedure): Calls {
  let next = procedure.next([]);
  while (!next.done) {
    const answers = yield next.value;
    const failure = answers.filter(isFailure).find((each) => !isConflict(each));
    // Earlier steps may have had their effect, so only an error in the request is definite.
    if (failure !== undefined)
      return errorRow(failure.reason).retryable ? partlyDone(failure) : failure;
    next = procedure.next(answers.map((each) => (isFailure(each) ? { kind: 'nothing' } : each)));
  }
  return next.value;
}

export function isConflict(answer: Answer): boolean {
  return isFailure(answer) && answer.reason === 'CONFLICT';
}

const timeIsUp: Failure = {
  reason: 'OVERLOADED',
  message: 'the steps of the call took too long; see `tuplet cluster status`',
  retryMs: 100,
};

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
  /** Cancels a call that waits or only searches. */
  abort(call: CallId): void;
  /** Makes a call answer now. */
  giveUp(call: CallId): void;
}

/** Runs steps. Those that wait must end by themselves when the wait of this call ends. */
export class ProcedureCall implements Call {
  readonly query: { readonly space: SpaceId };
  readonly timeoutMs: number | undefined;
  readonly #ports: ProcedurePorts;
  readonly #number: CallId;
  readonly #steps: Calls;
  /** The calls of the present step. */
  #calls: CallId[] = [];
  /** Their answers, once all have arrived. */
  #answers: readonly Answer[] | undefined = [];
  /** Once it is set, each new call gets this answer instead. */
  #refusal: Answer | undefined;
  #isOver = false;

  constructor(
    ports: ProcedurePorts,
    number: CallId,
    space: SpaceId,
    steps: Calls,
    timeoutMs?: number,
  ) {
    this.query = { space };
    this.timeoutMs = timeoutMs;
    this.#ports = ports;
    this.#number = number;
    this.#steps = steps;
  }

  start(): void {
    this.#resume();
  }

  cancel(): void {
    this.#refusal ??= { kind: 'cancelled' };
    for (const call of this.#calls) this.#ports.abort(call);
  }

  giveUp(): void {
    this.#refusal ??= timeIsUp;
    for (const call of this.#calls) this.#ports.giveUp(call);
    this.#resume();
    if (!this.#isOver) this.#end(partlyDone(timeIsUp));
  }

  abandon(): void {
    this.#isOver = true;
    this.cancel();
  }

  #resume(): void {
    while (this.#answers !== undefined && !this.#isOver) {
      const next = this.#steps.next(this.#answers);
      this.#answers = undefined;
      const refusal = this.#refusal;
      if (next.done) this.#end(next.value);
      else if (refusal === undefined && next.value.length > 0) {
        this.#askAll(next.value);
        return;
      } else this.#answers = next.value.flatMap(() => refusal ?? []);
    }
  }

  #askAll(requests: readonly Request[]): void {
    const answers: Answer[] = [];
    let left = requests.length;
    this.#calls = requests.map((request, at) =>
      this.#ports.begin(this.#number, request, (answer) => {
        const isAborted = isFailure(answer) && answer.reason === 'CANCELLED';
        answers[at] = isAborted ? { kind: 'cancelled' } : answer;
        left -= 1;
        if (left > 0) return;
        this.#answers = answers;
        this.#ports.steps.add(() => this.#resume());
      }),
    );
  }

  #end(answer: Answer): void {
    this.#isOver = true;
    this.#ports.answer(this.#number, answer);
  }
}
