import type { SessionId } from '../../base/ids.ts';
import type { AnswerListener, Request } from '../../node/calls/router/requests/request.ts';
import type { Account } from '../../node/calls/router/requests/user-account.ts';
import type { Failure } from '../../schema/failure.ts';
import type { Caller } from '../access/caller-rights.ts';
import { RejectedError } from '../codecs/rejected.ts';

/** The limits of one client on this node. */
export interface ClientBounds {
  readonly clientConnectionsMax: number;
  readonly clientSessionsMax: number;
}

interface Client {
  /** Undefined without access control. */
  readonly account: Account | undefined;
  /** What its connections and sessions count in that account, in bytes. */
  accountBytes: number;
  /** The `address:port` of each connection. */
  readonly connections: Set<string>;
  /**
   * The sessions that it has opened or renewed on this node, and when their leases end. They can
   * outlive their connection.
   */
  readonly sessions: Map<SessionId, number>;
  /** When the sessions that it has opened would be old enough if it had opened them slowly. */
  openedMs: number;
}

/**
 * A session that is being opened counts for at most this time, in ms. If the client abandons the
 * call, this node does not learn whether the session exists.
 */
const openingMsMax = 60_000;
/**
 * How many sessions a client can open on a node in a minute. Partitions remember ended sessions for
 * 10 minutes, and serve no new ones while they remember `endedSessionsMax`.
 */
const openingsMax = 6_000;
const openingsMs = 60_000;
/** A user can open one session in a minute for this many bytes of its account, for the same reason. */
const openingBytes = 32 * 1_024;
/** Memory of a connection, and of a session in 16 partitions, in bytes. */
const connectionBytes = 64 * 1_024;
const sessionBytes = 8 * 1_024;
/** Minimum time between two searches for clients that have left, in ms. */
const sweepMs = 1_000;

/**
 * Limits how many connections and sessions each client has on this node. A client is a user, or an
 * address if access control is off. Administrators have no limits, so that they can always connect.
 */
export class ClientLimits {
  readonly #bounds: ClientBounds;
  readonly #nowMs: () => number;
  readonly #clients = new Map<string, Client>();
  /** The clients that use each open connection. A proxy can share one. */
  readonly #connections = new Map<string, Set<string>>();
  #openings = 0;
  #sweptMs = 0;

  constructor(bounds: ClientBounds, nowMs: () => number) {
    this.#bounds = bounds;
    this.#nowMs = nowMs;
  }

  /** Whether there are any limits. */
  get isOn(): boolean {
    const { clientConnectionsMax, clientSessionsMax } = this.#bounds;
    return Math.min(clientConnectionsMax, clientSessionsMax) < Number.POSITIVE_INFINITY;
  }

  /** `peer`: `address:port` of a new connection. */
  opened(peer: string): void {
    // Two connections can come from the same address and port if they lead to different ports here.
    if (this.isOn && !this.#connections.has(peer)) this.#connections.set(peer, new Set());
  }

  closed(peer: string): void {
    for (const client of this.#connections.get(peer) ?? []) {
      const its = this.#clients.get(client);
      if (its?.connections.delete(peer)) recount(its);
    }
    this.#connections.delete(peer);
  }

  /** Returns the reason if a client cannot make a call over a connection, otherwise undefined. */
  rejectionOf(caller: Caller | undefined, peer: string): Failure | undefined {
    const client = clientOf(caller, peer);
    const users = this.#connections.get(peer);
    if (client === undefined || users === undefined || users.has(client)) return undefined;
    this.#sweep();
    const its = this.#clients.get(client) ?? {
      account: caller?.owner?.account,
      accountBytes: 0,
      connections: new Set(),
      sessions: new Map(),
      openedMs: 0,
    };
    const { size } = its.connections;
    const { clientConnectionsMax: limit } = this.#bounds;
    if (size >= limit)
      return exhausted('CONNECTIONS_EXHAUSTED', `${client} has ${size} connections`, limit);
    const full = its.account?.rejection('connections');
    if (full !== undefined) return full;
    its.connections.add(peer);
    recount(its);
    this.#clients.set(client, its);
    users.add(client);
    return undefined;
  }

