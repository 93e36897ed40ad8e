/** One line of an export: a space with its rules, or a tuple. */

import { type Copy, type Original, type SpaceSettings, Timestamp } from '@tuplet/client';
import { decodeTuple, decodeValue, limits, tagsOfRule, type Value } from '@tuplet/proto';
import {
  limitFromJson,
  limitToJson,
  ruleFromJson,
  ruleToJson,
  valueFromJson,
  valueToJson,
} from '@tuplet/tools/value-json';
import type { LoadedTuple } from '../../core/partition/snapshot/tuple-load.ts';
import { traceOf } from '../../edge/api/encode.ts';
import type { NewTuple } from '../../schema/gen/log.ts';
import type { ClusterMapState, SpaceRecord, TakeLimit } from '../../schema/gen/map.ts';
import type { SnapshotJob } from '../../schema/gen/snapshot.ts';

export type ExportLine =
  | { readonly kind: 'space'; readonly space: string; readonly settings: SpaceSettings }
  | { readonly kind: 'tuple'; readonly space: string; readonly copy: Copy };

/** Limits that accept every tuple that a space can contain. */
const bounds = { tupleBytesMax: limits.storedBytesMax };

/** The lines of spaces. A space that was created like another one comes after it. */
export function spaceLines(spaces: ClusterMapState['spaces']): string[] {
  const ids = new Map<string | undefined, number>(spaces.map(({ name, id }) => [name, id]));
  return spaces.map(({ name, id, settings, rules }) => {
    // The original space may have been dropped and its name reused. Only an older space can be the
    // original.
    const like = (ids.get(settings.like) ?? id) < id ? settings.like : undefined;
    return lineOf({
      space: name,
      // Write out the current rules if the original space was dropped.
      ...(like === undefined
        ? { rules: rules.map(ruleOf), together: settings.together }
        : { like }),
      tupleBytesMax: settings.tupleBytesMax,
      maxErrors: settings.failuresMax,
      maxTuples: settings.quotas?.tuplesMax,
      maxBytes: settings.quotas?.bytesMax,
      maxWriteRate: settings.quotas?.writeRateMax,
      maxReaderBytes: settings.quotas?.readerBytesMax,
      keepDone: settings.quotas?.keepDoneMs,
      maxDoneBytes: settings.quotas?.doneBytesMax,
      takeLimits: settings.quotas?.takeLimits?.map(limitOf),
      fair: settings.quotas?.fair?.map(({ tag, by }) => ({ tag: valueToJson(tag), by })),
    });
  });
}

/** Numbers of 0 mean no limit, and the SDK leaves them out. */
function limitOf({ fields, atOnce, max, perMs, ...others }: TakeLimit): object {
  const limit = { atOnce: atOnce || undefined, max: max || undefined, perMs: perMs || undefined };
  return limitToJson({ ...taggedOf(others), fields, ...limit });
}

function ruleOf({ spread, fields, ordered, ...others }: SpaceRecord['rules'][number]): object {
  return ruleToJson({ ...taggedOf(others), spread, fields, ...(ordered ? { ordered } : {}) });
}

function taggedOf(
  stored: Pick<TakeLimit, 'tag' | 'moreTags'>,
): { tag: Value } | { tags: readonly Value[] } {
  const tags = tagsOfRule(stored);
  return tags.length > 1 ? { tags } : { tag: stored.tag };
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
    delayEnd: state === 'delayed' || state === 'queued' ? timeOf(tuple.dueMs) : undefined,
    // Versions up to 0.8.0 know `dead`, but not `state`.
    ...(state === 'dead' ? { dead: true } : state !== 'ready' && { state }),
    deliveries: deliveries || undefined,
    failures: failures || undefined,
  });
}

/** Adds the job to the line of its tuple. */
export function withJob(line: string, job: SnapshotJob): string {
  const { crashes, reasons, failedAtMs, stop, trace } = job;
  const begun = job.steps.filter(({ isOpen }) => isOpen).map(({ name }) => name);
  const steps = job.steps
    .filter(({ isOpen }) => !isOpen)
    .map(({ name, result, tuples }) => ({
      name,
      result: result && valueToJson(decodeValue(result)),
      tuples: tuples?.length ? tuples.map(fieldsOf) : undefined,
    }));
  return lineOf({
    ...JSON.parse(line),
    crashes: crashes || undefined,
    reasons: reasons.length > 0 ? reasons : undefined,
    failedAt: timeOf(failedAtMs),
    steps: steps.length > 0 ? steps : undefined,
    begunSteps: begun.length > 0 ? begun : undefined,
    stopReason: stop?.reason,
    endingCause: stop?.cause,
    canEnd: job.canEnd,
    replaced: job.newer && true,
    // After an import, the handler begins the wait again.
    ...(job.wait?.template && { state: undefined, delayEnd: undefined }),
    trace: trace && traceOf(trace),
  });
}

