/** Names the tuples that a split or a merge moves, for the log. */
import { valueText } from '@tuplet/proto';
import type { Cut } from '../../schema/gen/map.ts';
import type { ClusterMap } from './cluster-map.ts';

export function cutText(map: Pick<ClusterMap, 'spaceById'>, { slot, tags = [] }: Cut): string {
  const [first] = tags;
  if (first === undefined) return `the tags from slot ${slot} on`;
  const name = map.spaceById(first.space)?.name;
  const space = name === undefined ? 'a dropped space' : `space ${name}`;
  const names = tags.flatMap((each) => each.tags.map(valueText)).join(', ');
  return `${first.hash > 0 ? 'keys of ' : ''}tag ${names} of ${space}`;
}
