/**
 * Authenticates clients by token or certificate, notices when the admin token file changes, and ends
 * calls when credentials expire or rights change. These clients reconnect and are checked again.
 */
import type { Cancel, Clock } from '../../base/environment.ts';
import { every } from '../../base/every.ts';
import type { SpaceId } from '../../base/ids.ts';
import { type Failure, isFailure, noMapLeader } from '../../schema/failure.ts';
import { Accounts, type QuotaMap } from './accounts.ts';
import { type AdminTokens, hashOf } from './admin-tokens.ts';
import { Caller } from './caller-rights.ts';
import type { JsonWebTokens } from './json-web-tokens.ts';
import { type KnownToken, type Permissions, UsersAndRoles } from './users-and-roles.ts';

/**
 * How often a node checks for expired and deleted credentials of clients, and for a new admin token
 * file, in ms.
 */
export const accessPollMs = 1_000;
/** How many verified JSON Web Tokens a node caches, so that it checks each signature only once. */
const webTokensMax = 10_000;

/** What access control reads from the cluster map. */
export interface AccessMap extends QuotaMap {
  readonly access: Uint8Array | undefined;
  readonly accessRevision: number;
  spaceById(id: SpaceId): { readonly name: string } | undefined;
}

export interface AccessControlOptions {
  readonly adminTokens: AdminTokens;
  readonly webTokens: JsonWebTokens | undefined;
  readonly map: AccessMap;
  /**
   * Calls `run` with true when this node has the newest cluster map, or with false if it cannot get
   * it.
   */
  readonly checkMap: (run: (isSeen: boolean) => void) => void;
  readonly clock: Clock;
  /** The memory limit of the node, in bytes. */
  readonly memoryBytes: number;
  /** Logs a problem of this node. */
  readonly onProblem: (message: string) => void;
}

/** The credentials that a client sends. */
interface Credentials {
  /** The `authorization` header. */
  readonly authorization: string | undefined;
  /** Common name in the client's certificate. */
  readonly certificate: string | undefined;
}

type Identity =
  | { readonly kind: 'token'; readonly hash: string }
  | { readonly kind: 'certificate'; readonly user: string };

/** All open calls with the same credentials. */
interface Member {
  readonly identity: Identity;
  readonly caller: Caller;
  /** Identifies the permissions that the calls were admitted with. */
  readonly print: string;
  /** Ends the open calls. */
  readonly ends: Set<() => void>;
}

/** An admitted call. */
export interface AdmittedCall {
  readonly caller: Caller;
  /**
   * Registers a function that ends the call early. Call the returned function when the call ends
   * normally.
   */
  follow(end: () => void): Cancel;
}

export class AccessControl {
  readonly #options: AccessControlOptions;
  #users: UsersAndRoles;
  #revision: number;
  readonly #members = new Map<string, Member>();
  /** Verified JSON Web Tokens by hash, the most recently verified last. */
  readonly #verified = new Map<string, KnownToken>();
  readonly #accounts: Accounts;
  readonly #cancelPoll: Cancel;

  constructor(options: AccessControlOptions) {
    this.#options = options;
    this.#users = new UsersAndRoles(options.map.access);
    this.#revision = options.map.accessRevision;
    this.#accounts = new Accounts(options.map, options.clock, options.memoryBytes);
    this.#cancelPoll = every(options.clock, accessPollMs, () => this.#poll());
  }

  close(): void {
    this.#cancelPoll();
  }

