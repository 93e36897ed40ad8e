/** Merges the finished jobs of all partitions into one page, the newest first (semantics 13.5). */
import { DecodeError, Reader, Writer } from '@tuplet/proto';
import type { Clock } from '../../base/environment.ts';
import type { NodeId, PartitionId } from '../../base/ids.ts';
import { groupMax } from '../../base/limits.ts';
import type { ClusterMap } from '../../core/cluster/cluster-map.ts';
import type { Lineage } from '../../core/cluster/lineage.ts';
import { type Failure, isFailure, noLeader } from '../../schema/failure.ts';
import type {
  FindFinished,
  FinishedFound,
  HistoryQuery,
  NumberedJob,
} from '../../schema/gen/coordination.ts';
import type { FinishedJob } from '../../schema/gen/results.ts';
import type { PeerRpc } from '../network/requests/peer-rpc.ts';
import { cursorInvalid } from './router/routing/cursors.ts';

/** Maximum size of the jobs of a page, in bytes. A larger job is alone on its page. */
const pageBytes = 512 * 1_024;
/** After this time, a page is answered with what it has, in ms. */
const pageMs = 500;
/** Higher than the number and the time of any job. */
const beyond = Number.MAX_SAFE_INTEGER;

export interface PageRequest {
  readonly query: HistoryQuery;
  readonly max: number;
  /** Empty for the first page. */
  readonly cursor: string;
  /** See `queryFingerprint`. */
  readonly fingerprint: string;
  /** If set, the jobs are removed instead of returned. It gets their numbers, also if the page then fails. */
  readonly onRemoved?: ((count: number) => void) | undefined;
  /** Whether the client no longer waits for the page. */
  readonly isCancelled: () => boolean;
}

export interface HistoryPage {
  readonly jobs: readonly FinishedJob[];
  /** Empty on the last page. */
  readonly cursor: string;
  /** See `SpaceHistory`. */
  readonly sinceMs: number;
  readonly isCut: boolean;
}

export interface PageSources {
  readonly clock: Pick<Clock, 'monotonicMs'>;
  readonly map: Pick<ClusterMap, 'lineage' | 'placement' | 'node'>;
  /** The node that leads a partition, if it is known and reachable. */
  readonly leaderOf: (partition: PartitionId) => NodeId | undefined;
  readonly invoke: PeerRpc['invoke'];
}

/** How far the search of a partition has come. */
interface Source {
  readonly partition: PartitionId;
  /** Matches that are not on the page yet, the oldest first. */
  jobs: NumberedJob[];
  /** See FinishedFound. */
  before: number;
  restMs: number;
  damage?: string | undefined;
  /** Whether its next match was too large for its share of the page. */
  isStalled?: boolean;
}

/** Returns the next page of a search. Each page gets further, but it can be empty. */
export async function historyPage(
  sources: PageSources,
  { query, max, cursor, fingerprint, onRemoved, isCancelled }: PageRequest,
): Promise<HistoryPage | Failure> {
  const { clock, map } = sources;
  const { lineage } = map;
  const begun = cursor === '' ? start(lineage.groups) : parsed(cursor, fingerprint, lineage);
  if (begun === undefined) return cursorInvalid;
  let { sinceMs, isCut } = begun;
  const endMs = clock.monotonicMs() + pageMs;
  const removes = onRemoved && true;
  const jobs: FinishedJob[] = [];
  let bytes = 0;
  for (let isFirst = true; jobs.length < max; isFirst = false) {
    const newest = newestOf(begun.all);
    if (newest === undefined) break;
    const match = newest.jobs.at(-1);
    if (match !== undefined) {
      bytes += match.bytes;
      if (bytes > pageBytes && jobs.length > 0) break;
      jobs.push(match.job);
      newest.jobs.pop();
      continue;
    }
    if (newest.damage !== undefined) {
      if (jobs.length === 0) return damaged(newest.damage);
      break;
    }
    if (!isFirst && (clock.monotonicMs() >= endMs || isCancelled())) break;
    const asked = blocking(begun.all, newest);
    const share = {
      max: Math.min(max, Math.ceil((2 * (max - jobs.length)) / asked.length)),
      bytesMax: Math.ceil(pageBytes / asked.length),
    };
    const answers = await Promise.all(
      asked.map((source) =>
        refill(sources, source, { query, removes, ...share, needsOne: source === newest }),
      ),
    );
    for (const found of answers) if (!isFailure(found)) onRemoved?.(found.removed ?? 0);
    for (const found of answers) {
      if (isFailure(found)) return found;
      // Y4: the first page must know all partitions, because a child can have jobs that have already ended.
      if (cursor === '' && (found.layout ?? 0) > lineage.layout) return layoutChanged;
      sinceMs = Math.max(sinceMs, found.sinceMs);
      isCut ||= found.isCut;
    }
  }
  const next = cursorOf(fingerprint, { all: begun.all, sinceMs, isCut });
  return { jobs, cursor: next, sinceMs, isCut };
}

/** No match that a source still has can have ended later than this. */
function boundOf({ jobs, restMs }: Source): number {
  return jobs.at(-1)?.job.endedAtMs ?? restMs;
}

