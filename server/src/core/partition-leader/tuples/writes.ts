/** Decides and logs writes, and gives their tuples to waiting takes in the same entry (protocol E2). */
import { manyMax, type Template } from '@tuplet/proto';
import type { Slot, SpaceId, TupleId } from '../../../base/ids.ts';
import type { Change } from '../../../schema/gen/coordination.ts';
import type { HandOver, NewTuple, WriteCommand } from '../../../schema/gen/log.ts';
import { isLeftToUndo } from '../../partition/jobs/job-life.ts';
import { jobWork } from '../../partition/jobs/job-work.ts';
import type { Row } from '../../partition/store/rows.ts';
import { noRow } from '../../partition/store/rows.ts';
import { busyMsMax } from '../context/busy-tuples.ts';
import type { LeaderContext } from '../context/leader-context.ts';
import type { Changes, SentChange } from './changes.ts';
import type { Takes } from './takes.ts';
import type { Waiter } from './waiter.ts';

/** How many older versions one write removes, besides those in flight (semantics 3.35). */
const versionsMax = 100;

const noChecks = { absence: undefined };

type Write = Extract<Change, { readonly kind: 'write' }>;

type WriteIfAbsent = Extract<Change, { readonly kind: 'write-if-absent' }>;

export class Writes {
  readonly #context: LeaderContext;
  readonly #takes: Takes;
  readonly #changes: Changes;

  constructor(context: LeaderContext, takes: Takes, changes: Changes) {
    this.#context = context;
    this.#takes = takes;
    this.#changes = changes;
  }

  write(sent: SentChange, change: Write): void {
    if (change.replaces === undefined) this.#log(sent, change.space, change.tuples);
    else this.#debounce(sent, change, change.replaces);
  }

  /**
   * Logs a write. The entry also hands over the tuples that waiting takes get (E2). With `checks`, it
   * compares tuples with a template.
   */
  #log(
    sent: SentChange,
    space: SpaceId,
    tuples: readonly NewTuple[],
    checks: Pick<WriteCommand, 'absence' | 'debounce'> = noChecks,
  ): void {
    const { operation } = sent.message;
    const { absence, debounce } = checks;
    const waiters: Waiter[] = [];
    const handOvers: HandOver[] = [];
    const left: NewTuple[] = [];
    for (const [at, tuple] of tuples.entries()) {
      // A new version may have to wait for an older one.
      const waiter = debounce ? undefined : this.#takes.receiver(space, tuple);
      if (waiter === undefined) {
        left.push(tuple);
        this.#takes.countWrite(tuple.slot, 1);
      } else {
        waiters.push(waiter);
        handOvers.push({ tuple: at, to: waiter.operation, claim: waiter.query.claim });
      }
    }
    this.#context.propose(
      { kind: 'write', operation, space, tuples, absence, handOvers, debounce },
      (outcome) => {
        for (const { slot } of left) this.#takes.countWrite(slot, -1);
        const results = outcome.kind === 'result' ? outcome.handOvers : undefined;
        for (const [at, waiter] of waiters.entries())
          this.#takes.settleHandOver(waiter, results?.[at]);
        this.#changes.settle(sent, outcome);
      },
    );
  }

  /**
   * Searches the applied state. If nothing matches, the entry compares the tuples that were written
   * or changed since then.
   */
  writeIfAbsent(sent: SentChange, change: WriteIfAbsent): void {
    const { space, tuple, absent: template } = change;
    const { allMatcher, nowMs, state } = this.#context;
    const { busyEndMs = nowMs + busyMsMax } = sent;
    const match = this.#findPresent(change);
    if (match === undefined) this.#changes.searchFirst(sent, allMatcher, space, template);
    // Its take may have returned already, and then the receipt is on its way.
    else if (match !== noRow && state.tuples.rows.state(match) === 'handed' && nowMs < busyEndMs)
      this.#changes.block({ ...sent, busyEndMs }, state.tuples.idOf(match), busyEndMs);
    else if (match !== noRow) this.#changes.logUnchanged(sent);
    else if (!this.#changes.rejectsGrowth(sent, [])) {
      const changing = this.#changing(tuple.slot);
      const since = state.tupleCounter;
      this.#log(sent, space, [tuple], { absence: { template, since, changing } });
    }
  }

  /** Like a write-if-absent, but looks for the older versions that the write replaces (semantics 3.35). */
  #debounce(sent: SentChange, { space, tuples, delayMsMax }: Write, template: Template): void {
    const { allMatcher, state, limits } = this.#context;
    const walk = allMatcher.walk({ space, template });
    const changing = tuples.flatMap(({ slot }) => this.#changing(slot));
    const matches: TupleId[] = [];
    const surplus: TupleId[] = [];
    for (let [count, work] = [0, 0]; count < manyMax; count += 1) {
      const row = walk.next();
      if (row === noRow && walk.isOver) break;
      if (row === noRow) {
        this.#changes.searchFirst(sent, allMatcher, space, template);
        return;
      }
      const tuple = state.tuples.idOf(row);
      // The entry compares those again that are changing.
      if (changing.includes(tuple) || isLeftToUndo(state, row)) continue;
      const hasRoom = matches.length < versionsMax && work < limits.batchWorkMax;
      (hasRoom ? matches : surplus).push(tuple);
      work += jobWork(state, row);
    }
    const others = { template, since: state.tupleCounter, changing };
    const debounce = { others, matches, surplus, delayMsMax };
    this.#log(sent, space, tuples, { absence: undefined, debounce });
  }

  /**
   * A match in any state, if possible one that is not handed over (semantics 3.17). Undefined if the
   * search needs more than one turn.
   */
  #findPresent({ space, absent }: WriteIfAbsent): Row | undefined {
    const { allMatcher, state } = this.#context;
    const { rows } = state.tuples;
    const walk = allMatcher.walk({ space, template: absent });
    let handed = noRow;
    for (let row = walk.next(); row !== noRow; row = walk.next()) {
      if (rows.isExpired(row, state.timestampMs)) continue;
      if (rows.state(row) !== 'handed') return row;
      handed = row;
    }
    return walk.isOver || handed !== noRow ? handed : undefined;
  }

  /** The tuples of a slot that changes in flight name. */
  #changing(slot: Slot): readonly TupleId[] {
    const { locks, state } = this.#context;
    return locks.changing().filter((tuple) => {
      const row = state.tuples.rowOf(tuple);
      return row !== noRow && state.tuples.rows.slot(row) === slot;
    });
  }
}
