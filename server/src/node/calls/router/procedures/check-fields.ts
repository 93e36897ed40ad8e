/** Lets the leaders check a template that they would otherwise not see (semantics 7.16). */
import { fixedValue } from '@tuplet/proto';
import { type Failure, isFailure } from '../../../../schema/failure.ts';
import type { Answer, ChangeJobsRequest, Request } from '../requests/request.ts';
import type { RoutedSpace } from '../routing/routing.ts';
import { type Calls, perform } from './procedure.ts';

/** A count of no states, which searches nothing. The list is empty unless the template has a plain tag. */
export function fieldChecks(space: RoutedSpace, template: Uint8Array | undefined): Request[] {
  const target = template && space.target(template, 'template');
  if (target === undefined || isFailure(target)) return [];
  const hasTag = target.template.alternatives.some(({ matchers }) => fixedValue(matchers[0]));
  return hasTag
    ? [{ kind: 'count', space: { name: space.record.name }, template, states: [] }]
    : [];
}

/** Changes the jobs unless the template contradicts their fields. */
export function* afterFieldChecks(space: RoutedSpace, request: ChangeJobsRequest): Calls {
  const answers = yield fieldChecks(space, request.template);
  const checked = { ...request, space: { name: space.record.name }, isChecked: true };
  return answers.find(isFailure) ?? (yield* perform(checked));
}

export function isMismatch(answer: Answer): answer is Failure {
  return isFailure(answer) && answer.reason === 'FIELD_MISMATCH';
}
