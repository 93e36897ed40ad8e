/** The metrics with the label `space`: tuples, events, quotas and waiting calls. */

import { decodeValue } from '@tuplet/proto';
import type { PartitionId, SpaceId } from '../../base/ids.ts';
import type { ClusterMap } from '../../core/cluster/cluster-map.ts';
import { type LoggedEventKind, loggedEventKinds } from '../../core/partition/events/event-codec.ts';
import type { SpaceReaders } from '../../core/partition/events/named-readers.ts';
import { holdsBack } from '../../core/partition/grid/definition.ts';
import type { SpaceHistory } from '../../core/partition/history/space-history.ts';
import type { PartitionState } from '../../core/partition/partition-state.ts';
import type { Leader } from '../../core/partition-leader/leader.ts';
import type { Queue } from '../../core/partition-leader/search/job-queues/queue.ts';
import type { ContendedRecord, SpaceLoad, TagLoad } from '../../schema/gen/coordination.ts';
import type { SpaceQuotas } from '../../schema/gen/map.ts';
import { mostContended, states, summedTags } from '../admin/summed-loads.ts';
import { type Metric, values } from './metric.ts';

const eventKinds = Object.keys(loggedEventKinds) as readonly LoggedEventKind[];

export interface SpaceSources {
  readonly cluster: Pick<ClusterMap, 'spaces'>;
  /**
   * Returns the partitions with a replica on this node. `clockMs`: the partition's clock, if this
   * node leads it.
   */
  readonly partitions: () => readonly {
    readonly partition: PartitionId;
    readonly clockMs: number | undefined;
    readonly state: Pick<
      PartitionState,
      'tuples' | 'definitions' | 'readySinceMs' | 'eventLog' | 'readers' | 'finished'
    >;
    readonly leader?: Pick<Leader, 'queuesOf' | 'conflictsOf'> | undefined;
  }[];
  /** Returns the number of waiting calls from this node's clients, by space. */
  readonly waiting: () => ReadonlyMap<SpaceId, number>;
  /** Number of tuples that this node's clients have read, by space. */
  readonly reads: () => ReadonlyMap<SpaceId, number>;
}

/** The values of one space. */
interface Totals {
  readonly tuples: Record<(typeof states)[number], number>;
  readonly events: Record<LoggedEventKind, number>;
  bytes: number;
  /** How long the oldest ready tuple has been ready, in ms. 0 if there is none. */
  oldestReadyMs: number;
  waitingCalls: number;
  reads: number;
  conflicts: number;
  readonly contended: ContendedRecord[];
  quotas: SpaceQuotas | undefined;
  /** For each named reader, the highest share of the limit that it uses. 1 if it has overflowed. */
  readonly readers: Map<string, number>;
  /** Each returns the tags in one partition. Only some callers need them. */
  readonly tags: (() => readonly TagLoad[])[];
  /** Undefined if the space has no history. `ratio` is that of the fullest partition. */
  history?: { jobs: number; bytes: number; ratio: number; isCut: boolean };
}

/** Sums the values of each space over the partitions. */
export class SpaceTotals {
  readonly #sources: SpaceSources;
  /** The number of each event since the start. */
  readonly #events = new Map<SpaceId, Totals['events']>();
  /** The event counts of each partition when they were last read, as in `EventLog.countsOf`. */
  readonly #seen = new Map<PartitionId, Map<SpaceId, readonly number[]>>();

  constructor(sources: SpaceSources) {
    this.#sources = sources;
    // Skip the events so far: they were replayed from the log.
    this.poll();
    this.#events.clear();
  }

