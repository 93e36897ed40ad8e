/**
 * Reads the events of a partition for notify streams, and continues on another replica if one
 * fails.
 */
import type { Cancel, Clock } from '../../../base/environment.ts';
import type { LogIndex, NodeId, PartitionId, SpaceId } from '../../../base/ids.ts';
import { DurableReader, durableCut, positionMax } from '../../../core/partition/durable-reader.ts';
import { placeOf } from '../../../core/partition/events/event-codec.ts';
import { comparePlaces } from '../../../core/partition/events/event-log.ts';
import {
  allListed,
  type NextRead,
  type ReadPlace,
} from '../../../core/partition/notify-listing.ts';
import type { EventsOutcome, Listing } from '../../../schema/gen/coordination.ts';
import type { EventPlace } from '../../../schema/gen/results.ts';
import type { EventHost } from '../requests/handlers.ts';
import type { PeerRpc } from '../requests/peer-rpc.ts';
import type { EventReader, EventsBounds } from './event-sources.ts';
import type { IndexAnswer } from './replica-ages.ts';

/** Pause before a node asks for events again if no replica was available, in ms. */
const eventsAgainMs = 100;
/**
 * If no replica can provide events of a partition for this long, the notify stream ends, in ms.
 * Many times longer than an election.
 */
const eventsUnavailableMs = 10_000;

/** Functions to find and read event logs. */
export interface EventsSources {
  readonly clock: Clock;
  readonly host: EventHost;
  readonly invoke: PeerRpc['invoke'];
  /**
   * Whether the local replica can be read. It must be a voter, because only voters receive every
   * committed entry.
   */
  readonly isOwn: (partition: PartitionId) => boolean;
  /** Whether the partition has no other replica with a vote. */
  readonly isOnlyVoter: (partition: PartitionId) => boolean;
  /** Reachable nodes that have a replica, the best first. */
  readonly others: (partition: PartitionId) => readonly NodeId[];
  /** Asks the partition's leader for the revision of its committed index (ReadIndex). */
  readonly readRevision: (partition: PartitionId, answer: IndexAnswer, space: SpaceId) => void;
  /** Calls `run` when replicas may have been added or removed. */
  readonly onChange: (run: () => void) => Cancel;
}

/**
 * Reads one partition's event log: from the local replica if there is one, otherwise from another
 * node, one page at a time. If that node fails, it continues on the next one from the same
 * position.
 */
export class ClusterEventReader implements EventReader {
  readonly #sources: EventsSources;
  readonly #partition: PartitionId;
  readonly #space: SpaceId;
  readonly #wake: () => void;
  readonly #pageBytes: number;
  readonly #cancelChange: Cancel;
  readonly #ownReader = new DurableReader();
  #cancelOwn: Cancel | undefined;
  #cancelAgain: Cancel = () => undefined;
  /** The last answer. Events and tuples that were read from it are skipped. */
  #page: NextRead | undefined;
  #isAsking = false;
  // Invariant: while this is set, the reader keeps retrying.
  /** When the first request failed after the last answer; undefined while nodes answer. */
  #silentSinceMs: number | undefined;
  #attempt = 0;
  #isClosed = false;

