/** Reads pages of matches, counts them, and aggregates their fields. */
import { decodeValue, manyMax } from '@tuplet/proto';
import { AggregateKind } from '@tuplet/proto/contract';
import {
  type Checks,
  callChecks,
  checkField,
  checkText,
  countChecks,
  type Field,
  type ManyOptions,
  manyChecks,
  type OrderOptions,
  orderChecks,
  type ReadOptions,
  type SelectOptions,
  toStates,
} from '../base/options.ts';
import { prepare, toSearch } from '../calls/request-fields.ts';
import type { SpaceCalls } from '../calls/space-calls.ts';
import { tupleOf } from '../tuples/answers.ts';
import { fromStored, type Value } from '../tuples/value.ts';

/** Options of `readPage`. */
export interface PageOptions
  extends Omit<ReadOptions, 'waitMs'>,
    OrderOptions,
    Pick<ManyOptions, 'limit'> {
  /** The cursor of the last page. Keep the template and the order the same. Default: the first page. */
  readonly cursor?: string | undefined;
}
export const pageChecks: Checks<PageOptions> = {
  ...countChecks,
  ...orderChecks,
  limit: manyChecks.limit,
  cursor: checkText,
};

/** Some of the tuples that match. */
export interface Page<Tuple> {
  readonly tuples: Tuple[];
  /** Pass it to get the next page, which can be empty. Undefined: no more tuples match. */
  readonly cursor: string | undefined;
}

export function readPage<Tuple>(
  calls: SpaceCalls,
  template: unknown,
  options: PageOptions | undefined,
): Promise<Page<Tuple>> {
  const prepared = prepare(template);
  const request = {
    ...toSearch(prepared, options),
    limit: options?.limit ?? manyMax,
    page: { kind: 'pageToken', value: options?.cursor ?? '' } as const,
  };
  return calls.send('read', request, options, ({ found, nextPageToken }) => ({
    tuples: found.map((stored) => tupleOf(stored, calls.converter(prepared)) as Tuple),
    cursor: nextPageToken || undefined,
  }));
}

/** Counts matching tuples, or all tuples without a template. */
export function count(
  calls: SpaceCalls,
  template: unknown,
  options: Omit<ReadOptions, 'waitMs'> | undefined,
): Promise<number> {
  const request = {
    template: template === undefined ? null : prepare(template).encode(),
    states: toStates(options?.states),
    failed: options?.failed,
  };
  return calls.send('count', request, options, (response) => response.count);
}

const aggregateKinds = { sum: AggregateKind.SUM, min: AggregateKind.MIN, max: AggregateKind.MAX };
export type Aggregate = 'sum' | 'min' | 'max';
export const aggregateChecks: Checks<SelectOptions> = { ...callChecks, states: countChecks.states };

export function aggregate(
  calls: SpaceCalls,
  name: Aggregate,
  { template, field }: { readonly template: unknown; readonly field: Field },
  options: SelectOptions | undefined,
): Promise<Value | undefined> {
  checkField('field', field);
  const states = toStates(options?.states);
  const prepared = prepare(template);
  const request = {
    template: prepared.encode(),
    kind: aggregateKinds[name],
    field: prepared.pathOf(field),
    states,
  };
  return calls.send('aggregate', request, options, ({ value }) =>
    value === null ? undefined : fromStored(decodeValue(value)),
  );
}
