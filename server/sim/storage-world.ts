/**
 * A node's storage alone: several lives of random work on a seeded disk, each ended by a power cut,
 * a crash or a stop. After each life a copy of the disk loses a file or a part of one, and after
 * the last life bits are flipped in copies. Three checkers judge it: `prefix` (a start finds the
 * state after some number of writes, with all acknowledged ones), `rejected` (an undamaged folder
 * starts) and `damage` (a damaged folder is rejected, or loses nothing acknowledged).
 */
import { InvariantError } from '../src/base/assert.ts';
import { LogDamaged } from '../src/node/storage/damage.ts';
import type { OpenedStorage } from '../src/node/storage/storage.ts';
import type { Violation } from './check/history.ts';
import { bump, type Counts } from './coverage.ts';
import { DiskWorld } from './disk-world.ts';
import type { RunReport } from './run-record.ts';
import { StorageModel } from './storage-model.ts';
import { StorageWorkload } from './storage-workload.ts';
import { Trace } from './trace.ts';

const lives = 8;
const turnsMax = 60;
const flips = 4;

/** Runs one seed; `print` is called for each noted line. */
export async function runStorageSeed(
  seed: number,
  print?: (line: string) => void,
): Promise<RunReport> {
  const run = new Run(seed, new Trace(print));
  try {
    await run.run();
  } catch (error) {
    if (error instanceof LogDamaged) run.accuse('rejected', error.message);
    else if (error instanceof InvariantError) run.accuse('invariant', error.stack ?? error.message);
    else throw error;
  }
  return run.report();
}

class Run {
  readonly #seed: number;
  readonly #trace: Trace;
  readonly #world: DiskWorld;
  readonly #model = new StorageModel();
  readonly #work: StorageWorkload;
  readonly #counts: Counts = new Map();
  readonly #violations: Violation[] = [];

  constructor(seed: number, trace: Trace) {
    this.#seed = seed;
    this.#trace = trace;
    this.#world = new DiskWorld(seed, { delays: { writeMs: [0.01, 0.4], syncMs: [0.1, 1.5] } });
    this.#world.disk.faults.slowSync = 0.01;
    this.#work = new StorageWorkload(this.#world, this.#model);
  }

