/** `tuplet role`, `tuplet user` and `tuplet token` manage the rights of clients. */

import { Timestamp } from '@tuplet/client';
import { type Access, createToken, type Right, type Role, type User } from '@tuplet/client/admin';
import { rightNames } from '@tuplet/proto';
import type { Command } from 'commander';
import {
  type ClientOptions,
  clientCommand,
  examples,
  withClient,
} from '../connection/client-command.ts';
import { instant } from '../language/output.ts';
import { parseLimit } from '../terminal/durations-and-sizes.ts';
import { UsageError } from '../terminal/exit.ts';
import { say } from '../terminal/terminal.ts';

/** The new roles and users, and the text to print. */
type Change = Partial<Access> & { readonly done: string };

export function addAccessCommands(program: Command): void {
  addRoles(program.command('role').description('manage roles: named sets of rights'));
  addUsers(program.command('user').description('manage users and their roles'));
  addTokens(program.command('token').description('manage the tokens of users'));
}

/** Adds a command that changes roles or users. `change` gets them and the arguments. */
function addChange<Args extends readonly unknown[]>(
  parent: Command,
  usage: string,
  description: string,
  lines: readonly string[],
  change: (access: Access, ...args: Args) => Change,
): void {
  clientCommand(parent, usage, description)
    .addHelpText('after', examples(...lines))
    .action(
      withClient(async ({ client, show }, ...args: Args) => {
        let done = '';
        await client.admin.changeAccess((access) => {
          const { done: text, ...changed } = change(access, ...args);
          done = text;
          return { ...access, ...changed };
        });
        show({ done }, done);
      }),
    );
}

function addList<Item>(
  parent: Command,
  what: string,
  itemsOf: (access: Access) => readonly Item[],
  jsonOf: (item: Item) => object,
  heads: readonly string[],
  rowOf: (item: Item) => readonly string[],
): void {
  clientCommand(parent, 'list', `list the ${what}`)
    .addHelpText('after', examples(`${parent.name()} list`))
    .action(
      withClient(async ({ client, showRows }) => {
        const { access } = await client.admin.describeAccess();
        showRows(itemsOf(access), jsonOf, heads, rowOf);
      }),
    );
}

function addRoles(role: Command): void {
  addChange(
    role,
    'create <name>',
    'create a role without rights',
    ['role create worker'],
    ({ roles }, name: string) => {
      if (roles.some((each) => each.name === name)) throw new Error(`role ${name} already exists`);
      return {
        roles: [...roles, { name, admin: false, grants: [] }],
        done: `created role ${name}`,
      };
    },
  );
  addChange(
    role,
    'grant <name> <rights> [spaces]',
    `add rights to a role: ${rightNames.join(', ')} in a space (jobs) or in all spaces with a prefix (jobs/*), or admin for everything`,
    [
      "role grant worker take,write 'jobs/*'",
      "role grant viewer observe '*'    # sees statistics of all spaces, but no tuples",
      'role grant operator admin',
    ],
    ({ roles }, name: string, rights: string, spaces: string | undefined) => ({
      roles: changed('role', roles, name, (role) =>
        granted(role, rightsOf(rights, spaces), spaces),
      ),
      done: `granted ${rights}${spaces === undefined ? '' : ` in ${spaces}`} to role ${name}`,
    }),
  );
  addChange(
    role,
    'revoke <name> <rights> [spaces]',
    'remove rights from a role; give the same spaces as in role grant',
    ["role revoke worker write 'jobs/*'", 'role revoke operator admin'],
    ({ roles }, name: string, rights: string, spaces: string | undefined) => ({
      roles: changed('role', roles, name, (role) =>
        revoked(role, rightsOf(rights, spaces), spaces),
      ),
      done: `revoked ${rights}${spaces === undefined ? '' : ` in ${spaces}`} from role ${name}`,
    }),
  );
  addChange(
    role,
    'delete <name>',
    'delete a role; its users lose its rights',
    ['role delete worker'],
    ({ roles, users }, name: string) => ({
      roles: changed('role', roles, name, () => undefined),
      users: users.map((user) => without(user, name)),
      done: `deleted role ${name}`,
    }),
  );
  const rolesOf = ({ roles }: Access): readonly Role[] => roles;
  const json = (role: Role): Role => role;
  addList(role, 'roles and their rights', rolesOf, json, ['ROLE', 'RIGHTS'], (each) => [
    each.name,
    grantsText(each),
  ]);
}

