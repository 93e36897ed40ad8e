/** The calls of a space that this package needs, for templates that are built at run time. */
import {
  type CancelManyOptions,
  type Claim,
  type ClaimOptions,
  type EventKind,
  type ManyOptions,
  metaOf,
  type NotifyOptions,
  type ReadOptions,
  type Subscription,
  type TupleReference,
  TupletError,
  type TupleVersion,
  t,
  type WaitOptions,
  type WriteManyOptions,
  type WriteOptions,
  type Written,
} from '@tuplet/client';

export type Tuple = readonly unknown[];
/** A list of fields, or a union of such lists. */
export type Pattern = object;

export type States = Pick<ReadOptions, 'states'>;

export interface Space {
  write(tuple: Tuple, options?: WriteOptions): Promise<Written>;
  writeMany(tuples: readonly Tuple[], options?: WriteManyOptions): Promise<readonly Written[]>;
  writeIfAbsent(
    tuple: Tuple,
    absent: Pattern,
    options?: WriteOptions,
  ): Promise<Written | undefined>;
  replace(version: TupleVersion, tuple: Tuple): Promise<object | undefined>;
  increment(template: Pattern, field: number, delta: number): Promise<Tuple | undefined>;
  read(template: Pattern, options?: ReadOptions): Promise<Tuple | undefined>;
  readMany(template: Pattern, options?: ReadOptions & ManyOptions): Promise<Tuple[]>;
  readEach(template: Pattern, options?: States): AsyncIterable<Tuple>;
  count(template: Pattern, options?: States): Promise<number>;
  take(template: Pattern, options: WaitOptions): Promise<Tuple | undefined>;
  claim(template: Pattern, options?: ClaimOptions): Promise<Claim | undefined>;
  claimMany(template: Pattern, max: number, options: ClaimOptions): Promise<Claim[]>;
  /** Removes all matches, or one tuple that was read or written. */
  cancel(target: Pattern | TupleReference, options?: CancelManyOptions): Promise<number | boolean>;
  renew(tuple: TupleReference, leaseMs: number): Promise<object | undefined>;
  notify<Kind extends EventKind>(
    template: Pattern,
    options: NotifyOptions<Kind>,
  ): Subscription<unknown[], Kind>;
}

export const anyOf = (templates: readonly unknown[][]): Pattern =>
  t.union(...(templates as never[]));

export const isTooLarge = (error: unknown): boolean =>
  ['TUPLE_TOO_LARGE', 'REQUEST_TOO_LARGE'].includes(TupletError.from(error).reason);

/** Reads up to `max` matches, or fewer if they are too large for one answer. */
export async function readSome(
  space: Space,
  template: Pattern,
  { max, states = ['ready', 'claimed'] }: ReadOptions & { readonly max: number },
): Promise<Tuple[]> {
  for (let count = max; ; count = Math.ceil(count / 8))
    try {
      return await space.readMany(template, { limit: count, states });
    } catch (error) {
      if (count === 1 || TupletError.from(error).reason !== 'REQUEST_TOO_LARGE') throw error;
    }
}

/** Reads all matches. A list takes longer than one answer, so it is only used if there are many. */
export async function readAll(
  space: Space,
  template: Pattern,
  states: States = {},
): Promise<Tuple[]> {
  const max = 1_000;
  try {
    const tuples = await space.readMany(template, { limit: max, ...states });
    if (tuples.length < max) return tuples;
  } catch (error) {
    if (TupletError.from(error).reason !== 'REQUEST_TOO_LARGE') throw error;
  }
  const tuples: Tuple[] = [];
  for await (const tuple of space.readEach(template, states)) tuples.push(tuple);
  return tuples;
}

/** Replaces a tuple. Resolves with false if another client has changed it since, or has it. */
export async function replaced(space: Space, tuple: Tuple, next: Tuple): Promise<boolean> {
  const version = metaOf(tuple);
  try {
    return version !== undefined && (await space.replace(version, next)) !== undefined;
  } catch (error) {
    const { reason } = TupletError.from(error);
    if (reason === 'REVISION_CHANGED' || reason === 'TUPLE_BUSY') return false;
    throw error;
  }
}
