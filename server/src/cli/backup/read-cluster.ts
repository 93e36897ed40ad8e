/**
 * Reads the complete contents of a cluster, group by group, from the leaders, and retries if one
 * fails.
 */

import { createHash } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { type Client, TupletError } from '@tuplet/client';
import type { ClusterSnapshot } from '@tuplet/client/admin';
import { malformed } from '@tuplet/proto';
import { present } from '../../base/assert.ts';
import { dataFormat, FormatError } from '../../base/format-error.ts';
import type { SpaceId, Term } from '../../base/ids.ts';
import { decodeMessage, encodeMessage } from '../../base/wire-fields.ts';
import { firstLaterReplica } from '../../core/cluster/placement-table.ts';
import type { LoadedTuple } from '../../core/partition/snapshot/tuple-load.ts';
import { TupleReader } from '../../core/partition/snapshot/tuple-reader.ts';
import type { Family } from '../../core/partition/splits/family.ts';
import { nameOf } from '../../core/partition/store/intents.ts';
import { unpackRecord } from '../../node/storage/file-store.ts';
import type { Intent, OutboxMessage, SpaceDefinition } from '../../schema/gen/log.ts';
import {
  type ClusterMapState,
  type Merge,
  readClusterMapState,
  writeClusterMapState,
} from '../../schema/gen/map.ts';
import type { SnapshotJob, SnapshotOutboxMessage } from '../../schema/gen/snapshot.ts';

/** Milliseconds between two attempts to read a group whose leader has changed or failed. */
const againMs = 500;
/** Maximum number of attempts per group. Together they last at least a minute. */
const triesMax = 120;
/** How often everything is read again, because a node has lost the snapshot. */
const restartsMax = 10;

/** Summary of a group that was read. */
export interface GroupRead {
  /** 0: the cluster map. Otherwise the number of the partition. */
  readonly group: number;
  readonly bytes: number;
  readonly sha256: string;
  /** Index and timestamp of the last log entry in the state. */
  readonly index: number;
  readonly timestampMs: number;
  /** Number of tuples. 0 for the map. */
  readonly tuples: number;
  readonly bySpace: ReadonlyMap<SpaceId, number>;
  /** The parts of transactions that are prepared here. Their new tuples are not counted above. */
  readonly intents: readonly Intent[];
  /** What the partition has sent to others, without a confirmation yet. */
  readonly outbox: readonly SnapshotOutboxMessage[];
  /** Number of the last outbox message from each partition that was written here. */
  readonly received: ReadonlyMap<number, number>;
  /** Its splits and merges. Undefined for the map. */
  readonly family?: Family;
}

/** Summary of a cluster that was read. */
export interface ClusterRead {
  readonly map: ClusterMapState;
  /** Sorted by group, the map first. */
  readonly groups: readonly GroupRead[];
}

/** What is on its way between the partitions. A restored cluster delivers it at once. */
export function undelivered(
  groups: readonly GroupRead[],
): readonly (OutboxMessage & { readonly to: number })[] {
  const received = new Map(groups.map((each) => [each.group, each.received]));
  return groups.flatMap(({ group, outbox }) =>
    outbox
      .filter(({ to, outboxMessage }) => outboxMessage.number > (received.get(to)?.get(group) ?? 0))
      .map(({ to, outboxMessage }) => ({ ...outboxMessage, to })),
  );
}

/** The intents whose transactions have committed. In a restored cluster, all others are aborted (protocol T5). */
export function committedIntents(groups: readonly GroupRead[]): readonly Intent[] {
  const committed = new Set(
    undelivered(groups).flatMap(({ resolution, to }) =>
      resolution?.commits ? `${nameOf(resolution.attempt)} in ${to}` : [],
    ),
  );
  return groups.flatMap(({ group, intents }) =>
    intents.filter(({ attempt }) => committed.has(`${nameOf(attempt)} in ${group}`)),
  );
}

