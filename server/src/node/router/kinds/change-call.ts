/** A change, which is planned again if one of its partitions splits or merges (protocol Y4). */
import type { CallId, PartitionId, Term } from '../../../base/ids.ts';
import type { FromLeader } from '../../../schema/gen/coordination.ts';
import type { Operation } from '../../../schema/gen/log.ts';
import type { Result } from '../../../schema/gen/results.ts';
import type { Call, CallPorts } from '../call.ts';
import { type Failure, isFailure, outcomeUnknown } from '../failure.ts';
import type { Answer } from '../request.ts';
import type { RoutedSpace, SpaceDirectory } from '../routing.ts';
import { MutationCall, type Part } from './mutation.ts';

/** How a part has ended. */
export interface PartOutcome {
  readonly part: Part;
  readonly outcome: Result | Failure;
}

/**
 * The parts of a change in one layout. Only a call by id has several (Y5). Repeating one of these is harmless, because
 * it either finds no tuple, or has the same effect again.
 */
export type ChangePlan = readonly Part[];

interface Planner {
  /** Plans the change with this node's present map. */
  plan(): ChangePlan | Failure;
  /** Combines the outcomes of all parts, also those of earlier plans. */
  answer(outcomes: readonly PartOutcome[]): Answer;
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
export function plannedCall(
  { ports, spaces, number, space, operation }: Changing,
  planIn: (space: RoutedSpace) => ChangePlan | Failure,
  answer: Planner['answer'],
): Call | Failure {
  const first = planIn(space);
  if (isFailure(first)) return first;
  const plan = (): ChangePlan | Failure => {
    const present = spaces.resolve(spaces.refTo(space.id));
    return isFailure(present) ? present : planIn(present);
  };
  return new ChangeCall(ports, number, operation, first, { plan, answer });
}

/** Unlike other calls, it cannot simply begin again, because it must remember whether it may have had an effect. */
class ChangeCall implements Call {
  readonly #ports: CallPorts;
  readonly #number: CallId;
  readonly #operation: Operation | undefined;
  readonly #planner: Planner;
  /** The parts without an outcome. */
  #open: readonly MutationCall[];
  readonly #outcomes: PartOutcome[] = [];
  /** The layout that the next plan needs. */
  #layout = 0;

  constructor(
    ports: CallPorts,
    number: CallId,
    operation: Operation | undefined,
    parts: ChangePlan,
    planner: Planner,
  ) {
    this.#ports = ports;
    this.#number = number;
    this.#operation = operation;
    this.#planner = planner;
    this.#open = parts.map((part) => this.#mutationFor(part, []));
  }

  start(): void {
    for (const mutation of this.#open) mutation.start();
  }

  receive(message: FromLeader): void {
    this.#openIn(message.partition)?.receive(message);
  }

  moved(partition: PartitionId, layout: number): boolean {
    const mutation = this.#openIn(partition);
    // A late answer can be about an earlier plan.
    if (mutation === undefined || mutation.hasMoved || layout <= (mutation.part.layout ?? 0))
      return true;
    mutation.stop();
    this.#layout = Math.max(this.#layout, layout);
    this.#continue();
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

  /** A new plan waits for all parts. Otherwise a late answer could be mistaken for an answer to the new plan. */
  #continue(): void {
    const open = this.#open;
    if (open.length === 0) this.#ports.answer(this.#number, this.#planner.answer(this.#outcomes));
    else if (open.every(({ hasMoved }) => hasMoved))
      this.#ports.afterLayout(this.#layout, () => open === this.#open && this.#planAgain());
  }

  #planAgain(): void {
    const earlier = this.#open;
    const isInDoubt = earlier.some((each) => each.isInDoubt);
    const plan = this.#planner.plan();
    if (isFailure(plan))
      for (const { part } of earlier)
        this.#settled(part, isInDoubt ? outcomeUnknown(part.partition) : plan);
    else {
      this.#open = plan.map((part) => this.#mutationFor(part, earlier));
      this.start();
    }
  }

  #mutationFor(part: Part, earlier: readonly MutationCall[]): MutationCall {
    const settled = (outcome: Result | Failure): void => this.#settled(part, outcome);
    const options = { part, operation: this.#operation, earlier, settled };
    return new MutationCall(this.#ports, this.#number, options);
  }

  #settled(part: Part, outcome: Result | Failure): void {
    this.#outcomes.push({ part, outcome });
    this.#open = this.#open.filter((each) => each.part !== part);
    this.#continue();
  }
}
