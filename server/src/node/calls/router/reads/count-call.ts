/** Counts and aggregates the matches of one or more partitions. */
import { encodeValue } from '@tuplet/proto';
import { ExactSum } from '../../../../base/exact-sum.ts';
import type { CallId, PartitionId } from '../../../../base/ids.ts';
import { invalid } from '../../../../schema/failure.ts';
import type { Count, FromLeader, ToLeader } from '../../../../schema/gen/coordination.ts';
import type { CallPorts } from '../requests/call.ts';
import type { Answer, PartitionSearch } from '../requests/request.ts';
import { SearchCall } from './search-call.ts';
import type { TransactionRead } from './transaction-read.ts';

/**
 * Counts the matches in one partition, or in all partitions that can contain a match. Outside
 * a transaction, each partition counts at a different time.
 */
export class CountCall extends SearchCall {
  readonly #request: Omit<Count, 'kind' | 'call'>;
  readonly #searches: PartitionSearch[] = [];
  #count = 0;
  readonly #sum = new ExactSum();
  #hasOther = false;

  constructor(
    ports: CallPorts,
    number: CallId,
    partitions: readonly PartitionId[],
    request: Omit<Count, 'kind' | 'call'>,
    transaction?: TransactionRead,
  ) {
    super(ports, number, partitions, transaction);
    this.#request = request;
  }

  protected override messageTo(partition: PartitionId, call: CallId): ToLeader {
    return {
      kind: 'count',
      call,
      ...this.#request,
      transaction: this.transaction?.readingIn(partition),
    };
  }

  protected override gather(message: FromLeader): Answer | undefined {
    if (message.kind !== 'counted') return undefined;
    const { partition, count, plan, sum } = message;
    this.#count += count;
    if (sum !== undefined) {
      this.#sum.addPart(sum);
      this.#hasOther ||= sum.hasOther === true;
      return this.#sumAnswer();
    }
    if (this.#request.explains !== true) return { kind: 'counted', count: this.#count };
    if (plan !== undefined) this.#searches.push({ partition, matches: count, ...plan });
    return { kind: 'counted', count: this.#count, searches: this.#searches };
  }

  /** Semantics 3.41: a sum that left out these matches would look right. */
  #sumAnswer(): Answer {
    if (!this.#hasOther) return { kind: 'aggregated', value: encodeValue(this.#sum.value) };
    const message = `field ${this.#request.summed?.text} of a match is not a number; store amounts as numbers, such as cents, or narrow the template`;
    return invalid('FIELD_MISMATCH', 'field', message);
  }
}
