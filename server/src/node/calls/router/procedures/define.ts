/** Sets a definition, and first merges its tag if the definition needs that (semantics 6.19). */
import { errorRow } from '@tuplet/proto';
import { isFailure, partlyDone } from '../../../../schema/failure.ts';
import type { Answer, DefineRequest } from '../requests/request.ts';
import type { RoutedSpace } from '../routing/routing.ts';
import { type Calls, perform } from './procedure.ts';

/** The tag can split again before it has its definition. */
const mergesMax = 8;

const splitsAgain: Answer = {
  reason: 'MOVE_IN_PROGRESS',
  message: 'the tag must merge first, but keeps splitting; if this lasts, reduce its load',
};

/** `spreads`: whether to split the tag afterwards, as a test server does. */
export function* define({ record }: RoutedSpace, request: DefineRequest, spreads: boolean): Calls {
  const { definition } = request;
  // By name, because the map can change between two steps.
  const space = { name: record.name };
  const layout = definition.tags.length > 1 ? 'unmoved' : 'whole';
  const step = { ...request, space, isStep: true };
  let answer = yield* perform(step);
  // A caller that cannot change definitions must not cause merges.
  if (!request.canChange && needsMerge(answer)) return answer;
  for (let merges = 0; needsMerge(answer) && merges < mergesMax; merges += 1) {
    for (const tag of definition.tags) {
      const merged = yield* perform({ kind: 'arrange', space, tag, layout });
      // Clients retry while the partitions are only busy.
      if (isFailure(merged)) return errorRow(merged.reason).retryable ? merged : answer;
    }
    answer = yield* perform(step);
  }
  if (needsMerge(answer)) return splitsAgain;
  // A split restarts the step, which then forgets that some partitions already have the definition.
  if (isFailure(answer) && errorRow(answer.reason).retryable) return partlyDone(answer);
  const [tag = null] = definition.tags;
  if (spreads && record.settings.isSpread && !isFailure(answer) && definition.key.length > 0)
    yield* perform({ kind: 'arrange', space, tag, layout: 'spread' });
  return answer;
}

function needsMerge(answer: Answer): boolean {
  return isFailure(answer) && answer.reason === 'CANNOT_MERGE';
}
