/**
 * Reads the numbers that programs pass. BullMQ checks few of them, and Redis gets all as text. So programs work there
 * with `'30000'` from the environment, or with `Infinity` for no limit.
 */

/** A higher limit counts as none, because a call cannot skip many more tuples. */
const limitMax = 10_000_000;
/** The server rejects leases of more than 100 years. */
const leaseMsMax = 99 * 365 * 86_400_000;

/** Undefined for null, NaN and other values that are no number. */
export function toNumber(value: unknown): number | undefined {
  const number = Number(value ?? undefined);
  return value === '' || Number.isNaN(number) ? undefined : number;
}

/** A number of jobs or lines. Undefined: there is no limit. */
export function toLimit(value: unknown): number | undefined {
  const limit = Math.ceil(toNumber(value) ?? -1);
  return limit >= 0 && limit <= limitMax ? limit : undefined;
}

export function toLeaseMs(value: unknown): number {
  return Math.min(Math.floor(Math.abs(toNumber(value) ?? 0)) || 1, leaseMsMax);
}
