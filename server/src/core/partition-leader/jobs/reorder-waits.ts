/** Moves waiting jobs to the places that a new definition gives them (semantics 7.14). */
import type { SpaceId, TupleId } from '../../../base/ids.ts';
import type { Definition } from '../../../schema/gen/log.ts';
import { jobsWork } from '../../partition/jobs/job-work.ts';
import { batches } from '../../partition/store/batches.ts';
import type { Row } from '../../partition/store/rows.ts';
import type { LeaderContext } from '../context/leader-context.ts';
import { rowBytes } from '../search/comparison-costs.ts';
import { everything } from '../search/conditions.ts';

/** Call it when the definition is in force. Applies one command for each sync, because a million jobs can wait. */
export function reorderWaits(
  context: LeaderContext,
  space: SpaceId,
  { tags }: Definition,
  done: () => void,
): void {
  const { state, limits, searches } = context;
  const { tuples, definitions } = state;
  const defined = definitions.ofTag(space, tags[0] ?? null);
  const filter = (row: Row): boolean => definitions.ofRow(row) === defined;
  const query = { space, template: everything, filter, max: Number.POSITIVE_INFINITY };
  const search = context.searchFor({ ...query, states: ['waiting'] });
  const log = (rest: Iterator<TupleId[], undefined>): void => {
    const { value: batch } = rest.next();
    if (batch === undefined) done();
    else {
      context.apply({ kind: 'reorder-waits', tuples: batch });
      context.afterSync(() => log(rest));
    }
  };
  const found = (): void => {
    const jobs = search.rows().map((row) => tuples.idOf(row));
    log(batches(limits, jobs, (job) => jobsWork(state, [job])));
  };
  if (search.begin(limits.searchSliceRows * rowBytes)) found();
  else searches.add(undefined, search, found);
}
