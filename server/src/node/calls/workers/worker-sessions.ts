/**
 * The sessions of a worker's claims (protocol X1 to X3). New claims use the newest session. An older one
 * stays open until its last job has ended.
 */
import { manyMax } from '@tuplet/proto';
import { present } from '../../../base/assert.ts';
import { groupBy } from '../../../base/group-by.ts';
import {
  originOf,
  type PartitionId,
  type Sequence,
  type SessionId,
  type TupleId,
} from '../../../base/ids.ts';
import { limits } from '../../../base/limits.ts';
import { rootOf } from '../../../core/cluster/lineage.ts';
import { type Failure, isFailure } from '../../../schema/failure.ts';
import type { SessionOperation } from '../../../schema/gen/log.ts';
import type { AcknowledgeRequest } from '../router/context/request.ts';
import type { TakenClaim } from './messages.ts';
import type { WorkerContext } from './worker-context.ts';

const firstSequence = 1 as Sequence;
/** No take has this number, so as a low watermark it closes them all. */
const lastSequence = (2 ** 48) as Sequence;
/** So many sessions are renewed before other streams get their turn. */
const renewalsMax = 32;

export const sessionLost: Failure = {
  reason: 'CONNECTION_LOST',
  message: 'the session of this stream has ended; open another stream, and answer each ping',
};

interface Session {
  readonly id: SessionId;
  /** The open takes, the oldest first, each with those of its tuples that still need a receipt. */
  readonly takes: Map<Sequence, Set<TupleId>>;
  nextSequence: Sequence;
  /** Number of takes, jobs and acknowledgements that need the session. */
  uses: number;
  state: 'open' | 'renewing' | 'closing';
}

/** A session of an earlier stream, with the claims that the worker still has in each partition. */
interface Inherited {
  readonly session: Session;
  readonly claims: ReadonlyMap<PartitionId, readonly TakenClaim[]>;
}

type Done = (isConfirmed: boolean) => void;

export class WorkerSessions {
  readonly #context: WorkerContext;
  readonly #sessions = new Map<SessionId, Session>();
  /** The sessions that `flush` must renew. */
  readonly #due = new Set<Session>();
  /** The session for new takes. */
  #current: Session | 'opening' | 'none' | 'retired' = 'none';

  constructor(context: WorkerContext) {
    this.#context = context;
  }

  get count(): number {
    return this.#sessions.size;
  }

  /** Whether a take can begin. If not, opens a session for it. */
  prepare(): boolean {
    const session = this.#current;
    if (session === 'none') this.#open();
    if (typeof session === 'string') return false;
    if (session.nextSequence - lowWatermark(session) < limits.sessionOperationsMax) return true;
    // A partition that does not answer keeps a take open.
    this.#open();
    return false;
  }

  /** Begins a take after `prepare`. End it with `taken` or `returnTake`. */
  beginTake(): SessionOperation {
    const session = this.#current as Session;
    const sequence = session.nextSequence;
    session.nextSequence = (sequence + 1) as Sequence;
    session.takes.set(sequence, new Set());
    session.uses += 1;
    return { kind: 'session', session: session.id, sequence, lowWatermark: lowWatermark(session) };
  }

  /** A take has claimed these tuples. Call `ended` for each of them later. */
  taken({ session: id, sequence }: SessionOperation, tuples: readonly TupleId[]): void {
    const session = this.#get(id);
    if (tuples.length === 0) session.takes.delete(sequence);
    else session.takes.set(sequence, new Set(tuples));
    session.uses += tuples.length;
    this.#release(session);
  }

  /** K3: a take may have claimed tuples in this partition. 0: in any. */
  returnTake(operation: SessionOperation, partition: PartitionId | 0): void {
    const { session, sequence } = operation;
    this.#acknowledge(this.#get(session), { returned: [{ sequence, partition }] });
    this.taken(operation, []);
  }

  /** The claim has ended, so it needs neither a receipt nor its session. */
  ended(claim: TakenClaim): void {
    const session = this.#get(claim.session);
    received(session, claim);
    this.#release(session);
  }

