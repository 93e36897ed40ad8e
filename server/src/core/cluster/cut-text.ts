/** Names the tuples that a split or a merge moves, for the log. */
import { valueText } from '@tuplet/proto';
import type { Cut } from '../../schema/gen/map.ts';
import type { ClusterMap } from './cluster-map.ts';

export function cutText(map: Pick<ClusterMap, 'spaceById'>, { slot, keys }: Cut): string {
  if (keys === undefined) return `the tags from slot ${slot} on`;
  const name = map.spaceById(keys.space)?.name;
  const space = name === undefined ? 'a dropped space' : `space ${name}`;
  return `keys of tag ${keys.tags.map(valueText).join(', ')} of ${space}`;
}
