/** The options of calls, and their validation. Times are in milliseconds. */

import { inspect } from 'node:util';
import { durationMsMax, manyMax, mostSimilar, noFailureLimit } from '@tuplet/proto';
import type * as contract from '@tuplet/proto/contract';
import { errorFor } from './error.ts';

/** Default timeout of calls that do not wait, in ms, including retries. */
const timeoutDefaultMs = 30_000;

/** Checks the value of an option. Throws INVALID_ARGUMENT. */
type Check = (name: string, value: never) => unknown;

/** A check for each option of a type. The compiler reports a missing one. */
export type Checks<Options> = { readonly [Name in keyof Options]-?: Check };

/** For options that are checked elsewhere. */
export const unchecked: Check = () => {};

/** Options of every call. */
export interface CallOptions {
  /**
   * The call fails after this many ms, including retries. Default: 30,000 in addition to `waitMs`,
   * or no limit for a call that waits without a limit. A take that times out still resolves with a
   * tuple if it was already taken.
   */
  readonly timeoutMs?: number;
  /** Cancels the call when it aborts. For takes see `Space.take`. */
  readonly signal?: AbortSignal;
}
export const callChecks: Checks<CallOptions> = { timeoutMs: checkedMs, signal: checkSignal };

/** Options of calls that can wait for a match. */
export interface WaitOptions extends CallOptions {
  /**
   * How long to wait for a match, in ms. 0 returns at once, and Infinity waits without a limit.
   * Default: no limit for `read`, `take` and `claim`, and with `min`. Otherwise 0.
   */
  readonly waitMs?: number;
}
export const waitChecks: Checks<WaitOptions> = { ...callChecks, waitMs: checkedMs };

/** Options of `Space.increment`. */
export interface IncrementOptions extends CallOptions {
  /** True to wait until a tuple matches and earlier waiters are served. Default: false. */
  readonly wait?: boolean;
  /** Like `wait`, but for at most this many ms. */
  readonly waitMs?: number;
}
export const incrementChecks: Checks<IncrementOptions> = { ...waitChecks, wait: checkFlag };

/** The number of each state in the contract. */
export const stateNumbers = {
  ready: 1,
  handed: 2,
  claimed: 3,
  delayed: 4,
  dead: 5,
  waiting: 6,
} as const;

/**
 * State of a tuple. `ready`: can be taken when its turn has come. `handed`: taken and not yet acknowledged. `claimed`: a
 * worker has claimed it. `delayed`: becomes ready at a later time. `waiting`: its job waits for tuples, in
 * `Claim.waitFor` or in a transaction. `dead`: has failed too often, or a worker reported that a retry would not help.
 */
export type TupleState = keyof typeof stateNumbers;

/** Converts states for a request. */
export function toStates(
  states: readonly TupleState[] | undefined,
): readonly contract.TupleState[] {
  return numbersOf('states', states, stateNumbers);
}

/** The name of a field, or its position from 0. A path into a record can follow: `'address.city'` or `'4.city'`. */
export type Field = number | string;

export function checkField(name: string, field: Field): void {
  if (typeof field === 'string' ? field !== '' : Number.isInteger(field)) return;
  rejectOption(name, field, "the name or position of a field, or a path such as '4.email'");
}

/** The order in which a call finds tuples. */
export interface OrderOptions {
  /**
   * The field to sort by. Among equal values, and by default, the oldest tuple comes first. A missing field counts
   * as null, which comes before all other values. Only the first 250 bytes of a value are compared.
   */
  readonly orderBy?: Field;
  /** True to begin with the highest value. Needs `orderBy`. */
  readonly descending?: boolean;
}
export const orderChecks: Checks<OrderOptions> = { orderBy: checkField, descending: checkFlag };

/** Options of takes. `orderBy` overrides the priorities and fairness of a tag, but not its order and limits. */
export interface TakeOptions extends WaitOptions, OrderOptions {}
export const takeChecks: Checks<TakeOptions> = { ...waitChecks, ...orderChecks };

/** Options of reads. */
export interface ReadOptions extends WaitOptions {
  /** States of the tuples to search. Default: all but `handed`. */
  readonly states?: readonly TupleState[];
  /** True to leave out tuples that have never failed. Needs `states` without `ready`. */
  readonly failed?: boolean;
}
export const countChecks: Checks<Omit<ReadOptions, 'waitMs'>> = {
  ...callChecks,
  states: (name, states) => numbersOf(name, states, stateNumbers),
  failed: checkFlag,
};
export const readChecks: Checks<ReadOptions & OrderOptions> = { ...takeChecks, ...countChecks };

