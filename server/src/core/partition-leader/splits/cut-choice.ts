/** Finds the cuts that could divide some sampled tuples, and chooses the one that helps most (decision 0035). */
import { blockSlots, prefixWidths } from '@tuplet/proto';
import { tagsMax } from '../../../base/limits.ts';
import type { Sample, SampledCommit } from '../context/load-sample.ts';

/** A split is useless unless each side gets at least this share of what the smaller one should get. */
const usefulShare = 1 / 3;
/**
 * Two-phase commit costs each of two partitions as much as changing this many tuples, plus half of those of the commit.
 * So an order of one job, one record and one result costs 2.3 times as much, as measured on three nodes.
 */
const crossingCost = 2;
/** Commits that are rarer than this share of all do not tie their tags together. */
const tyingShare = 0.02;
/** How much worse the shares of a cut may be before the next kind wins. Only cuts between keys weaken a promise. */
const handicaps = {
  slots: 0,
  tags: 0.02,
  keys: 0.1,
  eachKeyField: 0.05,
  tiedTags: 1,
  unwantedKeys: 2,
};
/** The cluster of the tuples that no cut between tags can move. */
const immovable = '';

/** Where a cut is. Tags are named as by `Workload.tagOf`. */
export type CutPlace =
  | { readonly kind: 'slots'; readonly slot: number }
  | { readonly kind: 'tags'; readonly tags: ReadonlySet<string> }
  | { readonly kind: 'keys'; readonly hash: number };

/** What a partition has recently done, or what it stores. */
export interface Workload {
  readonly samples: readonly Sample[];
  readonly commits: readonly SampledCommit[];
  /** The share of the samples that should move. */
  readonly wanted: number;
  /** True if the split must relieve a CPU. Otherwise it must divide the bytes, whatever that costs. */
  readonly isBusy: boolean;
  /** True if the caller discards a cut between keys. Such a cut is still returned, to show that the partition can split. */
  readonly keepsTagsWhole: boolean;
  /** Names the tag of a sample, or all that share its definition. Undefined if a cut cannot move it as a whole. */
  tagOf(sample: Sample): string | undefined;
  /** Whether a cut between keys would divide the tag of a sample. */
  hasKey(sample: Sample): boolean;
}

interface Candidate {
  readonly place: CutPlace;
  readonly handicap: number;
  moves(sample: Sample): boolean;
}

/** `unbalanced`: each cut leaves nearly all on one side. `entangled`: the others would divide too many commits. */
export function chooseCut(workload: Workload): CutPlace | 'unbalanced' | 'entangled' {
  const { samples, commits, wanted, isBusy } = workload;
  const total = weightOf(samples);
  let best: { readonly place: CutPlace; readonly score: number } | undefined;
  let isEntangled = false;
  for (const { place, handicap, moves } of candidatesOf(workload)) {
    const share = weightOf(samples.filter(moves)) / total;
    const relief = Math.min(share, 1 - share);
    if (relief < usefulShare * Math.min(wanted, 1 - wanted)) continue;
    const added = addedWork(commits, moves);
    const score = Math.abs(share - wanted) + 2 * added + handicap;
    if (isBusy && added > relief / 2) isEntangled = true;
    else if (best === undefined || score < best.score) best = { place, score };
  }
  return best?.place ?? (isEntangled ? 'entangled' : 'unbalanced');
}

/** What the commits that a cut divides add to each side, as a share of the present work. */
function addedWork(commits: readonly SampledCommit[], moves: Candidate['moves']): number {
  let added = 0;
  for (const { tuples, rate } of commits)
    if (tuples.some(moves) && !tuples.every(moves))
      added += rate * (crossingCost + tuples.length / 2);
  return added;
}

