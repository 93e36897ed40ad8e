/** Merges a change into the quotas of a space, so that it does not undo the changes of other clients. */
import { identityOfValue, tagsOfRule } from '@tuplet/proto';
import type { MapProblem } from '../../schema/gen/coordination.ts';
import type { SetQuotasCommand, SpaceQuotas, TakeLimit } from '../../schema/gen/map.ts';
import { keysOf } from './space-checks.ts';

const none: SpaceQuotas = { tuplesMax: 0, bytesMax: 0, writeRateMax: 0 };

/**
 * Returns the quotas after a change, or undefined if there are none. The caller must check them, and
 * apply `withHistoryOf`.
 */
export function mergeQuotas(
  old: SpaceQuotas = none,
  { quotas, kept }: SetQuotasCommand,
): SpaceQuotas | MapProblem | undefined {
  if (kept === undefined) return quotas;
  const change = quotas ?? none;
  const { takeLimits = [], fair = [] } = change;
  const problem = kept.takeLimits ? splitProblem(old.takeLimits ?? [], takeLimits) : undefined;
  if (problem !== undefined) return problem;
  const merged = {
    ...change,
    tuplesMax: (kept.tuplesMax ? old : change).tuplesMax,
    bytesMax: (kept.bytesMax ? old : change).bytesMax,
    writeRateMax: (kept.writeRateMax ? old : change).writeRateMax,
    readerBytesMax: (kept.readerBytesMax ? old : change).readerBytesMax,
    takeLimits: kept.takeLimits
      ? mergeByTag(old.takeLimits ?? [], takeLimits, isLimit)
      : takeLimits,
    fair: kept.fair ? mergeByTag(old.fair ?? [], fair, ({ by }) => by > 0) : fair,
  };
  const { tuplesMax, bytesMax, writeRateMax, readerBytesMax, keepDoneMs, doneBytesMax } = merged;
  // Each write in a space with quotas is counted, even if all of them are 0.
  const isEmpty =
    tuplesMax + bytesMax + writeRateMax + merged.takeLimits.length + merged.fair.length === 0 &&
    (readerBytesMax ?? keepDoneMs ?? doneBytesMax) === undefined;
  return isEmpty ? undefined : merged;
}

type Tagged = Pick<TakeLimit, 'tag' | 'moreTags'>;

/** Removes the rules that share a tag with a change, and adds the changes that are set. */
function mergeByTag<Rule extends Tagged>(
  rules: readonly Rule[],
  changes: readonly Rule[],
  isSet: (rule: Rule) => boolean,
): readonly Rule[] {
  const changed = new Set(changes.flatMap(keysOf));
  return [...rules.filter((rule) => !hasAny(rule, changed)), ...changes.filter(isSet)];
}

/** Rejects a new limit for only some tags of a shared one, because the others would have no limit. */
function splitProblem(
  limits: readonly TakeLimit[],
  changes: readonly TakeLimit[],
): MapProblem | undefined {
  const set = new Set(changes.filter(isLimit).flatMap(keysOf));
  const removed = new Set(changes.filter((change) => !isLimit(change)).flatMap(keysOf));
  const left = limits
    .filter((limit) => hasAny(limit, set) && !hasAny(limit, removed))
    .flatMap(tagsOfRule)
    .filter((tag) => !set.has(identityOfValue(tag)));
  if (left.length === 0) return undefined;
  const message = `${left.join(' and ')} would lose the shared limit; name all its tags, or remove it first by setting it to 0`;
  return { reason: 'ROUTING_RULE', field: 'quotas.take_limits', message };
}

function hasAny(rule: Tagged, keys: ReadonlySet<string>): boolean {
  return keysOf(rule).some((key) => keys.has(key));
}

function isLimit({ atOnce, max }: TakeLimit): boolean {
  return atOnce + max > 0;
}
