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
  keyOf,
  limits,
  msOfDuration,
  msOfText,
  noFailureLimit,
  type RoutingRule as StoredRule,
  type Timestamp,
  tagsOfRule,
} from '@tuplet/proto';
import type {
  KeptQuotas,
  SpaceQuotasInit as QuotasMessage,
  SpaceDescription as SpaceMessage,
  TakeLimit as TakeLimitMessage,
} from '@tuplet/proto/contract';
import {
  type Checks,
  checkedCount,
  checkedDuration,
  checkedName,
  checkFailures,
  checkFlag,
  checkOptions,
  rejectOption,
  shown,
  unchecked,
} from '../calls/options.ts';
import { timestampOf } from '../tuples/answers.ts';
import { fromStored, toStored, type Value, type Writable } from '../tuples/value.ts';

/** Spreads the tuples of one or more tags over several slots (semantics 6.3). */
export interface RoutingRule {
  /** The first field of the tuples that the rule applies to. */
  readonly tag?: Writable;
  /**
   * Several tags, instead of `tag`. Tuples with equal values in `fields` are then in the same
   * partition, whatever their tag, and `ordered` applies to all of them together.
   */
  readonly tags?: readonly Writable[];
  /** Number of slots, 2 to 4,096. In a space with `together` it has no effect, and can be 1. */
  readonly spread: number;
  /** Positions of the 1 to 8 fields that determine the slot, each from 1 to 63. */
  readonly fields: readonly number[];
  /**
   * Whether tuples with equal values in `fields` are handed out one at a time, the oldest first.
   * Default: false.
   */
  readonly ordered?: boolean;
}

const ruleChecks: Checks<RoutingRule> = {
  tag: unchecked,
  tags: (name, tags: readonly Writable[]) => {
    if (!Array.isArray(tags) || tags.length === 0) rejectOption(name, tags, 'a list of tags');
  },
  spread: unchecked,
  fields: unchecked,
  ordered: checkFlag,
};

/**
 * Limits how many tuples with a tag all clients together can take, or claim as workers. The others
 * stay queued: `take`, `claim` and workers wait for them. Set `atOnce`, or `max` and `perMs`, or all of
 * them.
 */
export interface TakeLimit {
  /** The first field of the tuples that the limit applies to. */
  readonly tag?: Writable;
  /**
   * Several tags that share the limit, instead of `tag`. The space must keep its tuples `together`, or
   * one routing rule must name all these tags.
   */
  readonly tags?: readonly Writable[];
  /**
   * Positions of up to 8 fields, each from 1 to 63. Tuples with different values in these fields have
   * separate limits. If a routing rule spreads the tag, include its fields. Default: all tuples with
   * the tag share one limit.
   */
  readonly fields?: readonly number[];
  /** Number of tuples that clients can have at the same time. Default: no limit. */
  readonly atOnce?: number;
  /** Number of tuples that can be taken within any `perMs`. Default: no limit. */
  readonly max?: number;
  /** The period for `max` in ms, from 1 to 100 years. */
  readonly perMs?: number;
}

const takeLimitChecks: Checks<TakeLimit> = {
  tag: unchecked,
  tags: ruleChecks.tags,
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
export interface FairRule {
  /** The first field of the tuples that the rule applies to. */
  readonly tag: Writable;
  /** The position of the field that names the tenant, from 1 to 63. */
  readonly by: number;
}

const fairChecks: Checks<FairRule> = {
  tag: unchecked,
  by: (name, by) => checkedCount(name, by, [0, limits.arityMax - 1]),
};

function fairRulesOf({ fair = [] }: SpaceQuotas): readonly FairRule[] {
  return [fair].flat();
}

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
  keepDone: (_, time) => keepDoneMsOf(time),
  maxDoneBytes: (name, size) => checkedCount(name, size, [1, Number.MAX_SAFE_INTEGER]),
  takeLimits: (name, limits: readonly TakeLimit[]) => {
    if (!Array.isArray(limits)) rejectOption(name, limits, 'a list of limits');
    for (const limit of limits) {
      checkOptions(limit, takeLimitChecks, 'limit');
      const { tag, tags, atOnce, max, perMs } = limit;
      if ((tag === undefined) === (tags === undefined))
        rejectOption('limit', limit, 'an object with either tag or tags');
      if ((max === undefined) !== (perMs === undefined) || (atOnce ?? max) === undefined)
        rejectOption(
          'limit',
          limit,
          'an object with atOnce, or with max and perMs, or all of them',
        );
    }
  },
  fair: (name, fair) => {
    for (const rule of fairRulesOf({ fair })) {
      if (rule?.tag === undefined || rule.by === undefined)
        rejectOption(name, rule, "a rule such as { tag: 'job', by: 1 }");
      checkOptions(rule, fairChecks, name);
    }
  },
};

