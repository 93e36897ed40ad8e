import { unreachable } from '../../base/assert.ts';
import type { RouterId, SpaceId } from '../../base/ids.ts';
import { notifyMessageBytes, readerBytesDefault } from '../../base/limits.ts';
import type {
  FetchEvents,
  FinishEvents,
  NumberedEvent,
  ReaderRequest,
  ReaderState,
  ReadersAnswer,
  WatchEvents,
} from '../../schema/gen/coordination.ts';
import type { ReaderChange } from '../../schema/gen/log.ts';
import { featureLevels } from '../../schema/levels.ts';
import { eventTimestampMs } from '../partition/events/event-codec.ts';
import type { NamedReader } from '../partition/events/named-readers.ts';
import { isDropped, lackOfRoom, spaceDropped, tooManyWaiters } from './admission.ts';
import type { LeaderContext } from './leader-context.ts';
import type { MapInfo } from './ports.ts';

/** How long a consumer holds a partition after its last call, in ms. As long as a session's lease. */
const holdMs = 10_000;
/**
 * How long a new leader keeps waiting events for the consumer that may have them from the last leader, in
 * ms. The SDK reports every 2 s.
 */
const takeOverMs = 4_000;

interface Asked {
  readonly from: RouterId;
  readonly message: ReaderRequest;
}

/** What only the leader knows of a reader. */
interface Use {
  readonly space: SpaceId;
  /** The consumer that has the oldest events, and until when. A new leader does not know which. */
  hold: { readonly consumer: string | undefined; readonly endMs: number } | undefined;
  /** Grows whenever a consumer fetches or finishes events. */
  turn: number;
  /** Waiting calls, by router and call. */
  readonly waiting: Map<string, Asked>;
  /** The turn at which all waiting calls were answered. Those that came later wait for another one. */
  toldTurn: number;
}

/**
 * Serves named readers (semantics §12): gives the events of a reader to one consumer at a time, and logs
 * which are done. Holds are not replicated. If a failover is slow, two consumers can have the same events,
 * but none is lost, because only the log removes events.
 */
export class ReaderCalls {
  readonly #context: LeaderContext;
  readonly #uses = new Map<NamedReader, Use>();
  #waitingCount = 0;
  /** `NamedReaders.changes` when the waiting calls were last checked. */
  #seenChanges = 0;
  #seenQuotas: MapInfo['quotas'] | undefined;
  #seenLevel = 0;

  constructor(context: LeaderContext) {
    this.#context = context;
  }

