/**
 * The network between the nodes of a simulated cluster. It may lose, repeat, delay and reorder Raft
 * messages. Messages of routers and leaders use links, which keep them in order, delay them and hold
 * them back while the network is split.
 */
import type { GroupId, NodeId } from '../../src/base/ids.ts';
import { type Message, MessageKind } from '../../src/core/raft/message.ts';
import { BatchWriter, readBatch } from '../../src/node/network/codecs/batch.ts';
import { PayloadMemory } from '../../src/node/network/codecs/payload-memory.ts';
import { raftBatch } from '../../src/node/network/codecs/raft-codec.ts';
import type { Prng } from '../../test/prng.ts';
import type { Scheduler, SimProcess } from '../scheduler.ts';

/** Faults of the network between nodes; one message in so many, 0: none. */
export interface WireOptions {
  readonly delayUsMin: number;
  readonly delayUsMax: number;
  readonly lateOneIn: number;
  readonly lateUsMax: number;
  readonly lostOneIn: number;
  readonly twiceOneIn: number;
  /** Messages that are repeated much later, like those of an earlier life. */
  readonly ghostOneIn: number;
}

/** A node on the network. */
export interface WireEnd {
  readonly id: number;
  readonly process: SimProcess;
}

/** Called for each fault of the network. */
export type WireFault = (
  name:
    | 'raft message lost'
    | 'raft message repeated'
    | 'raft message of an earlier life'
    | 'snapshot lost',
  forMs?: number,
) => void;

/** See the top of the file. */
export class Wires {
  readonly #scheduler: Scheduler;
  readonly #random: Prng;
  readonly #options: WireOptions;
  readonly #fault: WireFault;
  /** `from>to`, with the time in µs at which it heals. */
  readonly #cuts = new Map<string, number>();
  /** When the last message on each link arrives, in µs. Later ones must not overtake it. */
  readonly #arrivals = new Map<string, number>();
  readonly #memory = new PayloadMemory();
  #isCalm = false;
  /** When the last cut would have ended without `calm`. */
  #heldUntilUs = 0;

  constructor(options: {
    scheduler: Scheduler;
    random: Prng;
    wires: WireOptions;
    fault: WireFault;
  }) {
    this.#scheduler = options.scheduler;
    this.#random = options.random;
    this.#options = options.wires;
    this.#fault = options.fault;
  }

  /** Cuts one direction for a while. */
  cut(from: number, to: number, forMs: number): void {
    const untilUs = this.#scheduler.nowUs + forMs * 1000;
    const key = `${from}>${to}`;
    this.#cuts.set(key, Math.max(untilUs, this.#cuts.get(key) ?? 0));
  }

  /** Whether any link is cut now. */
  get isCut(): boolean {
    for (const untilUs of this.#cuts.values()) if (untilUs > this.#scheduler.nowUs) return true;
    return false;
  }

  /** Whether a link between two nodes is cut now, in either direction. */
  isCutBetween(one: number, other: number): boolean {
    const { nowUs } = this.#scheduler;
    return this.healsAtUs(one, other) > nowUs || this.healsAtUs(other, one) > nowUs;
  }

  /** Heals all cuts and loses nothing from now on. */
  calm(): void {
    this.#isCalm = true;
    this.#heldUntilUs = Math.max(this.#heldUntilUs, ...this.#cuts.values());
    this.#cuts.clear();
  }

  /** Whether a link can still be stalled after `calm`: what was sent into a cut arrives at its planned end. */
  get mayHoldMessages(): boolean {
    return this.#heldUntilUs > this.#scheduler.nowUs;
  }

  get isCalm(): boolean {
    return this.#isCalm;
  }

  /** Sends a Raft message. `arrive` gets a copy, possibly in a later life of the receiver. */
  raft(
    ends: { from: WireEnd; to: WireEnd; group: GroupId },
    message: Message,
    arrive: (message: Message) => void,
  ): void {
    const { twiceOneIn, ghostOneIn } = this.#options;
    const { from, to, group } = ends;
    if (this.healsAtUs(from.id, to.id) > this.#scheduler.nowUs || this.loses()) {
      // The sender believes that it arrived, and sends the receiver nothing else for this time.
      if (message.kind === MessageKind.snapshot) this.#fault('snapshot lost', 10_000);
      return;
    }
    const writer = new BatchWriter(raftBatch, from.id as NodeId, to.id as NodeId);
    writer.add({ group, message });
    const bytes = writer.finish();
    const deliver = (): void => {
      if (!to.process.alive) return;
      const [one] = readBatch(raftBatch, bytes, this.#memory).items;
      if (one !== undefined) arrive(one.message);
    };
    this.#later(this.delayUs(), to, deliver);
    if (this.#chance(twiceOneIn)) {
      this.#fault('raft message repeated');
      this.#later(this.delayUs() + this.#random.between(1, 200_000), to, deliver);
    }
    if (message.kind !== MessageKind.snapshot && this.#chance(ghostOneIn)) {
      this.#fault('raft message of an earlier life');
      this.#later(this.#random.between(200_000, 8_000_000), to, deliver);
    }
  }

  /**
   * Sends a message on a link. It arrives in order: in time, late, or after the split; it is lost if
   * the receiver dies first.
   */
  link(from: WireEnd, to: WireEnd, arrive: () => void): void {
    const { nowUs } = this.#scheduler;
    const link = `${from.id}>${to.id}`;
    const delayUs = from.id === to.id ? 1 : this.delayUs();
    const readyUs = Math.max(nowUs, this.healsAtUs(from.id, to.id)) + delayUs;
    const arrivesUs = Math.max(readyUs, this.#arrivals.get(link) ?? 0);
    this.#arrivals.set(link, arrivesUs);
    this.#scheduler.after(arrivesUs - nowUs, arrive, to.process);
  }

  /** Runs something on a node after a delay, in its present life. */
  hear(at: WireEnd, delayUs: number, run: () => void): void {
    this.#scheduler.after(delayUs, run, at.process);
  }

  /** Runs in the receiver's life at that time; a pause delays it. */
  #later(delayUs: number, to: WireEnd, run: () => void): void {
    this.#scheduler.after(delayUs, () => {
      if (to.process.alive) to.process.after(0, run);
    });
  }

  /** When messages from one node reach another again; a past time if nothing is cut. */
  healsAtUs(from: number, to: number): number {
    return this.#cuts.get(`${from}>${to}`) ?? 0;
  }

  /** Whether a Raft message gets lost. */
  loses(): boolean {
    const isLost = this.#chance(this.#options.lostOneIn);
    if (isLost) this.#fault('raft message lost');
    return isLost;
  }

  #chance(oneIn: number): boolean {
    return !this.#isCalm && oneIn > 0 && this.#random.chance(1, oneIn);
  }

  /** How long a message is in flight. */
  delayUs(): number {
    const { delayUsMin, delayUsMax, lateOneIn, lateUsMax } = this.#options;
    const delayUs = this.#random.between(delayUsMin, delayUsMax);
    return this.#chance(lateOneIn) ? delayUs + this.#random.between(1, lateUsMax) : delayUs;
  }
}