  /**
   * Counts the session that a request opens, renews or closes. Returns the listener for its answer.
   * Throws RejectedError if the client has too many sessions.
   */
  counting(
    { caller, peer }: { readonly caller: Caller | undefined; readonly peer: string },
    request: Request,
    listener: AnswerListener,
  ): AnswerListener {
    const { kind } = request;
    if (kind !== 'open-session' && kind !== 'keep-session' && kind !== 'close-session')
      return listener;
    const client = clientOf(caller, peer) ?? '';
    const its = this.#clients.get(client);
    if (its === undefined) return listener;
    const leases = its.sessions;
    this.#sweep();
    if (kind === 'open-session') {
      this.#checkSessions(client, its);
      this.#checkOpenings(client, its);
    }
    // Until a new session has an id, it counts under a number that no session has.
    this.#openings -= 1;
    const session = kind === 'open-session' ? (this.#openings as SessionId) : request.session;
    if (kind === 'open-session')
      leases.set(session, this.#nowMs() + Math.min(request.leaseMs, openingMsMax));
    recount(its);
    return (answer, tag, tookMs) => {
      if (answer.kind !== 'session-kept') leases.delete(session);
      if (answer.kind === 'session-opened' || answer.kind === 'session-kept') {
        const id = answer.kind === 'session-opened' ? answer.session : session;
        leases.set(id, this.#nowMs() + answer.leaseMs);
      }
      recount(its);
      listener(answer, tag, tookMs);
    };
  }

  #checkSessions(client: string, { sessions, account }: Client): void {
    const full = account?.rejection('connections');
    if (full !== undefined) throw new RejectedError({ ...full, reason: 'SESSIONS_EXHAUSTED' });
    const { clientSessionsMax: limit } = this.#bounds;
    if (sessions.size >= limit) forgetEnded(sessions, this.#nowMs());
    if (sessions.size < limit) return;
    const what = `${client} has ${sessions.size} sessions`;
    throw new RejectedError(exhausted('SESSIONS_EXHAUSTED', what, limit));
  }

  #checkOpenings(client: string, its: Client): void {
    const nowMs = this.#nowMs();
    const accountBytes = its.account?.limitBytes() ?? Number.POSITIVE_INFINITY;
    const limit = Math.min(openingsMax, Math.floor(accountBytes / openingBytes));
    const openedMs = Math.max(its.openedMs, nowMs) + openingsMs / limit;
    if (openedMs > nowMs + openingsMs) {
      const message = `${client} has opened ${limit} sessions on this node within a minute, which is the limit; use one client for many calls`;
      const reason = 'SESSIONS_EXHAUSTED';
      throw new RejectedError({ reason, message, limit, retryMs: 1_000 });
    }
    its.openedMs = openedMs;
  }

  /** Forgets sessions that have ended, and clients that have left. */
  #sweep(): void {
    const nowMs = this.#nowMs();
    if (nowMs - this.#sweptMs < sweepMs) return;
    this.#sweptMs = nowMs;
    for (const [client, its] of this.#clients) {
      const { connections, sessions, openedMs } = its;
      forgetEnded(sessions, nowMs);
      recount(its);
      if (connections.size + sessions.size === 0 && openedMs <= nowMs) this.#clients.delete(client);
    }
  }
}

/** Call it after the connections or sessions of a client have changed. */
function recount(client: Client): void {
  const bytes = client.connections.size * connectionBytes + client.sessions.size * sessionBytes;
  client.account?.add('connections', bytes - client.accountBytes);
  client.accountBytes = bytes;
}

function forgetEnded(sessions: Client['sessions'], nowMs: number): void {
  for (const [session, endMs] of sessions) if (endMs <= nowMs) sessions.delete(session);
}

function exhausted(
  reason: 'CONNECTIONS_EXHAUSTED' | 'SESSIONS_EXHAUSTED',
  what: string,
  limit: number,
): Failure {
  const option = reason === 'SESSIONS_EXHAUSTED' ? 'sessions' : 'connections';
  const message = `${what} on this node, limit ${limit}; share one client in each process, or raise --max-client-${option}`;
  return { reason, message, limit, retryMs: 1_000 };
}

/** Names a client in messages. Undefined if the client has no limits. */
function clientOf(caller: Caller | undefined, peer: string): string | undefined {
  if (caller === undefined) return `address ${peer.slice(0, peer.lastIndexOf(':'))}`;
  const { user, isAdmin } = caller.permissions;
  return isAdmin ? undefined : `user ${user}`;
}
