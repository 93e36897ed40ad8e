/**
 * The settings of a space: routing rules, quotas and limits for takes. Checks them, and converts them
 * to the messages of the server and back.
 */
import { isDeepStrictEqual } from 'node:util';
import {
  decodeValue,
  durationMsMax,
  durationOfMs,
  encodeValue,
  limits,
  msOfDuration,
  msOfText,
  noFailureLimit,
  type RoutingRule as StoredRule,
  type Timestamp,
} from '@tuplet/proto';
import * as contract from '@tuplet/proto/contract';
import { required } from '../calls/answer-fields.ts';
import {
  type Checks,
  checkedCount,
  checkedDuration,
  checkFailures,
  checkFlag,
  checkOptions,
  checkText,
  failureLimit,
  listOf,
  rejectOption,
  shown,
  unchecked,
} from '../calls/options.ts';
import type { TupletError } from '../error.ts';
import { timestampOf } from '../tuples/answers.ts';
import { fromStored, toStored, type Value, type Writable } from '../tuples/value.ts';

/** Spreads the tuples of one or more tags over several slots (semantics 6.3). */
export interface RoutingRule extends Pick<contract.RoutingRule, 'spread' | 'fields'> {
  /** The first field of the tuples that the rule applies to. */
  readonly tag?: Writable;
  /**
   * Several tags, instead of `tag`. Tuples with equal values in `fields` are then in the same
   * partition, whatever their tag, and `ordered` applies to all of them together.
   */
  readonly tags?: readonly Writable[];
  /**
   * Whether tuples with equal values in `fields` are handed out one at a time, the oldest first.
   * Default: false.
   */
  readonly ordered?: boolean;
}

const ruleChecks: Checks<RoutingRule> = {
  tag: unchecked,
  tags: unchecked,
  spread: unchecked,
  fields: unchecked,
  ordered: checkFlag,
};

/**
 * Limits how many tuples with a tag all clients together can take, or claim as workers. The others
 * stay queued: `take`, `claim` and workers wait for them. Set `atOnce`, or `max` and `perMs`, or all of
 * them.
 */
export interface TakeLimit extends Partial<Pick<contract.TakeLimit, 'fields' | 'atOnce' | 'max'>> {
  /** The first field of the tuples that the limit applies to. */
  readonly tag?: Writable;
  /**
   * Several tags that share the limit, instead of `tag`. The space must keep its tuples `together`, or
   * one routing rule must name all these tags.
   */
  readonly tags?: readonly Writable[];
  /** The period for `max` in ms, from 1 ms to 100 years. */
  readonly perMs?: number;
}

const takeLimitChecks: Checks<TakeLimit> = {
  tag: unchecked,
  tags: unchecked,
  fields: unchecked,
  atOnce: checkTakes,
  max: checkTakes,
  perMs: (name, ms) => checkedDuration(name, ms, 1),
};

function checkTakes(name: string, count: number): void {
  checkedCount(name, count, [0, 2 ** 32 - 1]);
}

/**
 * Shares workers fairly: the next take gets the oldest tuple of the tenant with the least work in
 * progress (semantics 7.11). The rule never leaves a worker idle. If the tag has a take limit, its
 * `fields` must contain `by`.
 */
export interface FairRule extends Pick<contract.FairRule, 'by'> {
  /** The first field of the tuples that the rule applies to. */
  readonly tag: Writable;
}

const fairChecks: Checks<FairRule> = {
  tag: unchecked,
  by: (name, by) => checkedCount(name, by, [0, limits.arityMax - 1]),
};

/** Limits of a space that can change. The defaults apply to a new space. */
export interface SpaceQuotas {
  /** Maximum number of tuples. Further writes reject with SPACE_FULL. Default 0: no limit. */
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
  /** Limits for takes, for up to 64 tags, one for each tag. Default: none. */
  readonly takeLimits?: readonly TakeLimit[];
  /** One fair rule, or up to 64 for different tags. Default: takes get the oldest tuples. */
  readonly fair?: FairRule | readonly FairRule[];
}
const quotaChecks: Checks<SpaceQuotas> = {
  maxTuples: checkSize,
  maxBytes: checkSize,
  maxWriteRate: checkSize,
  maxReaderBytes: checkSize,
  keepDone: unchecked,
  maxDoneBytes: (name, size) => checkedCount(name, size, [1, Number.MAX_SAFE_INTEGER]),
  takeLimits: listOf('limit', takeLimitChecks),
  fair: unchecked,
};

/** A change of quotas: see `Admin.setSpaceQuotas`. */
export interface QuotaChange extends SpaceQuotas {
  /** True if `takeLimits` and `fair` replace the whole list, not only their tags. Default: false. */
  readonly replaceLists?: boolean;
}
const quotaChangeChecks: Checks<QuotaChange> = { ...quotaChecks, replaceLists: checkFlag };

