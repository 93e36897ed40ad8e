/** Decides where a partition splits: between its slots if that is good enough, or else between the keys of a tag. */
import { decodeValue, identityOfValue, matching, valueText } from '@tuplet/proto';
import { groupBy } from '../../../base/group-by.ts';
import type { Slot, SpaceId } from '../../../base/ids.ts';
import { tupleOverheadBytes } from '../../../base/limits.ts';
import type { PlanSplit, SpaceTag, SplitPlanned } from '../../../schema/gen/coordination.ts';
import type { Definition } from '../../../schema/gen/log.ts';
import type { SpaceRecord } from '../../../schema/gen/map.ts';
import { routingOf } from '../../cluster/space-checks.ts';
import type { PartitionState } from '../../partition/partition-state.ts';
import { definitionBlocker } from '../../partition/splits/blockers.ts';
import type { Row } from '../../partition/store/rows.ts';
import type { LeaderContext } from '../context/leader-context.ts';
import { type Sample, sampleOf, samplesMax } from '../context/load-sample.ts';

/** A split is useless unless each side gets at least this share of what the smaller one should get. */
const usefulShare = 1 / 3;
/** A cut between slots changes no promise, so it wins even if its share is worse by this much. */
const slotBonus = 0.1;

/** Fewer samples say nothing about the keys. */
const samplesMin = 8;
/** Large keys get fewer samples, so that reading them costs about this many bytes (see `matching`). */
const sampledBytesMax = 16 * 1_024 * 1_024;
/** The fractions of its multiples are spread evenly, however few there are (Knuth 6.4, theorem S). */
const goldenRatio = 1.618_033_988_75;

type Plan = Omit<SplitPlanned, 'kind'>;

/** A place for a cut, and the share of all samples that is at or after it. */
interface Boundary {
  readonly at: number;
  readonly share: number;
}

export function planSplit(context: LeaderContext, { only, byLoad, percent }: PlanSplit): Plan {
  if (only !== undefined) return halveKeys(context, only);
  const samples = byLoad ? context.load.samples : sampleBytes(context.state);
  if (byLoad && samples.length < samplesMin) return { cut: undefined, text: undefined };
  const wanted = percent / 100;
  const total = weightOf(samples);
  const [heaviest = []] = [...groupBy(samples, tagIdentity).values()].sort(
    (one, other) => weightOf(other) - weightOf(one),
  );
  const [first] = heaviest;
  if (first === undefined) return { cut: undefined, text: 'the partition is empty' };
  const definition = first.defined && currentDefinition(context.state, first);
  const blocker = tagBlocker(context, first.space, definition);
  const bySlot = bestBoundary(samples, ({ slot }) => slot, total, wanted);
  const byKey = blocker ? undefined : bestBoundary(heaviest, ({ hash }) => hash, total, wanted);
  const missOf = ({ share }: Boundary): number => Math.abs(share - wanted);
  const tag = tagText(context, first.space, first.tag && valueText(decodeValue(first.tag)));
  if (bySlot && (byKey === undefined || missOf(bySlot) <= missOf(byKey) + slotBonus)) {
    const text = `between its tags (${byLoad ? 'busiest' : 'largest'}: ${tag})`;
    return { cut: { slot: bySlot.at as Slot }, text };
  }
  if (byKey && definition) return keyCut(first, definition, byKey.at, tag);
  const why =
    blocker ??
    (samples.length < samplesMin
      ? 'it has too few tuples here; name the tag instead of the partition'
      : `one of its keys has most ${byLoad ? 'work' : 'bytes'}; use a key with more values`);
  return cannotSplit(tag, why);
}

/** Hashes are uniform, so this needs no tuples. */
function halveKeys(context: LeaderContext, { space, tag }: SpaceTag): Plan {
  const { state, ports } = context;
  const record = ports.map.spaceById(space);
  const definition = state.definitions.ofTag(space, tag)?.definition;
  const [from, to] = state.family.hashesOf(space, tag);
  const blocker =
    definition === undefined
      ? 'it has no definition; check its name and its space, or define it with a key'
      : tagBlocker(context, space, definition);
  const name = tagText(context, space, valueText(tag));
  if (blocker !== undefined || record === undefined || definition === undefined || to - from < 2)
    return cannotSplit(name, blocker ?? 'it has split too often');
  const slot = routingOf(record).slotOfTag(tag) as Slot;
  return keyCut({ space, slot }, definition, Math.ceil((from + to) / 2), name);
}