/** Callbacks that receive the data. */
export interface ClusterReader {
  /**
   * Called when a group begins. If its leader fails while the group is read, the group begins again
   * from the start.
   */
  begin?(group: number): Promise<void>;
  /** The next bytes of the group's snapshot. */
  add?(chunk: Uint8Array): Promise<void>;
  /** A tuple of the group. Valid only during the call. */
  tuple?(tuple: LoadedTuple, bytes: Uint8Array): void;
  /** The claim, failures, steps, ending and trace of a tuple of the group. Called after all tuples. */
  job?(job: SnapshotJob): void;
  /** A definition of the group's tags. */
  definition?(item: SpaceDefinition): void;
  /** The group is complete. */
  end?(read: GroupRead, partitions: number): Promise<void>;
  /** Called after each message of a server. */
  readonly progress?: (() => void) | undefined;
  /** Everything that was read is void, and reading begins again. */
  restart?(): Promise<void>;
  /** Called if tuples or finished jobs are missing. Can throw. */
  readonly onLoss?: ((what: string) => void) | undefined;
  readonly signal: AbortSignal;
}

/**
 * Reads all partitions as they were at one instant. The reader then gets the map. Rejects with TupletError,
 * DecodeError, FormatError and any error of the callbacks.
 */
export async function readCluster(client: Client, reader: ClusterReader): Promise<ClusterRead> {
  for (let restarts = 0; ; restarts += 1) {
    const held = await holdSnapshot(client, reader);
    const signal = AbortSignal.any([reader.signal, held.lost]);
    try {
      return await readGroups(client, { ...reader, signal }, held.snapshot);
    } catch (error) {
      const hasEnded = error instanceof TupletError && error.reason === 'SNAPSHOT_ENDED';
      const isLost = held.lost.aborted || hasEnded || error instanceof LayoutChanged;
      if (!isLost || reader.signal.aborted) throw error;
      if (restarts >= restartsMax) throw held.lost.aborted ? held.lost.reason : error;
    } finally {
      held.free();
    }
    await reader.restart?.();
    await sleep(againMs);
  }
}

class LayoutChanged extends Error {
  constructor() {
    super('partitions have split or merged each time that the reading began; try again');
  }
}

async function readGroups(
  client: Client,
  reader: ClusterReader,
  snapshot: ClusterSnapshot | undefined,
): Promise<ClusterRead> {
  const numbers = snapshot?.nodes.flatMap((node, at) => (node === 0 ? [] : at + 1)) ?? [];
  const { length: partitions } = numbers;
  const groups: GroupRead[] = [];
  const route = { asksNode: true };
  // Read the map right after the snapshot, while it still has the same layout.
  const { map: known } = await readMap(client, {
    signal: reader.signal,
    progress: reader.progress,
  });
  for (const group of numbers) {
    const read = await readGroup(client, { group, snapshot, route }, reader, (chunks) =>
      readPartition(group, chunks, reader),
    );
    groups.push(read);
    await reader.end?.(read, partitions);
  }
  if (layoutOf(groups) !== (known.layout ?? 0)) throw new LayoutChanged();
  return await withMap(known, groups, reader);
}

/** Gives the map to the reader, with the layout that these partitions have. */
export async function withMap(
  known: ClusterMapState,
  groups: readonly GroupRead[],
  reader: ClusterReader,
): Promise<ClusterRead> {
  const map = { ...known, ...lineageOf(known, groups), pendingChange: undefined };
  const { read } = await readMapState([encodeMessage(writeClusterMapState, map)], reader);
  await reader.end?.(read, groups.length);
  return { map, groups: [read, ...groups.toSorted((one, other) => one.group - other.group)] };
}

/** This command decodes the snapshots of the servers, so it needs their format. Throws FormatError. */
export async function checkClusterFormat({ admin }: Client, signal: AbortSignal): Promise<void> {
  const found = (await admin.describeCluster({ signal })).dataFormat;
  if (found === dataFormat) return;
  throw new FormatError({
    what: 'cluster',
    found: found === 0 ? 'an unknown format' : `format ${found}`,
    read: `format ${dataFormat}`,
    fix: 'run this command with the version of the servers',
  });
}

function layoutOf(groups: readonly GroupRead[]): number {
  return Math.max(0, ...groups.map(({ family }) => family?.layout ?? 0));
}

