/** Decides where a partition splits: between spaces, between the tags of one space, or between its keys. */
import {
  decodeValue,
  encodeValue,
  eventTag,
  identityOfValue,
  prefixWidths,
  scheduleTag,
  type Value,
  valueText,
} from '@tuplet/proto';
import type { Slot } from '../../../base/ids.ts';
import { tagsMax, tupleOverheadBytes } from '../../../base/limits.ts';
import type { PlanSplit, SpaceTag, SplitPlanned } from '../../../schema/gen/coordination.ts';
import type { Definition } from '../../../schema/gen/log.ts';
import type { SpaceRecord, TagCut } from '../../../schema/gen/map.ts';
import { routingOf } from '../../cluster/space-checks.ts';
import type { PartitionState } from '../../partition/partition-state.ts';
import { definitionBlocker } from '../../partition/splits/blockers.ts';
import type { Row } from '../../partition/store/rows.ts';
import type { LeaderContext } from '../context/leader-context.ts';
import { type Sample, sampleOf, samplesMax } from '../context/load-sample.ts';
import { chooseCut, weightOf } from './cut-choice.ts';

/** Fewer samples say nothing about the keys. */
const samplesMin = 8;
/** Large keys get fewer samples, so that reading them costs about this many bytes (see `ComparisonMeter`). */
const sampledBytesMax = 16 * 1_024 * 1_024;
/** The fractions of its multiples are spread evenly, however few there are (Knuth 6.4, theorem S). */
const goldenRatio = 1.618_033_988_75;
/** The tags and keys of a cut have at most about this many bytes, because the cluster map keeps up to 255 cuts. */
const cutBytesMax = 4_096;

type Plan = Omit<SplitPlanned, 'kind'>;

export function planSplit(context: LeaderContext, request: PlanSplit): Plan {
  const { only, byLoad, percent, keepsTagsWhole = false } = request;
  if (only !== undefined) return halveKeys(context, only);
  const samples = byLoad ? context.load.samples : sampleBytes(context.state);
  if (byLoad && samples.length < samplesMin) return { cut: undefined, text: undefined };
  const inSpace = heaviestOf(samples, ({ space }) => space);
  const record = inSpace[0] && context.ports.map.spaceById(inSpace[0].space);
  if (record === undefined) return { cut: undefined, text: 'the partition is empty' };
  const space = new CutBuilder(context, record);
  const tagOf = (sample: Sample): string | undefined => space.nameOf(sample);
  const [heaviest] = heaviestOf(inSpace, (sample) => tagOf(sample) ?? sample.tag?.join());
  const tag = heaviest?.tag && decodeValue(heaviest.tag);
  const keyed = space.keyedTags(inSpace, tag);
  const place = chooseCut({
    samples,
    commits: context.load.commits,
    wanted: percent / 100,
    isBusy: byLoad,
    keepsTagsWhole,
    tagOf,
    hasKey: (sample) => keyed.has(tagOf(sample) ?? ''),
  });
  const name = tagText(record.name, tag);
  if (place === 'entangled') return cannotSplit(name, entangled);
  if (place === 'unbalanced')
    return cannotSplit(name, space.blockerOf(tag) ?? unbalanced(samples, byLoad));
  if (place.kind === 'keys') return space.keyCut(keyed, place.hash, name);
  const parts = place.kind === 'slots' && !record.settings.isSpread ? 'spaces' : 'tags';
  const text = `between its ${parts} (${byLoad ? 'busiest' : 'largest'}: ${name})`;
  if (place.kind === 'slots') return { cut: { slot: place.slot as Slot }, text };
  return { cut: { slot: 0 as Slot, tags: space.wholeTags(place.tags) }, text };
}

/** Hashes are uniform, so this needs no tuples. It keeps the keys with one first field together if it can. */
function halveKeys(context: LeaderContext, { space: id, tag }: SpaceTag): Plan {
  const record = context.ports.map.spaceById(id);
  if (record === undefined) return cannotSplit(tagText(`${id}`, tag), 'the space was dropped');
  const space = new CutBuilder(context, record);
  const name = tagText(record.name, tag);
  if (context.state.definitions.ofTag(id, tag) === undefined)
    return cannotSplit(
      name,
      'it has no definition; check its name and its space, or define it with a key',
    );
  const { from = 0, to = 0 } = space.hashesOf(tag) ?? {};
  const blocker = space.blockerOf(tag) ?? (to - from < 2 ? 'it has split too often' : undefined);
  if (blocker !== undefined) return cannotSplit(name, blocker);
  const width = prefixWidths.find((each) => to - from >= 2 * each) ?? 1;
  return space.keyCut(space.keyedTags([], tag), width * Math.round((from + to) / 2 / width), name);
}

/** Builds cuts for the tags of one space in this partition. Tags that share a definition have one name. */
class CutBuilder {
  readonly #state: PartitionState;
  readonly #record: SpaceRecord;
  /** The tags by their names, as far as `nameOf` has met them. */
  readonly #named = new Map<string, readonly Value[]>();
  readonly #names = new Map<Sample, string | undefined>();

  constructor({ state }: LeaderContext, record: SpaceRecord) {
    this.#state = state;
    this.#record = record;
  }

