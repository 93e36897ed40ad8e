/** Reads in one or more partitions, and decides when their answers are complete. */

import { FieldOffsets, locate, located, manyMax, noMeter, StoredTag } from '@tuplet/proto';
import type { CallId, PartitionId, TupleId } from '../../../../base/ids.ts';
import { answerTupleBytesMax } from '../../../../base/limits.ts';
import { contentBytes } from '../../../../core/partition/jobs/describe-tuples.ts';
import { comparePositions, noKey, sortKey } from '../../../../core/partition/store/field-order.ts';
import { ageOf, compareAges } from '../../../../core/partition/tuples/write.ts';
import { tooManyMatches } from '../../../../schema/failure.ts';
import type {
  Found,
  FromLeader,
  Position,
  Query,
  Rank,
  ToLeader,
} from '../../../../schema/gen/coordination.ts';
import type { StoredTuple } from '../../../../schema/gen/results.ts';
import type { CallPorts } from '../requests/call.ts';
import type { Answer, ReadRequest, States } from '../requests/request.ts';
import { compareRanks } from '../routing/compare-ranks.ts';
import { encodePageCursor } from '../routing/cursors.ts';
import { SearchCall } from './search-call.ts';
import type { TransactionRead } from './transaction-read.ts';

const offsets = new FieldOffsets();

/**
 * A read from one partition, or from all partitions that can contain a match. "Nothing found" needs an answer from
 * each of them.
 *
 * A read that waits, or wants any one tuple, ends with the first match. All others merge the matches of the partitions.
 */
export class ReadCall extends SearchCall {
  readonly query: Query;
  readonly #states: States;
  readonly #takesFirst: boolean;
  #isWaitEnded: boolean;
  readonly #returns: ReadRequest['returns'];
  readonly #fingerprint: string | undefined;
  #found: StoredTuple[] = [];
  /** The matches that follow each of these tuples are missing, because they did not fit into an answer. */
  readonly #cutAfter: TupleId[] = [];
  /** For the take of a transaction. */
  readonly #ranks = new Map<StoredTuple | undefined, Rank>();

  constructor(
    ports: CallPorts,
    number: CallId,
    options: {
      readonly partitions: readonly PartitionId[];
      readonly query: Query;
      readonly states: States;
      /** Whether the call waits for a match. */
      readonly waits: boolean;
      readonly returns?: ReadRequest['returns'];
      /** Set to read a page: the fingerprint of the query, for its cursor. */
      readonly fingerprint?: string | undefined;
      readonly transaction?: TransactionRead | undefined;
    },
  ) {
    super(ports, number, options.partitions, options.transaction);
    this.query = options.query;
    this.#states = options.states;
    this.#returns = options.returns;
    this.#fingerprint = options.fingerprint;
    const { query, waits, fingerprint, transaction } = options;
    const wantsAny = query.max === 1 && query.order === undefined && fingerprint === undefined;
    this.#takesFirst = waits || (wantsAny && transaction === undefined);
    this.#isWaitEnded = !waits;
  }

