/**
 * What all kinds of changes share: how they wait, are logged and are answered. Every change ends in one log
 * entry, even if it finds nothing to do. So a repeated message gets the stored result, and a late copy has no
 * effect.
 */

import { FieldOffsets, manyMax, matchTuple, type Template } from '@tuplet/proto';
import type { RouterId, SpaceId, TupleId } from '../../../base/ids.ts';
import type { Change, Mutate } from '../../../schema/gen/coordination.ts';
import type { Command, StoredRejection } from '../../../schema/gen/log.ts';
import type { SettledResult } from '../../../schema/gen/results.ts';
import type { RequestRejection } from '../../../schema/rejections.ts';
import { earlierOf } from '../../partition/apply.ts';
import type { Outcome } from '../../partition/outcome.ts';
import type { Row } from '../../partition/store/rows.ts';
import { rejectionOfGrowth, tooManyDeliveries } from '../context/admission.ts';
import { busyMsMax } from '../context/busy-tuples.ts';
import type { LeaderContext } from '../context/leader-context.ts';
import { Search } from '../search/search.ts';
import type { TupleMatcher } from '../search/tuple-matcher.ts';
import type { OutboxMessages } from './outbox-delivery.ts';
import type { Takes } from './takes.ts';

/** A change that a client has requested, and the router that gets the answer. */
export interface SentChange {
  readonly from: RouterId;
  readonly message: Mutate;
  /** Set once it has found no ready match: until when it waits for claimed or handed ones, in monotonic ms. */
  readonly busyEndMs?: number;
}

export class Changes {
  readonly #context: LeaderContext;
  readonly #takes: Takes;
  readonly #outboxMessages: OutboxMessages;
  readonly #decide: (sent: SentChange) => void;
  readonly #offsets = new FieldOffsets();

  /** `decide` is called for a change that has waited, or whose entry had no effect. */
  constructor(
    context: LeaderContext,
    takes: Takes,
    outboxMessages: OutboxMessages,
    decide: (sent: SentChange) => void,
  ) {
    this.#context = context;
    this.#takes = takes;
    this.#outboxMessages = outboxMessages;
    this.#decide = decide;
  }

