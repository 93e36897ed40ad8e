import { groupBy } from '../../../base/group-by.ts';
import type { CallId, PartitionId } from '../../../base/ids.ts';
import type { FromLeader, ToLeader, Validate } from '../../../schema/gen/coordination.ts';
import type { ReadId } from '../../../schema/gen/log.ts';
import type { CallPorts } from '../call.ts';
import { SearchCall } from '../kinds/reading.ts';
import type { Answer } from '../request.ts';

const unchanged: Answer = { kind: 'committed' };

/**
 * The commit of a transaction without changes (protocol T7, T9). Each read was valid from its answer until now, so all
 * of them were valid when the call began.
 */
export class ValidateCall extends SearchCall {
  readonly query: Omit<Validate, 'kind' | 'call'>;
  readonly #reads: ReadonlyMap<PartitionId, readonly ReadId[]>;

  constructor(ports: CallPorts, number: CallId, asked: Omit<Validate, 'kind' | 'call'>) {
    const reads = groupBy(asked.reads, ({ partition }) => partition);
    super(ports, number, reads.keys());
    this.query = asked;
    this.#reads = reads;
  }

  override start(): void {
    if (this.open.size > 0) super.start();
    else if (!this.query.waits) this.end(unchanged);
  }

  endWait(): void {
    this.end(unchanged);
  }

  cancel(): void {
    this.end({ kind: 'cancelled' });
  }

  protected override messageTo(partition: PartitionId, call: CallId): ToLeader {
    return { kind: 'validate', call, ...this.query, reads: this.#reads.get(partition) ?? [] };
  }

  protected override gather({ kind }: FromLeader): Answer | undefined {
    return kind === 'done' ? unchanged : undefined;
  }
}
