/** Keeps the fields of a job and its steps together (semantics 15.6, 15.7). */
import {
  decodeValue,
  encodeValue,
  equalBytes,
  FieldOffsets,
  StoredTag,
  type Timestamp,
} from '@tuplet/proto';
import type { Step } from '../../../schema/gen/log.ts';
import type { Row } from '../store/rows.ts';
import { inputStep, type Job } from './job.ts';
import type { JobParts } from './job-parts.ts';
import { withStep } from './steps.ts';

const [oldOffsets, newOffsets] = [new FieldOffsets(), new FieldOffsets()];
const nothing = encodeValue(null);

/**
 * What new contents change. `order`: at most the priority. `date`: also the timestamp until which the job waits.
 * `input`: what its handler works on. `dated-input`: the same, with another timestamp.
 */
export type FieldChange = 'order' | 'date' | 'input' | 'dated-input';

export function isInput(change: FieldChange): boolean {
  return change === 'input' || change === 'dated-input';
}

export function fieldChangeOf(
  { definitions, jobs }: Pick<JobParts, 'definitions' | 'jobs'>,
  row: Row,
  old: Uint8Array,
  next: Uint8Array,
): FieldChange {
  const priority = definitions.ofRow(row)?.definition.priority;
  const { wait, redrivenWait } = jobs.of(row);
  // Between a new date and the next wait, the job does not know which field it waits for.
  const isAwaited = (value: Uint8Array): boolean =>
    value[0] === StoredTag.TIMESTAMP &&
    (redrivenWait?.isDated ||
      Math.abs((decodeValue(value) as Timestamp).toMilliseconds() - (wait?.untilMs ?? NaN)) <= 1);
  const arity = Math.max(oldOffsets.scan(old).arity, newOffsets.scan(next).arity);
  let change: FieldChange = 'order';
  for (let field = 1; field < arity; field += 1) {
    const [one, other] = [fieldOf(old, oldOffsets, field), fieldOf(next, newOffsets, field)];
    if (equalBytes(one, 0, one.length, other, 0, other.length)) continue;
    if (isAwaited(one)) change = change === 'order' ? 'date' : change;
    else if (priority?.field === field && priority.keys.length === 0) continue;
    else if (one[0] === StoredTag.TIMESTAMP) return 'dated-input';
    else change = 'input';
  }
  return change;
}

/** A tuple that is older than a nullable field lacks it. */
function fieldOf(tuple: Uint8Array, offsets: FieldOffsets, field: number): Uint8Array {
  return field < offsets.arity ? tuple.subarray(offsets.start(field), offsets.end(field)) : nothing;
}

/**
 * A step that may have used the changed fields, if any. An earlier run has its own copy. A sleep can only have used a
 * timestamp, and the present one begins again.
 */
export function stepOnFields({ steps, wait: present }: Job, change: FieldChange): Step | undefined {
  if (!isInput(change) || steps.some(({ name }) => name === inputStep)) return undefined;
  return steps.find(
    ({ name, wait }) =>
      wait?.template !== '' || (change === 'dated-input' && name !== present?.name),
  );
}

/** Whether the next run can replace a dead one: it has no result that the job may hold, and no `onDead` must run. */
export function canBeReplaced({ steps, ending, rules }: Job): boolean {
  const holds = ({ name, isOpen, wait }: Step): boolean =>
    name !== inputStep && !isOpen && wait?.template !== '';
  return !steps.some(holds) && (ending === undefined || rules.canEnd !== true);
}

/**
 * The steps of a job after its tuple `old` was replaced by that of its next run. `isCancelled`: `old` belongs to a next
 * run too, but `onDead` must still get it.
 */
export function stepsWithInput(
  { steps }: Job,
  old: Uint8Array,
  isCancelled: boolean,
): readonly Step[] {
  const earlier = inputsOf(steps);
  if (earlier.length > 0 && !isCancelled) return steps;
  return withStep(steps, stepOfInputs([...earlier, old.slice()]));
}

/** The tuples of the present run, and then those of the cancelled runs that follow it. Empty if no run follows. */
export function inputsOf(steps: readonly Step[]): readonly Uint8Array[] {
  return steps.find(({ name }) => name === inputStep)?.tuples ?? [];
}

export function stepOfInputs(tuples: readonly Uint8Array[]): Step {
  return { kind: 'step', name: inputStep, result: undefined, tuples };
}
