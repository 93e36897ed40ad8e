/** Runs the function of a transaction until it commits. */
import type { ChangeInit, CommitResponse, TransactionInit, WaitInit } from '@tuplet/proto/contract';
import { errorFor, TupletError } from '../base/error.ts';
import { rejectOption, shown, timeoutOf } from '../base/options.ts';
import { transactionScope } from '../calls/nested-call-checks.ts';
import { toDuration } from '../calls/request-fields.ts';
import type { SpaceCalls } from '../calls/space-calls.ts';
import { timedOut } from '../engine/client-errors.ts';
import { Matcher, Rest, Union } from '../tuples/matched-types.ts';
import { type Interruption, TransactionRun, type Waiting, withTimeLeft } from './run.ts';
import type { TransactOptions } from './transaction.ts';

/** The random part of an id decides between transactions that begin in the same millisecond. */
const idsPerMs = 1_024;
/** A run can have more checks than one request, so they are confirmed in groups of this many. */
const checksAtOnce = 100;
let lastId = 0;

/** How a transaction commits and waits. Those of a claim also end it, or store its step. */
export interface Committer {
  /** Sends the commit of a run whose function has returned `result`. */
  commit(transaction: TransactionInit, result: unknown, options: TransactOptions): Promise<unknown>;
  /** The position of the run's first change in that commit. */
  readonly firstChange: number;
  /** Waits until its turn comes or a check fails. By default, the transaction waits in this process. */
  readonly wait?: ((wait: Pick<WaitInit, 'checks' | 'place'>) => Promise<never>) | undefined;
  /** The place in a wait queue that the transaction starts with. */
  readonly place?: Uint8Array | undefined;
}

/** How the function has ended. */
type End =
  | { readonly kind: 'returned'; readonly result: unknown }
  | { readonly kind: 'threw'; readonly error: unknown };

/** What all runs of a transaction share. */
interface Shared {
  readonly calls: SpaceCalls;
  readonly time: TimeLimits;
  readonly committer: Committer;
}

/** Resolves with what the last run has returned. */
export async function transact(
  calls: SpaceCalls,
  body: unknown,
  options: TransactOptions = {},
  committer: Committer = committerOf(calls),
): Promise<unknown> {
  if (typeof body !== 'function') rejectOption('the transaction', body, 'a function');
  const id = nextId();
  const time = new TimeLimits(options);
  const shared = { calls, time, committer };
  let { place } = committer;
  let conflicts = 0;
  let longestRunMs = 0;
  let conflict: TupletError | undefined;
  try {
    for (;;) {
      const longestRun = conflicts > 0 ? toDuration(Math.ceil(longestRunMs)) : undefined;
      const beganMs = performance.now();
      const { run, outcome } = await runOnce(shared, body as never, {
        id,
        conflicts,
        place,
        longestRun,
      });
      longestRunMs = Math.max(longestRunMs, performance.now() - beganMs);
      const reads = { id, conflicts, place, checks: run.checks };
      let why: Interruption;
      if (outcome.kind === 'waits') why = outcome;
      else if (outcome.kind === 'conflict') why = await release(shared, reads, outcome);
      else {
        const rejection = await finish(shared, run, outcome, reads).catch(toInterruption);
        if (rejection !== undefined) why = rejection;
        else if (outcome.kind === 'threw') throw outcome.error;
        else return outcome.result;
      }
      // The conflict that ends a wait does not count, even if the time to wait is over by then.
      conflicts = why.kind === 'waits' && time.canWait ? 0 : conflicts + 1;
      if (why.kind === 'waits') place = why.place ?? place;
      conflict = why.kind === 'waits' ? await awaitConflict(shared, reads, why) : why.error;
      if (conflicts > 0 && time.isOver) throw keepsConflicting(conflicts, conflict);
    }
  } catch (error) {
    const isTimeout =
      time.isOver && error instanceof TupletError && error.reason === 'DEADLINE' && error.definite;
    throw isTimeout && conflict && conflicts > 0 ? keepsConflicting(conflicts, conflict) : error;
  }
}

