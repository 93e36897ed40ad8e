/**
 * The observer: it reads each partition's durable events after every turn and records them as the
 * committed history. After a restart it reads the recovered events again. They must be equal, because
 * replay is deterministic.
 */

import { present } from '../src/base/assert.ts';
import { idIn, type PartitionId, type SessionId, type SpaceId } from '../src/base/ids.ts';
import { limits } from '../src/base/limits.ts';
import type { ClusterMap } from '../src/core/cluster/cluster-map.ts';
import { descendants } from '../src/core/cluster/lineage.ts';
import type { SpaceEvent } from '../src/core/partition/events/event-codec.ts';
import { comparePlaces } from '../src/core/partition/events/event-log.ts';
import { matchesIn } from '../src/core/partition/history/block-search.ts';
import type { SpaceHistory } from '../src/core/partition/history/space-history.ts';
import type { PartitionState } from '../src/core/partition/partition-state.ts';
import { readEvents } from '../src/core/partition/test/testing-events.ts';
import type { PartitionHost } from '../src/node/replicas/partition-host.ts';
import type { EventPlace, FinishedJob, StoredTuple } from '../src/schema/gen/results.ts';
import { reasonText } from '../src/schema/job-reasons.ts';
import type { EventJson, EventKindJson, Homes, Violation } from './check/history.ts';
import type { Recorder } from './check/recorder.ts';
import { Layouts, partitionIn } from './layouts.ts';
import type { Seen } from './run-record.ts';
import { tupleOf } from './wire.ts';

/** Number of events read at once. */
const readMax = 4096;
const readBytesMax = 2 ** 30;

/** A leader's event in the form of a history. */
function eventOf(partition: PartitionId, space: string, event: SpaceEvent): EventJson {
  const { place, tuple, old } = event;
  return {
    kind: event.kind.toUpperCase() as EventKindJson,
    space,
    partition,
    revision: place.revision,
    position: place.position,
    last: event.last,
    atMs: event.timestampMs,
    ...whatIs(tuple),
    old: old === undefined ? null : tupleOf(old.bytes),
    ...(event.reason !== undefined && { reason: reasonText(event.reason) }),
  };
}

function whatIs(
  tuple: StoredTuple,
): Pick<EventJson, 'id' | 'tupleRevision' | 'deliveries' | 'leaseEndMs' | 'state' | 'tuple'> {
  return {
    id: tuple.id,
    tupleRevision: tuple.revision,
    deliveries: tuple.deliveries,
    leaseEndMs: tuple.leaseEndMs ?? null,
    state: tuple.state,
    tuple: tupleOf(tuple.bytes),
  };
}

/** Events that remove a tuple. They show the state that it had. */
const removes: ReadonlySet<SpaceEvent['kind']> = new Set([
  'expired',
  'cancelled',
  'deleted',
  'completed',
]);

interface Known {
  last: EventPlace;
  /** The events seen, by position. */
  readonly events: Map<string, { readonly atMs: number; readonly text: string }>;
  /**
   * By tuple: its form when the events last left it ready; undefined if some events were missed.
   * Splits move tuples, so an initial partition has this for its descendants, too.
   */
  ready: Map<number, string> | undefined;
  /** Ended sessions that were applied here. */
  ended: number;
  /** The events with which a job ends. */
  readonly ends: SpaceEvent[];
}

/** Is notified of events that the tap sees for the first time. */
export interface TapListener {
  event(event: EventJson, hasEnded: (session: SessionId) => boolean): void;
  /** A partition has applied the end of a session. */
  sessionEnded(): void;
  /** Events were removed before the tap had read them. */
  eventsMissed(): void;
}

/** One per run; attached to each life of the node. */
export class Tap {
  readonly violations: Violation[] = [];
  /**
   * Events were removed before the tap had read them: because the wall clock jumped past the
   * retention time at a restart, or because one turn wrote more than is kept. The observed history
   * is then incomplete.
   */
  isBlind = false;
  /** The ends of jobs that a history can lack, for example after a removal. See `endText`. */
  readonly removable: Set<string> = new Set();
  readonly layouts: Layouts = new Layouts();
  readonly #recorder: Recorder;
  readonly #streams: Map<string, number> = new Map();
  readonly #followed = new Map<string, (partition: PartitionId, event: SpaceEvent) => void>();
  readonly #known: Map<PartitionId, Known> = new Map();
  readonly #names: Map<SpaceId, string> = new Map();
  /** By tuple: its last event in the history. */
  readonly #lastEvents = new Map<number, SpaceEvent>();
  readonly #listener: TapListener;
  readonly #eventBytesMax: number;

