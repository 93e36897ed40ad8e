import type { Template } from '@tuplet/proto';
import type { TupleId } from '../../../base/ids.ts';
import type { ContentChange } from '../../../schema/gen/log.ts';
import { rejected } from '../../../schema/rejections.ts';
import { noRow, type Row } from '../../partition/store/rows.ts';
import { busyMsMax } from '../context/busy-tuples.ts';
import type { LeaderContext } from '../context/leader-context.ts';
import type { Changes, SentChange } from '../tuples/changes.ts';
import type { Takes } from '../tuples/takes.ts';

const readyOrClaimed = ['ready', 'claimed'] as const;

/**
 * Handles replace and increment: chooses the tuple, waits if all matches are busy, and logs the
 * change. The new contents are computed when the entry is applied, so several changes of one tuple
 * can be in flight.
 */
export class Replaces {
  readonly #context: LeaderContext;
  readonly #takes: Takes;
  readonly #changes: Changes;

  constructor(context: LeaderContext, takes: Takes, changes: Changes) {
    this.#context = context;
    this.#takes = takes;
    this.#changes = changes;
  }

  begin(sent: SentChange, change: ContentChange): void {
    if (change.kind === 'increment') this.#changeOldest(sent, change, change.template);
    else if (change.target.kind === 'template')
      this.#changeOldest(sent, change, change.target.template);
    else this.#changeNamed(sent, change, change.target.tuple);
  }

  /** The entry checks whether the tuple still has the client's revision. */
  #changeNamed(sent: SentChange, change: ContentChange, tuple: TupleId): void {
    const row = this.#context.state.tuples.rowOf(tuple);
    // Do not lock a missing tuple: a client may have guessed the id of a future one.
    if (row === noRow) this.#changes.logUnchanged(sent, rejected('tuple-changed'));
    else if (this.#changes.isFree(row)) this.#log(sent, change, row);
    else this.#changes.block(sent, tuple);
  }

  /** Changes the oldest match that is free. If all matches are locked or claimed, waits for the oldest. */
  #changeOldest(sent: SentChange, change: ContentChange, template: Template): void {
    const { state, nowMs } = this.#context;
    const { rows } = state.tuples;
    const { busyEndMs } = sent;
    // The search among ready tuples is cheaper, and usually enough.
    const matcher = busyEndMs === undefined ? this.#context.matcher : this.#context.allMatcher;
    const walk = matcher.walk({ space: change.space, template });
    let locked: TupleId | undefined;
    let claimed: TupleId | undefined;
    for (let row = walk.next(); row >= 0; row = walk.next()) {
      if (rows.isClaimed(row)) claimed ??= state.tuples.idOf(row);
      if (!rows.visible(row, state.timestampMs)) continue;
      if (this.#changes.isFree(row, template)) {
        this.#log(sent, change, row);
        return;
      }
      locked ??= state.tuples.idOf(row);
    }
    const states = busyEndMs === undefined ? matcher.states : readyOrClaimed;
    if (!walk.isOver) this.#changes.searchFirst(sent, matcher, change.space, template, states);
    else if (locked !== undefined) this.#changes.block(sent, locked);
    else if (busyEndMs === undefined && state.tuples.counts(change.space).claimed > 0)
      this.#changeOldest({ ...sent, busyEndMs: nowMs + busyMsMax }, change, template);
    else if (claimed === undefined || busyEndMs === undefined) this.#changes.logUnchanged(sent);
    else this.#changes.awaitHolder(sent, claimed);
  }

  #log(sent: SentChange, change: ContentChange, row: Row): void {
    const { budgets, locks, state } = this.#context;
    const { operation } = sent.message;
    const oldBytes = state.tuples.rows.size(row);
    if (this.#changes.rejectsGrowth(sent, [row])) return;
    // A session keeps the old and the new tuple as the result, however small the request is.
    const newBytes = change.kind === 'replace' ? change.bytes.length : oldBytes;
    const resultBytes = operation?.kind === 'session' ? oldBytes + newBytes : 0;
    const rejection = budgets.rejection(sent.message, resultBytes);
    if (rejection !== undefined) {
      this.#changes.reject(sent, rejection);
      return;
    }
    budgets.reserve(change.space, resultBytes);
    const tuple = state.tuples.idOf(row);
    const slot = state.tuples.rows.slot(row);
    this.#takes.countWrite(slot, 1);
    locks.enterChange(tuple, change.kind === 'replace' ? change.bytes : undefined);
    this.#context.propose({ kind: 'replace', operation, tuple, change }, (outcome) => {
      budgets.reserve(change.space, -resultBytes);
      this.#takes.countWrite(slot, -1);
      locks.leaveChange(tuple);
      this.#changes.settle(sent, outcome);
    });
  }
}