  /** X2: the worker has confirmed that it has these jobs. */
  confirm(claims: readonly TakenClaim[]): void {
    for (const [id, ofSession] of groupBy(claims, ({ session }) => session))
      for (const its of groupBy(ofSession, (claim) => this.#rootOf(originOf(claim))).values())
        this.#sendReceipts(this.#get(id), its);
  }

  /** X3: keeps the jobs that a worker still has, and returns those that have never reached it. */
  inherit(lastSession: SessionId | undefined, running: readonly TakenClaim[]): void {
    const bySession = groupBy(running, ({ session }) => session);
    if (lastSession !== undefined && !bySession.has(lastSession)) bySession.set(lastSession, []);
    const holders = (this.#context.target() ?? this.#context.ports.spaces.lineage).partitions;
    // After a split, a partition must not close the takes before its relatives have their receipts.
    const partitions = [...new Set(holders.map((partition) => this.#rootOf(partition)))];
    // Older sessions too, because the last stream may have ended before it had closed their takes.
    const inherited = Array.from(bySession, ([id, claims]) => ({
      session: this.#add(id, claims.length + partitions.length),
      claims: groupBy(claims, (claim) => this.#rootOf(originOf(claim))),
    }));
    for (const partition of partitions) this.#closeTakes(partition, [...inherited]);
    this.renew();
  }

  /** X1: call it when the worker has shown that it is alive. */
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
      if (session.state !== 'open') continue;
      session.state = 'renewing';
      ports.call({ kind: 'keep-session', session: session.id }, (answer) => {
        if (session.state === 'renewing') session.state = 'open';
        const isLost = isFailure(answer) && answer.reason === 'SESSION_EXPIRED';
        if (isLost && session === this.#current) ports.end(sessionLost);
      });
    }
    if (this.#due.size > 0) ports.wake();
  }

  /** No other take will begin, so each session closes when it is unused. */
  retire(): void {
    const session = this.#current;
    this.#current = 'retired';
    if (typeof session !== 'string') this.#release(session);
  }

  /** Handles one session at a time, the last one first, so that many of them cause no burst of calls. */
  #closeTakes(partition: PartitionId, left: Inherited[]): void {
    const last = left.pop();
    if (last === undefined || this.#context.isClosed) return;
    const { session, claims } = last;
    const next = (): void => {
      this.#release(session);
      this.#closeTakes(partition, left);
    };
    this.#sendReceipts(session, claims.get(partition) ?? [], (isConfirmed) => {
      if (isConfirmed) this.#acknowledge(session, { lowWatermark: lastSequence, partition }, next);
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
      if (this.#current === 'retired') return this.#release(session);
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

  #add(id: SessionId, uses: number): Session {
    const takes = new Map<Sequence, Set<TupleId>>();
    const session: Session = { id, takes, nextSequence: firstSequence, uses, state: 'open' };
    this.#sessions.set(id, session);
    return session;
  }

  #get(id: SessionId): Session {
    return present(this.#sessions.get(id), 'a session must stay while it is used');
  }

  #release(session: Session): void {
    session.uses -= 1;
    if (session.uses > 0) return;
    session.state = 'closing';
    // If this fails, the session expires.
    this.#context.ports.call({ kind: 'close-session', session: session.id }, () =>
      this.#sessions.delete(session.id),
    );
  }

  /** The claims must be in one partition, so that an answer confirms all receipts of its request. */
  #sendReceipts(session: Session, claims: readonly TakenClaim[], done?: Done): void {
    if (claims.length === 0) {
      done?.(true);
      return;
    }
    const receipts = claims.slice(0, manyMax).map(({ sequence, tuple }) => ({ sequence, tuple }));
    this.#acknowledge(session, { receipts }, (isConfirmed) => {
      if (!isConfirmed) return done?.(false);
      for (const receipt of receipts) received(session, receipt);
      this.#sendReceipts(session, claims.slice(manyMax), done);
    });
  }

  #acknowledge(session: Session, parts: Partial<AcknowledgeRequest>, done?: Done): void {
    const request: AcknowledgeRequest = {
      kind: 'acknowledge',
      session: session.id,
      lowWatermark: lowWatermark(session),
      receipts: [],
      returned: [],
      ...parts,
    };
    session.uses += 1;
    this.#context.retry(request, (answer) => {
      done?.(answer.kind === 'received');
      this.#release(session);
    });
  }
}

function lowWatermark({ takes, nextSequence }: Session): Sequence {
  const [oldest = nextSequence] = takes.keys();
  return oldest;
}

function received({ takes }: Session, claim: Pick<TakenClaim, 'sequence' | 'tuple'>): void {
  const tuples = takes.get(claim.sequence);
  if (tuples?.delete(claim.tuple) && tuples.size === 0) takes.delete(claim.sequence);
}