  async run(): Promise<void> {
    for (let life = 0; life < lives; life++) {
      const opened = await this.#start();
      await this.#judge(opened);
      if (this.#violations.length > 0) return;
      this.#model.adopt();
      await this.#live(opened, { rests: life === lives - 1 });
      if (this.#work.broken !== undefined) throw this.#work.broken;
      await this.#loseFile();
    }
    for (let count = 0; count < flips; count++) await this.#flip();
  }

  accuse(checker: string, message: string): void {
    this.#trace.note(`violation ${message}`);
    this.#violations.push({ checker, message, operations: [] });
  }

  report(): RunReport {
    const { disk, time } = this.#world;
    const { counts: done } = this.#work;
    const { counts: met } = disk;
    const add = (name: string, count: number): void => bump(this.#counts, name, count);
    add('power cut', met.powerCuts);
    add('process crash', met.processCrashes);
    add('torn write', met.tornWrites);
    add('lost write', met.lostWrites);
    add('lost name', met.lostNames);
    add('slow sync', met.slowSyncs);
    add('disk error', met.ioErrors);
    add('disk full', met.fullErrors);
    add('a log tail was replaced', done.replacedTails);
    add('a log tail was appended again', done.repeatedTails);
    add('a write was too large for a frame', done.largeBatches);
    add('a snapshot was cut', done.snapshots);
    add('a received snapshot was beyond the log', done.installedBeyond);
    add('a received snapshot conflicted with the log', done.installedAgainst);
    add('a received snapshot was within the log', done.installedWithin);
    add('a replica was removed from its node', done.buried);
    add('a replica started where another was removed', done.begunAnew);
    return {
      seed: this.#seed,
      hash: this.#trace.hash,
      operations: done.acknowledged,
      events: time.eventsRun,
      virtualMs: time.clock.monotonicMs(),
      counts: this.#counts,
      violations: this.#violations,
    };
  }

  /** Starts, sometimes with power cuts during the start itself. */
  async #start(): Promise<OpenedStorage> {
    const world = this.#world;
    for (;;) {
      if (this.#below(5) > 0) return await world.openStorage();
      // The power cut ends this start, so it never settles.
      let error: unknown;
      world.openingStorage().catch((reason: unknown) => {
        error = reason;
      });
      const steps = this.#below(40);
      for (let step = 0; step < steps; step++) await world.time.step();
      if (error !== undefined) throw error;
      bump(this.#counts, 'power cut during a start');
      world.crash();
    }
  }

  async #judge(opened: OpenedStorage): Promise<void> {
    const { time, disk } = this.#world;
    const found = await time.until(this.#model.found(opened, disk.files()));
    this.#trace.note(found);
    for (const warning of opened.warnings) {
      if (warning.includes('were trimmed')) bump(this.#counts, 'a torn tail was trimmed');
    }
    const allowed = this.#model.allowed();
    if (!allowed.includes(found)) {
      this.accuse('prefix', `found ${found}, allowed ${allowed.join(' | ')}`);
    }
  }

  /** A life of random length with a random end. */
  async #live({ storage }: OpenedStorage, { rests }: { readonly rests: boolean }): Promise<void> {
    const { disk, time, fatal } = this.#world;
    const turns = this.#below(turnsMax);
    for (let turn = 0; turn < turns && fatal.length === 0; turn++) {
      if (this.#below(6) === 0) {
        // Only durable entries can be in a snapshot, so wait until the disk is idle.
        await time.run(8);
        this.#work.manageRandom(storage);
      }
      this.#work.appendRandom(storage);
      if (this.#below(8) === 0) this.#work.repeatRandom(storage);
      if (!rests) await this.#trouble();
    }
    disk.capacityBytes = Number.POSITIVE_INFINITY;
    if (rests) await time.run(5_000);
    else if (this.#below(10) === 0 && fatal.length === 0 && !this.#work.isBusy) {
      await time.until(storage.close());
    }
    if (this.#below(4) === 0) {
      disk.kill();
      time.forget();
    } else this.#world.crash();
    fatal.length = 0;
    this.#work.forget();
  }

  async #trouble(): Promise<void> {
    const { disk, time } = this.#world;
    if (this.#below(60) === 0) disk.failNext(this.#below(2) === 0 ? 'write' : 'sync', 'io');
    if (this.#below(40) === 0) disk.capacityBytes = disk.usedBytes() + this.#below(100_000);
    if (this.#below(20) === 0) disk.capacityBytes = Number.POSITIVE_INFINITY;
    if (this.#below(3) > 0) await time.run(this.#below(40) / 10);
    if (this.#below(30) === 0) await time.run(1200);
  }

  /** Shortens or removes a random file. Unlike a flipped bit, this must be detected even right after a write. */
  async #loseFile(): Promise<void> {
    const isCut = this.#below(2) === 0;
    await this.#damage(isCut ? 'cut' : 'loss', (file, size) => {
      if (isCut) this.#world.disk.shorten(file, this.#below(size));
      else this.#world.disk.loseFile(file);
    });
  }

  /** Only for an idle log: before, a flipped bit in the last frame looks like an unfinished write. */
  async #flip(): Promise<void> {
    await this.#damage('flip', (file, size) => {
      // Mostly within the written part: the rest of a segment is zeros.
      const offset = this.#below(this.#below(2) === 0 ? size : Math.min(size, 20_000));
      this.#world.disk.flipBit(file, offset, 1);
    });
  }

  /** Damages a random file in a copy of the disk, and starts from this copy. */
  async #damage(kind: string, harm: (file: string, size: number) => void): Promise<void> {
    const world = this.#world;
    const { disk } = world;
    const sizeOf = (name: string): number => disk.contents(name)?.length ?? 0;
    const files = disk.files().filter((name) => !name.endsWith('reserve') && sizeOf(name) > 0);
    const file = files[this.#below(files.length)];
    if (file === undefined) return;
    const copy = disk.copy({ schedule: world.time.schedule, random: world.random });
    world.disk = copy;
    try {
      harm(file, sizeOf(file));
      const opened = await world.openStorage();
      const found = await world.time.until(this.#model.found(opened, copy.files()));
      if (!this.#model.allowedAfterLoss().includes(found))
        this.accuse('damage', `after a ${kind} in ${file}: ${found}`);
      const isOlder = opened.warnings.some((warning) => warning.includes('an older one is used'));
      bump(this.#counts, isOlder ? 'an older snapshot was used' : 'damage was harmless');
    } catch (error) {
      if (!(error instanceof LogDamaged)) throw error;
      bump(this.#counts, 'damage was detected');
    } finally {
      bump(this.#counts, 'bit flip', copy.counts.bitFlips);
      bump(this.#counts, 'file shortened', copy.counts.shortenedFiles);
      bump(this.#counts, 'file lost', copy.counts.lostFiles);
      world.crash();
      world.disk = disk;
    }
  }

  #below(count: number): number {
    return this.#world.random.uint32() % count;
  }
}