function addUsers(user: Command): void {
  addChange(
    user,
    'create <name> [roles...]',
    'create a user; for clients with a certificate, use its common name',
    ['user create resizer worker', 'user create alice operator'],
    ({ users }, name: string, roles: readonly string[]) => {
      if (users.some((each) => each.name === name)) throw new Error(`user ${name} already exists`);
      return { users: [...users, { name, roles, tokens: [] }], done: `created user ${name}` };
    },
  );
  addChange(
    user,
    'grant <name> <role>',
    'give a role to a user',
    ['user grant resizer worker'],
    ({ users }, name: string, role: string) => ({
      users: changed('user', users, name, (each) => ({
        ...each,
        roles: [...without(each, role).roles, role],
      })),
      done: `granted role ${role} to user ${name}`,
    }),
  );
  addChange(
    user,
    'revoke <name> <role>',
    'remove a role from a user',
    ['user revoke resizer worker'],
    ({ users }, name: string, role: string) => ({
      users: changed('user', users, name, (each) => {
        if (each.roles.includes(role)) return without(each, role);
        throw new Error(`user ${name} does not have the role ${role}`);
      }),
      done: `revoked role ${role} from user ${name}`,
    }),
  );
  addChange(
    user,
    'delete <name>',
    'delete a user and its tokens; its clients are disconnected within seconds',
    ['user delete resizer'],
    ({ users }, name: string) => ({
      users: changed('user', users, name, () => undefined),
      done: `deleted user ${name}`,
    }),
  );
  addList(
    user,
    'users and their roles',
    ({ users }) => users,
    ({ name, roles, tokens }) => ({ name, roles, tokens: tokens.length }),
    ['USER', 'ROLES', 'TOKENS'],
    ({ name, roles, tokens }) => [name, roles.join(', '), String(tokens.length)],
  );
}

interface TokenOptions extends ClientOptions {
  /** In ms. */
  readonly expires?: number;
}

function addTokens(token: Command): void {
  clientCommand(
    token,
    'create <user>',
    'create a token for a user and print it; the server only keeps its hash',
  )
    .option(
      '--expires <duration>',
      'lifetime of the token, such as 90d (default: never)',
      parseLimit,
    )
    .addHelpText(
      'after',
      examples(
        'token create resizer > resizer-token    # run umask 077 first, because the file is secret',
        'token create alice --expires 12h',
      ),
    )
    .action(
      withClient(async ({ client, format, show }, name: string, { expires }: TokenOptions) => {
        const { token: secret, hash } = createToken();
        const nowMs = Date.now();
        const createdAt = Timestamp.fromMilliseconds(nowMs);
        const expiresAt = expires && Timestamp.fromMilliseconds(nowMs + expires);
        const created = { hash, createdAt, expiresAt: expiresAt || undefined };
        await client.admin.changeAccess(({ roles, users }) => {
          const add = (user: User): User => ({ ...user, tokens: [...user.tokens, created] });
          return { roles, users: changed('user', users, name, add) };
        });
        const id = idOf(hash);
        // The token alone goes to standard output, so that it can be redirected to a file.
        if (format === 'table') say(`created token ${id} for user ${name}; it is shown only once:`);
        show({ token: secret, id }, secret);
      }),
    );
  addChange(
    token,
    'delete <id>',
    'delete a token; its clients are disconnected within seconds',
    ['token delete 3f9a0c1d2b4e'],
    ({ users }, id: string) => {
      const owner = users.find(({ tokens }) => tokens.some(({ hash }) => idOf(hash) === id));
      if (owner === undefined)
        throw new Error(`there is no token ${id}: see \`tuplet token list\``);
      const tokens = owner.tokens.filter(({ hash }) => idOf(hash) !== id);
      return {
        users: users.map((user) => (user === owner ? { ...user, tokens } : user)),
        done: `deleted token ${id} of user ${owner.name}`,
      };
    },
  );
  addList(
    token,
    'tokens, without the secrets',
    ({ users }) =>
      users.flatMap(({ name: user, tokens }) =>
        tokens.map(({ hash, createdAt, expiresAt }) => ({
          id: idOf(hash),
          user,
          created: instant(createdAt) ?? '',
          expires: instant(expiresAt),
        })),
      ),
    (each) => each,
    ['ID', 'USER', 'CREATED', 'EXPIRES'],
    ({ id, user, created, expires }) => [id, user, created, expires ?? 'never'],
  );
}

