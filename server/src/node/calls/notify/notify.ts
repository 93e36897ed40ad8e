/**
 * Decides which events and present tuples a notify stream sends next, and when it sends a cursor,
 * which is also its heartbeat (semantics §8). A stream reads the events of its partitions, and at
 * first their present tuples, as fast as its client accepts them. It stores one position per
 * partition and buffers at most one message.
 */

import { FieldOffsets, matchTuple, type Template } from '@tuplet/proto';
import { present } from '../../../base/assert.ts';
import type { LogIndex, PartitionId, SpaceId } from '../../../base/ids.ts';
import { notifyEventsMax, notifyMessageBytes } from '../../../base/limits.ts';
import { positionMax } from '../../../core/partition/durable-reader.ts';
import {
  decodeEvent,
  type EventLabel,
  endsRevision,
  type LoggedEventKind,
  labelOf,
  type SpaceEvent,
  tuplesIn,
} from '../../../core/partition/events/event-codec.ts';
import { contentBytes } from '../../../core/partition/jobs/describe-tuples.ts';
import { allListed, onlyFromMerge } from '../../../core/partition/notify-listing.ts';
import { ComparisonMeter } from '../../../core/partition/store/comparison-meter.ts';
import type { Failure } from '../../../schema/failure.ts';
import type { Listing, TupleSlice } from '../../../schema/gen/coordination.ts';
import type { Merge, Split } from '../../../schema/gen/map.ts';
import type { StoredTuple } from '../../../schema/gen/results.ts';
import type { EventReader, EventSources } from '../../network/event-sources/event-sources.ts';
import { type CursorOrigin, type CursorPlace, encodeCursor } from './cursor.ts';
import { afterMerge, placeAtBirth, type Relatives } from './follow-splits.ts';

/** How many events a notify stream checks in one step. This takes about 1 ms. */
const notifyChecksMax = 1_000;
/**
 * An event of another space counts as this share of a check. With 1, a stream could not keep up
 * with a busy space.
 */
const otherSpaceChecks = 1 / 8;
/**
 * Maximum number of events between two cursors of a notify stream, unless a single revision has
 * more (semantics 8.7).
 */
const cursorEventsMax = 1_000;
/**
 * A notify stream also sends a cursor when it has read this share of the events that a partition
 * keeps, even if they did not match. A client that loses its connection can then resume before they
 * are evicted.
 */
const cursorEventsShare = 1 / 8;
/** Maximum time between two cursors of a notify stream, in ms. */
const cursorMsMax = 5_000;

/**
 * `CursorPlace.listed` of a stream with `sync`. No tuple has such a high id, so its listing is empty, and ends
 * when it has read all events.
 */
export const catchingUp: number = allListed - 1;

/** `present`: the tuple was there when the stream reached it. */
export type NotifyKind = LoggedEventKind | 'present';

/** An event as the client gets it. */
export interface NotifyEvent {
  readonly event: Omit<SpaceEvent, 'kind' | 'last' | 'slot' | 'space'> & {
    readonly kind: NotifyKind;
  };
  readonly partition: PartitionId;
  /** Whether this is the last event of its revision that the client gets. */
  readonly last: boolean;
  /** See `CursorPlace`. Undefined after `synced`. */
  readonly listed: number | undefined;
}

/** A message with events, with a cursor that covers them, or with both. */
export interface NotifyMessage {
  readonly events: readonly NotifyEvent[];
  readonly cursor: Uint8Array | undefined;
  /** Set once, when all present tuples were sent. `end`: the client wants no events. */
  readonly synced?: 'go on' | 'end' | undefined;
}

/** Which present tuples a stream sends. */
export type PresentFilter = Pick<Listing, 'states' | 'failed' | 'follows'>;

/** How far one partition was read. */
interface PartitionReading {
  readonly partition: PartitionId;
  readonly eventLog: EventReader;
  /** What was read. */
  place: CursorPlace;
  /**
   * A matching event that is not sent yet: it may be the last one of its revision, which the client
   * must know.
   */
  held: SpaceEvent | undefined;
  /**
   * True if the held event is the last one of its revision. It waits only because the last message
   * was full.
   */
  heldIsLast: boolean;
  /** Whether all revisions that were sent are complete. */
  atBoundary: boolean;
  /** Set when all events of a child that has closed were read. */
  hasEnded: boolean;
}

