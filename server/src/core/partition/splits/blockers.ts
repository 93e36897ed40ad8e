/** Decides whether a partition can split now, and at a given cut. */

import { identityOfValue } from '@tuplet/proto';
import type { Definition } from '../../../schema/gen/log.ts';
import type { Cut, TagCut } from '../../../schema/gen/map.ts';
import { hasKeyOf, isLimit } from '../grid/definition.ts';
import type { SplitParts } from './split-parts.ts';

/** Y2: whether the outbox is empty, no intent is open, and no events wait for named readers. */
export function isQuiet({
  outbox,
  readers,
  intents,
}: Pick<SplitParts, 'outbox' | 'readers' | 'intents'>): boolean {
  return outbox.count === 0 && intents.count === 0 && readers.bytes === 0;
}

/** Why the tuples with a tag must stay in one partition, and the fix. Undefined if they need not. */
export function definitionBlocker(definition: Definition | undefined): string | undefined {
  if (definition === undefined || definition.key.length === 0)
    return 'it has no key; define one, such as the field with the id of a job';
  if (isLimit(definition.total)) return 'it has a total limit; use limits for each key instead';
  if (definition.forbidsSplit) return 'its definition has split: false';
  return undefined;
}

/** Whether a cut is safe in the present state. The leader has checked it earlier, but much can have changed since. */
export function canCut(state: SplitParts, cut: Cut): boolean {
  return isQuiet(state) && (cut.tags ?? []).every((each) => fitsDefinitions(state, each));
}

function fitsDefinitions({ definitions }: SplitParts, cut: TagCut): boolean {
  const all = cut.tags.map((tag) => definitions.ofTag(cut.space, tag)?.definition);
  if (cut.hash > 0)
    return all.every((each) => each && !definitionBlocker(each) && hasKeyOf(each, cut));
  // Tags that share a definition must move together.
  const moved = new Set(cut.tags.map(identityOfValue));
  return all.every((each) => each?.tags.every((tag) => moved.has(identityOfValue(tag))) ?? true);
}
