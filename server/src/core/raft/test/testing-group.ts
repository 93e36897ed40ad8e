/**
 * Runs a group of replicas in one process, for tests. The test controls the delivery of messages,
 * the completion of writes, and crashes.
 */

import { Prng } from '../../../../test/prng.ts';
import { assert, present } from '../../../base/assert.ts';
import type { Random } from '../../../base/environment.ts';
import { type Configuration, configurationOf, emptyConfiguration } from '../configuration.ts';
import { proposalsStopped } from '../membership.ts';
import { type Entry, EntryKind, Message, MessageKind, noBytes, type Snapshot } from '../message.ts';
import { type RaftOptions, raftDefaults } from '../options.ts';
import { RaftNode, type Write } from '../raft-node.ts';
import { Role } from '../state.ts';
import { TestStorage } from './testing-storage.ts';

/** The options that a test can set. All others have the values of `raftDefaults`. */
export type TestOptions = Partial<RaftOptions>;

/** Encodes a text as a payload. */
export function bytesOf(text: string): Uint8Array {
  return new TextEncoder().encode(text);
}

/** Creates a voter's answer to the candidate's last vote request in `sent`. */
export function voteAnswer(
  candidate: TestReplica,
  from: number,
  granted: boolean,
  sent: readonly Message[] = candidate.sent,
): Message {
  const { id } = candidate;
  const kinds: readonly number[] = [MessageKind.vote, MessageKind.preVote];
  const request = sent.findLast(({ kind, to }) => to === from && kinds.includes(kind));
  assert(request !== undefined, 'a vote was requested');
  const answer =
    request.kind === MessageKind.vote ? MessageKind.voteAnswer : MessageKind.preVoteAnswer;
  const message = new Message(answer, from, id, request.term);
  message.context = request.context;
  message.reject = !granted;
  return message;
}

/** A replica with its disk and its state machine. */
export class TestReplica {
  readonly id: number;
  readonly #options: TestOptions;
  readonly #random: Random;
  storage: TestStorage = new TestStorage();
  node: RaftNode;
  /** Writes that the test has not completed yet. */
  appends: Write[] = [];
  /**
   * Payloads of the applied entries by index. Does not contain configuration changes and empty
   * entries.
   */
  readonly applied: Map<number, string> = new Map();
  appliedIndex = 0;
  configuration: Configuration;
  /** The answered reads, with the numbers that the test gave them. */
  reads: { readonly index: number; readonly token: number }[] = [];
  /** Messages that the replica has sent and the test has not collected, in order. */
  sent: Message[] = [];

  constructor(id: number, start: Snapshot, random: Random, options: TestOptions) {
    this.id = id;
    this.#options = options;
    this.#random = random;
    this.configuration = start.configuration;
    if (start.index > 0) {
      this.storage.install(start);
      this.storage.setHardState({ term: start.term, vote: 0, commit: start.index });
    }
    this.appliedIndex = start.index;
    this.node = this.#start();
  }

  get lead(): number {
    return this.node.lead;
  }

  /** Terms of the entries on disk, from `firstIndex` on. */
  terms(): number[] {
    return this.storage.entries().map(({ term }) => term);
  }

  /** The entries that can be applied now. */
  get applicable(): readonly Entry[] {
    const { log } = this.node;
    const count = log.appliable - log.applied;
    return Array.from({ length: count }, (_, at) => log.entry(log.applied + 1 + at));
  }

  /** Starts a read. Returns false if the replica does not lead. */
  read(token: number): boolean {
    return this.node.readIndex((index) => this.reads.push({ index, token }));
  }

  /** Takes the next Ready and queues its work. Returns false if there is none. */
  takeReady(): boolean {
    if (!this.node.hasReady) return false;
    const ready = this.node.ready();
    this.sent.push(...ready.messages);
    for (const { index, answer } of ready.reads) answer(index);
    if (ready.write !== undefined) this.appends.push(ready.write);
    return true;
  }

  /** Completes the oldest write. Returns false if there is none. */
  finishAppend(): boolean {
    const work = this.appends.shift();
    if (work === undefined) return false;
    this.storage.write(work);
    if (work.snapshot !== null) {
      this.appliedIndex = work.snapshot.index;
      this.configuration = work.snapshot.configuration;
    }
    this.node.written(work);
    return true;
  }

  /** Applies all entries that can be applied. Returns false if there are none. */
  finishApply(): boolean {
    const entries = this.applicable;
    if (entries.length === 0) return false;
    for (const entry of entries) this.#apply(entry);
    this.node.applied(this.appliedIndex);
    return true;
  }

  run(): void {
    while (this.takeReady() || this.finishAppend() || this.finishApply());
  }

  /** Crashes and restarts the replica. Everything that is not on disk is lost. */
  restart(): void {
    this.appends = [];
    this.sent = [];
    this.reads = [];
    this.node = this.#start();
  }

  /** Saves a snapshot of the state machine, and compacts the log up to it. */
  compact(): void {
    this.node.log.compact(this.storage.compact(this.appliedIndex, this.configuration));
  }