function* candidatesOf(workload: Workload): Generator<Candidate> {
  const { samples, isBusy, keepsTagsWhole, tagOf, hasKey } = workload;
  const slot = boundary(workload, samples, (sample) => sample.slot, blockSlots);
  if (slot !== undefined)
    yield {
      place: { kind: 'slots', slot },
      handicap: handicaps.slots,
      moves: (sample) => sample.slot >= slot,
    };
  for (const isTied of isBusy ? [true] : [true, false]) {
    const tags = tagsToMove(workload, isTied ? clustersOf(workload) : new Map());
    const moves = (sample: Sample): boolean => tags.has(tagOf(sample) ?? immovable);
    // Equal keys stay together if there is any other way.
    yield {
      place: { kind: 'tags', tags },
      handicap: isTied ? handicaps.tags : handicaps.tiedTags,
      moves,
    };
  }
  const keyed = samples.filter(hasKey);
  for (const [fields, width] of [...prefixWidths, 1].entries()) {
    const hash = boundary(workload, keyed, (sample) => sample.hash, width);
    if (hash === undefined) continue;
    yield {
      place: { kind: 'keys', hash },
      handicap:
        (keepsTagsWhole ? handicaps.unwantedKeys : handicaps.keys) +
        fields * handicaps.eachKeyField,
      moves: (sample) => hasKey(sample) && sample.hash >= hash,
    };
  }
}

/** The multiple of `width` between two of these samples above which the share is closest to the wanted one. */
function boundary(
  { samples: all, wanted }: Workload,
  samples: readonly Sample[],
  positionOf: (sample: Sample) => number,
  width: number,
): number | undefined {
  const byStep = Map.groupBy(samples, (sample) => Math.floor(positionOf(sample) / width));
  const steps = [...byStep.keys()].sort((one, other) => other - one);
  const total = weightOf(all);
  let best: { readonly at: number; readonly miss: number } | undefined;
  let weight = 0;
  for (const [index, step] of steps.entries()) {
    weight += weightOf(byStep.get(step) ?? []);
    const [next, miss] = [steps[index + 1], Math.abs(weight / total - wanted)];
    if (next !== undefined && (best === undefined || miss < best.miss))
      best = { at: width * Math.ceil((step + next) / 2), miss };
  }
  return best?.at;
}

/**
 * Names the cluster of each tag that is tied to others. Commits tie their tags. Bytes say nothing about later commits,
 * so a split for size also ties all tags that have keys.
 */
function clustersOf({ samples, commits, isBusy, tagOf, hasKey }: Workload): Map<string, string> {
  const tagsOf = (tuples: readonly Sample[]): string[] =>
    [...new Set(tuples.map((sample) => tagOf(sample) ?? immovable))].sort();
  const rateOf = (some: readonly SampledCommit[]): number =>
    some.reduce((sum, { rate }) => sum + rate, 0);
  const ties = [...Map.groupBy(commits, ({ tuples }) => tagsOf(tuples).join('\n')).values()]
    .filter((alike) => rateOf(alike) >= tyingShare * rateOf(commits))
    .map(([commit]) => tagsOf(commit?.tuples ?? []));
  if (!isBusy) ties.push(tagsOf(samples.filter(hasKey)));
  const clusters = new Map<string, string>();
  for (const tags of ties) {
    const joined = tags.map((tag) => clusters.get(tag) ?? tag).sort();
    const [first = immovable] = joined;
    for (const [tag, cluster] of clusters) if (joined.includes(cluster)) clusters.set(tag, first);
    for (const tag of tags) clusters.set(tag, first);
  }
  return clusters;
}

/** Whole clusters with about the wanted share. The heaviest one stays if the others are enough. */
function tagsToMove(
  { samples, wanted, tagOf }: Workload,
  clusters: ReadonlyMap<string, string>,
): ReadonlySet<string> {
  const byCluster = Map.groupBy(samples, (sample) => {
    const tag = tagOf(sample) ?? immovable;
    return clusters.get(tag) ?? tag;
  });
  const [heaviest, ...others] = [...byCluster].sort(
    ([, one], [, other]) => weightOf(other) - weightOf(one),
  );
  const tags = new Set<string>();
  let lacking = wanted * weightOf(samples);
  for (const [cluster, members] of heaviest === undefined ? [] : [...others, heaviest]) {
    const tied = [...clusters].filter(([, its]) => its === cluster).map(([tag]) => tag);
    const isCloser = weightOf(members) < 2 * lacking || tags.size === 0;
    if (cluster === immovable || !isCloser || tags.size + Math.max(1, tied.length) > tagsMax)
      continue;
    for (const tag of [cluster, ...tied]) tags.add(tag);
    lacking -= weightOf(members);
  }
  return tags;
}

export function weightOf(samples: readonly Sample[]): number {
  return samples.reduce((sum, { weight }) => sum + weight, 0);
}
