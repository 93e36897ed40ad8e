/**
 * Sets a definition that needs a certain layout (semantics 6.19). The limit of tuples also applies to a tag that has never
 * split, so that the call means the same on every layout.
 */
import { encodeTemplate, identityOfValue, valueText } from '@tuplet/proto';
import { hasKeyOf } from '../../../core/partition/grid/definition.ts';
import { untakenStates } from '../../../core/partition/store/rows.ts';
import { notMerged } from '../../../core/partition-leader/grid/define-calls.ts';
import type { Definition } from '../../../schema/gen/log.ts';
import { invalid, isFailure } from '../failure.ts';
import { type Calls, perform } from '../kinds/procedure.ts';
import type { Answer, DefineRequest } from '../request.ts';
import type { RoutedSpace } from '../routing.ts';

/** The partitions of a tag with this many tuples can merge. */
const tuplesMax = 1_000;
/** The tag can split again before it has its definition. */
const attemptsMax = 8;

/** `spreads`: whether to split the tag afterwards, as a test server does. */
export function* define(space: RoutedSpace, request: DefineRequest, spreads: boolean): Calls {
  const answer = yield* defineAfterChecks(space, request);
  const [tag = null] = request.definition.tags;
  if (spreads && !isFailure(answer) && request.definition.key.length > 0)
    yield* perform({ kind: 'arrange', space: request.space, tag, layout: 'spread' });
  return answer;
}

function* defineAfterChecks(routed: RoutedSpace, request: DefineRequest): Calls {
  const { space, definition, canChange } = request;
  const checked = { ...request, isChecked: true };
  const [first = null] = definition.tags;
  // Otherwise the definition is invalid, or the tag cannot have split.
  const areTogether = definition.tags.every(
    (tag, at) => at === 0 || routed.areTogether(first, tag),
  );
  if (!canChange || !areTogether || routed.record.settings.together) return yield* perform(checked);
  const listed = yield* perform({
    kind: 'list-definitions',
    space,
    tag: first,
  });
  if (listed.kind !== 'definitions') return listed;
  const whole = listed.definitions.filter((present) => needsWholeTag(present, definition));
  if (whole.length === 0) return yield* perform(checked);
  for (const present of whole) {
    const rejection = yield* rejectionOfSize(request, present);
    if (rejection !== undefined) return rejection;
  }
  for (let attempt = 1; ; attempt += 1) {
    const merges = yield whole.map(({ tags: [tag = null] }) => {
      return { kind: 'arrange', space, tag, layout: 'whole' } as const;
    });
    const answer = yield* perform(checked);
    const isSplit = isFailure(answer) && answer.message.includes(notMerged);
    if (!isSplit || attempt === attemptsMax || merges.some(isFailure)) return answer;
  }
}

/** Whether a tag that can have split must be in one partition to get the `wanted` definition. */
function needsWholeTag(present: Definition, wanted: Definition): boolean {
  const names = new Set(wanted.tags.map(identityOfValue));
  const isReplaced =
    wanted.version > present.version &&
    present.tags.every((tag) => names.has(identityOfValue(tag)));
  if (!isReplaced || present.key.length === 0 || present.forbidsSplit) return false;
  const becomesUnique = wanted.isUnique && !present.isUnique;
  return !hasKeyOf(wanted, present) || becomesUnique || wanted.forbidsSplit === true;
}

function* rejectionOfSize(
  { space }: DefineRequest,
  { tags }: Definition,
): Calls<Answer | undefined> {
  const counts = yield tags.map((value) => {
    const template = encodeTemplate([{ matchers: [{ kind: 'actual', value }], rest: true }]);
    return { kind: 'count', space, template, states: untakenStates } as const;
  });
  const count = counts.reduce((sum, each) => sum + (each.kind === 'counted' ? each.count : 0), 0);
  if (count <= tuplesMax) return counts.find(isFailure);
  const message = `${tags.map(valueText).join(', ')} has ${count} tuples, but a tag with a key can only get another key, unique or split: false while it has at most ${tuplesMax}; wait until the backlog is gone, or copy the tuples to a new tag`;
  return invalid('DEFINITION_INVALID', 'definition', message);
}
