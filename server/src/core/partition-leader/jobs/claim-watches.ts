import { Fifo } from '@tuplet/proto';
import { assert } from '../../../base/assert.ts';
import { DeadlineHeap } from '../../../base/deadline-heap.ts';
import { callKey, type RouterId, type SpaceId, type TupleId } from '../../../base/ids.ts';
import type { WatchClaim } from '../../../schema/gen/coordination.ts';
import type { Command } from '../../../schema/gen/log.ts';
import { reasonText } from '../../../schema/job-reasons.ts';
import { claimExists, deadlineOf, interruption } from '../../partition/jobs/job-life.ts';
import type { Outcome } from '../../partition/outcome.ts';
import type { Row } from '../../partition/store/rows.ts';
import type { RowObserver } from '../../partition/store/tuple-store.ts';
import { lockedTooLong, rejectionOfMemory } from '../context/admission.ts';
import type { LeaderContext } from '../context/leader-context.ts';
import { awaitIntents } from '../context/park-call.ts';

interface Watch {
  readonly from: RouterId;
  readonly message: WatchClaim;
}

/** Memory of a watch, in bytes. */
const watchBytes = 1_024;
/** A leader remembers the reasons of deleted tuples in this many bytes: about 6,000 short ones. */
const deletedBytesMax = 1_048_576;

/**
 * Tells workers that their claims have ended, or that their jobs are ending (semantics 5.18). A worker
 * asks, and the answer waits until then. After a fail-over the request is sent again, so no end is
 * missed.
 */
export class ClaimWatches implements RowObserver {
  readonly #context: LeaderContext;
  /** The waiting requests, by claimed tuple, and then by router and call. */
  readonly #watches = new Map<TupleId, Map<string, Watch>>();
  /** The keys of `#deleted`, the oldest first. */
  readonly #order = new Fifo<TupleId>();
  /** Why tuples were deleted. A watch can arrive later. */
  readonly #deleted = new Map<TupleId, { readonly space: SpaceId; readonly reason: string }>();
  #deletedBytes = 0;
  /** The deadlines of watched jobs, by the partition's clock. */
  readonly #deadlines = new DeadlineHeap<TupleId>();
  /** Watched tuples that have changed in this turn. */
  readonly #changed = new Set<TupleId>();

  constructor(context: LeaderContext) {
    this.#context = context;
  }

