/** Cancels, deletes or retries the matching jobs of some partitions, in one or two rounds (protocol B1). */
import { errorRow } from '@tuplet/proto';
import type { CallId, PartitionId, SpaceId } from '../../../../base/ids.ts';
import { type Failure, isFailure, outcomeUnknown, partlyDone } from '../../../../schema/failure.ts';
import type {
  FromLeader,
  Sweep,
  SweepRound,
  ToLeader,
} from '../../../../schema/gen/coordination.ts';
import type { CallPorts } from '../requests/call.ts';
import { RepeatableCall } from '../requests/repeatable-call.ts';
import type { Answer } from '../requests/request.ts';

/** The partitions that can have matches in one layout. */
export interface SweepPlan {
  readonly partitions: readonly PartitionId[];
  /** See `RoutedSpace.layout`. */
  readonly layout: number | undefined;
}

/** The same call continues after a split or a merge, because a new one would forget how many jobs it has changed. */
export class SweepCall extends RepeatableCall {
  readonly query: { readonly space: SpaceId };
  readonly #sweep: Pick<Sweep, 'selection' | 'change' | 'request'>;
  readonly #planAgain: () => SweepPlan | Failure;
  #plan: SweepPlan;
  #round: SweepRound;
  /** Whether a job may have escaped through a partition that has a new leader. */
  #hasGap = false;
  /** The layout that the next plan needs. */
  #layout = 0;
  /** What the leaders have reported for this attempt. A failover can lose a report. */
  #count = 0;
  /** What each partition has stored for all attempts. */
  readonly #totals = new Map<PartitionId, number>();

  /** `planAgain` uses this node's present map. */
  constructor(
    ports: CallPorts,
    number: CallId,
    sweep: Pick<Sweep, 'selection' | 'change' | 'request'>,
    plan: SweepPlan,
    planAgain: () => SweepPlan | Failure,
  ) {
    super(ports, number, plan.partitions);
    this.query = { space: sweep.selection.space };
    this.#sweep = sweep;
    this.#plan = plan;
    this.#planAgain = planAgain;
    this.#round = this.#firstRound();
  }

  override receive(message: FromLeader): void {
    if (message.kind !== 'counted') super.receive(message);
    else if (message.totalOf === undefined) this.#count += message.count;
    else
      this.#totals.set(
        message.totalOf,
        Math.max(message.count, this.#totals.get(message.totalOf) ?? 0),
      );
  }

  moved(partition: PartitionId, layout: number): boolean {
    // A late answer can be about an earlier plan.
    if (layout <= (this.#plan.layout ?? 0) || !this.open.delete(partition)) return true;
    this.#hasGap = true;
    this.#layout = Math.max(this.#layout, layout);
    if (this.open.size === 0) this.end({ kind: 'counted', count: this.#count });
    return true;
  }

  protected override messageTo(_: PartitionId, call: CallId): ToLeader {
    return { kind: 'sweep', call, ...this.#sweep, round: this.#round, layout: this.#plan.layout };
  }

  protected override gather(message: FromLeader): Answer | undefined {
    if (message.kind === 'nothing') this.#hasGap = true;
    else if (message.kind !== 'done') return undefined;
    const stored = this.#totals.values().reduce((sum, count) => sum + count, 0);
    return { kind: 'counted', count: Math.max(this.#count, stored) };
  }

  protected override end(answer: Answer): void {
    if (isFailure(answer)) this.abandon();
    const mayHaveActed = this.#plan.partitions.length > 1 || this.#count > 0;
    if (isFailure(answer) && mayHaveActed && errorRow(answer.reason).retryable)
      super.end(errorRow(answer.reason).definite ? partlyDone(answer) : answer);
    else if (answer.kind !== 'counted') super.end(answer);
    else if (this.#hasGap) this.ports.afterLayout(this.#layout, () => this.#beginAgain());
    else if (this.#round === 'first') this.#begin('last');
    else super.end(answer);
  }

  override giveUp(): void {
    const [partition = this.#plan.partitions[0] as PartitionId] = this.open.keys();
    if (this.#count > 0 || this.open.size === 0) this.end(outcomeUnknown(partition));
    else super.giveUp();
  }

  endWait(): void {
    const [partition = this.#plan.partitions[0] as PartitionId] = this.open.keys();
    this.end(outcomeUnknown(partition));
  }

  cancel(): void {
    this.abandon();
    this.end({ kind: 'cancelled' });
  }

  abandon(): void {
    this.#round = 'cancelled';
    for (const partition of this.#plan.partitions)
      this.ports.send(partition, this.messageTo(partition, this.number));
  }

  #firstRound(): SweepRound {
    const isOneRound = this.#plan.partitions.length === 1 || this.#sweep.change.kind === 'retry';
    return isOneRound ? 'only' : 'first';
  }

  #beginAgain(): void {
    if (this.#round === 'cancelled') return;
    const plan = this.#planAgain();
    if (isFailure(plan)) this.end(plan);
    else {
      this.#plan = plan;
      this.#hasGap = false;
      this.#begin(this.#firstRound());
    }
  }

  #begin(round: SweepRound): void {
    this.#round = round;
    for (const partition of this.#plan.partitions) this.open.set(partition, undefined);
    this.start();
  }
}
