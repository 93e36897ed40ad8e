/**
 * Decides what a part must lock so that its home can answer early (protocol T14). An intent logs its events only when
 * it ends, so a call that begins after the answer could log its own events first (semantics 8.4, 12.3).
 */
import {
  compileTemplate,
  decodeValue,
  encodeTemplate,
  FieldOffsets,
  identityOfValue,
  isProblem,
  type Template,
  type Value,
} from '@tuplet/proto';
import { tagBytesMax } from '../../../base/limits.ts';
import type { PartitionState } from '../../partition/partition-state.ts';
import type { Footprint } from '../../partition/store/intents.ts';
import { noRow } from '../../partition/store/rows.ts';
import { isComplete } from '../../partition/store/stub.ts';

/** A part with more tags locks none, because each later change is compared with them. */
const lockedTagsMax = 16;

const offsets = new FieldOffsets();

/**
 * Returns a template for the tags that a part must lock. `needless`: it changes only records whose keys can split.
 * Their events have an order only within a key, which the intent locks anyway.
 */
export function eventOrderLock(
  state: PartitionState,
  { space, effects }: Footprint,
): Template | 'needless' | 'impossible' {
  const { tuples, definitions, readers } = state;
  const tags = new Map<string, Value>();
  for (const { tuple, contents } of effects) {
    const row = tuple === undefined ? noRow : tuples.rowOf(tuple);
    const bytes = row === noRow ? contents?.bytes : tuples.scan(row, offsets);
    if (bytes === undefined) continue;
    const defined = row === noRow ? definitions.ofTuple(space, bytes) : definitions.ofRow(row);
    const { isUnique, forbidsSplit, tags: shared } = defined?.definition ?? {};
    if (isUnique && !forbidsSplit && shared?.length === 1 && !readers.spaces.has(space)) continue;
    if (row === noRow) offsets.scan(bytes);
    const tag = tagOf(bytes);
    if (tag === undefined) return 'impossible';
    for (const each of shared ?? [tag]) tags.set(identityOfValue(each), each);
    if (tags.size > lockedTagsMax) return 'impossible';
  }
  if (tags.size === 0) return 'needless';
  const alternatives = [...tags.values()].map(
    (value) => ({ matchers: [{ kind: 'actual', value }], rest: true }) as const,
  );
  const template = compileTemplate(encodeTemplate(alternatives));
  return isProblem(template) ? 'impossible' : template;
}

/** The tag of the tuple or stub in `offsets`. Undefined if its first field is too large for one. */
function tagOf(bytes: Uint8Array): Value | undefined {
  const [start, end] = [offsets.start(0), offsets.end(0)];
  const isTag = end - start <= tagBytesMax && isComplete(bytes, start);
  return isTag ? decodeValue(bytes.subarray(start, end)) : undefined;
}
