import type { Random } from '../../src/base/environment.ts';
import { type Configuration, emptyConfiguration } from '../../src/core/raft/configuration.ts';
import { type Entry, EntryKind, noBytes, type Snapshot } from '../../src/core/raft/message.ts';
import { raftDefaults } from '../../src/core/raft/options.ts';
import { TestStorage } from '../../src/core/raft/test/testing-storage.ts';
import { type AppendWork, CaseNode, type CaseOptions } from './case-node.ts';

/** The settings of replicas in `add-nodes`. */
export interface ReplicaSettings {
  readonly configuration: Configuration;
  readonly index: number;
  readonly content: string;
  readonly options: Partial<CaseOptions>;
}

/** Always draws the shortest election timeout. The scripts can set another one. */
const shortest: Random = { uint32: () => 0 };

/**
 * The settings of the public cases: an election timeout of three ticks, and only the limits that a
 * case sets.
 */
const caseOptions: CaseOptions = {
  ...raftDefaults,
  random: shortest,
  electionTicks: 3,
  asynchronous: false,
  preVote: false,
  checkQuorum: false,
  validateChanges: true,
  stepDownOnRemoval: false,
  messageBytesMax: Number.POSITIVE_INFINITY,
  applyingBytesMax: Number.POSITIVE_INFINITY,
  inflightMessagesMax: 1_000_000,
  inflightBytesMax: Number.POSITIVE_INFINITY,
};

/**
 * A replica with its disk, its state machine (a list of entries) and its queues of writes and
 * applies.
 */
export class TestedReplica {
  readonly id: number;
  readonly node: CaseNode;
  readonly storage: TestStorage = new TestStorage();
  readonly asynchronous: boolean;
  readonly electionTicks: number = caseOptions.electionTicks;
  readonly appends: AppendWork[] = [];
  readonly applies: (readonly Entry[])[] = [];
  /** The state machine after each entry. */
  readonly #states: Snapshot[] = [];

  constructor(id: number, settings: ReplicaSettings) {
    const { configuration, index, content, options } = settings;
    this.id = id;
    const start = {
      index,
      term: index === 0 ? 0 : 1,
      configuration: index === 0 ? emptyConfiguration : configuration,
      payload: new TextEncoder().encode(content),
    };
    this.#states.push(start);
    if (index > 0) this.storage.install(start);
    const all = { ...caseOptions, ...options };
    this.asynchronous = all.asynchronous;
    this.node = new CaseNode(this.storage.start(id), all);
  }

  /** Makes a write durable. */
  write({ hardState, entries, snapshot }: AppendWork): void {
    if (hardState !== null) this.storage.setHardState(hardState);
    if (snapshot !== null) {
      this.storage.install(snapshot);
      this.#states.push(snapshot);
    }
    this.storage.append(entries);
  }

  /** Applies entries to the state machine. */
  apply(entries: readonly Entry[]): void {
    for (const entry of entries) {
      const last = this.#states.at(-1);
      const before = last?.payload ?? noBytes;
      let configuration = last?.configuration ?? emptyConfiguration;
      let update = entry.payload;
      if (entry.kind === EntryKind.change) {
        configuration = this.node.applyChange(entry);
        update = noBytes;
      }
      const payload = new Uint8Array([...before, ...update]);
      this.#states.push({ index: entry.index, term: entry.term, configuration, payload });
    }
  }

  /** Lets the leader send its newest state to followers that need a snapshot. */
  offerSnapshot(): void {
    const { log } = this.node;
    const newest = this.#states.findLast(({ index }) => index <= log.applied);
    if (newest !== undefined && newest.index > 0) log.compact(newest, 0);
  }

  /** Removes the entries up to `index`. */
  compact(index: number): void {
    this.storage.compact(index, this.node.tracker.configuration, noBytes);
    this.node.log.trim(index);
  }
}