function keyCut(
  { space, slot }: Pick<Sample, 'space' | 'slot'>,
  { tags, key }: Definition,
  hash: number,
  tag: string,
): Plan {
  return { cut: { slot, keys: { space, tags, key, hash } }, text: `between the keys of ${tag}` };
}

function cannotSplit(tag: string, why: string): Plan {
  return { cut: undefined, text: `${tag} cannot split, because ${why}` };
}

function tagText({ ports }: LeaderContext, space: SpaceId, tag: string | undefined): string {
  return `tag ${tag ?? '…'} of space ${ports.map.spaceById(space)?.name ?? space}`;
}

/** The definition can have changed since the sample was taken. */
function currentDefinition(
  state: PartitionState,
  { space, defined }: Sample,
): Definition | undefined {
  const [tag = null] = defined?.definition.tags ?? [];
  return state.definitions.ofTag(space, tag)?.definition;
}

function tagBlocker(
  { ports }: LeaderContext,
  space: SpaceId,
  definition: Definition | undefined,
): string | undefined {
  const record = ports.map.spaceById(space);
  if (record === undefined) return 'the space was dropped';
  if (record.settings.together) return 'the space keeps all its tuples together';
  return definitionBlocker(definition) ?? (definition && groupBlocker(record, definition));
}

function groupBlocker({ settings }: SpaceRecord, { tags }: Definition): string | undefined {
  const names = new Set(tags.map(identityOfValue));
  const group = settings.tagGroups?.find((each) =>
    each.tags.some((tag) => names.has(identityOfValue(tag))),
  );
  const other = group?.tags.find((tag) => !names.has(identityOfValue(tag)));
  return other === undefined
    ? undefined
    : `it must stay together with tag ${valueText(other)}; give them one definition with a key`;
}

/** The boundary between two samples whose share is closest to the wanted one. Undefined if none is useful. */
function bestBoundary(
  samples: readonly Sample[],
  positionOf: (sample: Sample) => number,
  total: number,
  wanted: number,
): Boundary | undefined {
  const sorted = samples.toSorted((one, other) => positionOf(other) - positionOf(one));
  const least = usefulShare * Math.min(wanted, 1 - wanted);
  let best: Boundary | undefined;
  let weight = 0;
  for (const [index, sample] of sorted.entries()) {
    weight += sample.weight;
    const next = sorted[index + 1];
    const share = weight / total;
    if (next === undefined || positionOf(next) === positionOf(sample)) continue;
    if (share < least || share > 1 - least) continue;
    if (best === undefined || Math.abs(share - wanted) < Math.abs(best.share - wanted))
      best = { at: Math.ceil((positionOf(sample) + positionOf(next)) / 2), share };
  }
  return best;
}

/** Samples evenly by bytes, so that it misses no large tuples among many small ones. */
function sampleBytes(state: PartitionState): readonly Sample[] {
  const { rows } = state.tuples;
  const step = (state.dataBytes + state.tuples.count * tupleOverheadBytes) / samplesMax;
  const chosen: { row: Row; weight: number; rank: number }[] = [];
  let bytes = 0;
  for (let row = 0 as Row; row < rows.rowCount; row++) {
    if (rows.isFree(row)) continue;
    bytes += tupleOverheadBytes + rows.size(row);
    if (bytes < step) continue;
    chosen.push({ row, weight: bytes, rank: (chosen.length * goldenRatio) % 1 });
    bytes = 0;
  }
  const samples: Sample[] = [];
  const end = matching.bytes + sampledBytesMax;
  for (const { row, weight } of chosen.sort((one, other) => one.rank - other.rank))
    if (samples.length < samplesMin || matching.bytes < end)
      samples.push(sampleOf(state, row, weight));
  return samples;
}

/** Tags that share a definition split together. */
function tagIdentity({ space, slot, defined, tag }: Sample): string {
  return `${space} ${slot} ${defined === undefined ? tag?.join() : identityOfValue(defined.definition.tags[0] ?? null)}`;
}

function weightOf(samples: readonly Sample[]): number {
  return samples.reduce((sum, { weight }) => sum + weight, 0);
}
