/**
 * Checks the names, routing rules, take limits and other settings of spaces. Does not compare them
 * with existing spaces. Only versions up to 0.12.0 set rules and limits, but all nodes must still accept and
 * reject the same entries.
 */

import {
  checkRouting,
  encodeValue,
  failureLimitMax,
  failuresMaxDefault,
  identityOfValue,
  limits,
  Routing,
  type RoutingRule,
  tagsOfRule,
} from '@tuplet/proto';
import { assert } from '../../base/assert.ts';
import { frameBytesMax, nameBytesMax, routingRulesMax, tagBytesMax } from '../../base/limits.ts';
import type { MapProblem } from '../../schema/gen/coordination.ts';
import type { SpaceQuotas, SpaceRecord, SpaceSettings, TakeLimit } from '../../schema/gen/map.ts';

assert(
  2 * (nameBytesMax + routingRulesMax * 3 * tagBytesMax) < frameBytesMax / 2,
  'a space, its rules and its take limits must fit into a batch',
);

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
    if (settings.rules.length > 0) {
      const message = 'set either like or rules, not both';
      return { reason: 'ROUTING_RULE', field: 'settings.rules', message };
    }
    if (settings.together) {
      const message = `set either like or together, not both; if ${settings.like} is together, the new space is, too`;
      return { reason: 'ROUTING_RULE', field: 'settings.together', message };
    }
  }
  const bytesMax = settings.tupleBytesMax;
  if (!Number.isSafeInteger(bytesMax) || bytesMax < 1 || bytesMax > limits.tupleBytesMax) {
    const message = `must be 1 to ${limits.tupleBytesMax} bytes, got ${bytesMax}`;
    const field = 'settings.tuple_bytes_max';
    return { reason: 'VALUE_OUT_OF_RANGE', field, message, limit: limits.tupleBytesMax };
  }
  const failuresMax = failuresMaxOf(settings);
  if (failuresMax > failureLimitMax) {
    const message = `must be 1 to ${failureLimitMax}, or no limit, got ${failuresMax}`;
    const field = 'settings.errors_max';
    return { reason: 'VALUE_OUT_OF_RANGE', field, message, limit: failureLimitMax };
  }
  if (settings.together && settings.rules.some(({ ordered }) => ordered !== true)) {
    const message =
      'all tuples of the space are together, so a rule cannot spread them; remove the rule, or set ordered';
    return { reason: 'ROUTING_RULE', field: 'settings.rules', message };
  }
  return rulesProblem(settings.rules);
}

/**
 * Returns what is wrong with the take limits of a space, or undefined. `field` names the quotas. All
 * tuples that share a limit must have the same slot.
 */
export function takeLimitsProblem(
  quotas: SpaceQuotas | undefined,
  { settings, rules }: { readonly settings: SpaceSettings; readonly rules: readonly RoutingRule[] },
  field: string,
): MapProblem | undefined {
  const all = quotas?.takeLimits ?? [];
  const known = new Set<string>();
  for (const [at, limit] of all.entries()) {
    const keys = keysOf(limit);
    const its = keys.map((key) => rules.find((each) => keysOf(each).includes(key)));
    const count = known.size + keys.length;
    for (const key of keys) known.add(key);
    const repeated = 'the tag already has a limit; set atOnce and max in the same one';
    const message =
      (known.size < count ? repeated : limitProblem(limit)) ??
      ruleProblem(limit, its, settings.together === true);
    if (message !== undefined)
      return { reason: 'ROUTING_RULE', field: `${field}.take_limits[${at}]`, message };
  }
  if (known.size <= routingRulesMax) return undefined;
  const message = `the take limits have ${known.size} tags, limit ${routingRulesMax}`;
  return { reason: 'ROUTING_RULE', field: `${field}.take_limits`, message, limit: routingRulesMax };
}

/** The tags of a rule or limit, in a form that can be compared. */
export function keysOf(tagged: Pick<TakeLimit, 'tag' | 'moreTags'>): readonly string[] {
  return tagsOfRule(tagged).map(identityOfValue);
}

function limitProblem(limit: TakeLimit): string | undefined {
  const { fields, atOnce, max, perMs } = limit;
  const bytes = Math.max(...tagsOfRule(limit).map((tag) => encodeValue(tag).length));
  if (bytes > tagBytesMax) return `the tag has ${bytes} bytes, limit ${tagBytesMax}`;
  if (new Set(fields).size !== fields.length) return 'a field is listed twice';
  const { spreadFieldsMax, arityMax } = limits;
  if (fields.length > spreadFieldsMax)
    return `the take limit has ${fields.length} fields, limit ${spreadFieldsMax}`;
  if (!fields.every((each) => each >= 1 && each < arityMax))
    return `a field is outside 1 to ${arityMax - 1}`;
  if (atOnce === 0 && max === 0) return 'set atOnce, or max and its period';
  if (max > 0 !== perMs > 0) return 'max and its period must be set together';
  return undefined;
}

