/** Decides and logs puts and deletes, which name a tuple by its unique key. */

import type { KeyedChange } from '../../../schema/gen/log.ts';
import { findChanged } from '../../partition/grid/key-checks.ts';
import { noRow } from '../../partition/store/rows.ts';
import type { LeaderContext } from '../context/leader-context.ts';
import type { Changes, SentChange } from '../tuples/changes.ts';
import type { Takes } from '../tuples/takes.ts';

export class Puts {
  readonly #context: LeaderContext;
  readonly #takes: Takes;
  readonly #changes: Changes;

  constructor(context: LeaderContext, takes: Takes, changes: Changes) {
    this.#context = context;
    this.#takes = takes;
    this.#changes = changes;
  }

  /** K2: the entry finds the tuple again, so any number of changes of a key can be in flight. */
  begin(sent: SentChange, change: KeyedChange): void {
    const { state } = this.#context;
    const { tuples } = state;
    const found = findChanged(state, change);
    const [row = noRow] = 'cause' in found ? [] : found.all;
    const tuple = row === noRow ? undefined : tuples.idOf(row);
    const { operation } = sent.message;
    if (tuple !== undefined && tuples.rows.isHeld(row)) this.#changes.awaitHolder(sent, tuple);
    else if (change.kind === 'delete')
      this.#changes.log(sent, { kind: 'keyed', operation, change });
    else if (tuple !== undefined && !this.#changes.isFree(row)) this.#changes.block(sent, tuple);
    else {
      const put = { ...change, tuple: { ...change.tuple, replaces: tuple } };
      if (this.#changes.rejectsGrowth(sent, row === noRow ? [] : [row], put)) return;
      this.#takes.logResults({ kind: 'keyed', operation, change: put }, [put.tuple], (outcome) =>
        this.#changes.settle(sent, outcome),
      );
    }
  }
}
