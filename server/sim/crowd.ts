/** The clients of a run: some work with the node, others follow its spaces. */

import { Prng } from '../test/prng.ts';
import { SimCaller } from './caller.ts';
import type { EventKindJson } from './check/history.ts';
import { SimClient } from './client.ts';
import type { SimGateway } from './gateway.ts';
import { JobApplication } from './job-application.ts';
import type { SimNetwork } from './network.ts';
import { Follower } from './notify-client.ts';
import type { RunRecord } from './run-record.ts';
import { type Scheduler, SimProcess } from './scheduler.ts';
import type { Settings } from './settings.ts';
import {
  type Application,
  accountTags,
  bankSpace,
  jobDefinitions,
  jobSpace,
  type SimSpace,
  simSpaces,
  type Weights,
  Workload,
} from './workload.ts';

/** A client process and its random behaviour. */
export interface LiveClient {
  readonly client: SimClient;
  readonly workload: Workload;
  readonly random: Prng;
}

/** The random behaviour of a client, with or without an SDK. */
interface Live {
  readonly client: Pick<SimClient, 'process' | 'open' | 'start'>;
  readonly workload: Application;
  readonly random: Prng;
  /** Its operations do not count towards the length of a run. */
  readonly isOther?: true;
}

/** A worker. */
interface Worker extends Live {
  readonly client: SimClient;
}

/** Number of workers with a session that do jobs, and of the open operations of each worker. */
const workers = 2;
const workerLanes = 4;
/** One claim in this many is the last one that its worker gets. */
const lastClaimOneIn = 30;

/** The events that a follower of jobs can request. */
const jobKinds: readonly EventKindJson[] = ['CLAIMED', 'COMPLETED', 'FAILED', 'DEAD', 'READY'];

const followedTags = new Map([
  [jobSpace, ['task', 'chore']],
  [bankSpace, accountTags],
]);

/** The behaviour of callers without a session, as far as it differs. */
const callerWeights: Weights = {
  write: 35,
  'write-many': 0,
  read: 0,
  take: 45,
  'read-many': 0,
  'take-many': 10,
  increment: 10,
  count: 0,
  renew: 0,
  delete: 0,
};

/**
 * Their results are kept for five minutes of the partition's clock (semantics 4.16). If that clock
 * can jump, retries are not exact.
 */
const noChanges = { write: 0, increment: 0 } as const;

/** What clients need from their world. */
export interface CrowdPlace {
  readonly settings: Settings;
  readonly scheduler: Scheduler;
  readonly network: SimNetwork;
  readonly record: RunRecord;
  /** Number of partitions. */
  readonly partitions: number;
  /** Whether the spaces are spread. Default: true. */
  readonly isSpread?: boolean;
  /** The address for clients. */
  readonly addresses: () => readonly string[];
  /** How often the node has ended so far. */
  readonly restarts: () => number;
  /** A client was told that an operation definitely got nothing (I4). */
  readonly closed: (session: number, sequence: number) => void;
}

/** See the top of the file. */
export class Crowd {
  readonly #settings: Settings;
  readonly #scheduler: Scheduler;
  readonly #network: SimNetwork;
  readonly #record: RunRecord;
  readonly #partitions: number;
  readonly #isSpread: boolean;
  readonly #addresses: () => readonly string[];
  readonly #restarts: () => number;
  readonly #closed: (session: number, sequence: number) => void;
  readonly #clients: LiveClient[] = [];
  readonly #following = new Set<Follower>();
  #clientsMade = 0;
  #followers = 0;
  #callers = 0;
  #workers = 0;
  #othersAsked = 0;
  #working = true;

  constructor(place: CrowdPlace) {
    const { settings, scheduler, network, record, addresses, restarts, closed } = place;
    this.#partitions = place.partitions;
    this.#isSpread = place.isSpread ?? true;
    this.#settings = settings;
    this.#scheduler = scheduler;
    this.#network = network;
    this.#record = record;
    this.#addresses = addresses;
    this.#restarts = restarts;
    this.#closed = closed;
  }

  /** Stops all new operations. */
  stop(): void {
    this.#working = false;
  }

  /**
   * Operations of workers and of callers without a session. They do not count towards the length of
   * a run.
   */
  get othersAsked(): number {
    return this.#othersAsked;
  }

  /** Any client. Undefined if there is none. */
  pick(random: Prng): LiveClient | undefined {
    return this.#clients.length === 0 ? undefined : random.pick(this.#clients);
  }

  /** A client has gone. Another one replaces it after a while. */
  replace(gone: LiveClient, afterMs: number): void {
    this.#clients.splice(this.#clients.indexOf(gone), 1);
    this.#after(afterMs, () => this.addClient());
  }

