/** The errors that BullMQ's classes and their users expect, by BullMQ's codes. */
import { UnrecoverableError } from 'bullmq';

export const codes = {
  missing: -1,
  noLock: -2,
  otherState: -3,
  pendingChildren: -4,
  missingParent: -5,
  otherLock: -6,
  otherParent: -7,
  scheduled: -8,
  failedChildren: -9,
  idTaken: -10,
  slotsTaken: -11,
} as const;

export type Code = (typeof codes)[keyof typeof codes];

export interface FailureInfo {
  readonly command: string;
  readonly id?: string | undefined;
  readonly parentKey?: string | undefined;
  readonly state?: string;
}

export function failure(
  code: Code,
  { command, id, parentKey, state = 'active' }: FailureInfo,
): Error {
  const texts: Record<Code, string> = {
    [codes.missing]: `Missing key for job ${id}.`,
    [codes.noLock]: `Missing lock for job ${id}.`,
    [codes.otherState]: `Job ${id} is not in the ${state} state.`,
    [codes.pendingChildren]: `Job ${id} has pending dependencies.`,
    [codes.missingParent]: `Missing key for parent job ${parentKey}.`,
    [codes.otherLock]: `Lock mismatch for job ${id}. Cmd ${command} from ${state}`,
    [codes.otherParent]: `The parent job ${parentKey} cannot be replaced.`,
    [codes.scheduled]: `Job ${id} belongs to a job scheduler and cannot be removed directly.`,
    [codes.failedChildren]: `Cannot complete job ${id} because it has at least one failed child.`,
    [codes.idTaken]: 'Cannot create job scheduler iteration - job ID already exists.',
    [codes.slotsTaken]:
      'Cannot create job scheduler iteration - current and next time slots already have jobs.',
  };
  const text = code === codes.otherLock ? texts[code] : `${texts[code]} ${command}`;
  const error = code === codes.failedChildren ? new UnrecoverableError(text) : new Error(text);
  return Object.assign(error, { code });
}
