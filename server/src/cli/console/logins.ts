/** Users who log in with a token of the cluster. Each has its own client and its own rights. */
import { randomBytes } from 'node:crypto';
import type { IncomingMessage } from 'node:http';
import { setTimeout as pause } from 'node:timers/promises';
import { type Client, TupletError } from '@tuplet/client';
import { explain } from '../terminal/exit.ts';
import { say } from '../terminal/terminal.ts';
import { openUserSession, type UserSession } from './user-session.ts';

/** Connects a client with a token. */
export type Connect = (token: string) => Promise<Client>;

/** Counts a wrong token from an address. Returns how long the answer must wait, in ms. */
export type DelayMs = (address: string) => number;

interface Login extends UserSession {
  /** Ends the login after a time without requests. */
  readonly idle: NodeJS.Timeout;
  readonly end: AbortController;
}

/** A login ends after this time without requests, in ms. A visible page sends some all the time. */
const idleMs = 12 * 3_600_000;
/** How long the cluster has to check a token, in ms. */
const checkMs = 10_000;

/** The result of an attempt to log in, with the value of `Set-Cookie`. */
export type LoggedIn =
  { readonly cookie: string } | { readonly status: number; readonly error: string };

const unknownToken: LoggedIn = { status: 401, error: 'the cluster does not accept this token' };

/** Users that have logged in. Each has its own client, so that the cluster checks its rights. */
export class Logins {
  readonly #connect: Connect;
  readonly #isReadOnly: boolean;
  readonly #logins = new Map<string, Login>();
  readonly #delayMs: DelayMs;

  constructor(connect: Connect, delayMs: DelayMs, isReadOnly: boolean) {
    this.#connect = connect;
    this.#delayMs = delayMs;
    this.#isReadOnly = isReadOnly;
  }

  /** Rejects if the cluster has no access control. Everyone could then log in with any text. */
  async checkCluster(): Promise<void> {
    await using stranger = await this.#connect(randomBytes(32).toString('base64url'));
    if (!(await isKnown(stranger))) return;
    throw new Error(
      'the cluster accepts clients without a valid token, so everyone could log in: start its nodes with --admin-token-file',
    );
  }

  /** Like the cluster, delays the answers to an address that sends wrong tokens (semantics 10.8). */
  async add(token: string, address: string): Promise<LoggedIn> {
    const found = await this.#tried(token);
    if (found === unknownToken) await pause(this.#delayMs(address), undefined, { ref: false });
    return found;
  }

  async #tried(token: string): Promise<LoggedIn> {
    try {
      const client = await this.#clientWith(token);
      if (client === undefined) return unknownToken;
      const secret = randomBytes(32).toString('base64url');
      const idle = setTimeout(() => void this.#end(secret), idleMs).unref();
      const end = new AbortController();
      const session = { ...openUserSession(client, this.#isReadOnly), ended: end.signal };
      this.#logins.set(secret, { ...session, idle, end });
      return { cookie: `${cookieName}=${secret}; ${cookieRules}` };
    } catch (error) {
      if (error instanceof TupletError && error.code === 'INVALID_ARGUMENT') return unknownToken;
      // Strangers must not learn the addresses of the nodes.
      say(`a user cannot log in: ${explain(error).text}`);
      return {
        status: 502,
        error: 'the cluster does not answer: the log of the console tells why',
      };
    }
  }

  /** Returns undefined if the cluster does not accept the token. */
  async #clientWith(token: string): Promise<Client | undefined> {
    const client = await this.#connect(token);
    try {
      if (await isKnown(client)) {
        await this.checkCluster();
        return client;
      }
    } catch (error) {
      await client.close();
      throw error;
    }
    await client.close();
    return undefined;
  }

  findSession(request: IncomingMessage): UserSession | undefined {
    const login = this.#logins.get(secretIn(request));
    login?.idle.refresh();
    return login;
  }

  /** Returns the value of `Set-Cookie`. */
  async remove(request: IncomingMessage): Promise<string> {
    await this.#end(secretIn(request));
    return `${cookieName}=; Max-Age=0; ${cookieRules}`;
  }

  async close(): Promise<void> {
    await Promise.all([...this.#logins.keys()].map((secret) => this.#end(secret)));
  }

  async #end(secret: string): Promise<void> {
    const login = this.#logins.get(secret);
    this.#logins.delete(secret);
    clearTimeout(login?.idle);
    login?.end.abort();
    await login?.client.close();
  }
}

/** The browser sends a cookie with this prefix only to this host, and only over TLS. */
const cookieName = '__Host-tuplet-console';
const cookieRules = 'Path=/; Secure; HttpOnly; SameSite=Strict';

function secretIn({ headers: { cookie = '' } }: IncomingMessage): string {
  return new RegExp(`(?:^|; )${cookieName}=([^;]+)`).exec(cookie)?.[1] ?? '';
}

/** Whether the cluster accepts the token of a client. */
async function isKnown({ admin }: Client): Promise<boolean> {
  try {
    await admin.listSpaces({ timeoutMs: checkMs });
    return true;
  } catch (error) {
    if (error instanceof TupletError && error.reason === 'UNAUTHENTICATED') return false;
    throw error;
  }
}