  /** Checks credentials. Returns the admission or the reason for the rejection. */
  async admit({ authorization, certificate }: Credentials): Promise<AdmittedCall | Failure> {
    if (authorization === undefined)
      return certificate === undefined
        ? noCredentials
        : this.#admit({ kind: 'certificate', user: certificate });
    const [, token] = /^Bearer +(\S+)$/i.exec(authorization) ?? [];
    if (token === undefined) return unauthenticated('the authorization must be "Bearer TOKEN"');
    const hash = hashOf(token);
    const { webTokens } = this.#options;
    const isWebToken = token.split('.').length === 3;
    if (isWebToken && webTokens !== undefined && !this.#verified.has(hash)) {
      const verified = await webTokens.verify(token);
      if (isFailure(verified)) return verified;
      this.#verified.set(hash, verified);
      const [oldest = ''] = this.#verified.keys();
      if (this.#verified.size > webTokensMax) this.#verified.delete(oldest);
    }
    return this.#admit({ kind: 'token', hash });
  }

  async #admit(identity: Identity): Promise<AdmittedCall | Failure> {
    const permissions = this.#permissionsOf(identity);
    if (!isFailure(permissions)) return this.#admission(identity, permissions);
    // The user or token may be new. Try again with the newest map.
    const isSeen = await new Promise(this.#options.checkMap);
    const current = this.#permissionsOf(identity);
    if (!isFailure(current)) return this.#admission(identity, current);
    return isSeen ? current : { ...noMapLeader, message: mapUnreadable };
  }

  #admission(identity: Identity, permissions: Permissions): AdmittedCall {
    const key = identity.kind === 'token' ? identity.hash : `certificate ${identity.user}`;
    const print = JSON.stringify(permissions);
    let member = this.#members.get(key);
    if (member?.print !== print) {
      member?.ends.forEach((end) => void end());
      const { map } = this.#options;
      const account = this.#accounts.open(permissions);
      const caller = new Caller(permissions, (id) => map.spaceById(id)?.name, account);
      member = { identity, caller, print, ends: new Set() };
      this.#members.set(key, member);
    }
    const { caller, ends } = member;
    return {
      caller,
      follow: (end) => {
        ends.add(end);
        return () => void ends.delete(end);
      },
    };
  }

  #permissionsOf(identity: Identity): Permissions | Failure {
    const { map, adminTokens, clock } = this.#options;
    if (map.accessRevision !== this.#revision) {
      this.#revision = map.accessRevision;
      this.#users = new UsersAndRoles(map.access);
    }
    if (identity.kind === 'certificate')
      return this.#users.user(identity.user) ?? noUser(identity.user, 'in the certificate');
    const { hash } = identity;
    if (adminTokens.has(hash)) return administrator;
    const known = this.#users.token(hash) ?? this.#verified.get(hash);
    if (known === undefined)
      return unauthenticated('the token is unknown: it may have been deleted, or replaced');
    if (known.endMs <= clock.wallMs())
      return unauthenticated(`the token expired at ${new Date(known.endMs).toISOString()}`);
    return this.#users.user(known.user) ?? noUser(known.user, 'in the token');
  }

  /** Ends calls whose credentials have expired or whose rights have changed. */
  #poll(): void {
    this.#options.webTokens?.refresh();
    const problem = this.#options.adminTokens.refresh();
    if (problem !== undefined)
      this.#options.onProblem(`${problem}; the previous admin token stays valid`);
    for (const [key, { identity, print, ends }] of this.#members) {
      const isSame = JSON.stringify(this.#permissionsOf(identity)) === print;
      if (isSame && ends.size > 0) continue;
      this.#members.delete(key);
      for (const end of [...ends]) end();
    }
    for (const [hash, { endMs }] of this.#verified)
      if (endMs <= this.#options.clock.wallMs()) this.#verified.delete(hash);
  }
}

/** The permissions of a client with a token from `--admin-token-file`. */
const administrator: Permissions = { user: 'admin', isAdmin: true, grants: [] };

const noCredentials = unauthenticated(
  'the server requires a token: set TUPLET_TOKEN or TUPLET_TOKEN_FILE, or the option token of the SDK; without the SDK, send the header "authorization: Bearer TOKEN"',
);

const mapUnreadable =
  'cannot check the token: the cluster map (group 0) has no leader at the moment';

function noUser(user: string, where: string): Failure {
  return unauthenticated(
    `there is no user "${user.slice(0, 128)}", the name ${where}: to add it, use \`tuplet user create\``,
  );
}

function unauthenticated(message: string): Failure {
  return { reason: 'UNAUTHENTICATED', message };
}
