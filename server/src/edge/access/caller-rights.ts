/**
 * Decides whether a client has the rights for a call, including those that depend on the contents
 * of the request.
 */

import { type Right, rights } from '@tuplet/proto';
import type { SpaceId } from '../../base/ids.ts';
import { requestUserBytes } from '../../base/limits.ts';
import { allNeeds } from '../../core/partition/jobs/wait-table.ts';
import type {
  Request,
  RequestedChange,
  RequestedTransaction,
  SpaceRef,
} from '../../node/calls/router/requests/request.ts';
import type { Account } from '../../node/calls/router/requests/user-account.ts';
import { SessionOwner } from '../../node/calls/router/sessions/session-owner.ts';
import type { Failure } from '../../schema/failure.ts';
import type { Place } from '../../schema/gen/log.ts';
import { hashOf } from './admin-tokens.ts';
import { type MethodName, rules } from './method-rights.ts';
import { covers, type Permissions } from './users-and-roles.ts';

/** Returns the name of a space, or undefined if the map of this node does not contain it. */
type SpaceNames = (id: SpaceId) => string | undefined;

/** Rights as a bit set. */
type Bits = number;

const bitsOf = (names: readonly Right[]): Bits =>
  names.reduce((bits, name) => bits | (1 << rights[name]), 0);

const reads = bitsOf(['read']);
const writes = bitsOf(['write']);
const takes = bitsOf(['take']);

const needsOfChange: Readonly<Record<RequestedChange['kind'], Bits>> = {
  write: writes,
  put: writes | takes,
  increment: writes | takes,
  update: writes | takes,
  cancel: takes,
  delete: takes,
  take: takes,
  claim: takes,
};

/** The rights that a method needs, for methods with a fixed list. */
const needs = new Map<string, Bits>(
  Object.entries(rules).flatMap(([method, rule]) =>
    typeof rule === 'string' ? [] : [[method, bitsOf(rule)]],
  ),
);

/** Maximum number of spaces to cache for each caller. */
const spacesMax = 10_000;

/** A client with valid credentials. */
export class Caller {
  readonly permissions: Permissions;
  /** Undefined for administrators, which can use all sessions. */
  readonly owner: SessionOwner | undefined;
  readonly #nameOf: SpaceNames;
  /**
   * Cached rights by space id. They stay valid: a space never changes its name, and ids are not
   * reused.
   */
  readonly #byId = new Map<number, Bits>();

  /** `account` is undefined for administrators. */
  constructor(permissions: Permissions, nameOf: SpaceNames, account: Account | undefined) {
    this.permissions = permissions;
    const hash = hashOf(permissions.user).slice(0, 2 * requestUserBytes);
    this.owner = account && new SessionOwner(account, hash);
    this.#nameOf = nameOf;
  }

