/**
 * The sessions of a worker's claims (protocol X1 to X3). New claims use the newest session. An older one
 * stays open until its last job has ended.
 */
import { present } from '../../../base/assert.ts';
import { originOf, type PartitionId, type SessionId, type TupleId } from '../../../base/ids.ts';
import { rootOf } from '../../../core/cluster/lineage.ts';
import type { Failure } from '../../../schema/failure.ts';
import type { SessionOperation } from '../../../schema/gen/log.ts';
import type { Receipt } from '../router/requests/request.ts';
import { ProxySession, type ProxySessionPorts } from '../router/sessions/proxy-session.ts';
import type { TakenClaim } from './messages.ts';
import type { WorkerContext } from './worker-context.ts';

/** So many sessions are renewed before other streams get their turn. */
const renewalsMax = 32;

export const sessionLost: Failure = {
  reason: 'CONNECTION_LOST',
  message: 'the session of this stream has ended; open another stream, and answer each ping',
};

/** A session of an earlier stream, with the claims that the worker still has in each partition. */
interface Inherited {
  readonly session: ProxySession;
  readonly claims: ReadonlyMap<PartitionId, readonly TakenClaim[]>;
}

export class WorkerSessions {
  readonly #context: WorkerContext;
  /** Each job has a reference to its session, and so has `#current`. */
  readonly #sessions = new Map<SessionId, ProxySession>();
  /** The sessions that `flush` must renew. */
  readonly #due = new Set<ProxySession>();
  /** The session for new takes. */
  #current: ProxySession | 'opening' | 'none' | 'retired' = 'none';

  constructor(context: WorkerContext) {
    this.#context = context;
  }

  get count(): number {
    return this.#sessions.size;
  }

  /** Whether a take can begin. If not, opens a session for it. */
  prepare(): boolean {
    const session = this.#current;
    if (session === 'opening' || session === 'retired') return false;
    // A session runs out of sequence numbers if a partition that does not answer keeps a take open.
    if (session !== 'none' && session.canBeginTake) return true;
    this.#open();
    return false;
  }

  /** Begins a take after `prepare`. End it with `taken` or `returnTake`. */
  beginTake(): SessionOperation {
    return (this.#current as ProxySession).beginTake();
  }

  /** A take has claimed these tuples. Call `ended` for each of them later. */
  taken({ session: id, sequence }: SessionOperation, tuples: readonly TupleId[]): void {
    const session = this.#get(id);
    session.retain(tuples.length);
    session.endTake(sequence, tuples);
  }

  /** K3: a take without an answer may have claimed tuples in this partition. 0: in any. */
  returnTake({ session: id, sequence }: SessionOperation, partition: PartitionId | 0): void {
    this.#get(id).returnTakes([{ sequence, partition }]);
  }

  /** The claim has ended, so it needs neither a receipt nor its session. */
  ended(claim: TakenClaim): void {
    const session = this.#get(claim.session);
    session.markReceived(claim);
    session.release();
  }

  /** X2: the worker has confirmed that it has these jobs. */
  confirm(claims: readonly TakenClaim[]): void {
    for (const [id, its] of Map.groupBy(claims, ({ session }) => session))
      this.#get(id).sendReceipts(its.map(receiptOf));
  }

  /** X3: keeps the jobs that a worker still has, and returns those that have never reached it. */
  inherit(lastSession: SessionId | undefined, running: readonly TakenClaim[]): void {
    const bySession = Map.groupBy(running, ({ session }) => session);
    if (lastSession !== undefined && !bySession.has(lastSession)) bySession.set(lastSession, []);
    const holders = (this.#context.target() ?? this.#context.ports.spaces.lineage).partitions;
    // After a split, a partition must not close the takes before its relatives have their receipts.
    const partitions = [...new Set(holders.map((partition) => this.#rootOf(partition)))];
    // Older sessions too, because the last stream may have ended before it had closed their takes.
    const inherited = Array.from(bySession, ([id, claims]) => ({
      session: this.#add(id, claims.length + partitions.length),
      claims: Map.groupBy(claims, (claim) => this.#rootOf(originOf(claim))),
    }));
    for (const partition of partitions) this.#closeTakes(partition, [...inherited]);
    this.renew();
  }

  /** X1: call it only when the worker has shown that it is alive, so that the claims of a dead worker end. */
  renew(): void {
    for (const session of this.#sessions.values()) this.#due.add(session);
    this.flush();
  }

  /** Sends the next renewals. */
  flush(): void {
    if (this.#due.size === 0) return;
    const { ports } = this.#context;
    for (const session of [...this.#due].slice(0, renewalsMax)) {
      this.#due.delete(session);
      session.renew((outcome) => {
        if (outcome === 'expired' && session === this.#current) ports.end(sessionLost);
      });
    }
    if (this.#due.size > 0) ports.wake();
  }

  /** No other take will begin, so each session closes when it is unused. */
  retire(): void {
    const session = this.#current;
    this.#current = 'retired';
    if (typeof session !== 'string') session.release();
  }

  /** Handles one session at a time, the last one first, so that many of them cause no burst of calls. */
  #closeTakes(partition: PartitionId, left: Inherited[]): void {
    const last = left.pop();
    if (last === undefined || this.#context.isClosed) return;
    const { session, claims } = last;
    const next = (): void => {
      session.release();
      this.#closeTakes(partition, left);
    };
    session.sendReceipts((claims.get(partition) ?? []).map(receiptOf), (isConfirmed) => {
      if (isConfirmed) session.closeTakes(partition, next);
      else next();
    });
  }

  #rootOf(partition: PartitionId): PartitionId {
    const { lineage } = this.#context.ports.spaces;
    return rootOf(lineage.splits, lineage.heirOf(partition));
  }

  #open(): void {
    const { options, ports } = this.#context;
    this.retire();
    this.#current = 'opening';
    const { leaseMs, name, program } = options;
    ports.call({ kind: 'open-session', leaseMs, name, program }, (answer) => {
      if (answer.kind !== 'session-opened') return this.#notOpened(answer as Failure);
      // The worker has named this session before it existed, for example in another cluster.
      if (this.#sessions.has(answer.session)) return ports.end(sessionLost);
      const session = this.#add(answer.session, 1);
      if (this.#current === 'retired') return session.release();
      this.#current = session;
      ports.send({ kind: 'session', session: session.id });
    });
  }

  /** The stream continues, because running jobs may need it. */
  #notOpened({ reason, message, retryMs = 1_000 }: Failure): void {
    if (reason === 'SESSIONS_EXHAUSTED')
      this.#context.ports.send({ kind: 'warning', text: `this worker gets no jobs: ${message}` });
    this.#context.after(retryMs, () => {
      if (this.#current === 'opening') this.#current = 'none';
    });
  }

  #add(id: SessionId, references: number): ProxySession {
    const context = this.#context;
    const ports: ProxySessionPorts = {
      call: (request, answered) => context.ports.call(request, answered),
      after: (delayMs, run) => context.after(delayMs, run),
    };
    const session = new ProxySession(id, references, ports, () => this.#sessions.delete(id));
    this.#sessions.set(id, session);
    return session;
  }

  #get(id: SessionId): ProxySession {
    return present(this.#sessions.get(id), 'a session must stay while it is used');
  }
}

function receiptOf({ sequence, tuple }: TakenClaim): Receipt {
  return { sequence, tuple };
}