  /**
   * Whether another change of the tuple can be logged now: no take has it, and the last change in
   * flight will not make it miss the template.
   *
   * While a call waits for the tuple, no other change is logged. Otherwise clients that keep
   * changing it would keep it locked, and the call would wait forever.
   */
  isFree(row: Row, template?: Template): boolean {
    const { locks, state } = this.#context;
    const tuple = state.tuples.idOf(row);
    const changes = locks.changesOf(tuple);
    if (changes === undefined) return !locks.isLocked(tuple);
    if (locks.isAwaited(tuple)) return false;
    const now = state.tuples.bytesOf(row);
    if (this.#takes.isWanted(state.tuples.rows.space(row), now, this.#offsets.scan(now)))
      return false;
    const { bytes } = changes;
    if (bytes === undefined || template === undefined) return true;
    return matchTuple(template, bytes, this.#offsets.scan(bytes));
  }

  /** Logs the entry of a change, and answers with its result. */
  log(sent: SentChange, command: Command): void {
    this.#context.propose(command, (outcome) => this.settle(sent, outcome));
  }

  /** Logs that a change found nothing to do, or why it was rejected. */
  logUnchanged(sent: SentChange, rejection?: StoredRejection): void {
    const { operation, change } = sent.message;
    this.log(sent, { kind: 'unchanged', operation, rejection, space: change.space });
  }

  /** Answers a change whose entry was applied. If the entry had no effect, tries again. */
  settle(sent: SentChange, outcome: Outcome): void {
    const result = outcome.kind === 'result' ? outcome.result : undefined;
    if (result?.kind === 'settled' && result.outboxMessages.length > 0)
      this.#answerWhenDelivered(sent, result);
    else if (outcome.kind === 'result' || outcome.kind === 'stop')
      this.#context.answer(sent.from, sent.message.call, outcome);
    else if (outcome.kind === 'miss' && outcome.busy !== undefined)
      this.awaitHolder(sent, outcome.busy);
    else this.#decide(sent);
  }

  /** Waits until a client no longer has a tuple. Rejects the change if that takes too long. */
  awaitHolder(sent: SentChange, tuple: TupleId): void {
    const { nowMs } = this.#context;
    const { busyEndMs = nowMs + busyMsMax } = sent;
    if (nowMs < busyEndMs) this.block({ ...sent, busyEndMs }, tuple, busyEndMs);
    else {
      const message = `workers or transactions have had all matches for ${busyMsMax} ms, such as tuple ${tuple}; to change its own job, a worker returns the new tuple`;
      this.reject(sent, { reason: 'TUPLE_BUSY', message });
    }
  }

  /** Rejects a change before it is logged. If it already has a result, answers with that. */
  reject(sent: SentChange, { reason, message }: RequestRejection): void {
    const { operation, call } = sent.message;
    const earlier = operation && earlierOf(this.#context.state, operation);
    if (earlier !== undefined) this.settle(sent, earlier);
    else this.#context.answer(sent.from, call, { kind: 'rejected', reason, message });
  }

  /**
   * Rejects a change for which the node or its space has no room, and returns true. `replaced` are
   * the tuples that it changes.
   */
  rejectsGrowth(
    sent: SentChange,
    replaced: readonly Row[],
    change: Change = sent.message.change,
  ): boolean {
    const why = rejectionOfGrowth(this.#context, change, replaced);
    if (why !== undefined) this.reject(sent, why);
    return why !== undefined;
  }

  /** Waits until the tuple is unlocked, or with `endMs` until it changes. Then decides the change again. */
  block(sent: SentChange, tuple: TupleId, endMs?: number): void {
    const rejection = this.#context.keep(sent.message);
    if (rejection !== undefined) {
      this.reject(sent, rejection);
      return;
    }
    const resume = (): void => {
      this.#context.release(sent.message);
      this.#decide(sent);
    };
    const { locks, busy } = this.#context;
    if (endMs !== undefined) busy.wait(tuple, { endMs, resume });
    // A change that has waited for a worker stays ahead of takes while the worker's result is applied.
    else locks.block(tuple, resume, sent.busyEndMs === undefined ? undefined : busy.woken);
  }

  /**
   * Searches in slices, because too much data must be compared for one turn. Then decides the change
   * with the matches.
   */
  searchFirst(
    sent: SentChange,
    matcher: TupleMatcher,
    space: SpaceId,
    template: Template,
    states: TupleMatcher['states'] = matcher.states,
  ): void {
    const { searches, limits, state } = this.#context;
    // Searches can take long, so they leave room for changes that wait for a tuple.
    const rejection = this.#context.keep(sent.message, limits.parkedBytesMax / 2);
    if (rejection !== undefined) {
      this.reject(sent, rejection);
      return;
    }
    const search = new Search(state, matcher, {
      space,
      template,
      states,
      max: manyMax,
    });
    const caller = { router: sent.from, call: sent.message.call, outlivesRouter: true };
    searches.add(caller, search, () => {
      this.#context.release(sent.message);
      matcher.withKnown(template, search.rows(), () => this.#decide(sent));
    });
  }

  /** Answers with a result when its tuples for other partitions have arrived there. */
  #answerWhenDelivered({ from, message: { call } }: SentChange, result: SettledResult): void {
    // Keep only the data that the answer needs. If another partition has no leader, clients repeat
    // their calls, and the results of each copy can have 3.5 MiB.
    const { outboxMessages } = result;
    const answer = (): void =>
      this.#context.answer(from, call, {
        kind: 'result',
        result: { ...result, outboxMessages: [] },
      });
    if (!this.#outboxMessages.whenDelivered(outboxMessages, answer))
      this.#context.answer(from, call, { ...tooManyDeliveries, inDoubt: true });
  }
}