  constructor(recorder: Recorder, listener: TapListener, eventBytesMax: number) {
    this.#recorder = recorder;
    this.#listener = listener;
    this.#eventBytesMax = eventBytesMax;
  }

  /**
   * Learns the names of spaces, for replicas that apply events of spaces before their own map has
   * them.
   */
  learn(map: ClusterMap): void {
    for (const { id, name } of map.spaces()) this.#names.set(id, name);
  }

  /** Observes a space of this name, from its first event on. */
  observe(space: string): void {
    const asked = { space, template: null, kinds: [], observer: true };
    this.#streams.set(space, this.#recorder.invoke('observer', 'notify', asked));
  }

  /** Passes each event of a space to `listener` once, instead of recording it in the history. */
  follow(space: string, listener: (partition: PartitionId, event: SpaceEvent) => void): void {
    this.#followed.set(space, listener);
  }

  /** Follows a node that has just started to serve. */
  attach(host: PartitionHost, seen: Seen): void {
    for (const partition of seen.partitions) {
      this.#replayed(host, partition);
      this.#read(host, partition, true);
      this.#compare(seen, partition);
      host.onApplied(partition, () => this.#read(host, partition, false));
    }
  }

  /**
   * Follows a replica of a partition, which may be behind others: it applies the entries that they
   * have applied, or new ones.
   */
  attachReplica(host: PartitionHost, partition: PartitionId): void {
    let last = host.stateOfPartition(partition).eventLog.cutPlace;
    const read = (atStart: boolean): void => {
      last = this.#readReplica(host, partition, { last, atStart });
    };
    read(true);
    // The replica may have been removed since its last entry.
    host.onApplied(partition, () => {
      if (host.hasReplica(partition)) read(false);
    });
  }

  /**
   * Compares the ready tuples with the events: no tuple may have appeared, changed or disappeared
   * without one.
   */
  compare(seen: Seen): void {
    for (const partition of seen.partitions) {
      if (partition <= seen.map.lineage.initialPartitions) this.#compare(seen, partition);
      if (!this.isBlind) this.#compareFinished(seen.stateOfPartition(partition));
    }
  }

  /** The homes of the tuples in the history. `map` is the last one. */
  homesIn(map: ClusterMap): Homes {
    return this.layouts.homesOf(map, this.#lastEvents.values());
  }

  /** A history must have each end that the events show, once and in order (semantics 13.2). */
  #compareFinished(state: PartitionState): void {
    const { partition } = state;
    for (const [space, history] of state.finished.spaces) {
      const { sinceMs } = history;
      const kept = finishedJobsIn(state, history)
        // The event of a take comes before its receipt.
        .filter(({ outcome, endedAtMs }) => outcome !== 'taken' && endedAtMs > sinceMs)
        .map(endText)
        .filter((end) => !this.removable.has(end));
      const seen = this.#knownOf(partition)
        .ends.filter((event) => event.space === space && event.timestampMs > sinceMs)
        // An earlier partition may have had this number.
        .filter(({ place }) => place.revision >= birthOf(state))
        .map(({ tuple, kind, timestampMs }) => `${tuple.id} ${kind} ${timestampMs}`)
        .filter((end) => !this.removable.has(end));
      if (String(kept) !== String(seen))
        this.#say(`partition ${partition} has the finished jobs ${kept}, but the events ${seen}`);
    }
  }

  #compare(seen: Seen, partition: PartitionId): void {
    const { ready } = this.#knownOf(partition);
    if (ready === undefined) return;
    const states = descendants(seen.map.lineage.splits, partition).map(seen.stateOfPartition);
    const names = [...new Set([...this.#streams.keys(), ...this.#followed.keys()])];
    const ids = names.flatMap((name) => seen.map.space(name)?.id ?? []);
    let count = 0;
    for (const [id, state] of ids.flatMap((id) => states.map((state) => [id, state] as const))) {
      for (let row = state.tuples.oldestReady(id); row >= 0; row = state.tuples.nextReady(row)) {
        const stored = state.tuples.stored(row);
        const slot = state.tuples.rows.slot(row);
        if (partitionIn(seen.map, { space: id, slot, tuple: stored }) !== state.partition)
          this.#say(`tuple ${stored.id} does not belong into partition ${state.partition}`);
        count += 1;
        const left = ready.get(stored.id);
        if (left === formOf(stored)) continue;
        const was = left === undefined ? 'not ready' : `ready as ${left}`;
        this.#say(
          `partition ${partition}: tuple ${stored.id} is ready as ${formOf(stored)}, but its events left it ${was}`,
        );
      }
    }
    if (count >= ready.size) return;
    this.#say(
      `partition ${partition}: the events left ${ready.size} tuples ready, but there are ${count}`,
    );
  }

  #knownOf(partition: PartitionId): Known {
    const known = this.#known.get(partition);
    if (known !== undefined) return known;
    const last = { revision: 0 as never, position: 0 };
    const fresh: Known = {
      last,
      events: new Map(),
      ready: new Map(),
      ended: 0,
      ends: [],
    };
    this.#known.set(partition, fresh);
    return fresh;
  }