/** The stream was too slow: its next events were evicted from the event log. */
export function cursorCompacted(partition: PartitionId): Failure {
  const message = `partition ${partition} no longer keeps the events after the cursor`;
  return { reason: 'CURSOR_COMPACTED', message, partition };
}

/** No replica of the partition answered in time. */
export function eventsUnavailable(partition: PartitionId): Failure {
  const message = `cannot read the events of partition ${partition}: none of its replicas answered in time`;
  return { reason: 'NO_LEADER', message, partition };
}

/** A notify stream. Its owner calls `next` for messages, and is told when there may be more. */
export class NotifyStream {
  readonly #eventSources: EventSources;
  readonly #space: SpaceId;
  readonly #origin: CursorOrigin;
  readonly #template: Template | undefined;
  readonly #kinds: ReadonlySet<NotifyKind>;
  readonly #present: PresentFilter;
  readonly #ends: Map<PartitionId, LogIndex>;
  readonly #readings: PartitionReading[];
  readonly #relatives: Relatives;
  readonly #woken: Set<PartitionId>;
  readonly #comparisons = new ComparisonMeter();
  readonly #offsets: FieldOffsets = new FieldOffsets();
  /**
   * Index of the partition that the next message starts with. It changes, so that no partition
   * starves.
   */
  #turn = 0;
  /** Number of events sent since the last cursor. */
  #sinceCursor = 0;
  /** Size of the events read since the last cursor, in bytes. Includes events that do not match. */
  #readSinceCursor = 0;
  #cursorMs = Number.NEGATIVE_INFINITY;
  #cursorWanted = false;
  /** Whether the stream has not sent all present tuples yet. */
  #isListing: boolean;
  /**
   * Number of events that the current call of `next` has examined. An event of which the template
   * reads much counts as several.
   */
  #checks = 0;

  constructor(
    eventSources: EventSources,
    options: {
      readonly space: SpaceId;
      readonly origin: CursorOrigin;
      readonly template: Template | undefined;
      readonly kinds: ReadonlySet<NotifyKind>;
      readonly present: PresentFilter;
      /** The stream is not synced before it has read these partitions up to these revisions. */
      readonly ends: ReadonlyMap<PartitionId, LogIndex>;
      readonly places: readonly Pick<PartitionReading, 'partition' | 'place' | 'eventLog'>[];
      /**
       * Partitions that may have new events. Event logs add to this set, and the stream removes
       * from it.
       */
      readonly woken: Set<PartitionId>;
      readonly relatives: Relatives;
    },
  ) {
    this.#eventSources = eventSources;
    this.#space = options.space;
    this.#origin = options.origin;
    this.#template = options.template;
    this.#kinds = options.kinds;
    this.#present = options.present;
    this.#ends = new Map(options.ends);
    this.#isListing = options.places.some(({ place }) => place.listed !== allListed);
    this.#woken = options.woken;
    this.#relatives = options.relatives;
    this.#readings = options.places.map(newReading);
  }

  get space(): SpaceId {
    return this.#space;
  }

