/** Finds the tag that was meant by a misspelled one, from the statistics of a space. */
import { areTagsAlike, countedTagsMax, type PatternSpec } from '@tuplet/proto';
import type { Admin } from '../admin/admin.ts';
import type { ClusterDescription, TagLoad } from '../admin/cluster.ts';
import { TupletError } from '../base/error.ts';
import { warnOnce } from '../base/warn-once.ts';

/** The pauses before the checks of a worker, in ms. Each check asks all nodes, so they end after 10 minutes. */
const pausesMs = [5_000, 10_000, 20_000, 40_000, 80_000, 160_000, 320_000];

/** The known tags that resemble `tag`. None if `tag` itself is known, or may be missing from a full list. */
export function similarTags(tag: string, loads: readonly TagLoad[]): readonly TagLoad[] {
  if (loads.length >= countedTagsMax || loads.some((load) => load.tag === tag)) return [];
  return loads.filter((load) => areTagsAlike(tag, load.tag));
}

/** The tag that a worker probably means. It has tuples that no worker has touched. */
export function similarUnclaimedTag(tag: string, loads: readonly TagLoad[]): string | undefined {
  const isUntouched = ({ ready, records, claimed, handed, done, kept }: TagLoad): boolean =>
    ready + records > 0 && claimed + handed + done + kept === 0;
  return similarTags(tag, loads).find(isUntouched)?.tag;
}

/**
 * Warns if a worker waits for a misspelled tag. Checks only while `isUnused`, and stops silently without the
 * rights to observe and to read.
 */
export function watchTags(
  admin: Admin,
  space: string,
  patterns: readonly PatternSpec[],
  isUnused: () => boolean,
  [pauseMs, ...laterMs]: readonly number[] = pausesMs,
): void {
  const check = async (): Promise<void> => {
    if (!isUnused()) return;
    const loads = (await describeClusterOnce(admin)).spaces.find(
      ({ name }) => name === space,
    )?.tags;
    if (loads === undefined || !isUnused()) return;
    const unseen = tagsOf(patterns).filter((tag) => !loads.some((load) => load.tag === tag));
    for (const tag of unseen) {
      const meant = similarUnclaimedTag(tag, loads);
      if (meant !== undefined) return warnOnce(tagHint('a worker', space, tag, meant));
    }
    if (unseen.length > 0) checkLater();
  };
  const checkLater = (): void => watchTags(admin, space, patterns, isUnused, laterMs);
  const failed = (error: unknown): void => {
    if (TupletError.from(error).reason !== 'PERMISSION_DENIED') checkLater();
  };
  if (pauseMs !== undefined) setTimeout(() => check().catch(failed), pauseMs).unref();
}

export function tagHint(worker: string, space: string, tag: string, meant: string): string {
  return `${worker} waits for ${JSON.stringify(tag)}, but no tuple in space ${space} has this tag; did you mean ${JSON.stringify(meant)}?`;
}

function tagsOf(patterns: readonly PatternSpec[]): readonly string[] {
  return patterns
    .flatMap(({ matchers: [first] }) => {
      if (first?.kind === 'any-of') return first.values;
      return first?.kind === 'actual' ? [first.value] : [];
    })
    .filter((tag) => typeof tag === 'string');
}

/** The open call of each client. Workers that have started together share it. */
const pendingDescriptions = new WeakMap<Admin, Promise<ClusterDescription>>();

function describeClusterOnce(admin: Admin): Promise<ClusterDescription> {
  const call =
    pendingDescriptions.get(admin) ??
    admin
      .describeCluster({ withSpaces: true, timeoutMs: 2_000 })
      .finally(() => pendingDescriptions.delete(admin));
  pendingDescriptions.set(admin, call);
  return call;
}
