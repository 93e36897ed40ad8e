/** Tells a router where the tuples of an offer stand in the order of their take (protocol C6). */
import { keyOf } from '@tuplet/proto';
import type { TupleId } from '../../../base/ids.ts';
import type { Query, Rank } from '../../../schema/gen/coordination.ts';
import { firstWrittenAtMs } from '../../partition/tuples/write.ts';
import type { LeaderContext } from '../context/leader-context.ts';

/** Call it before the offer locks the tuple, because that adds to the load of its key. */
export function rankOf(
  { state, queues }: LeaderContext,
  { template, order }: Query,
  tuple: TupleId,
): Rank {
  const { tuples } = state;
  const row = tuples.rowOf(tuple);
  const slot = tuples.rows.slot(row);
  const ranked = order === undefined ? template.ranked : undefined;
  const alternative = ranked?.findIndex((each) => tuples.matches(row, each)) ?? 0;
  const fairKey = order === undefined ? queues.fairKey(row) : undefined;
  return {
    alternative: Math.max(0, alternative),
    key: order === undefined ? keyOf(queues.priority(row)) : tuples.positionOf(row, order).key,
    turn: fairKey && {
      slot,
      load: fairKey.load,
      restedAtMs: Math.max(0, Math.round(fairKey.restedAtMs)),
    },
    writtenAtMs: firstWrittenAtMs(tuple, tuples.rows.writtenAtMs(row)),
    id: tuple,
  };
}

/** Whether a take gets its oldest matches that can run. */
export function isByAge({ queues }: LeaderContext, { space, template, order }: Query): boolean {
  const definitions =
    queues.plan(space, template)?.queues.map(({ definition }) => definition) ?? [];
  return (
    order === undefined &&
    template.ranked === undefined &&
    definitions.every(({ isFair, priority }) => !isFair && priority === undefined)
  );
}
