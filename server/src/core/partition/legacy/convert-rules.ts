/**
 * Turns the rules of versions up to 0.12.0 into definitions. Until that has happened, the other files of this
 * folder apply their ordered groups and take limits, exactly as those versions do. The folder can go when the
 * lowest supported level is `featureLevels.definitions`.
 */
import {
  type FieldPath,
  fieldPaths,
  identityOfValue,
  initialPartitionOf,
  Routing,
  tagsOfRule,
  type Value,
} from '@tuplet/proto';
import type { ConvertRulesCommand, Definition } from '../../../schema/gen/log.ts';
import type { SpaceRecord } from '../../../schema/gen/map.ts';
import { isLimit, plainDefinition } from '../definitions/definition.ts';
import { allKeys } from '../definitions/recent-takes.ts';
import type { PartitionState } from '../partition-state.ts';
import { noRow } from '../tuples/rows.ts';

/** The definitions that correspond to the rules of a space. A tag has one key, so a limit's fields win. */
export function definitionsOfRules({ rules, settings }: SpaceRecord): readonly Definition[] {
  const { takeLimits = [], fair = [] } = settings.quotas ?? {};
  const byTag = new Map<string, Definition>();
  const find = (tag: Value): Definition | undefined => byTag.get(identityOfValue(tag));
  const add = (definition: Definition): void => {
    for (const tag of definition.tags) byTag.set(identityOfValue(tag), definition);
  };
  const pathsOf = (fields: readonly number[]) => fields.map((at) => fieldPaths[at] as FieldPath);
  for (const { fields, ordered = false, ...rule } of rules) {
    const groups = ordered ? [tagsOfRule(rule)] : tagsOfRule(rule).map((tag) => [tag]);
    for (const tags of fields.length === 0 ? [] : groups)
      add({ ...plainDefinition(tags), key: pathsOf(fields), isOrdered: ordered });
  }
  for (const { fields, atOnce, max, perMs, ...limit } of takeLimits) {
    const scope = fields.length === 0 ? 'total' : 'perKey';
    add({
      ...plainDefinition(tagsOfRule(limit)),
      key: pathsOf(fields),
      [scope]: { atOnce, max, perMs },
    });
  }
  for (const { tag, by } of fair) {
    const known = find(tag);
    const hasKey = known !== undefined && (known.isOrdered || isLimit(known.perKey));
    add({ ...(hasKey ? known : { ...plainDefinition([tag]), key: pathsOf([by]) }), isFair: true });
  }
  return [...new Set(byTag.values())];
}

/** Those of them whose tags can be in an initial partition, or in its descendants. */
export function definitionsOfRulesIn(
  space: SpaceRecord,
  partition: number,
  partitions: number,
): readonly Definition[] {
  const { routingName, rules, settings } = space;
  return definitionsOfRules(space).filter(({ tags: [tag = null] }) =>
    new Routing(routingName, rules, settings.together)
      .slotsOfTag(tag)
      .some((slot) => initialPartitionOf(slot, partitions) === partition),
  );
}

/** Whether a partition still applies ordered groups or take limits. */
export function hasOldRules({ takeLimits, groups, tuples }: PartitionState): boolean {
  return takeLimits.spaces().length + groups.count + tuples.counts().queued > 0;
}

/** Reads all tuples if some are queued, but happens once in the life of a cluster. */
export function convertRules(state: PartitionState, command: ConvertRulesCommand): void {
  const { tuples, takeLimits, definitions, timestampMs } = state;
  const { rows } = tuples;
  const { recentTakes } = takeLimits.saved();
  for (const { space, definition } of command.definitions) {
    if (state.dropped.has(space) || definitions.overlapping(space, definition).length > 0) continue;
    const { takes } = definitions.set(space, definition);
    const [tag] = definition.tags.map(identityOfValue);
    const position = takeLimits
      .of(space)
      ?.takeLimits.findIndex((each) => identityOfValue(each.tag) === tag);
    for (const old of recentTakes)
      if (old.space === space && old.position === position)
        takes.set(definition.perKey.max > 0 ? old.group : allKeys, old.takes);
  }
  for (const space of tuples.spaces().filter((each) => tuples.counts(each).queued > 0))
    for (let row = tuples.oldest(space); row !== noRow; row = rows.next(row)) {
      if (rows.state(row) !== 'queued') continue;
      // In a take limit, the time of a queued tuple is not its own delay.
      const dueMs = rows.group(row) > 0 ? rows.dueMs(row) : Number.POSITIVE_INFINITY;
      const isDelayed = Number.isFinite(dueMs)
        ? dueMs > timestampMs
        : state.jobs.hasOlder(tuples.idOf(row));
      tuples.setState(row, isDelayed ? 'delayed' : 'ready', isDelayed ? dueMs : timestampMs);
    }
  rows.forgetGroups();
  takeLimits.clear();
  state.groups.clear();
}
