import { FieldOffsets, matchTuple, type Template } from '@tuplet/proto';
import type { TupleId } from '../../base/ids.ts';
import type { ContentChange, KeyedChange } from '../../schema/gen/log.ts';
import { findChanged } from '../partition/definitions/keyed-changes.ts';
import { revisionChanged } from '../partition/replace.ts';
import { noRow, type Row } from '../partition/tuples/rows.ts';
import { busyMsMax } from './busy-tuples.ts';
import type { LeaderContext } from './leader-context.ts';
import type { Mutations, SentChange } from './mutations.ts';
import type { Takes } from './takes.ts';

const readyOrClaimed = ['ready', 'claimed'] as const;

/**
 * Handles replace, increment, put and delete: chooses the tuple, waits if all matches are busy, and logs the
 * change. The new contents are computed when the entry is applied, so several changes of one tuple
 * can be in flight.
 */
export class Replaces {
  readonly #context: LeaderContext;
  readonly #takes: Takes;
  readonly #mutations: Mutations;
  readonly #offsets = new FieldOffsets();

  constructor(context: LeaderContext, takes: Takes, mutations: Mutations) {
    this.#context = context;
    this.#takes = takes;
    this.#mutations = mutations;
  }

  begin(sent: SentChange, change: ContentChange): void {
    if (change.kind === 'increment') this.#changeOldest(sent, change, change.template);
    else if (change.target.kind === 'template')
      this.#changeOldest(sent, change, change.target.template);
    else this.#changeNamed(sent, change, change.target.tuple);
  }

  /** K2: the entry finds the tuple again, so any number of changes of a key can be in flight. */
  changeByKey(sent: SentChange, change: KeyedChange): void {
    const { state } = this.#context;
    const { tuples } = state;
    const found = findChanged(state, change);
    const [row = noRow] = 'reason' in found ? [] : found.all;
    const tuple = row === noRow ? undefined : tuples.idOf(row);
    const { operation } = sent.message;
    if (tuple !== undefined && tuples.rows.isHeld(row)) this.#mutations.awaitHolder(sent, tuple);
    else if (change.kind === 'delete')
      this.#mutations.log(sent, { kind: 'keyed', operation, change });
    else if (tuple !== undefined && !this.#isFree(row)) this.#mutations.block(sent, tuple);
    else {
      const put = { ...change, tuple: { ...change.tuple, replaces: tuple } };
      if (this.#mutations.rejectsGrowth(sent, row === noRow ? [] : [row], put)) return;
      this.#takes.logResults({ kind: 'keyed', operation, change: put }, [put.tuple], (outcome) =>
        this.#mutations.settle(sent, outcome),
      );
    }
  }

  /** The entry checks whether the tuple still has the client's revision. */
  #changeNamed(sent: SentChange, change: ContentChange, tuple: TupleId): void {
    const row = this.#context.state.tuples.rowOf(tuple);
    // Do not lock a missing tuple: a client may have guessed the id of a future one.
    if (row === noRow) this.#mutations.logUnchanged(sent, revisionChanged);
    else if (this.#isFree(row)) this.#log(sent, change, row);
    else this.#mutations.block(sent, tuple);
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
      if (this.#isFree(row, template)) {
        this.#log(sent, change, row);
        return;
      }
      locked ??= state.tuples.idOf(row);
    }
    const states = busyEndMs === undefined ? matcher.states : readyOrClaimed;
    if (!walk.isOver) this.#mutations.searchFirst(sent, matcher, change.space, template, states);
    else if (locked !== undefined) this.#mutations.block(sent, locked);
    else if (busyEndMs === undefined && state.tuples.counts(change.space).claimed > 0)
      this.#changeOldest({ ...sent, busyEndMs: nowMs + busyMsMax }, change, template);
    else if (claimed === undefined || busyEndMs === undefined) this.#mutations.logUnchanged(sent);
    else this.#mutations.awaitHolder(sent, claimed);
  }

  /**
   * Whether another change of the tuple can be logged now: no take has it, and the last change in
   * flight will not make it miss the template.
   *
   * While a call waits for the tuple, no further change is logged. Otherwise clients that keep
   * changing it would keep it locked, and the call would wait forever.
   */
  #isFree(row: Row, template?: Template): boolean {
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

  #log(sent: SentChange, change: ContentChange, row: Row): void {
    const { budgets, locks, state } = this.#context;
    const { operation } = sent.message;
    const oldBytes = state.tuples.rows.size(row);
    if (this.#mutations.rejectsGrowth(sent, [row])) return;
    // A session keeps the old and the new tuple as the result, however small the request is.
    const newBytes = change.kind === 'replace' ? change.bytes.length : oldBytes;
    const resultBytes = operation?.kind === 'session' ? oldBytes + newBytes : 0;
    const rejection = budgets.rejection(sent.message, resultBytes);
    if (rejection !== undefined) {
      this.#mutations.reject(sent, rejection);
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
      this.#mutations.settle(sent, outcome);
    });
  }
}