  endWait(): void {
    if (this.#isWaitEnded) return;
    this.#isWaitEnded = true;
    this.start();
  }

  cancel(): void {
    this.end({ kind: 'cancelled' });
  }

  protected override messageTo(partition: PartitionId, call: CallId): ToLeader {
    const [query, states, waitEnded] = [this.query, this.#states, this.#isWaitEnded];
    return {
      kind: 'read',
      call,
      query,
      states,
      waitEnded,
      transaction: this.transaction?.readingIn(partition),
    };
  }

  protected override gather(message: FromLeader): Answer | undefined {
    const { partition } = message;
    const isCurrent = message.epoch === this.open.get(partition);
    if (message.kind === 'found') {
      // The next leader may already have this read.
      if (!isCurrent) this.cancelIn(partition);
      return this.#add(partition, message);
    }
    return message.kind === 'nothing' && isCurrent ? this.#answer() : undefined;
  }

  /** Adds the matches of a partition. Ends the call if they are enough. */
  #add(partition: PartitionId, { tuples, isCut, ranks }: Found): Answer | undefined {
    this.open.delete(partition);
    const last = tuples.at(-1);
    if (isCut && last !== undefined) this.#cutAfter.push(last.id);
    for (const [at, rank] of ranks?.all.entries() ?? []) this.#ranks.set(tuples[at], rank);
    this.#found = this.#fitting(this.#merged(this.#found, tuples));
    if (!this.#takesFirst) return this.#answer();
    this.end(this.#answer());
    return undefined;
  }

  /** Keeps the order within each list: a take can only get the first tuples of a partition. */
  #merged(one: readonly StoredTuple[], other: readonly StoredTuple[]): readonly StoredTuple[] {
    const all: StoredTuple[] = [];
    let at = 0;
    for (const tuple of one) {
      for (let next = other[at]; next && this.#compare(next, tuple) < 0; next = other[++at])
        all.push(next);
      all.push(tuple);
    }
    return [...all, ...other.slice(at)];
  }

  /** Negative if `one` comes first. Ids alone decide only where a cursor needs them, because they can be ahead of the clock. */
  #compare(one: StoredTuple, other: StoredTuple): number {
    const [rank, otherRank] = [this.#ranks.get(one), this.#ranks.get(other)];
    if (rank && otherRank) return compareRanks(rank, otherRank, this.query);
    const { order } = this.query;
    const [position, otherPosition] = [this.#positionOf(one), this.#positionOf(other)];
    if (this.#fingerprint !== undefined) return comparePositions(position, otherPosition, order);
    const byKey = comparePositions(position, { ...otherPosition, id: position.id }, order);
    return byKey || compareAges(ageOf(one), ageOf(other));
  }

  /** The first tuples, as far as they fit into an answer and no match is missing between them. */
  #fitting(tuples: readonly StoredTuple[]): StoredTuple[] {
    const kept: StoredTuple[] = [];
    let bytes = 0;
    for (const tuple of tuples) {
      const last = kept.at(-1);
      bytes += contentBytes(tuple);
      if (last !== undefined && bytes > answerTupleBytesMax) this.#cutAfter.push(last.id);
      if (this.#isFull(kept)) break;
      kept.push(tuple);
    }
    return kept;
  }

  /** Whether no match can be added after these tuples. */
  #isFull(tuples: readonly StoredTuple[]): boolean {
    const last = tuples.at(-1);
    return (
      last !== undefined && (tuples.length >= this.query.max || this.#cutAfter.includes(last.id))
    );
  }

  #positionOf({ id, bytes }: StoredTuple): Position {
    const { order } = this.query;
    return {
      id,
      key: order === undefined ? noKey : sortKey(order, bytes, offsets.scan(bytes), noMeter),
    };
  }

  #answer(): Answer {
    const tuples = this.#found;
    const { max, order } = this.query;
    const last = tuples.at(-1);
    if (this.#returns === 'value') {
      const isThere =
        last && order && locate(order.field, last.bytes, offsets.scan(last.bytes), noMeter);
      const value = isThere ? last.bytes.slice(located.start, located.end) : undefined;
      return { kind: 'aggregated', value: value?.[0] === StoredTag.NULL ? undefined : value };
    }
    if (last === undefined) return { kind: 'nothing' };
    const found = { kind: 'found', tuples, delivery: undefined } as const;
    if (!this.#isFull(tuples)) return found;
    if (this.transaction?.takes) return { ...found, isCut: tuples.length < max };
    if (this.#fingerprint !== undefined)
      return { ...found, cursor: encodePageCursor(this.#fingerprint, this.#positionOf(last)) };
    // Without a cursor, only the caller's own limit can leave matches out (semantics 3.6).
    return tuples.length === max && max <= manyMax
      ? found
      : tooManyMatches(Math.min(tuples.length, manyMax));
  }
}
