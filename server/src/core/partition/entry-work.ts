/**
 * Adds up the work of a command before it changes anything (semantics 10.15, decision 0017). A command of a few
 * bytes can name a thousand large tuples, which each replica must read from files and copy into events.
 *
 * Everything here reads only replicated state, so all replicas get the same sum. Sums end soon after
 * `entryWorkMax`, because counting is work, too.
 */
import { unreachable } from '../../base/assert.ts';
import type { SpaceId } from '../../base/ids.ts';
import type {
  Checks,
  Command,
  NewTuple,
  OutboxMessage,
  Part,
  PartChange,
  SettledClaim,
  Step,
  UpdateAction,
} from '../../schema/gen/log.ts';
import type { GridParts } from './grid/definition-table.ts';
import { encodeKey } from './grid/key-checks.ts';
import { jobsWork, jobWork } from './jobs/job-work.ts';
import { bytesOfWait, isStepCheck, stepOfWait } from './jobs/steps.ts';
import { templateOf } from './jobs/wait-table.ts';
import type { Row } from './store/rows.ts';
import { tupleWork, visitWork } from './store/work-meter.ts';

/** Comparing a tuple with a template costs up to this many times its size, because lists have many small values. */
const nestedFactor = 8;

/** The work of checking that a tuple is unchanged. The leader and an intent each handle its id. */
const checkWork = 128;

/** The work of a call that the partition can reject. 0 for other commands. */
export function callWork(state: GridParts, command: Command): number {
  switch (command.kind) {
    case 'write':
      return sum(state, command.tuples, (tuple) => writeWork(state, command.space, tuple));
    case 'old-commit':
    case 'old-prepare':
      return partWork(state, command.part);
    case 'settle':
      return sum(state, command.claims, (claim) => claimWork(state, command.space, claim));
    // These change one tuple, or as many as fit into one answer.
    case 'cancel':
    case 'renew':
    case 'hand':
    case 'wait-again':
      return 0;
    // These must not be rejected. They handle one batch, and leave the rest to later entries.
    case 'abort':
    case 'bury':
    case 'change-jobs':
    case 'define':
    case 'deliver':
    case 'drop-space':
    case 'end':
    case 'expire':
    case 'give-back':
    case 'lead':
    case 'reader':
    case 'receipt':
    case 'remove-done':
    case 'reorder-waits':
    case 'wake':
      return 0;
    // The leader has limited these.
    case 'commit':
    case 'prepare':
    case 'close':
    case 'merge':
    // These copy no tuples.
    case 'accept-loss':
    case 'delivered':
    case 'forget-requests':
    case 'forget-session':
    case 'keep-done':
    case 'know':
    case 'open-session':
    case 'set-clock':
    case 'skip':
    case 'split':
    case 'unchanged':
      return 0;
    default:
      return unreachable(command);
  }
}

/** The work of reading or changing the tuple with a unique key. */
export function keyWork(state: GridParts, space: SpaceId, tagAndKey: Uint8Array): number {
  const key = encodeKey(state, space, tagAndKey);
  return tagAndKey.length + ('cause' in key ? 0 : key.keys.workOf(key.bytes));
}

/** The work of writing a tuple, and of replacing the one with its unique key. */
function writeWork({ definitions }: GridParts, space: SpaceId, { bytes }: NewTuple): number {
  const keys = definitions.ofTuple(space, bytes)?.keys;
  const key = keys?.keyOf(bytes);
  return tupleWork + bytes.length + (keys && key ? keys.workOf(key) : 0);
}