  /**
   * Returns why the client must not call a method, or undefined if it may. `space` is the space of
   * the request, if any.
   */
  rejectionOf(method: MethodName, space?: SpaceRef): Failure | undefined {
    const { isAdmin, user } = this.permissions;
    if (isAdmin) return undefined;
    const rule: (typeof rules)[MethodName] | undefined = rules[method];
    if (rule === 'user') return undefined;
    if (rule === 'observer')
      return this.permissions.grants.some((grant) => grant.rights.includes('observe'))
        ? undefined
        : denied(`user ${user} needs the right to observe in at least one space`);
    if (rule === 'any' && space !== undefined) {
      if (this.#bitsIn(space) !== 0) return undefined;
      return 'id' in space
        ? unknownSpace
        : denied(`user ${user} has no rights in ${this.#shown(space)}`);
    }
    if (typeof rule === 'string' || rule === undefined || space === undefined)
      return denied(`user ${user} is not an administrator`);
    return this.#rejection(needs.get(method) ?? 0, space);
  }

  /** Whether the client has a right in a space. */
  has(right: Right, space: string): boolean {
    return this.permissions.isAdmin || (this.#bitsOfName(space) & bitsOf([right])) !== 0;
  }

  /** Like `rejectionOf`, but for a decoded request. Its contents can require more rights. */
  rejectionOfCall(method: MethodName, request: Request): Failure | undefined {
    if (this.permissions.isAdmin) return undefined;
    if (!('space' in request)) return this.rejectionOf(method);
    const needed = request.kind === 'read' && request.takes ? takes : needs.get(method);
    const transaction = 'transaction' in request ? request.transaction : undefined;
    const more = transaction === undefined ? 0 : this.#needsOf(transaction, request.space);
    if (needed === undefined && more === 0) return this.rejectionOf(method, request.space);
    return this.#rejection((needed ?? 0) | more, request.space);
  }

  /** Whether the client can change definitions in a space. Other users of the space can only repeat them. */
  canChangeDefinitions(space: SpaceRef): boolean {
    return this.permissions.isAdmin || this.#rejection(writes | takes, space) === undefined;
  }

  /** Whether the client can change tuples in a space. */
  canChangeTuples(space: SpaceRef): boolean {
    return this.permissions.isAdmin || (this.#bitsIn(space) & (writes | takes)) !== 0;
  }

  /** A check can be guessed, and its conflict names a record. So it needs one of the rights that can make it. */
  #needsOf({ changes, reads: checked, place }: RequestedTransaction, space: SpaceRef): Bits {
    const forChecks = checked.length > 0 && (this.#bitsIn(space) & takes) === 0 ? reads : 0;
    // A place can be made up, and reserves tuples.
    const forPlace = place === undefined ? 0 : needsOfPlace(place);
    return changes.reduce((bits, { kind }) => bits | needsOfChange[kind], forChecks | forPlace);
  }

  #rejection(needed: Bits, space: SpaceRef): Failure | undefined {
    // The router rejects this request, because it names no space.
    if ('name' in space && space.name === '') return undefined;
    const present = this.#bitsIn(space);
    const missing = needed & ~present;
    if (missing === 0) return undefined;
    // An id must not tell a user without rights whether its space exists, or what it is called.
    if (present === 0 && 'id' in space) return unknownSpace;
    const names = (Object.keys(rights) as Right[]).filter((name) => missing & bitsOf([name]));
    const { user } = this.permissions;
    return denied(
      `user ${user} needs the right to ${names.join(' and ')} in ${this.#shown(space)}`,
    );
  }

  #shown(space: SpaceRef): string {
    const name = 'name' in space ? space.name : this.#nameOf(space.id as SpaceId);
    return `space ${name?.slice(0, 128)}`;
  }

  /** Returns the rights in a space. None if this node does not know the name of the space. */
  #bitsIn(space: SpaceRef): Bits {
    if ('name' in space) return this.#bitsOfName(space.name);
    const known = this.#byId.get(space.id);
    if (known !== undefined) return known;
    const name = this.#nameOf(space.id as SpaceId);
    if (name === undefined) return 0;
    const bits = this.#bitsOfName(name);
    if (this.#byId.size >= spacesMax) this.#byId.clear();
    this.#byId.set(space.id, bits);
    return bits;
  }

  #bitsOfName(space: string): Bits {
    let bits = 0;
    for (const grant of this.permissions.grants)
      if (covers(grant, space)) bits |= bitsOf(grant.rights);
    return bits;
  }
}

function denied(message: string): Failure {
  return { reason: 'PERMISSION_DENIED', message };
}

/** After this error the SDK sends the name of the space instead of its id. */
const unknownSpace: Failure = {
  reason: 'STALE_MAP',
  field: 'space_id',
  message:
    'this node knows no space with this id in which the user has a right: send the name of the space',
};

function needsOfPlace(place: Place): Bits {
  // Only a worker gets the place of a job. Others could use it to end the job's turn.
  const forJob = place.isJob ? takes : 0;
  return allNeeds(place).reduce((bits, need) => {
    if (need.amount !== undefined) return bits | needsOfChange.increment;
    return bits | (need.takes ? takes : reads);
  }, forJob);
}