  constructor(
    sources: EventsSources,
    partition: PartitionId,
    wake: () => void,
    pageBytes: number,
    space: SpaceId,
  ) {
    this.#space = space;
    this.#sources = sources;
    this.#partition = partition;
    this.#pageBytes = pageBytes;
    this.#wake = wake;
    this.#cancelChange = sources.onChange(() => {
      // The local replica may have been replaced.
      this.#cancelOwn?.();
      this.#cancelOwn = undefined;
      wake();
    });
  }

  bounds(after: EventPlace | undefined, answer: (bounds: EventsBounds | undefined) => void): void {
    const own = this.#own();
    if (own !== undefined && after !== undefined && after.revision <= this.#durable) {
      answer(boundsUpTo(this.#durable, durableCut(own, this.#durable)));
    } else this.#decided(after, answer);
  }

  /**
   * Gets the end of the event log from the leader, because the replica being read may not have the
   * client's latest writes yet. `beyondSinceMs`: since when the leader has reported a log that ends
   * before `after`.
   */
  #decided(
    after: EventPlace | undefined,
    answer: (bounds: EventsBounds | undefined) => void,
    beyondSinceMs?: number,
  ): void {
    const { clock, readRevision, isOnlyVoter } = this.#sources;
    const decide: IndexAnswer = (revision) => {
      if (this.#isClosed) return;
      if (revision === undefined) {
        this.#silentSinceMs ??= clock.monotonicMs();
        if (this.#isUnavailable) answer(undefined);
        else this.#later(() => this.#decided(after, answer, beyondSinceMs));
        return;
      }
      const nowMs = clock.monotonicMs();
      const sinceMs = beyondSinceMs ?? nowMs;
      const isBeyond = after !== undefined && after.revision > revision;
      // The reader may have received events from a leader that had not fsynced them. Conclude that
      // they are lost only if the log stays shorter for `eventsUnavailableMs`. Without other
      // voters they are certainly lost, and new events could soon take their positions.
      if (isBeyond && !isOnlyVoter(this.#partition) && nowMs - sinceMs < eventsUnavailableMs)
        this.#later(() => this.#decided(after, answer, sinceMs));
      else this.#cut((cut) => answer(cut && boundsUpTo(revision, cut)));
    };
    readRevision(this.#partition, decide, this.#space);
  }

  #cut(answer: (cut: EventPlace | undefined) => void): void {
    const own = this.#own();
    if (own !== undefined) {
      answer(durableCut(own, this.#durable));
      return;
    }
    this.#invoke(undefined, (outcome) => {
      if (outcome?.kind === 'cut') answer(outcome.place);
      else if (this.#isUnavailable) answer(undefined);
      else this.#later(() => this.#cut(answer));
    });
  }

  read(
    after: ReadPlace,
    eventsMax: number,
    bytesMax: number,
    listing?: Listing,
  ): NextRead | 'unavailable' {
    const own = this.#own();
    if (own !== undefined)
      return this.#ownReader.read(own, this.#durable, after, listing, [eventsMax, bytesMax]);
    this.#page = unreadOf(this.#page, after, listing);
    if (this.#page !== undefined) return this.#page;
    if (this.#isUnavailable) return 'unavailable';
    if (!this.#isAsking) this.#fetch(after, listing);
    return { kind: 'events', records: [] };
  }

  close(): void {
    this.#isClosed = true;
    this.#cancelChange();
    this.#cancelOwn?.();
    this.#cancelAgain();
  }

  /** The local replica, if it can be read. Subscribes to its changes. */
  #own(): ReturnType<EventHost['stateOfPartition']> | undefined {
    const { host, isOwn } = this.#sources;
    const partition = this.#partition;
    if (!isOwn(partition) || !host.hasReplica(partition)) return undefined;
    this.#cancelOwn ??= host.onApplied(partition, this.#wake);
    this.#silentSinceMs = undefined;
    return host.stateOfPartition(partition);
  }

  /** The revision up to which the local replica can be read. */
  get #durable(): LogIndex {
    return this.#sources.host.durableRevision(this.#partition);
  }

  get #isUnavailable(): boolean {
    const sinceMs = this.#silentSinceMs;
    if (sinceMs === undefined) return false;
    return this.#sources.clock.monotonicMs() - sinceMs >= eventsUnavailableMs;
  }

  #invoke(
    after: ReadPlace | undefined,
    hear: (outcome: EventsOutcome | undefined) => void,
    listing?: Listing,
  ): void {
    const { invoke, others } = this.#sources;
    const nodes = others(this.#partition);
    const node = nodes[this.#attempt % Math.max(1, nodes.length)];
    this.#isAsking = true;
    const answered = (outcome: EventsOutcome | undefined): void => {
      this.#isAsking = false;
      if (this.#isClosed) return;
      if (outcome !== undefined) {
        this.#silentSinceMs = undefined;
        this.#attempt = 0;
      } else {
        this.#silentSinceMs ??= this.#sources.clock.monotonicMs();
        this.#attempt += 1;
      }
      hear(outcome);
    };
    if (node === undefined) answered(undefined);
    else {
      const layout = after?.layout || undefined;
      const what = {
        partition: this.#partition,
        after,
        bytesMax: this.#pageBytes,
        listing,
        layout,
      };
      invoke(node, { kind: 'read-events', ...what }, (found) => answered(found?.outcome));
    }
  }

  /**
   * Requests the events after a position, and retries by itself. If it left the retries to the
   * consumer, the consumer's pauses would count as time without an answer.
   */
  #fetch(after: ReadPlace, listing: Listing | undefined): void {
    const heard = (outcome: EventsOutcome | undefined): void => {
      if (outcome !== undefined && outcome.kind !== 'cut') this.#page = outcome;
      else {
        this.#later(() => (this.#own() === undefined ? this.#fetch(after, listing) : this.#wake()));
        if (!this.#isUnavailable) return;
      }
      this.#wake();
    };
    this.#invoke(after, heard, listing);
  }

  /** Retries after a short pause, because no node could answer. */
  #later(run: () => void): void {
    // Reads in the meantime must not send another request.
    this.#isAsking = true;
    this.#cancelAgain = this.#sources.clock.after(eventsAgainMs, () => {
      this.#isAsking = false;
      if (!this.#isClosed) run();
    });
  }
}

/** What a stream has not read yet of another node's answer. Undefined: nothing. */
function unreadOf(
  page: NextRead | undefined,
  after: ReadPlace,
  listing: Listing | undefined,
): NextRead | undefined {
  if (page?.kind === 'events') {
    const records = page.records.filter((record) => comparePlaces(placeOf(record), after) > 0);
    return records.length === 0 ? undefined : { kind: 'events', records };
  }
  if (page?.kind === 'split' && page.split.layout <= after.layout) return undefined;
  if (page?.kind === 'merge' && page.merge.layout <= after.layout) return undefined;
  if (page?.kind !== 'tuples') return page;
  // In the meantime, the stream may have read a local replica.
  const isOld = listing === undefined || page.revision < after.revision;
  if (isOld || (page.last ?? allListed) <= listing.after) return undefined;
  return { ...page, tuples: page.tuples.filter(({ id }) => id > listing.after) };
}

/**
 * The bounds of an event log that ends with all events of an entry, or at the cut if that is later.
 */
function boundsUpTo(revision: LogIndex, cut: EventPlace): EventsBounds {
  const last = { revision, position: positionMax };
  return { last: comparePlaces(last, cut) < 0 ? cut : last, cut };
}
