/**
 * Roles, users and tokens for access control: their types, and how the SDK creates, sends and reads
 * them.
 */
import { createHash, randomBytes } from 'node:crypto';
import { rights as rightNumbers, Timestamp } from '@tuplet/proto';
import type * as contract from '@tuplet/proto/contract';
import { checkFlag, listOf, numbersOf, unchecked } from '../base/options.ts';
import { nameOf, required } from '../calls/answer-fields.ts';
import { timestampOf } from '../tuples/answers.ts';

/** What a client can do with the tuples of a space. */
export type Right = keyof typeof rightNumbers;

/** A named set of rights. */
export interface Role extends Omit<contract.Role, 'grants'> {
  readonly grants: readonly {
    /** The name of a space, or a prefix followed by `*`. */
    readonly spaces: string;
    readonly rights: readonly Right[];
  }[];
}

/** A token without its secret, as the server stores it. */
export interface AccessToken {
  /** The SHA-256 hash of the token. */
  readonly hash: Uint8Array;
  readonly createdAt?: Timestamp | undefined;
  /** Undefined if it never expires. */
  readonly expiresAt?: Timestamp | undefined;
}

/** Clients are also recognized by the name of their user in a certificate or JSON Web Token. */
export interface User extends Omit<contract.User, 'tokens'> {
  readonly tokens: readonly AccessToken[];
}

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

export function accessOf({ roles, users }: contract.Access): Access {
  const rightOf = (number: number): Right => required(nameOf(rightNumbers, number), 'right');
  return {
    roles: roles.map(({ grants, ...role }) => ({
      ...role,
      grants: grants.map(({ spaces, rights }) => ({ spaces, rights: rights.map(rightOf) })),
    })),
    users: users.map(({ tokens, ...user }) => ({
      ...user,
      tokens: tokens.map(({ hash, createdAt, expiresAt }) => ({
        hash,
        createdAt: timestampOf(createdAt),
        expiresAt: timestampOf(expiresAt),
      })),
    })),
  };
}

const checkGrants = listOf('grant', { spaces: unchecked, rights: unchecked });
const checkRoles = listOf<Role>('role', { name: unchecked, admin: checkFlag, grants: checkGrants });
/** Without this check, a token with a misspelled `expiresAt` would never expire. */
const checkTokens = listOf<AccessToken & ReturnType<typeof createToken>>('token', {
  // Programs may pass the whole result of `createToken`. Only its hash is sent.
  token: unchecked,
  hash: unchecked,
  createdAt: unchecked,
  expiresAt: unchecked,
});
const checkUsers = listOf<User>('user', { name: unchecked, roles: unchecked, tokens: checkTokens });

/** Checks and converts the roles and users of a program. */
export function accessMessage(access: Access): contract.AccessInit {
  checkRoles('roles', access?.roles);
  checkUsers('users', access.users);
  const now = Timestamp.fromMilliseconds(Date.now());
  return {
    roles: access.roles.map(({ grants, ...role }) => ({
      ...role,
      grants: grants.map(({ spaces, rights }) => ({
        spaces,
        rights: numbersOf('rights', rights, rightNumbers),
      })),
    })),
    users: access.users.map(({ tokens, ...user }) => ({
      ...user,
      tokens: tokens.map((token) => ({ ...token, createdAt: token.createdAt ?? now })),
    })),
  };
}
