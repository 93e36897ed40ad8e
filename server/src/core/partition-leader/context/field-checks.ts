/** Rejects searches that contradict the named fields of their tags (semantics 7.16). */
import { type FieldPath, fixedValue, keyOfStored, type Template } from '@tuplet/proto';
import type { SpaceId } from '../../../base/ids.ts';
import type { StoredRejection } from '../../../schema/gen/log.ts';
import type { LeaderBasics } from './leader-basics.ts';
import { isOwn } from './own-definitions.ts';

/** The parts of a call that name fields. */
export interface FieldUse {
  readonly space: SpaceId;
  readonly template?: Template | undefined;
  readonly order?: { readonly field: FieldPath } | undefined;
  /** The field that it adds up or increments. */
  readonly summed?: FieldPath | undefined;
}

/** Checks the alternatives that have a plain tag. Returns undefined if they fit. */
export function fieldMismatch(
  context: LeaderBasics,
  { space, template, order, summed }: FieldUse,
): StoredRejection | undefined {
  const { definitions } = context.state;
  if (template === undefined || !definitions.hasSpace(space)) return undefined;
  for (const pattern of template.alternatives) {
    const tag = fixedValue(pattern.matchers[0]);
    const defined = tag && definitions.ofKey(space, keyOfStored(tag.bytes, tag.start, tag.end));
    if (!defined?.fields) continue;
    const { fields } = defined;
    const mismatch =
      fields.checkPattern(pattern) ??
      (order && fields.checkPath(order.field)) ??
      (summed && fields.checkNumber(summed));
    if (mismatch !== undefined && isOwn(context, defined)) return mismatch;
  }
  return undefined;
}
