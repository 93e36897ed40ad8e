/** Keeps a merge from bringing back definitions that the child has removed and then forgotten (protocol M3). */

import { identityOfValue, type Value } from '@tuplet/proto';
import { flatMap } from '../../../base/flat-map.ts';
import type { SpaceId } from '../../../base/ids.ts';
import { decodeMessage } from '../../../base/wire-fields.ts';
import type { Closed, DefineCommand } from '../../../schema/gen/log.ts';
import { readChildContents } from '../../../schema/gen/snapshot.ts';
import { isPlain, plainDefinition } from '../../partition/grid/definition.ts';
import type { Defined } from '../../partition/grid/definition-table.ts';
import type { LeaderBasics } from './leader-basics.ts';
import { holds, isCopy } from './own-definitions.ts';

/** A version is a uint32. */
const versionMax = 2 ** 32 - 1;

/**
 * The entries that a parent must apply before it merges a child. The parent still has the child's definitions as they were
 * at the split, and the merge replaces only those that the child has now. But a partition with many definitions forgets its
 * oldest plain ones. So each entry replaces such a copy with a plain definition.
 */
export function removalsBefore(context: LeaderBasics, closed: Closed): DefineCommand[] {
  const { definitions } = context.state;
  const belongsToChild = (defined: Defined): boolean =>
    isCopy(context, defined) && holds(context, defined, closed.merge.split) === true;
  const copies = definitions
    .all()
    .filter((each) => !isPlain(each.definition) && belongsToChild(each));
  if (copies.length === 0) return [];
  const replaced = definedTags(closed);
  return flatMap(copies, ({ space, definition }): DefineCommand[] => {
    const { tags, version } = definition;
    if (tags.every((tag) => replaced.has(nameOf(space, tag)))) return [];
    const plain = plainDefinition(tags, Math.min(version + 1, versionMax));
    return [{ kind: 'define', space, definition: plain, isPreparation: false }];
  });
}

function definedTags({ contents }: Closed): Set<string> {
  const names = flatMap(decodeMessage(readChildContents, contents).definitions, (item) =>
    item.kind === 'definition' ? item.definition.tags.map((tag) => nameOf(item.space, tag)) : [],
  );
  return new Set(names);
}

function nameOf(space: SpaceId, tag: Value): string {
  return `${space} ${identityOfValue(tag)}`;
}