  /** Undefined for another space, and for tags that only the servers write. */
  nameOf(sample: Sample): string | undefined {
    if (sample.space !== this.#record.id || sample.tag === undefined) return undefined;
    if (!this.#names.has(sample)) {
      const tag = decodeValue(sample.tag);
      const isReserved = tag === eventTag || tag === scheduleTag;
      this.#names.set(sample, isReserved ? undefined : this.#name(tag));
    }
    return this.#names.get(sample);
  }

  hashesOf(tag: Value): ReturnType<PartitionState['family']['hashesOf']> {
    return this.#state.family.hashesOf(this.#record.id, this.#slotOf(tag), tag);
  }

  /** Why a tag cannot split between its keys. */
  blockerOf(tag: Value | undefined): string | undefined {
    return definitionBlocker(tag === undefined ? tag : this.#definitionOf(tag));
  }

  /**
   * The definitions that a cut between keys divides, by their names: that of `first`, and as many others as fit, those of
   * the samples first. A space that is spread has no equal keys to keep together.
   */
  keyedTags(samples: readonly Sample[], first: Value | undefined): ReadonlyMap<string, Definition> {
    const { id, settings } = this.#record;
    const sampled = samples.map(({ defined }) => defined);
    const others = settings.isSpread ? [] : [...sampled, ...this.#state.definitions.ofSpace(id)];
    const keyed = new Map<string, Definition>();
    let bytes = 0;
    for (const tag of [first, ...others.map((each) => each?.definition.tags[0])]) {
      const definition = tag === undefined ? tag : this.#definitionOf(tag);
      if (tag === undefined || definition === undefined || keyed.has(this.#name(tag))) continue;
      if (definitionBlocker(definition) !== undefined || this.hashesOf(tag) === undefined) continue;
      bytes += bytesOf(definition);
      if (keyed.size === tagsMax || (keyed.size > 0 && bytes > cutBytesMax)) break;
      keyed.set(this.#name(tag), definition);
    }
    return keyed;
  }

  keyCut(keyed: ReadonlyMap<string, Definition>, hash: number, name: string): Plan {
    const tags = [...keyed.values()]
      .filter(({ tags: [tag = null] }) => hash < (this.hashesOf(tag)?.to ?? 0))
      .map((definition) => this.#cutOf(definition, hash));
    const others = tags.length > 1 ? `, and of ${tags.length - 1} more` : '';
    return { cut: { slot: 0 as Slot, tags }, text: `between the keys of ${name}${others}` };
  }

  wholeTags(names: ReadonlySet<string>): TagCut[] {
    const cuts: TagCut[] = [];
    let bytes = 0;
    for (const name of names) {
      const whole = { tags: this.#named.get(name) ?? [], key: [] };
      bytes += bytesOf(whole);
      if (cuts.length > 0 && bytes > cutBytesMax) break;
      cuts.push(this.#cutOf(whole, 0));
    }
    return cuts;
  }

  #cutOf({ tags, key }: Pick<Definition, 'tags' | 'key'>, hash: number): TagCut {
    return { space: this.#record.id, slot: this.#slotOf(tags[0] ?? null), tags, key, hash };
  }

  #name(tag: Value): string {
    const tags = this.#definitionOf(tag)?.tags ?? [tag];
    const name = identityOfValue(tags[0] ?? null);
    this.#named.set(name, tags);
    return name;
  }

  /** The definition can have changed since a sample was taken. */
  #definitionOf(tag: Value): Definition | undefined {
    return this.#state.definitions.ofTag(this.#record.id, tag)?.definition;
  }

  #slotOf(tag: Value): Slot {
    return routingOf(this.#record).slotOfTag(tag) as Slot;
  }
}

function bytesOf({ tags, key }: Pick<Definition, 'tags' | 'key'>): number {
  return encodeValue([...tags, ...key.map(({ text }) => text)]).length;
}

function heaviestOf(
  samples: readonly Sample[],
  groupOf: (sample: Sample) => unknown,
): readonly Sample[] {
  const groups = [...Map.groupBy(samples, groupOf).values()];
  return groups.sort((one, other) => weightOf(other) - weightOf(one))[0] ?? [];
}

const entangled =
  'most of its commits would then need two partitions; give each job, its records and its results keys with the same first field';

function unbalanced(samples: readonly Sample[], byLoad: boolean): string {
  return samples.length < samplesMin
    ? 'it has too few tuples here; name the tag instead of the partition'
    : `one of its keys has most ${byLoad ? 'work' : 'bytes'}; use a key with more values`;
}

function cannotSplit(tag: string, why: string): Plan {
  return { cut: undefined, text: `${tag} cannot split, because ${why}` };
}

function tagText(space: string, tag: Value | undefined): string {
  return `tag ${tag === undefined ? '…' : valueText(tag)} of space ${space}`;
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
  const end = state.tuples.comparisons.bytes + sampledBytesMax;
  for (const { row, weight } of chosen.sort((one, other) => one.rank - other.rank))
    if (samples.length < samplesMin || state.tuples.comparisons.bytes < end)
      samples.push(sampleOf(state, row, weight));
  return samples;
}