  /** Adds a client with a workload. */
  addClient(): void {
    const number = ++this.#clientsMade;
    const name = `c${number}`;
    const random = new Prng(this.#settings.seed, `client/${number}`);
    const client = this.#newClient(name, random);
    const workload = new Workload(name, random.fork('workload'), this.#settings.workload);
    const live = { client, workload, random };
    this.#clients.push(live);
    for (let lane = 0; lane < this.#settings.lanes; lane++) this.#think(live);
  }

  #newClient(name: string, random: Prng): SimClient {
    // Never slower than the node's clock, so that a lease ends at the client first (S2).
    const driftPpm = random.below(200);
    const skew = { driftPpm, wallOriginMs: 1_600_000_000_000 };
    const process = new SimProcess(this.#scheduler, name, skew);
    return new SimClient({
      process,
      net: this.#network.netOf(process),
      random: random.fork('engine'),
      recorder: this.#record.recorder,
      address: () => random.pick(this.#addresses()),
      leaseMs: this.#settings.leaseMs,
      partitions: this.#partitions,
      isSpread: this.#isSpread,
      onClosed: (session, sequence) => this.#closed(session, sequence),
    });
  }

  /** Adds a program that works without a session. */
  addCaller(): void {
    const { workload: mixture, wallJumps } = this.#settings;
    const weights = wallJumps ? { ...callerWeights, ...noChanges } : callerWeights;
    const options = { ...mixture, weights };
    this.#addCaller((name, random) => new Workload(name, random, options));
  }

  /** Defines the tags of the jobs, and then adds the workers. */
  addWorkers(gateways: () => readonly SimGateway[]): void {
    const missing = new Set(jobDefinitions());
    const space = { name: jobSpace.name };
    const define = (): void => {
      if (!this.#working || missing.size === 0) return;
      for (const definition of missing)
        gateways()[0]?.call({ kind: 'define', space, definition, canChange: true }, ({ kind }) => {
          const isLast = kind === 'definitions' && missing.delete(definition) && missing.size === 0;
          if (isLast && this.#working) this.#startWorkers();
        });
      // The gateway can crash before it answers.
      this.#after(100, define);
    };
    define();
  }

  #startWorkers(): void {
    for (let each = 0; each < workers; each++) this.#addWorker();
    const options = { hasSession: false, writes: !this.#settings.wallJumps };
    this.#addCaller((name, random) => new JobApplication(name, random, options));
  }

  #addWorker(): void {
    const name = `w${++this.#workers}`;
    const random = new Prng(this.#settings.seed, `worker/${name}`);
    const client = this.#newClient(name, random);
    const workload = new JobApplication(name, random.fork('jobs'), {
      hasSession: true,
      writes: true,
    });
    const worker: Worker = { client, workload, random, isOther: true };
    const last = (): void => {
      if (!client.open || !this.#working) return;
      this.#record.count('a worker died as it received a claim');
      this.#endWorker(worker);
    };
    for (let lane = 0; lane < workerLanes; lane++) {
      this.#think(worker, (operation) => {
        if (operation === 'claim' && random.chance(1, lastClaimOneIn)) this.#after(0, last);
      });
    }
    this.#disturbWorker(worker);
  }

  /** Workers have their own faults, so that the other clients have as many as without them. */
  #disturbWorker(worker: Worker): void {
    const { client, random } = worker;
    const { process } = client;
    this.#after(random.between(100, 3_000), () => {
      if (!client.open || !this.#working) return;
      const { recorder } = this.#record;
      const what = random.below(10);
      if (what < 2) {
        this.#record.count('a worker died with its claims');
        this.#endWorker(worker);
        return;
      }
      if (what < 5) {
        if (this.#network.breakOne(process)) {
          recorder.fault('connection broken', { process: process.name, forMs: 2_000 });
        }
      } else if (what < 8) {
        const forMs = what < 7 ? random.between(20, 900) : Math.ceil(1.3 * this.#settings.leaseMs);
        process.pause(forMs);
        recorder.fault('pause', { process: process.name, forMs });
      } else client.cancelOne(random);
      this.#disturbWorker(worker);
    });
  }

  /** It is killed, or sometimes closed normally, and another one replaces it. */
  #endWorker(worker: Worker): void {
    const { client, random } = worker;
    const { process } = client;
    if (random.chance(1, 4)) client.close();
    else {
      client.kill();
      this.#network.processGone(process);
    }
    this.#after(random.between(1, 500), () => this.#addWorker());
  }

  /** It abandons calls, and its connections break. */
  #addCaller(applicationOf: (name: string, random: Prng) => Application): void {
    const name = `u${++this.#callers}`;
    const random = new Prng(this.#settings.seed, `caller/${name}`);
    const process = new SimProcess(this.#scheduler, name, { driftPpm: 0, wallOriginMs: 0 });
    const client = new SimCaller({
      process,
      net: this.#network.netOf(process),
      random: random.fork('calls'),
      recorder: this.#record.recorder,
      address: () => random.pick(this.#addresses()),
      isExact: !this.#settings.wallJumps,
    });
    const workload = applicationOf(name, random.fork('workload'));
    for (let lane = 0; lane < this.#settings.lanes; lane++)
      this.#think({ client, workload, random, isOther: true });
    const disturb = (): void => {
      this.#after(random.between(50, 2000), () => {
        if (!this.#working) return;
        if (random.chance(1, 2)) {
          if (client.dropOne(random)) this.#record.count('a take without a session was dropped');
        } else if (this.#network.breakOne(process)) {
          this.#record.fault('connection broken', 2000, name);
        }
        disturb();
      });
    };
    disturb();
  }

  /** Adds the clients that follow spaces. */
  addFollowers(): void {
    this.#addFollower();
    this.#addFollower();
    this.#addFollower(jobSpace);
    if (this.#settings.banks > 0) this.#addFollower(bankSpace);
  }

  /** If the event log no longer has its cursor, a new follower starts. */
  #addFollower(only?: SimSpace): void {
    const name = `n${++this.#followers}`;
    const random = new Prng(this.#settings.seed, `follower/${name}`);
    const skew = { driftPpm: 0, wallOriginMs: 0 };
    const process = new SimProcess(this.#scheduler, name, skew);
    const all = random.chance(1, 2);
    const space = only ?? random.pick(simSpaces);
    const tag = random.pick(followedTags.get(space) ?? ['job', 'res']);
    const from = random.pick(['now', 'now', 'all', 'all', 'list'] as const);
    const kinds = only === jobSpace ? jobKinds : (['WRITTEN', 'TAKEN', 'RETURNED'] as const);
    const follower: Follower = new Follower({
      process,
      net: this.#network.netOf(process),
      random,
      recorder: this.#record.recorder,
      address: () => random.pick(this.#addresses()),
      space: space.name,
      template: all ? null : [{ matchers: [{ actual: tag }], rest: true }],
      kinds: from !== 'now' || random.chance(1, 2) ? [] : kinds,
      from,
      onListed: () => {
        this.#record.count('a space was listed');
        this.#following.delete(follower);
        this.#after(random.between(1, 2_000), () => {
          if (this.#working) this.#addFollower(only);
        });
      },
      onResume: (isListing) => {
        this.#record.count('a notify resumed');
        if (isListing) this.#record.count('a notify resumed before it had all tuples');
      },
      onCompacted: () => {
        this.#record.count('a cursor had been compacted');
        this.#following.delete(follower);
        this.#after(1, () => this.#addFollower(only));
      },
    });
    this.#following.add(follower);
    const lose = (): void => {
      this.#after(random.between(100, 4000), () => {
        if (!this.#working || !this.#following.has(follower)) return;
        if (from === 'all' && random.chance(1, 4)) {
          // Another one begins, with more tuples.
          follower.end();
          this.#following.delete(follower);
          this.#addFollower(only);
          return;
        }
        follower.reconnect();
        lose();
      });
    };
    lose();
  }

  #think(live: Live, onOk?: (operation: string) => void): void {
    const { process } = live.client;
    const thinkUs = live.random.between(1, this.#settings.thinkMsMax * 1000);
    process.after(thinkUs, () => {
      if (!this.#working || !live.client.open) return;
      const { operation, asked, timeoutMs } = live.workload.next();
      const restarts = this.#restarts();
      if (live.isOther) this.#othersAsked += 1;
      live.client.start(operation, asked, timeoutMs, (outcome, result, cancelled) => {
        live.workload.saw(asked, outcome, result);
        const waited = asked.waitMs !== undefined && asked.waitMs !== 0 && outcome === 'ok';
        if (waited && restarts < this.#restarts()) {
          this.#record.count('a waiter waited across a restart');
        }
        if (outcome === 'cancelled' && !cancelled)
          this.#record.say(
            'cancelled',
            `${operation} of ${process.name} ended as cancelled, but was not cancelled`,
          );
        if (cancelled && operation.startsWith('take')) {
          if (outcome === 'cancelled') this.#record.count('a blocked take was cancelled');
          if (outcome === 'ok') this.#record.count('a cancelled take already had its tuple');
        }
        if (result.reason === 'CLAIM_LOST') {
          this.#record.count('a worker learned that it had lost its claim');
        }
        if (outcome === 'ok') onOk?.(operation);
        this.#think(live, onOk);
      });
    });
  }

  #after(delayMs: number, run: () => void): void {
    this.#scheduler.after(delayMs * 1000, run);
  }
}
