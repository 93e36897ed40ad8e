/**
 * Keeps the events of a partition for `notify`, in the order of the log, and removes old ones
 * (semantics §8). Every replica has the same events and removes the same old ones.
 */

import {
  eventTag,
  FieldOffsets,
  malformed,
  NumberMap,
  type Reader,
  reservedTagOf,
} from '@tuplet/proto';
import { assert } from '../../../base/assert.ts';
import type { LogIndex, SpaceId, TimestampMs } from '../../../base/ids.ts';
import type { StateLimits } from '../../../base/limits.ts';
import type { EventPlace } from '../../../schema/gen/results.ts';
import { ByteLog, type ByteLogCut, recordsOf } from '../store/byte-log.ts';
import type { Row } from '../store/rows.ts';
import type { TupleStore } from '../store/tuple-store.ts';
import {
  blankedIf,
  decodeEvent,
  type EventHead,
  type EventMore,
  encodeEvent,
  eventBytes,
  eventHeadBytes,
  eventTimestampMs,
  type LoggedEventKind,
  lastFlagAt,
  loggedEventKinds,
  placeOf,
  putEvent,
  readHead,
} from './event-codec.ts';
import type { NamedReaders } from './named-readers.ts';

const offsets = new FieldOffsets();

/**
 * How old the events can be, and how many bytes they can use together. Older ones are evicted. If a
 * limit is 0, no events are kept.
 */
type EventLimits = Pick<StateLimits, 'eventBytesMax' | 'eventAgeMs'>;

/** Negative if `a` is before `b`, 0 if they are equal, otherwise positive. */
export function comparePlaces(a: EventPlace, b: EventPlace): number {
  return a.revision - b.revision || a.position - b.position;
}

/** The event log of one partition. */
export class EventLog {
  /** Size of all events that were added since this replica was loaded, in bytes. */
  addedBytes = 0;
  readonly #log = new ByteLog();
  readonly #limits: EventLimits;
  readonly #keepsNone: boolean;
  // Invariant: the position of the newest evicted event.
  readonly #cut: EventHead = noEvent();
  readonly #last: EventHead = noEvent();
  /** The oldest event. Its timestamp is Infinity if there is none. */
  readonly #oldest: EventHead = noEvent();
  /** The first event of the last records that were loaded. */
  readonly #loaded: EventHead = noEvent();
  /** Log position of the newest event. */
  #newest = 0;
  /** The last position that was searched. Thousands of notify streams ask for the same one. */
  #searched: EventPlace | undefined;
  // The first event after #searched. Stays valid, because new events are only added at the end.
  #foundAt = 0;
  readonly #counts = new NumberMap<number[]>();

  constructor(limits: EventLimits) {
    this.#limits = limits;
    this.#keepsNone = limits.eventBytesMax === 0 || limits.eventAgeMs === 0;
  }

