/** What a need means for the templates and the records of a partition. */
import {
  type CompiledPattern,
  FieldOffsets,
  matching,
  matchTuple,
  numberOf,
  Template,
  type Value,
} from '@tuplet/proto';
import type { SpaceId } from '../../../base/ids.ts';
import type { PartitionState } from '../../partition/partition-state.ts';
import { rowBytes } from '../search/comparison-budget.ts';
import { tagKeys } from '../search/conditions.ts';
import { boundedSide } from '../wait-queue/thresholds.ts';

const offsets = new FieldOffsets();

/** The template without its bounds on numbers. It matches the records that would serve a waiter if they had enough. */
export function withoutBounds(template: Template): Template {
  const hasBound = ({ matchers }: CompiledPattern): boolean => matchers.some(boundedSide);
  if (!template.alternatives.some(hasBound)) return template;
  const alternatives = template.alternatives.map((pattern) => ({
    ...pattern,
    matchers: pattern.matchers.map((each) =>
      boundedSide(each) ? ({ kind: 'any' } as const) : each,
    ),
  }));
  return new Template(template, alternatives);
}

/** Whether a template names a tag whose definition forbids overtaking. */
export function namesStrictTag(
  { definitions }: PartitionState,
  space: SpaceId,
  { alternatives }: Template,
): boolean {
  if (!definitions.hasStrict(space)) return false;
  return alternatives
    .flatMap((pattern) => tagKeys(pattern) ?? [])
    .some((tag) => definitions.ofKey(space, tag)?.definition.forbidsOvertaking);
}

export function matches(template: Template, bytes: Uint8Array): boolean {
  matching.bytes += rowBytes;
  return matchTuple(template, bytes, offsets.scan(bytes));
}

/** An int or a float, as a double. That is exact enough to choose whom to wake. */
export function amountOf(value: Value | undefined): number {
  return Number(numberOf(value ?? 0) ?? 0);
}
