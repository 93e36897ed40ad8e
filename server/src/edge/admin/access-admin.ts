/** AdminService methods that read and change roles, users and tokens, and log what has changed. */

import { rights, timestampOfMs } from '@tuplet/proto';
import * as contract from '@tuplet/proto/contract';
import { accessProblem, accessSizeProblem } from '../access/users-and-roles.ts';
import { RejectedError } from '../codecs/rejected.ts';
import type { AdminMethods } from './admin.ts';
import { catchUp, changeMap } from './map-failure.ts';

export const accessMethods: AdminMethods<'describeAccess' | 'setAccess'> = {
  describeAccess: async (_, { map, spaces }) => {
    await catchUp(spaces);
    const access = contract.Access.decode(map.access ?? new Uint8Array());
    return { access, revision: map.accessRevision };
  },
  setAccess: async ({ access, revision }, ports, { changed }) => {
    const { roles, users } = access ?? { roles: [], users: [] };
    const sorted = { roles: [...roles].sort(byName), users: [...users].sort(byName).map(dated) };
    const encoded = contract.Access.encode(sorted);
    const problem = accessProblem({ roles, users }) ?? accessSizeProblem(encoded);
    if (problem !== undefined) throw new RejectedError(problem);
    const before = contract.Access.decode(ports.map.access ?? new Uint8Array());
    const given = encoded.length === 0 ? {} : { access: encoded };
    await changeMap(ports, { kind: 'set-access', revision, ...given }, 'done');
    changed(differenceOf(before, contract.Access.decode(encoded)));
    return {};
  },
};

/** Maximum number of changes in one line of the log. */
const changesToldMax = 10;

/** Describes what a request has changed, for the log. */
function differenceOf(before: contract.Access, after: contract.Access): string {
  const [old, now] = [partsOf(before), partsOf(after)];
  const changes = [...new Set([...old.keys(), ...now.keys()])].flatMap((part) => {
    const [was, is] = [old.get(part), now.get(part)];
    if (is === undefined) return `deleted ${part}`;
    if (was === undefined) return `added ${part}${is.text === '' ? '' : ` (${is.text})`}`;
    return was.json === is.json ? [] : `changed ${part} (now ${is.text})`;
  });
  const more = changes.length - changesToldMax;
  const told = changes.slice(0, changesToldMax).join(', ') || 'changed nothing in the access rules';
  return more > 0 ? `${told} and ${more} more` : told;
}

const rightsByNumber: ReadonlyMap<contract.Right, string> = new Map(
  Object.entries(rights).map(([name, number]) => [number, name]),
);

/** What a role allows, such as `take and write on jobs/*`. */
function allowedBy({ admin, grants }: contract.Role): string {
  const allowed = grants.map(
    ({ spaces, rights: its }) =>
      `${its.map((right) => rightsByNumber.get(right)).join(' and ')} on ${spaces}`,
  );
  return [...(admin ? ['everything'] : []), ...allowed].join(', ') || 'nothing';
}

/** A role, user or token. */
interface Part {
  /** To compare it. */
  readonly json: string;
  /** For the log. */
  readonly text: string;
}

/** The roles, users and tokens, by name. */
function partsOf({ roles, users }: contract.Access): ReadonlyMap<string, Part> {
  const parts = new Map<string, Part>();
  for (const role of roles)
    parts.set(`role ${role.name}`, {
      json: JSON.stringify(role),
      text: `allows ${allowedBy(role)}`,
    });
  for (const { name, tokens, roles: its } of users) {
    const text = its.length === 0 ? 'no roles' : `roles: ${its.join(', ')}`;
    parts.set(`user ${name}`, { json: JSON.stringify(its), text });
    // The id that `tuplet token list` prints.
    for (const { hash } of tokens)
      parts.set(`token ${Buffer.from(hash).toString('hex').slice(0, 12)} of user ${name}`, {
        json: '',
        text: '',
      });
  }
  return parts;
}

function byName(one: { readonly name: string }, other: { readonly name: string }): number {
  return one.name < other.name ? -1 : 1;
}

/** Sets the creation date of new tokens. */
function dated(user: contract.User): contract.User {
  const tokens = user.tokens.map((token) => ({
    ...token,
    createdAt: token.createdAt ?? timestampOfMs(Date.now()),
  }));
  return { ...user, tokens };
}
