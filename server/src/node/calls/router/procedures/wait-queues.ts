/** Lists the wait queues of a space: first their waiters, and then the supply and the jobs of those that are shown. */
import type { Template } from '@tuplet/proto';
import type { PartitionId } from '../../../../base/ids.ts';
import { templateOf } from '../../../../core/partition/jobs/wait-table.ts';
import { compareQueues } from '../../../../core/partition-leader/inspection/shared-things.ts';
import { withinBytes } from '../../../../core/partition-leader/inspection/waiter-listing.ts';
import { isFailure } from '../../../../schema/failure.ts';
import { fromByteString } from '../../../../schema/fields.ts';
import type {
  FoundWaiters,
  Inspected,
  ListedQueue,
  Question,
  Supply,
} from '../../../../schema/gen/coordination.ts';
import type { Answer, InspectRequest, ListWaitQueuesRequest } from '../requests/request.ts';
import type { RoutedSpace, SpaceDirectory } from '../routing/routing.ts';
import { type Calls, perform } from './procedure.ts';

/** Each search for a supply can take a leader a few ms, so it gets only this many at a time. */
const suppliesAtOnce = 5;

/** A queue as one partition has it. */
interface Reported {
  readonly partition: PartitionId;
  readonly queue: ListedQueue;
  readonly found: FoundWaiters;
}

export function* listWaitQueues(
  spaces: SpaceDirectory,
  space: RoutedSpace,
  request: ListWaitQueuesRequest,
): Calls {
  const { job, limit } = request;
  const inspect = (question: Question): InspectRequest => ({
    kind: 'inspect',
    space: spaces.refTo(space.id),
    question,
  });
  const target = request.template && space.target(request.template, 'template', true);
  if (target !== undefined && isFailure(target)) return target;
  const template: Template | undefined = target?.template;
  const listed = yield* perform(inspect({ kind: 'waiters', template, job, limit }));
  if (listed.kind !== 'inspected') return listed;
  // The partitions can have split or merged meanwhile.
  const present = spaces.resolve(spaces.refTo(space.id));
  if (isFailure(present)) return present;
  const all = merged(present, listed.byPartition);
  const found = [...listed.byPartition.values()].flatMap(({ waiters }) => waiters ?? []);
  const place = all[0]?.found ?? found.find((each) => each.job !== undefined);
  const shown = withinBytes(all.slice(0, limit).map(({ queue }) => queue));

  const waiters = [...shown.flatMap((queue) => queue.waiters), ...(place?.job ? [place.job] : [])];
  const ids = [...new Set(waiters.flatMap((waiter) => waiter.job ?? []))];
  const named = ids.length === 0 ? undefined : yield* perform(inspect({ kind: 'jobs', ids }));
  if (named !== undefined && named.kind !== 'inspected') return named;
  const jobs = answersIn(named).flatMap((each) => each.jobs ?? []);

  const supplies: Answer[] = [];
  for (let at = 0; at < shown.length; at += suppliesAtOnce) {
    const answers = yield shown
      .slice(at, at + suppliesAtOnce)
      .map((queue) => inspect({ kind: 'supply', template: templateOf(queue), takes: queue.takes }));
    const failure = answers.find(({ kind }) => kind !== 'inspected');
    if (failure !== undefined) return failure;
    supplies.push(...answers);
  }
  return {
    kind: 'wait-queues',
    queues: shown.map((queue, at) => ({ ...queue, supply: totalSupply(supplies[at]) })),
    isTruncated: all.length > limit || found.some(({ isTruncated }) => isTruncated),
    job: place?.job,
    ahead: place?.ahead ?? 0,
    jobs: new Map(jobs.map((each) => [each.id, each])),
  };
}

/**
 * A waiter stands in each partition that can have its matches, so one of them counts for all. Other partitions can have
 * a job too: ancestors, and those with its other reads. But they lack the calls, and never serve it.
 */
function merged(space: RoutedSpace, answers: ReadonlyMap<PartitionId, Inspected>): Reported[] {
  const reported = [...answers].flatMap(
    ([partition, { waiters: found }]) =>
      found?.queues.map((queue) => ({ partition, queue, found })) ?? [],
  );
  const byQueue = (one: Reported, other: Reported): number => compareQueues(one.queue, other.queue);
  return [...Map.groupBy(reported, ({ queue }) => queue.template)]
    .flatMap(([template, copies]) => {
      const target = space.target(fromByteString(template), 'template');
      const owners = isFailure(target) ? [] : target.partitions;
      const owned = copies.filter(({ partition }) => owners.includes(partition));
      // If its partition has just split, the old answer is the best one.
      const isSplit = owners.some((partition) => !answers.has(partition));
      return (owned.length === 0 && isSplit ? copies : owned).sort(byQueue).slice(0, 1);
    })
    .sort(byQueue);
}

function answersIn(answer: Answer | undefined): readonly Inspected[] {
  return answer?.kind === 'inspected' ? [...answer.byPartition.values()] : [];
}

function totalSupply(answer: Answer | undefined): Supply {
  const parts = answersIn(answer).flatMap(({ supply }) => supply ?? []);
  const hasMatch = parts.some((part) => part.hasMatch);
  const [nearest] = parts
    .flatMap((part) => part.nearest ?? [])
    .sort((one, other) => one.distance - other.distance);
  const isTruncated = parts.some((part) => part.isTruncated);
  return {
    count: parts.reduce((sum, { count }) => sum + count, 0),
    isTruncated,
    example: parts.find(({ example }) => example !== undefined)?.example,
    hasMatch,
    nearest: hasMatch || isTruncated ? undefined : nearest,
  };
}
