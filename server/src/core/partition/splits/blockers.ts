/** Decides whether a partition can split now, and at a given cut. */

import type { TupleId } from '../../../base/ids.ts';
import type { Definition } from '../../../schema/gen/log.ts';
import type { Cut } from '../../../schema/gen/map.ts';
import { hasKeyOf, isLimit } from '../grid/definition.ts';
import { noRow } from '../store/rows.ts';
import { sideOf } from './division.ts';
import type { SplitParts } from './split-parts.ts';

/** Y2: whether the outbox is empty, and no events wait for named readers. */
export function isQuiet({ outbox, readers }: Pick<SplitParts, 'outbox' | 'readers'>): boolean {
  return outbox.count === 0 && readers.bytes === 0;
}

/** Why the tuples with a tag must stay in one partition, and the fix. Undefined if they need not. */
export function definitionBlocker(definition: Definition | undefined): string | undefined {
  if (definition === undefined || definition.key.length === 0)
    return 'it has no key; define one, such as the field with the id of a job';
  if (isLimit(definition.total))
    return 'it has a total limit, which one partition must count; use limits for each key instead';
  if (definition.forbidsSplit) return 'its definition has split: false';
  if (definition.isUsedWhole)
    return `its programs may need it in one partition; make sure that the templates of replace, increment, writeIfAbsent, replaces and waits for several tuples contain the key, then define it with split: true and version ${definition.version + 1}`;
  return undefined;
}

/** Whether a cut is safe in the present state. The leader has checked it earlier, but much can have changed since. */
export function canCut(state: SplitParts, cut: Cut): boolean {
  if (!isQuiet(state)) return false;
  if (cut.keys === undefined) return true;
  const { space, tags } = cut.keys;
  const { definition } = state.definitions.ofTag(space, tags[0] ?? null) ?? {};
  if (definition === undefined || definitionBlocker(definition) !== undefined) return false;
  if (!hasKeyOf(definition, cut.keys)) return false;
  // Before the tag had this key, a write may have replaced a job with another one. It still waits for that job.
  const moves = sideOf(state, cut);
  const { tuples, jobs, limits } = state;
  let work = 0;
  return jobs.olderVersions().every((row) => {
    const waiting = tuples.rowOf(jobs.of(row).newer as TupleId);
    const isInSlot = tuples.rows.space(row) === space && tuples.rows.slot(row) === cut.slot;
    if (waiting === noRow || !isInSlot) return true;
    // Reject the cut if the check is too much work for one entry. It can succeed after these jobs finish.
    work += tuples.workOf(row) + tuples.workOf(waiting);
    return work <= limits.entryWorkMax && moves(waiting) === moves(row);
  });
}
