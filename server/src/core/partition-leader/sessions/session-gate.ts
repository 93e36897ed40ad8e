/** Lets the requests of a session wait until its home has confirmed that it is open (protocol S1, S3, S4). */

import { assert } from '../../../base/assert.ts';
import {
  type PartitionId,
  partitionOf,
  type RouterId,
  type SessionId,
  type Term,
} from '../../../base/ids.ts';
import type {
  Acknowledge,
  Answer,
  EndWait,
  Mutate,
  SessionState,
  Take,
  ToLeader,
  Withdraw,
} from '../../../schema/gen/coordination.ts';
import type { RequestRejection } from '../../../schema/rejections.ts';
import type { LeaderContext } from '../context/leader-context.ts';
import { askAgainMs } from '../context/ports.ts';

/** How many request numbers each epoch has. They wrap around within the epoch. */
const requestsMax = 2 ** 20;

/** Requests that can wait until this partition knows their session. */
type Parkable = Take | EndWait | Withdraw | Mutate | Acknowledge;

interface Parked {
  readonly from: RouterId;
  readonly message: Parkable;
  readonly session: SessionId;
}

interface Asking {
  /** In the order of arrival. */
  readonly parked: Set<Parked>;
  /** Identifies the request to the session's home. */
  readonly request: Term;
  askAtMs: number;
  /**
   * `asking`: the home has not answered. `going`: the session is open, known or has ended, and its
   * requests continue.
   */
  stage: 'asking' | 'going';
}

/**
 * S1, S3: checks that a session exists before the partition serves it. Requests wait (are _parked_)
 * until its home has answered that it is open.
 */
export class SessionGate {
  readonly #context: LeaderContext;
  readonly #resume: (parked: Parked) => void;
  readonly #asking = new Map<SessionId, Asking>();
  /**
   * Sessions that are open, according to their home. The log may not contain them yet. `takes`: they have
   * sent nothing but takes, so only a hand-over can have created an entry.
   */
  readonly #open = new Map<SessionId, 'takes' | 'changes'>();
  #requests = 0;

  /** `resume` receives the parked requests in order, when their session is known or has ended. */
  constructor(context: LeaderContext, resume: (parked: Parked) => void) {
    this.#context = context;
    this.#resume = resume;
  }