/** The id that `tuplet token list` prints and `tuplet token delete` expects. */
function idOf(hash: Uint8Array): string {
  return Buffer.from(hash).toString('hex').slice(0, 12);
}

/** Replaces the role or user with this name, or removes it if `change` returns undefined. */
function changed<Item extends Role | User>(
  what: 'role' | 'user',
  items: readonly Item[],
  name: string,
  change: (item: Item) => Item | undefined,
): readonly Item[] {
  if (!items.some((item) => item.name === name))
    throw new Error(`there is no ${what} ${name}: create it with \`tuplet ${what} create\``);
  return items.flatMap((item) => (item.name === name ? (change(item) ?? []) : item));
}

function without(user: User, role: string): User {
  return { ...user, roles: user.roles.filter((each) => each !== role) };
}

/** Parses `take,write` or `admin`. */
function rightsOf(text: string, spaces: string | undefined): readonly Right[] | 'admin' {
  if (text === 'admin') {
    if (spaces === undefined) return 'admin';
    throw new UsageError('the right admin covers all spaces: leave the spaces out');
  }
  const names = text.split(',').map((word) => {
    const name = rightNames.find((each) => each === word.trim());
    if (name !== undefined) return name;
    throw new UsageError(
      `invalid rights "${text}": expected a list of ${rightNames.join(', ')}, or admin`,
    );
  });
  if (spaces !== undefined) return names;
  throw new UsageError("these rights need a space, such as jobs, 'jobs/*' or '*'");
}

function granted(role: Role, rights: readonly Right[] | 'admin', spaces = ''): Role {
  if (rights === 'admin') return { ...role, admin: true };
  const { rights: present = [] } = role.grants.find((grant) => grant.spaces === spaces) ?? {};
  return withRights(role, spaces, [...present, ...rights]);
}

function revoked(role: Role, rights: readonly Right[] | 'admin', spaces = ''): Role {
  if (rights === 'admin') return { ...role, admin: false };
  const { rights: present = [] } = role.grants.find((grant) => grant.spaces === spaces) ?? {};
  const missing = rights.filter((right) => !present.includes(right));
  if (missing.length > 0)
    throw new Error(
      `role ${role.name} has no grant of ${missing.join(', ')} for ${spaces}: see \`tuplet role list\``,
    );
  const left = present.filter((right) => !rights.includes(right));
  return withRights(role, spaces, left);
}

/** Replaces the rights of a role in these spaces. */
function withRights(role: Role, spaces: string, rights: readonly Right[]): Role {
  const others = role.grants.filter((grant) => grant.spaces !== spaces);
  const sorted = rightNames.filter((right) => rights.includes(right));
  return {
    ...role,
    grants: sorted.length === 0 ? others : [...others, { spaces, rights: sorted }],
  };
}

function grantsText({ admin, grants }: Role): string {
  const texts = grants.map(({ spaces, rights }) => `${rights.join(', ')} in ${spaces}`);
  return [...(admin ? ['admin'] : []), ...texts].join('; ') || 'none';
}