/** The line of a result that is written now. */
export function newLine(space: string, result: NewTuple): string {
  const { trace } = result;
  return withResult(lineOf({ space, trace: trace && traceOf(trace) }), result);
}

/** Changes a line, because a result takes the place of its tuple now. */
export function withResult(line: string, { bytes, leaseMs, delayMs }: NewTuple): string {
  return lineOf({
    ...JSON.parse(line),
    tuple: fieldsOf(bytes),
    ...(leaseMs !== undefined && { leaseEnd: timeOf(Date.now() + leaseMs) }),
    ...(delayMs !== undefined && { delayEnd: timeOf(Date.now() + delayMs), state: 'delayed' }),
  });
}

function fieldsOf(stored: Uint8Array): readonly unknown[] {
  return decodeTuple(stored, bounds).map(valueToJson);
}

function timeOf(ms: number = Number.POSITIVE_INFINITY): string | undefined {
  return ms === Number.POSITIVE_INFINITY ? undefined : new Date(ms).toISOString();
}

/** Escapes U+2028 and U+2029, which JSON allows but some readers treat as line ends. */
function lineOf(content: object): string {
  const json = JSON.stringify(content);
  return json.replaceAll('\u2028', '\\u2028').replaceAll('\u2029', '\\u2029');
}

/**
 * Parses a line. Throws an error with a message for the operator. `createSpace` checks the settings
 * of a space.
 */
export function parseLine(text: string): ExportLine {
  const { space, tuple, ...others } = Object(JSON.parse(text));
  if (typeof space !== 'string') throw new TypeError('space is missing');
  if (tuple === undefined) {
    // Until 0.11.0, `maxErrors` was called `maxFailures`.
    const { maxFailures, ...settings } = others;
    const { rules, takeLimits, fair } = settings;
    const read = {
      ...(maxFailures !== undefined && { maxErrors: maxFailures }),
      ...(Array.isArray(rules) && { rules: rules.map((rule) => ruleFromJson(Object(rule))) }),
      ...(Array.isArray(takeLimits) && {
        takeLimits: takeLimits.map((limit) => limitFromJson(Object(limit))),
      }),
      ...(Array.isArray(fair) && { fair: fair.map((rule) => limitFromJson(Object(rule))) }),
    };
    return { kind: 'space', space, settings: { ...settings, ...read } };
  }
  if (!Array.isArray(tuple)) throw new TypeError('tuple must be a list');
  const { state, dead, deliveries, failures, crashes, reasons, steps, stopReason, trace } = others;
  const timeIn = (name: string): Timestamp | undefined => parseTime(name, others[name]);
  const original: Original = {
    id: others.id,
    state: dead === true ? 'dead' : state,
    writtenAt: timeIn('writtenAt'),
    leaseEnd: timeIn('leaseEnd'),
    deliveries,
    failures,
    job: {
      due: timeIn('delayEnd'),
      crashes,
      reasons,
      failedAt: timeIn('failedAt'),
      steps: steps?.map(({ name, result, tuples }: Record<string, unknown[][] | undefined>) => ({
        name,
        result: result === undefined ? undefined : valueFromJson(result),
        tuples: tuples?.map((fields) => fields.map(valueFromJson)),
      })),
      begunSteps: others.begunSteps,
      canEnd: others.canEnd,
      replaced: others.replaced,
      ending: stopReason && { cause: others.endingCause ?? 'stopped', reason: stopReason },
    },
    trace,
  };
  return { kind: 'tuple', space, copy: { tuple: tuple.map(valueFromJson), original } };
}

function parseTime(name: string, text: unknown): Timestamp | undefined {
  if (text === undefined) return undefined;
  const ms = typeof text === 'string' ? Date.parse(text) : Number.NaN;
  if (Number.isNaN(ms)) throw new TypeError(`${name} must be a time in ISO 8601 format`);
  return Timestamp.fromMilliseconds(ms);
}
