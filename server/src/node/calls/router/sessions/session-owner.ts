/**
 * The user that owns sessions and request ids, so that no other user of this node can use them.
 * There is no owner without access control, and none for administrators.
 */
import type { SessionId } from '../../../../base/ids.ts';
import { type Failure, isFailure } from '../../../../schema/failure.ts';
import type { AnswerListener, Request } from '../requests/request.ts';
import type { Account } from '../requests/user-account.ts';

/** How many sessions of a user a node caches, so that it asks for their owner only once. */
const ownedSessionsMax = 100_000;

type Done = (failure?: Failure) => void;

export class SessionOwner {
  readonly name: string;
  readonly account: Account;
  /** Identifies the user in request ids. */
  readonly #hash: string;
  /** Sessions that are known to belong to the user. Their ids are never reused. */
  readonly #sessions = new Set<SessionId>();
  /** Calls that wait until the home of their session has confirmed its owner. */
  readonly #asking = new Map<SessionId, Done[]>();

  constructor(account: Account, hash: string) {
    this.name = account.user;
    this.account = account;
    this.#hash = hash;
  }

  /** Adds the owner to a request if the partitions need it. */
  signed(request: Request): Request {
    switch (request.kind) {
      case 'open-session':
      case 'keep-session':
      case 'close-session':
        return { ...request, owner: this.name };
      default: {
        const operation = 'operation' in request ? request.operation : undefined;
        if (operation?.kind !== 'request') return request;
        return { ...request, operation: { ...operation, user: this.#hash } } as Request;
      }
    }
  }

  /** Remembers the session that the call opens, so that its home need not be asked. */
  opening(listener: AnswerListener): AnswerListener {
    return (answer, tag, tookMs) => {
      if (answer.kind === 'session-opened') this.#add(answer.session);
      listener(answer, tag, tookMs);
    };
  }

  /** Returns the session of a request if it may belong to another user. */
  doubtful(request: Request): SessionId | undefined {
    const session = sessionIn(request);
    return session === undefined || this.#sessions.has(session) ? undefined : session;
  }

  /**
   * Calls `done` when the session's home has answered. `ask` sends it a keep-alive, which fails if
   * the session belongs to another user.
   */
  prove(
    session: SessionId,
    ask: (request: Request, answer: AnswerListener) => void,
    done: Done,
  ): void {
    const asking = this.#asking.get(session);
    if (asking !== undefined) {
      asking.push(done);
      return;
    }
    const calls = [done];
    this.#asking.set(session, calls);
    ask(this.signed({ kind: 'keep-session', session }), (answer) => {
      this.#asking.delete(session);
      const failure = isFailure(answer) ? answer : undefined;
      if (failure === undefined) this.#add(session);
      for (const call of calls) call(failure);
    });
  }

  #add(session: SessionId): void {
    this.#sessions.add(session);
    const [oldest = session] = this.#sessions;
    if (this.#sessions.size > ownedSessionsMax) this.#sessions.delete(oldest);
  }
}

/** The session that a request uses. The home itself checks the owner of other requests. */
function sessionIn(request: Request): SessionId | undefined {
  if (request.kind === 'acknowledge') return request.session;
  const operation = 'operation' in request ? request.operation : undefined;
  return operation?.kind === 'session' ? operation.session : undefined;
}
