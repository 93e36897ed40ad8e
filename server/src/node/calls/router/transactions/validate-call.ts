import type { CallId, PartitionId } from '../../../../base/ids.ts';
import { type Failure, isFailure } from '../../../../schema/failure.ts';
import type { FromLeader, ToLeader, Validate } from '../../../../schema/gen/coordination.ts';
import type { ReadId } from '../../../../schema/gen/log.ts';
import { SearchCall } from '../reads/search-call.ts';
import type { CallPorts } from '../requests/call.ts';
import type { Answer } from '../requests/request.ts';

const unchanged: Answer = { kind: 'committed' };
const lastRun: Failure = {
  reason: 'CONFLICT',
  message: 'the wait is over; run the transaction once more',
};

/**
 * The commit of a transaction without changes, or its wait (protocol T7, Q1 to Q9). Each read was valid from its answer
 * until now, so all of them were valid when the call began.
 */
export class ValidateCall extends SearchCall {
  query: Omit<Validate, 'kind' | 'call'>;
  readonly #reads: ReadonlyMap<PartitionId, readonly ReadId[]>;
  #runsAgain = false;

  /** `awaited`: the partitions in which it waits for its turn. */
  constructor(
    ports: CallPorts,
    number: CallId,
    asked: Omit<Validate, 'kind' | 'call'>,
    awaited: readonly PartitionId[],
  ) {
    const reads = Map.groupBy(asked.reads, ({ partition }) => partition);
    super(ports, number, [...reads.keys(), ...awaited]);
    this.query = asked;
    this.#reads = reads;
  }

  override start(): void {
    if (this.open.size > 0) super.start();
    else if (!this.query.waits) this.end(unchanged);
  }

  /** A match or a change that has come in time must win. */
  endWait(): void {
    const { place, isProcedure } = this.query;
    if (place !== undefined) this.end(lastRun);
    // A procedure searches once more by itself.
    else if (isProcedure) this.end(unchanged);
    else {
      this.query = { ...this.query, waits: false };
      this.start();
    }
  }

  cancel(): void {
    this.end({ kind: 'cancelled' });
  }

  protected override end(answer: Answer): void {
    this.#runsAgain =
      this.query.place !== undefined && isFailure(answer) && answer.reason === 'CONFLICT';
    super.end(answer);
  }

  protected override cancelIn(partition: PartitionId): void {
    if (this.open.get(partition) === undefined) return;
    const runsAgain = this.#runsAgain || undefined;
    this.ports.send(partition, { kind: 'cancel-read', call: this.number, runsAgain });
  }

  protected override messageTo(partition: PartitionId, call: CallId): ToLeader {
    return { kind: 'validate', call, ...this.query, reads: this.#reads.get(partition) ?? [] };
  }

  protected override gather({ kind }: FromLeader): Answer | undefined {
    return kind === 'done' ? unchanged : undefined;
  }
}
