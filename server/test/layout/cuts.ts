/** Makes the cuts that tests choose, and names the kinds that random tests must reach. */
import { CompiledCut, decodeValue, eventTag, keyOf, scheduleTag } from '@tuplet/proto';
import { present } from '../../src/base/assert.ts';
import type { PartitionId, Slot } from '../../src/base/ids.ts';
import type { PartitionState } from '../../src/core/partition/partition-state.ts';
import type { Row } from '../../src/core/partition/store/rows.ts';
import { sampleOf } from '../../src/core/partition-leader/context/load-sample.ts';
import type { Cut, Split, TagCut } from '../../src/schema/gen/map.ts';
import type { House } from '../contract/house.ts';

export const cutKinds = [
  'moved whole tags',
  'divided the keys of several definitions',
  'divided a tag that had moved',
  'moved a tag that was divided',
] as const;

/** What a cut does after these splits. */
export function kindsOfCut({ tags = [] }: Cut, earlier: readonly Split[]): readonly string[] {
  const hashesBefore = tags.flatMap(({ space, tags: [tag = null] }) =>
    earlier.flatMap(({ cut }) => CompiledCut.of(cut).ofTag(space, keyOf(tag))?.hash ?? []),
  );
  const [moves, divides] = [tags[0]?.hash === 0, tags.some(({ hash }) => hash > 0)];
  const isOfKind = [
    moves,
    divides && tags.length > 1,
    divides && hashesBefore.includes(0),
    moves && hashesBefore.some((hash) => hash > 0),
  ];
  return cutKinds.filter((_, at) => isOfKind[at]);
}

/**
 * Moves the tags of one or two random tuples, also if the planner would keep them with others. `below` draws a number
 * below its argument.
 */
export function wholeTagsCut(
  state: PartitionState,
  below: (count: number) => number,
): Cut | undefined {
  const { rows } = state.tuples;
  const used = Array.from({ length: rows.rowCount }, (_, row) => row as Row).filter(
    (row) => !rows.isFree(row),
  );
  const tags: TagCut[] = [];
  for (let draws = used.length > 0 ? 1 + below(2) : 0; draws > 0; draws -= 1) {
    const { space, slot, tag: stored, defined } = sampleOf(state, used[below(used.length)] as Row);
    const tag = stored && decodeValue(stored);
    if (tag === undefined || tag === eventTag || tag === scheduleTag) continue;
    const chosen = CompiledCut.of({ slot, tags: [...tags] });
    if (!chosen.concerns(space) || chosen.ofTag(space, keyOf(tag)) !== undefined) continue;
    // Tags that share a definition lie in one block, so each of their slots leads to the same partition.
    tags.push({ space, slot, tags: defined?.definition.tags ?? [tag], key: [], hash: 0 });
  }
  return tags.length > 0 ? { slot: 0 as Slot, tags } : undefined;
}

/** Splits a partition at this cut, and waits for the new layout. */
export async function splitAt(
  { server: { map, peerTransport }, node }: House,
  parent: PartitionId,
  cut: Cut | undefined,
): Promise<void> {
  const command = { kind: 'begin-split', parent, cut: present(cut, 'there is a cut') } as const;
  for (const { layout } = map.lineage; map.lineage.layout === layout; await node.advance(20))
    if (map.pendingChange === undefined) peerTransport.change(command, () => undefined);
}