  /** Call it when the leader begins to serve. */
  load(): void {
    const hold = { consumer: undefined, endMs: this.#context.nowMs + takeOverMs };
    for (const [space, { readers }] of this.#context.state.readers.spaces)
      for (const reader of readers.values())
        if (reader.count > 0) this.#uses.set(reader, { ...unused(space), hold });
  }

  ask(from: RouterId, message: ReaderRequest): void {
    const asked = { from, message };
    const { space, request } = message;
    if (request.kind === 'watch') this.#forget(asked, request);
    if (message.cancelled) return;
    if (isDropped(this.#context, space)) {
      this.#context.answer(from, message.call, spaceDropped);
      return;
    }
    switch (request.kind) {
      case 'list':
        this.#confirmed(asked);
        return;
      case 'create': {
        const { name, id } = request.options;
        const known = this.#context.state.readers.get(space, name);
        const full = lackOfRoom(this.#context);
        if (known !== undefined && known.options.id >= id) this.#confirmed(asked);
        else if (full) this.#context.answer(from, message.call, { ...full, kind: 'rejected' });
        else this.#log(space, request, () => this.#answer(asked));
        return;
      }
      case 'delete':
        this.#log(space, request, () => this.#answer(asked));
        return;
      default:
        this.#use(asked, request);
    }
  }

  /** Call it at the end of each turn. Answers the waiting calls of readers that have changed. */
  flush(): void {
    const { changes } = this.#context.state.readers;
    if (changes === this.#seenChanges) return;
    this.#seenChanges = changes;
    for (const [reader, use] of this.#uses) this.#wake(reader, use);
  }

  /** Ends holds that have timed out, and logs limits that have changed. */
  tick(): void {
    const { ports, state } = this.#context;
    for (const [reader, use] of this.#uses) {
      if (use.hold === undefined || use.hold.endMs > this.#context.nowMs) continue;
      use.hold = undefined;
      this.#wake(reader, use);
    }
    if (state.readers.spaces.size === 0) return;
    const { quotas, level, timestampMs } = ports.map;
    if (quotas === this.#seenQuotas && level === this.#seenLevel) return;
    this.#seenLevel = level;
    this.#seenQuotas = quotas;
    for (const [space, { bytesMax, mapTimestampMs }] of state.readers.spaces)
      if (bytesMax !== this.#bytesMax(space) && mapTimestampMs <= timestampMs)
        this.#log(space, undefined, () => undefined);
  }

  /** Drops the waiting calls of a router that has disconnected. */
  dropRouter(from: RouterId): void {
    for (const { waiting } of this.#uses.values())
      for (const [key, asked] of waiting)
        if (asked.from === from && waiting.delete(key)) this.#waitingCount -= 1;
  }

  #use(asked: Asked, request: WatchEvents | FetchEvents | FinishEvents): void {
    const { space, user } = asked.message;
    const reader = this.#context.state.readers.get(space, request.name);
    if (reader?.options.id !== request.id || reader.overflowed || !canUse(user, reader)) {
      // The answer describes the reader, so the router can tell why it cannot be used.
      this.#confirmed(asked);
      return;
    }
    const use = this.#uses.get(reader) ?? unused(space);
    this.#uses.set(reader, use);
    if (request.kind === 'watch') this.#watch(asked, request, reader, use);
    else if (request.kind === 'fetch') this.#fetch(asked, request, reader, use);
    else if (request.kind === 'finish') this.#finish(asked, request, reader, use);
    else unreachable(request);
  }

  #watch(asked: Asked, { epoch, turn }: WatchEvents, reader: NamedReader, use: Use): void {
    const isKnown = epoch === this.#context.epoch && turn === use.turn;
    if (!isKnown && reader.count > 0 && use.hold === undefined) {
      this.#answer(asked, { turn: use.turn });
      return;
    }
    const rejection = tooManyWaiters(this.#context, this.#waitingCount, true);
    if (rejection !== undefined) {
      this.#context.answer(asked.from, asked.message.call, rejection);
      return;
    }
    use.waiting.set(keyOf(asked), asked);
    this.#waitingCount += 1;
    if (!isKnown) use.toldTurn = -1;
  }

  #fetch(asked: Asked, { consumer, max }: FetchEvents, reader: NamedReader, use: Use): void {
    const events: NumberedEvent[] = [];
    let bytes = 0;
    while (isFree(use, consumer) && events.length < max) {
      const event = reader.at(events.length);
      if (event === undefined) break;
      bytes += event.record.length;
      if (events.length > 0 && bytes > notifyMessageBytes) break;
      events.push({ number: event.number, record: event.record });
    }
    if (events.length > 0) this.#hold(use, consumer);
    this.#answer(asked, { events, holds: events.length > 0 });
  }

  #finish(asked: Asked, request: FinishEvents, reader: NamedReader, use: Use): void {
    const { name, id, consumer, through, continues } = request;
    const finished = (): void => {
      const isOwn = (use.hold?.consumer ?? consumer) === consumer;
      // If the reader is past `through`, another consumer has taken over.
      const holds = continues && isOwn && reader.position <= through;
      use.turn += 1;
      if (holds) this.#hold(use, consumer);
      else if (isOwn) use.hold = undefined;
      this.#answer(asked, { holds });
      this.#wake(reader, use);
    };
    if ((reader.at(0)?.number ?? Number.POSITIVE_INFINITY) > through) finished();
    else this.#log(use.space, { kind: 'advance', name, id, through }, finished);
  }

  #hold(use: Use, consumer: string): void {
    use.hold = { consumer, endMs: this.#context.nowMs + holdMs };
    use.turn += 1;
  }

  /** Answers the waiting calls if the reader has free events, or cannot be used any more. */
  #wake(reader: NamedReader, use: Use): void {
    const isGone = this.#context.state.readers.get(use.space, reader.options.name) !== reader;
    const isOver = isGone || reader.overflowed;
    if (isOver) this.#uses.delete(reader);
    else if (reader.count === 0 || use.hold !== undefined || use.toldTurn === use.turn) return;
    use.toldTurn = use.turn;
    for (const [key, asked] of use.waiting) {
      const { request } = asked.message;
      const isKnown =
        request.kind === 'watch' &&
        request.epoch === this.#context.epoch &&
        request.turn === use.turn;
      if (isKnown && !isOver) continue;
      use.waiting.delete(key);
      this.#waitingCount -= 1;
      this.#answer(asked, { turn: use.turn });
    }
  }

  /** Drops a waiting call that has ended, or that its router has sent again. */
  #forget(asked: Asked, { name }: WatchEvents): void {
    const reader = this.#context.state.readers.get(asked.message.space, name);
    const use = reader && this.#uses.get(reader);
    if (use?.waiting.delete(keyOf(asked)) === true) this.#waitingCount -= 1;
  }

  #log(space: SpaceId, change: ReaderChange | undefined, done: () => void): void {
    const { timestampMs: mapTimestampMs } = this.#context.ports.map;
    const bytesMax = this.#bytesMax(space);
    this.#context.propose({ kind: 'reader', space, bytesMax, mapTimestampMs, change }, () => {
      // The limit has changed while this entry was in flight. Make `tick` compare it again.
      if (bytesMax !== this.#bytesMax(space)) this.#seenQuotas = undefined;
      done();
    });
  }

  #bytesMax(space: SpaceId): number {
    const { budgets, ports } = this.#context;
    const share =
      ports.map.level < featureLevels.spaceBudgets ? readerBytesDefault : budgets.shareBytes(space);
    return ports.map.quotas.get(space)?.readerBytesMax ?? Math.min(readerBytesDefault, share);
  }

  /** Answers once it is certain that no newer leader knows more. */
  #confirmed(asked: Asked): void {
    this.#context.ports.confirm(() => this.#answer(asked));
  }

  #answer({ from, message }: Asked, more: Partial<ReadersAnswer> = {}): void {
    const { call, space, user, request } = message;
    const kept = this.#context.state.readers.spaces.get(space);
    const found =
      request.kind === 'list'
        ? [...(kept?.readers.values() ?? [])].filter((reader) => canUse(user, reader))
        : [kept?.readers.get(request.kind === 'create' ? request.options.name : request.name)];
    const readers = found.flatMap((reader) => (reader ? stateOf(reader, kept?.bytesMax ?? 0) : []));
    const nothing = { events: [], holds: false, turn: 0 };
    this.#context.answer(from, call, { ...nothing, ...more, kind: 'readers', readers });
  }
}

function unused(space: SpaceId): Use {
  return { space, hold: undefined, turn: 0, waiting: new Map(), toldTurn: -1 };
}

function keyOf({ from, message }: Asked): string {
  return `${from} ${message.call}`;
}

function canUse(user: string | undefined, { options }: NamedReader): boolean {
  return user === undefined || user === options.owner;
}

function isFree({ hold }: Use, consumer: string): boolean {
  return hold === undefined || hold.consumer === consumer;
}

function stateOf(reader: NamedReader, bytesMax: number): ReaderState {
  const { options, overflowed, count: events, bytes } = reader;
  const oldest = reader.at(0);
  const oldestMs = oldest === undefined ? 0 : eventTimestampMs(oldest.record);
  return { options, overflowed, events, bytes, oldestMs, bytesMax };
}
