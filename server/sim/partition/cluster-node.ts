/** One node of a simulated cluster, life after life: its disk, its host of replicas, and one gateway. */
import { assert, type BugListener, rethrow } from '../../src/base/assert.ts';
import type { PartitionId } from '../../src/base/ids.ts';
import { raftTickMs } from '../../src/base/limits.ts';
import type { Message } from '../../src/core/raft/message.ts';
import type { RaftOptions } from '../../src/core/raft/options.ts';
import { PartitionHost } from '../../src/node/replicas/partition-host.ts';
import type { Bootstrap, Restore } from '../../src/node/replicas/ports/host-options.ts';
import type { Peers } from '../../src/node/replicas/ports/peers.ts';
import type { Prng } from '../../test/prng.ts';
import type { SimDisk } from '../disk.ts';
import { type ClockSkew, type Scheduler, SimProcess } from '../scheduler.ts';
import type { Spilling } from '../spilling.ts';
import { allSpaces } from '../workload.ts';

/** The parts of a node. */
export interface ClusterNodeOptions {
  /** From 1. Its first replica of each group has the same number. */
  readonly id: number;
  readonly scheduler: Scheduler;
  readonly disk: SimDisk;
  readonly random: Prng;
  readonly skew: ClockSkew;
  /** For each start, because nodes describe the levels that they support at that time. */
  readonly bootstrap: () => Bootstrap;
  /** Whether a node with an empty disk bootstraps a cluster or joins one. */
  readonly ifEmpty: 'bootstrap' | 'join';
  readonly partitions: number;
  /** The most partitions that splits can add. Default: none. */
  readonly splitsMax?: number;
  /** The backup that the node restores. */
  readonly restore?: Restore;
  readonly raft: Partial<RaftOptions>;
  readonly snapshotTailBytes: number;
  readonly spilling: Spilling;
  readonly segmentBytes: number;
  readonly eventBytesMax: number;
  readonly batchTuplesMax: number;
  readonly peers: Peers;
  /** Default: `raftTickMs`. */
  readonly heartbeatMs?: number;
  /** The process ended itself because the disk failed. */
  readonly onFatal: (node: ClusterNode, error: Error) => void;
  /** A life accepts messages, whether or not it leads a partition. */
  readonly onRunning: (node: ClusterNode) => void;
  /** A life has ended; its process is dead. */
  readonly onEnded: (node: ClusterNode, isMachine: boolean) => void;
  readonly onWarning: (message: string) => void;
  readonly onBug?: BugListener | undefined;
}

/** See the top of the file. */
export class ClusterNode {
  /** What the node has reported as lost. */
  readonly losses: string[] = [];
  /** The groups that have taken back entries which they had applied as leaders. Readers remove them. */
  readonly rewound: number[] = [];
  /** The same groups, until their indexes are checked. */
  readonly replaying: Set<number> = new Set();
  readonly id: number;
  readonly disk: SimDisk;
  readonly skew: ClockSkew;
  /** Changes Raft messages as an older version would read them. */
  read: (message: Message) => Message = (message) => message;
  readonly #options: ClusterNodeOptions;
  #process: SimProcess;
  #host: PartitionHost | undefined;
  lives = 0;

  constructor(options: ClusterNodeOptions) {
    this.id = options.id;
    this.disk = options.disk;
    this.skew = options.skew;
    this.#options = options;
    this.#process = this.#newProcess();
    this.#process.kill();
  }

  get address(): string {
    return `gateway-${this.id}`;
  }

  /** The host while it accepts messages. */
  get host(): PartitionHost | undefined {
    return this.#host;
  }

  get process(): SimProcess {
    return this.#process;
  }

  /** Whether a life has begun and not yet ended. */
  get alive(): boolean {
    return this.#process.alive;
  }

  get isPaused(): boolean {
    return this.#process.pausedUntilUs > this.#options.scheduler.nowUs;
  }

  /** Whether the node's own copy of the map has all spaces of the run. */
  get knowsSpaces(): boolean {
    const map = this.#host?.map.cluster;
    return map !== undefined && allSpaces.every(({ name }) => map.space(name) !== undefined);
  }

  /** Begins a life; rejects if the disk fails. */
  async boot(): Promise<void> {
    assert(!this.#process.alive, 'the node is not running yet');
    this.lives += 1;
    const process = this.#newProcess();
    this.#process = process;
    const { disk, random, bootstrap, ifEmpty, partitions, peers, raft, onFatal } = this.#options;
    const { snapshotTailBytes, segmentBytes, eventBytesMax, batchTuplesMax } = this.#options;
    const { largeBytesMin, doneBlockBytes = 1, ...spilling } = this.#options.spilling;
    const host = await PartitionHost.open({
      disk,
      clock: process.clock,
      random: random.fork(`life/${this.lives}`),
      partitions,
      peers,
      bootstrap: bootstrap(),
      ifEmpty,
      ...(this.#options.restore === undefined ? {} : { restore: this.#options.restore }),
      raft,
      heartbeatMs: () => this.#options.heartbeatMs ?? raftTickMs,
      segmentBytes,
      reserveBytesMin: 65_536,
      snapshotTailBytes,
      ...spilling,
      stateLimits: { eventBytesMax, batchTuplesMax, largeBytesMin, doneBlockBytes },
      onFatal: (error) => {
        if (process.alive) onFatal(this, error);
      },
      onWarning: this.#options.onWarning,
      onBug: this.#options.onBug ?? rethrow,
      onEvent: (event) => {
        assert(event.kind !== 'contradiction', 'no message may contradict committed entries');
        if (event.kind === 'loss') this.losses.push(event.message);
        if (event.kind !== 'rewound') return;
        this.rewound.push(event.group);
        this.replaying.add(event.group);
      },
    });
    if (!process.alive) return;
    const receive = host.receiveRaft.bind(host);
    host.receiveRaft = (group, message) => receive(group, this.read(message));
    this.#host = host;
    this.#options.onRunning(this);
  }

  /** Ends the life: the process alone (`machine` false), or the machine with it. */
  crash(machine: boolean): void {
    if (!this.#process.alive) return;
    this.#process.kill();
    this.#host = undefined;
    this.#options.onEnded(this, machine);
    if (machine) this.disk.crash();
    else this.disk.kill();
  }

  pause(forMs: number): void {
    this.#process.pause(forMs);
  }

  /** The partitions that have a replica here. */
  partitionsHere(): PartitionId[] {
    const host = this.#host;
    const ids: PartitionId[] = [];
    // A replica can be newer than the node's map.
    for (let id = 1; id <= this.#options.partitions + (this.#options.splitsMax ?? 0); id += 1) {
      if (host?.replicaOf(id as PartitionId) !== undefined) ids.push(id as PartitionId);
    }
    return ids;
  }

  #newProcess(): SimProcess {
    const { scheduler, skew, id } = this.#options;
    return new SimProcess(scheduler, `node-${id}/${this.lives}`, skew);
  }
}
