/** Describes each kind of job: the tuples of a space with the same tag, and their workers. */
import type { ClusterDescription, SpaceLoad, TagLoad, WaitingCalls } from '@tuplet/client/admin';
import { type CompiledPattern, scheduleTag } from '@tuplet/proto';
import type { ClusterSample } from '../cluster-status/rates.ts';
import { countedStates } from '../language/output.ts';
import { patternsOf, tagsIn } from './explain-mismatch.ts';

/** The takes of one client that wait with the same template. */
export interface IdleWorker extends Pick<WaitingCalls, 'space' | 'calls'> {
  /** The name of the client, or else its address. */
  readonly name: string;
  readonly patterns: readonly CompiledPattern[];
  /** The tags that its template names. */
  readonly tags: readonly string[];
}

export function idleWorkers({ waiting }: ClusterDescription): readonly IdleWorker[] {
  return waiting
    .filter(({ kind }) => kind === 'take')
    .map(({ space, calls, client, template }) => {
      const patterns = template.length === 0 ? [] : patternsOf(template);
      const name = client.replace(/ \(user .*\)$/, '').replace(/ at \S+$/, '') || 'a worker';
      return { space, calls, name, patterns, tags: tagsIn(patterns) };
    });
}

export interface Kind extends TagLoad {
  readonly space: string;
  /**
   * `job`: workers take such tuples. `record`: the servers count them as records, or clients change them, or
   * claim and return them. `untaken`: none of that, so they are records, or their worker has never run.
   */
  readonly role: 'job' | 'record' | 'untaken';
  /** Null for a moment when a partition has a new leader. */
  readonly donePerMinute: number | null;
  /** The names of the clients whose takes wait for this tag. */
  readonly idleWorkers: readonly string[];
}

/** Number of tags that have no tuples, but waiting takes. Many more would be ids, as for replies. */
const awaitedTagsMax = 20;

const noTuples = {
  ready: 0,
  claimed: 0,
  waiting: 0,
  delayed: 0,
  queued: 0,
  dead: 0,
  handed: 0,
  records: 0,
  retrying: 0,
  done: 0,
  kept: 0,
  oldestReadyMs: undefined,
};

/** Sorted by space and tag. Rates need an earlier sample, `before`. */
export function kindsOf(before: ClusterSample | undefined, now: ClusterSample): readonly Kind[] {
  const workers = idleWorkers(now.cluster);
  const isRated = before !== undefined && termsOf(before) === termsOf(now);
  const earlier = new Map(before?.cluster.spaces.map(({ name, tags }) => [name, tags]));
  return now.cluster.spaces.flatMap(({ name: space, tags }) => {
    const here = workers.filter((each) => each.space === space);
    const awaited = [...new Set(here.flatMap((each) => each.tags))]
      .filter((tag) => !tags.some((each) => each.tag === tag))
      .slice(0, awaitedTagsMax);
    return [...tags, ...awaited.map((tag) => ({ ...noTuples, tag }))]
      .filter(({ tag }) => tag !== scheduleTag)
      .sort((one, other) => (one.tag < other.tag ? -1 : 1))
      .map((load): Kind => {
        const names = here.filter((each) => each.tags.includes(load.tag)).map(({ name }) => name);
        const done =
          load.done - (earlier.get(space)?.find(({ tag }) => tag === load.tag)?.done ?? 0);
        return {
          ...load,
          space,
          role: roleOf(load, names.length > 0),
          donePerMinute: isRated ? (Math.max(0, done) * 60_000) / (now.atMs - before.atMs) : null,
          idleWorkers: [...new Set(names)],
        };
      })
      .filter((kind) => kind.role === 'job' || tuplesOf(kind) > 0);
  });
}

/** The servers count each schedule as a tuple, but it is no job, and lists of tuples leave it out. */
export function withoutSchedules(load: SpaceLoad): SpaceLoad {
  const schedules = load.tags.find(({ tag }) => tag === scheduleTag);
  if (schedules === undefined) return load;
  const counts = countedStates.map((state) => [state, Math.max(0, load[state] - schedules[state])]);
  return { ...load, ...Object.fromEntries(counts) };
}

/** Each replica counts by itself, so counts of different leaders cannot be compared. */
export function termsOf({ cluster }: ClusterSample): string {
  return String(cluster.groups.map(({ term }) => term));
}

function roleOf(
  { records, done, kept, dead, retrying, claimed, waiting }: TagLoad,
  isAwaited: boolean,
): Kind['role'] {
  if (dead + retrying + waiting > 0 || (records === 0 && done > kept)) return 'job';
  if (records + kept > 0) return 'record';
  return isAwaited || claimed > 0 ? 'job' : 'untaken';
}

export function tuplesOf(load: TagLoad): number {
  return countedStates.reduce((sum, state) => sum + load[state], 0);
}
