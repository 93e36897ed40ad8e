import type { CallId, PartitionId, SpaceId } from '../../../base/ids.ts';
import type { FromLeader, Sweep, SweepRound, ToLeader } from '../../../schema/gen/coordination.ts';
import type { CallPorts } from '../call.ts';
import { isFailure, outcomeUnknown } from '../failure.ts';
import type { Answer } from '../request.ts';
import { RepeatableCall } from './repeatable-call.ts';

/** Cancels, stops or retries the matching jobs of some partitions, in one or two rounds (protocol B1). */
export class SweepCall extends RepeatableCall {
  readonly query: { readonly space: SpaceId };
  readonly #partitions: readonly PartitionId[];
  readonly #sweep: Pick<Sweep, 'selection' | 'change'>;
  #round: SweepRound;
  /** Whether a new leader has missed the first round. A job may have escaped through its partition. */
  #hasGap = false;
  #count = 0;

  constructor(
    ports: CallPorts,
    number: CallId,
    partitions: readonly PartitionId[],
    sweep: Pick<Sweep, 'selection' | 'change'>,
  ) {
    super(ports, number, partitions);
    this.query = { space: sweep.selection.space };
    this.#partitions = partitions;
    this.#sweep = sweep;
    this.#round = partitions.length === 1 || sweep.change.kind === 'retry' ? 'only' : 'first';
  }

  protected override messageTo(_: PartitionId, call: CallId): ToLeader {
    return { kind: 'sweep', call, ...this.#sweep, round: this.#round };
  }

  protected override gather(message: FromLeader): Answer | undefined {
    if (message.kind === 'counted') this.#count += message.count;
    else if (message.kind === 'nothing') this.#hasGap = true;
    else return undefined;
    return { kind: 'counted', count: this.#count };
  }

  protected override end(answer: Answer): void {
    if (isFailure(answer)) this.abandon();
    if (answer.kind !== 'counted' || (this.#round !== 'first' && !this.#hasGap)) {
      super.end(answer);
      return;
    }
    this.#round = this.#hasGap ? 'first' : 'last';
    this.#hasGap = false;
    for (const partition of this.#partitions) this.open.set(partition, undefined);
    this.start();
  }

  endWait(): void {
    const [partition] = this.open.keys();
    if (partition !== undefined) this.end(outcomeUnknown(partition));
  }

  cancel(): void {
    this.abandon();
    this.end({ kind: 'cancelled' });
  }

  abandon(): void {
    this.#round = 'cancelled';
    for (const partition of this.#partitions)
      this.ports.send(partition, this.messageTo(partition, this.number));
  }
}