/** Options of `readIfExists`. */
export interface ReadIfExistsOptions extends Omit<ReadOptions, 'waitMs'>, OrderOptions {
  /** Only the tuple with this id, if it matches. */
  readonly id?: number;
}
export const readIfExistsChecks: Checks<ReadIfExistsOptions> = {
  ...countChecks,
  ...orderChecks,
  id: (name, id) => checkedCount(name, id, [1, Number.MAX_SAFE_INTEGER]),
};

/** Options of `write`. */
export interface WriteOptions extends CallOptions {
  /** The tuple expires after this many ms, more than 0 and up to 100 years. Default: never. */
  readonly leaseMs?: number;
  /** The tuple can be taken only after this many ms, which must be less than its lease. Default: 0. */
  readonly delayMs?: number;
}
export const timeChecks: Checks<Omit<WriteOptions, keyof CallOptions>> = {
  leaseMs: checkedLease,
  delayMs: checkedDuration,
};
export const writeChecks: Checks<WriteOptions> = { ...callChecks, ...timeChecks };

/** Options of `put`. */
export interface PutOptions extends CallOptions {
  /**
   * The tuple expires after this many ms, or never with `Infinity`. Default: the old tuple's lease continues, unless
   * `delayMs` is set.
   */
  readonly leaseMs?: number;
  /**
   * Debounces the job: it starts over after this many ms, which can be 0. A run that has begun finishes first,
   * with the old tuple. Default: only the fields change, and the job keeps its state, delay, failures and steps.
   */
  readonly delayMs?: number;
  /**
   * With `delayMs`: the longest time in ms that repeated puts can postpone the job. Default: no limit.
   */
  readonly maxDelayMs?: number;
}
export const putTimeChecks: Checks<Omit<PutOptions, keyof CallOptions>> = {
  ...timeChecks,
  leaseMs: (name, ms) => ms === Number.POSITIVE_INFINITY || checkedLease(name, ms, 'Infinity'),
  maxDelayMs: checkedDuration,
};
export const putChecks: Checks<PutOptions> = { ...callChecks, ...putTimeChecks };

/** Options of `update`. */
export interface UpdateOptions extends CallOptions {
  /** The tuple expires after this many ms, or never with `Infinity`. A record with a lease needs this or `keepLease`. */
  readonly leaseMs?: number;
  /** The tuple expires when it would have without the update. */
  readonly keepLease?: boolean;
  /** The steps of the job do not depend on these fields, so it can continue with the new values. */
  readonly keepSteps?: boolean;
}
export const updateOwnChecks: Checks<Omit<UpdateOptions, keyof CallOptions>> = {
  leaseMs: putTimeChecks.leaseMs,
  keepLease: checkFlag,
  keepSteps: checkFlag,
};
export const updateChecks: Checks<UpdateOptions> = { ...callChecks, ...updateOwnChecks };

/**
 * Options of calls that write several tuples: one value for all of them, or a list with one value
 * for each tuple, in order.
 */
export interface WriteManyOptions extends CallOptions {
  /** See WriteOptions. */
  readonly leaseMs?: number | readonly (number | undefined)[];
  /** See WriteOptions. */
  readonly delayMs?: number | readonly number[];
}
export const timeListChecks: Checks<Omit<WriteManyOptions, keyof CallOptions>> = {
  leaseMs: eachWith(checkedLease),
  delayMs: eachWith(checkedDuration),
};
export const writeManyChecks: Checks<WriteManyOptions> = { ...callChecks, ...timeListChecks };

/** Options of `claim`. */
export interface ClaimOptions extends TakeOptions {
  /** The claim times out after this many ms. Default: it lasts as long as the client's session. */
  readonly claimTimeoutMs?: number | undefined;
  /**
   * How long your code can block the event loop without losing its claims, in ms. Default: 60,000.
   * After that the process counts as hung, and another worker gets the tuple one session lease
   * later. If claims have different values, the largest one applies to all.
   */
  readonly stallTimeoutMs?: number | undefined;
  /**
   * The tuple is dead after this many errors, 1 to 250. 0 means no limit. Default: the limit of the
   * space.
   */
  readonly maxErrors?: number | undefined;
  /**
   * The tuple is dead after this many crashes, 1 to 250. 0 means no limit. A crash is a claim that
   * ended because its worker died, was cut off or took too long. Default: 30, or the limit for errors
   * if that is 0 or 1.
   */
  readonly maxCrashes?: number | undefined;
  /** How the steps of the handler differ from those that jobs in the space have stored. */
  readonly stepChanges?: StepChanges | undefined;
}
export const claimChecks: Checks<ClaimOptions> = {
  ...takeChecks,
  claimTimeoutMs: (name, ms) => checkedDuration(name, ms, 1),
  stallTimeoutMs: checkedMs,
  maxErrors: checkFailures,
  maxCrashes: checkFailures,
  stepChanges: checkStepChanges,
};

/**
 * How a handler has changed. Without this, a job with a step that the handler no longer runs fails with STEP_CHANGED at
 * its next new step. In the lists, a name that ends in `*` stands for all names that begin like it.
 */
