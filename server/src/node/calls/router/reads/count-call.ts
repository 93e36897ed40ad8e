/** Counts and aggregates the matches of one or more partitions. */
import { encodeValue } from '@tuplet/proto';
import { ExactSum } from '../../../../base/exact-sum.ts';
import type { CallId, PartitionId } from '../../../../base/ids.ts';
import type { Count, FromLeader, ToLeader } from '../../../../schema/gen/coordination.ts';
import type { CallPorts } from '../context/call.ts';
import type { Answer, PartitionSearch } from '../context/request.ts';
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
      return { kind: 'aggregated', value: encodeValue(this.#sum.value) };
    }
    if (this.#request.explains !== true) return { kind: 'counted', count: this.#count };
    if (plan !== undefined) this.#searches.push({ partition, matches: count, ...plan });
    return { kind: 'counted', count: this.#count, searches: this.#searches };
  }
}
