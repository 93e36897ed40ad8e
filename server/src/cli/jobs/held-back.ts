/** Finds the ready jobs that the order or a limit of their tag holds back. More workers cannot help them. */
import {
  type Client,
  type Space,
  type TagDefinition,
  type Template,
  TupletError,
} from '@tuplet/client';
import { templateBytes } from '@tuplet/client/internal';
import { holdsBack } from '../language/definitions.ts';
import { compare, patternsOf } from './explain-mismatch.ts';

/** How long to wait for the servers, in ms. */
const timeoutMs = 5_000;

/** Empty if the servers are too old, or a partition has no leader. The caller can do without them. */
export function readDefinitions(space: Space): Promise<readonly TagDefinition[]> {
  return space.definitions({ timeoutMs }).catch((error: unknown) => {
    if (!(error instanceof TupletError)) throw error;
    return [];
  });
}

/** The definitions that can hold back the matches of a template. */
export async function definitionsHoldingBack(
  space: Space,
  template: Template,
): Promise<readonly TagDefinition[]> {
  const all = await readDefinitions(space);
  return all.filter((each) => holdsBack(each) && each.tags.some(tagTest(template)));
}

/**
 * At most this many ready matches can be taken now. Only statistics know that, and only for whole tags. Infinity if no
 * definition holds jobs back, or without the right to observe.
 */
export async function runnableMax(
  client: Client,
  space: Space,
  template: Template,
): Promise<number> {
  if ((await definitionsHoldingBack(space, template)).length === 0) return Number.POSITIVE_INFINITY;
  const cluster = await client.admin
    .describeCluster({ timeoutMs, withSpaces: true })
    .catch((error: unknown) => {
      if (TupletError.from(error).reason !== 'PERMISSION_DENIED') throw error;
    });
  const load = cluster?.spaces.find(({ name }) => name === space.name);
  if (load === undefined) return Number.POSITIVE_INFINITY;
  const canMatch = tagTest(template);
  // Jobs with a unique key count as records until their first worker has run.
  return load.tags.reduce(
    (left, { tag, ready, records }) => left - (canMatch(tag) ? 0 : ready + records),
    load.ready + load.records,
  );
}

/** Tests whether a template can match tuples with a tag. */
export function tagTest(template: Template): (tag: unknown) => boolean {
  const patterns = patternsOf(templateBytes(template));
  return (tag) => patterns.some((pattern) => !compare([pattern], [tag])?.fields.includes(0));
}
