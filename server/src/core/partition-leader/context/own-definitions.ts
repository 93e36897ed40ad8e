/**
 * Distinguishes a partition's own definitions from its copies. A split between slots leaves all definitions on both sides, but
 * `define` updates only the partition that has the tag.
 */
import { routingOf } from '../../cluster/space-checks.ts';
import type { Defined } from '../../partition/grid/definitions.ts';
import type { LeaderContext } from './leader-context.ts';

/** The slot of a definition's tags. Undefined if the leader's map lacks their space. */
export function slotOf(
  { ports }: LeaderContext,
  { space, definition }: Defined,
): number | undefined {
  const record = ports.map.spaceById(space);
  return record && routingOf(record).slotOfTag(definition.tags[0] ?? null);
}

/** Whether the partition is known to have the tags of a definition. */
export function isOwn(context: LeaderContext, defined: Defined): boolean {
  const slot = slotOf(context, defined);
  return slot !== undefined && context.state.family.hasSlot(slot);
}

/** Whether another partition is known to have them. */
export function isCopy(context: LeaderContext, defined: Defined): boolean {
  const slot = slotOf(context, defined);
  return slot !== undefined && !context.state.family.hasSlot(slot);
}

/** Whether the partition has a definition in a space that is newer than the leader's map. */
export function hasUnknownSpace({ state, ports: { map } }: LeaderContext): boolean {
  return state.definitions
    .all()
    .some(({ space }) => map.spaceById(space) === undefined && !map.wasDropped(space));
}