  /** Reads all values, by name. */
  poll(): ReadonlyMap<string, Readonly<Totals>> {
    const { cluster, partitions, waiting, reads } = this.#sources;
    const [waitingNow, readsNow] = [waiting(), reads()];
    const found = new Map<SpaceId, Totals>();
    for (const { id, settings } of cluster.spaces()) {
      const events = this.#events.get(id) ?? countsOf(eventKinds);
      this.#events.set(id, events);
      found.set(id, {
        tuples: countsOf(states),
        events,
        bytes: 0,
        quotas: settings.quotas,
        readers: new Map(),
        tags: [],
        oldestReadyMs: 0,
        waitingCalls: waitingNow.get(id) ?? 0,
        reads: readsNow.get(id) ?? 0,
        conflicts: 0,
        contended: [],
      });
    }
    for (const id of this.#events.keys()) if (!found.has(id)) this.#events.delete(id);
    for (const { partition, clockMs, state, leader } of partitions()) {
      const before = this.#seen.get(partition);
      const seen = new Map<SpaceId, readonly number[]>();
      this.#seen.set(partition, seen);
      for (const [id, totals] of found) {
        const counts = state.eventLog.countsOf(id);
        if (counts !== undefined) seen.set(id, [...counts]);
        if (clockMs === undefined) continue;
        if (counts !== undefined) addEvents(totals, counts, before?.get(id));
        const queues = leader?.queuesOf(id).filter(({ definition }) => holdsBack(definition)) ?? [];
        const loads = (): TagLoad[] =>
          withQueued(state.tuples.tags.loads(id, clockMs), queues, clockMs).map((load) =>
            state.definitions.holdsRecords(id, decodeValue(load.tag)) ? asRecords(load) : load,
          );
        const needsTags = queues.length > 0 || state.definitions.hasSpace(id);
        addTuples(totals, state, id, clockMs, needsTags ? loads() : []);
        totals.tags.push(loads);
        addConflicts(totals, leader?.conflictsOf(id));
        addReaders(totals, state.readers.spaces.get(id));
        addHistory(totals, state.finished.spaces.get(id), clockMs);
      }
    }
    return new Map(cluster.spaces().map(({ id, name }) => [name, found.get(id) as Totals]));
  }
}

function countsOf<Name extends string>(names: readonly Name[]): Record<Name, number> {
  return Object.fromEntries(names.map((name) => [name, 0])) as Record<Name, number>;
}

/** A count restarts at 0 when the replica loads a snapshot. */
function addEvents(
  totals: Totals,
  counts: readonly number[],
  before: readonly number[] | undefined,
): void {
  for (const event of eventKinds) {
    const count = counts[loggedEventKinds[event]] ?? 0;
    const seen = before?.[loggedEventKinds[event]] ?? 0;
    totals.events[event] += count < seen ? count : count - seen;
  }
}

function addConflicts(totals: Totals, found: ReturnType<Leader['conflictsOf']>): void {
  totals.conflicts += found?.total ?? 0;
  for (const [record, conflicts] of found?.byRecord ?? [])
    totals.contended.push({ record, conflicts });
}

function addReaders({ readers }: Totals, kept: SpaceReaders | undefined): void {
  if (kept === undefined) return;
  for (const [name, { bytes, overflowed }] of kept.readers)
    readers.set(name, Math.max(readers.get(name) ?? 0, overflowed ? 1 : bytes / kept.bytesMax));
}

function addHistory(totals: Totals, history: SpaceHistory | undefined, clockMs: number): void {
  if (history === undefined) return;
  totals.history ??= { jobs: 0, bytes: 0, ratio: 0, isCut: false };
  const sum = totals.history;
  sum.jobs += history.count;
  sum.bytes += history.bytes;
  sum.ratio = Math.max(sum.ratio, history.bytes / history.options.bytesMax);
  sum.isCut ||= history.isCut(clockMs);
}

/**
 * Counts the ready jobs that an order or a limit holds back as queued. Their wait says nothing about the
 * workers, so alerts and scaling must not see it.
 */
function withQueued(loads: TagLoad[], queues: readonly Queue[], clockMs: number): TagLoad[] {
  const left = new Map(queues.map((queue) => [queue, queue.blocked]));
  return loads.map((load) => {
    const tag = decodeValue(load.tag);
    const queue = queues.find(({ definition }) => definition.tags.includes(tag));
    if (queue === undefined) return load;
    const blocked = Math.min(load.ready, left.get(queue) ?? 0);
    left.set(queue, (left.get(queue) ?? 0) - blocked);
    const ready = load.ready - blocked;
    const oldestReadyMs =
      ready === 0 ? 0 : Math.min(load.oldestReadyMs, Math.max(0, clockMs - queue.emptiedAtMs));
    return { ...load, ready, queued: blocked, oldestReadyMs };
  });
}

function asRecords(load: TagLoad): TagLoad {
  return { ...load, ready: 0, records: load.ready, oldestReadyMs: 0 };
}

/** `loads` can be empty unless the space has queues or records here. */
function addTuples(
  totals: Totals,
  state: Pick<PartitionState, 'tuples' | 'readySinceMs'>,
  id: SpaceId,
  clockMs: number,
  loads: readonly TagLoad[],
): void {
  const bytes = state.tuples.bytesIn(id);
  if (bytes === 0) return;
  const counts = { ...state.tuples.counts(id), queued: 0, records: 0 };
  for (const state of states) totals.tuples[state] += counts[state];
  totals.bytes += bytes;
  for (const { queued, records } of loads) {
    totals.tuples.ready -= queued + records;
    totals.tuples.queued += queued;
    totals.tuples.records += records;
  }
  const ages = loads.map(({ oldestReadyMs }) => oldestReadyMs);
  const readyMs =
    loads.length === 0
      ? clockMs - state.readySinceMs(id)
      : Math.max(state.tuples.tags.uncountedReadyMs(id, clockMs), ...ages);
  totals.oldestReadyMs = Math.max(totals.oldestReadyMs, Math.floor(readyMs));
}

/** Number of tags that a node reports for all spaces together. Each needs up to 150 bytes. */
const toldTagsMax = 8_192;

/** Returns the load of each space, for `tuplet space stats`. */
export function loadsOf(totals: ReadonlyMap<string, Readonly<Totals>>): SpaceLoad[] {
  const tagsMax = Math.ceil(toldTagsMax / totals.size);
  return [...totals].map(
    ([
      name,
      { tuples, events: counts, bytes, oldestReadyMs, waitingCalls, reads, tags, contended },
    ]) => ({
      name,
      contended: mostContended(contended),
      tags: summedTags(tags.flatMap((read) => read())).slice(0, tagsMax),
      ...tuples,
      tupleBytes: bytes,
      oldestReadyMs,
      waitingCalls,
      written: counts.written,
      taken: counts.taken + counts.claimed,
      read: reads,
      failed: counts.failed + counts.dead,
    }),
  );
}

/** The metrics of all spaces. */
export function spaceMetrics(totals: ReadonlyMap<string, Readonly<Totals>>): readonly Metric[] {
  const each = (read: (totals: Totals) => number) => () =>
    [...totals].map(([space, values]) => [{ space }, read(values)] as const);
  const all = (label: string, read: (totals: Totals) => Readonly<Record<string, number>>) => () =>
    [...totals].flatMap(([space, values]) =>
      Object.entries(read(values)).map(
        ([name, count]) => [{ space, [label]: name }, count] as const,
      ),
    );
  return [
    values(
      'tuplet_space_tuples',
      'Number of tuples by state, in the partitions that this node leads.',
      all('state', ({ tuples }) => tuples),
    ),
    values(
      'tuplet_space_tuple_bytes',
      'Size of the encoded tuples, in the partitions that this node leads.',
      each(({ bytes }) => bytes),
    ),
    values(
      'tuplet_space_quota',
      'Quotas of the space: its number of tuples, their bytes, and writes per second. Each node reports the same value.',
      all('quota', ({ quotas: { tuplesMax, bytesMax, writeRateMax } = noQuotas }) => ({
        ...(tuplesMax > 0 && { tuples: tuplesMax }),
        ...(bytesMax > 0 && { bytes: bytesMax }),
        ...(writeRateMax > 0 && { writes: writeRateMax }),
      })),
    ),
    values(
      'tuplet_space_oldest_ready_age_seconds',
      'How long the oldest ready job has been waiting for a take, in the partitions that this node leads. 0 if none is ready. Records do not count.',
      each(({ oldestReadyMs }) => oldestReadyMs / 1_000),
    ),
    values(
      'tuplet_space_waiting_calls',
      'Number of calls from clients of this node that wait for a tuple.',
      each(({ waitingCalls }) => waitingCalls),
    ),
    values(
      'tuplet_space_reader_backlog_ratio',
      'Share of the limit that the events of a named reader use, in the fullest partition that this node leads. 1 if it has lost events.',
      all('reader', ({ readers }) => Object.fromEntries(readers)),
    ),
    values(
      'tuplet_space_conflicts_total',
      'Number of conflicts of transactions, in the partitions that this node leads, since it leads them.',
      each(({ conflicts }) => conflicts),
    ),
    values(
      'tuplet_space_record_conflicts',
      'Recent conflicts of the 5 records with the most, in the partitions that this node leads. Halved each minute.',
      all('record', ({ contended }) =>
        Object.fromEntries(
          mostContended(contended).map(({ record, conflicts }) => [record, conflicts]),
        ),
      ),
    ),
    ...historyMetrics(totals),
    values(
      'tuplet_space_events_total',
      'Number of events of tuples, in the partitions that this node leads.',
      all('event', ({ events }) => events),
    ),
  ];
}

function historyMetrics(totals: ReadonlyMap<string, Readonly<Totals>>): readonly Metric[] {
  const ofHistory = (read: (history: NonNullable<Totals['history']>) => number) => () =>
    [...totals].flatMap(([space, { history }]) =>
      history === undefined ? [] : [[{ space }, read(history)] as const],
    );
  return [
    values(
      'tuplet_space_history_jobs',
      'Number of finished jobs in the history, in the partitions that this node leads.',
      ofHistory(({ jobs }) => jobs),
    ),
    values(
      'tuplet_space_history_bytes',
      'Size of these jobs before compression.',
      ofHistory(({ bytes }) => bytes),
    ),
    values(
      'tuplet_space_history_used_ratio',
      'Share of its size limit that the history uses, in the fullest partition that this node leads.',
      ofHistory(({ ratio }) => ratio),
    ),
    values(
      'tuplet_space_history_cut',
      '1 if the size limit has removed jobs from the history before their time, otherwise 0.',
      ofHistory(({ isCut }) => Number(isCut)),
    ),
  ];
}

const noQuotas: SpaceQuotas = { tuplesMax: 0, bytesMax: 0, writeRateMax: 0 };