  /** All events seen before the restart must still exist, unchanged. */
  #replayed(host: PartitionHost, partition: PartitionId): void {
    const known = this.#knownOf(partition);
    const { eventLog, timestampMs } = host.stateOfPartition(partition);
    if (comparePlaces(eventLog.lastPlace, known.last) < 0) {
      this.#say(`partition ${partition} lost events that it had applied at ${known.last.revision}`);
    }
    const kept = readEvents(eventLog, eventLog.cutPlace, readMax, readBytesMax);
    const there = new Set<string>();
    for (const event of kept === 'compacted' ? [] : kept) {
      const key = keyOf(event.place);
      there.add(key);
      const before = known.events.get(key)?.text;
      if (
        before === undefined ||
        isBlanked(event) ||
        before === this.#textOf(host, partition, event)
      )
        continue;
      this.#say(`partition ${partition} applied ${key} differently after a restart`);
    }
    if (this.#eventBytesMax < limits.eventBytesMax) return;
    // The limit is so high that only old events are removed.
    for (const [key, { atMs }] of known.events) {
      if (there.has(key) || atMs + limits.eventAgeMs <= timestampMs) continue;
      this.#say(`partition ${partition} lost the event ${key} in a restart`);
      return;
    }
  }

  #read(host: PartitionHost, partition: PartitionId, atStart: boolean): void {
    const known = this.#knownOf(partition);
    const {
      eventLog,
      sessions: { counts: sessionCounts },
    } = host.stateOfPartition(partition);
    if (sessionCounts.ended > known.ended) this.#listener.sessionEnded();
    known.ended = sessionCounts.ended;
    const durable = host.durableRevision(partition);
    const events = readEvents(eventLog, known.last, readMax, readBytesMax, durable);
    if (events === 'compacted') {
      if (!atStart && this.#eventBytesMax >= limits.eventBytesMax) {
        this.#say(`partition ${partition} removed events before they could be observed`);
      }
      this.#lost(host.stateOfPartition(partition));
      return;
    }
    for (const event of events) this.#enter(host, partition, event);
  }

  /** Reads on from this replica's last position; returns the new one. */
  #readReplica(
    host: PartitionHost,
    partition: PartitionId,
    { last, atStart }: { readonly last: EventPlace; readonly atStart: boolean },
  ): EventPlace {
    if (host.stateOfPartition(partition).isTainted) return last;
    const known = this.#knownOf(partition);
    const {
      eventLog,
      sessions: { counts: sessionCounts },
    } = host.stateOfPartition(partition);
    if (sessionCounts.ended > known.ended) this.#listener.sessionEnded();
    known.ended = Math.max(known.ended, sessionCounts.ended);
    const durable = host.durableRevision(partition);
    // Such a replica has already evicted events that may not stay.
    if (eventLog.cutPlace.revision > durable) return last;
    const events = readEvents(eventLog, last, readMax, readBytesMax, durable);
    if (events === 'compacted') {
      // A snapshot from the leader has skipped events, or they were removed.
      const isNewChild = eventLog.cutPlace.revision === birthOf(host.stateOfPartition(partition));
      if (comparePlaces(known.last, eventLog.cutPlace) < 0 && !isNewChild)
        this.#lost(host.stateOfPartition(partition));
      return this.#readReplica(host, partition, { last: eventLog.cutPlace, atStart });
    }
    for (const event of events) {
      if (comparePlaces(event.place, known.last) > 0) this.#enter(host, partition, event);
      else if (!isBlanked(event)) {
        const key = keyOf(event.place);
        const before = known.events.get(key)?.text;
        if (before !== undefined && before !== this.#textOf(host, partition, event)) {
          this.#say(`partition ${partition} applied ${key} differently on two replicas`);
        }
      }
    }
    return events[events.length - 1]?.place ?? last;
  }

  /** Events were removed before the tap had read them. */
  #lost({ partition, family, eventLog }: PartitionState): void {
    this.isBlind = true;
    this.#listener.eventsMissed();
    this.#knownOf(partition).last = eventLog.cutPlace;
    this.#knownOf(family.root).ready = undefined;
  }

  /** Records an event that no replica has shown before. */
  #enter(host: PartitionHost, partition: PartitionId, event: SpaceEvent): void {
    const known = this.#knownOf(partition);
    const { ready } = this.#knownOf(host.stateOfPartition(partition).family.root);
    known.last = event.place;
    if (isBlanked(event)) {
      const { id } = event.tuple;
      if (host.stateOfPartition(partition).tuples.rowOf(id) < 0) ready?.delete(id);
      return;
    }
    if (event.kind === 'dead' || removes.has(event.kind)) known.ends.push(event);
    // A record outlasts its job if it starts over, so the event is not that of an end.
    if (event.kind === 'replaced' || (event.kind === 'returned' && event.tuple.deliveries === 0))
      for (const outcome of ['completed', 'cancelled'] as const)
        this.removable.add(endText({ tuple: event.tuple, outcome, endedAtMs: event.timestampMs }));
    const space = this.#nameOf(host, event.space);
    const json = eventOf(partition, space, event);
    const text = this.#textOf(host, partition, event);
    known.events.set(keyOf(event.place), { atMs: event.timestampMs, text });
    const { id, state } = event.tuple;
    if (state === 'ready' && event.kind !== 'taken' && !removes.has(event.kind))
      ready?.set(id, formOf(event.tuple));
    else ready?.delete(id);
    this.#followed.get(space)?.(partition, event);
    const stream = this.#streams.get(space);
    if (stream === undefined) return;
    this.#lastEvents.set(id, event);
    this.#recorder.event(stream, 'observer', json);
    // The partition knew the session at the hand-over. After a jump of the clock it may already
    // have forgotten its end.
    this.#listener.event(
      json,
      (session) => host.stateOfPartition(partition).sessions.state(session) !== 'known',
    );
  }

  #textOf(host: PartitionHost, partition: PartitionId, event: SpaceEvent): string {
    return JSON.stringify(eventOf(partition, this.#nameOf(host, event.space), event));
  }

  #nameOf(host: PartitionHost, space: SpaceId): string {
    const name = host.map.cluster.spaceById(space)?.name ?? this.#names.get(space);
    return present(name, 'the space of an event is known');
  }

  #say(message: string): void {
    this.violations.push({ checker: 'replay', message, operations: [] });
  }
}

