/**
 * Clients that stay with one gateway and read: while its node is isolated, they see the old state
 * of its leaders.
 */
import { Prng } from '../../test/prng.ts';
import { SimClient } from '../client.ts';
import type { SimNetwork } from '../network.ts';
import type { RunRecord } from '../run-record.ts';
import { type Scheduler, SimProcess } from '../scheduler.ts';
import type { Settings } from '../settings.ts';
import { Workload, type WorkloadOptions } from '../workload.ts';
import { electionMs } from './settings.ts';

/** Concurrent calls of one onlooker. */
const lanes = 3;
const thinkMsMax = 60;
/** Timeout of calls, some of which go to partitions that cannot be reached. */
const timeoutMs = 200;

const looking: Partial<WorkloadOptions> = {
  // No waiting calls: they show no more than immediate ones.
  waitPercent: 0,
  // An operation that is not pinned needs all partitions, most of which are out of reach.
  unpinnedPercent: 10,
  weights: {
    write: 0,
    'write-many': 0,
    read: 10,
    take: 2,
    'read-many': 5,
    'take-many': 0,
    increment: 0,
    count: 10,
    renew: 0,
    delete: 0,
  },
};

/** The parts of the world that onlookers need. */
export interface OnlookersPlace {
  readonly settings: Settings;
  readonly scheduler: Scheduler;
  readonly network: SimNetwork;
  readonly record: RunRecord;
  readonly closed: (session: number, sequence: number) => void;
}

/** See the top of the file. */
export class Onlookers {
  readonly #place: OnlookersPlace;
  readonly #clients = new Set<SimClient>();
  #made = 0;
  /** Number of operations that they have started. */
  operations = 0;

  constructor(place: OnlookersPlace) {
    this.#place = place;
  }

  /** Connects one more to a gateway for a while; `looks` is called for each call. */
  add(address: string, forMs: number, looks: () => void): void {
    const { settings, scheduler, network, record, closed } = this.#place;
    this.#made += 1;
    const name = `o${this.#made}`;
    const random = new Prng(settings.seed, `onlooker/${this.#made}`);
    const skew = { driftPpm: 0, wallOriginMs: 1_600_000_000_000 };
    const process = new SimProcess(scheduler, name, skew);
    const client = new SimClient({
      process,
      net: network.netOf(process),
      random: random.fork('engine'),
      recorder: record.recorder,
      address: () => address,
      leaseMs: settings.leaseMs,
      partitions: 0,
      onClosed: closed,
    });
    this.#clients.add(client);
    const options = { ...settings.workload, ...looking };
    const workload = new Workload(name, random.fork('workload'), options);
    const poll = (thinkMs: number): void => {
      process.after(thinkMs * 1000, () => {
        if (!client.open) return;
        looks();
        this.operations += 1;
        const { operation, asked } = workload.next();
        client.start(operation, asked, timeoutMs, () => poll(random.between(1, thinkMsMax)));
      });
    };
    // No other node leads before that.
    for (let lane = 0; lane < lanes; lane++) poll(random.between(1, electionMs));
    // Opens a session before the node is isolated, so that takes are answered as well.
    this.operations += 1;
    client.start('take', workload.take().asked, timeoutMs, () => undefined);
    scheduler.after(forMs * 1000, () => this.#close(client));
  }

  /** Disconnects all of them. */
  stop(): void {
    for (const client of this.#clients) this.#close(client);
  }

  #close(client: SimClient): void {
    this.#clients.delete(client);
    client.close();
  }
}