  /** Number of parked requests. */
  get parkedCount(): number {
    let count = 0;
    for (const { parked } of this.#asking.values()) count += parked.size;
    return count;
  }

  /** Whether requests of the session are parked. Later ones must wait behind them. */
  isWaiting(session: SessionId): boolean {
    return this.#asking.has(session);
  }

  /** S1: parks a request, and asks the session's home about it. */
  park(parked: Parked): void {
    const { from, message, session } = parked;
    const { state, limits } = this.#context;
    const known = this.#asking.get(session);
    // Each session that a home opens here leaves a mark when it ends. So do not ask about more
    // sessions than marks are allowed.
    const { ended } = state.sessions.counts;
    const isFull = known === undefined && ended + this.#asking.size >= limits.endedSessionsMax;
    const rejection = isFull ? tooManyEnded(ended) : this.#context.keep(message);
    if (rejection !== undefined) {
      this.#context.answer(from, message.call, { kind: 'rejected', ...rejection });
      return;
    }
    const asking: Asking = known ?? {
      parked: new Set(),
      request: this.#nextRequest(),
      askAtMs: 0,
      stage: 'asking',
    };
    asking.parked.add(parked);
    if (known !== undefined) return;
    this.#asking.set(session, asking);
    this.#ask(session, asking);
  }

  /** S1: repeats the requests that a home has not answered. */
  tick(): void {
    for (const [session, asking] of this.#asking)
      if (asking.stage === 'asking' && asking.askAtMs <= this.#context.nowMs)
        this.#ask(session, asking);
  }

  /** See `Leader.resendTo`. */
  resendTo(home: PartitionId): void {
    for (const [session, asking] of this.#asking)
      if (asking.stage === 'asking' && partitionOf(session) === home) this.#ask(session, asking);
  }

  /** S1, S3: handles the answer of a home. Ignores it unless the request is from this epoch. */
  answered({ session, epoch, isOpen }: SessionState): void {
    const asking = this.#asking.get(session);
    if (asking?.stage !== 'asking' || epoch !== asking.request) return;
    const known = Math.max(this.#context.state.sessions.counts.known, this.#open.size);
    if (isOpen && known < this.#context.limits.sessionsMax) {
      this.#open.set(session, 'takes');
      this.resume(session);
      return;
    }
    const answer: Answer = isOpen
      ? {
          kind: 'rejected',
          reason: 'SESSIONS_EXHAUSTED',
          message: `this partition already serves ${known} sessions, which is the limit`,
        }
      : { kind: 'stop', why: 'unknown-session' };
    this.#asking.delete(session);
    for (const { from, message } of asking.parked) {
      this.#context.release(message);
      // A session that has ended gets no more tuples, so its low watermark does not matter any
      // more.
      const isDone = !isOpen && message.kind === 'acknowledge';
      this.#context.answer(from, message.call, isDone ? { kind: 'done' } : answer);
    }
  }

  /** Whether the session's home has told this leader that the session is open. */
  isOpen(session: SessionId): boolean {
    return this.#open.has(session);
  }

  /**
   * S1: prepares a request of an open session that the log does not contain yet. The first entry of the
   * session records it.
   */
  opening<Message extends ToLeader>(message: Message): Message {
    const session = sessionOf(message);
    if (session === undefined || !this.#open.has(session)) return message;
    if (this.#context.state.sessions.state(session) !== 'unknown') return message;
    if (message.kind === 'take' || message.kind === 'mutate') {
      if (message.kind === 'mutate') this.#open.set(session, 'changes');
      return { ...message, operation: { ...message.operation, opens: true } };
    }
    if (message.kind === 'acknowledge') {
      this.#open.set(session, 'changes');
      this.#context.apply({ kind: 'know', session });
    }
    return message;
  }

  /**
   * S2: logs the end of a session once, and confirms it to the home each time the home asks.
   *
   * If the session has no entry here, its end needs none: `dropTakes` removes its waiting takes. The leadership
   * must be confirmed, because a newer leader may have logged an entry. Later requests of the session ask its home again.
   */
  deliverEnd(session: SessionId, dropTakes: (session: SessionId) => void): void {
    const { state, partition, ports } = this.#context;
    const home = partitionOf(session);
    const layout = state.family.layout || undefined;
    const confirm = (): void =>
      this.#context.sendLeader(home, { kind: 'end-applied', session, from: partition, layout });
    if (state.sessions.state(session) === 'ended') {
      confirm();
      return;
    }
    const mayHaveEntry =
      state.sessions.state(session) === 'known' ||
      this.#asking.has(session) ||
      this.#open.get(session) === 'changes';
    if (mayHaveEntry) {
      this.#context.apply({ kind: 'end', session });
      confirm();
      return;
    }
    dropTakes(session);
    this.#open.delete(session);
    ports.confirm(confirm);
  }

  /** Call it when END is applied. */
  ended(session: SessionId): void {
    this.#open.delete(session);
    this.resume(session);
  }

  /**
   * Call it when KNOW or END is applied. The session's parked requests continue one by one, like other
   * calls that no longer wait. If the session has ended, they are then rejected (E4).
   */
  resume(session: SessionId): void {
    const asking = this.#asking.get(session);
    if (asking === undefined || asking.stage === 'going') return;
    asking.stage = 'going';
    const requests = asking.parked.values();
    const next = (): void => {
      const parked = requests.next().value;
      if (parked !== undefined) {
        asking.parked.delete(parked);
        this.#context.release(parked.message);
        this.#resume(parked);
      }
      if (asking.parked.size > 0) this.#context.parked.defer(next);
      else this.#asking.delete(session);
    };
    this.#context.parked.defer(next);
  }

  /** Checks all sessions. For tests. */
  verify(): void {
    const isResuming = this.#context.parked.hasResumed;
    for (const { stage } of this.#asking.values())
      assert(
        stage === 'asking' || isResuming,
        'requests must continue when their session is known',
      );
  }

  /** Drops the parked requests of a router that has disconnected. */
  dropRouter(router: RouterId): void {
    for (const { parked } of this.#asking.values())
      for (const each of parked)
        if (each.from === router) {
          parked.delete(each);
          this.#context.release(each.message);
        }
  }

  #ask(session: SessionId, asking: Asking): void {
    const { partition, nowMs } = this.#context;
    asking.askAtMs = nowMs + askAgainMs;
    this.#context.sendLeader(partitionOf(session), {
      kind: 'open-query',
      session,
      from: partition,
      epoch: asking.request,
    });
  }

  /**
   * No earlier request of this partition has the same number, so that late answers are ignored
   * (S3).
   */
  #nextRequest(): Term {
    this.#requests += 1;
    return (this.#context.epoch * requestsMax + (this.#requests % requestsMax)) as Term;
  }
}

/** The session of a request that can wait for it. */
export function sessionOf(message: ToLeader): SessionId | undefined {
  switch (message.kind) {
    case 'take':
    case 'end-wait':
    case 'withdraw':
      return message.operation.session;
    case 'mutate':
      return message.operation?.kind === 'session' ? message.operation.session : undefined;
    case 'acknowledge':
      return message.session;
    default:
      return undefined;
  }
}

function tooManyEnded(ended: number): RequestRejection {
  const message = `too many sessions have ended in this partition within 10 minutes: ${ended}`;
  return { reason: 'SESSIONS_EXHAUSTED', message };
}