  /** Position of the newest event ever added. New streams start here. */
  get lastPlace(): EventPlace {
    return placeIn(this.#last);
  }

  /** Position of the newest evicted event. A stream can resume from here or later. */
  get cutPlace(): EventPlace {
    return placeIn(this.#cut);
  }

  get count(): number {
    return this.#log.count;
  }

  /**
   * Number of events of a space since this replica was loaded, for metrics. The index is the number of
   * the kind in `loggedEventKinds`. The array changes in place. Undefined if there were none.
   */
  countsOf(space: SpaceId): readonly number[] | undefined {
    return this.#counts.get(space);
  }

  /** Forgets the counts of a space that was dropped. */
  forgetCounts(space: SpaceId): void {
    this.#counts.delete(space);
  }

  /**
   * When one entry can remove all events, because they are too old. Infinity if there are none. `timestampMs` is that of
   * the last entry. Events can be newer after the clock was set back.
   */
  forgetMs(timestampMs: TimestampMs): number {
    if (this.#log.count === 0) return Number.POSITIVE_INFINITY;
    return Math.min(this.#last.timestampMs, timestampMs) + this.#limits.eventAgeMs;
  }

  /** Size of the encoded events, in bytes. */
  get bytes(): number {
    return this.#log.payloadBytes;
  }

  /** Memory that the events use, in bytes. */
  get heldBytes(): number {
    return this.#log.heldBytes;
  }

  /**
   * Returns the encoded events after a position: at most `eventsMax`, and at most `bytesMax` bytes but
   * at least one event, and none above the revision `until`. Returns 'compacted' if an event after the position was evicted. The events are
   * views that are valid until the next command is applied.
   */
  records(
    after: EventPlace,
    eventsMax: number,
    bytesMax: number,
    until: number = Number.POSITIVE_INFINITY,
  ): readonly Uint8Array[] | 'compacted' {
    if (comparePlaces(after, this.cutPlace) < 0) return 'compacted';
    if (comparePlaces(after, this.lastPlace) >= 0) return [];
    const log = this.#log;
    if (this.#searched === undefined || comparePlaces(this.#searched, after) !== 0) {
      this.#foundAt = log.search((record) => comparePlaces(placeOf(record), after) > 0);
      this.#searched = after;
    }
    let position = this.#foundAt;
    const records: Uint8Array[] = [];
    let bytes = 0;
    while (position < log.end && records.length < eventsMax) {
      const record = log.at(position);
      bytes += record.length;
      if (records.length > 0 && bytes > bytesMax) break;
      if (until < this.#last.revision && placeOf(record).revision > until) break;
      records.push(record);
      position = log.next(position);
    }
    return records;
  }

  /** Adds an event about the current state of a row. */
  add(kind: LoggedEventKind, state: EventParts, row: Row, more?: EventMore): void {
    const { tuples, revision, timestampMs } = state;
    tuples.meter.addCopy(tuples.rows.size(row));
    const space = tuples.rows.space(row);
    let counts = this.#counts.get(space);
    if (counts === undefined) {
      counts = new Array(1 + Object.keys(loggedEventKinds).length).fill(0);
      this.#counts.set(space, counts);
    }
    counts[loggedEventKinds[kind]] = (counts[loggedEventKinds[kind]] ?? 0) + 1;
    const last = this.#last;
    const isFirst = last.revision !== revision;
    last.position = isFirst ? 0 : last.position + 1;
    last.revision = revision;
    last.timestampMs = timestampMs;
    if (state.readers.spaces.has(space)) this.#offer(kind, state, row, more);
    if (this.#keepsNone) {
      copyHead(last, this.#cut);
      return;
    }
    const log = this.#log;
    if (log.count === 0) copyHead(last, this.#oldest);
    const length = eventBytes(tuples, row, more);
    putEvent(log.room(length), kind, last, tuples, row, more);
    if (!isFirst) log.patch(this.#newest, lastFlagAt, 0);
    this.#newest = log.commit(length);
    this.addedBytes += length;
  }

  /**
   * Call it after a command was applied. Evicts events beyond the limits.
   */
  endEntry(timestampMs: TimestampMs): void {
    const { eventBytesMax, eventAgeMs } = this.#limits;
    // After an idle time there may be 100,000 old events. Evicting them one by one takes 10 ms.
    if (this.#last.timestampMs + eventAgeMs <= timestampMs) this.#cutAll();
    while (
      this.#log.payloadBytes > eventBytesMax ||
      this.#oldest.timestampMs + eventAgeMs <= timestampMs
    ) {
      this.#cutFirst();
    }
  }

  /** Evicts the events before a revision. A stream can then resume only from there on. */
  cutBefore(revision: LogIndex): void {
    while (this.#log.count > 0 && this.#oldest.revision < revision) this.#cutFirst();
    for (const head of [this.#cut, this.#last])
      if (head.revision < revision) Object.assign(head, { revision, position: 0 });
  }

  /** Call it when the clock is set. Events with a date in the future would keep deleted data for too long. */
  cutFuture(nowMs: TimestampMs): void {
    if (this.#last.timestampMs > nowMs + this.#limits.eventAgeMs) this.#cutAll();
  }

  /** Removes the content of a space's events. Streams pass over them, and their cursors stay valid. */
  blank(space: SpaceId): void {
    this.#rewrite((record) => blankedIf(space, record));
  }

  #rewrite(change: (record: Uint8Array) => Uint8Array): void {
    const events = this.#log.cut();
    this.#log.cutAll();
    for (const record of recordsOf(events)) this.#newest = this.#log.append(change(record));
    this.#searched = undefined;
  }

  /** The encoded events, for a snapshot or a hash. */
  cut(): ByteLogCut {
    return this.#log.cut();
  }

  /**
   * Loading: adds the encoded events up to the end of the reader and returns their number. Throws
   * DecodeError if their lengths are invalid or they are not in order. Other fields are only
   * decoded when a caller reads the event.
   */
  load(reader: Reader): number {
    const log = this.#log;
    const begin = log.end;
    const count = log.appendRun(reader, eventHeadBytes);
    if (count === 0) throw malformed('an item for events has none');
    const { revision, position } = this.#loaded;
    readHead(log.viewOf(begin), log.startOf(begin), this.#loaded);
    const later = this.#loaded.revision - revision || this.#loaded.position - position;
    if (later <= 0) throw malformed('events are out of order');
    if (begin === log.first) copyHead(this.#loaded, this.#oldest);
    let newest = begin;
    while (log.next(newest) < log.end) newest = log.next(newest);
    // After the clock was set back, this timestamp decides which events are removed.
    this.#last.timestampMs = eventTimestampMs(log.at(newest));
    return count;
  }

  /** Loading: sets the positions of the newest evicted event and of the end of the event log. */
  loadPlaces(cut: EventPlace, last: EventPlace): void {
    copyHead({ ...cut, timestampMs: 0 }, this.#cut);
    // `load` sets the timestamp if there are events.
    copyHead({ ...last, timestampMs: Number.POSITIVE_INFINITY }, this.#last);
  }

  /** Checks positions, marks, limits and counters. Expensive, for tests. */
  verify(timestampMs: TimestampMs): void {
    let previous = this.cutPlace;
    let ended = true;
    let count = 0;
    for (let at = this.#log.first; at < this.#log.end; at = this.#log.next(at)) {
      const event = decodeEvent(this.#log.at(at));
      const { place } = event;
      assert(comparePlaces(previous, place) < 0, 'events must be in commit order');
      if (count > 0)
        assert(
          ended === place.revision > previous.revision,
          'the last event of a revision must be marked',
        );
      // After the clock was set back, later events can be older than the first one.
      else
        assert(
          event.timestampMs + this.#limits.eventAgeMs > timestampMs,
          'old events must be removed',
        );
      ended = event.last;
      previous = place;
      count += 1;
    }
    assert(ended, 'the last event of a revision must be marked');
    assert(count === this.#log.count, 'wrong number of events');
    assert(
      comparePlaces(previous, this.lastPlace) === 0,
      'the event log must end at its last place',
    );
    assert(this.#log.payloadBytes <= this.#limits.eventBytesMax, 'the event log exceeds its limit');
  }

  /** Gives the newest event to named readers, unless it is about one of their own tuples. */
  #offer(kind: LoggedEventKind, { tuples, readers }: EventParts, row: Row, more?: EventMore): void {
    const tagged = tuples.scan(row, offsets);
    const isOwn = reservedTagOf(tagged, offsets) === eventTag;
    if (isOwn) return;
    const encode = (): Uint8Array => encodeEvent(kind, this.#last, tuples, row, more);
    readers.add(tuples.rows.space(row), loggedEventKinds[kind], tuples.rows.slot(row), encode);
  }

  #cutAll(): void {
    if (this.#log.count === 0) return;
    copyHead(this.#last, this.#cut);
    this.#log.cutAll();
    this.#oldest.timestampMs = Number.POSITIVE_INFINITY;
  }

  #cutFirst(): void {
    const log = this.#log;
    const oldest = this.#oldest;
    const cut = this.#cut;
    // `cut` can be newer than the oldest event if the event log was turned off for a while.
    const later = oldest.revision - cut.revision || oldest.position - cut.position;
    if (later > 0) copyHead(oldest, cut);
    log.cutFirst();
    if (log.count === 0) oldest.timestampMs = Number.POSITIVE_INFINITY;
    else readHead(log.viewOf(log.first), log.startOf(log.first), oldest);
  }
}

/** The parts of the state that an event is created from. */
export interface EventParts {
  /** The revision of the command. */
  readonly revision: LogIndex;
  readonly timestampMs: TimestampMs;
  readonly tuples: TupleStore;
  readonly readers: NamedReaders;
}

function noEvent(): EventHead {
  return { revision: 0, position: 0, timestampMs: Number.POSITIVE_INFINITY };
}

function copyHead(from: EventHead, to: EventHead): void {
  to.revision = from.revision;
  to.position = from.position;
  to.timestampMs = from.timestampMs;
}

function placeIn({ revision, position }: EventHead): EventPlace {
  return { revision: revision as LogIndex, position };
}
