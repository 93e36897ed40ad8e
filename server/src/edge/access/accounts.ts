/** Keeps the account of each user, and derives its size from the quotas of the user's spaces. */
import type { Clock } from '../../base/environment.ts';
import type { SpaceId } from '../../base/ids.ts';
import { TimeSlices } from '../../base/time-slices.ts';
import { budgetBytesMin } from '../../core/partition-leader/context/space-budgets.ts';
import { Account } from '../../node/calls/router/requests/user-account.ts';
import { covers, type Permissions } from './users-and-roles.ts';

/**
 * Size of an account, in budgets of a space. A single `Use` gets at most half of an account, which
 * is then one budget.
 */
const budgetsPerAccount = 2;
/** Size of the largest account in bytes, on a node with much memory. Enough for 2,000 clients. */
const accountBytesMax = 512 * 1_024 * 1_024;
/** On smaller nodes, the largest account has this share of the memory. */
const memoryShare = 1 / 4;

/** What accounts read from the cluster map. */
export interface QuotaMap {
  /** Another object whenever a space or its quotas change. */
  readonly quotas: ReadonlyMap<SpaceId, { readonly bytesMax?: number | undefined }>;
  spaces(): readonly { readonly id: SpaceId; readonly name: string }[];
}

/** The accounts of all users that have connected since the start. Sessions can outlive connections. */
export class Accounts {
  readonly #map: QuotaMap;
  readonly #clock: Clock;
  readonly #bytesMax: number;
  readonly #accounts = new Map<string, Account>();

  /** `memoryBytes`: the limit of the node. */
  constructor(map: QuotaMap, clock: Clock, memoryBytes: number) {
    this.#map = map;
    this.#clock = clock;
    this.#bytesMax = Math.min(accountBytesMax, memoryShare * memoryBytes);
  }

  /** Returns the account of a user, with the size for these rights. Administrators have none. */
  open(permissions: Permissions): Account | undefined {
    const { user, isAdmin } = permissions;
    if (isAdmin) return undefined;
    let known = { quotas: this.#map.quotas, bytes: this.#size(permissions) };
    const limitBytes = (): number => {
      const { quotas } = this.#map;
      if (quotas !== known.quotas) known = { quotas, bytes: this.#size(permissions) };
      return known.bytes;
    };
    const account =
      this.#accounts.get(user) ?? new Account(user, new TimeSlices(this.#clock), limitBytes);
    account.limitBytes = limitBytes;
    this.#accounts.set(user, account);
    return account;
  }

  /** The largest space in which the user has a right decides. */
  #size({ grants }: Permissions): number {
    let quotaBytes = 0;
    for (const { id, name } of this.#map.spaces()) {
      if (!grants.some((grant) => covers(grant, name))) continue;
      const bytesMax = this.#map.quotas.get(id)?.bytesMax || Number.POSITIVE_INFINITY;
      quotaBytes = Math.max(quotaBytes, bytesMax);
    }
    const wanted = Math.min(this.#bytesMax, budgetsPerAccount * quotaBytes);
    return Math.max(budgetsPerAccount * budgetBytesMin, wanted);
  }
}
