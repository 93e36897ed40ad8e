/** Checks the changes of a transaction, and divides them and its reads among their partitions. */

import {
  canonicalValue,
  commitHomeRanks,
  decodeValue,
  isProblem,
  numberOf,
  type Template,
} from '@tuplet/proto';
import { present } from '../../../../base/assert.ts';
import { addedCounter, counterOf, type PartitionId, type TupleId } from '../../../../base/ids.ts';
import { numberBytesMax } from '../../../../core/partition/grid/increment.ts';
import { type Failure, invalid, isFailure } from '../../../../schema/failure.ts';
import type { RequestedPart } from '../../../../schema/gen/coordination.ts';
import type { Action, FieldValue, PartChange, ReadId } from '../../../../schema/gen/log.ts';
import { describeRejection, rejected } from '../../../../schema/rejections.ts';
import type { RequestedChange, RequestedTransaction } from '../requests/request.ts';
import { type RoutedSpace, rejectedArgument } from './routing.ts';

/** What a change asks of one partition. */
interface Placed {
  readonly partition: PartitionId;
  readonly action: Action;
}

interface GrowingPart extends RequestedPart {
  readonly changes: PartChange[];
  readonly reads: ReadId[];
}

const changesTag = 'field 0 is the tag and cannot change; take the tuple and write a new one';
const namedTwice = 'an earlier change has the same claim; use `tx.complete` only for other claims';

/** Returns the parts, beginning with that of the home, or why a change is invalid. */
export function partsOf(
  space: RoutedSpace,
  { changes, reads, flushed }: RequestedTransaction,
): readonly RequestedPart[] | Failure {
  const parts = new Map<PartitionId, GrowingPart>();
  const partIn = (partition: PartitionId): GrowingPart => {
    const part = parts.get(partition) ?? { partition, changes: [], reads: [] };
    parts.set(partition, part);
    return part;
  };
  let home: Placed | undefined;
  const claimed = new Set<TupleId>();
  for (const [at, change] of changes.entries()) {
    const position = (flushed?.changes ?? 0) + at;
    const field = `transaction.changes[${position}]`;
    if (change.kind === 'claim') {
      if (claimed.has(change.claim.tuple)) return invalid('REQUEST_INVALID', field, namedTwice);
      claimed.add(change.claim.tuple);
    }
    const all = place(space, change, field);
    if (isFailure(all)) return all;
    for (const placed of all) {
      const { partition, action } = placed;
      const part = partIn(partition);
      // Claims come first: a transaction can change a claimed tuple only after it has presented the claim.
      if (action.kind === 'claim') part.changes.unshift({ position, action });
      else part.changes.push({ position, action });
      if (action.kind === 'take' && action.read !== undefined) part.reads.push(action.read);
      if (home === undefined || rankOf(action) > rankOf(home.action)) home = placed;
    }
  }
  for (const read of space.atHeirs(reads)) partIn(read.partition).reads.push(read);
  const first = home === undefined ? [] : [partIn(home.partition)];
  const others = [...parts.values()].filter((part) => part !== first[0]);
  return space.rejectionOfReads(reads, 'transaction.checks') ?? [...first, ...others];
}

function rankOf({ kind }: Action): number {
  return commitHomeRanks[kind === 'claim' ? 'complete' : kind];
}

function place(
  space: RoutedSpace,
  change: RequestedChange,
  field: string,
): readonly Placed[] | Failure {
  switch (change.kind) {
    case 'write':
    case 'put': {
      const placed = space.place(change.tuple, `${field}.${change.kind}.tuple`);
      return isFailure(placed)
        ? placed
        : [{ partition: placed.partition, action: { ...change, tuple: placed.tuple } }];
    }
    case 'delete': {
      const key = space.canonical(change.tag, change.key);
      return isFailure(key)
        ? key
        : [{ partition: space.partitionOfKey(key), action: { kind: 'delete', key } }];
    }
    case 'increment':
      return placeIncrement(space, change, `${field}.increment`);
    case 'update':
      return placeUpdate(space, change, `${field}.update`);
    case 'cancel': {
      if (counterOf(change.job) >= addedCounter)
        return { ...describeRejection(rejected('cancels-own')), field };
      const holders = space.holdersOfTuple(change.job, `${field}.cancel.tuple_id`);
      return isFailure(holders)
        ? holders
        : holders.map((partition) => ({ partition, action: change }));
    }
    case 'take':
      return (
        space.rejectionOfReads(change.reads, `${field}.take`) ??
        space
          .atHeirs(change.reads)
          .map((read) => ({ partition: read.partition, action: { kind: 'take', read } }))
      );
    default: {
      // Y7: each partition that can have the claim gets the change.
      const holders = space.holdersOfClaim(change.claim, field);
      if (isFailure(holders)) return holders;
      const action = {
        kind: 'claim',
        claim: change.claim,
        step: change.step,
        isWait: change.isWait,
        holders: holders.length,
      } as const;
      return holders.map((partition) => ({ partition, action }));
    }
  }
}

function placeIncrement(
  space: RoutedSpace,
  change: Extract<RequestedChange, { readonly kind: 'increment' }>,
  path: string,
): readonly Placed[] | Failure {
  const { field, willWait } = change;
  const guard = placeGuard(space, change.template, path);
  if (isFailure(guard)) return guard;
  if (field === 0) return invalid('ROUTE_CHANGES', `${path}.field`, changesTag);
  const delta = canonicalValue(change.delta);
  if (isProblem(delta)) return rejectedArgument(delta, `${path}.delta`);
  if (delta.length > numberBytesMax || numberOf(decodeValue(delta)) === undefined)
    return invalid('FIELD_MISMATCH', `${path}.delta`, 'delta must be an int or a float');
  const { partition, template } = guard;
  return [
    { partition, action: { kind: 'increment', template, field, delta: delta.slice(), willWait } },
  ];
}

function placeUpdate(
  space: RoutedSpace,
  change: Extract<RequestedChange, { readonly kind: 'update' }>,
  path: string,
): readonly Placed[] | Failure {
  const guard = placeGuard(space, change.template, path);
  if (isFailure(guard)) return guard;
  const fields: FieldValue[] = [];
  for (const [at, { field, value: given }] of change.fields.entries()) {
    if (field === 0) return invalid('ROUTE_CHANGES', `${path}.fields[${at}]`, changesTag);
    const value = canonicalValue(given);
    if (isProblem(value)) return rejectedArgument(value, `${path}.fields[${at}].value`);
    fields.push({ field, value: value.slice() });
  }
  const { partition, template } = guard;
  const { tupleBytesMax } = space.record.settings;
  return [{ partition, action: { ...change, template, fields, tupleBytesMax } }];
}

/** Compiles the template of an increment or an update, which must be pinned. */
function placeGuard(
  space: RoutedSpace,
  template: Uint8Array,
  path: string,
): { readonly partition: PartitionId; readonly template: Template } | Failure {
  // Copy the template, because the partition may decide later.
  const target = space.target(template.slice(), `${path}.template`);
  if (isFailure(target)) return target;
  // The leader checks the rest, so that the outcome does not depend on the layout.
  if (target.partitions.length > 1)
    return { ...describeRejection(rejected('open-key')), field: `${path}.template` };
  const partition = present(target.partitions[0], 'a pinned template must have a partition');
  return { partition, template: target.template };
}