/** A change of quotas: see `Admin.setSpaceQuotas`. */
export interface QuotaChange extends SpaceQuotas {
  /** True if `takeLimits` and `fair` replace the whole list, not only their tags. Default: false. */
  readonly replaceLists?: boolean;
}
export const quotaChangeChecks: Checks<QuotaChange> = { ...quotaChecks, replaceLists: checkFlag };

/** Options of `createSpace`. */
export interface SpaceSettings extends SpaceQuotas {
  /** Routing rules, up to 64, one for each tag. Default: none. Cannot be combined with `like`. */
  readonly rules?: readonly RoutingRule[];
  /** Use the routing rules of this space. */
  readonly like?: string;
  /**
   * Keeps all tuples in one partition, so that the results of a worker appear in one step. Rules can
   * then only order tuples, not spread them. Default: false.
   */
  readonly together?: boolean;
  /** Size limit of an encoded tuple in bytes, up to 3 MiB. Default: 1 MiB. */
  readonly tupleBytesMax?: number;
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
export const settingsChecks: Checks<SpaceSettings> = {
  ...quotaChecks,
  rules: (name, rules: readonly RoutingRule[]) => {
    if (!Array.isArray(rules)) rejectOption(name, rules, 'a list of rules');
    for (const rule of rules) {
      checkOptions(rule, ruleChecks, 'rule');
      if ((rule.tag === undefined) === (rule.tags === undefined))
        rejectOption('rule', rule, 'an object with either tag or tags');
    }
  },
  like: (_, name) => checkedName(name),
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
export interface SpaceDescription extends Required<Omit<SpaceQuotas, 'keepDone' | 'maxDoneBytes'>> {
  /** How long finished jobs are kept, in ms. Absent if the space has no history. */
  readonly keepDone?: number;
  /** Absent if the space has no history. */
  readonly maxDoneBytes?: number;
  readonly takeLimits: readonly (TakeLimit & Tagged)[];
  readonly fair: readonly (FairRule & { readonly tag: Value })[];
  readonly name: string;
  /** Id of the space. Ids are never reused. */
  readonly id: number;
  /** Version of the cluster map that the answer is based on. */
  readonly mapEpoch: number;
  /** The name that routing uses. It differs from `name` if the space was created with `like`. */
  readonly routingName: string;
  /** The routing rules that apply. */
  readonly rules: readonly (RoutingRule & Tagged)[];
  /** Whether all tuples are in one partition. */
  readonly together: boolean;
  /** Size limit of an encoded tuple in bytes. 0 means the default of 1 MiB. */
  readonly tupleBytesMax: number;
  /** Number of errors after which a tuple is dead. 0 means no limit. */
  readonly maxErrors: number;
  readonly createdAt: Timestamp | undefined;
}

/** A rule in the form that is used for routing. */
export function storedRule({ tag, tags = [tag as Writable], ...rule }: RoutingRule): StoredRule {
  const [first = null, ...moreTags] = tags.map((each) => toStored(each));
  return { ...rule, tag: first, moreTags };
}

/**
 * Says which setting of an existing space differs from the given ones. Undefined if none does.
 * Settings that were left out do not count.
 */
export function differenceOf(wanted: SpaceSettings, found: SpaceDescription): string | undefined {
  // For the size, 0 means the default.
  const { maxErrors, together, tupleBytesMax = 0 } = wanted;
  if (maxErrors !== undefined && maxErrors !== found.maxErrors)
    return `maxErrors ${found.maxErrors} instead of ${maxErrors}`;
  if (tupleBytesMax !== 0 && tupleBytesMax !== found.tupleBytesMax)
    return `tupleBytesMax ${found.tupleBytesMax} instead of ${tupleBytesMax}`;
  if (together !== undefined && together !== found.together)
    return `together ${found.together} instead of ${together}`;
  if (wanted.rules === undefined) return undefined;
  const textOf = ({ spread, fields, ordered = false, ...tags }: StoredRule): string =>
    JSON.stringify([
      tagsOfRule(tags).map((tag) => String(keyOf(tag))),
      found.together || spread,
      fields,
      ordered,
    ]);
  const [ours, theirs] = [wanted.rules, found.rules].map((rules) =>
    rules.map((rule) => textOf(storedRule(rule))).sort(),
  );
  return String(ours) === String(theirs) ? undefined : 'other rules';
}

/** Warns if an existing space has other quotas or take limits than the given ones. */
export function warnOfQuotas(wanted: SpaceQuotas, found: SpaceDescription): void {
  const differences = (Object.keys(quotaChecks) as (keyof SpaceQuotas)[])
    .filter((name) => wanted[name] !== undefined)
    .filter((name) => {
      const [ours, theirs] = [wanted, found].map((quotas) =>
        quotasMessage({ [name]: quotas[name] || undefined }),
      );
      return !isDeepStrictEqual(inOrder(ours), inOrder(theirs));
    })
    .map((name) => `${name} ${shown(found[name])} instead of ${shown(wanted[name])}`);
  if (differences.length === 0) return;
  const { name } = found;
  process.emitWarning(
    `space ${name} exists with ${differences.join(' and ')}, and createSpace does not change it: use \`tuplet space set ${name}\` or setSpaceQuotas`,
    'TupletWarning',
  );
}

/** The order of take limits and fair rules does not matter, nor do fields that are absent. */
function inOrder(quotas: QuotasMessage | undefined): unknown {
  const limits = (quotas?.takeLimits ?? []).map(
    ({ tag, moreTags = [], fields = [], atOnce = 0, max = 0, period }) =>
      JSON.stringify([[tag, ...moreTags].map(String), fields, atOnce, max, period]),
  );
  const fair = (quotas?.fair ?? []).map(({ tag, by }) => `${tag} ${by}`);
  return { ...quotas, takeLimits: limits.sort(), fair: fair.sort() };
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

/** Returns undefined if there are none. */
export function quotasMessage(quotas: SpaceQuotas): QuotasMessage | undefined {
  const { maxTuples: tuplesMax = 0, maxBytes: bytesMax = 0, maxWriteRate = 0 } = quotas;
  const [writeRateMax, readerBytesMax] = [maxWriteRate, quotas.maxReaderBytes ?? 0];
  const takeLimits = (quotas.takeLimits ?? []).map(
    ({ tag = null, tags = [tag], perMs, ...limit }) => {
      const [first = null, ...moreTags] = tags.map((each) => encodeValue(toStored(each)));
      return {
        ...limit,
        tag: first,
        moreTags,
        period: perMs === undefined ? null : durationOfMs(perMs),
      };
    },
  );
  const fair = fairRulesOf(quotas).map(({ tag, by }) => ({ tag: encodeValue(toStored(tag)), by }));
  const { keepDone: time, maxDoneBytes: doneBytesMax = 0 } = quotas;
  const keepDone = time === undefined ? null : durationOfMs(keepDoneMsOf(time));
  const sizes = { tuplesMax, bytesMax, writeRateMax, readerBytesMax, doneBytesMax };
  const isEmpty = Object.values(sizes).every((size) => size === 0) && keepDone === null;
  if (isEmpty && takeLimits.length + fair.length === 0) return undefined;
  return { ...sizes, keepDone, takeLimits, fair };
}

/** The quotas that a change leaves out, and the lists that it changes by tag. */
export function keptBy(change: QuotaChange): KeptQuotas {
  const isMerged = (list: readonly unknown[]): boolean => list.length > 0 && !change.replaceLists;
  return {
    tuplesMax: change.maxTuples === undefined,
    bytesMax: change.maxBytes === undefined,
    writeRateMax: change.maxWriteRate === undefined,
    readerBytesMax: change.maxReaderBytes === undefined,
    takeLimits: change.takeLimits === undefined || isMerged(change.takeLimits),
    fair: change.fair === undefined || isMerged(fairRulesOf(change)),
  };
}

function taggedOf({ tag, moreTags }: Pick<TakeLimitMessage, 'tag' | 'moreTags'>): Tagged {
  const tags = [tag, ...moreTags].map((each) =>
    each === null ? null : fromStored(decodeValue(each)),
  );
  return tags.length > 1 ? { tags } : { tag: tags[0] ?? null };
}

function takeLimitOf(limit: TakeLimitMessage): TakeLimit & Tagged {
  const { fields, atOnce, max, period } = limit;
  return {
    ...taggedOf(limit),
    ...(fields.length > 0 ? { fields } : {}),
    ...(atOnce > 0 ? { atOnce } : {}),
    ...(max > 0 && period !== null ? { max, perMs: msOfDuration(period) } : {}),
  };
}

export function descriptionOf(message: SpaceMessage, mapEpoch: number): SpaceDescription {
  const { name, id, settings, routingName, rules, createdAt } = message;
  return {
    name,
    id,
    mapEpoch,
    routingName,
    rules: rules.map(({ spread, fields, ordered, ...tags }) => ({
      ...taggedOf(tags),
      spread,
      fields,
      ...(ordered ? { ordered } : {}),
    })),
    together: settings?.together ?? false,
    tupleBytesMax: settings?.tupleBytesMax ?? 0,
    maxErrors: settings?.errorsMax === noFailureLimit ? 0 : (settings?.errorsMax ?? 0),
    maxTuples: settings?.quotas?.tuplesMax ?? 0,
    maxBytes: settings?.quotas?.bytesMax ?? 0,
    maxWriteRate: settings?.quotas?.writeRateMax ?? 0,
    maxReaderBytes: settings?.quotas?.readerBytesMax ?? 0,
    ...(settings?.quotas?.keepDone && {
      keepDone: msOfDuration(settings.quotas.keepDone),
      maxDoneBytes: settings.quotas.doneBytesMax,
    }),
    takeLimits: (settings?.quotas?.takeLimits ?? []).map(takeLimitOf),
    fair: (settings?.quotas?.fair ?? []).map(({ tag, by }) => ({
      tag: tag === null ? null : fromStored(decodeValue(tag)),
      by,
    })),
    createdAt: timestampOf(createdAt),
  };
}
