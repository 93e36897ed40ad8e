/** Writes copies of tuples from another space, for imports (semantics 3.38). */
import { encodeValue, manyMax } from '@tuplet/proto';
import { type EndingCause, StoredTuple, type StoredTupleInit } from '@tuplet/proto/contract';
import { TupletError } from '../base/error.ts';
import { type CallOptions, callChecks, stateNumbers } from '../base/options.ts';
import { endingCauses, type Job, type TupleMeta } from '../tuples/answers.ts';
import { toStored, type Writable } from '../tuples/value.ts';
import { tupleBytes } from './request-fields.ts';
import type { SpaceCalls } from './space-calls.ts';

/** Bytes of copies per call, so that it cannot have too many fields. A larger copy goes alone. */
const callBytes = 250_000;

type Optional<Fields> = { readonly [Name in keyof Fields]?: Fields[Name] | undefined };

/** What a copy gets from its original, besides the fields. The result of `metaOf` fits. */
export interface Original extends Optional<Omit<TupleMeta, 'job'>> {
  readonly job?: Optional<Job> | undefined;
}

/** An argument of `Space.copies.write`. */
export interface Copy {
  readonly tuple: readonly Writable[];
  readonly original: Original;
}

/** What has become of a copy: its id, or why it may not have been written. */
export type CopyOutcome = number | TupletError;

/** For tools that copy spaces. */
export class SpaceCopies {
  readonly #calls: SpaceCalls;

  /** Use `Space.copies`. */
  constructor(calls: SpaceCalls) {
    this.#calls = calls;
  }

  /**
   * Writes tuples with the age, lease, delay, failures, steps, ending and trace
   * of their originals, in this order. Only administrators can do this, and quotas do not apply.
   * Resolves with an outcome for each copy. If one has failed, so have all later ones.
   * `timeoutMs` applies to each batch of up to 1,000 copies.
   */
  write(copies: readonly Copy[], options?: CallOptions): Promise<readonly CopyOutcome[]> {
    return this.#calls.run(methods.write, options, callChecks, () =>
      this.#write(copies.map(encodeCopy), options),
    );
  }

  async #write(copies: readonly Uint8Array[], options?: CallOptions): Promise<CopyOutcome[]> {
    const outcomes: CopyOutcome[] = [];
    // One call follows the other, because a retry would change the order.
    for (const batch of batchesOf(copies)) {
      // Unlike the arguments, the encoded copies cannot have changed in the meantime.
      const originals = batch.map((item) => StoredTuple.decode(item));
      try {
        const { tupleIds } = await this.#calls.send(
          'importTuples',
          { originals },
          options,
          (answer) => answer,
        );
        outcomes.push(...tupleIds);
      } catch (cause) {
        const error = TupletError.from(cause);
        return copies.map((_, at) => outcomes[at] || error);
      }
    }
    return outcomes;
  }
}

/** The public methods. Errors contain their names. */
const methods: SpaceCopies = SpaceCopies.prototype;

function* batchesOf(items: readonly Uint8Array[]): Generator<readonly Uint8Array[]> {
  let batch: Uint8Array[] = [];
  let bytes = 0;
  for (const item of items) {
    if (batch.length === manyMax || (batch.length > 0 && bytes + item.length > callBytes)) {
      yield batch;
      [batch, bytes] = [[], 0];
    }
    batch.push(item);
    bytes += item.length;
  }
  if (batch.length > 0) yield batch;
}

function encodeCopy({ tuple, original }: Copy): Uint8Array {
  return StoredTuple.encode({ ...storedOf(original), tuple: tupleBytes(tuple) });
}

function storedOf(original: Original): StoredTupleInit {
  const { state = 'ready', deliveries, failures, writtenAt, leaseEnd, job, trace } = original;
  const { due, crashes, reasons, failedAt, begunSteps, wait, canEnd, restartsAt } = job ?? {};
  const steps = job?.steps?.map(({ name, result, tuples, wait, undoes, inner }) => ({
    name,
    undoes,
    inner,
    waitFor: wait,
    result: result === undefined ? null : encodeValue(toStored(result)),
    tuples: tuples?.map(tupleBytes),
  }));
  const ending = job?.ending && {
    ...job.ending,
    cause: (endingCauses.indexOf(job.ending.cause) + 1) as EndingCause,
  };
  const restart = { restartsAt, replaced: restartsAt !== undefined };
  const progress = { steps, begunSteps, ending, waitFor: wait, canEnd, ...restart };
  return {
    tupleId: original.id,
    originalId: original.originalId,
    state: stateNumbers[state],
    deliveries,
    failures,
    writtenAt,
    leaseEnd,
    job: job && { due, crashes, reasons, failedAt, ...progress },
    trace,
  };
}