/** The source that can have the newest job. Undefined if all are done. */
function newestOf(all: readonly Source[]): Source | undefined {
  let newest: Source | undefined;
  for (const source of all) {
    if (source.jobs.length === 0 && source.before === 0) continue;
    const later = newest === undefined ? 1 : boundOf(source) - boundOf(newest);
    if (later > 0 || (later === 0 && source.jobs.length > 0)) newest = source;
  }
  return newest;
}

/** The sources that must be asked before a known match can go on the page. */
function blocking(all: readonly Source[], newest: Source): readonly Source[] {
  const knownMs = Math.max(-1, ...all.filter(({ jobs }) => jobs.length > 0).map(boundOf));
  const blocks = ({ jobs, before, restMs, damage, isStalled }: Source): boolean =>
    jobs.length === 0 && before > 0 && restMs > knownMs && damage === undefined && !isStalled;
  return all.filter((source) => source === newest || blocks(source));
}

/** Gets the next matches of a source from its leader, or from a follower if a file is damaged. */
async function refill(
  { map, leaderOf, invoke }: PageSources,
  source: Source,
  wanted: Pick<FindFinished, 'query' | 'max' | 'bytesMax' | 'needsOne' | 'removes'>,
): Promise<FinishedFound | Failure> {
  const { partition, before } = source;
  const rpcRequest = {
    kind: 'find-finished',
    partition,
    before,
    applied: undefined,
    ...wanted,
  } as const;
  const askOf = (node: NodeId, its: FindFinished): Promise<FinishedFound | undefined> =>
    new Promise((resolve) => invoke<'find-finished'>(node, its, resolve));
  const leader = leaderOf(partition);
  let found = leader === undefined ? undefined : await askOf(leader, rpcRequest);
  if (leader === undefined || found === undefined) return noLeader(partition);
  const { applied } = found;
  for (const { node } of map.placement(partition)?.replicas ?? []) {
    if (found.damage === undefined || node === leader || wanted.removes) continue;
    const other = await askOf(node, { ...rpcRequest, applied });
    if (other !== undefined && (other.damage === undefined || other.before < found.before))
      found = other;
  }
  source.jobs = found.jobs.toReversed();
  source.before = found.before;
  source.restMs = found.restMs;
  source.isStalled = found.jobs.length === 0 && found.before === before;
  // If the search has come further, another replica may have the next block.
  const where = `partition ${partition}, which node ${map.node(leader)?.name} leads`;
  source.damage = source.isStalled && found.damage ? `${where}: ${found.damage}` : undefined;
  return found;
}

function damaged(damage: string): Failure {
  const message = `cannot read a part of the history in ${damage}; to see the others, search before or after that time`;
  return { reason: 'HISTORY_DAMAGED', message };
}

const layoutChanged: Failure = {
  reason: 'NO_LEADER',
  message: 'a partition is splitting or merging',
  retryMs: 100,
};

/** The contents of a cursor. */
interface Progress extends Pick<HistoryPage, 'sinceMs' | 'isCut'> {
  readonly all: readonly Source[];
}

function start(partitions: readonly PartitionId[]): Progress {
  const all = partitions.map((partition) => ({
    partition,
    jobs: [],
    before: beyond,
    restMs: beyond,
  }));
  return { all, sinceMs: 0, isCut: false };
}

function cursorOf(fingerprint: string, { all, sinceMs, isCut }: Progress): string {
  if (newestOf(all) === undefined) return '';
  const writer = new Writer();
  writer.string(fingerprint);
  for (const number of [sinceMs, Number(isCut), all.length]) writer.uint64(number);
  for (const source of all) {
    const next = source.jobs.at(-1);
    writer.uint32(source.partition);
    writer.uint64(next === undefined ? source.before : next.number + 1);
    writer.uint64(boundOf(source));
  }
  return Buffer.from(writer.view()).toString('base64url');
}

function parsed(cursor: string, fingerprint: string, lineage: Lineage): Progress | undefined {
  const reader = new Reader(Buffer.from(cursor, 'base64url'));
  try {
    if (reader.string() !== fingerprint) return undefined;
    const [sinceMs, isCut, count] = [reader.uint64(), reader.uint64() > 0, reader.uint64()];
    const all: Source[] = [];
    // Partitions that have split off since the first page have only newer jobs.
    while (reader.position < reader.end && all.length < groupMax) {
      const partition = reader.uint32() as PartitionId;
      if (partition <= (all.at(-1)?.partition ?? 0) || partition > groupMax) return undefined;
      all.push({ partition, jobs: [], before: reader.uint64(), restMs: reader.uint64() });
    }
    // Without the count, a cursor that was cut between two partitions would skip jobs.
    const isWhole =
      reader.position === reader.end && all.length === count && count >= lineage.initialPartitions;
    // A partition is removed only when its history is empty.
    const left = all.filter(
      ({ partition }) => lineage.groups.includes(partition) || !lineage.knows(partition),
    );
    return isWhole && sinceMs < 2 ** 47 ? { all: left, sinceMs, isCut } : undefined;
  } catch (error) {
    if (error instanceof DecodeError) return undefined;
    throw error;
  }
}
