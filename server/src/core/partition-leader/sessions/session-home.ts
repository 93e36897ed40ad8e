/** The sessions whose home is this partition: their leases and their end (protocol S1, S2). */
import { assert } from '../../../base/assert.ts';
import { DeadlineHeap } from '../../../base/deadline-heap.ts';
import type { PartitionId, RouterId, SessionId } from '../../../base/ids.ts';
import type {
  CloseSession,
  EndApplied,
  KeepSession,
  OpenQuery,
  OpenSession,
} from '../../../schema/gen/coordination.ts';
import type { HomeSession } from '../../partition/sessions/sessions.ts';
import type { LeaderContext } from '../context/leader-context.ts';
import { askAgainMs } from '../context/ports.ts';
import { atOnce } from '../gate/gate.ts';

/**
 * How far two clocks can drift apart, as a share of the elapsed time. Each can be off by 500 ppm,
 * the most that NTP can correct (RFC 5905 §7.2). A session's home adds this to the lease.
 */
const clockDriftShare = 0.001;

/**
 * If a leader gets no tick for longer than this, in ms, its process was suspended and read no
 * keep-alives. The time beyond this limit does not count for the leases.
 */
const stallMs = 1_000;

interface Ending {
  /** Partitions that served the session and have not confirmed its end. */
  left: Set<PartitionId>;
  /** Y9: `left` is complete only in this layout, because a split or a merge copies sessions to other partitions. */
  layout: number | undefined;
  tellAtMs: number;
}

/**
 * Manages the sessions that have their home in this partition: their leases, the partitions that
 * serve them, and their end (protocol S1, S2).
 */
export class SessionHome {
  readonly #context: LeaderContext;
  readonly #leases = new DeadlineHeap<SessionId>();
  /**
   * For each session that was opened in this epoch, the partitions that got the answer OPEN. Only they must
   * learn of its end. So a partition without a leader does not keep the other sessions from being forgotten.
   */
  readonly #served = new Map<SessionId, Ending>();
  readonly #ending = new Map<SessionId, Ending>();
  #tickedMs: number;
  /** How long this leader did not run. */
  #stalledMs = 0;

  constructor(context: LeaderContext) {
    this.#context = context;
    this.#tickedMs = context.nowMs;
  }

  get count(): number {
    return this.#leases.size;
  }

  /**
   * S2: call it when a leader starts to serve. Gives every session its full lease again, unless the rest
   * is known, and continues to report ended sessions.
   */
  load(leftMs: ReadonlyMap<SessionId, number> | undefined): void {
    for (const { id: session, state, leaseMs } of this.#context.state.sessions.allHome()) {
      if (state === 'open')
        this.#leases.set(session, this.#overMs(leftMs?.get(session) ?? leaseMs));
      else this.#deliver(session);
    }
  }