  watch(from: RouterId, message: WatchClaim): void {
    const { call, space, tuple, cancelled, waits } = message;
    this.#drop({ from, message });
    if (cancelled) return;
    if (!waits || this.#hasNews(message)) {
      const { state, ports } = this.#context;
      // T4: an intent can belong to a completion that has already committed.
      const intent = state.intents.changerOf(state.tuples.rowIn(message.space, tuple));
      awaitIntents(
        this.#context,
        intent ? [intent] : [],
        Number.POSITIVE_INFINITY,
        // Confirm the leadership first: a newer leader may have a later state of the claim.
        () => ports.confirm(() => this.#answer({ from, message })),
        () => this.#context.answer(from, call, lockedTooLong),
      );
      return;
    }
    // A watch counts as a call that frees memory, because its worker will settle the claim.
    const rejection = rejectionOfMemory(this.#context, space, 'waits', true);
    if (rejection !== undefined) {
      this.#context.answer(from, call, rejection);
      return;
    }
    const watches = this.#watches.get(tuple) ?? new Map<string, Watch>();
    this.#watches.set(tuple, watches.set(callKey(from, call), { from, message }));
    const { state, charges } = this.#context;
    charges.set(message, { space, use: 'waits', bytes: watchBytes });
    this.#deadlines.set(tuple, deadlineOf(state, state.tuples.rowOf(tuple)));
    state.tuples.observers.add(this);
  }

  changed(row: Row): void {
    const tuple = this.#context.state.tuples.idOf(row);
    if (this.#watches.has(tuple)) this.#changed.add(tuple);
  }

  removed(row: Row): void {
    this.changed(row);
  }

  interrupted(row: Row): void {
    this.changed(row);
  }

  /** Call it when a command was applied. A removed row has no reason. */
  applied(command: Command, outcome: Outcome): void {
    if (command.kind === 'cancel' && command.deletes && hasFound(outcome))
      this.#remember(command.tuple, command.space, command.reason);
    if (command.kind !== 'change-jobs' || outcome.kind !== 'changed') return;
    const { change, selection } = command;
    if (change.kind === 'delete')
      for (const tuple of outcome.tuples) this.#remember(tuple, selection.space, change.reason);
  }

  #remember(tuple: TupleId, space: SpaceId, reason: string): void {
    if (this.#deleted.has(tuple)) return;
    this.#deleted.set(tuple, { space, reason });
    this.#order.push(tuple);
    this.#deletedBytes += reasonBytes(reason);
    while (this.#deletedBytes > deletedBytesMax) {
      const oldest = this.#order.shift() as TupleId;
      this.#deletedBytes -= reasonBytes(this.#deleted.get(oldest)?.reason ?? '');
      this.#deleted.delete(oldest);
    }
  }

  /** Finds the watched jobs that have missed their deadline. */
  tick(): void {
    if (this.#watches.size === 0) return;
    const nowMs = this.#context.ports.timestampMs();
    for (let late = this.#deadlines.takeDue(nowMs); late; late = this.#deadlines.takeDue(nowMs))
      this.#changed.add(late);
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
        assert(
          // Only the next tick notices a deadline.
          !this.#hasNews(message) || this.#deadlines.nextMs <= this.#context.ports.timestampMs(),
          'a worker must learn that it must stop',
        );
  }

  /** Drops the requests of a router that has disconnected. */
  dropRouter(from: RouterId): void {
    for (const watches of this.#watches.values())
      for (const watch of watches.values()) if (watch.from === from) this.#drop(watch);
  }

  #exists(message: WatchClaim): boolean {
    return claimExists(this.#context.state, message.space, message);
  }

  #hasNews(message: WatchClaim): boolean {
    return !this.#exists(message) || this.#interruption(message) !== undefined;
  }

  #interruption({ tuple }: WatchClaim): string | undefined {
    const { state, ports } = this.#context;
    return interruption(state, state.tuples.rowOf(tuple), ports.timestampMs());
  }

  #answer({ from, message }: Watch): void {
    const { call, tuple } = message;
    const deleted = this.#deleted.get(tuple);
    if (this.#exists(message)) {
      const text = this.#interruption(message);
      if (text === undefined) this.#context.answer(from, call, { kind: 'done' });
      else
        this.#context.answer(from, call, {
          kind: 'rejected',
          reason: 'JOB_CANCELLED',
          message: reasonText(text),
        });
    } else if (deleted?.space === message.space)
      this.#context.answer(from, call, {
        kind: 'rejected',
        reason: 'TUPLE_DELETED',
        message: deleted.reason,
      });
    else {
      const why = { reason: 'CLAIM_LOST', message: 'the claim has ended' } as const;
      this.#context.answer(from, call, { kind: 'rejected', ...why });
    }
  }

  #drop({ from, message: { call, tuple } }: Watch): void {
    const watches = this.#watches.get(tuple);
    const known = watches?.get(callKey(from, call));
    if (watches === undefined || known === undefined) return;
    watches.delete(callKey(from, call));
    this.#context.charges.release(known.message);
    if (watches.size > 0) return;
    this.#watches.delete(tuple);
    this.#deadlines.delete(tuple);
    if (this.#watches.size === 0) this.#context.state.tuples.observers.delete(this);
  }
}

/** Approximate memory of a remembered reason. */
function reasonBytes(reason: string): number {
  return 128 + 2 * reason.length;
}

function hasFound(outcome: Outcome): boolean {
  return outcome.kind === 'result' && outcome.result.kind === 'cancelled' && outcome.result.found;
}
