/** Reads and counts in one or more partitions, and decides when their answers are complete. */
import {
  decodeValue,
  encodeValue,
  FieldOffsets,
  locate,
  located,
  numberOf,
  StoredTag,
} from '@tuplet/proto';
import type { CallId, PartitionId } from '../../../base/ids.ts';
import { answerTupleBytesMax } from '../../../base/limits.ts';
import { ExactSum } from '../../../base/sum.ts';
import { contentBytes } from '../../../core/partition/jobs/described.ts';
import { comparePositions, noKey, sortKey } from '../../../core/partition/store/order.ts';
import type {
  Count,
  FromLeader,
  Position,
  Query,
  ToLeader,
} from '../../../schema/gen/coordination.ts';
import type { StoredTuple } from '../../../schema/gen/results.ts';
import type { CallPorts } from '../call.ts';
import { answerTooLarge, isFailure, noLeader, outcomeUnknown } from '../failure.ts';
import type { Answer, PartitionSearch, ReadRequest, States } from '../request.ts';
import { RepeatableCall } from './repeatable-call.ts';

const offsets = new FieldOffsets();

/** A call that changes nothing, so it does not matter whether an earlier leader has executed it. */
export abstract class SearchCall extends RepeatableCall {
  /** The matches of the other partitions are only a part, so they must not be returned. */
  override giveUp(): void {
    for (const [partition, asked] of this.open) {
      this.end(asked === undefined ? noLeader(partition) : outcomeUnknown(partition));
      return;
    }
  }
}

/**
 * A read from one partition, or from all partitions that can contain a match. It can wait. The
 * first tuple wins, but "nothing found" needs an answer from every partition.
 *
 * A read of several tuples from several partitions first collects the matches of all partitions. If
 * there are none, it waits, and the first partition with a match answers. A read with an order, and a
 * page, merge the matches of all partitions.
 */
