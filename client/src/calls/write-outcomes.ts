import { isSessionOver } from '../engine/client-sessions.ts';
import type { Operation } from '../engine/operation.ts';
import type { WriteOutcome } from '../error.ts';
import { TupletError } from '../error.ts';
import { readOutcomes } from '../tuples/answers.ts';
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
  hear(bytes: Uint8Array, start: number, end: number): TupletError | undefined {
    const { sends, mayHaveActed, actedBefore } = this.#operation;
    const before = this.#after(sends - 1);
    const isFirst = !mayHaveActed && !actedBefore;
    this.#outcomes = readOutcomes(bytes, start, end).map((outcome, at) => {
      const earlier = before[at];
      if (earlier?.kind === 'written') return earlier;
      const isSure = earlier === undefined ? isFirst : earlier.error.definite;
      return isSure ? outcome : inDoubt(outcome);
    });
    this.#answered = sends;
    return worthAnother(this.#outcomes);
  }

  /** The known outcomes. Undefined if no attempt was answered. */
  get known(): WriteOutcome[] | undefined {
    return this.#answered === 0 ? undefined : this.#after(this.#operation.sends);
  }

  /**
   * The outcomes after this attempt. If a later attempt got no answer, it may have written tuples
   * whose failure was definite before.
   */
  #after(sends: number): WriteOutcome[] {
    return sends === this.#answered ? this.#outcomes : this.#outcomes.map(inDoubt);
  }
}

/** Returns what was written, or the error for the caller if some tuples were not. */
export function resultOf(outcomes: readonly WriteOutcome[]): readonly Written[] | TupletError {
  const written = outcomes.flatMap((each) => (each.kind === 'written' ? [each.written] : []));
  const errors = outcomes.flatMap((each) => (each.kind === 'failed' ? [each.error] : []));
  const [first] = errors;
  if (first === undefined) return written;
  // If some tuples were written, the same call would write them again.
  const isNothing = written.length === 0;
  return new TupletError({
    ...first,
    definite: isNothing && errors.every(({ definite }) => definite),
    retryable: isNothing && first.retryable,
    message: `wrote ${written.length} of ${outcomes.length} tuples (see outcomes): ${first.message}`,
    outcomes,
  });
}

function inDoubt(outcome: WriteOutcome): WriteOutcome {
  if (outcome.kind === 'written') return outcome;
  return { kind: 'failed', error: outcome.error.asIndefinite() };
}

/** Returns the error that decides how to retry. */
function worthAnother(outcomes: WriteOutcome[]): TupletError | undefined {
  const errors = outcomes.flatMap((each) => (each.kind === 'failed' ? [each.error] : []));
  return (
    errors.find(isSessionOver) ??
    errors.find(({ reason }) => reason === 'STALE_MAP') ??
    errors.find(({ retryable }) => retryable)
  );
}