/** Commits one increment that waits for its turn or checks its sum. `read` finds the sum in the answer. */
export async function incrementInTurn(
  calls: SpaceCalls,
  increment: (run: TransactionRun) => void,
  options: TransactOptions | undefined,
  read: (response: CommitResponse) => number | bigint,
): Promise<number | bigint | undefined> {
  let sum: number | bigint | undefined;
  // The answer has no sum if the transaction has read.
  const commit: Committer['commit'] = async (transaction, checked, left) => {
    sum = await calls.send(
      'commit',
      { transaction: withTimeLeft(transaction, left) },
      left,
      (answer) => (checked as typeof sum) ?? read(answer),
    );
  };
  const body = (run: TransactionRun): unknown => {
    increment(run);
    return run.sumChecks[0];
  };
  await transact(calls, body, options, { commit, firstChange: 0 });
  return sum;
}

/** Those of one process rise within a millisecond, so that its transactions keep their order. */
function nextId(): number {
  const nowMs = Date.now();
  const isSameMs = Math.floor(lastId / idsPerMs) === nowMs;
  lastId = isSameMs ? lastId + 1 : nowMs * idsPerMs + Math.floor((Math.random() * idsPerMs) / 2);
  return lastId;
}

function committerOf(calls: SpaceCalls): Committer {
  return {
    firstChange: 0,
    commit: (transaction, _, options) => calls.commit(withTimeLeft(transaction, options), options),
  };
}

/** Resolves when the function has ended, or earlier if its run is discarded. */
function runOnce(
  { calls, time }: Shared,
  body: (tx: TransactionRun) => unknown,
  header: TransactionInit,
): Promise<{ readonly run: TransactionRun; readonly outcome: End | Interruption }> {
  return new Promise((resolve) => {
    const interrupt = (outcome: Interruption): void => resolve({ run, outcome });
    const run = new TransactionRun({ calls, header, options: () => time.options(), interrupt });
    const end = (outcome: End): void => {
      run.isRunning = false;
      if (run.state === 'open') run.state = outcome.kind === 'returned' ? 'returned' : 'discarded';
      resolve({ run, outcome });
    };
    transactionScope
      .run({ target: calls, run }, async () => {
        const result = await body(run);
        for (const check of run.sumChecks) await check;
        run.lostEdits.check(result, run.changes.length === 0);
        return result;
      })
      .then(
        (result) =>
          end(
            run.openReads > 0
              ? { kind: 'threw', error: unawaited() }
              : { kind: 'returned', result },
          ),
        (error) => end({ kind: 'threw', error }),
      );
  });
}

/** Ends the reads of a run that a conflict has interrupted. The answer names the record that has changed. */
async function release(
  shared: Shared,
  reads: TransactionInit,
  why: Interruption,
): Promise<Interruption> {
  if (shared.time.isOver) return why;
  return (await confirm(shared, { ...reads, place: undefined }).catch(toInterruption)) ?? why;
}

/** Rejects with CONFLICT unless all reads of a run were valid at one instant. */
async function confirm({ calls, time }: Shared, reads: TransactionInit): Promise<undefined> {
  const checks = [...(reads.checks ?? [])];
  while (checks.length > checksAtOnce) {
    const some = { ...reads, place: undefined, checks: checks.splice(0, checksAtOnce) };
    await calls.commit(some, time.options());
  }
  await calls.commit({ ...reads, checks }, time.options());
}

/** Commits a run, or confirms that its error is not the result of inconsistent reads. */
async function finish(
  shared: Shared,
  run: TransactionRun,
  end: End,
  reads: TransactionInit,
): Promise<undefined> {
  if (end.kind === 'threw') return confirm(shared, reads);
  const { time, committer } = shared;
  const commit = committer.commit({ changes: run.changes, ...reads }, end.result, time.options());
  // A worker's commit can wait for room indefinitely, so that time does not count.
  await (committer.wait ? time.excluding(commit) : commit).catch((error) => {
    throw withCondition(error, run.changes, committer.firstChange, run.conditions);
  });
  for (const claim of run.claims) claim.completedElsewhere();
}

/** Throws the error of a commit, unless the function must run again. */
function toInterruption(error: unknown): Interruption {
  if (!(error instanceof TupletError)) throw error;
  if (error.reason === 'CONFLICT') return { kind: 'conflict', error };
  if (error.reason !== 'MUST_WAIT') throw error;
  return { kind: 'waits', waitsFor: error.condition, place: error.place };
}

