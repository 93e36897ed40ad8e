/** The settings and quotas of a space. Checks them, and converts them to the messages of the server and back. */

import {
  decodeValue,
  durationMsMax,
  durationOfMs,
  Layout,
  msOfDuration,
  msOfText,
  noFailureLimit,
  parseFieldPath,
  Routing,
  type Timestamp,
} from '@tuplet/proto';
import * as contract from '@tuplet/proto/contract';
import type { TupletError } from '../base/error.ts';
import {
  type Checks,
  checkedCount,
  checkFailures,
  checkFlag,
  checkOptions,
  checkText,
  failureLimit,
  rejectOption,
  shown,
  unchecked,
} from '../base/options.ts';
import { required } from '../calls/answer-fields.ts';
import { timestampOf } from '../tuples/answers.ts';

/** Limits of a space that can change. The defaults apply to a new space. */
export interface SpaceQuotas {
  /** Maximum number of tuples. Additional writes reject with SPACE_FULL. Default 0: no limit. */
  readonly maxTuples?: number;
  /** Size of all encoded tuples in bytes. Writes beyond it reject with SPACE_FULL. Default 0: no limit. */
  readonly maxBytes?: number;
  /**
   * Tuples written per second. The client retries rejected writes until their `timeoutMs` has
   * passed. Default 0: no limit.
   */
  readonly maxWriteRate?: number;
  /**
   * Bytes of events that each partition keeps for named readers while the space is full, 64 KiB to 1 GiB.
   * Beyond it, the reader that has the most fails with READER_OVERFLOWED. Default 0: 32 MiB.
   */
  readonly maxReaderBytes?: number;
  /**
   * How long finished jobs stay in the history of the space: a text such as `'30d'`, or ms. 0 removes the
   * history with all its jobs. Default: no history.
   */
  readonly keepDone?: string | number;
  /**
   * Size limit of the history in each partition, from 1 MiB to 16 GiB. Beyond it, the oldest jobs are
   * removed early. Default: 256 MiB.
   */
  readonly maxDoneBytes?: number;
}
const quotaChecks: Checks<SpaceQuotas> = {
  maxTuples: checkSize,
  maxBytes: checkSize,
  maxWriteRate: checkSize,
  maxReaderBytes: checkSize,
  keepDone: unchecked,
  maxDoneBytes: (name, size) => checkedCount(name, size, [1, Number.MAX_SAFE_INTEGER]),
};

/** Options of `createSpace`. */
export interface SpaceSettings
  extends SpaceQuotas,
    Partial<Pick<contract.SpaceSettings, 'like' | 'tupleBytesMax'>> {
  /**
   * Spreads the tags over all partitions by their hashes. That suits thousands of unrelated tags, but most transactions
   * become slower, and tags cannot share a definition. This cannot change later, nor be combined with `like`.
   * Default: false, but true on a test server.
   */
  readonly spread?: boolean;
  /**
   * Number of errors after which a tuple is dead, 1 to 250. 0 means no limit. Default: 10. Crashes
   * have their own limit: see ClaimOptions.
   */
  readonly maxErrors?: number;
  /**
   * Returns the space if it already exists. The call still rejects with SPACE_EXISTS if its `spread`,
   * `maxErrors` or `tupleBytesMax` differ from those that you pass. Quotas stay as they are, because
   * administrators can change them. If they differ, the call prints a process warning. Default: false.
   */
  readonly ifNotExists?: boolean;
}
const settingsChecks: Checks<SpaceSettings> = {
  ...quotaChecks,
  like: checkText,
  spread: checkFlag,
  tupleBytesMax: checkSize,
  maxErrors: checkFailures,
  ifNotExists: checkFlag,
};

/** A space. Quotas of 0: no limit. */
export interface SpaceDescription
  extends Required<Omit<SpaceQuotas, 'keepDone' | 'maxDoneBytes'>>,
    Pick<contract.SpaceDescription, 'name' | 'id' | 'routingName'>,
    Pick<contract.SpaceSettings, 'tupleBytesMax'> {
  /** How long finished jobs are kept, in ms. Absent if the space has no history. */
  readonly keepDone?: number;
  /** Absent if the space has no history. */
  readonly maxDoneBytes?: number;
  readonly spread: boolean;
  /** Version of the cluster map that the answer is based on. */
  readonly mapEpoch: number;
  /** Number of errors after which a tuple is dead. 0 means no limit. */
  readonly maxErrors: number;
  readonly createdAt: Timestamp | undefined;
}

function checkSize(name: string, size: number): void {
  checkedCount(name, size, [0, Number.MAX_SAFE_INTEGER]);
}

function keepDoneMsOf(time: string | number): number {
  const ms = typeof time === 'string' ? msOfText(time) : time;
  // A number of days or seconds must not pass for ms, because it would remove all older jobs.
  if (typeof ms === 'number' && (ms === 0 || (ms >= 1_000 && ms <= durationMsMax))) return ms;
  return rejectOption('keepDone', time, "a time from 1 s to 100 years such as '30d', or 0");
}

