/** Which roles, users and tokens are valid, and what each user can do in a space. */
import { type Right, rightNames, rights } from '@tuplet/proto';
import * as contract from '@tuplet/proto/contract';
import { type Failure, invalid } from '../../schema/failure.ts';

/**
 * Maximum size of all roles and users, in bytes. Every change writes all of them to the log. This
 * is enough for about 5,000 users with one token each.
 */
const accessBytesMax = 512 * 1_024;

/** Rights in a space, or in all spaces whose names begin with a prefix. */
interface Grant {
  readonly name: string;
  readonly isPrefix: boolean;
  readonly rights: readonly Right[];
}

/** Whether a grant applies to the space with this name. */
export function covers({ name, isPrefix }: Grant, space: string): boolean {
  return isPrefix ? space.startsWith(name) : space === name;
}

/** The rights of a user. */
export interface Permissions {
  readonly user: string;
  /** True if the user can do everything. */
  readonly isAdmin: boolean;
  readonly grants: readonly Grant[];
}

/** A token that is stored in the cluster map. */
export interface KnownToken {
  readonly user: string;
  /** When it expires, by the wall clock. Infinity if never. */
  readonly endMs: number;
}

export class UsersAndRoles {
  readonly #users = new Map<string, Permissions>();
  /** Tokens by their SHA-256 hash in hex. */
  readonly #tokens = new Map<string, KnownToken>();

  /** `encoded` is a tuplet.v1.Access message, or undefined if there are no roles and users. */
  constructor(encoded: Uint8Array | undefined) {
    const { roles, users } = contract.Access.decode(encoded ?? new Uint8Array());
    const byName = new Map(roles.map((role) => [role.name, role]));
    for (const { name: user, roles: its, tokens } of users) {
      const own = its.flatMap((role) => byName.get(role) ?? []);
      const grants = own.flatMap((role) => role.grants.map(grantOf));
      this.#users.set(user, { user, isAdmin: own.some(({ admin }) => admin), grants });
      for (const { hash, expiresAt } of tokens)
        this.#tokens.set(hexOf(hash), {
          user,
          endMs: expiresAt === null ? Number.POSITIVE_INFINITY : expiresAt.seconds * 1_000,
        });
    }
  }

  user(name: string): Permissions | undefined {
    return this.#users.get(name);
  }

  /** `hash`: the SHA-256 hash of a token in hex. */
  token(hash: string): KnownToken | undefined {
    return this.#tokens.get(hash);
  }
}

function grantOf(grant: contract.Grant): Grant {
  const isPrefix = grant.spaces.endsWith('*');
  return {
    name: isPrefix ? grant.spaces.slice(0, -1) : grant.spaces,
    isPrefix,
    rights: rightNames.filter((name) => grant.rights.includes(rights[name])),
  };
}

function hexOf(bytes: Uint8Array): string {
  return Buffer.from(bytes).toString('hex');
}

const namePattern = /^(?! )[ -+\--~]{1,128}(?<! )$/;
const spacesPattern = /^(?:[A-Za-z0-9][A-Za-z0-9._/-]{0,127})?\*?$/;
const nameForm =
  'must have 1 to 128 printable ASCII characters, without commas, and not begin or end with a space';

/** Returns why these roles and users are invalid, or undefined. */
export function accessProblem({ roles, users }: contract.Access): Failure | undefined {
  const known = new Set<string>();
  for (const { name, grants } of roles) {
    if (!namePattern.test(name)) return wrong('access.roles', `role "${name}" ${nameForm}`);
    if (known.has(name)) return wrong('access.roles', `role ${name} is listed twice`);
    known.add(name);
    for (const { spaces, rights: its } of grants) {
      if (spaces === '' || !spacesPattern.test(spaces))
        return wrong(
          'access.roles',
          `role ${name} has a grant for "${spaces}": expected a space such as jobs, a prefix such as jobs/*, or *`,
        );
      if (its.length === 0 || its.includes(contract.Right.UNSPECIFIED))
        return wrong('access.roles', `role ${name} has a grant without a right for ${spaces}`);
    }
  }
  return userProblem(users, known);
}

function userProblem(
  users: readonly contract.User[],
  roles: ReadonlySet<string>,
): Failure | undefined {
  const known = new Set<string>();
  const hashes = new Set<string>();
  for (const { name, roles: its, tokens } of users) {
    if (!namePattern.test(name)) return wrong('access.users', `user "${name}" ${nameForm}`);
    if (known.has(name)) return wrong('access.users', `user ${name} is listed twice`);
    known.add(name);
    const missing = its.find((role) => !roles.has(role));
    if (missing !== undefined)
      return wrong('access.users', `user ${name} has the role ${missing}, which does not exist`);
    for (const { hash, expiresAt } of tokens) {
      if (hash.length !== 32)
        return wrong('access.users', `a token of user ${name} has no SHA-256 hash of 32 bytes`);
      if (Number.isNaN(new Date((expiresAt?.seconds ?? 0) * 1_000).getTime()))
        return wrong(
          'access.users',
          `a token of user ${name} has an invalid expiry: ${expiresAt?.seconds} seconds after 1970`,
        );
      if (hashes.has(hexOf(hash)))
        return wrong('access.users', `user ${name} has a token that is listed twice`);
      hashes.add(hexOf(hash));
    }
  }
  return undefined;
}

/** Returns an error if the encoded roles and users are too large to store. */
export function accessSizeProblem(encoded: Uint8Array): Failure | undefined {
  if (encoded.length <= accessBytesMax) return undefined;
  const message = `all roles and users together need ${encoded.length} bytes, limit ${accessBytesMax}: delete some, or use certificates or JSON Web Tokens instead of stored tokens`;
  return invalid('ACCESS_INVALID', 'access', message, accessBytesMax);
}

function wrong(field: string, message: string): Failure {
  return invalid('ACCESS_INVALID', field, message);
}
