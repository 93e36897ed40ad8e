/** A change in one or more partitions. If one of them splits, its part is planned again (protocol Y4). */
import type { CallId, PartitionId, Term } from '../../../base/ids.ts';
import { descendants } from '../../../core/cluster/lineage.ts';
import type { FromLeader } from '../../../schema/gen/coordination.ts';
import type { Operation } from '../../../schema/gen/log.ts';
import type { Split } from '../../../schema/gen/map.ts';
import type { Result } from '../../../schema/gen/results.ts';
import type { Call, CallPorts } from '../call.ts';
import { type Failure, isFailure, outcomeUnknown } from '../failure.ts';
import type { Answer } from '../request.ts';
import type { RoutedSpace, SpaceDirectory } from '../routing.ts';
import { MutationCall, type Part } from './mutation.ts';

/** How a part has ended. */
export interface PartOutcome<Its extends Part = Part> {
  readonly part: Its;
  readonly outcome: Result | Failure;
}

/** The parts of a change in one layout. */
export interface ChangePlan<Its extends Part = Part> {
  readonly parts: readonly Its[];
  readonly splits: readonly Split[];
}

interface Planner<Its extends Part> {
  /** Plans the change with this node's present map. */
  plan(): ChangePlan<Its> | Failure;
  /** Combines the outcomes of all parts. */
  answer(outcomes: readonly PartOutcome<Its>[]): Answer;
}

/** What all changes need for their calls. */
export interface Changing {
  readonly ports: CallPorts;
  readonly spaces: SpaceDirectory;
  readonly number: CallId;
  readonly space: RoutedSpace;
  readonly operation: Operation | undefined;
}

/** Creates the call for a change, or returns why it has no plan. */
export function plannedCall<Its extends Part>(
  { ports, spaces, number, space, operation }: Changing,
  planIn: (space: RoutedSpace) => ChangePlan<Its> | Failure,
  answer: Planner<Its>['answer'],
): Call | Failure {
  const first = planIn(space);
  if (isFailure(first)) return first;
  const plan = (): ChangePlan<Its> | Failure => {
    const present = spaces.resolve(spaces.refTo(space.id));
    return isFailure(present) ? present : planIn(present);
  };
  return new ChangeCall(ports, number, operation, first.parts, { plan, answer });
}

/** The other parts can have had their effect already, so this call cannot simply begin again. */
class ChangeCall<Its extends Part> implements Call {
  readonly #ports: CallPorts;
  readonly #number: CallId;
  readonly #operation: Operation | undefined;
  readonly #planner: Planner<Its>;
  /** The parts without an outcome. */
  #open: readonly MutationCall[];
  readonly #outcomes: PartOutcome<Its>[] = [];

  constructor(
    ports: CallPorts,
    number: CallId,
    operation: Operation | undefined,
    parts: readonly Its[],
    planner: Planner<Its>,
  ) {
    this.#ports = ports;
    this.#number = number;
    this.#operation = operation;
    this.#planner = planner;
    this.#open = parts.map((part) => this.#mutationFor(part, false));
  }

  start(): void {
    for (const mutation of this.#open) mutation.start();
  }

  receive(message: FromLeader): void {
    this.#openIn(message.partition)?.receive(message);
  }

  moved(partition: PartitionId, child: PartitionId): boolean {
    const mutation = this.#openIn(partition);
    // A late answer can be about a part that is already planned again.
    if (mutation !== undefined && child > (mutation.part.layout ?? 0) && mutation.stop())
      this.#ports.afterSplit(child, () => this.#planAgain(mutation));
    return true;
  }

  newEpoch(partition: PartitionId, epoch: Term): void {
    this.#openIn(partition)?.newEpoch(partition, epoch);
  }

  linkBroken(partition: PartitionId): void {
    this.#openIn(partition)?.linkBroken(partition);
  }

  giveUp(): void {
    for (const mutation of this.#open) mutation.giveUp();
  }

  abandon(): void {
    this.#open = [];
  }

  #openIn(partition: PartitionId): MutationCall | undefined {
    return this.#open.find(({ part }) => part.partition === partition);
  }

  #planAgain(old: MutationCall): void {
    if (!this.#open.includes(old)) return;
    const { partition, layout = 0 } = old.part;
    const plan = this.#planner.plan();
    if (isFailure(plan)) {
      this.#settled(old.part as Its, old.isInDoubt ? outcomeUnknown(partition) : plan);
      return;
    }
    const heirs = descendants(plan.splits, partition, ({ child }) => child > layout);
    const added = plan.parts
      .filter((part) => heirs.includes(part.partition))
      .map((part) => this.#mutationFor(part, old.isInDoubt));
    this.#open = [...this.#open.filter((each) => each !== old), ...added];
    for (const mutation of added) mutation.start();
  }

  #mutationFor(part: Its, isInDoubt: boolean): MutationCall {
    const settled = (outcome: Result | Failure): void => this.#settled(part, outcome);
    const options = { part, operation: this.#operation, isInDoubt, settled };
    return new MutationCall(this.#ports, this.#number, options);
  }

  #settled(part: Its, outcome: Result | Failure): void {
    this.#outcomes.push({ part, outcome });
    this.#open = this.#open.filter((each) => each.part !== part);
    if (this.#open.length === 0)
      this.#ports.answer(this.#number, this.#planner.answer(this.#outcomes));
  }
}
