/**
 * Computes the members of a group after a change, and rejects invalid changes (Ongaro 2014 §4). A
 * simple change adds or removes at most one voter, so that old and new majorities overlap. All
 * others use a joint configuration.
 */
import { unreachable } from '../../base/assert.ts';
import { ascending, assertConfiguration, type Configuration, isJoint } from './configuration.ts';

/**
 * What a step does with a replica. `update` changes no replica. It only carries the context of a
 * change.
 */
export const StepKind = { voter: 0, learner: 1, remove: 2, update: 3 } as const;
export type StepKind = (typeof StepKind)[keyof typeof StepKind];

/** The part of a change that affects one replica. Steps for replica 0 are ignored. */
export interface ChangeStep {
  readonly kind: StepKind;
  readonly replica: number;
}

/**
 * `auto`: changes the configuration directly if there is only one step, otherwise like `implicit`.
 * `implicit`: uses a joint configuration, which the leader leaves automatically. `explicit`: uses a
 * joint configuration that stays until an empty change ends it.
 */
export const Transition = { auto: 0, implicit: 1, explicit: 2 } as const;
export type Transition = (typeof Transition)[keyof typeof Transition];

/** A proposed change. Without steps and with `auto`, it ends the joint configuration. */
export interface Change {
  readonly transition: Transition;
  readonly steps: readonly ChangeStep[];
  /** Data for the caller. Raft ignores it. */
  readonly context: Uint8Array;
}

export type ChangeRejection =
  'already joint' | 'not joint' | 'joint needs voters' | 'no voters left' | 'more than one voter';

export type ChangeOutcome =
  | { readonly kind: 'changed'; readonly configuration: Configuration }
  | { readonly kind: 'rejected'; readonly reason: ChangeRejection };

/** Whether a change ends a joint configuration. */
export function leavesJoint({ transition, steps }: Change): boolean {
  return steps.length === 0 && transition === Transition.auto;
}

/** Whether a change starts a joint configuration. */
function entersJoint({ transition, steps }: Change): boolean {
  return transition !== Transition.auto || steps.length > 1;
}

/** Applies a change and returns the new configuration, or why the change is invalid. */
export function applyChange(from: Configuration, change: Change): ChangeOutcome {
  if (leavesJoint(change)) return leaveJoint(from);
  if (entersJoint(change)) {
    return enterJoint(from, change.steps, change.transition !== Transition.explicit);
  }
  return changeSimply(from, change.steps);
}

/** Applies steps that add or remove at most one voter. */
export function changeSimply(from: Configuration, steps: readonly ChangeStep[]): ChangeOutcome {
  if (isJoint(from)) return rejected('already joint');
  const draft = new Draft(from);
  for (const step of steps) draft.take(step);
  if (draft.voters.size === 0) return rejected('no voters left');
  if (movedVoters(from.voters, draft.voters) > 1) return rejected('more than one voter');
  return changed(draft, false);
}

/**
 * Starts a joint configuration: the current voters become the outgoing half, and the steps change
 * the incoming half.
 */
export function enterJoint(
  from: Configuration,
  steps: readonly ChangeStep[],
  autoLeave: boolean,
): ChangeOutcome {
  if (isJoint(from)) return rejected('already joint');
  if (from.voters.length === 0) return rejected('joint needs voters');
  const draft = new Draft({ ...from, outgoing: from.voters });
  for (const step of steps) draft.take(step);
  if (draft.voters.size === 0) return rejected('no voters left');
  return changed(draft, autoLeave);
}

/**
 * Ends a joint configuration: drops the outgoing half, and turns the replicas in `learnersNext`
 * into learners.
 */
export function leaveJoint(from: Configuration): ChangeOutcome {
  if (!isJoint(from)) return rejected('not joint');
  const draft = new Draft(from);
  for (const id of draft.learnersNext) draft.learners.add(id);
  draft.learnersNext.clear();
  draft.outgoing.clear();
  return changed(draft, false);
}

/** A configuration that is being changed. */
class Draft {
  readonly voters: Set<number>;
  readonly outgoing: Set<number>;
  readonly learners: Set<number>;
  readonly learnersNext: Set<number>;

  constructor(from: Configuration) {
    this.voters = new Set(from.voters);
    this.outgoing = new Set(from.outgoing);
    this.learners = new Set(from.learners);
    this.learnersNext = new Set(from.learnersNext);
  }

  take({ kind, replica }: ChangeStep): void {
    if (replica === 0) return;
    switch (kind) {
      case StepKind.voter:
        this.#drop(replica);
        this.voters.add(replica);
        return;
      case StepKind.learner:
        this.#drop(replica);
        // A voter of the outgoing half can vote until the joint configuration ends.
        if (this.outgoing.has(replica)) this.learnersNext.add(replica);
        else this.learners.add(replica);
        return;
      case StepKind.remove:
        this.#drop(replica);
        return;
      case StepKind.update:
        return;
      default:
        unreachable(kind);
    }
  }

  #drop(replica: number): void {
    this.voters.delete(replica);
    this.learners.delete(replica);
    this.learnersNext.delete(replica);
  }
}

function changed(draft: Draft, autoLeave: boolean): ChangeOutcome {
  const configuration: Configuration = {
    voters: ascending([...draft.voters]),
    outgoing: ascending([...draft.outgoing]),
    learners: ascending([...draft.learners]),
    learnersNext: ascending([...draft.learnersNext]),
    autoLeave,
  };
  assertConfiguration(configuration);
  return { kind: 'changed', configuration };
}

function rejected(reason: ChangeRejection): ChangeOutcome {
  return { kind: 'rejected', reason };
}

/** Number of voters that are in only one of the two sets. */
function movedVoters(before: readonly number[], after: ReadonlySet<number>): number {
  let stayed = 0;
  for (const id of before) if (after.has(id)) stayed += 1;
  return before.length - stayed + (after.size - stayed);
}
