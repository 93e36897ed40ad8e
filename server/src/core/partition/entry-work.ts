/**
 * Adds up the work of an entry before it changes anything (semantics 10.15, decision 0017). An entry of a few
 * bytes can name a thousand large tuples, which each replica must read from files and copy into events.
 *
 * Everything here reads only replicated state, so all replicas get the same sum. Sums end soon after
 * `entryWorkMax`, because counting is work, too.
 */
import { unreachable } from '../../base/assert.ts';
import type { SpaceId } from '../../base/ids.ts';
import { toByteString } from '../../schema/fields.ts';
import type {
  ClaimKey,
  Command,
  NewTuple,
  OutboxMessage,
  SettledClaim,
  Step,
} from '../../schema/gen/log.ts';
import type { GridParts } from './grid/definitions.ts';
import { encodeKey } from './grid/key-checks.ts';
import { comparedVersionsMax } from './grid/unique-keys.ts';
import { isLeftToUndo } from './jobs/job-life.ts';
import { jobsWork, jobWork } from './jobs/job-work.ts';
import { isStepCheck, stepOfWait } from './jobs/steps.ts';
import { templateOf } from './jobs/wait-table.ts';
import { noRow, type Row } from './store/rows.ts';
import { tupleWork, visitWork } from './store/work-meter.ts';
import { nestedFactor } from './tuples/write-if-absent.ts';

/** The work of a call that the partition can reject. 0 for other commands. */
export function callWork(state: GridParts, command: Command): number {
  switch (command.kind) {
    case 'write': {
      const replaced = jobsWork(state, command.debounce?.matches ?? []);
      const { space, tuples } = command;
      return replaced + writesWork(state, space, tuples) + copiesWork(state, space, tuples);
    }
    case 'keyed': {
      const { change } = command;
      if (change.kind === 'put')
        return writeWork(state, change.space, change.tuple, comparedVersionsMax);
      return keyWork(state, change.space, change.key);
    }
    case 'settle':
      return (
        sum(state, command.claims, (claim) => claimWork(state, command.space, claim)) +
        revivalsWork(state, command.claims)
      );
    // These change one tuple, or as many as fit into one answer.
    case 'replace':
    case 'cancel':
    case 'renew':
    case 'hand':
    case 'match':
      return 0;
    // These must not be rejected. They handle one batch, and leave the rest to later entries.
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
      return 0;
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
    case 'touch':
    case 'unchanged':
      return 0;
    default:
      return unreachable(command);
  }
}

/** The work of reading or changing the tuples with a unique key. */
export function keyWork(
  state: GridParts,
  space: SpaceId,
  key: Uint8Array,
  countMax?: number,
): number {
  const found = encodeKey(state, space, key);
  return 'cause' in found ? 0 : found.keys.versionsWork(found.key, countMax);
}

/** The work of writing a tuple, and of replacing those with its unique key. */
function writeWork(
  { definitions }: GridParts,
  space: SpaceId,
  { bytes }: NewTuple,
  countMax?: number,
): number {
  const keys = definitions.ofTuple(space, bytes)?.keys;
  const key = keys?.keyOf(bytes);
  return tupleWork + bytes.length + (keys && key ? keys.versionsWork(key, countMax) : 0);
}

function writesWork(state: GridParts, space: SpaceId, tuples: readonly NewTuple[]): number {
  return sum(state, tuples, (tuple) => writeWork(state, space, tuple));
}

/** An imported job can have steps to undo. It is then kept, and each later copy with the same key must read it. */
function copiesWork(state: GridParts, space: SpaceId, tuples: readonly NewTuple[]): number {
  const copies = tuples.filter(({ original }) => original !== undefined);
  if (copies.length < 2) return 0;
  const earlier = new Map<string, number>();
  return sum(state, copies, ({ bytes }) => {
    const key = state.definitions.ofTuple(space, bytes)?.keys?.keyOf(bytes);
    if (key === undefined) return 0;
    const work = earlier.get(toByteString(key)) ?? 0;
    earlier.set(toByteString(key), work + tupleWork + bytes.length);
    return work;
  });
}

/** A dead job can get its unique key back. Each later result of the same entry may then have to compare it. */
function revivalsWork(state: GridParts, claims: readonly SettledClaim[]): number {
  let revived = 0;
  return sum(state, claims, ({ tuple, settlement }) => {
    const row = state.tuples.rowOf(tuple);
    if (row !== noRow && isLeftToUndo(state, row)) revived += jobWork(state, row);
    return settlement.kind === 'complete' ? revived * settlement.tuples.length : 0;
  });
}

/** A changed template is compared with the tuples of the stored step. One check always fits into an entry. */
function stepCheckWork(state: GridParts, row: Row, { name, wait }: Step): number {
  const stored = state.jobs.of(row).steps.find((step) => step.name === name);
  const isCompared = wait?.template && stored?.tuples && stored.wait?.template !== wait.template;
  const passes = isCompared ? nestedFactor * templateOf(wait).alternatives.length : 1;
  return Math.min(passes * jobWork(state, row), state.limits.entryWorkMax);
}

/** The work of ending or continuing a claim. */
export function claimWork(state: GridParts, space: SpaceId, claim: SettledClaim): number {
  const { settlement, joined, returned } = claim;
  const row = state.tuples.rowOf(claim.tuple);
  if (settlement.kind === 'step' && isStepCheck(settlement))
    return stepCheckWork(state, row, settlement);
  if (settlement.kind === 'step' || settlement.kind === 'begin' || settlement.kind === 'extend')
    return tupleWork + state.jobs.of(row).steps.length * visitWork;
  const ended =
    jobWork(state, row) + joinedWork(state, joined?.claims) + joinedWork(state, returned?.claims);
  if (settlement.kind === 'wait') {
    const requests = settlement.partitions.length * (tupleWork + settlement.template.length);
    return Math.max(ended + requests, stepCheckWork(state, row, stepOfWait(settlement)));
  }
  if (settlement.kind !== 'complete') return ended;
  const written = writesWork(state, space, settlement.tuples);
  return ended + written + settlement.outboxMessages.length * tupleWork;
}

/** The work of a message from another partition. */
export function messageWork(state: GridParts, message: OutboxMessage): number {
  const { space, tuples, completed, returned, wait } = message;
  if (wait?.kind === 'matches' || wait?.kind === 'unmatched')
    return jobsWork(state, [wait.job.tuple]);
  if (wait?.kind === 'end')
    return sum(state, state.jobs.joinedTo(wait.job), (row) => jobWork(state, row));
  const ended = joinedWork(state, completed?.claims) + joinedWork(state, returned?.claims);
  return ended + writesWork(state, space, tuples);
}

function joinedWork(state: GridParts, claims: readonly ClaimKey[] = []): number {
  return sum(state, claims, ({ tuple }) => jobWork(state, state.tuples.rowOf(tuple)));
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
