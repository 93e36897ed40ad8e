/** The memory that the main thread shares with the heartbeat thread. */
import type { Lease } from '../engine/engine.ts';
import { jumpMs } from '../grpc/clock.ts';

/**
 * Maximum number of sessions that the heartbeat thread can renew (`heartbeat.ts`). A client with 64
 * connections has 128, and a few that are closing.
 */
const keptSessionsMax = 256;

/** A session in the shared memory. */
export interface KeptSession {
  readonly session: number;
  /** Position of the session in the shared memory. */
  readonly slot: number;
  readonly leaseMs: number;
  /** When the lease ends, by the shared clock. */
  readonly endsAtMs: number;
}

// The layout of the memory: three numbers of the main thread, then six for each session.
const turnedAt = 0;
const stallsAt = 1;
const count = 2;
const slots = 3;
const slotWords = 6;
// The main thread writes the first three of the six, and the heartbeat thread the others.
const session = 0;
const lease = 1;
const endsAt = 2;
const renewed = 3;
const renewedEndsAt = 4;
const renewedEndsAtWall = 5;

/**
 * The time of a clock that all threads of a process share, in ms. It stops while the machine
 * sleeps.
 */
export function sharedMs(): number {
  const [seconds, nanos] = process.hrtime();
  return seconds * 1_000 + nanos / 1_000_000;
}

/**
 * All times are whole milliseconds, rounded down. So a lease can seem shorter than it is, but never
 * longer.
 */
export class HeartbeatMemory {
  readonly buffer: SharedArrayBuffer;
  readonly #words: BigInt64Array;
  /** End of the part of the memory that was ever used. */
  #slotsEnd = slots;

  constructor(buffer?: SharedArrayBuffer) {
    const words = slots + keptSessionsMax * slotWords;
    this.buffer = buffer ?? new SharedArrayBuffer(words * BigInt64Array.BYTES_PER_ELEMENT);
    this.#words = new BigInt64Array(this.buffer);
  }

  #get(word: number): number {
    return Number(Atomics.load(this.#words, word));
  }

  #set(word: number, value: number): void {
    const whole = Math.floor(Math.min(value, Number.MAX_SAFE_INTEGER));
    Atomics.store(this.#words, word, BigInt(whole));
  }

  // For the main thread

  /** Reports that the event loop is running, with the sessions to renew if it is blocked next. */
  turned(leases: readonly Lease[], stallTimeoutMs: number): void {
    const nowMs = sharedMs();
    const kept = leases.slice(0, keptSessionsMax);
    for (const [index, each] of kept.entries()) {
      const slot = slots + index * slotWords;
      const leftMs = Math.max(each.leftMs, this.leaseLeftMs(each.session));
      this.#set(slot + session, each.session);
      this.#set(slot + lease, each.leaseMs);
      this.#set(slot + endsAt, nowMs + leftMs);
    }
    this.#slotsEnd = Math.max(this.#slotsEnd, slots + kept.length * slotWords);
    this.#set(count, kept.length);
    this.#set(stallsAt, nowMs + stallTimeoutMs);
    this.#set(turnedAt, nowMs);
  }

  /** Returns the remaining time of a lease that the heartbeat thread has renewed, otherwise 0. */
  leaseLeftMs(id: number): number {
    let leftMs = 0;
    for (let slot = slots; slot < this.#slotsEnd; slot += slotWords) {
      if (this.#get(slot + renewed) !== id) continue;
      const left = this.#get(slot + renewedEndsAt) - sharedMs();
      // The shared clock stops while the machine sleeps, but the lease does not.
      const wallLeft = this.#get(slot + renewedEndsAtWall) + jumpMs - Date.now();
      // If the session has changed, the times may belong to the next one.
      if (this.#get(slot + renewed) === id) leftMs = Math.max(leftMs, Math.min(left, wallLeft));
    }
    return leftMs;
  }

  // For the heartbeat thread

  /** When the event loop of the main thread last ran. */
  get turnedAtMs(): number {
    return this.#get(turnedAt);
  }

  /** If the event loop does not run again by then, the main thread counts as hung. */
  get stallsAtMs(): number {
    return this.#get(stallsAt);
  }

  sessions(): KeptSession[] {
    return Array.from({ length: this.#get(count) }, (_, index) => {
      const slot = slots + index * slotWords;
      const id = this.#get(slot + session);
      const renewedMs = this.#get(slot + renewed) === id ? this.#get(slot + renewedEndsAt) : 0;
      const endsAtMs = Math.max(this.#get(slot + endsAt), renewedMs);
      return { session: id, slot, leaseMs: this.#get(slot + lease), endsAtMs };
    });
  }

  /** Stores a lease that the server has granted. It starts when the request was sent (S4). */
  renewed(
    { session: id, slot }: KeptSession,
    sent: { readonly atMs: number; readonly atWallMs: number },
    leaseMs: number,
  ): void {
    if (this.#get(slot + renewed) !== id) this.#set(slot + renewed, 0);
    // A slow server may answer an earlier request later. Keep the longer lease.
    else if (this.#get(slot + renewedEndsAt) >= sent.atMs + leaseMs) return;
    this.#set(slot + renewedEndsAt, sent.atMs + leaseMs);
    this.#set(slot + renewedEndsAtWall, sent.atWallMs + leaseMs);
    this.#set(slot + renewed, id);
  }
}