/** The partitions decide, because the map in a data folder can be older or newer than they are. */
function lineageOf(
  map: ClusterMapState,
  groups: readonly GroupRead[],
): Pick<ClusterMapState, 'splits' | 'merges' | 'layout'> {
  const families = groups.flatMap(({ family }) => family ?? []);
  const splits = families
    .flatMap(({ children }) => children)
    .map((split) => map.splits?.find((each) => each.layout === split.layout) ?? split)
    .sort((one, other) => one.layout - other.layout);
  // A new cluster has not used these numbers, so it needs no higher replica ids and terms.
  const removal = { nextReplica: firstLaterReplica, nextTerm: 1 as Term };
  const isClosed = ({ layout }: Merge): boolean =>
    families.some(({ closing }) => closing?.layout === layout);
  const merges = mergesOf(map, groups).map((merge) => ({
    ...merge,
    removal: isClosed(merge) ? undefined : removal,
  }));
  return { splits, merges, layout: layoutOf(groups) || undefined };
}

/** The last merge of each number that these partitions have behind them, the oldest first. */
export function mergesOf(map: ClusterMapState, groups: readonly GroupRead[]): readonly Merge[] {
  const families = groups.flatMap(({ family }) => family ?? []);
  const living = families.flatMap(({ children }) => children.map(({ layout }) => layout));
  const all = [...families.flatMap(({ merges }) => merges), ...(map.merges ?? [])]
    .filter(({ split, layout }) => layout <= layoutOf(groups) && !living.includes(split.layout))
    .sort((one, other) => one.layout - other.layout);
  return all.filter(
    (merge) => merge === all.findLast(({ split }) => split.child === merge.split.child),
  );
}

/** A snapshot that the nodes keep until `free`. */
interface Held {
  readonly snapshot: ClusterSnapshot | undefined;
  /** Aborts when the nodes no longer have it. */
  readonly lost: AbortSignal;
  free(): void;
}

async function holdSnapshot({ admin }: Client, { signal }: ClusterReader): Promise<Held> {
  const lost = new AbortController();
  const freed = new AbortController();
  const begin = async (): Promise<Held> => {
    const snapshots = admin.snapshotCluster({ signal: AbortSignal.any([signal, freed.signal]) });
    const first = await snapshots.next();
    const watch = async (): Promise<void> => {
      for await (const _ of snapshots);
    };
    watch().catch((error: unknown) => lost.abort(error));
    return { snapshot: first.value ?? undefined, lost: lost.signal, free: () => freed.abort() };
  };
  return await persistently(signal, begin);
}

export async function readMap(
  client: Client,
  reader: ClusterReader,
): Promise<{ readonly read: GroupRead; readonly map: ClusterMapState }> {
  return await readGroup(client, { group: 0 }, reader, (chunks) => readMapState(chunks, reader));
}

const nothing = { bySpace: new Map(), intents: [], outbox: [], received: new Map() };

/** Reads the cluster map from its snapshot. */
async function readMapState(
  snapshot: Chunks,
  reader: ClusterReader,
): Promise<{ readonly read: GroupRead; readonly map: ClusterMapState }> {
  const chunks: Uint8Array[] = [];
  const { bytes, sha256 } = await readBytes(0, snapshot, reader, (chunk) =>
    chunks.push(chunk.slice()),
  );
  const map = decodeMessage(readClusterMapState, Buffer.concat(chunks));
  const { appliedIndex: index, timestampMs } = map;
  return {
    map,
    read: { group: 0, bytes, sha256, index, timestampMs, tuples: 0, ...nothing },
  };
}