/** Computes the partitions of a space's tuples. */
export function layoutOf(
  { id, routingName, settings }: contract.SpaceDescription,
  { partitions, splits }: contract.DescribeSpaceResponse,
): Layout {
  const routing = new Routing(routingName, settings?.spread === true);
  const cuts = splits.map(({ parent, child, slot, tags: moved }) => {
    const tags = moved.map(({ tags: stored, key, hash }) => {
      const all = stored.map((tag) => decodeValue(tag));
      const paths = key.flatMap((text) => parseFieldPath(text) ?? []);
      return { space: id, slot: routing.slotOfTag(all[0] ?? null), tags: all, key: paths, hash };
    });
    return { parent, child, cut: { slot, tags } };
  });
  return new Layout({ id, routing }, partitions, cuts);
}

/** Returns undefined if there are none. */
function quotasMessage(quotas: SpaceQuotas): contract.SpaceQuotasInit | undefined {
  const { keepDone } = quotas;
  const message = {
    tuplesMax: quotas.maxTuples,
    bytesMax: quotas.maxBytes,
    writeRateMax: quotas.maxWriteRate,
    readerBytesMax: quotas.maxReaderBytes,
    doneBytesMax: quotas.maxDoneBytes,
    keepDone: keepDone === undefined ? null : durationOfMs(keepDoneMsOf(keepDone)),
  };
  return contract.SpaceQuotas.encode(message).length === 0 ? undefined : message;
}

/** Checks and converts the settings of a new space. */
export function settingsMessage(settings: SpaceSettings): contract.SpaceSettingsInit {
  checkOptions(settings, settingsChecks, 'settings');
  return {
    ...settings,
    errorsMax: failureLimit(settings.maxErrors),
    quotas: quotasMessage(settings),
  };
}

/** Checks and converts a change. It keeps the quotas that it leaves out. */
export function quotaChangeMessage(change: SpaceQuotas): contract.SetSpaceQuotasRequestInit {
  checkOptions(change, quotaChecks, 'quotas');
  const kept = {
    tuplesMax: change.maxTuples === undefined,
    bytesMax: change.maxBytes === undefined,
    writeRateMax: change.maxWriteRate === undefined,
    readerBytesMax: change.maxReaderBytes === undefined,
  };
  return { quotas: quotasMessage(change), kept };
}

function settingsOf(settings: contract.SpaceSettings) {
  const quotas = settings.quotas ?? contract.SpaceQuotas.decode(new Uint8Array());
  return {
    spread: settings.spread === true,
    tupleBytesMax: settings.tupleBytesMax,
    maxErrors: settings.errorsMax === noFailureLimit ? 0 : settings.errorsMax,
    maxTuples: quotas.tuplesMax,
    maxBytes: quotas.bytesMax,
    maxWriteRate: quotas.writeRateMax,
    maxReaderBytes: quotas.readerBytesMax,
    ...(quotas.keepDone && { keepDone: msOfDuration(quotas.keepDone) }),
    ...(quotas.doneBytesMax > 0 && { maxDoneBytes: quotas.doneBytesMax }),
  };
}

export function descriptionOf({ space, mapEpoch }: contract.CreateSpaceResponse): SpaceDescription {
  const { name, id, settings, routingName, createdAt } = required(space, 'space');
  const applied = settings ?? contract.SpaceSettings.decode(new Uint8Array());
  const identity = { name, id, mapEpoch, routingName };
  return { ...identity, ...settingsOf(applied), createdAt: timestampOf(createdAt) };
}

/**
 * Compares an existing space with the settings that a program has passed. Throws `error` if one differs
 * that cannot change, and warns of other quotas.
 */
export function checkExisting(
  space: SpaceDescription,
  given: SpaceSettings,
  error: TupletError,
): void {
  // Encode and decode them, so that both sides have the same form.
  const { encode, decode } = contract.SpaceSettings;
  const wanted = settingsOf(decode(encode(settingsMessage(given))));
  // For the size, 0 means the default.
  wanted.tupleBytesMax ||= space.tupleBytesMax;
  const names = (Object.keys(wanted) as (keyof typeof wanted)[])
    .filter((name) => given[name] !== undefined)
    .filter((name) => (wanted[name] ?? 0) !== (space[name] ?? 0));
  if (names.length === 0) return;
  const fixed = names.filter((name) => !(name in quotaChecks));
  const differences = (fixed.length > 0 ? fixed : names).map(
    (name) => `${name} ${shown(space[name])} instead of ${shown(given[name])}`,
  );
  const text = `space ${space.name} exists with ${differences.join(' and ')}`;
  if (fixed.length > 0)
    throw error.saying(
      `createSpace: ${text}, and this cannot change later: use another name, or leave the setting out`,
    );
  const fix = `use \`tuplet space set ${space.name}\` or setSpaceQuotas`;
  process.emitWarning(`${text}, and createSpace does not change it: ${fix}`, 'TupletWarning');
}
