/** One run: a node, its clients and their faults. */
import type { Cancel } from '../src/base/environment.ts';
import { Prng } from '../test/prng.ts';
import { Bank } from './bank/bank.ts';
import { Crowd } from './crowd.ts';
import { type DiskCall, SimDisk } from './disk.ts';
import { inflict, pickFault } from './faults.ts';
import { DiskFiller } from './full-disk.ts';
import { SimNetwork } from './network.ts';
import { gatewayAddresses, SimNode } from './node.ts';
import { drainOutboxes, noteDelayedOutcomes } from './outboxes.ts';
import { type RunListeners, RunRecord, type RunReport } from './run-record.ts';
import { type ClockSkew, Scheduler, type SimProcess } from './scheduler.ts';
import { type Profile, type Settings, settingsOf } from './settings.ts';
import { hasShop } from './shop/settings.ts';
import { Shop, type ShopPlace } from './shop/shop.ts';
import { spillingOf } from './spilling.ts';
import { Tap } from './tap.ts';
import { givingsOf, PathWatch } from './watch.ts';
import { allSpaces } from './workload.ts';

const partitions = 16;
const segmentBytes = 65_536;
/** Time without faults before the final checks: longer than any lease and back-off, and than `stepMsMax` of wake-ups. */
const settleMs = 13_000;
const hourMs = 3_600_000;
/** Runs whose event log has at most this many bytes end with a disk that fills up twice. */
const refillEventBytesMax = 1_500;
/** Free space of that disk, in segments. */
const refillSegments = 8;
/** How soon a drained disk accepts writes again, in milliseconds, and in syncs. */
const drainedMs = 5_000;
const drainedSyncs = 500;
/** Id of the router that fills the disk. Those of gateways start at 1. */
const fillerId = 1_000_000;
/** Events between two checks of a room's invariants. */
const verifyEvery = 100;

/** Options of a run. */
export interface RunOptions extends RunListeners {
  /** Undefined: the seed draws it. */
  readonly profile?: Profile | undefined;
}

/** See the top of the file. */
export class World {
  readonly settings: Settings;
  readonly #scheduler: Scheduler;
  readonly #random: Prng;
  readonly #network: SimNetwork;
  readonly #disk: SimDisk;
  readonly #record: RunRecord;
  readonly #tap: Tap;
  readonly #watch: PathWatch;
  readonly #node: SimNode;
  readonly #nodeSkew: ClockSkew = { driftPpm: 0, wallOriginMs: 1_700_000_000_000 };
  readonly #crowd: Crowd;
  readonly #shop: Shop;
  readonly #bank: Bank;
  #working = true;
  #booting = false;
  #crashArmed: { readonly at: 'reply' | 'sync'; readonly downMs: number } | undefined;
  /** Restores a lost file after the node did not start without it. */
  #putBack: Cancel | undefined;
  #restarts = 0;

