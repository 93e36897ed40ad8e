/**
 * Detects the rare paths that a schedule reached, from the messages between routers, leaders and
 * disk.
 */

import type { PartitionId, RouterId, SessionId } from '../src/base/ids.ts';
import type { FromLeader, ToLeader } from '../src/schema/gen/coordination.ts';
import type { SessionOperation } from '../src/schema/gen/log.ts';
import type { BusWatch } from './bus.ts';
import { type EventJson, type FoundJson, handOverOf, type Violation } from './check/history.ts';
import type { Recorder } from './check/recorder.ts';
import { bump, type Counts, jobPathOf } from './coverage.ts';
import { NodeLeases } from './node-leases.ts';
import type { Givings } from './unary-listener.ts';

interface SeenCall {
  readonly kind: ToLeader['kind'];
  readonly operation: string;
}

/** An offer that is not accepted for this time has lapsed (W3). */
const lapseMs = 200;

const duringEvent: Readonly<Record<string, string>> = {
  WRITTEN: 'a snapshot during a write',
  TAKEN: 'a snapshot during a hand-over',
  REPLACED: 'a snapshot during a replace',
  EXPIRED: 'a snapshot during an expiry',
  RETURNED: 'a snapshot during the end of a session',
};

/** Counts by name; one per run. */
export class PathWatch implements BusWatch {
  readonly #counts: Counts;
  readonly #nowMs: () => number;
  readonly #epochOf: (partition: PartitionId) => number | undefined;
  /** By router and call. */
  readonly #calls = new Map<string, SeenCall>();
  /** Acceptances that were sent and are undecided, by operation and partition. */
  readonly #accepting = new Set<string>();
  readonly #acceptOf = new Map<string, string>();
  readonly #offers = new Map<string, number>();
  /** Calls that declined an offer. */
  readonly #declined = new Set<string>();
  readonly #receipts = new Set<string>();
  /** By operation: the tuples handed to it and not given back, with their partitions. */
  readonly #handed = new Map<string, Map<number, PartitionId>>();
  /** Changes that were answered with their result. */
  readonly #changed = new Set<string>();
  /** Operations whose clients were told that they got no tuple. */
  readonly #closed = new Set<string>();
  /** T12: the takes that can get tuples from several partitions. */
  readonly #divided = new Set<string>();
  /**
   * The newest revision of each tuple at which a claim had ended. Answers with older claims can
   * still arrive. A tuple gets a new revision when it dies.
   */
  readonly #ended = new Map<number, number>();
  /** Claims in `#handed`. Undefined if events are missing, so that it is unknown which have ended. */
  #claims: Set<number> | undefined = new Set();
  /** By tuple: the last operation that it was handed to. */
  readonly #holder = new Map<number, string>();
  /** Hand-overs that callers without a session have received, with their node's session. */
  readonly #taken = new Map<string, SessionId>();
  readonly #leases = new NodeLeases();
  readonly violations: Violation[] = [];
  #lastWritten = '';
  /** Whether a snapshot is being written. */
  snapshotting = false;
  /** Whether the disk is full. */
  diskFull = false;

  constructor(
    counts: Counts,
    nowMs: () => number,
    epochOf: (partition: PartitionId) => number | undefined,
  ) {
    this.#counts = counts;
    this.#nowMs = nowMs;
    this.#epochOf = epochOf;
  }

  /** A partition has applied the end of a session. */
  sessionEnded(): void {
    if (this.snapshotting) this.#bump('a snapshot during the end of a session');
  }