export interface StepChanges {
  /** The new name of each old one. Jobs keep the result and the idempotency key of the old step. */
  readonly renamed?: Readonly<Record<string, string>>;
  /** Steps that must also run in jobs that have finished later ones. */
  readonly added?: readonly string[];
  /** Steps that the handler no longer runs. */
  readonly removed?: readonly string[];
}

function checkStepChanges(_: string, changes: StepChanges): void {
  const checkNames = (name: string, names: readonly string[]): void => {
    if (!Array.isArray(names)) rejectOption(name, names, 'a list of names');
    for (const each of names) checkText(name, each);
  };
  const renamed = (name: string, names: Readonly<Record<string, string>>): void => {
    const isValid = (each: unknown): boolean =>
      typeof each === 'string' && !Object.hasOwn(names, each);
    if (typeof names !== 'object' || Array.isArray(names) || !Object.values(names).every(isValid))
      rejectOption(name, names, 'an object with the final name for each old one');
  };
  checkOptions(changes, { renamed, added: checkNames, removed: checkNames }, 'stepChanges');
}

/** Options of `release`, `redrive` and `fail`. */
export interface RetryOptions extends CallOptions {
  /** The tuple can be taken again after this many ms. */
  readonly retryInMs?: number;
}
export const retryChecks: Checks<RetryOptions> = { ...callChecks, retryInMs: checkedDuration };

/** Options of calls that change all jobs that match a template. */
export interface SelectOptions extends CallOptions {
  /** Only jobs in these states. Default: all. For `redrive`: dead and delayed. */
  readonly states?: readonly TupleState[];
}

/** Options of `cancel` and `delete`. `states` needs a template. */
export interface CancelOptions extends SelectOptions {
  /** Why, in up to 500 characters. It is the message of `claim.signal.reason`. After a cancel, `onDead` gets it too. */
  readonly reason?: string;
}
export const cancelChecks: Checks<CancelOptions> = {
  ...callChecks,
  reason: checkText,
  states: countChecks.states,
};

/** Options of `redrive`. */
export interface RedriveOptions extends RetryOptions, SelectOptions {}

export const redriveChecks: Checks<RedriveOptions> = { ...retryChecks, states: countChecks.states };

/** Options of `fail`. */
export interface FailOptions extends RetryOptions {
  /** `false` if a retry would not help. The tuple is then dead at once. Default: true. */
  readonly retry?: boolean;
}
export const failChecks: Checks<FailOptions> = { ...retryChecks, retry: checkFlag };

/** Encodes `maxErrors` or `maxCrashes`. Undefined means the default. */
export function failureLimit(count: number | undefined): number | undefined {
  return count === 0 ? noFailureLimit : count;
}

/** Accepts a number of failures, as on the server. */
export function checkFailures(name: string, count: number): void {
  checkedCount(name, count, [0, 250]);
}

/** How many tuples a call returns. */
export interface ManyOptions {
  /** Maximum number of tuples to return, 1 to 1,000. Default: all matches for `readMany`, otherwise 1,000. */
  readonly limit?: number;
  /**
   * Wait until this many tuples match, 1 to `limit`. Default: do not wait. With `waitMs`, the default is 1.
   */
  readonly min?: number;
}
export const manyChecks: Checks<ManyOptions> = {
  limit: (name, count) => checkedCount(name, count, [1, manyMax]),
  min: (name, count) => checkedCount(name, count, [1, manyMax]),
};

/** Throws INVALID_ARGUMENT for an option. `wanted` describes the valid values. */
export function rejectOption(field: string, value: unknown, wanted: string): never {
  const message = `${field} must be ${wanted}, got ${shown(value)}`;
  throw errorFor('REQUEST_INVALID', message, { field });
}

/** Formats a value as one line of at most 200 characters, with the data of nested objects. */
export function shown(value: unknown): string {
  const text = inspect(value, { depth: 4, compact: true, breakLength: Number.POSITIVE_INFINITY });
  return text.length > 200 ? `${text.slice(0, 200)}…` : text;
}

/**
 * Checks the names and values of options. Without this, `write(tuple, { lease: 5 })` would write a
 * tuple that never expires, and `take(template, 5_000)` would wait without a limit. `what` is the
 * name of the argument.
 */
export function checkOptions<Options extends object>(
  options: Options | undefined,
  checks: Checks<Options>,
  what = 'options',
): void {
  if (options === undefined) return;
  if (typeof options !== 'object' || options === null)
    rejectOption(what, options, `an object with ${Object.keys(checks).join(', ')}`);
  for (const name in options) {
    const value: unknown = options[name];
    if (!Object.hasOwn(checks, name)) rejectName(name, Object.keys(checks));
    if (value !== undefined) checks[name](name, value as never);
  }
}