/** Reads a partition from its snapshot. */
export async function readPartition(
  group: number,
  chunks: Chunks,
  reader: ClusterReader,
): Promise<GroupRead> {
  let head: Pick<GroupRead, 'index' | 'timestampMs' | 'family'> | undefined;
  let tuples = 0;
  const lost = { tuples: 0, jobs: 0 };
  const bySpace = new Map<SpaceId, number>();
  const received = new Map<number, number>();
  const sent: SnapshotOutboxMessage[] = [];
  const intents: Intent[] = [];
  const parser = new TupleReader({
    begun: ({ appliedIndex, timestampMs, outbox, lostTuples, family }) => {
      head = { index: appliedIndex, timestampMs, family };
      lost.tuples = lostTuples;
      for (const { partition, number } of outbox.numbers().received)
        received.set(partition, number);
    },
    tuple: (tuple, bytes) => {
      const count = Number(tuple.state !== 'prepared');
      tuples += count;
      bySpace.set(tuple.space, (bySpace.get(tuple.space) ?? 0) + count);
      if (tuple.address !== undefined) throw malformed('a snapshot has an address of a node');
      if (reader.tuple === undefined) return;
      const whole = tuple.record && unpackRecord(tuple.record);
      if (whole !== undefined) Object.assign(tuple, { from: 0, to: whole.length });
      reader.tuple(tuple, whole ?? bytes);
    },
    job: (job) => reader.job?.(job),
    intent: (intent) => intents.push(intent),
    definition: (item) => {
      if (item.kind === 'definition') reader.definition?.(item);
    },
    outboxMessage: (outboxMessage) => sent.push(outboxMessage),
    history: ({ item }, record) => {
      const isLost = item.kind === 'block' && !item.jobs && record === undefined;
      if (isLost) lost.jobs += item.count;
    },
  });
  const { bytes, sha256 } = await readBytes(group, chunks, reader, (chunk) => parser.add(chunk));
  parser.finish();
  if (lost.tuples > 0)
    reader.onLoss?.(
      `partition ${group} has lost ${lost.tuples} tuples in damaged files (the log names them; when you have written them again, run \`tuplet cluster accept-loss\`)`,
    );
  if (lost.jobs > 0)
    reader.onLoss?.(
      `the history of partition ${group} lacks ${lost.jobs} finished jobs, because their file is damaged`,
    );
  const start = present(head, 'a snapshot must begin with a header');
  return { group, bytes, sha256, tuples, bySpace, intents, outbox: sent, received, ...start };
}

type Chunks = AsyncIterable<Uint8Array> | Iterable<Uint8Array>;

async function readBytes(
  group: number,
  chunks: Chunks,
  reader: ClusterReader,
  see: (chunk: Uint8Array) => void,
): Promise<{ readonly bytes: number; readonly sha256: string }> {
  const hash = createHash('sha256');
  let bytes = 0;
  await reader.begin?.(group);
  for await (const chunk of chunks) {
    hash.update(chunk);
    bytes += chunk.length;
    see(chunk);
    reader.progress?.();
    await reader.add?.(chunk);
  }
  return { bytes, sha256: hash.digest('hex') };
}

/** Reads a group, from a snapshot or from its leader, and retries while that can help. */
async function readGroup<T>(
  client: Client,
  {
    group,
    snapshot,
    route = { asksNode: true },
  }: {
    readonly group: number;
    readonly snapshot?: ClusterSnapshot | undefined;
    /** Remembers whether this client reaches the addresses of the nodes. */
    readonly route?: { asksNode: boolean };
  },
  { signal }: ClusterReader,
  read: (chunks: Chunks) => Promise<T>,
): Promise<T> {
  // If this client cannot reach the node's address, try the connected node, which forwards the group.
  return await persistently(signal, async () => {
    try {
      const address = route.asksNode ? await addressOf(client, group, snapshot) : undefined;
      const options = {
        signal,
        ...(address === undefined ? {} : { address }),
        ...(snapshot === undefined ? {} : { snapshot: snapshot.snapshot }),
      };
      return await read(client.admin.readGroup(group, options));
    } catch (error) {
      route.asksNode = !(
        route.asksNode &&
        error instanceof TupletError &&
        error.code === 'UNAVAILABLE'
      );
      throw error;
    }
  });
}

async function persistently<T>(signal: AbortSignal, attempt: () => Promise<T>): Promise<T> {
  for (let tries = 1; ; tries += 1) {
    signal.throwIfAborted();
    try {
      return await attempt();
    } catch (error) {
      const mayHelp = error instanceof TupletError && error.retryable;
      if (!mayHelp || signal.aborted || tries >= triesMax) throw error;
    }
    await sleep(againMs);
  }
}

/** The address of the node to ask for a group. Undefined: use the connected node. */
async function addressOf(
  client: Client,
  group: number,
  snapshot: ClusterSnapshot | undefined,
): Promise<string | undefined> {
  const { nodes, groups } = await client.admin.describeCluster();
  const leader = groups.find((each) => each.group === group)?.leader;
  const from = snapshot === undefined ? leader : snapshot.nodes[group - 1];
  return nodes.find(({ node }) => node === from)?.clientAddress || undefined;
}
