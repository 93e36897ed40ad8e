/** One line of an export: a space, a definition, a tuple, or the mark of its start or end. */

import { Timestamp, type Writable } from '@tuplet/client';
import type { Copy, Original, SpaceSettings } from '@tuplet/client/admin';
import type { Step } from '@tuplet/client/internal';
import { decodeTuple, decodeValue } from '@tuplet/proto';
import { optionsOf } from '../../core/partition/grid/definition.ts';
import { inputStep } from '../../core/partition/jobs/job.ts';
import type { LoadedTuple } from '../../core/partition/snapshot/tuple-load.ts';
import { traceOf } from '../../edge/codecs/encode.ts';
import type {
  Effect,
  NewTuple,
  Definition as StoredDefinition,
  Step as StoredStep,
} from '../../schema/gen/log.ts';
import type { ClusterMapState } from '../../schema/gen/map.ts';
import type { SnapshotJob } from '../../schema/gen/snapshot.ts';
import { reasonText } from '../../schema/job-reasons.ts';
import type { Definition } from '../language/definitions.ts';
import { valueFromJson, valueToJson } from '../language/value-json.ts';
import { checkFields, migrated } from './export-fields.ts';

export interface ExportedDefinition extends Definition {
  readonly tags: readonly Writable[];
}

export type ExportLine =
  | { readonly kind: 'mark' }
  | { readonly kind: 'space'; readonly space: string; readonly settings: SpaceSettings }
  | { readonly kind: 'definition'; readonly space: string; readonly definition: ExportedDefinition }
  | { readonly kind: 'tuple'; readonly space: string; readonly copy: Copy };

/** How many lines of each kind an export has. */
export type Counts = Record<'spaces' | 'definitions' | 'tuples', number>;

/** 1.0.0-rc.2 writes and reads only format 1, and would ignore the newer fields. */
export const exportFormat = 2;

/** The first line. It promises an end mark. */
export const startLine: string = lineOf({ export: exportFormat });

export function endLine(counts: Counts): string {
  return lineOf({ end: counts });
}

/** The lines of spaces. A space that was created like another one comes after it. */
export function spaceLines(spaces: ClusterMapState['spaces']): string[] {
  const ids = new Map<string | undefined, number>(spaces.map(({ name, id }) => [name, id]));
  return spaces.map(({ name, id, settings }) => {
    // The original space may have been dropped and its name reused. Only an older space can be the
    // original.
    const like = (ids.get(settings.like) ?? id) < id ? settings.like : undefined;
    return lineOf({
      space: name,
      ...(like === undefined ? { spread: settings.isSpread === true } : { like }),
      tupleBytesMax: settings.tupleBytesMax,
      maxErrors: settings.failuresMax,
      maxTuples: settings.quotas?.tuplesMax,
      maxBytes: settings.quotas?.bytesMax,
      maxWriteRate: settings.quotas?.writeRateMax,
      maxReaderBytes: settings.quotas?.readerBytesMax,
      keepDone: settings.quotas?.keepDoneMs,
      maxDoneBytes: settings.quotas?.doneBytesMax,
    });
  });
}

export function definitionLine(space: string, definition: StoredDefinition): string {
  const tags = definition.tags.map(valueToJson);
  return lineOf({ space, definition: { tags, ...optionsOf(definition) } });
}

/** The line of a tuple, without its job. `stored` is the encoded tuple. */
export function tupleLine(space: string, stored: Uint8Array, tuple: LoadedTuple): string {
  const { state, deliveries, failures } = tuple;
  return lineOf({
    space,
    tuple: fieldsOf(stored),
    id: tuple.originalId || tuple.id,
    writtenAt: timeOf(tuple.writtenAtMs),
    leaseEnd: timeOf(tuple.leaseEndMs),
    delayEnd: state === 'delayed' ? timeOf(tuple.dueMs) : undefined,
    waitEnd: state === 'waiting' ? timeOf(tuple.dueMs) : undefined,
    ...(state === 'dead' ? { dead: true } : state !== 'ready' && state !== 'prepared' && { state }),
    deliveries: deliveries || undefined,
    failures: failures || undefined,
  });
}

/** Adds the job to the line of its tuple. */
export function withJob(line: string, job: SnapshotJob | undefined): string {
  if (job === undefined) return line;
  const { crashes, reasons, failedAtMs, ending, trace } = job;
  const begun = job.steps.filter(({ isOpen }) => isOpen).map(({ name }) => name);
  const steps = job.steps.filter(({ isOpen }) => !isOpen).map(stepToJson);
  const tuple = JSON.parse(line);
  return lineOf({
    ...tuple,
    ...waitOf(job, tuple.state === undefined && !tuple.dead),
    crashes: crashes || undefined,
    reasons: reasons.length > 0 ? reasons.map(reasonText) : undefined,
    failedAt: timeOf(failedAtMs),
    steps: steps.length > 0 ? steps : undefined,
    begunSteps: begun.length > 0 ? begun : undefined,
    endingReason: ending && reasonText(ending.reason),
    endingCause: ending?.cause,
    canEnd: job.canEnd,
    restartsAt: job.restart?.cancels === undefined ? timeOf(job.restart?.dueMs) : undefined,
    trace: trace && traceOf(trace),
  });
}

/** The step that a job waits or sleeps in. One that it must begin again counts too, because it keeps its timeout. */
function waitOf({ wait, redrivenWait }: SnapshotJob, isReady: boolean): object | undefined {
  if (redrivenWait !== undefined && isReady)
    return { state: 'waiting', waitName: redrivenWait.name, waitEnd: timeOf(redrivenWait.dueMs) };
  if (!wait?.name) return undefined;
  const late = wait.hasTimedOut && { waitEnd: timeOf(Date.now()) };
  return { waitName: wait.name, waitUntil: timeOf(wait.untilMs), ...late };
}