/** Options of `createSpace`. */
export interface SpaceSettings
  extends SpaceQuotas,
    Partial<Pick<contract.SpaceSettings, 'like' | 'together' | 'tupleBytesMax'>> {
  /** Routing rules, up to 64, one for each tag. Default: none. Cannot be combined with `like`. */
  readonly rules?: readonly RoutingRule[];
  /**
   * Number of errors after which a tuple is dead, 1 to 250. 0 means no limit. Default: 10. Crashes
   * have their own limit: see ClaimOptions.
   */
  readonly maxErrors?: number;
  /**
   * Returns the space if it already exists. The call still rejects with SPACE_EXISTS if its `rules`,
   * `together`, `maxErrors` or `tupleBytesMax` differ from those that you pass. Quotas and take limits
   * stay as they are, because administrators can change them. If they differ, the call prints a process
   * warning. Default: false.
   */
  readonly ifNotExists?: boolean;
}
const settingsChecks: Checks<SpaceSettings> = {
  ...quotaChecks,
  rules: listOf('rule', ruleChecks),
  like: checkText,
  together: checkFlag,
  tupleBytesMax: checkSize,
  maxErrors: checkFailures,
  ifNotExists: checkFlag,
};

/** The servers return one tag as `tag`, and several as `tags`. */
interface Tagged {
  readonly tag?: Value;
  readonly tags?: readonly Value[];
}

