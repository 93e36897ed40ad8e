/** What a need means for the templates and the records of a partition. */

import {
  type CompiledMatcher,
  FieldOffsets,
  type Meter,
  matchTuple,
  numberOf,
  Template,
  type Value,
} from '@tuplet/proto';
import type { SpaceId, TupleId } from '../../../base/ids.ts';
import type { EarlierIncrement } from '../../../schema/gen/log.ts';
import type { PartitionState } from '../../partition/partition-state.ts';
import { rowBytes } from '../search/comparison-costs.ts';
import { tagKeys } from '../search/conditions.ts';
import { boundedSide } from '../wait-queue/number-bounds.ts';
import { plus } from '../wait-queue/reserved-amounts.ts';

const offsets = new FieldOffsets();

/** The template without its bounds on numbers. It matches the records that would serve a reader if they had enough. */
export function withoutBounds(template: Template): Template {
  return relax(template, (matcher) => boundedSide(matcher) !== undefined);
}

/**
 * The same for an increment. Its bounds on other fields stay, because they only select a record. `changed` are the fields
 * that its transaction has incremented before.
 */
export function withoutAmounts(
  template: Template,
  field: number,
  changed: readonly number[],
): Template {
  return relax(
    template,
    ({ kind }, at) => changed.includes(at) || (at === field && kind === 'number-range'),
  );
}

function relax(
  template: Template,
  isRelaxed: (matcher: CompiledMatcher, field: number) => boolean,
): Template {
  if (!template.alternatives.some(({ matchers }) => matchers.some(isRelaxed))) return template;
  const alternatives = template.alternatives.map((pattern) => ({
    ...pattern,
    matchers: pattern.matchers.map((each, field) =>
      isRelaxed(each, field) ? ({ kind: 'any' } as const) : each,
    ),
  }));
  return new Template(template, alternatives);
}

/** A record as a waiting increment will find it, after the earlier ones of its transaction. */
export function afterEarlier(
  earlier: readonly EarlierIncrement[] | undefined,
  tuple: TupleId,
  bytes: Uint8Array,
  meter: Meter,
): Uint8Array {
  let next = bytes;
  for (const each of earlier ?? [])
    if (each.tuple === tuple) next = plus(next, each.field, each.delta, meter);
  return next;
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

export function matches(template: Template, bytes: Uint8Array, meter: Meter): boolean {
  meter.add(rowBytes);
  return matchTuple(template, bytes, offsets.scan(bytes), meter);
}

/** An int or a float, as a double. That is exact enough to choose whom to wake. */
export function amountOf(value: Value | undefined): number {
  return Number(numberOf(value ?? 0) ?? 0);
}