  constructor(seed: number, options: RunOptions = {}) {
    this.settings = settingsOf(seed, options.profile);
    this.#scheduler = new Scheduler(seed);
    this.#random = new Prng(seed, 'world');
    this.#record = new RunRecord(options, () => this.#scheduler.nowUs * 1000);
    const { network } = this.settings;
    this.#network = new SimNetwork(
      this.#scheduler,
      new Prng(seed, 'network'),
      network,
      this.#record.trace,
    );
    this.#network.onSend = (from) => this.#sent(from);
    this.#disk = this.#makeDisk(seed);
    this.#watch = new PathWatch(
      this.#record.counts,
      () => this.#scheduler.nowMs,
      (partition) => this.#node.host?.epochOf(partition),
    );
    this.#tap = new Tap(this.#record.recorder, this.#watch, this.settings.eventBytesMax);
    this.#node = this.#makeNode(seed);
    this.#crowd = new Crowd({
      settings: this.settings,
      scheduler: this.#scheduler,
      network: this.#network,
      record: this.#record,
      partitions,
      addresses: () => gatewayAddresses,
      restarts: () => this.#restarts,
      closed: (session, sequence) => this.#watch.closed(session, sequence),
    });
    const place: ShopPlace = {
      seed,
      scheduler: this.#scheduler,
      record: this.#record,
      tap: this.#tap,
      gateways: () => this.#node.gateways,
      leaderOf: () => this.#node.host,
      seen: () => this.#node.seen(),
    };
    this.#shop = new Shop(place);
    this.#bank = new Bank(place, this.settings);
  }

  /** Runs everything. */
  async run(): Promise<RunReport> {
    const rejected = (error: unknown): void => this.#record.bug(error);
    process.on('unhandledRejection', rejected);
    try {
      await this.#course();
    } catch (error) {
      this.#record.bug(error);
    } finally {
      process.off('unhandledRejection', rejected);
    }
    return this.#record.report({
      seed: this.settings.seed,
      events: this.#scheduler.eventsRun,
      virtualMs: this.#scheduler.nowMs,
    });
  }

  async #course(): Promise<void> {
    const { seed, eventBytesMax } = this.settings;
    const wayMs = this.#wayMs();
    this.#record.recorder.start({ seed, partitions, eventBytesMax, wayMs, spaces: allSpaces });
    for (const { name } of allSpaces) this.#tap.observe(name);
    this.#boot();
    for (let each = 0; each < this.settings.clients; each++) this.#crowd.addClient();
    this.#crowd.addCaller();
    this.#crowd.addWorkers(() => this.#node.gateways);
    this.#crowd.addFollowers();
    if (hasShop(seed) && this.settings.profile !== 'transactions') this.#shop.open();
    this.#bank.open();
    this.#scheduleFault();
    this.#scheduler.afterEvent = () => this.#verifyOne();
    const untilUs = this.settings.workMs * 1000;
    const enough = (): boolean =>
      this.#record.recorder.operations - this.#crowd.othersAsked >= this.settings.operations;
    await this.#scheduler.run(untilUs, enough);
    await this.#settle();
    this.#shop.judge();
    this.#bank.judge();
    this.#record.judge({ seen: this.#node.seen(), tap: this.#tap, watch: this.#watch });
    // A larger event log could fill this disk by itself.
    if (this.settings.eventBytesMax <= refillEventBytesMax) await this.#refillDisk();
  }

  // Methods for faults.ts.

  /** Crashes the node now and starts it again after `downMs`. */
  crash(how: 'power' | 'process', downMs: number): void {
    if (!this.#node.running) return;
    const torn = this.#disk.counts.tornWrites;
    if (this.#hasOutboxMessages()) this.#record.count('a crash with undelivered results');
    this.#record.fault('crash', downMs);
    this.#node.crash(how === 'power');
    this.#watch.restarted();
    this.#restarts++;
    this.#crashArmed = undefined;
    if (this.#disk.counts.tornWrites > torn) this.#record.count('crash with torn writes');
    if (this.settings.wallJumps && this.#random.chance(1, 3)) this.#jumpWall();
    if (how === 'power' && this.#random.chance(1, 8)) this.#loseFile();
    this.#after(downMs, () => this.#boot());
  }

  /** Crashes the machine right after the next reply. */
  crashAtReply(downMs: number): void {
    this.#crashArmed = { at: 'reply', downMs };
  }

  /** Crashes the machine during the next sync. */
  crashBeforeSync(downMs: number): void {
    this.#crashArmed = { at: 'sync', downMs };
  }

  /** Ends a client: usually kills it, sometimes closes it. */
  killClient(): void {
    const chosen = this.#crowd.pick(this.#random);
    if (chosen === undefined) return;
    if (this.#random.chance(1, 4)) {
      chosen.client.close();
      this.#crowd.replace(chosen, this.#random.between(1, 500));
      return;
    }
    const { process } = chosen.client;
    chosen.client.kill();
    this.#network.processGone(process);
    this.#record.fault('client killed', 0, process.name);
    this.#crowd.replace(chosen, this.#random.between(1, 500));
  }

  pauseClient(forMs: number): void {
    const chosen = this.#crowd.pick(this.#random);
    if (chosen === undefined) return;
    chosen.client.process.pause(forMs);
    this.#record.recorder.fault('pause', { process: chosen.client.process.name, forMs });
    this.#record.count('client paused');
    if (forMs > this.settings.leaseMs) this.#record.count('client paused beyond its lease');
  }

  breakLink(): void {
    const chosen = this.#crowd.pick(this.#random);
    if (chosen === undefined || !this.#network.breakOne(chosen.client.process)) return;
    this.#record.fault('connection broken', 2000, chosen.client.process.name);
  }

  stallLink(forMs: number): void {
    const chosen = this.#crowd.pick(this.#random);
    if (chosen === undefined || !this.#network.stallOne(chosen.client.process, forMs)) return;
    this.#record.fault('connection stalled', forMs, chosen.client.process.name);
  }

  killGateway(downMs: number): void {
    const address = this.#random.pick(gatewayAddresses);
    if (!this.#node.killGateway(address)) return;
    this.#record.fault('gateway killed', downMs);
    this.#after(downMs, () => this.#node.openGateway(address));
  }

  slowDisk(forMs: number): void {
    this.#disk.faults.slowSync = 0.3;
    this.#record.fault('slow sync', forMs + 2000);
    this.#after(forMs, () => {
      this.#disk.faults.slowSync = 0;
    });
  }

  fillDisk(forMs: number): void {
    if (this.#watch.diskFull) return;
    this.#disk.capacityBytes = this.#disk.usedBytes() + this.#random.below(4096);
    this.#watch.diskFull = true;
    this.#record.fault('disk full', forMs + 3000);
    this.#after(forMs, () => {
      this.#freeDisk();
      this.#record.count('disk freed');
    });
  }

  breakDisk(call: 'write' | 'sync'): void {
    this.#disk.failNext(call, 'io');
    this.#record.fault('disk error');
  }

  pauseNode(forMs: number): void {
    if (!this.#node.running) return;
    this.#node.pause(forMs);
    this.#record.fault('node paused', forMs);
  }

  cancelCall(): void {
    this.#crowd.pick(this.#random)?.client.cancelOne(this.#random);
  }

  // The node.

  #makeDisk(seed: number): SimDisk {
    const random = new Prng(seed, 'disk');
    const disk = new SimDisk({
      schedule: (delayMs, run) => void this.#scheduler.after(delayMs * 1000, run),
      random,
      delays: { writeMs: [0.01, 0.1], syncMs: [0.05, this.settings.syncMsMax] },
    });
    disk.onCall = (call, name) => {
      this.#record.note(`disk ${call} ${name}`);
      this.#watchSnapshot(call, name);
      if (call === 'remove' && name.startsWith('files/')) this.#record.count('a file was removed');
      if (call !== 'sync' || this.#crashArmed?.at !== 'sync') return;
      const { downMs } = this.#crashArmed;
      this.#crashArmed = undefined;
      this.#record.count('crash before a sync');
      this.#after(0, () => this.crash('power', downMs));
    };
    return disk;
  }

  #watchSnapshot(call: DiskCall, name: string): void {
    if (!name.startsWith('snapshots/') || name === 'snapshots/reserve') return;
    if (call === 'name') {
      this.#watch.snapshotting = name.endsWith('.new');
      if (!this.#watch.snapshotting) this.#record.count('a snapshot was cut');
    } else if (call === 'remove' && name.endsWith('.new')) this.#watch.snapshotting = false;
  }

  #makeNode(seed: number): SimNode {
    const { bus, snapshotTailBytes, eventBytesMax, batchTuplesMax } = this.settings;
    return new SimNode({
      scheduler: this.#scheduler,
      network: this.#network,
      disk: this.#disk,
      random: new Prng(seed, 'node'),
      skew: this.#nodeSkew,
      tap: this.#tap,
      bus,
      watch: this.#watch,
      partitions,
      snapshotTailBytes,
      spilling: spillingOf(seed),
      segmentBytes,
      eventBytesMax,
      batchTuplesMax,
      givings: givingsOf(this.#record.recorder, this.#watch),
      onBug: (error) => this.#record.bug(error),
      onFatal: (error) => {
        this.#record.note(`fatal ${error.message}`);
        this.crash('process', this.#random.between(5, 500));
      },
      onWarning: (message) => {
        this.#record.note(`warning ${message}`);
        if (message.includes('unfinished write')) this.#record.count('a torn tail was trimmed');
      },
    });
  }

  /** Shortens or removes a file. The node must then refuse to start, or have lost nothing. */
  #loseFile(): void {
    // A single node continues without the tuples of a damaged file.
    const files = this.#disk.files().filter((name) => !/^files\/|\/reserve$/.test(name));
    if (files.length === 0 || this.#putBack !== undefined) return;
    const file = this.#random.pick(files);
    const isCut = this.#random.chance(1, 2);
    const size = this.#disk.contents(file)?.length ?? 0;
    this.#putBack = isCut
      ? this.#disk.shorten(file, this.#random.below(size + 1))
      : this.#disk.loseFile(file);
    this.#record.note(`${isCut ? 'cut' : 'lost'} ${file}`);
    this.#record.count(isCut ? 'file shortened' : 'file lost');
  }

  #boot(): void {
    if (this.#node.running || this.#booting) return;
    this.#booting = true;
    this.#record.note('boot');
    this.#record.recorder.fault('restart', { forMs: 0 });
    const process = this.#bootNode();
    // Not awaited: #bootNode handles all errors itself.
    void process;
  }

  async #bootNode(): Promise<void> {
    const snapshots = this.#disk.files().some((name) => /^snapshots\/[^r]/.test(name));
    try {
      const booting = this.#node.boot();
      this.#booting = false;
      if (!(await booting)) return;
      this.#putBack = undefined;
      if (snapshots) this.#record.count('a start from a snapshot');
      this.#record.note('serving');
    } catch (error) {
      this.#booting = false;
      const name = error instanceof Error ? error.name : '';
      if (name === 'LogDamaged' && this.#putBack !== undefined) {
        this.#putBack();
        this.#putBack = undefined;
      } else if (name !== 'DiskError') {
        this.#record.bug(error);
        return;
      }
      this.#record.note(`boot failed ${String(error)}`);
      this.#node.crash(false);
      this.#after(300, () => this.#boot());
    }
  }

  #hasOutboxMessages(): boolean {
    const { host } = this.#node;
    if (host === undefined) return false;
    return this.#node.partitionIds().some((each) => host.stateOfPartition(each).outbox.count > 0);
  }

  #jumpWall(): void {
    const backwards = this.#random.chance(1, 2);
    const byMs = this.#random.between(1, this.#random.pick([2000, hourMs, 2 * hourMs]));
    this.#nodeSkew.wallOriginMs += backwards ? -byMs : byMs;
    this.#record.fault('wall clock jumped');
    this.#record.count('a timestamp across a restart');
  }

  #sent(from: SimProcess): void {
    const armed = this.#crashArmed;
    if (armed?.at !== 'reply' || !from.name.startsWith('gateway')) return;
    this.#crashArmed = undefined;
    this.#after(0, () => this.crash('power', armed.downMs));
  }

  #freeDisk(): void {
    this.#disk.capacityBytes = Number.POSITIVE_INFINITY;
    this.#watch.diskFull = false;
  }

  // The phases of a run.

  /** Fills a small disk, removes the tuples, and fills it again. */
  async #refillDisk(): Promise<void> {
    const { host } = this.#node;
    if (host === undefined) return;
    const filler = new DiskFiller(host, fillerId, this.#node.partitionIds());
    this.#disk.capacityBytes = this.#disk.usedBytes() + refillSegments * segmentBytes;
    const forMs = drainedMs + drainedSyncs * this.settings.syncMsMax;
    for (let cycle = 1; cycle <= 2; cycle++) {
      const count = await this.#until(filler.fill());
      await this.#until(filler.drain());
      await this.#scheduler.run(this.#scheduler.nowUs + forMs * 1000);
      const rejecting = await this.#until(filler.rejecting());
      this.#record.note(`refilled ${count}, rejecting ${rejecting?.join()}`);
      this.#record.count('a full disk was drained');
      if (rejecting?.length === 0) continue;
      const where =
        rejecting === undefined ? 'there is no answer' : `partitions ${rejecting.join()}`;
      this.#record.say(
        'room',
        `writes still fail ${forMs} ms after ${count} tuples were taken: ${where}`,
      );
    }
    this.#freeDisk();
  }

  /** Runs until a promise settles. Undefined: it took longer than a minute. */
  async #until<T>(promise: Promise<T>): Promise<T | undefined> {
    let result: { readonly value: T } | undefined;
    // Not awaited: a rejection is reported as unhandled.
    void promise.then((value) => {
      result = { value };
    });
    await this.#scheduler.run(this.#scheduler.nowUs + 60_000_000, () => result !== undefined);
    return result?.value;
  }

  #scheduleFault(): void {
    const { faultEveryMs, faults } = this.settings;
    this.#after(this.#random.between(1, 2 * faultEveryMs), () => {
      if (!this.#working) return;
      const kind = pickFault(this.#random, faults);
      if (kind !== undefined) inflict(this, kind, this.#random);
      this.#scheduleFault();
    });
  }

  /** Stops new operations and faults, and lets open ones end. */
  async #settle(): Promise<void> {
    this.#working = false;
    this.#crowd.stop();
    this.#shop.close();
    this.#bank.close();
    this.#crashArmed = undefined;
    this.#record.note('settle');
    this.#freeDisk();
    this.#disk.faults.slowSync = 0;
    await this.#scheduler.run(this.#scheduler.nowUs + settleMs * 1000);
    await this.#shop.settle();
    // The trials of the bank measure times, and their outcomes would wait behind a backlog.
    await drainOutboxes(this.#scheduler, () => this.#node.seen());
    await this.#bank.settle();
    await drainOutboxes(this.#scheduler, () => this.#node.seen());
    this.#record.recorder.quiet();
    await this.#scheduler.run(this.#scheduler.nowUs + 1000);
  }

  /** Time that an undisturbed call may take: some late messages and some syncs. */
  #wayMs(): number {
    const { bus, network, syncMsMax } = this.settings;
    const late = bus.lateOneIn === 0 ? 0 : bus.lateMsMax;
    return 150 + 4 * late + 10 * syncMsMax + (2 * network.lateUsMax) / 1000;
  }

  /**
   * Sometimes checks the invariants of one partition's rooms: checking all after every event would
   * take days.
   */
  #verifyOne(): void {
    if (this.#scheduler.eventsRun % verifyEvery !== 0) return;
    const partition = this.#random.pick(this.#node.partitionIds());
    this.#node.host?.stateOfPartition(partition).verify();
    noteDelayedOutcomes(this.#record, this.#node.seen());
  }

  #after(delayMs: number, run: () => void): void {
    this.#scheduler.after(delayMs * 1000, run);
  }
}

/** Runs one seed. */
export function runSeed(seed: number, options: RunOptions = {}): Promise<RunReport> {
  return new World(seed, options).run();
}