export class ReadCall extends SearchCall {
  readonly query: Query;
  readonly #states: States;
  readonly #partitions: readonly PartitionId[];
  /**
   * `collecting` and `completing` need an answer from every partition, unless enough tuples were
   * found. `waiting` and `ending` accept the first match. In `completing` the call has no wait, and in
   * `ending` it has timed out.
   */
  #phase: 'collecting' | 'completing' | 'waiting' | 'ending';
  /** What follows if `collecting` finds nothing. Its first answers can be older than the timeout. */
  #nextPhase: 'waiting' | 'ending' = 'waiting';
  readonly #returns: ReadRequest['returns'];
  #found: StoredTuple[] = [];
  #foundBytes = 0;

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
    },
  ) {
    super(ports, number, options.partitions);
    this.#partitions = options.partitions;
    this.query = options.query;
    this.#states = options.states;
    this.#returns = options.returns;
    const collects = options.partitions.length > 1 && (options.query.max > 1 || this.#merges);
    if (collects) this.#phase = options.waits ? 'collecting' : 'completing';
    else this.#phase = options.waits ? 'waiting' : 'ending';
  }

  get #merges(): boolean {
    return this.#returns !== undefined || this.query.order !== undefined;
  }

  endWait(): void {
    this.#nextPhase = 'ending';
    if (this.#phase !== 'waiting') return;
    this.#phase = 'ending';
    this.start();
  }

  cancel(): void {
    this.end({ kind: 'cancelled' });
  }

  /** Removes waiters that this call may have left in partitions. */
  abandon(): void {
    for (const partition of this.open.keys()) this.#withdrawFrom(partition);
  }

  protected override messageTo(_: PartitionId, call: CallId, cancelled = false): ToLeader {
    const [query, states, waitEnded] = [this.query, this.#states, this.#phase !== 'waiting'];
    return { kind: 'read', call, query, states, waitEnded, cancelled };
  }

  protected override gather(message: FromLeader): Answer | undefined {
    const { partition } = message;
    const isCurrent = message.epoch === this.open.get(partition);
    if (message.kind === 'found') {
      // The next leader may already have this read.
      if (!isCurrent) this.#withdrawFrom(partition);
      return this.#add(partition, message.tuples);
    }
    if (message.kind !== 'nothing' || !isCurrent) return undefined;
    if (this.#found.length > 0) return this.#answer();
    if (this.#phase !== 'collecting' || this.open.size > 1) return this.#answer();
    this.#phase = this.#nextPhase;
    for (const each of this.#partitions) this.open.set(each, undefined);
    this.start();
    return undefined;
  }

  /** Adds the matches of a partition. Ends the call if they are enough, or too many. */
  #add(partition: PartitionId, tuples: readonly StoredTuple[]): Answer | undefined {
    this.open.delete(partition);
    let isEnough = this.#phase === 'waiting' || this.#phase === 'ending';
    if (this.#merges && !isEnough) this.#merge(tuples);
    for (const tuple of this.#merges && !isEnough ? [] : tuples) {
      this.#foundBytes += contentBytes(tuple);
      if (this.#found.length > 0 && this.#foundBytes > answerTupleBytesMax) {
        this.end(answerTooLarge(this.query.max));
        return undefined;
      }
      this.#found.push(tuple);
      isEnough ||= this.#found.length >= this.query.max;
      if (this.#found.length >= this.query.max) break;
    }
    if (!isEnough) return this.#answer();
    this.end(this.#answer());
    return undefined;
  }

  /** Keeps the first `max` of these tuples and the earlier ones. */
  #merge(tuples: readonly StoredTuple[]): void {
    this.#found = [...this.#found, ...tuples]
      .map((tuple) => ({ tuple, position: this.#positionOf(tuple) }))
      .sort((one, other) => comparePositions(one.position, other.position, this.query.order))
      .slice(0, this.query.max)
      .map(({ tuple }) => tuple);
    this.#foundBytes = this.#found.reduce((sum, tuple) => sum + contentBytes(tuple), 0);
  }

  #positionOf({ id, bytes }: StoredTuple): Position {
    const { order } = this.query;
    return { id, key: order === undefined ? noKey : sortKey(order, bytes, offsets.scan(bytes)) };
  }

  #answer(): Answer {
    const tuples = this.#found;
    const { max, order } = this.query;
    const last = tuples.at(-1);
    if (this.#returns === 'value') {
      const isThere = last && order && locate(order.field, last.bytes, offsets.scan(last.bytes));
      const value = isThere ? last.bytes.slice(located.start, located.end) : undefined;
      return { kind: 'aggregated', value: value?.[0] === StoredTag.NULL ? undefined : value };
    }
    if (last === undefined) return { kind: 'nothing' };
    if (tuples.length > 1 && this.#foundBytes > answerTupleBytesMax) return answerTooLarge(max);
    if (this.#returns === undefined || tuples.length < max)
      return { kind: 'found', tuples, delivery: undefined };
    return { kind: 'found', tuples, delivery: undefined, next: this.#positionOf(last) };
  }

  protected override end(answer: Answer): void {
    this.abandon();
    const isTooLarge = isFailure(answer) && answer.reason === 'REQUEST_TOO_LARGE';
    super.end(isTooLarge ? answerTooLarge(this.query.max) : answer);
  }

  #withdrawFrom(partition: PartitionId): void {
    if (this.#phase === 'collecting' || this.open.get(partition) === undefined) return;
    this.ports.send(partition, this.messageTo(partition, this.number, true));
  }
}

/**
 * Counts the matches in one partition, or in all partitions that can contain a match. Each
 * partition counts at a different time.
 */
export class CountCall extends SearchCall {
  readonly #request: Omit<Count, 'kind' | 'call'>;
  readonly #searches: PartitionSearch[] = [];
  #count = 0;
  readonly #sum = new ExactSum();

  constructor(
    ports: CallPorts,
    number: CallId,
    partitions: readonly PartitionId[],
    request: Omit<Count, 'kind' | 'call'>,
  ) {
    super(ports, number, partitions);
    this.#request = request;
  }

  protected override messageTo(_: PartitionId, call: CallId): ToLeader {
    return { kind: 'count', call, ...this.#request };
  }

  protected override gather(message: FromLeader): Answer | undefined {
    if (message.kind !== 'counted') return undefined;
    const { partition, count, plan, sum } = message;
    this.#count += count;
    if (sum !== undefined) {
      this.#sum.add(numberOf(decodeValue(sum)) ?? 0);
      return { kind: 'aggregated', value: encodeValue(this.#sum.value) };
    }
    if (this.#request.explains !== true) return { kind: 'counted', count: this.#count };
    if (plan !== undefined) this.#searches.push({ partition, matches: count, ...plan });
    return { kind: 'counted', count: this.#count, searches: this.#searches };
  }
}
