/** Checks the names and settings of spaces. Does not compare them with existing spaces. */

import { failureLimitMax, failuresMaxDefault, Layout, limits, Routing } from '@tuplet/proto';
import { nameBytesMax } from '../../base/limits.ts';
import type { MapProblem } from '../../schema/gen/coordination.ts';
import type { SpaceQuotas, SpaceRecord, SpaceSettings } from '../../schema/gen/map.ts';
import type { Lineage } from './lineage.ts';

const namePattern = /^[A-Za-z0-9][A-Za-z0-9._/-]*$/;

/** Returns what is wrong with a name, or undefined. Names are ASCII, so a character is one byte. */
export function spaceNameProblem(name: string, field: string): MapProblem | undefined {
  if (name.length === 0) return { reason: 'SPACE_NAME', field, message: 'the name is empty' };
  if (name.length > nameBytesMax) {
    const message = `the name has ${name.length} characters, limit ${nameBytesMax}`;
    return { reason: 'SPACE_NAME', field, message, limit: nameBytesMax };
  }
  if (!namePattern.test(name)) {
    const message = `a name must begin with a letter or digit and contain only letters, digits, '.', '_', '-', '/', got ${JSON.stringify(name)}`;
    return { reason: 'SPACE_NAME', field, message };
  }
  return undefined;
}

/**
 * Returns what is wrong with the settings, or undefined. The map must check whether the space in
 * `like` exists.
 */
export function spaceSettingsProblem(settings: SpaceSettings): MapProblem | undefined {
  if (settings.like !== undefined) {
    const problem = spaceNameProblem(settings.like, 'settings.like');
    if (problem !== undefined) return problem;
    if (settings.isSpread !== undefined) {
      const message = `set either like or spread, not both; if ${settings.like} is spread, the new space is, too`;
      return { reason: 'REQUEST_INVALID', field: 'settings.spread', message };
    }
  }
  const bytesMax = settings.tupleBytesMax;
  if (!Number.isSafeInteger(bytesMax) || bytesMax < 1 || bytesMax > limits.tupleBytesMax) {
    const message = `must be 1 to ${limits.tupleBytesMax} bytes, got ${bytesMax}`;
    const field = 'settings.tuple_bytes_max';
    return { reason: 'REQUEST_INVALID', field, message, limit: limits.tupleBytesMax };
  }
  const failuresMax = failuresMaxOf(settings);
  if (failuresMax > failureLimitMax) {
    const message = `must be 1 to ${failureLimitMax}, or no limit, got ${failuresMax}`;
    const field = 'settings.errors_max';
    return { reason: 'REQUEST_INVALID', field, message, limit: failureLimitMax };
  }
  return undefined;
}

/**
 * A lower limit would not hold a few events. A higher one would mean millions of objects for the
 * garbage collector.
 */
const readerBytesRange = { least: 2 ** 16, most: 2 ** 30 } as const;

/** Returns what is wrong with the limit for named readers, or undefined. `field` names the quotas. */
export function readerBytesProblem(
  quotas: SpaceQuotas | undefined,
  field: string,
): MapProblem | undefined {
  const bytes = quotas?.readerBytesMax;
  if (bytes === undefined) return undefined;
  const { least, most } = readerBytesRange;
  if (bytes >= least && bytes <= most) return undefined;
  const message = `must be ${least} to ${most} bytes (64 KiB to 1 GiB), got ${bytes}`;
  return { reason: 'REQUEST_INVALID', field: `${field}.reader_bytes_max`, message, limit: most };
}

/** More than 16 GiB would be a list of blocks that takes noticeable memory, and time in each snapshot. */
const doneBytesRange = { least: 2 ** 20, most: 2 ** 34 } as const;
const keepDoneMsMin = 1_000;

/**
 * The quotas of a space after a change. The limits of its history stay unless the change names them, so
 * that a client that does not know them cannot remove the history.
 */
export function withHistoryOf(
  before: SpaceQuotas | undefined,
  change: SpaceQuotas | undefined,
): SpaceQuotas | undefined {
  const keepDoneMs = change?.keepDoneMs ?? before?.keepDoneMs;
  if (keepDoneMs === undefined) return change;
  const quotas = change ?? { tuplesMax: 0, bytesMax: 0, writeRateMax: 0 };
  if (keepDoneMs === 0) return { ...quotas, keepDoneMs: undefined, doneBytesMax: undefined };
  return { ...quotas, keepDoneMs, doneBytesMax: change?.doneBytesMax ?? before?.doneBytesMax };
}

/** Returns what is wrong with the limits of a history, or undefined. `field` names the quotas. */
export function historyProblem(
  quotas: SpaceQuotas | undefined,
  field: string,
): MapProblem | undefined {
  const { keepDoneMs, doneBytesMax } = quotas ?? {};
  if (keepDoneMs === undefined && doneBytesMax === undefined) return undefined;
  if ((keepDoneMs ?? 0) < keepDoneMsMin) {
    const message = `a history must keep jobs for at least 1 s, got ${keepDoneMs ?? 0} ms; set a time such as 30d`;
    return { reason: 'REQUEST_INVALID', field: `${field}.keep_done`, message };
  }
  const { least, most } = doneBytesRange;
  if (doneBytesMax === undefined || (doneBytesMax >= least && doneBytesMax <= most))
    return undefined;
  const message = `must be ${least} to ${most} bytes (1 MiB to 16 GiB), got ${doneBytesMax}`;
  return { reason: 'REQUEST_INVALID', field: `${field}.done_bytes_max`, message, limit: most };
}

/** After this number of failures a tuple is dead. 0 means never. */
export function failuresMaxOf({ failuresMax }: SpaceSettings): number {
  return failuresMax ?? failuresMaxDefault;
}

/** Maps the tuples of a space to slots. */
export function routingOf({ routingName, settings }: SpaceRecord): Routing {
  return new Routing(routingName, settings.isSpread === true);
}

/** Where the tuples of a space are after these splits. */
export function layoutOf(
  space: SpaceRecord,
  { initialPartitions, splits }: Pick<Lineage, 'initialPartitions' | 'splits'>,
): Layout {
  return new Layout({ id: space.id, routing: routingOf(space) }, initialPartitions, splits);
}
