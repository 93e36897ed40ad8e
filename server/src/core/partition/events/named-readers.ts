/**
 * Keeps the events of named readers until the leader has turned them into tuples (protocol R1), which is
 * usually the next entry. A reader gets an event by its space, kind and slot. The leader compares the
 * template. Readers share the memory of an event, and the limit of their space.
 */
import { malformed } from '@tuplet/proto';
import { assert, unreachable } from '../../../base/assert.ts';
import type { Slot, SpaceId, TimestampMs } from '../../../base/ids.ts';
import { readersMax } from '../../../base/limits.ts';
import type { CreateReader, ReaderCommand, ReaderOptions } from '../../../schema/gen/log.ts';
import type { ReaderItem, SavedReader } from '../../../schema/gen/snapshot.ts';
import { labelOf, loggedEventKinds, slotOf } from './event-codec.ts';

/** Approximate memory of an event without its record, in bytes. It is part of the log format. */
const eventOverheadBytes = 256;
/** Memory for each reader of an event after the first, in bytes. It is part of the log format. */
const sharingBytes = 8;

/** An event that at least one reader needs. */
export interface KeptEvent {
  readonly number: number;
  /** Never changes, so snapshots and answers can share it. */
  readonly record: Uint8Array;
  /** How many readers need it. */
  readers: number;
}

/** A reader in one partition, with the events that are no tuples yet. */
export class NamedReader {
  readonly options: ReaderOptions;
  /** It needs no event up to this number. */
  position: number;
  /** Whether it has exceeded the limit. It then has no events, and gets none. */
  overflowed: boolean;
  /** Size of its events, as the limit counts it. */
  bytes = 0;
  readonly #slots: ReadonlySet<Slot> | undefined;
  #events: (KeptEvent | undefined)[] = [];
  #first = 0;

  constructor({ options, slots, position, overflowed }: SavedReader) {
    // Copy the template, because the memory of entries and chunks is reused. `slice` would not copy a
    // Buffer.
    this.options = { ...options, template: options.template && new Uint8Array(options.template) };
    this.#slots = slots && new Set(slots.slots);
    this.position = position;
    this.overflowed = overflowed;
  }

  get count(): number {
    return this.#events.length - this.#first;
  }

  /** Its events, from 0 for the oldest. */
  at(index: number): KeptEvent | undefined {
    return this.#events[this.#first + index];
  }

  /** `kind` is the stored number of a kind. */
  wants(kind: number, slot: Slot): boolean {
    if (this.overflowed || (this.options.kinds & (1 << kind)) === 0) return false;
    return this.#slots === undefined || this.#slots.has(slot);
  }

  push(event: KeptEvent): void {
    this.#events.push(event);
    this.bytes += bytesOf(event);
    event.readers += 1;
  }

  /** Removes the oldest event, unless it has a higher number. */
  shift(through: number): KeptEvent | undefined {
    const event = this.at(0);
    if (event === undefined || event.number > through) return undefined;
    this.#events[this.#first] = undefined;
    this.#first += 1;
    if (this.#first >= this.count) {
      this.#events = this.#events.slice(this.#first);
      this.#first = 0;
    }
    this.bytes -= bytesOf(event);
    event.readers -= 1;
    return event;
  }

  saved(): SavedReader {
    const { options, position, overflowed } = this;
    const slots = this.#slots && { slots: [...this.#slots] };
    return { options, slots, position, overflowed };
  }
}

/** The readers of a space, and their events. Both maps have the oldest first. */
export interface SpaceReaders {
  readonly readers: Map<string, NamedReader>;
  readonly events: Map<number, KeptEvent>;
  /** The number of the newest event that was kept. */
  counter: number;
  bytes: number;
  bytesMax: number;
  mapTimestampMs: TimestampMs;
}

/** The named readers of all spaces in one partition. */
export class NamedReaders {
  /** Has only spaces with readers. */
  readonly spaces: Map<SpaceId, SpaceReaders> = new Map();
  /** Grows with each change, so that the leader knows when to look for new events. Not replicated. */
  changes = 0;
  #loading: SpaceReaders | undefined;

  get(space: SpaceId, name: string): NamedReader | undefined {
    return this.spaces.get(space)?.readers.get(name);
  }

  /** Approximate memory of all events, in bytes. */
  get bytes(): number {
    let bytes = 0;
    for (const kept of this.spaces.values()) bytes += kept.bytes;
    return bytes;
  }

  /** How much `bytes` can still grow. */
  get roomBytes(): number {
    let bytes = 0;
    for (const kept of this.spaces.values()) bytes += Math.max(0, kept.bytesMax - kept.bytes);
    return bytes;
  }

  /** Keeps an event if a reader wants it. Calls `encode` only then. */
  add(space: SpaceId, kind: number, slot: Slot, encode: () => Uint8Array): void {
    const kept = this.spaces.get(space);
    if (kept === undefined) return;
    let event: KeptEvent | undefined;
    for (const reader of kept.readers.values()) {
      if (!reader.wants(kind, slot)) continue;
      event ??= { number: kept.counter + 1, record: encode(), readers: 0 };
      reader.push(event);
    }
    if (event === undefined) return;
    kept.counter = event.number;
    keep(kept, event);
    this.changes += 1;
  }

