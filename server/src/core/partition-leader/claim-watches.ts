import { assert } from '../../base/assert.ts';
import type { RouterId, TupleId } from '../../base/ids.ts';
import type { WatchClaim } from '../../schema/gen/coordination.ts';
import type { CancelCommand } from '../../schema/gen/log.ts';
import type { Outcome } from '../partition/outcome.ts';
import type { Row } from '../partition/tuples/rows.ts';
import type { RowObserver } from '../partition/tuples/tuple-store.ts';
import { tooManyWaiters } from './admission.ts';
import type { LeaderContext } from './leader-context.ts';

interface Watch {
  readonly from: RouterId;
  readonly message: WatchClaim;
}

/** How many cancelled tuples a leader remembers with their reasons. */
const cancelledMax = 10_000;

/**
 * Tells workers that their claims have ended, or that their jobs are stopped (semantics 5.18). A worker
 * asks, and the answer waits until then. After a fail-over the request is sent again, so no end is
 * missed.
 */
export class ClaimWatches implements RowObserver {
  readonly #context: LeaderContext;
  /** The waiting requests, by claimed tuple, and then by router and call. */
  readonly #watches = new Map<TupleId, Map<string, Watch>>();
  #count = 0;
  /** Why tuples were cancelled, the oldest first. A watch can arrive after the cancel. */
  readonly #cancelled = new Map<TupleId, CancelCommand>();
  /** Watched tuples that have changed in this turn. */
  readonly #changed = new Set<TupleId>();

  constructor(context: LeaderContext) {
    this.#context = context;
  }

  watch(from: RouterId, message: WatchClaim): void {
    const { call, tuple, cancelled, waits } = message;
    this.#drop({ from, message });
    if (cancelled) return;
    if (!waits || this.#hasNews(message)) {
      // Confirm the leadership first: a newer leader may have a later state of the claim.
      this.#context.ports.confirm(() => this.#answer({ from, message }));
      return;
    }
    // A watch counts as a call that frees memory, because its worker will settle the claim.
    const rejection = tooManyWaiters(this.#context, this.#count, true);
    if (rejection !== undefined) {
      this.#context.answer(from, call, rejection);
      return;
    }
    const watches = this.#watches.get(tuple) ?? new Map<string, Watch>();
    this.#watches.set(tuple, watches.set(`${from} ${call}`, { from, message }));
    this.#count += 1;
    this.#context.state.tuples.observers.add(this);
  }

  changed(row: Row): void {
    const tuple = this.#context.state.tuples.idOf(row);
    if (this.#watches.has(tuple)) this.#changed.add(tuple);
  }

  removed(row: Row): void {
    this.changed(row);
  }

  /** Call it when a CANCEL entry was applied. */
  cancelled(command: CancelCommand, outcome: Outcome): void {
    if (command.stop !== undefined && this.#watches.has(command.tuple))
      this.#changed.add(command.tuple);
    if (command.reason === undefined || !hasCancelled(outcome)) return;
    this.#cancelled.set(command.tuple, command);
    const [oldest] = this.#cancelled.keys();
    if (this.#cancelled.size > cancelledMax && oldest !== undefined) this.#cancelled.delete(oldest);
  }

  /** Whether `settle` has work. */
  get hasChanged(): boolean {
    return this.#changed.size > 0;
  }

  /** Answers the requests about claims that have ended. */
  settle(): void {
    for (const tuple of this.#changed)
      for (const watch of this.#watches.get(tuple)?.values() ?? []) {
        if (!this.#hasNews(watch.message)) continue;
        this.#drop(watch);
        this.#answer(watch);
      }
    this.#changed.clear();
  }

  /** Checks after `settle` that no worker waits for the end of a claim that has ended. For tests. */
  verify(): void {
    for (const watches of this.#watches.values())
      for (const { message } of watches.values())
        assert(!this.#hasNews(message), 'a worker must learn that it must stop');
  }

  /** Drops the requests of a router that has disconnected. */
  dropRouter(from: RouterId): void {
    for (const watches of this.#watches.values())
      for (const watch of watches.values()) if (watch.from === from) this.#drop(watch);
  }

  #exists({ space, tuple, revision }: WatchClaim): boolean {
    const { state } = this.#context;
    const { rows } = state.tuples;
    return state.isClaimed({ tuple, revision }) && rows.space(state.tuples.rowOf(tuple)) === space;
  }

  #hasNews(message: WatchClaim): boolean {
    return !this.#exists(message) || this.#stopReason(message) !== undefined;
  }

  /** Why the job of an existing claim was stopped. Undefined if its worker has claimed it to end it. */
  #stopReason({ tuple }: WatchClaim): string | undefined {
    const { tuples, jobs } = this.#context.state;
    const stop = jobs.get(tuples.rowOf(tuple))?.stop;
    return stop?.isEnding === false ? stop.reason : undefined;
  }

  #answer({ from, message }: Watch): void {
    const { call, tuple } = message;
    const cancelled = this.#cancelled.get(tuple);
    if (this.#exists(message)) {
      const text = this.#stopReason(message);
      if (text === undefined) this.#context.answer(from, call, { kind: 'done' });
      else
        this.#context.answer(from, call, {
          kind: 'rejected',
          reason: 'TUPLE_STOPPED',
          message: text,
        });
    } else if (cancelled?.space === message.space)
      this.#context.answer(from, call, {
        kind: 'rejected',
        reason: 'TUPLE_CANCELLED',
        message: cancelled.reason ?? '',
      });
    else {
      const why = { reason: 'CLAIM_LOST', message: 'the claim has ended' } as const;
      this.#context.answer(from, call, { kind: 'rejected', ...why });
    }
  }

  #drop({ from, message: { call, tuple } }: Watch): void {
    const watches = this.#watches.get(tuple);
    if (watches?.delete(`${from} ${call}`) !== true) return;
    this.#count -= 1;
    if (watches.size === 0) this.#watches.delete(tuple);
    if (this.#count === 0) this.#context.state.tuples.observers.delete(this);
  }
}

function hasCancelled(outcome: Outcome): boolean {
  return outcome.kind === 'result' && outcome.result.kind === 'cancelled' && outcome.result.found;
}
