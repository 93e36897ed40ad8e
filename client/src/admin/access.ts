/**
 * Roles, users and tokens for access control: their types, and how the SDK creates, sends and reads
 * them.
 */
import { createHash, randomBytes } from 'node:crypto';
import { malformed, rights as rightNumbers, Timestamp } from '@tuplet/proto';
import {
  type Access as AccessMessage,
  DescribeAccessResponse,
  SetAccessRequest,
} from '@tuplet/proto/contract';
import {
  type Checks,
  checkFlag,
  checkOptions,
  numbersOf,
  rejectOption,
  unchecked,
} from '../calls/options.ts';
import { timestampOf } from '../tuples/answers.ts';

/** What a client can do with the tuples of a space. */
export type Right = keyof typeof rightNumbers;

/** A named set of rights. */
export interface Role {
  readonly name: string;
  /** True if clients with this role can do everything, including administration. */
  readonly admin: boolean;
  readonly grants: readonly {
    /** The name of a space, or a prefix followed by `*`. */
    readonly spaces: string;
    readonly rights: readonly Right[];
  }[];
}

const roleChecks: Checks<Role> = { name: unchecked, admin: checkFlag, grants: unchecked };
const grantChecks: Checks<Role['grants'][number]> = { spaces: unchecked, rights: unchecked };

/** A token without its secret, as the server stores it. */
export interface AccessToken {
  /** The SHA-256 hash of the token. */
  readonly hash: Uint8Array;
  readonly createdAt?: Timestamp | undefined;
  /** Undefined if it never expires. */
  readonly expiresAt?: Timestamp | undefined;
}

export interface User {
  /** Name of the user. Clients are recognized by this name in a certificate or JSON Web Token. */
  readonly name: string;
  readonly roles: readonly string[];
  readonly tokens: readonly AccessToken[];
}

const userChecks: Checks<User> = { name: unchecked, roles: unchecked, tokens: unchecked };
const tokenChecks: Checks<AccessToken & ReturnType<typeof createToken>> = {
  // Programs may pass the whole result of `createToken`. Only its hash is sent.
  token: unchecked,
  hash: unchecked,
  createdAt: unchecked,
  expiresAt: unchecked,
};

export interface Access {
  readonly roles: readonly Role[];
  readonly users: readonly User[];
}

/** Creates a token. Store the hash in the user, and give the token to the client. */
export function createToken(): { readonly token: string; readonly hash: Uint8Array } {
  // With this prefix, scanners can find tokens that were published by mistake.
  const token = `tuplet_${randomBytes(32).toString('base64url')}`;
  return { token, hash: createHash('sha256').update(token).digest() };
}

/** Decodes the answer of DescribeAccess. */
export function accessOf(answer: Uint8Array): {
  readonly access: Access;
  readonly revision: number;
} {
  const { access, revision } = DescribeAccessResponse.decode(answer);
  const { roles, users } = access ?? { roles: [], users: [] };
  return {
    revision,
    access: {
      roles: roles.map(({ name, admin, grants }) => ({
        name,
        admin,
        grants: grants.map(({ spaces, rights }) => ({ spaces, rights: rights.map(rightOf) })),
      })),
      users: users.map(({ name, roles: its, tokens }) => ({
        name,
        roles: its,
        tokens: tokens.map(({ hash, createdAt, expiresAt }) => ({
          hash,
          createdAt: timestampOf(createdAt),
          expiresAt: timestampOf(expiresAt),
        })),
      })),
    },
  };
}

/** Encodes the request of SetAccess. */
export function setAccessRequest(wanted: Access, revision: number): Uint8Array {
  const given = Object(wanted) as Partial<Access>;
  if (!Array.isArray(given.roles) || !Array.isArray(given.users))
    return rejectOption('access', wanted, 'an object with the lists roles and users');
  const { roles, users } = wanted;
  // Otherwise a token with a misspelled `expiresAt` would never expire.
  for (const role of roles) {
    checkOptions(role, roleChecks, 'role');
    for (const grant of role.grants) checkOptions(grant, grantChecks, 'grant');
  }
  for (const user of users) {
    checkOptions(user, userChecks, 'user');
    for (const token of user.tokens) checkOptions(token, tokenChecks, 'token');
  }
  const access = {
    roles: roles.map((role) => ({
      ...role,
      grants: role.grants.map(({ spaces, rights }) => ({
        spaces,
        rights: numbersOf('rights', rights, rightNumbers),
      })),
    })),
    users: users.map(({ tokens, ...user }) => ({
      ...user,
      tokens: tokens.map(({ hash, createdAt, expiresAt }) => ({
        hash,
        createdAt: createdAt ?? Timestamp.fromMilliseconds(Date.now()),
        expiresAt,
      })),
    })),
  };
  return SetAccessRequest.encode({ access, revision });
}

function rightOf(
  number: AccessMessage['roles'][number]['grants'][number]['rights'][number],
): Right {
  const right = (Object.keys(rightNumbers) as Right[]).find(
    (name) => rightNumbers[name] === number,
  );
  if (right === undefined) throw malformed('a role has a right that this version does not know');
  return right;
}
