/** The requests with which clients of a router end their claims. */
import {
  commitOf,
  type Request,
  type RequestedChange,
  type SettleItem,
  type SpaceRef,
  transactionOf,
} from '../../src/node/router/request.ts';
import type { StoredTuple } from '../../src/schema/gen/results.ts';

export type ClaimEnd =
  | SettleItem['outcome']
  | { readonly kind: 'complete'; readonly changes: readonly RequestedChange[] };

export function endOf(space: SpaceRef, { id: tuple, revision }: StoredTuple, end: ClaimEnd): Request {
  if (end.kind === 'complete') {
    const claim = { kind: 'claim', claim: { tuple, revision } } as const;
    return commitOf(space, transactionOf([claim, ...end.changes]));
  }
  const items = [{ tuple, revision, outcome: end }];
  return { kind: 'settle', space, operation: undefined, items, many: false };
}
