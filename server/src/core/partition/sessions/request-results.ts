/**
 * Stores the results of requests without a session, so that a retry gets the same answer (semantics
 * 4.16). Their age and size are limited, and every replica removes the same ones. They are stored
 * as bytes, because a partition can have 100,000 of them.
 */

import { type Hash64, hashInto, NumberMap, Reader, Writer } from '@tuplet/proto';
import { assert, present } from '../../../base/assert.ts';
import { DeadlineHeap } from '../../../base/deadline-heap.ts';
import type { SpaceId, TimestampMs } from '../../../base/ids.ts';
import { outageMsMax, type StateLimits } from '../../../base/limits.ts';
import { decodeMessage, enter, leave } from '../../../base/wire-fields.ts';
import { type RequestOperation, readRequestOperation } from '../../../schema/gen/log.ts';
import type { Result } from '../../../schema/gen/results.ts';
import {
  type RequestResult,
  readRequestResult,
  writeRequestResult,
} from '../../../schema/gen/snapshot.ts';
import { ByteLog, type ByteLogCut, recordsOf } from '../store/byte-log.ts';

type RequestResultLimits = Pick<
  StateLimits,
  'requestResultMs' | 'requestResultBytesMax' | 'requestResultYoungMs'
>;

/** The level and the timestamp of the entry that is being applied. */
interface EntryStamp {
  readonly level: number;
  readonly timestampMs: TimestampMs;
}

/** A new leader's clock has jumped if it skips this share of a result's lifetime. An election alone takes less. */
const jumpShare = 1 / 10;

/** How much more memory young results can use. */
const youngFactor = 4;

/**
 * How many old results one entry can remove. After an idle time there may be 100,000, which would
 * take a quarter of a second.
 */
const forgottenMax = 256;
/**
 * Maximum number of shares. Each user has one in each space. If there would be more, several users
 * use the same share.
 */
const sharesMax = 1_024;

/** Memory of a result in the table that finds it, in bytes. */
const indexBytes = 96;

const keys = new Writer(256);
const hash: Hash64 = { low: 0, high: 0 };

/** The stored results of a partition. */
export class RequestResults {
  readonly #limits: RequestResultLimits;
  /** Has no empty shares. Every replica has the same order, and so does a snapshot. */
  readonly #shares = new Map<number, Share>();
  /** When the oldest result of each share was stored. */
  readonly #oldest = new DeadlineHeap();
  /** The same times, negated. It finds those in the future, which are from before the clock was set back. */
  readonly #negated = new DeadlineHeap();
  /** Memory of the results in each space, in bytes. */
  readonly #held = new NumberMap<number>();
  readonly #writer = new Writer();
  #bytes = 0;
  /**
   * The timestamp to which the clock last jumped. 0: never. Clients may not have been able to retry yet, so no result
   * is too old until `requestResultMs` after it. A merge after an outage of the child counts as a jump.
   */
  jumpedAtMs: TimestampMs | 0 = 0;

  constructor(limits: RequestResultLimits) {
    this.#limits = limits;
  }

  get count(): number {
    return this.#sumOf((share) => share.count);
  }

  /** Size of the encoded results, in bytes. */
  get bytes(): number {
    return this.#bytes;
  }

