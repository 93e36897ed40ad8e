/** Finds the ready tuples that the servers count as records, and so not as jobs. */
import {
  type Client,
  type Pattern,
  type Space,
  type Template,
  TupletError,
  t,
} from '@tuplet/client';
import { combine } from '../language/parse.ts';
import { tagTest } from './held-back.ts';

export interface Records {
  readonly tags: readonly string[];
  readonly count: number;
}

/** The records that match. Finds none without the right to observe, because only statistics know their tags. */
export async function findRecords(
  { admin }: Client,
  space: Space,
  template: Template,
): Promise<Records> {
  const cluster = await admin.describeCluster({ withSpaces: true }).catch((error: unknown) => {
    if (TupletError.from(error).reason !== 'PERMISSION_DENIED') throw error;
  });
  const loads = cluster?.spaces.find(({ name }) => name === space.name)?.tags ?? [];
  const tags = loads
    .flatMap(({ tag, records }) => (records > 0 ? tag : []))
    .filter(tagTest(template));
  const counts = await Promise.all(
    tags.map((tag) => space.count(withTag(template, tag), { states: ['ready'] })),
  );
  return { tags, count: counts.reduce((sum, count) => sum + count, 0) };
}

/** Narrows a template to one of the tags that it can match. */
function withTag(template: Template, tag: string): Template {
  const patterns: readonly Pattern[] = 'patterns' in template ? template.patterns : [template];
  const narrowed = patterns
    .filter((pattern) => tagTest(pattern)(tag))
    .map(([first, ...others]) => (first === t.rest ? [tag, first] : [tag, ...others]));
  return combine(narrowed, false);
}