function stepToJson({ name, result, tuples, wait, undoes, inner }: StoredStep): object {
  if (result !== undefined)
    return { name, result: valueToJson(decodeValue(result)), undoes, inner };
  const awaited = wait?.template
    ? { template: btoa(wait.template), count: wait.count }
    : wait && {};
  return {
    name,
    tuples: tuples?.length ? tuples.map(fieldsOf) : undefined,
    wait: awaited,
    undoes,
    inner,
  };
}

function parseStep(json: unknown): Step {
  const { result, tuples, wait, ...step } = Object(json);
  if (result !== undefined) return { ...step, result: valueFromJson(result) as Step['result'] };
  return {
    ...step,
    result: undefined,
    tuples: tuples?.map((fields: unknown[]) => fields.map(valueFromJson)),
    wait: wait
      ? { template: wait.template && Buffer.from(wait.template, 'base64'), count: wait.count ?? 0 }
      : undefined,
  };
}

/** The line of a tuple that is written now. */
export function newLine(space: string, tuple: NewTuple): string {
  return lineOf({ space, tuple: fieldsOf(tuple.bytes), ...originOf(tuple) });
}

/** Like `withJob`, for a tuple that a committed transaction changes now (semantics 15.5). */
export function withEffect(line: string, job: SnapshotJob | undefined, effect: Effect): string {
  const { kind, contents, completes, step, cancels } = effect;
  const startsOver = completes || kind === 'rewrite';
  const fresh = {
    state: undefined,
    dead: undefined,
    delayEnd: undefined,
    waitEnd: undefined,
    failures: undefined,
    deliveries: undefined,
  };
  const old = JSON.parse(startsOver ? line : withJob(line, job));
  const steps = [...(old.steps ?? [])];
  if (step && !startsOver) steps.push(stepToJson(step));
  const isDebounced = kind === 'debounce' && !startsOver;
  if (isDebounced && !steps.some(({ name }) => name === inputStep))
    steps.push({ name: inputStep, tuples: [old.tuple] });
  const keepsLease =
    (kind === 'increment' || kind === 'put') &&
    contents?.leaseMs === undefined &&
    !effect.removesLease;
  return lineOf({
    ...old,
    ...(startsOver && fresh),
    ...(cancels && {
      endingReason: old.endingReason ?? cancels,
      restartsAt: undefined,
      state: undefined,
      delayEnd: undefined,
    }),
    ...(steps.length > 0 && { steps }),
    // A prepared tuple already has its fields.
    ...(contents && kind !== 'insert' && { tuple: fieldsOf(contents.bytes) }),
    ...(contents && originOf(contents)),
    ...(keepsLease && { leaseEnd: old.leaseEnd }),
    ...(isDebounced && {
      restartsAt: timeOf(Date.now() + (contents?.delayMs ?? 0)),
      state: cancels ? undefined : old.state,
      delayEnd: cancels ? undefined : old.delayEnd,
      dead: undefined,
    }),
  });
}

/** The lease, the delay and the trace of a tuple that is written now. */
function originOf({ leaseMs, delayMs, trace }: NewTuple): object {
  return {
    leaseEnd: leaseMs === undefined ? undefined : timeOf(Date.now() + leaseMs),
    ...(delayMs !== undefined && { delayEnd: timeOf(Date.now() + delayMs), state: 'delayed' }),
    ...(trace !== undefined && { trace: traceOf(trace) }),
  };
}

function fieldsOf(stored: Uint8Array): readonly unknown[] {
  return decodeTuple(stored).map(valueToJson);
}

function timeOf(ms: number = Number.POSITIVE_INFINITY): string | undefined {
  return ms === Number.POSITIVE_INFINITY ? undefined : new Date(ms).toISOString();
}

/** Escapes U+2028 and U+2029, which JSON allows but some readers treat as line ends. */
function lineOf(content: object): string {
  const json = JSON.stringify(content);
  return json.replaceAll('\u2028', '\\u2028').replaceAll('\u2029', '\\u2029');
}

/** Parses a line. Throws an error with a message for the operator. */
export function parseLine(text: string): ExportLine {
  const line = migrated(Object(JSON.parse(text)));
  checkFields(line);
  const { space, tuple, definition, ...others } = Object(line);
  if ('export' in others || 'end' in others) return { kind: 'mark' };
  if (definition !== undefined) {
    const tags = definition.tags.map(valueFromJson);
    return { kind: 'definition', space, definition: { ...definition, tags } };
  }
  if (tuple === undefined) return { kind: 'space', space, settings: others };
  const { state, dead, deliveries, failures, crashes, reasons, steps, endingReason, trace } =
    others;
  const timeIn = (name: string): Timestamp | undefined =>
    others[name] && Timestamp.fromMilliseconds(Date.parse(others[name]));
  const original: Original = {
    id: others.id,
    state: dead === true ? 'dead' : state,
    writtenAt: timeIn('writtenAt'),
    leaseEnd: timeIn('leaseEnd'),
    deliveries,
    failures,
    job: {
      due: timeIn(state === 'waiting' ? 'waitEnd' : 'delayEnd'),
      wait: others.waitName && { name: others.waitName, until: timeIn('waitUntil') },
      crashes,
      reasons,
      failedAt: timeIn('failedAt'),
      steps: steps?.map(parseStep),
      begunSteps: others.begunSteps,
      canEnd: others.canEnd,
      restartsAt: timeIn('restartsAt'),
      ending:
        endingReason === undefined
          ? undefined
          : { cause: others.endingCause ?? 'cancelled', reason: endingReason },
    },
    trace,
  };
  return { kind: 'tuple', space, copy: { tuple: tuple.map(valueFromJson), original } };
}