/** Returns the check for a list of objects. `what` is the name of one of them. */
export function listOf<Item extends object>(what: string, checks: Checks<Item>) {
  return (name: string, items: readonly Item[]): void => {
    if (!Array.isArray(items)) rejectOption(name, items, `a list of ${what}s`);
    for (const item of items) checkOptions(item, checks, what);
  };
}

/** Likely wrong names of options, each with the right one. */
const usualNames = new Map([
  ['max', 'limit'],
  ['timeoutMs', 'waitMs'],
]);

function rejectName(name: string, known: readonly string[]): never {
  const meant = usualNames.get(name);
  const similar = meant !== undefined && known.includes(meant) ? meant : mostSimilar(name, known);
  const advice = similar === undefined ? `use ${known.join(', ')}` : `did you mean ${similar}?`;
  throw errorFor('REQUEST_INVALID', `unknown option ${name}: ${advice}`, { field: name });
}

/** Accepts an AbortSignal, also from another library. */
function checkSignal(name: string, signal: AbortSignal): void {
  const { aborted, addEventListener } = Object(signal) as Partial<AbortSignal>;
  if (typeof aborted !== 'boolean' || typeof addEventListener !== 'function')
    rejectOption(name, signal, 'an AbortSignal');
}

/** Accepts a boolean. The string 'false' would count as true. */
export function checkFlag(name: string, flag: boolean): void {
  if (typeof flag !== 'boolean') rejectOption(name, flag, 'true or false');
}

export function checkText(name: string, text: string): void {
  if (typeof text !== 'string') rejectOption(name, text, 'a string');
}

/** Checks that a name is a string. The server checks its characters. */
export function checkedName(name: string): string {
  return typeof name === 'string' ? name : rejectOption('name', name, "a space's name");
}

/** Accepts a function or undefined. */
export function checkedFunction<Type>(field: string, value: Type): Type {
  if (value === undefined || typeof value === 'function') return value;
  return rejectOption(field, value, 'a function');
}

/** Converts names to their numbers in the contract. Throws INVALID_ARGUMENT for an unknown name. */
export function numbersOf<Name extends string, Value extends number>(
  field: string,
  names: readonly Name[] | undefined,
  numbers: { readonly [Each in Name]: Value },
): readonly Value[] {
  if (names === undefined) return [];
  const wanted = `a list of ${Object.keys(numbers).join(', ')}`;
  if (!Array.isArray(names)) return rejectOption(field, names, wanted);
  return names.map((name: Name) =>
    Object.hasOwn(numbers, name) ? numbers[name] : rejectOption(field, names, wanted),
  );
}

/** Accepts undefined or a whole number within these limits. */
export function checkedCount(
  field: string,
  count: number | undefined,
  [least, most]: readonly [number, number],
): number | undefined {
  if (count === undefined) return undefined;
  if (Number.isInteger(count) && count >= least && count <= most) return count;
  return rejectOption(field, count, `a whole number from ${least} to ${most}`);
}

/** Accepts undefined or a time in ms. Infinity is valid if there is no upper limit. */
export function checkedMs(
  field: string,
  ms: number | undefined,
  [least, most]: readonly [number, number] = [0, Number.POSITIVE_INFINITY],
): number | undefined {
  if (ms === undefined || (typeof ms === 'number' && ms >= least && ms <= most)) return ms;
  const range = most === Number.POSITIVE_INFINITY ? `${least} or more` : `from ${least} to ${most}`;
  return rejectOption(field, ms, `a number of milliseconds, ${range}`);
}

/** Checks the lease of a tuple, in ms. Undefined means that the tuple never expires. */
export function checkedLease(
  name: string,
  ms: number | undefined,
  never = 'omitted',
): number | undefined {
  if (ms === undefined || (typeof ms === 'number' && ms > 0 && ms <= durationMsMax)) return ms;
  const wanted = `a number of milliseconds, more than 0 and up to ${durationMsMax} (100 years)`;
  return rejectOption(name, ms, `${wanted}, or ${never} if the tuple should never expire`);
}

/** Checks one value for all tuples, or each value of a list. */
function eachWith(check: (name: string, ms: number | undefined) => unknown) {
  return (name: string, times: number | readonly (number | undefined)[]): void => {
    for (const ms of Array.isArray(times) ? times : [times]) check(name, ms);
  };
}

/** Accepts undefined or a time in ms that fits into the contract. */
export function checkedDuration(
  field: string,
  ms: number | undefined,
  least = 0,
): number | undefined {
  return checkedMs(field, ms, [least, durationMsMax]);
}

/** Returns the timeout of a call that waits up to `waitMs` for a match. */
export function timeoutOf(options: CallOptions | undefined, waitMs = 0): number {
  return options?.timeoutMs ?? waitMs + timeoutDefaultMs;
}
