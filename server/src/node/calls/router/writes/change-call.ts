/** A change on its way to the leaders of its partitions. It is planned again if one splits or merges (protocol Y4). */
import type { CallId, PartitionId, Term } from '../../../../base/ids.ts';
import {
  type Failure,
  inDoubt,
  isFailure,
  noLeader,
  outcomeUnknown,
  rejectedBy,
  stopped,
} from '../../../../schema/failure.ts';
import type { Change, FromLeader } from '../../../../schema/gen/coordination.ts';
import type { Operation } from '../../../../schema/gen/log.ts';
import type { Result } from '../../../../schema/gen/results.ts';
import type { Call, CallPorts } from '../requests/call.ts';
import type { Answer } from '../requests/request.ts';
import type { RoutedSpace, SpaceDirectory } from '../routing/routing.ts';

/** What a change asks of one partition. */
export interface Part {
  readonly partition: PartitionId;
  readonly change: Change;
  /** See `RoutedSpace.layout`. */
  readonly layout: number | undefined;
}

/** How a part has ended. */
export interface PartOutcome {
  readonly part: Part;
  readonly outcome: Result | Failure;
}

/**
 * The parts of a change in one layout. Only a call by tuple id has several parts (Y5), and each is idempotent: a retry
 * either finds no tuple or has the same effect.
 */
export type ChangePlan = readonly Part[];

interface Planner {
  /** Plans the change again, with this node's present map. */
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

/** A part without an outcome. */
interface OpenPart {
  readonly part: Part;
  /** The epoch of the leader that may apply it. Undefined if none can. */
  sentTo: Term | undefined;
  /** The epoch of the first leader that was asked. */
  firstEpoch: number;
  /** When the change was first sent, in monotonic ms. */
  firstSentMs: number | undefined;
  /** Whether an earlier leader may have applied the change. */
  isInDoubt: boolean;
  /** Set when no leader will apply this part any more. */
  hasMoved: boolean;
}

function unsent(part: Part, isInDoubt = false, firstSentMs?: number): OpenPart {
  return { part, sentTo: undefined, firstEpoch: 0, firstSentMs, isInDoubt, hasMoved: false };
}

/**
 * Unlike other calls, a change cannot simply restart, because it may already have taken effect. It is resent only if it
 * has an operation id, so that the partition can deduplicate it, or if the last leader confirmed that it never logged
 * the change.
 */
export class ChangeCall implements Call {
  readonly #ports: CallPorts;
  readonly #number: CallId;
  readonly #operation: Operation | undefined;
  readonly #planner: Planner;
  #open: readonly OpenPart[];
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
    this.#open = parts.map((part) => unsent(part));
  }

  start(): void {
    for (const open of this.#open) {
      const epoch = this.#ports.epochOf(open.part.partition);
      if (epoch !== undefined) this.#send(open, epoch);
    }
  }

  receive(message: FromLeader): void {
    const open = this.#openIn(message.partition);
    // A late answer to an earlier plan.
    if (open === undefined || message.epoch < open.firstEpoch) return;
    switch (message.kind) {
      case 'result':
        this.#settle(open, message.result);
        return;
      case 'stop':
        this.#settle(open, stopped(message.why));
        return;
      case 'rejected':
        // A late answer of an earlier leader. The current one may have applied the change since then.
        if (message.epoch !== open.sentTo) return;
        // Even if this message had no effect, an earlier one may have had.
        this.#settle(
          open,
          open.isInDoubt || message.inDoubt === true ? inDoubt(message) : rejectedBy(message),
        );
        return;
      case 'not-leader':
        this.#notLeader(open, message.epoch, message.definite);
        return;
      default:
        return; // A late answer to another kind of call.
    }
  }

  moved(partition: PartitionId, layout: number): boolean {
    const open = this.#openIn(partition);
    // A late answer can be about an earlier plan.
    if (open === undefined || open.hasMoved || layout <= (open.part.layout ?? 0)) return true;
    open.hasMoved = true;
    open.sentTo = undefined;
    this.#layout = Math.max(this.#layout, layout);
    this.#continue();
    return true;
  }

  newEpoch(partition: PartitionId, epoch: Term): void {
    const open = this.#openIn(partition);
    if (open === undefined || open.hasMoved) return;
    if (open.sentTo !== undefined && epoch <= open.sentTo) return;
    if (open.sentTo !== undefined) open.isInDoubt = true;
    if (this.#mayResend(open)) this.#send(open, epoch);
    else this.#fail(open);
  }

  linkBroken(partition: PartitionId): void {
    const open = this.#openIn(partition);
    if (open?.sentTo === undefined) return;
    open.sentTo = undefined;
    open.isInDoubt = true;
    if (!this.#mayResend(open)) this.#fail(open);
  }

  giveUp(): void {
    for (const open of this.#open) this.#fail(open);
  }

  abandon(): void {
    this.#open = [];
  }

  #openIn(partition: PartitionId): OpenPart | undefined {
    return this.#open.find(({ part }) => part.partition === partition);
  }

  #mayResend({ isInDoubt }: OpenPart): boolean {
    return !isInDoubt || this.#operation !== undefined;
  }

  #send(open: OpenPart, epoch: Term): void {
    const { partition, change, layout } = open.part;
    const nowMs = this.#ports.nowMs();
    open.sentTo = epoch;
    open.firstEpoch ||= epoch;
    open.firstSentMs ??= nowMs;
    this.#ports.send(partition, {
      kind: 'mutate',
      call: this.#number,
      operation: this.#operation,
      epoch,
      change,
      layout,
      waitedMs: Math.max(0, Math.floor(nowMs - open.firstSentMs)) || undefined,
    });
  }

  #notLeader(open: OpenPart, epoch: Term, isDefinite: boolean): void {
    if (open.sentTo === undefined || epoch < open.sentTo) return;
    open.sentTo = undefined;
    if (!isDefinite) open.isInDoubt = true;
    const present = this.#ports.epochOf(open.part.partition);
    if (!this.#mayResend(open)) this.#fail(open);
    else if (present !== undefined && present > epoch) this.#send(open, present);
  }

  #fail(open: OpenPart): void {
    const { partition } = open.part;
    const isUnsure = open.isInDoubt || open.sentTo !== undefined;
    this.#settle(open, isUnsure ? outcomeUnknown(partition) : noLeader(partition));
  }

  #settle(settled: OpenPart, outcome: Result | Failure): void {
    this.#outcomes.push({ part: settled.part, outcome });
    this.#open = this.#open.filter((each) => each !== settled);
    this.#continue();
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
      for (const open of earlier)
        this.#settle(open, isInDoubt ? outcomeUnknown(open.part.partition) : plan);
    else {
      this.#open = plan.map((part) => unsent(part, isInDoubt, earlier[0]?.firstSentMs));
      this.start();
    }
  }
}