  tick(count = 1): void {
    for (let at = 0; at < count; at += 1) this.node.tick();
  }

  #apply(entry: Entry): void {
    assert(entry.index === this.appliedIndex + 1, 'entries must be applied in order');
    this.appliedIndex = entry.index;
    if (entry.kind === EntryKind.change) this.configuration = this.node.applyChange(entry);
    else if (entry.payload.length > 0) {
      this.applied.set(entry.index, new TextDecoder().decode(entry.payload));
    }
  }

  /**
   * Restores the state machine from the last snapshot, as in a real restart. Entries after the
   * snapshot are applied again.
   */
  #start(): RaftNode {
    const { storage } = this;
    this.configuration = storage.configuration;
    this.appliedIndex = storage.firstIndex() - 1;
    for (const index of this.applied.keys()) {
      if (index > this.appliedIndex) this.applied.delete(index);
    }
    const options = { ...raftDefaults, random: this.#random, ...this.#options };
    return new RaftNode(storage.start(this.id), options);
  }
}

/** A group with the replicas 1 to `count`. All are voters and start after index 1 of term 1. */
export class TestGroup {
  readonly replicas: TestReplica[] = [];
  /** Messages that are on the network, the oldest first. */
  bag: Message[] = [];
  /** Ids of replicas that are disconnected. */
  readonly cut: Set<number> = new Set();
  /** Ids of replicas that want to know new commit indexes soon. */
  readonly watched: Set<number> = new Set();
  readonly #options: TestOptions;
  readonly #prng: Prng;

  constructor(count: number, options: TestOptions = {}, seed = 1) {
    this.#options = options;
    this.#prng = new Prng(seed);
    const ids = Array.from({ length: count }, (_, at) => at + 1);
    const start = { index: 1, term: 1, configuration: configurationOf(ids), payload: noBytes };
    for (const id of ids) this.#add(id, start);
  }

  /** Adds an empty replica without a configuration. */
  join(id: number): TestReplica {
    return this.#add(id, {
      index: 0,
      term: 0,
      configuration: emptyConfiguration,
      payload: noBytes,
    });
  }

  replica(id: number): TestReplica {
    return present(
      this.replicas.find((replica) => replica.id === id),
      'the replica belongs to the group',
    );
  }

  /** Elects a replica and waits until there is nothing left to do. */
  elect(id: number): TestReplica {
    const replica = this.replica(id);
    replica.node.campaign();
    this.settle();
    assert(replica.node.role === Role.leader, 'the replica must be elected');
    return replica;
  }

  /** All leaders of the highest term. */
  leaders(): TestReplica[] {
    const term = Math.max(...this.replicas.map(({ node }) => node.term));
    return this.replicas.filter(({ node }) => node.role === Role.leader && node.term === term);
  }

  /** Collects the messages that the replicas have sent. Drops those of disconnected replicas. */
  collect(): void {
    for (const replica of this.replicas) {
      const { sent } = replica;
      replica.sent = [];
      if (!this.cut.has(replica.id)) this.bag.push(...sent);
    }
  }

  /** Delivers the oldest message. Returns false if there is none. */
  deliver(): boolean {
    const message = this.bag.shift();
    if (message === undefined) return false;
    this.hand(message);
    return true;
  }

  /** Delivers a message, unless its receiver is disconnected. */
  hand(message: Message): void {
    if (this.cut.has(message.to)) return;
    if (message.kind === MessageKind.appendAnswer)
      message.wantsCommits = this.watched.has(message.from);
    this.replicas.find(({ id }) => id === message.to)?.node.step(message);
  }

  /** Completes all work and delivers all messages until there is nothing left to do. */
  settle(): void {
    for (let round = 0; round < 10_000; round += 1) {
      let moved = false;
      for (const replica of this.replicas) {
        if (replica.takeReady()) moved = true;
        while (replica.finishAppend()) moved = true;
        while (replica.finishApply()) moved = true;
        replica.node.verify();
      }
      this.collect();
      while (this.deliver()) moved = true;
      if (!moved) return;
    }
    assert(false, 'the group becomes idle');
  }

  /** Ticks all replicas, and calls `settle` after each tick. */
  tick(count: number): void {
    for (let at = 0; at < count; at += 1) {
      for (const replica of this.replicas) replica.tick();
      this.settle();
    }
  }

  propose(id: number, text: string): string {
    const { node } = this.replica(id);
    return node.propose(bytesOf(text)) > 0 ? 'appended' : (proposalsStopped(node)?.kind ?? '');
  }

  /** The texts that a replica has applied, in order. */
  texts(id: number): string[] {
    return [...this.replica(id).applied.values()];
  }

  #add(id: number, start: Snapshot): TestReplica {
    const random = this.#prng.fork(`replica ${id}`);
    const replica = new TestReplica(id, start, random, this.#options);
    this.replicas.push(replica);
    return replica;
  }
}