  /**
   * When an idle partition must apply an entry to remove old results. Infinity if there are none.
   * By then the oldest result is twice as old as its limit, so that one entry removes many. After a jump, entries keep
   * the clock moving. Otherwise each election would look like another jump, and could keep the results forever.
   */
  forgetMs(timestampMs: TimestampMs): number {
    const { requestResultMs } = this.#limits;
    const keptUntilMs = this.jumpedAtMs + requestResultMs;
    if (timestampMs < keptUntilMs && this.#shares.size > 0)
      return Math.min(keptUntilMs, timestampMs + (jumpShare * requestResultMs) / 2);
    const hasFutureResult = -this.#negated.nextMs > timestampMs;
    return hasFutureResult ? timestampMs : this.#oldest.nextMs + 2 * requestResultMs;
  }

  /** Memory used, in bytes. */
  get heldBytes(): number {
    return this.#sumOf((share) => share.heldBytes);
  }

  /** Approximate memory of the results in a space, in bytes. */
  heldFor(space: SpaceId): number {
    return this.#held.get(space) ?? 0;
  }

  /** Returns the stored result of a request, if any. Large tuples have no content. */
  get(request: RequestOperation): Result | undefined {
    return this.#shares.get(shareOf(request))?.get(request)?.result;
  }

  /** Stores the result of a new request, at the level of the entry that contains it. */
  add(request: RequestOperation, { level, timestampMs }: EntryStamp, result: Result): void {
    this.#append(this.#encode({ request, timestampMs, result }, level), request, timestampMs);
  }

  /**
   * Call it for a leader's first entry. `lastMs` is the timestamp of the previous entry. The clock can jump between
   * the two, after an outage or if wall clocks are wrong (semantics 4.24).
   */
  noticeLeader(lastMs: number, timestampMs: TimestampMs): void {
    if (!this.#isJump(lastMs, timestampMs)) return;
    this.jumpedAtMs = timestampMs;
    // A node that always runs for less than `requestResultMs` would keep its results forever.
    for (;;) {
      const key = this.#oldest.takeDue(lastMs - outageMsMax);
      if (key === undefined) return;
      this.#cutFirst(key);
    }
  }

  #isJump(fromMs: number, toMs: number): boolean {
    return toMs - fromMs >= jumpShare * this.#limits.requestResultMs;
  }

  /**
   * Call it after a command was applied. If the results are too large, removes the oldest ones of the
   * largest share, so that no user shortens the memory of others. Also removes some of those that
   * are too old.
   */
  endEntry(timestampMs: TimestampMs): void {
    const { requestResultMs, requestResultBytesMax, requestResultYoungMs } = this.#limits;
    const oldMs = timestampMs - requestResultYoungMs;
    for (let each = 0; this.#bytes > requestResultBytesMax; each += 1) {
      const key = this.#largest();
      const isYoung = (this.#shares.get(key)?.oldestTimestampMs ?? 0) > oldMs;
      const canStay = isYoung || each >= forgottenMax;
      if (canStay && this.#bytes <= requestResultBytesMax * youngFactor) break;
      this.#cutFirst(key);
    }
    if (timestampMs - this.jumpedAtMs < requestResultMs) return;
    for (let each = 0; each < forgottenMax; each += 1) {
      // A result from the future is older than the last jump. It must not block the removal of later ones.
      const key =
        this.#oldest.takeDue(timestampMs - requestResultMs) ??
        this.#negated.takeDue(-timestampMs - 1);
      if (key === undefined) return;
      this.#cutFirst(key);
    }
  }

  /** Removes the older results of the request's user and space: half of them, or `forgottenMax`. */
  forgetOldest(request: RequestOperation): void {
    const key = shareOf(request);
    const count = Math.min(forgottenMax, Math.floor((this.#shares.get(key)?.count ?? 0) / 2));
    for (let each = 0; each < count; each += 1) this.#cutFirst(key);
  }

  /** The encoded results, for a snapshot or a hash. */
  cut(): readonly ByteLogCut[] {
    return [...this.#shares.values()].map((share) => share.cut());
  }

  /** Loading: adds an encoded result. Throws DecodeError if it is invalid. Add the oldest first. */
  load(record: Uint8Array): void {
    const { request, timestampMs } = decode(record);
    this.#append(record, request, timestampMs);
  }

  /** The encoded results for a merge. The parent does not know `jumpedAtMs`, so none is dated earlier. */
  forParent(level: number): Uint8Array[] {
    const results = this.cut().flatMap((share) => Array.from(recordsOf(share), decode));
    return results.map((each) => {
      const timestampMs = Math.max(each.timestampMs, this.jumpedAtMs) as TimestampMs;
      return this.#encode({ ...each, timestampMs }, level).slice();
    });
  }

  /**
   * Adds a result from `forParent`, unless it was too old when the child closed. It counts as new, because the child's
   * clock may differ, and its clients may not have been able to retry since. A result that is here already is kept
   * longer only if the child had an outage. Otherwise frequent merges would keep all results forever.
   */
  inherit(record: Uint8Array, closedAtMs: TimestampMs, entry: EntryStamp): void {
    const { request, timestampMs, result } = decode(record);
    if (closedAtMs - timestampMs >= this.#limits.requestResultMs) return;
    const own = this.#shares.get(shareOf(request))?.get(request);
    if (own === undefined) {
      this.add(request, entry, result);
      return;
    }
    const wasDownBeforeClosing =
      timestampMs > this.jumpedAtMs && this.#isJump(own.timestampMs, timestampMs);
    const wasDownAfterClosing = this.#isJump(closedAtMs, entry.timestampMs);
    if (wasDownBeforeClosing || wasDownAfterClosing) this.jumpedAtMs = entry.timestampMs;
  }

  /** Checks that every result can be found and that the limit is met. Expensive, for tests. */
  verify(): void {
    const shares = [...this.#shares.values()];
    for (const share of shares) share.verify();
    assert(this.#sumOf(({ bytes }) => bytes) === this.#bytes, 'wrong size of results');
    const bytesMax = this.#limits.requestResultBytesMax * youngFactor;
    assert(this.#bytes <= bytesMax, 'the results exceed their limit');
    const oldest = Math.min(...shares.map(({ oldestTimestampMs }) => oldestTimestampMs));
    assert(oldest === this.#oldest.nextMs, 'wrong timestamp of the oldest result');
  }

  /** The bytes are valid until the next call. */
  #encode(result: RequestResult, level: number): Uint8Array {
    const writer = this.#writer;
    writer.reset();
    writer.level = level;
    writeRequestResult(writer, result);
    return writer.view();
  }

  #sumOf(numberOf: (share: Share) => number): number {
    let sum = 0;
    for (const share of this.#shares.values()) sum += numberOf(share);
    return sum;
  }

  #append(record: Uint8Array, request: RequestOperation, timestampMs: TimestampMs): void {
    const key = shareOf(request);
    const share = this.#shares.get(key) ?? new Share();
    this.#shares.set(key, share);
    if (share.count === 0) this.#setOldest(key, timestampMs);
    share.append(record, request);
    this.#count(request, record.length, 1);
  }

  #count({ space }: RequestOperation, bytes: number, by: 1 | -1): void {
    this.#bytes += by * bytes;
    const held = this.heldFor(space) + by * (bytes + indexBytes);
    if (held === 0) this.#held.delete(space);
    else this.#held.set(space, held);
  }

  #largest(): number {
    let largest = { key: 0, bytes: 0 };
    for (const [key, { bytes }] of this.#shares)
      if (bytes > largest.bytes) largest = { key, bytes };
    return largest.key;
  }

  /** Removes the oldest result of a share. */
  #cutFirst(key: number): void {
    const share = present(this.#shares.get(key), 'there must be a result to remove');
    const { bytes } = share;
    const request = share.cutFirst();
    this.#count(request, bytes - share.bytes, -1);
    if (share.count > 0) this.#setOldest(key, share.oldestTimestampMs);
    else for (const table of [this.#oldest, this.#negated, this.#shares]) table.delete(key);
  }

  #setOldest(key: number, timestampMs: number): void {
    this.#oldest.set(key, timestampMs);
    this.#negated.set(key, -timestampMs);
  }
}

/** The results of one user in one space, and of others with the same hash. */
class Share {
  readonly #log = new ByteLog();
  /** The log position of each result, by the hash of its request. */
  readonly #positions = new NumberMap<number>();
  /** The same for requests whose hash another one already had. A client can look for such ids. */
  readonly #others = new Map<string, number>();

  get count(): number {
    return this.#log.count;
  }

  get bytes(): number {
    return this.#log.payloadBytes;
  }

  get oldestTimestampMs(): number {
    return decodeHead(this.#log.at(this.#log.first)).timestampMs;
  }

  get heldBytes(): number {
    return this.#log.heldBytes;
  }

  get(request: RequestOperation): RequestResult | undefined {
    const name = nameOf(request);
    const position = this.#others.get(name) ?? this.#positions.get(hashOf(request));
    if (position === undefined) return undefined;
    const found = decode(this.#log.at(position));
    return nameOf(found.request) === name ? found : undefined;
  }

  cut(): ByteLogCut {
    return this.#log.cut();
  }

  verify(): void {
    let count = 0;
    for (let at = this.#log.first; at < this.#log.end; at = this.#log.next(at)) {
      const { request } = decodeHead(this.#log.at(at));
      const found = this.#others.get(nameOf(request)) ?? this.#positions.get(hashOf(request));
      assert(found === at, 'a request id must lead to its result');
      count += 1;
    }
    assert(count === this.#log.count && count > 0, 'wrong number of results');
    const found = this.#positions.size + this.#others.size;
    assert(found === count, 'the tables must contain only the results');
  }

  append(record: Uint8Array, request: RequestOperation): void {
    const hash = hashOf(request);
    const position = this.#log.append(record);
    if (this.#positions.has(hash)) this.#others.set(nameOf(request), position);
    else this.#positions.set(hash, position);
  }

  /** Removes the oldest result, and returns its request. */
  cutFirst(): RequestOperation {
    const { first } = this.#log;
    const { request } = decodeHead(this.#log.at(first));
    const hash = hashOf(request);
    if (this.#positions.get(hash) === first) this.#positions.delete(hash);
    else this.#others.delete(nameOf(request));
    this.#log.cutFirst();
    return request;
  }
}

function shareOf({ space, user = '0' }: RequestOperation): number {
  return (Number.parseInt(user.slice(0, 8), 16) + space) % sharesMax;
}

function nameOf({ requestId, space, user = '' }: RequestOperation): string {
  return `${requestId} ${space} ${user}`;
}

/** Hashes a request to 53 bits. */
function hashOf({ requestId, space, user = '' }: RequestOperation): number {
  keys.reset();
  keys.string(requestId);
  keys.string(user);
  keys.uint32(space);
  hashInto(keys.bytes, 0, keys.position, hash);
  return (hash.high % 2 ** 21) * 2 ** 32 + hash.low;
}

function decodeHead(record: Uint8Array): Omit<RequestResult, 'result'> {
  const reader = new Reader(record);
  reader.tag();
  const end = enter(reader);
  const request = readRequestOperation(reader);
  leave(reader, end);
  reader.tag();
  return { request, timestampMs: reader.uint64() as TimestampMs };
}

/** Decodes a result without sharing memory with the record. */
function decode(record: Uint8Array): RequestResult {
  return decodeMessage(readRequestResult, record.slice());
}
