/** Tells a router where the tuples of an offer stand in the order of their take (protocol C6). */
import { keyOf } from '@tuplet/proto';
import type { TupleId } from '../../../base/ids.ts';
import type { Query, Rank } from '../../../schema/gen/coordination.ts';
import type { LeaderContext } from '../context/leader-context.ts';

/** Call it before the offer locks the tuple, because that adds to the load of its key. */
export function rankOf(
  { state, queues, ports }: LeaderContext,
  query: Query,
  tuple: TupleId,
): Rank {
  const { tuples } = state;
  const { template, order, needsRoom } = query;
  const row = tuples.rowOf(tuple);
  const slot = tuples.rows.slot(row);
  const alternative = needsRoom
    ? Number(!needsRoom.slots.includes(slot))
    : (template.ranked?.findIndex((each) => tuples.matches(row, each)) ?? 0);
  const key = order === undefined ? queues.fairKey(row) : undefined;
  return {
    alternative: Math.max(0, alternative),
    key: order === undefined ? keyOf(queues.priority(row)) : tuples.positionOf(row, order).key,
    turn: key && {
      slot,
      load: key.load,
      waitedMs: Math.round(Math.max(0, ports.timestampMs() - key.servedAtMs) * key.weight),
    },
    writtenAtMs: tuples.rows.writtenAtMs(row),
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