  /** What is left of each lease, in ms. The leases stay, because this leader can still answer earlier questions. */
  leasesLeftMs(): ReadonlyMap<SessionId, number> {
    const ranMs = Math.min(this.#context.nowMs, this.#tickedMs + stallMs) - this.#stalledMs;
    return new Map(
      this.#leases.entries().map(([session, endMs]) => [session, Math.max(0, endMs - ranMs)]),
    );
  }

  open(from: RouterId, { call, leaseMs, name, owner, program }: OpenSession): void {
    const { state, limits, ports } = this.#context;
    const isFull = ports.full() === 'memory';
    if (state.sessions.counts.home >= (isFull ? limits.sessionsFullMax : limits.sessionsMax)) {
      this.#context.answer(from, call, {
        kind: 'rejected',
        reason: 'SESSIONS_EXHAUSTED',
        message: `this partition already manages ${state.sessions.counts.home} sessions, which is the limit${isFull ? ' while its memory is full' : ''}`,
      });
      return;
    }
    const { layout } = this.#context.ports.map.lineage;
    const outcome = this.#context.apply({ kind: 'open-session', leaseMs, name, owner, program });
    if (outcome.kind !== 'session-opened') return;
    const { session } = outcome;
    this.#leases.set(session, this.#overMs(leaseMs));
    this.#served.set(session, { left: new Set(), layout, tellAtMs: 0 });
    // The lease must not run while the client waits for a slow disk.
    this.#context.gate.after(state.revision, () => {
      if (this.#leases.has(session)) this.#leases.set(session, this.#overMs(leaseMs));
    });
    this.#context.answer(from, call, outcome);
  }

  /**
   * Renews the lease of a session. The leadership must be confirmed before the answer (L2), because
   * a newer leader may already have ended the session.
   */
  keep(from: RouterId, { call, session, owner }: KeepSession): void {
    const home = this.#ownedBy(owner, session);
    if (home === undefined || home.state === 'ended' || !this.#leases.has(session)) {
      const why = home === undefined ? 'unknown-session' : 'ended';
      this.#context.answerConfirmed(from, call, { kind: 'stop', why });
      return;
    }
    const { leaseMs } = home;
    this.#leases.set(session, this.#overMs(leaseMs));
    // The session was durable before its client knew it. A slow disk must not cost that client its claims.
    this.#context.answerConfirmed(from, call, { kind: 'session-opened', session, leaseMs }, atOnce);
  }

  /** Ends a session that its client has closed (E4). */
  close(from: RouterId, { call, session, owner }: CloseSession): void {
    const home = this.#ownedBy(owner, session);
    if (home === undefined || home.state === 'ended') {
      this.#context.answerConfirmed(from, call, { kind: 'done' });
      return;
    }
    this.#leases.delete(session);
    this.#end(session);
    this.#context.answer(from, call, { kind: 'done' });
  }

  /** S2: ends sessions whose lease has expired, and repeats reports that were not confirmed. */
  tick(): void {
    const { nowMs } = this.#context;
    this.#stalledMs += Math.max(0, nowMs - this.#tickedMs - stallMs);
    this.#tickedMs = nowMs;
    const ranMs = nowMs - this.#stalledMs;
    for (let due = this.#leases.takeDue(ranMs); due !== undefined;) {
      this.#end(due);
      due = this.#leases.takeDue(ranMs);
    }
    for (const [session, ending] of this.#ending) {
      if (ending.tellAtMs <= this.#context.nowMs) this.#tell(session, ending);
    }
  }

  /** See `Leader.resendTo`. */
  resendTo(partition: PartitionId): void {
    for (const [session, ending] of this.#ending)
      if (ending.left.has(partition)) this.#tell(session, ending);
  }

  /** Returns undefined if the session does not exist or belongs to another user. */
  #ownedBy(owner: string | undefined, session: SessionId): HomeSession | undefined {
    const home = this.#context.state.sessions.home(session);
    return owner === undefined || home?.owner === owner ? home : undefined;
  }

  #isOpen(session: SessionId): boolean {
    const home = this.#context.state.sessions.home(session);
    return home?.state === 'open' && this.#leases.has(session);
  }

  /** S1: answers OPEN only if the partition will learn of the session's end. */
  askOpen({ session, from: partition, epoch }: OpenQuery): void {
    const { ports } = this.#context;
    ports.confirm(() => {
      // The session may have ended while the leadership was being confirmed.
      const isOpen = this.#isOpen(session);
      if (isOpen) this.#served.get(session)?.left.add(partition);
      this.#context.sendLeader(partition, { kind: 'session-state', session, epoch, isOpen });
    });
  }

  /**
   * Returns when a lease that starts now has also ended for the client, even if the client's clock
   * is slower (S2).
   */
  #overMs(leaseMs: number): number {
    return this.#context.nowMs - this.#stalledMs + leaseMs * (1 + clockDriftShare);
  }

  #end(session: SessionId): void {
    this.#context.apply({ kind: 'end', session });
    this.#deliver(session);
  }

  /**
   * S2: sends END to each partition that served the session, until it confirms. This partition has
   * already applied it.
   */
  #deliver(session: SessionId): void {
    const home = this.#context.state.sessions.home(session);
    if (home === undefined || this.#ending.has(session)) return;
    const ending = this.#served.get(session) ?? { left: new Set(), layout: undefined, tellAtMs: 0 };
    this.#served.delete(session);
    this.#ending.set(session, ending);
    this.#tell(session, ending);
  }

  #tell(session: SessionId, ending: Ending): void {
    const { partition: home, ports, nowMs, state } = this.#context;
    const { layout, partitions } = ports.map.lineage;
    ending.tellAtMs = nowMs + askAgainMs;
    // Y9: after a split or a merge, any partition can have inherited the session.
    if (ending.layout !== layout) ending.left = new Set(partitions);
    ending.layout = layout;
    if (state.family.layout <= layout) ending.left.delete(home);
    else ending.left.add(home);
    if (ending.left.size === 0) this.#forget(session);
    for (const partition of ending.left)
      this.#context.sendLeader(partition, { kind: 'deliver-end', session, home });
  }

  /** S2: a partition has applied the end of a session. Y9: ignored if its layout is newer, because a new child can have the session. */
  endApplied({ session, from, layout = 0 }: EndApplied): void {
    const ending = this.#ending.get(session);
    if (ending === undefined || layout > (ending.layout ?? 0) || !ending.left.delete(from)) return;
    if (ending.left.size === 0) this.#tell(session, ending);
  }

  /** Checks all sessions. For tests. */
  verify(): void {
    for (const { id, state } of this.#context.state.sessions.allHome())
      if (state === 'open') assert(this.#leases.has(id), 'an open session must have a lease');
      else assert(this.#ending.has(id), 'partitions must learn that a session has ended');
  }

  #forget(session: SessionId): void {
    this.#ending.delete(session);
    this.#context.apply({ kind: 'forget-session', session });
  }
}
