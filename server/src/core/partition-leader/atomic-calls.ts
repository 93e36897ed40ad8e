import { assert } from '../../base/assert.ts';
import type { Answer } from '../../schema/gen/coordination.ts';
import type { AtomicChange, Growth } from '../../schema/gen/log.ts';
import type { AtomicResult } from '../../schema/gen/results.ts';
import { isReadOnly } from '../../schema/statements.ts';
import { plan } from '../partition/definitions/atomic.ts';
import { resultBytes } from '../partition/sessions.ts';
import { rejectionOfGrowth } from './admission.ts';
import type { LeaderContext } from './leader-context.ts';
import type { Mutations, SentChange } from './mutations.ts';
import type { Takes } from './takes.ts';

/** Work can grow this much more than in its trial, so that the entries in flight do not force a retry. */
const spare = { tuples: 2, bytes: 1_024 };
/** A result can have twice the size of its trial, and this many bytes more. */
const spareResultBytes = 8_192;
const noGrowth = { tuples: 0, bytes: 0 };

/**
 * Handles atomic calls (protocol K4). Their entries select the tuples, so the leader locks nothing, and any
 * number of them can be in flight.
 */
export class AtomicCalls {
  readonly #context: LeaderContext;
  readonly #takes: Takes;
  readonly #mutations: Mutations;
  #inFlight = 0;
  /** The calls that wait during a pause. Undefined if there is no pause. */
  #paused: SentChange[] | undefined;

  constructor(context: LeaderContext, takes: Takes, mutations: Mutations) {
    this.#context = context;
    this.#takes = takes;
    this.#mutations = mutations;
  }

  begin(sent: SentChange, change: AtomicChange): void {
    const { state, ports, defines } = this.#context;
    const { space, statements } = change;
    defines.keepTogether(
      statements.flatMap(({ tuple }) => state.definitions.ofTuple(space, tuple) ?? []),
    );
    if (isReadOnly(statements)) this.#read(sent, change);
    else if (this.#paused !== undefined) {
      const rejection = this.#context.keep(sent.message);
      if (rejection === undefined) this.#paused.push(sent);
      else this.#mutations.reject(sent, rejection);
    } else if (ports.full() !== undefined || ports.map.quotas.has(space))
      this.#logIfItFits(sent, change);
    else {
      // A trial detects a damaged file, before the entry copies its placeholder into a new tuple.
      if (state.tuples.spilledBytes > 0) plan(state, change);
      this.#log(sent, change, 0);
    }
  }

  /**
   * Call it when a take or a replace has missed its tuple. Calls in flight can give the tuple a new id before
   * each retry. So further calls wait until these and the next retry are applied.
   */
  letRetryPass(): void {
    const { awake } = this.#context;
    // The retry of a take is ahead in this queue.
    if (this.#inFlight > 0) awake.push(() => this.#pause());
  }

  #pause(): void {
    if (this.#paused !== undefined) return;
    const context = this.#context;
    const paused: SentChange[] = [];
    this.#paused = paused;
    context.propose({ kind: 'unchanged', operation: undefined, rejection: undefined }, () => {
      this.#paused = undefined;
      for (const sent of paused)
        context.awake.push(() => {
          context.release(sent.message);
          this.#mutations.begin(sent);
        });
    });
  }

  #read({ from, message }: SentChange, change: AtomicChange): void {
    const { state, ports } = this.#context;
    const planned = plan(state, change);
    assert(!('busy' in planned), 'a read must not wait for a tuple');
    const answer: Answer =
      'reason' in planned
        ? { kind: 'rejected', ...planned }
        : { kind: 'result', result: atTime(planned.result, ports.timestampMs()) };
    ports.confirm(() => this.#context.answer(from, message.call, answer));
  }

  /** Only a trial tells how much room the statements need. The entry cannot exceed what was checked here. */
  #logIfItFits(sent: SentChange, change: AtomicChange): void {
    const trial = plan(this.#context.state, change);
    const { tuples, bytes } = 'growth' in trial ? trial.growth : noGrowth;
    const plus = (more: Growth): AtomicChange => ({
      ...change,
      growthMax: {
        tuples: tuples > 0 ? tuples + more.tuples : 0,
        bytes: bytes > 0 ? bytes + more.bytes : 0,
      },
    });
    const hasSpare = change.isWork && !rejectionOfGrowth(this.#context, plus(spare), []);
    const bounded = plus(hasSpare ? spare : noGrowth);
    if (this.#mutations.rejectsGrowth(sent, [], bounded)) return;
    const keptBytes = 'result' in trial ? resultBytes(trial.result) : 0;
    const rejection = this.#context.budgets.rejection(sent.message, keptBytes);
    const resultBytesMax = 2 * keptBytes + spareResultBytes;
    if (rejection === undefined) this.#log(sent, { ...bounded, resultBytesMax }, keptBytes);
    else this.#mutations.reject(sent, rejection);
  }

  #log(sent: SentChange, change: AtomicChange, keptBytes: number): void {
    const { budgets } = this.#context;
    const { space, slot } = change;
    budgets.reserve(space, keptBytes);
    this.#takes.countWrite(slot, 1);
    this.#inFlight += 1;
    this.#context.propose(
      { kind: 'atomic', operation: sent.message.operation, change },
      (outcome) => {
        budgets.reserve(space, -keptBytes);
        this.#takes.countWrite(slot, -1);
        this.#inFlight -= 1;
        this.#mutations.settle(sent, outcome);
      },
    );
  }
}

/** The state has the time of its last entry, which can be long ago. */
function atTime(result: AtomicResult, nowMs: number): AtomicResult {
  const passedMs = Math.max(0, nowMs - Math.floor(result.timestampUs / 1_000));
  const tuples = result.tuples.map((tuple) =>
    tuple.leaseMs === 0 ? tuple : { ...tuple, leaseMs: Math.max(1, tuple.leaseMs - passedMs) },
  );
  return { ...result, tuples, timestampUs: Math.max(result.timestampUs, 1_000 * nowMs) };
}
