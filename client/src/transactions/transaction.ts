/** What the function of a transaction can do (semantics §15). */
import type { Float } from '@tuplet/proto';
import type {
  CallOptions,
  CancelOptions,
  Field,
  IncrementOptions,
  ManyOptions,
  OrderOptions,
  PutOptions,
  UpdateOptions,
  WriteManyOptions,
  WriteOptions,
} from '../base/options.ts';
import type { GivenTuple, Storable, TagOrType, WithTag } from '../tuples/argument-types.ts';
import type { MatchedTuple } from '../tuples/matched-types.ts';
import type { Template } from '../tuples/template.ts';
import type { Named, NewValues } from '../tuples/tuple-type.ts';
import type { Value, Writable } from '../tuples/value.ts';
import type { ClaimKey } from './changes.ts';

/** Options of `Space.transact`. */
export interface TransactOptions extends CallOptions {
  /**
   * How long the transaction can wait for tuples and in `retry`, in ms. It then changes nothing, and rejects with
   * TUPLE_MISSING. Default: no limit.
   */
  readonly waitMs?: number;
}

/** The body of a transaction. It can run more than once, so it must have no side effects outside of `tx`. */
export type TransactionFunction<Result> = (tx: Transaction) => Result | Promise<Result>;

/** The timeout and the signal belong to the whole transaction. */
type Own<Options> = Omit<Options, keyof CallOptions>;

/**
 * One run of a transaction. Its methods are those of a space. Reads must be awaited, and see the transaction's
 * own changes. Changes are buffered, and take effect at the commit.
 *
 * After a conflict, or when it must wait, a run is discarded: its open and later calls reject with RUN_DISCARDED, so its
 * `finally` blocks run. Whatever it returns or throws then is ignored. The same holds for a run that has read
 * inconsistent data from several partitions.
 */
export interface Transaction {
  /** See `Space.get`. */
  get<const Tag extends TagOrType>(tag: Tag, key: Writable): Promise<WithTag<Tag> | undefined>;

  /** See `Space.getMany`. */
  getMany<const Tag extends TagOrType>(
    tag: Tag,
    keys: readonly Writable[],
  ): Promise<(WithTag<Tag> | undefined)[]>;

  /**
   * Returns a matching tuple. If there is none, or earlier waiters get it, discards this run and waits in a wait queue.
   * The function runs again when its turn comes, or when something that it has read changes. In a
   * worker, the job waits without its worker, and its handler later runs again from the start.
   */
  read<const From extends Template>(
    template: From,
    options?: OrderOptions,
  ): Promise<MatchedTuple<From>>;

  /** Like `read`, but resolves with undefined instead of waiting. */
  readIfExists<const From extends Template>(
    template: From,
    options?: OrderOptions,
  ): Promise<MatchedTuple<From> | undefined>;

  /** See `Space.readMany`. */
  readMany<const From extends Template>(
    template: From,
    options?: OrderOptions & Pick<ManyOptions, 'limit'>,
  ): Promise<MatchedTuple<From>[]>;

  /** See `Space.count`. */
  count(template: Template): Promise<number>;

  /** See `Space.sum`. */
  sum(template: Template, field: Field): Promise<number | bigint>;

  /** See `Space.min`. */
  min(template: Template, field: Field): Promise<Value | undefined>;

  /** See `Space.max`. */
  max(template: Template, field: Field): Promise<Value | undefined>;

  /** Returns a matching tuple, and removes it at the commit. If there is none, waits for its turn like `read`. */
  take<const From extends Template>(
    template: From,
    options?: OrderOptions,
  ): Promise<MatchedTuple<From>>;

  /** Like `take`, but resolves with undefined instead of waiting. */
  takeIfExists<const From extends Template>(
    template: From,
    options?: OrderOptions,
  ): Promise<MatchedTuple<From> | undefined>;

  /**
   * Takes all matches, or rejects with REQUEST_TOO_LARGE if there are more than 10,000. With `limit`, takes up to that
   * many, and can return fewer although more match. With `min`, waits like `read` until it gets that many at once.
   */
  takeMany<const From extends Template>(
    template: From,
    options?: OrderOptions & ManyOptions,
  ): Promise<MatchedTuple<From>[]>;

  /**
   * Discards this run, and runs the function again when something that it has read changes. The promise always
   * rejects. A job waits without its worker, as in `read`. But there is no wait queue: a change wakes all such
   * transactions, so prefer `read`, `take` or `increment` if many compete.
   *
   * ```ts
   * if ((await tx.count(['task', batch, t.rest])) > 0) await tx.retry();
   * ```
   */
  retry(): Promise<never>;

  /** Adds a tuple. If its unique key is already in use, the transaction rejects with KEY_EXISTS. */
  write<const Fields extends GivenTuple>(
    tuple: Storable<Fields>,
    options?: Own<WriteOptions>,
  ): void;

  /** Calls `write` for each tuple. */
  writeMany<const Tuples extends readonly GivenTuple[]>(
    tuples: Storable<Tuples>,
    options?: Own<WriteManyOptions>,
  ): void;

  /** See `Space.put`. */
  put<const Fields extends GivenTuple>(tuple: Storable<Fields>, options?: Own<PutOptions>): void;

  /** See `Space.update`. If no tuple matches at the commit, the transaction rejects with CONDITION_FAILED. */
  update<const From extends Template>(
    template: From,
    values: NewValues<From>,
    options?: Own<UpdateOptions>,
  ): void;

  /** Removes the tuple with this key. `onDead` does not run: see `Space.delete`. */
  delete(tag: TagOrType, key: Writable): void;

  /**
   * Cancels the matching jobs at the commit, up to 1,000, and resolves with their number. Jobs that have finished or are
   * already ending do not count, so of several transactions only one gets a job. See `Space.cancel`.
   *
   * ```ts
   * if (await tx.cancel(Order.where({ id }))) tx.write(['mail', id, 'cancelled']);
   * ```
   *
   * Instead of a template, you can pass a tuple that this transaction has read.
   */
  cancel(target: Template | Named, options?: Pick<CancelOptions, 'reason'>): Promise<number>;

  /**
   * Adds `delta` to a field of a matching tuple. It causes no conflict, unless a schema must check the sum. If no tuple
   * matches at the commit, the transaction rejects with CONDITION_FAILED. With `wait`, it waits for its turn instead, like `read`.
   *
   * ```ts
   * tx.increment(Stock.where({ item, left: t.atLeast(1) }), 'left', -1, { wait: true });
   * ```
   */
  increment(
    template: Template,
    field: Field,
    delta?: number | bigint | Float,
    options?: Pick<IncrementOptions, 'wait'>,
  ): void;

  /**
   * Completes a claim at the commit, for example the claim of a resource that was reserved for slow work. The
   * claimed tuple is removed, unless the transaction changes it. It must belong to this space.
   */
  complete(claim: ClaimKey): void;
}