  /** Closes the event logs of all partitions. */
  close(): void {
    for (const { eventLog } of this.#readings) eventLog.close();
  }

  /** Whether `next` stopped at its limit. The owner must then call it again soon. */
  get hasMore(): boolean {
    return this.#checks >= notifyChecksMax;
  }

  /**
   * Returns the next message. Undefined if there is none: then call again if `hasMore` is true.
   * Each call examines a limited number of events, because a long event log can contain few
   * matches.
   */
  next(): NotifyMessage | undefined | Failure {
    const events: NotifyEvent[] = [];
    let bytes = 0;
    // The first message contains only a cursor: the position where the stream starts.
    if (this.#cursorMs === Number.NEGATIVE_INFINITY) return { events, cursor: this.#cursor() };
    this.#cursorWanted = false;
    this.#checks = 0;
    // Continue with the partition whose revision is incomplete, so that at most one revision is
    // incomplete at a time.
    const inside = this.#readings.findIndex((each) => !isAtBoundary(each));
    const first = inside < 0 ? this.#turn : inside;
    for (let count = 0; count < this.#readings.length && !this.#cursorWanted; count += 1) {
      if (this.hasMore) break;
      const at = (first + count) % this.#readings.length;
      const reading = present(this.#readings[at], 'the index must be in the list');
      if (isAtBoundary(reading) && !this.#woken.has(reading.partition)) continue;
      const room = { events: notifyEventsMax - events.length, bytes: notifyMessageBytes - bytes };
      if (room.events <= 0 || room.bytes <= 0) break;
      const more = this.#read(reading, room, events);
      if (more === 'compacted') return cursorCompacted(reading.partition);
      if (more === 'unavailable') return eventsUnavailable(reading.partition);
      bytes += more;
      if (!isAtBoundary(reading)) break;
    }
    // A message with only a cursor does not count as a turn. Otherwise a partition that always
    // needs a cursor first would never be read.
    if (events.length > 0 || !this.#cursorWanted) this.#turn = (first + 1) % this.#readings.length;
    this.#sinceCursor += events.length;
    const isSynced = this.#isListing && this.#readings.every(isListed);
    this.#cursorWanted ||= isSynced;
    const cursor = this.#cursor();
    if (events.length === 0 && cursor === undefined) return undefined;
    if (!isSynced || cursor === undefined) return { events, cursor };
    this.#isListing = false;
    return { events, cursor, synced: this.#present.follows ? 'go on' : 'end' };
  }

  /** When the next heartbeat is due, on the clock of `EventSources`. */
  get cursorDueMs(): number {
    return this.#cursorMs + cursorMsMax;
  }

  /** Reads more events of a partition. Returns about how many bytes it added to the message. */
  #read(
    reading: PartitionReading,
    room: { readonly events: number; readonly bytes: number },
    events: NotifyEvent[],
  ): number | 'compacted' | 'unavailable' {
    const begin = events.length;
    let bytes = reading.heldIsLast ? this.#endRevision(reading, events) : 0;
    const hasRoom = (): boolean => events.length - begin < room.events && bytes < room.bytes;
    while (hasRoom() && !this.hasMore) {
      this.#woken.delete(reading.partition);
      const listing = this.#listingOf(reading);
      const read = reading.eventLog.read(reading.place, room.events, room.bytes, listing);
      if (read === 'unavailable') return read;
      if (read.kind === 'compacted') return read.kind;
      if (read.kind === 'events' && read.records.length === 0) return bytes;
      this.#woken.add(reading.partition);
      if (read.kind === 'split') return this.#addChild(reading, read.split) ?? bytes;
      if (read.kind === 'merge') return this.#merge(reading, read.merge) ?? bytes;
      if (read.kind === 'tuples') {
        for (const tuple of read.tuples) {
          if (!hasRoom() || this.#cursorComesBefore(reading, 1, events.length)) return bytes;
          bytes += this.#list(reading, read, tuple, events);
        }
        reading.place = placeIn(reading, read, read.last ?? allListed);
        // If it has compared many tuples, other work comes first.
        if (read.last !== undefined && hasRoom()) this.#checks = notifyChecksMax;
        continue;
      }
      const { records } = read;
      for (const [at, record] of records.entries()) {
        if (!hasRoom() || this.hasMore) return bytes;
        const label = labelOf(record);
        // Check only once per revision and page whether a cursor is needed.
        const canProceed = at > 0 && label.place.revision === reading.place.revision;
        if (
          !canProceed &&
          this.#cursorComesBefore(reading, revisionEvents(records, at), events.length)
        )
          return bytes;
        bytes += this.#pass(reading, label, record, events);
        if (reading.heldIsLast) return bytes;
      }
    }
    return bytes;
  }

  /** Y10: the stream has read a partition up to a split. */
  #addChild(parent: PartitionReading, split: Split): 'compacted' | undefined {
    parent.place = { ...parent.place, layout: split.layout };
    // Otherwise a client could resume with later events of the parent, but without the child.
    this.#cursorWanted = true;
    if (!this.#relatives.mayMatch(split.cut)) return undefined;
    // The stream has fallen so far behind that the child is gone, and its number may be in use again.
    if (this.#relatives.isRemoved(split) || this.#readingOf(split.child) !== undefined)
      return 'compacted';
    if (this.#isPastEnd(parent, split.revision)) this.#ends.set(split.child, 0 as LogIndex);
    this.#open(split.child, placeAtBirth(split, parent.place));
    return undefined;
  }

  /** Y10: the stream has read a parent or its child up to their merge. The parent continues when both are there. */
  #merge(reading: PartitionReading, merge: Merge): 'compacted' | undefined {
    const [parent, found] = [merge.split.parent, merge.split.child].map((each) =>
      this.#readingOf(each),
    );
    const child = found && found.place.layout < merge.layout ? found : undefined;
    if (reading === child) {
      this.#cursorWanted ||= !child.hasEnded;
      child.hasEnded = true;
      this.#woken.delete(child.partition);
      if (parent === undefined) {
        const place = { ...child.place, ...onlyFromMerge, layout: merge.layout - 1 };
        this.#open(merge.split.parent, place);
      }
      // The parent needs to know how far the child has listed. Even a finished parent lists again after an earlier merge.
      if (parent === undefined || this.#readings.every(isListed)) this.#remove(child);
      this.#woken.add(merge.split.parent);
      return undefined;
    }
    if (child?.hasEnded === false) {
      this.#woken.delete(reading.partition);
      this.#woken.add(child.partition);
      return undefined;
    }
    const place = afterMerge(merge, reading.place, child?.place);
    if (place === undefined) return 'compacted';
    if (place.sides !== undefined) this.#relatives.remember(merge);
    reading.place = place;
    this.#cursorWanted = true;
    if (child !== undefined) this.#remove(child);
    return undefined;
  }

  #isPastEnd({ partition }: PartitionReading, revision: LogIndex): boolean {
    return revision > (this.#ends.get(partition) ?? revision);
  }

  #readingOf(partition: PartitionId): PartitionReading | undefined {
    return this.#readings.find((each) => each.partition === partition);
  }

  #open(partition: PartitionId, place: CursorPlace): void {
    this.#readings.push(
      newReading({ partition, eventLog: this.#relatives.open(partition), place }),
    );
    this.#woken.add(partition);
  }

  #remove(reading: PartitionReading): void {
    reading.eventLog.close();
    this.#readings.splice(this.#readings.indexOf(reading), 1);
    this.#cursorWanted = true;
  }

  /** Which present tuples come next. Undefined: only events. A stream without events still follows merges. */
  #listingOf({ partition, place }: PartitionReading): Listing | undefined {
    if (place.listed === allListed && this.#present.follows) return undefined;
    return {
      ...this.#present,
      space: this.#space,
      template: this.#template,
      after: place.listed,
      revisionMin: this.#ends.get(partition) ?? 0,
    };
  }

  /** Adds a present tuple to the message. Returns its size in bytes. */
  #list(
    reading: PartitionReading,
    slice: TupleSlice,
    tuple: StoredTuple,
    events: NotifyEvent[],
  ): number {
    const { partition } = reading;
    const isSent = this.#relatives.isListed(reading.place, tuple);
    reading.place = placeIn(reading, slice, tuple.id);
    if (isSent) return 0;
    const kind = 'present' as const;
    const { place } = reading;
    const { writtenAtMs: timestampMs } = tuple;
    const event = { kind, tuple, place, timestampMs, old: undefined, reason: undefined };
    events.push({ event, partition, last: true, listed: tuple.id });
    return bytesOf(event);
  }

  /**
   * Whether a cursor must come before the next revision. There must be a cursor after at most 1,000
   * events, and never inside a revision.
   */
  #cursorComesBefore(reading: PartitionReading, revisionEvents: number, events: number): boolean {
    if (!isAtBoundary(reading)) return false;
    const since = this.#sinceCursor + events;
    if (since === 0 || since + revisionEvents <= cursorEventsMax) return false;
    this.#cursorWanted = true;
    return true;
  }

  /** Processes one event. Returns the number of bytes that it added to the message. */
  #pass(
    reading: PartitionReading,
    label: EventLabel,
    record: Uint8Array,
    events: NotifyEvent[],
  ): number {
    const { partition } = reading;
    let bytes = 0;
    this.#checks += label.space === this.#space ? 1 : otherSpaceChecks;
    const { listed, layout, sides } = reading.place;
    const { revision, position } = label.place;
    reading.place = { revision, position, listed, layout, sides };
    // A busy partition always has more events.
    if (listed === catchingUp && this.#isPastEnd(reading, revision))
      reading.place = { revision, position, listed: allListed, layout };
    this.#readSinceCursor += record.length;
    // The client gets a newer tuple later, as it is then.
    const event = label.id > listed && !sides ? undefined : this.#wanted(label, record);
    if (event !== undefined && this.#relatives.isListed(reading.place, event.tuple)) {
      if (reading.held !== undefined) {
        events.push({ event: reading.held, partition, last: false, listed: this.#listed(reading) });
        reading.atBoundary = false;
        bytes += bytesOf(reading.held);
      }
      reading.held = event;
    }
    if (!label.last) return bytes;
    // Two tuples of maximum size do not fit into one message.
    reading.heldIsLast =
      bytes > 0 && reading.held !== undefined && bytes + bytesOf(reading.held) > notifyMessageBytes;
    return reading.heldIsLast ? bytes : bytes + this.#endRevision(reading, events);
  }

  /** Adds the held event, if any, as the last one of its revision. Returns its size in bytes. */
  #endRevision(reading: PartitionReading, events: NotifyEvent[]): number {
    const { partition, held } = reading;
    reading.held = undefined;
    reading.heldIsLast = false;
    reading.atBoundary = true;
    if (held === undefined) return 0;
    events.push({ event: held, partition, last: true, listed: this.#listed(reading) });
    return bytesOf(held);
  }

  #listed({ place }: PartitionReading): number | undefined {
    return this.#isListing ? place.listed : undefined;
  }

  /**
   * Decodes an event if the stream may return it. This check comes first, because thousands of
   * streams may skip the same event.
   */
  #wanted({ space, kind }: EventLabel, record: Uint8Array): SpaceEvent | undefined {
    if (space !== this.#space) return undefined;
    if (this.#kinds.size > 0 && !this.#kinds.has(kind)) return undefined;
    return tuplesIn(record).some((tuple) => this.#matches(tuple)) ? decodeEvent(record) : undefined;
  }

  #matches(bytes: Uint8Array): boolean {
    if (this.#template === undefined) return true;
    const meter = this.#comparisons;
    const before = meter.bytes;
    const isMatch = matchTuple(this.#template, bytes, this.#offsets.scan(bytes), meter);
    this.#checks += Math.floor((meter.bytes - before) / scanBytes);
    return isMatch;
  }

  /** Returns a cursor if one is due and no revision is incomplete. */
  #cursor(): Uint8Array | undefined {
    const now = this.#eventSources.nowMs();
    // The client resumes from its last cursor. If no events match, it still needs new cursors
    // before the old position is evicted.
    const isBehind = this.#readSinceCursor > this.#eventSources.eventBytesMax * cursorEventsShare;
    if (!this.#cursorWanted && !isBehind && now < this.cursorDueMs) return undefined;
    if (!this.#readings.every(isAtBoundary)) return undefined;
    this.#sinceCursor = 0;
    this.#readSinceCursor = 0;
    this.#cursorMs = now;
    // An event log can move to another replica without a wake-up, so check all partitions from time
    // to time.
    for (const { partition } of this.#readings) this.#woken.add(partition);
    const places = new Map(this.#readings.map(({ partition, place }) => [partition, place]));
    const { fingerprint, start } = this.#origin;
    return encodeCursor({ fingerprint, start, places });
  }
}

function newReading(
  start: Pick<PartitionReading, 'partition' | 'place' | 'eventLog'>,
): PartitionReading {
  return { ...start, held: undefined, heldIsLast: false, atBoundary: true, hasEnded: false };
}

function isListed({ place }: PartitionReading): boolean {
  return place.listed === allListed;
}

/** After a slice, the client knows these tuples as they were after the last entry before it. */
function placeIn(
  { place }: PartitionReading,
  { revision }: TupleSlice,
  listed: number,
): CursorPlace {
  const sides = listed === allListed ? undefined : place.sides;
  return { revision, position: positionMax, listed, layout: place.layout, sides };
}

/** Whether the partition is between two revisions and no event is held. */
function isAtBoundary({ atBoundary, held }: PartitionReading): boolean {
  return atBoundary && held === undefined;
}

/**
 * Counts the events of a revision from index `at`. If its end was not read yet, returns the maximum
 * number of events between cursors.
 */
function revisionEvents(read: readonly Uint8Array[], at: number): number {
  for (let end = at; end < read.length; end += 1)
    if (endsRevision(present(read[end], 'the index must be in the page'))) return end - at + 1;
  return cursorEventsMax;
}

function bytesOf({ tuple, old }: Pick<SpaceEvent, 'tuple' | 'old'>): number {
  return contentBytes(tuple) + (old === undefined ? 0 : old.bytes.length) + eventOverheadBytes;
}

/** Examining an event takes as long as comparing this many bytes with a template. */
const scanBytes = 512;
/** Size of an event without its tuples, in bytes. */
const eventOverheadBytes = 96;
