/**
 * One node in a simulated environment: its real storage, partitions, routers and Exchange handlers,
 * across restarts. Two gateways, each with its own router, share one host of partitions, so that
 * routers die while their clients live.
 */
import { assert, present } from '../src/base/assert.ts';
import type { PartitionId } from '../src/base/ids.ts';
import type { PartitionState } from '../src/core/partition/partition-state.ts';
import { PartitionHost } from '../src/node/replicas/partition-host.ts';
import type { Prng } from '../test/prng.ts';
import { type BusOptions, type BusWatch, busFor } from './bus.ts';
import type { SimDisk } from './disk.ts';
import { SimGateway } from './gateway.ts';
import type { SimNetwork } from './network.ts';
import { ownEventSources } from './own-event-sources.ts';
import type { Seen } from './run-record.ts';
import { type ClockSkew, type Scheduler, SimProcess } from './scheduler.ts';
import type { Spilling } from './spilling.ts';
import type { Tap } from './tap.ts';
import { InventedLeaders } from './topology.ts';
import type { Givings } from './unary-listener.ts';
import { allSpaces, spaceSettingsOf } from './workload.ts';

/** The parts of a node. */
export interface NodeOptions {
  readonly scheduler: Scheduler;
  readonly network: SimNetwork;
  readonly disk: SimDisk;
  readonly random: Prng;
  readonly skew: ClockSkew;
  readonly tap: Tap;
  readonly bus: BusOptions;
  readonly watch: BusWatch;
  readonly partitions: number;
  readonly snapshotTailBytes: number;
  readonly spilling: Spilling;
  readonly segmentBytes: number;
  /** Bytes of events that each partition keeps. */
  readonly eventBytesMax: number;
  readonly batchTuplesMax: number;
  readonly givings: Givings;
  /** The code threw an error that it must never throw. */
  readonly onBug: (error: unknown) => void;
  /** The process ended itself because the disk failed. */
  readonly onFatal: (error: Error) => void;
  readonly onWarning: (message: string) => void;
}

/** The gateways of a node, by address. */
export const gatewayAddresses = ['gateway-1', 'gateway-2'] as const;

/** See the top of the file. */
export class SimNode {
  readonly #options: NodeOptions;
  readonly #gateways = new Map<string, SimGateway>();
  readonly #leaders: InventedLeaders;
  #process: SimProcess;
  #host: PartitionHost | undefined;
  #lives = 0;
  #routers = 0;

  constructor(options: NodeOptions) {
    this.#options = options;
    const { random, partitions } = options;
    this.#leaders = new InventedLeaders(random.fork('leaders'), gatewayAddresses, partitions);
    this.#process = this.#newProcess('node');
    this.#process.kill();
  }

  /** The host while it serves. */
  get host(): PartitionHost | undefined {
    return this.#host;
  }

  get gateways(): readonly SimGateway[] {
    return [...this.#gateways.values()];
  }

  get process(): SimProcess {
    return this.#process;
  }

  /** Whether a life has begun and not yet ended. */
  get running(): boolean {
    return this.#process.alive;
  }

  /** Begins a life. Resolves to true when it serves, or to false if it ended before. */
  async boot(): Promise<boolean> {
    assert(!this.#process.alive, 'the node is not running yet');
    const life = ++this.#lives;
    const process = this.#newProcess(`node/${life}`);
    this.#process = process;
    const { disk, random, tap, snapshotTailBytes, segmentBytes, onFatal } = this.#options;
    const { eventBytesMax, batchTuplesMax } = this.#options;
    const { largeBytesMin, doneBlockBytes = 1, ...spilling } = this.#options.spilling;
    const host = await PartitionHost.open({
      disk,
      clock: process.clock,
      random: random.fork(`node/${life}`),
      partitions: this.#options.partitions,
      segmentBytes,
      reserveBytesMin: 65_536,
      snapshotTailBytes,
      ...spilling,
      stateLimits: { eventBytesMax, batchTuplesMax, largeBytesMin, doneBlockBytes },
      onFatal: (error) => {
        if (process.alive) onFatal(error);
      },
      onWarning: this.#options.onWarning,
    });
    if (!process.alive) return false;
    await this.#makeSpaces(host);
    if (!process.alive) return false;
    this.#host = host;
    tap.attach(host, present(this.seen(), 'the node serves'));
    for (const address of gatewayAddresses) this.openGateway(address);
    return true;
  }

  /** The node's host; undefined while it does not serve. */
  seen(): Seen | undefined {
    const host = this.#host;
    if (host === undefined) return undefined;
    const stateOfPartition = (partition: PartitionId): PartitionState =>
      host.stateOfPartition(partition);
    return { map: host.map.cluster, partitions: this.partitionIds(), stateOfPartition };
  }

  partitionIds(): PartitionId[] {
    return Array.from({ length: this.#options.partitions }, (_, at) => (at + 1) as PartitionId);
  }

  /** Ends the life: the process alone (`machine` false), or the machine with it. */
  crash(machine: boolean): void {
    if (!this.#process.alive) return;
    for (const address of gatewayAddresses) this.killGateway(address);
    this.#process.kill();
    this.#options.network.processGone(this.#process);
    this.#host = undefined;
    if (machine) this.#options.disk.crash();
    else this.#options.disk.kill();
  }

  /** Ends one gateway of the node and discards its router's state. */
  killGateway(address: string): boolean {
    const gateway = this.#gateways.get(address);
    if (gateway === undefined) return false;
    this.#gateways.delete(address);
    gateway.kill();
    return true;
  }

  /** Starts the gateway again, as a new router. */
  openGateway(address: string): void {
    const host = this.#host;
    if (host === undefined || this.#gateways.has(address)) return;
    const { network, random, bus, watch, givings, onBug } = this.#options;
    const id = ++this.#routers;
    const process = this.#newProcess(`${address}/${id}`);
    const partitions = busFor(process, host, random.fork(`bus/${id}`), bus, watch);
    const view = this.#leaders.viewOf(host.map.cluster.clusterId, address, process);
    const eventSources = ownEventSources(host, process.clock);
    const own = { address, id, process, network, partitions, view, eventSources };
    this.#gateways.set(address, new SimGateway({ ...own, givings, onBug }));
  }

  /** Pauses the whole node. */
  pause(forMs: number): void {
    this.#process.pause(forMs);
    for (const gateway of this.#gateways.values()) gateway.pause(forMs);
  }

  async #makeSpaces(host: PartitionHost): Promise<void> {
    for (const space of allSpaces) {
      const { name } = space;
      const settings = spaceSettingsOf(space, this.#options.spilling.doneBlockBytes !== undefined);
      // Tries again after a rejection: the disk may be full for a moment.
      while (host.map.cluster.space(name) === undefined) {
        await new Promise<void>((resolve) => {
          const again = (): void => void this.#process.clock.after(100, resolve);
          host.map.change({ kind: 'create-space', name, settings }, again);
        });
      }
    }
  }

  #newProcess(name: string): SimProcess {
    return new SimProcess(this.#options.scheduler, name, this.#options.skew);
  }
}
