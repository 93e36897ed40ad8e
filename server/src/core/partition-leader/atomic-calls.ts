import { assert } from '../../base/assert.ts';
import type { Answer } from '../../schema/gen/coordination.ts';
import type { AtomicChange } from '../../schema/gen/log.ts';
import type { AtomicResult } from '../../schema/gen/results.ts';
import { onlyRead } from '../../schema/statements.ts';
import { plan } from '../partition/definitions/atomic.ts';
import { resultBytes } from '../partition/sessions.ts';
import type { LeaderContext } from './leader-context.ts';
import type { Mutations, SentChange } from './mutations.ts';
import type { Takes } from './takes.ts';

/**
 * Work that adds anything can add this much more than in its trial. Otherwise each entry before it could make
 * it start again.
 */
const spare = { tuples: 2, bytes: 1_024 };

/**
 * Handles atomic calls (protocol K4). Their entries select the tuples, so the leader locks nothing, and any
 * number of them can be in flight.
 */
export class AtomicCalls {
  readonly #context: LeaderContext;
  readonly #takes: Takes;
  readonly #mutations: Mutations;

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
    if (onlyRead(statements)) this.#read(sent, change);
    else if (ports.full() !== undefined || ports.map.quotas.has(space))
      this.#logIfItFits(sent, change);
    else this.#log(sent, change, 0);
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
    const { tuples, bytes } = 'growth' in trial ? trial.growth : { tuples: 0, bytes: 0 };
    const growthMax = {
      tuples: tuples > 0 ? tuples + (change.isWork ? spare.tuples : 0) : 0,
      bytes: bytes > 0 ? bytes + (change.isWork ? spare.bytes : 0) : 0,
    };
    const bounded = { ...change, growthMax };
    if (this.#mutations.rejectsGrowth(sent, [], bounded)) return;
    const keptBytes = 'result' in trial ? resultBytes(trial.result) : 0;
    const rejection = this.#context.budgets.rejection(sent.message, keptBytes);
    if (rejection === undefined) this.#log(sent, bounded, keptBytes);
    else this.#mutations.reject(sent, rejection);
  }

  #log(sent: SentChange, change: AtomicChange, keptBytes: number): void {
    const { budgets } = this.#context;
    const { space, slot } = change;
    budgets.reserve(space, keptBytes);
    this.#takes.countWrite(slot, 1);
    this.#context.propose(
      { kind: 'atomic', operation: sent.message.operation, change },
      (outcome) => {
        budgets.reserve(space, -keptBytes);
        this.#takes.countWrite(slot, -1);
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
