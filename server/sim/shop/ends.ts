/** The requests with which clients of a router end their claims. */
import {
  commitOf,
  type Request,
  type RequestedChange,
  type SettleItem,
  type SpaceRef,
  transactionOf,
} from '../../src/node/calls/router/requests/request.ts';
import type { Place } from '../../src/schema/gen/log.ts';
import type { StoredTuple } from '../../src/schema/gen/results.ts';

export type ClaimEnd =
  | SettleItem['outcome']
  | { readonly kind: 'complete'; readonly changes: readonly RequestedChange[] };

export function endOf(
  space: SpaceRef,
  { id: tuple, revision }: StoredTuple,
  end: ClaimEnd,
): Request {
  if (end.kind === 'complete') {
    const claim = { kind: 'claim', claim: { tuple, revision } } as const;
    return commitOf(space, transactionOf([claim, ...end.changes]));
  }
  const items = [{ tuple, revision, outcome: end }];
  return { kind: 'settle', space, operation: undefined, items, many: false };
}

/** The place with which a woken job runs. The edge derives it in the same way. */
export function placeOf({ id, writtenAtMs, job }: StoredTuple): Place | undefined {
  const { isWoken, name, need, kept, priority } = job?.wait ?? {};
  if (!isWoken || name !== '' || need === undefined) return undefined;
  return { owner: id, isJob: true, priority, sinceMs: writtenAtMs, need, kept };
}