/** Resolves with the CONFLICT that ends the wait. An older place is not sent: the run no longer waits for that. */
async function awaitConflict(
  { calls, time, committer }: Shared,
  reads: TransactionInit,
  { waitsFor, place }: Waiting,
): Promise<TupletError> {
  try {
    await committer.wait?.({ checks: reads.checks, place });
    await time.wait((options, waitMs) => calls.awaitConflict({ ...reads, place }, options, waitMs));
  } catch (error) {
    if (error instanceof TupletError && error.reason === 'CONFLICT') return error;
    throw error;
  }
  throw stillWaits(waitsFor, time.waitMs);
}

/** Adds to the error of a change the argument that the program has passed for it. */
function withCondition(
  error: unknown,
  changes: readonly ChangeInit[],
  firstChange: number,
  conditions: TransactionRun['conditions'],
): unknown {
  if (!(error instanceof TupletError)) return error;
  const [, position] = /changes\[(\d+)]/.exec(error.field ?? '') ?? [];
  const change = changes[Number(position) - firstChange];
  const condition = change && conditions.get(change);
  if (condition === undefined) return error;
  // A dead job keeps only the message.
  const named =
    error.reason === 'CONDITION_FAILED'
      ? error.saying(`${error.message}, ${outline(condition)}`)
      : error;
  return named.about(condition);
}

/** The limits for the runs of a transaction, and for its waits. By default, each wait renews the first one. */
class TimeLimits {
  readonly waitMs: number;
  readonly #options: TransactOptions;
  readonly #waitEndMs: number;
  #endMs: number;

  constructor(options: TransactOptions) {
    this.#options = options;
    this.waitMs = options.waitMs ?? Number.POSITIVE_INFINITY;
    this.#waitEndMs = performance.now() + this.waitMs;
    this.#endMs = performance.now() + timeoutOf(options);
  }

  get isOver(): boolean {
    // A timer can fire a millisecond early.
    return performance.now() + 1 >= this.#endMs;
  }

  get canWait(): boolean {
    return performance.now() < this.#waitEndMs;
  }

  /** The options of the next request. Throws DEADLINE if no time is left. */
  options(): TransactOptions {
    const { signal } = this.#options;
    const timeoutMs = Math.ceil(this.#endMs - performance.now());
    if (timeoutMs <= 0) throw timedOut(true, timeoutOf(this.#options), undefined);
    return { timeoutMs, ...(signal && { signal }) };
  }

  async wait(call: (options: TransactOptions, waitMs: number) => Promise<unknown>): Promise<void> {
    const waitMs = Math.max(0, this.#waitEndMs - performance.now());
    if (this.#options.timeoutMs !== undefined) await call(this.options(), waitMs);
    else
      await call(this.#options, waitMs).finally(() => {
        if (waitMs > 0) this.#endMs = performance.now() + timeoutOf(undefined);
      });
  }

  /** Pauses the default timeout during this call. A `timeoutMs` of the caller keeps running. */
  excluding(call: Promise<unknown>): Promise<unknown> {
    if (this.#options.timeoutMs !== undefined) return call;
    const leftMs = this.#endMs - performance.now();
    return call.finally(() => {
      this.#endMs = performance.now() + leftMs;
    });
  }
}

/** The plain values of a template. */
function outline(given: unknown): string {
  const template =
    given instanceof Union && given.patterns.length === 1 ? given.patterns[0] : given;
  if (!Array.isArray(template)) return 'its template';
  const fields = template.map((field) =>
    field instanceof Matcher || field instanceof Rest ? '…' : shown(field),
  );
  return `[${fields.join(', ')}]`;
}

function unawaited(): TupletError {
  const message = 'the function has returned while a read of `tx` was running; await each read';
  return errorFor('REQUEST_INVALID', message);
}

function stillWaits(template: unknown, waitMs: number): TupletError {
  const what =
    template === undefined
      ? 'nothing that it has read has changed'
      : `too few tuples are available for ${outline(template)}: they are missing, reserved or not ready, or the order or a limit of their definition holds them back`;
  const message = `the transaction has waited for ${waitMs} ms, but ${what}`;
  return errorFor('TUPLE_MISSING', message, { condition: template });
}

function keepsConflicting(conflicts: number, last: TupletError): TupletError {
  const advice = 'read less, make the function faster, or use tx.increment for a busy record';
  return last.saying(
    `the transaction has timed out after ${conflicts} conflicts: ${last.message}; ${advice}`,
  );
}