/** A space. Quotas of 0: no limit. */
export interface SpaceDescription
  extends Required<Omit<SpaceQuotas, 'keepDone' | 'maxDoneBytes'>>,
    Pick<contract.SpaceDescription, 'name' | 'id' | 'routingName'>,
    Pick<contract.SpaceSettings, 'together' | 'tupleBytesMax'> {
  /** How long finished jobs are kept, in ms. Absent if the space has no history. */
  readonly keepDone?: number;
  /** Absent if the space has no history. */
  readonly maxDoneBytes?: number;
  readonly takeLimits: readonly (TakeLimit & Tagged)[];
  readonly fair: readonly (FairRule & { readonly tag: Value })[];
  /** Version of the cluster map that the answer is based on. */
  readonly mapEpoch: number;
  /** The routing rules that apply. */
  readonly rules: readonly (RoutingRule & Tagged)[];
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

/** The tags of a rule or limit, as servers store them. */
function storedTags(rule: RoutingRule | TakeLimit) {
  if ((rule.tag === undefined) === (rule.tags === undefined))
    rejectOption('rule', rule, 'an object with either tag or tags');
  const { tags = [rule.tag ?? null] } = rule;
  if (!Array.isArray(tags) || tags.length === 0) rejectOption('tags', tags, 'a list of tags');
  const [tag = null, ...moreTags] = tags.map((each) => toStored(each));
  return { tag, moreTags };
}

/** A rule in the form that is used for routing. */
export function storedRule(rule: RoutingRule): StoredRule {
  return { ...rule, ...storedTags(rule) };
}

function withEncodedTags<Rule extends RoutingRule | TakeLimit>(rule: Rule) {
  const { tag, moreTags } = storedTags(rule);
  return { ...rule, tag: encodeValue(tag), moreTags: moreTags.map((each) => encodeValue(each)) };
}

/** Returns undefined if there are none. */
function quotasMessage(quotas: SpaceQuotas): contract.SpaceQuotasInit | undefined {
  const { keepDone, takeLimits = [], fair = [] } = quotas;
  const message = {
    tuplesMax: quotas.maxTuples,
    bytesMax: quotas.maxBytes,
    writeRateMax: quotas.maxWriteRate,
    readerBytesMax: quotas.maxReaderBytes,
    doneBytesMax: quotas.maxDoneBytes,
    keepDone: keepDone === undefined ? null : durationOfMs(keepDoneMsOf(keepDone)),
    // To the server, an incomplete limit or rule would mean: remove it.
    takeLimits: takeLimits.map((limit) => {
      const { atOnce, max, perMs } = limit;
      if ((max === undefined) !== (perMs === undefined) || (atOnce ?? max) === undefined)
        rejectOption('limit', limit, 'an object with atOnce, or with max and perMs, or all three');
      return { ...withEncodedTags(limit), period: perMs ? durationOfMs(perMs) : null };
    }),
    fair: [fair].flat().map((rule) => {
      if (rule?.tag === undefined || rule.by === undefined)
        rejectOption('fair', rule, "a rule such as { tag: 'job', by: 1 }");
      checkOptions(rule, fairChecks, 'fair');
      return withEncodedTags(rule);
    }),
  };
  return contract.SpaceQuotas.encode(message).length === 0 ? undefined : message;
}

/** Checks and converts the settings of a new space. */
export function settingsMessage(settings: SpaceSettings): contract.SpaceSettingsInit {
  checkOptions(settings, settingsChecks, 'settings');
  return {
    ...settings,
    rules: settings.rules?.map(withEncodedTags),
    errorsMax: failureLimit(settings.maxErrors),
    quotas: quotasMessage(settings),
  };
}

/** Checks and converts a change. It keeps the quotas that it leaves out, and changes lists by tag. */
export function quotaChangeMessage(change: QuotaChange): contract.SetSpaceQuotasRequestInit {
  checkOptions(change, quotaChangeChecks, 'quotas');
  const isMerged = (list: readonly unknown[]): boolean => list.length > 0 && !change.replaceLists;
  const kept = {
    tuplesMax: change.maxTuples === undefined,
    bytesMax: change.maxBytes === undefined,
    writeRateMax: change.maxWriteRate === undefined,
    readerBytesMax: change.maxReaderBytes === undefined,
    takeLimits: change.takeLimits === undefined || isMerged(change.takeLimits),
    fair: change.fair === undefined || isMerged([change.fair].flat()),
  };
  return { quotas: quotasMessage(change), kept };
}

function decodeTag(tag: Uint8Array | null): Value {
  return tag && fromStored(decodeValue(tag));
}

function taggedOf({ tag, moreTags }: Pick<contract.TakeLimit, 'tag' | 'moreTags'>): Tagged {
  return moreTags.length > 0
    ? { tags: [tag, ...moreTags].map(decodeTag) }
    : { tag: decodeTag(tag) };
}

function settingsOf(settings: contract.SpaceSettings) {
  const quotas = settings.quotas ?? contract.SpaceQuotas.decode(new Uint8Array());
  return {
    rules: settings.rules.map(({ spread, fields, ordered, ...tags }) => ({
      ...taggedOf(tags),
      spread,
      fields,
      ...(ordered && { ordered }),
    })),
    together: settings.together,
    tupleBytesMax: settings.tupleBytesMax,
    maxErrors: settings.errorsMax === noFailureLimit ? 0 : settings.errorsMax,
    maxTuples: quotas.tuplesMax,
    maxBytes: quotas.bytesMax,
    maxWriteRate: quotas.writeRateMax,
    maxReaderBytes: quotas.readerBytesMax,
    ...(quotas.keepDone && { keepDone: msOfDuration(quotas.keepDone) }),
    ...(quotas.doneBytesMax > 0 && { maxDoneBytes: quotas.doneBytesMax }),
    takeLimits: quotas.takeLimits.map(({ fields, atOnce, max, period, ...tags }) => ({
      ...taggedOf(tags),
      ...(fields.length > 0 && { fields }),
      ...(atOnce > 0 && { atOnce }),
      ...(max > 0 && period !== null && { max, perMs: msOfDuration(period) }),
    })),
    fair: quotas.fair.map(({ tag, by }) => ({ tag: decodeTag(tag), by })),
  };
}

export function descriptionOf({ space, mapEpoch }: contract.CreateSpaceResponse): SpaceDescription {
  const { name, id, settings, routingName, rules, createdAt } = required(space, 'space');
  const applied = { ...(settings ?? contract.SpaceSettings.decode(new Uint8Array())), rules };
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
  // The order of a list does not matter, nor does `spread` if all tuples are together.
  const comparable = (setting: unknown = 0): unknown =>
    Array.isArray(setting)
      ? new Set(setting.map((rule) => (space.together ? { ...rule, spread: 1 } : rule)))
      : setting;
  const names = (Object.keys(wanted) as (keyof typeof wanted)[])
    .filter((name) => given[name] !== undefined)
    .filter((name) => !isDeepStrictEqual(comparable(wanted[name]), comparable(space[name])));
  if (names.length === 0) return;
  const fixed = names.filter((name) => !(name in quotaChecks));
  const differences = (fixed.length > 0 ? fixed : names).map((name) =>
    name === 'rules'
      ? 'other rules'
      : `${name} ${shown(space[name])} instead of ${shown(given[name])}`,
  );
  const text = `space ${space.name} exists with ${differences.join(' and ')}`;
  if (fixed.length > 0)
    throw error.saying(
      `createSpace: ${text}, and this cannot change later: use another name, or leave the setting out`,
    );
  const fix = `use \`tuplet space set ${space.name}\` or setSpaceQuotas`;
  process.emitWarning(`${text}, and createSpace does not change it: ${fix}`, 'TupletWarning');
}