  /** Applies an entry. `newId` returns an id that this partition has never used. */
  apply({ space, bytesMax, mapTimestampMs, change }: ReaderCommand, newId: () => number): void {
    this.changes += 1;
    const kept = this.spaces.get(space) ?? noReaders({ counter: 0, bytesMax, mapTimestampMs });
    if (mapTimestampMs >= kept.mapTimestampMs) {
      kept.bytesMax = bytesMax;
      kept.mapTimestampMs = mapTimestampMs;
    }
    if (change?.kind === 'create') create(kept, change, newId);
    else if (change !== undefined) {
      const reader = kept.readers.get(change.name);
      if (change.kind === 'advance') {
        if (reader?.options.id === change.id) advance(kept, reader, change.through);
      } else if (change.kind === 'delete') {
        if (reader !== undefined && reader.options.id <= change.id) remove(kept, reader);
      } else unreachable(change);
    }
    if (change === undefined) enforceLimit(kept);
    if (kept.readers.size > 0) this.spaces.set(space, kept);
    else this.spaces.delete(space);
  }

  /** A child has lost events of a reader, and has merged. */
  overflow(space: SpaceId, id: number): void {
    const kept = this.spaces.get(space);
    const reader = [...(kept?.readers.values() ?? [])].find(({ options }) => options.id === id);
    if (kept !== undefined && reader !== undefined) overflow(kept, reader);
  }

  /** Removes the readers of a dropped space. */
  drop(space: SpaceId): void {
    if (this.spaces.delete(space)) this.changes += 1;
  }

  /** The present state as items of a snapshot. They do not change if the state does. */
  items(): Iterable<ReaderItem> {
    const cuts = [...this.spaces].map(([space, kept]) => {
      const { bytesMax, mapTimestampMs, counter } = kept;
      const readers = [...kept.readers.values()].map((reader) => reader.saved());
      const head = { kind: 'readers', space, bytesMax, mapTimestampMs, counter, readers } as const;
      return { head, events: [...kept.events.values()] };
    });
    return (function* (): Generator<ReaderItem> {
      for (const { head, events } of cuts) {
        yield head;
        for (const { number, record } of events) yield { kind: 'event', number, record };
      }
    })();
  }

  /** Loading: adds an item. Throws DecodeError. */
  load(item: ReaderItem): void {
    if (item.kind === 'readers') {
      const kept = noReaders(item);
      for (const saved of item.readers)
        kept.readers.set(saved.options.name, new NamedReader(saved));
      this.spaces.set(item.space, kept);
      this.#loading = kept;
      return;
    }
    const kept = this.#loading;
    if (kept === undefined) throw malformed('an event comes before its readers');
    const event = { number: item.number, record: new Uint8Array(item.record), readers: 0 };
    const kind = loggedEventKinds[labelOf(event.record).kind];
    const slot = slotOf(event.record);
    for (const reader of kept.readers.values())
      if (reader.position < event.number && reader.wants(kind, slot)) reader.push(event);
    if (event.readers === 0) throw malformed('no reader needs an event');
    keep(kept, event);
  }

  /** After a restore: keeps only these spaces. */
  restored(spaces: ReadonlySet<SpaceId>): void {
    for (const [space, kept] of this.spaces) {
      if (!spaces.has(space)) this.spaces.delete(space);
      kept.mapTimestampMs = 0 as TimestampMs;
    }
  }

  /** Checks counters. Expensive, for tests. */
  verify(): void {
    for (const { readers, events, bytes } of this.spaces.values()) {
      let [size, needs] = [0, 0];
      for (const event of events.values()) {
        assert(event.readers > 0, 'an event that no reader needs must be removed');
        size += bytesOf(event) + (event.readers - 1) * sharingBytes;
        needs += event.readers;
      }
      for (const { count } of readers.values()) needs -= count;
      assert(needs === 0, 'events must count their readers');
      assert(size === bytes, 'wrong size of the events of readers');
    }
  }
}

function noReaders({
  counter,
  bytesMax,
  mapTimestampMs,
}: Pick<SpaceReaders, 'counter' | 'bytesMax' | 'mapTimestampMs'>): SpaceReaders {
  return { readers: new Map(), events: new Map(), counter, bytes: 0, bytesMax, mapTimestampMs };
}

function bytesOf({ record }: KeptEvent): number {
  return eventOverheadBytes + record.length;
}

function keep(kept: SpaceReaders, event: KeptEvent): void {
  kept.events.set(event.number, event);
  kept.bytes += bytesOf(event) + (event.readers - 1) * sharingBytes;
}

function create(kept: SpaceReaders, { options, slots }: CreateReader, newId: () => number): void {
  const known = kept.readers.get(options.name);
  if (known !== undefined && known.options.id >= options.id) return;
  // A removal of the older one was interrupted.
  if (known !== undefined) remove(kept, known);
  if (kept.readers.size >= readersMax) return;
  const own = { ...options, id: options.id || newId() };
  const reader = new NamedReader({
    options: own,
    slots,
    position: kept.counter,
    overflowed: false,
  });
  kept.readers.set(options.name, reader);
}

function remove(kept: SpaceReaders, reader: NamedReader): void {
  advance(kept, reader, kept.counter);
  kept.readers.delete(reader.options.name);
}

function advance(kept: SpaceReaders, reader: NamedReader, through: number): void {
  reader.position = Math.max(reader.position, Math.min(through, kept.counter));
  for (let event = reader.shift(through); event !== undefined; event = reader.shift(through)) {
    kept.bytes -= event.readers > 0 ? sharingBytes : bytesOf(event);
    if (event.readers === 0) kept.events.delete(event.number);
  }
}

/** Semantics 12.6: the largest reader loses its events, until the others fit. */
function enforceLimit(kept: SpaceReaders): void {
  while (kept.bytes > kept.bytesMax) {
    const reader = [...kept.readers.values()].reduce((a, b) => (b.bytes > a.bytes ? b : a));
    assert(reader.count > 0, 'kept events must have a reader');
    overflow(kept, reader);
  }
}

function overflow(kept: SpaceReaders, reader: NamedReader): void {
  advance(kept, reader, kept.counter);
  reader.overflowed = true;
}
