/**
 * Shared by tests of the disk and the log: virtual time, a disk with random faults, and entries.
 */

import { type Cancel, type Clock, DiskError, type Random } from '../src/base/environment.ts';
import type { GroupId, LogIndex, Term } from '../src/base/ids.ts';
import { Entry, EntryKind } from '../src/core/raft/message.ts';
import type { LogWrite, SnapshotMark } from '../src/node/storage/entry.ts';
import { type OpenedStorage, Storage } from '../src/node/storage/storage.ts';
import {
  type LogOptions,
  type OpenedLog,
  WriteAheadLog,
} from '../src/node/storage/write-ahead-log.ts';
import { SimDisk, type SimDiskOptions } from './disk.ts';

/** A small random generator: mulberry32. */
export function randomFrom(seed: number): Random {
  let state = seed >>> 0;
  return {
    uint32(): number {
      state = (state + 0x6d2b79f5) >>> 0;
      let mixed = Math.imul(state ^ (state >>> 15), state | 1);
      mixed ^= mixed + Math.imul(mixed ^ (mixed >>> 7), mixed | 61);
      return (mixed ^ (mixed >>> 14)) >>> 0;
    },
  };
}

interface Event {
  readonly atMs: number;
  readonly number: number;
  run: (() => void) | undefined;
}

/** Virtual time: runs events in order of time, then of scheduling. Promises settle in between. */
export class TestTime {
  #nowMs = 0;
  #numbers = 0;
  eventsRun = 0;
  readonly #events: Event[] = [];

  readonly schedule = (delayMs: number, run: () => void): Cancel => {
    const event: Event = { atMs: this.#nowMs + delayMs, number: this.#numbers++, run };
    let at = this.#events.length;
    // Events are mostly appended, so a sorted array is fast enough for tests.
    while (at > 0 && (this.#events[at - 1]?.atMs ?? 0) > event.atMs) at--;
    this.#events.splice(at, 0, event);
    return () => {
      event.run = undefined;
    };
  };

  readonly clock: Clock = {
    monotonicMs: () => this.#nowMs,
    wallMs: () => this.#nowMs,
    after: this.schedule,
    soon: (run) => void this.schedule(0, run),
  };

  /** Drops all events, because their process has ended. */
  forget(): void {
    this.#events.length = 0;
  }

  /** Runs until a promise has settled. Fails if no events are left. */
  async until<T>(outcome: Promise<T> | T): Promise<T> {
    const promise = Promise.resolve(outcome);
    let settled = false;
    const end = (): void => {
      settled = true;
    };
    promise.then(end, end);
    await microtasks();
    while (!settled) {
      if (!(await this.step())) throw new Error('nothing is left to wait for');
    }
    return promise;
  }

  /** Runs for `ms` milliseconds. */
  async run(forMs: number): Promise<void> {
    const end = this.#nowMs + forMs;
    await microtasks();
    while ((this.#events[0]?.atMs ?? Number.POSITIVE_INFINITY) <= end) await this.step();
    this.#nowMs = end;
  }

  /** Runs one event. Returns false if there is none. */
  async step(): Promise<boolean> {
    const event = this.#events.shift();
    if (event === undefined) return false;
    this.#nowMs = Math.max(this.#nowMs, event.atMs);
    this.eventsRun++;
    event.run?.();
    await microtasks();
    return true;
  }
}

function microtasks(): Promise<void> {
  return new Promise((resolve) => {
    setImmediate(resolve);
  });
}

/** The time, random generator and disk of one test. */
export class DiskWorld {
  readonly time: TestTime = new TestTime();
  readonly random: Random;
  disk: SimDisk;
  readonly fatal: Error[] = [];

  constructor(seed = 1, options: Partial<SimDiskOptions> = {}) {
    this.random = randomFrom(seed);
    this.disk = new SimDisk({
      schedule: this.time.schedule,
      random: this.random,
      ...options,
    });
  }

  options(more: Partial<LogOptions> = {}): LogOptions {
    return {
      random: this.random,
      segmentBytes: 64 * 1024,
      bases: new Map(),
      onFatal: (error) => this.fatal.push(error),
      ...more,
    };
  }

  /** Opens the log and waits until its first segments are prepared. */
  async open(more: Partial<LogOptions> = {}): Promise<OpenedLog> {
    return await this.time.until(
      WriteAheadLog.open(this.disk, this.time.clock, this.options(more)),
    );
  }

  /** Opens the log like a node that has these snapshots. */
  async openFrom(...snapshots: readonly SnapshotMark[]): Promise<OpenedLog> {
    return await this.open({ bases: new Map(snapshots.map((mark) => [mark.group, mark])) });
  }

  /** Opens log and snapshots, with this reserve for the first snapshot. */
  async openStorage(reserveBytesMin?: number): Promise<OpenedStorage> {
    return await this.time.until(this.openingStorage(reserveBytesMin));
  }

  /** The same without running the time. */
  openingStorage(reserveBytesMin: number = 16 * 1024): Promise<OpenedStorage> {
    const options = { ...this.options(), reserveBytesMin };
    return Storage.open(this.disk, this.time.clock, options);
  }

  /** Appends entries and runs until they are durable. */
  async append(log: WriteAheadLog, ...entries: GroupEntry[]): Promise<void> {
    await this.write(log, ...writesOf(...entries));
  }

  /** Appends writes and runs until they are durable. */
  async write(log: WriteAheadLog, ...writes: LogWrite[]): Promise<void> {
    await this.time.until(new Promise<void>((resolve) => log.append(writes, resolve)));
  }

  /** Appends a mark and runs until it is durable. */
  async mark(log: WriteAheadLog, mark: SnapshotMark): Promise<void> {
    await this.write(log, { group: mark.group, mark });
  }

  /** Cuts the power, and drops all events. */
  crash(): void {
    this.disk.crash();
    this.time.forget();
  }
}

/** An entry and its group. */
export class GroupEntry extends Entry {
  readonly group: GroupId;

  constructor(group: number, index: number, term: number, payload: Uint8Array) {
    super(term, index, EntryKind.normal, payload);
    this.group = group as GroupId;
  }
}

/** An entry whose payload describes it. */
export function entryOf(group: number, index: number, term = 1, payload?: Uint8Array): GroupEntry {
  const text = `group ${group} index ${index} term ${term}`;
  return new GroupEntry(group, index, term, payload ?? new TextEncoder().encode(text));
}

/** One write for each group of these entries. */
export function writesOf(...entries: readonly GroupEntry[]): LogWrite[] {
  const groups = new Set(entries.map(({ group }) => group));
  return [...groups].map((group) => ({
    group,
    entries: entries.filter((entry) => entry.group === group),
  }));
}

/** A mark. */
export function markOf(group: number, index: number, term = 1): SnapshotMark {
  return { group: group as GroupId, index: index as LogIndex, term: term as Term };
}

/** The entries as text: `index:term=payload`. */
export function show(entries: readonly Entry[]): readonly string[] {
  return entries.map(
    ({ index, term, payload }) => `${index}:${term}=${new TextDecoder().decode(payload)}`,
  );
}

/** Whether an error is a DiskError of this kind. */
export function isDiskError(error: unknown, kind: DiskError['kind']): boolean {
  return error instanceof DiskError && error.kind === kind;
}