/** All tuples that share a limit must be in the same partition. `rules`: that of each of its tags. */
function ruleProblem(
  { fields }: TakeLimit,
  rules: readonly (RoutingRule | undefined)[],
  isTogether: boolean,
): string | undefined {
  const [rule] = rules;
  if (rules.some((each) => each?.ordered))
    return 'a rule hands out the tuples of this tag in order, so they cannot have a limit as well; use another tag';
  if (isTogether) return undefined;
  if (rules.length > 1 && (rule === undefined || rules.some((each) => each !== rule)))
    return `tags that share a limit must be in the same partition; create the space with together${fields.length > 0 ? `, or with one rule that has all these tags and the fields [${fields.join(', ')}]` : ''}`;
  if (rule === undefined) return undefined;
  if (rule.fields.every((each) => fields.includes(each))) return undefined;
  const all = [...new Set([...rule.fields, ...fields])].join(', ');
  return `a rule spreads the tag by field ${rule.fields.join(', ')}, so tuples that share the limit can be in several partitions; set fields to [${all}], or use a space without this rule`;
}

/** Returns what is wrong with the fair rules of a space, or undefined. `field` names the quotas. */
export function fairProblem(
  quotas: SpaceQuotas | undefined,
  field: string,
): MapProblem | undefined {
  const { fair: all = [], takeLimits = [] } = quotas ?? {};
  const known = new Set<string>();
  for (const [at, { tag, by }] of all.entries()) {
    const key = identityOfValue(tag);
    const bytes = encodeValue(tag).length;
    let message: string | undefined;
    if (bytes > tagBytesMax) message = `the tag has ${bytes} bytes, limit ${tagBytesMax}`;
    else if (known.has(key)) message = 'the tag already has a fair rule; remove one of them';
    else if (takeLimits.some((each) => keysOf(each).includes(key) && !each.fields.includes(by)))
      message = `the take limit of this tag releases the oldest tuples first, which defeats the fair rule; add field ${by} to its fields, or remove the limit or the rule`;
    else if (by < 1 || by >= limits.arityMax)
      message = `by must be the position of a field, from 1 to ${limits.arityMax - 1}, got ${by}`;
    if (message !== undefined)
      return { reason: 'ROUTING_RULE', field: `${field}.fair[${at}]`, message };
    known.add(key);
  }
  if (all.length <= routingRulesMax) return undefined;
  const message = `the space has ${all.length} fair rules, limit ${routingRulesMax}`;
  return { reason: 'ROUTING_RULE', field: `${field}.fair`, message, limit: routingRulesMax };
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

/** Maximum size of the rules and take limits of a space in the map, in bytes. */
export function rulesBytes({ settings, rules }: Pick<SpaceRecord, 'settings' | 'rules'>): number {
  const sizes = [...rules, ...(settings.quotas?.takeLimits ?? [])].flatMap((rule) => [
    16 + 4 * rule.fields.length,
    ...tagsOfRule(rule).map((tag) => encodeValue(tag).length),
  ]);
  for (const { tag } of settings.quotas?.fair ?? []) sizes.push(16 + encodeValue(tag).length);
  return sizes.reduce((sum, size) => sum + size, 0);
}

function rulesProblem(rules: readonly RoutingRule[]): MapProblem | undefined {
  const count = rules.flatMap(tagsOfRule).length;
  if (count > routingRulesMax) {
    const message = `the rules have ${count} tags, limit ${routingRulesMax}`;
    return { reason: 'ROUTING_RULE', field: 'settings.rules', message, limit: routingRulesMax };
  }
  for (const [index, rule] of rules.entries()) {
    const bytes = Math.max(...tagsOfRule(rule).map((tag) => encodeValue(tag).length));
    if (bytes <= tagBytesMax) continue;
    const message = `the tag has ${bytes} bytes, limit ${tagBytesMax}`;
    const field = `settings.rules[${index}].tag`;
    return { reason: 'ROUTING_RULE', field, message, limit: tagBytesMax };
  }
  const problem = checkRouting(rules);
  if (problem === null) return undefined;
  return { reason: 'ROUTING_RULE', field: `settings.${problem.field}`, message: problem.message };
}

/** Compiles the rules that map the tuples of a space to slots. */
export function routingOf({ routingName, rules, settings }: SpaceRecord): Routing {
  return new Routing(routingName, rules, settings.together);
}