  /** I4: a client was told that an operation definitely got no tuple. */
  closed(session: number, sequence: number): void {
    const operation = `${session}/${sequence}`;
    this.#closed.add(operation);
    if ((this.#handed.get(operation)?.size ?? 0) > 0) this.#sayClosed(operation);
  }

  #sayClosed(operation: string): void {
    const message = `operation ${operation} was answered that it got nothing, but was handed a tuple`;
    this.violations.push({ checker: 'closed', message, operations: [] });
  }

  /** The node has died with all its messages. */
  restarted(): void {
    this.#accepting.clear();
    this.#acceptOf.clear();
    this.#offers.clear();
    this.snapshotting = false;
  }

  fault(name: string): void {
    bump(this.#counts, name);
  }

  toLeader(to: PartitionId, from: RouterId, message: ToLeader): void {
    const call = `${from}/${message.call}`;
    this.#leases.asked(call, message, this.#nowMs());
    if ('operation' in message && message.operation?.kind === 'session') {
      const { operation, kind } = message;
      this.#calls.set(call, { kind, operation: nameOf(operation) });
      if (kind === 'take' && message.reservedBy !== undefined) this.#divided.add(nameOf(operation));
    }
    switch (message.kind) {
      case 'accept': {
        const key = `${nameOf(message.operation)}@${to}`;
        this.#accepting.add(key);
        this.#acceptOf.set(`${call}@${to}`, key);
        this.#offers.delete(`${to}/${message.epoch}/${message.offer}`);
        if (message.epoch !== this.#epochOf(to)) this.#bump('an acceptance of an old epoch');
        return;
      }
      case 'decline':
        this.#offers.delete(`${to}/${message.epoch}/${message.offer}`);
        this.#declined.add(call);
        this.#bump('an offer was declined');
        return;
      case 'acknowledge':
        for (const { sequence, tuple } of message.receipts) {
          const receipt = `${message.session}/${sequence}/${tuple}`;
          if (this.#receipts.has(receipt)) this.#bump('a receipt was lost');
          this.#receipts.add(receipt);
        }
        if (message.returned.length > 0) this.#bump('a take was returned');
        if (this.snapshotting) this.#bump('a snapshot during a receipt');
        return;
      default:
    }
  }

  fromLeader(to: RouterId, message: FromLeader): void {
    const call = `${to}/${message.call}`;
    this.#leases.answered(call, message);
    const seen = this.#calls.get(call);
    const accept = this.#acceptOf.get(`${call}@${message.partition}`);
    if (message.kind === 'offer') {
      this.#lapsed();
      const offer = `${message.partition}/${message.epoch}/${message.offer}`;
      this.#offers.set(offer, this.#nowMs());
      return;
    }
    if (message.kind === 'result' && seen !== undefined) this.#result(message, seen.operation);
    if (message.kind === 'result' || message.kind === 'stop' || message.kind === 'miss') {
      if (accept !== undefined) this.#accepting.delete(accept);
    }
    if (message.kind === 'miss') {
      this.#bump('two routers raced for one tuple');
      if (this.#declined.has(call)) this.#bump('a miss after another offer was declined');
    }
    if (message.kind !== 'stop') return;
    if (message.why !== 'ended' && message.why !== 'unknown-session') return;
    this.#bump('a late message after the end of its session');
    if (seen?.kind === 'accept' || seen?.kind === 'take') {
      this.#bump('a hand-over to a session that had ended');
    }
  }

  /** S4: these tuples were sent to callers without a session. */
  given(found: readonly FoundJson[]): void {
    if (found.length > 0) this.#bump('a take without a session got its tuple');
    for (const { id } of found) {
      const session = this.#sessionWith(id);
      if (session === undefined || !this.#leases.mayBeOver(session, this.#nowMs())) continue;
      const message = `tuple ${id} was given to a caller, although session ${session} of the node may be over`;
      this.violations.push({ checker: 'given up', message, operations: [] });
    }
  }

  /** The connections of callers without a session have accepted these tuples. */
  taken(found: readonly FoundJson[]): void {
    for (const each of found) {
      // A claim ends by its own rules.
      if (each.state === 'claimed') continue;
      const session = this.#sessionWith(each.id);
      if (session !== undefined) this.#taken.set(handOverOf(each), session);
    }
  }

  /** The session that a tuple was last handed to. */
  #sessionWith(tuple: number): SessionId | undefined {
    const [session] = this.#holder.get(tuple)?.split('/') ?? [];
    return session === undefined ? undefined : (Number(session) as SessionId);
  }

  /**
   * K2: a tuple that a caller has received is given back only when the session of its take ends.
   */
  #returned({ id, deliveries }: EventJson, hasEnded: (session: SessionId) => boolean): void {
    const session = this.#taken.get(handOverOf({ id, deliveries: deliveries - 1 }));
    if (session === undefined) return;
    if (hasEnded(session)) {
      this.#bump('a session of a node ended before a receipt');
      return;
    }
    const message = `tuple ${id} was given back, although a caller without a session had received it`;
    this.violations.push({ checker: 'received', message, operations: [] });
  }

  /** Ends the checks of claims. */
  eventsMissed(): void {
    for (const handed of this.#handed.values())
      for (const id of handed.keys()) if (this.#claims?.has(id)) handed.delete(id);
    this.#claims = undefined;
  }

  /** An event was committed; `hasEnded` tells whether a session had ended in that partition. */
  event(event: EventJson, hasEnded: (session: SessionId) => boolean): void {
    const place = `${event.partition}/${event.id}`;
    if (event.kind === 'WRITTEN') this.#lastWritten = place;
    if (event.kind === 'TAKEN') {
      if (this.#lastWritten === place) this.#bump('a take right after the write of its tuple');
      if (this.diskFull) this.#bump('a take while the disk was full');
    }
    if (event.kind === 'RETURNED') {
      this.#bump('a session ended and gave back');
      this.#returned(event, hasEnded);
    }
    // A claim can time out before its answer arrives. The next attempt may get another tuple.
    if (event.kind === 'FAILED' || event.kind === 'DEAD' || event.kind === 'EXPIRED') {
      this.#ended.set(event.id, event.tupleRevision);
      this.#handed.get(this.#holder.get(event.id) ?? '')?.delete(event.id);
    }
    const path = jobPathOf[event.kind];
    if (path !== undefined) this.#bump(path);
    const during = duringEvent[event.kind];
    if (this.snapshotting && during !== undefined) this.#bump(during);
  }

  /**
   * I2: an operation is handed tuples only once, by one partition, and keeps those without a
   * receipt.
   */
  #result(message: Extract<FromLeader, { kind: 'result' }>, operation: string): void {
    if (message.result.kind !== 'handed') {
      if (this.#changed.has(operation)) this.#bump('a repeated call found its result');
      this.#changed.add(operation);
      return;
    }
    if (this.#closed.has(operation)) this.#sayClosed(operation);
    const handed = this.#handed.get(operation) ?? new Map<number, PartitionId>();
    this.#handed.set(operation, handed);
    // Claims that have ended leave an empty map.
    const isFirst = this.#divided.has(operation)
      ? ![...handed.values()].includes(message.partition)
      : handed.size === 0;
    let isMore = false;
    for (const { id, revision, state } of message.result.tuples) {
      this.#holder.set(id, operation);
      if (state === 'claimed') {
        if (this.#claims === undefined || revision <= (this.#ended.get(id) ?? 0)) continue;
        this.#claims.add(id);
      }
      isMore ||= !isFirst && handed.get(id) !== message.partition;
      handed.set(id, message.partition);
    }
    if (!isMore || handed.size <= 1) return;
    const text = `operation ${operation} was handed tuples in several steps: ${[...handed.keys()].join(' and ')}`;
    this.violations.push({ checker: 'one-tuple', message: text, operations: [] });
  }

  #lapsed(): void {
    for (const [offer, sentMs] of this.#offers) {
      if (this.#nowMs() - sentMs <= lapseMs) return;
      this.#offers.delete(offer);
      this.#bump('an offer lapsed');
    }
  }

  #bump(name: string): void {
    bump(this.#counts, name);
  }
}

function nameOf({ session, sequence }: SessionOperation): string {
  return `${session}/${sequence}`;
}

/** Records tuples that are returned to callers without a session, and watches them. */
export function givingsOf(recorder: Recorder, watch: PathWatch): Givings {
  return {
    given: (caller, found) => {
      recorder.given(caller, found);
      watch.given(found);
    },
    taken: (found) => watch.taken(found),
  };
}
