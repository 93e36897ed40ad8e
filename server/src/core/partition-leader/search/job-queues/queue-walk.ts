/** Returns the next jobs for a take whose template can match in queues. Valid until the next `apply`. */

import type { Template } from '@tuplet/proto';
import type { Query } from '../../../../schema/gen/coordination.ts';
import { noRow, type Row } from '../../../partition/store/rows.ts';
import { rowBytes } from '../comparison-costs.ts';
import { type KnownMatches, type RowFilter, Walk } from '../walk.ts';
import type { Queue } from './queue.ts';
import type { QueueContext, QueuePlan, Queues } from './queues.ts';

/** Passing over a job, and listing it again, costs as much as comparing this many bytes. */
const skipBytes = 16 * rowBytes;

type WalkContext = Pick<QueueContext, 'state' | 'matcher'> & { readonly queues: Queues };

/** Works like `Walk`, but the caller must reserve each job before it asks for the next one. */
export class QueueWalk {
  isOver = false;
  /** Whether a queue or an index is still being built, so that the walk may have missed jobs. */
  isPending = false;
  /** Whether it has given up because the template has no index in a queue. More turns do not help then. */
  lacksIndex = false;
  readonly #context: WalkContext;
  readonly #query: Query;
  readonly #rank: number;
  readonly #plan: QueuePlan;
  readonly #template: Template;
  readonly #compared: KnownMatches['compared'] | undefined;
  /** Only compares. */
  readonly #matcher: Walk;
  /** The matches with other tags, and the next one of them. */
  readonly #others: Walk | undefined;
  #other: Row | undefined;
  #hasGivenUp = false;
  /** Whether the next job can be one that a partial queue has not read yet. */
  #awaitsUnread = false;

  /** `rank` is the position of the only alternative to use, or -1. */
  constructor(
    context: WalkContext,
    query: Query,
    rank: number,
    plan: QueuePlan,
    known?: KnownMatches,
  ) {
    const template: Template = query.template.ranked?.[rank] ?? query.template;
    this.#context = context;
    this.#query = query;
    this.#rank = rank;
    this.#plan = plan;
    this.#template = template;
    this.#compared = known?.compared;
    this.#matcher = new Walk(context.state.tuples, template, undefined);
    this.#others =
      plan.others &&
      (known?.walkOthers(template, plan.others) ??
        context.matcher.walk({ space: query.space, template: plan.others }));
  }

  get isCut(): boolean {
    return this.#matcher.isCut;
  }

  matches(row: Row): boolean {
    if (this.#compared?.get(this.#template).has(row)) return true;
    const isMatch = this.#matcher.matches(row);
    if (isMatch) this.#compared?.add(this.#template, row);
    return isMatch;
  }

  /** The jobs that other takes are about to get. */
  reserved(): Row[] {
    return this.#plan.queues.flatMap(({ reserved }) => [...reserved]);
  }

  /** Of the next jobs of all queues and the oldest other match, returns the most urgent, and then the oldest. */
  next(filter: RowFilter): Row {
    const { queues, state } = this.#context;
    const { rows } = state.tuples;
    this.#other ??=
      this.#others?.next((row) => queues.queueOf(row) === undefined && filter(row)) ?? noRow;
    this.#hasGivenUp ||= this.#other === noRow && this.#others?.isOver === false;
    let best = this.#other;
    for (const queue of this.#plan.queues) {
      const row = this.#nextIn(queue, filter);
      if (row === noRow) continue;
      const lead = best === noRow ? 1 : queues.priority(row) - queues.priority(best);
      if (lead > 0 || (lead === 0 && rows.id(row) < rows.id(best))) best = row;
    }
    if (this.#hasGivenUp) return noRow;
    if (this.#awaitsUnread) best = noRow;
    if (best === this.#other) this.#other = best === noRow ? noRow : undefined;
    this.isOver = best === noRow;
    return best;
  }

  #nextIn(queue: Queue, filter: RowFilter): Row {
    const { queues } = this.#context;
    const { template } = this.#query;
    let own = queues.findIndex(queue, template, this.#rank);
    while (!this.#hasGivenUp) {
      const isPartial = !queue.isBuilt || (own !== undefined && own.unread !== noRow);
      this.isPending ||= isPartial;
      // The older jobs come first in a partial queue, which is only wrong if they have priorities.
      const isUsable = !isPartial || queue.definition.priority === undefined;
      const row = isUsable ? queue.next(own?.index ?? queue.all) : noRow;
      this.#awaitsUnread ||= isPartial && row === noRow;
      if (!isUsable) return noRow;
      this.lacksIndex = own?.isBroken === true;
      this.#hasGivenUp = this.#context.state.tuples.comparisons.isSpent || this.lacksIndex;
      if (row === noRow || this.#hasGivenUp) return noRow;
      if (own === undefined && !this.matches(row)) {
        own = this.isCut ? undefined : queues.addIndex(queue, template, this.#rank);
        this.#hasGivenUp = own === undefined;
        this.lacksIndex = this.#hasGivenUp && !this.isCut;
      } else if (filter(row)) return row;
      else {
        this.#context.state.tuples.comparisons.add(skipBytes);
        queues.suppose(row, 'delayed');
      }
    }
    return noRow;
  }
}