/** The work of checking and making the part of a transaction. */
export function partWork(
  state: GridParts,
  { space, changes, checks }: Pick<Part, 'space' | 'changes' | 'checks'>,
): number {
  // An increment or an update copies a tuple, which can be as large as earlier changes have made it.
  let largest = 0;
  let grown = 0;
  const fieldSizes: number[] = [];
  const changed = sum(state, changes, (change) => {
    const { action } = change;
    if ('tuple' in action) largest = Math.max(largest, action.tuple.bytes.length);
    if (action.kind === 'update') grown += growthOf(fieldSizes, action);
    return changeWork(state, space, change) + ('template' in action ? largest + grown : 0);
  });
  if (checks === undefined) return changed;
  return (
    changed + checksWork(checks) + sum(state, checks.absent, (key) => keyWork(state, space, key))
  );
}

/** How many bytes an update adds to the largest value of each field so far. Stores the new sizes. */
function growthOf(sizes: number[], { fields }: UpdateAction): number {
  let growth = 0;
  for (const { field, value } of fields) {
    const size = sizes[field] ?? 0;
    growth += Math.max(0, value.length - size);
    sizes[field] = Math.max(size, value.length);
  }
  return growth;
}

/** The work of checking what a transaction has read, without the size of its keys. */
export function checksWork({ tuples, absent }: Pick<Checks, 'tuples' | 'absent'>): number {
  return tuples.length * checkWork + absent.length * tupleWork;
}

function changeWork(state: GridParts, space: SpaceId, { action, target }: PartChange): number {
  const targetWork = target === undefined ? tupleWork : jobsWork(state, [target]);
  switch (action.kind) {
    case 'write':
    case 'put':
      return writeWork(state, space, action.tuple);
    case 'delete':
      return keyWork(state, space, action.key);
    case 'increment':
    case 'update':
      return action.template.passes * targetWork;
    case 'cancel':
      return jobsWork(state, [action.job]);
    case 'take':
      return targetWork;
    case 'claim':
      return (
        jobWork(state, state.tuples.rowIn(space, action.claim.tuple)) +
        (action.step?.result?.length ?? 0)
      );
    default:
      return unreachable(action);
  }
}

/** A changed template is compared with the tuples of the stored step. One check always fits into an entry. */
function stepCheckWork(state: GridParts, row: Row, { name, wait }: Step): number {
  const stored = state.jobs.of(row).steps.find((step) => step.name === name);
  const isCompared = wait?.template && stored?.tuples && stored.wait?.template !== wait.template;
  const passes = isCompared ? nestedFactor * templateOf(wait).passes : 1;
  return Math.min(passes * jobWork(state, row), state.limits.entryWorkMax);
}

/** The work of ending or continuing a claim. */
function claimWork(state: GridParts, space: SpaceId, claim: SettledClaim): number {
  const { settlement } = claim;
  const row = state.tuples.rowIn(space, claim.tuple);
  if (settlement.kind === 'step' && isStepCheck(settlement))
    return stepCheckWork(state, row, settlement);
  if (settlement.kind === 'step' || settlement.kind === 'begin' || settlement.kind === 'extend')
    return tupleWork + state.jobs.of(row).steps.length * visitWork;
  const ended = jobWork(state, row);
  if (settlement.kind !== 'wait') return ended;
  const requests = settlement.partitions.length * (tupleWork + bytesOfWait(settlement));
  return Math.max(ended + requests, stepCheckWork(state, row, stepOfWait(settlement)));
}

/** The work of a message from another partition. */
export function messageWork(state: GridParts, { tuples, resolution }: OutboxMessage): number {
  const effects = (resolution && state.intents.get(resolution.attempt)?.effects) ?? [];
  return (
    sum(
      state,
      effects,
      ({ tuple, contents }) =>
        jobsWork(state, tuple ? [tuple] : []) + (contents?.bytes.length ?? 0),
    ) + sum(state, tuples, ({ bytes }) => tupleWork + bytes.length)
  );
}

function sum<Item>(
  { limits }: GridParts,
  items: Iterable<Item>,
  workOf: (item: Item) => number,
): number {
  let work = 0;
  for (const item of items) {
    work += workOf(item);
    if (work > limits.entryWorkMax) break;
  }
  return work;
}
