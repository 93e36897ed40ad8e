import { readStatus } from '@tuplet/proto';
import type { WriteManyResponse } from '@tuplet/proto/contract';
import type { Operation } from '../engine/operation.ts';
import { isSessionOver } from '../engine/session.ts';
import { errorOf } from '../engine/status.ts';
import { TupletError, type WriteOutcome } from '../error.ts';
import { toWritten } from '../tuples/answers.ts';
import type { Written } from '../tuples/written.ts';

/**
 * Collects the outcome of each tuple of a `writeMany` call over all attempts. If a partition has
 * written its tuples, it answers a retry with its first result (protocol E2).
 */
export class WriteOutcomes {
  readonly #operation: Operation;
  #outcomes: WriteOutcome[] = [];
  /** Number of the last attempt with an answer. */
  #answered = 0;

  constructor(operation: Operation) {
    this.#operation = operation;
  }

  /** Adds the answer to the newest attempt. Returns an error if another attempt can help. */
  add(response: WriteManyResponse): TupletError | undefined {
    const { sends, mayHaveActed, actedBefore } = this.#operation;
    const before = this.#after(sends - 1);
    const isFirst = !mayHaveActed && !actedBefore;
    this.#outcomes = response.outcomes.map(toOutcome).map((outcome, at) => {
      const earlier = before[at];
      if (earlier?.kind === 'written') return earlier;
      const isSure = earlier === undefined ? isFirst : earlier.error.definite;
      return isSure ? outcome : inDoubt(outcome);
    });
    this.#answered = sends;
    const errors = errorsIn(this.#outcomes);
    const stale = errors.find(({ reason }) => reason === 'STALE_MAP');
    return errors.find(isSessionOver) ?? stale ?? errors.find(({ retryable }) => retryable);
  }

  /** The known outcomes. Undefined if no attempt was answered. */
  get known(): WriteOutcome[] | undefined {
    return this.#answered === 0 ? undefined : this.#after(this.#operation.sends);
  }

  get written(): Written[] {
    return this.#outcomes.flatMap((each) => (each.kind === 'written' ? [each.written] : []));
  }

  /** The error for the program, if an answer says that some tuples were not written. */
  get error(): TupletError | undefined {
    const outcomes = this.known ?? [];
    const errors = errorsIn(outcomes);
    const [first] = errors;
    if (first === undefined) return undefined;
    // If some tuples were written, the same call would write them again.
    const count = outcomes.length - errors.length;
    return new TupletError({
      ...first,
      definite: count === 0 && errors.every(({ definite }) => definite),
      retryable: count === 0 && first.retryable,
      message: `wrote ${count} of ${outcomes.length} tuples (see outcomes): ${first.message}`,
      outcomes,
    });
  }

  /**
   * The outcomes after this attempt. If a later attempt got no answer, it may have written tuples
   * whose failure was definite before.
   */
  #after(sends: number): WriteOutcome[] {
    return sends === this.#answered ? this.#outcomes : this.#outcomes.map(inDoubt);
  }
}

function toOutcome({ kind }: WriteManyResponse['outcomes'][number]): WriteOutcome {
  if (kind?.kind === 'error') return { kind: 'failed', error: errorOf(readStatus(kind.value)) };
  return { kind: 'written', written: toWritten(kind?.value ?? null) };
}

function inDoubt(outcome: WriteOutcome): WriteOutcome {
  if (outcome.kind === 'written') return outcome;
  return { kind: 'failed', error: outcome.error.asIndefinite() };
}

function errorsIn(outcomes: readonly WriteOutcome[]): TupletError[] {
  return outcomes.flatMap((each) => (each.kind === 'failed' ? [each.error] : []));
}
