/**
 * Distinguishes a partition's own definitions from its copies. A split leaves definitions on both sides, but
 * `define` updates only the partition that has the tag.
 */
import type { Split } from '../../../schema/gen/map.ts';
import { routingOf } from '../../cluster/space-checks.ts';
import type { Defined } from '../../partition/grid/definition-table.ts';
import type { LeaderBasics } from './leader-basics.ts';

/**
 * Whether the partition has tuples of a definition, or would have without one of its splits. Undefined if the leader's map
 * lacks their space.
 */
export function holds(
  { ports, state }: LeaderBasics,
  {
    space,
    definition: {
      tags: [tag = null],
    },
  }: Defined,
  undone?: Split,
): boolean | undefined {
  const record = ports.map.spaceById(space);
  const slot = record && routingOf(record).slotOfTag(tag);
  return slot === undefined ? slot : state.family.hashesOf(space, slot, tag, undone) !== undefined;
}

/** Whether the partition is known to have the tags of a definition. */
export function isOwn(context: LeaderBasics, defined: Defined): boolean {
  return holds(context, defined) === true;
}

/** Whether only other partitions are known to have them. */
export function isCopy(context: LeaderBasics, defined: Defined): boolean {
  return holds(context, defined) === false;
}

/** Whether the partition has a definition in a space that is newer than the leader's map. */
export function hasUnknownSpace({ state, ports: { map } }: LeaderBasics): boolean {
  return state.definitions
    .all()
    .some(({ space }) => map.spaceById(space) === undefined && !map.wasDropped(space));
}