/** The revision with which a partition has begun. */
function birthOf({ family: { birth } }: PartitionState): number {
  return birth === undefined ? 0 : idIn(birth.child, birth.counter);
}

/** Identifies the end of a job, with the kind of its event. */
export function endText({
  tuple,
  outcome,
  endedAtMs,
}: Pick<FinishedJob, 'tuple' | 'outcome' | 'endedAtMs'>): string {
  const kind = outcome === 'failed' ? 'cancelled' : outcome;
  return `${tuple.id} ${kind} ${endedAtMs}`;
}

/** All jobs of a history, the oldest first. */
export function finishedJobsIn(
  { files }: PartitionState,
  { blocks, open }: SpaceHistory,
): FinishedJob[] {
  return [...blocks, open].flatMap(({ first, place: { kind, jobs } }) => {
    const bytes = kind === 'memory' ? jobs : files.read(present(jobs, 'no block is lost'));
    return [...matchesIn(bytes as Uint8Array, first, 2 ** 32, () => true)]
      .reverse()
      .map(({ job }) => job);
  });
}

/** A blanked event belongs to no space, so streams leave it out. */
function isBlanked({ space }: SpaceEvent): boolean {
  return space === 0;
}

/** A tuple's form: equal for tuples of the same revision and number of deliveries. */
function formOf({ revision, deliveries }: StoredTuple): string {
  return `${revision}/${deliveries}`;
}

function keyOf(place: EventPlace): string {
  return `${place.revision}.${place.position}`;
}
