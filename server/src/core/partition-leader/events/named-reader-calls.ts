/**
 * Creates, lists and removes named readers, and turns their events into tuples (protocol R1). Workers then
 * handle those like other jobs, so nothing here knows about consumers.
 */
import { initialPartitionOf } from '@tuplet/proto';
import type { PartitionId, RouterId, SpaceId } from '../../../base/ids.ts';
import type { ReaderRequest, ReaderState } from '../../../schema/gen/coordination.ts';
import type { NewTuple, ReaderChange } from '../../../schema/gen/log.ts';
import type { NamedReader } from '../../partition/events/named-readers.ts';
import { isDropped, lackOfRoom, spaceDropped, tooManyDeliveries } from '../context/admission.ts';
import type { LeaderContext } from '../context/leader-context.ts';
import type { OutboxMessages } from '../tuples/outbox-delivery.ts';
import { EventTuples } from './event-tuples.ts';

/**
 * How many bytes of events a partition keeps for named readers while their space or node is full,
 * unless the space has another limit. Enough for about 80,000 small events.
 */
const readerBytesDefault: number = 32 * 1_048_576;
/** Events wait while the outbox has this many bytes, because they need less memory than their tuples. */
const outboxBytesMax = 4_194_304;

export class ReaderCalls {
  readonly #context: LeaderContext;
  readonly #outboxMessages: OutboxMessages;
  /** When each reader was served last. The one that has waited longest is next. */
  readonly #turns = new WeakMap<NamedReader, number>();
  /** `NamedReaders.changes` when the leader last looked for events. */
  #seenChanges = -1;

  constructor(context: LeaderContext, outboxMessages: OutboxMessages) {
    this.#context = context;
    this.#outboxMessages = outboxMessages;
  }

  ask(from: RouterId, message: ReaderRequest): void {
    const { call, space, request } = message;
    const { ports, state } = this.#context;
    const answer = (): void => this.#answer(from, message);
    if (isDropped(this.#context, space)) this.#context.answer(from, call, spaceDropped);
    else if (request.kind === 'list') ports.confirm(answer);
    else if (request.kind === 'delete') {
      this.#log(space, request);
      answer();
    } else {
      const known = state.readers.get(space, request.options.name);
      const full = lackOfRoom(this.#context);
      if (known !== undefined && known.options.id >= request.options.id) ports.confirm(answer);
      else if (full) this.#context.answer(from, call, { ...full, kind: 'rejected' });
      else {
        this.#log(space, request);
        answer();
      }
    }
  }

  /** Call it at the end of each turn. Logs the tuples of new events, as far as there is room. */
  flush(): void {
    const { state, ports, limits } = this.#context;
    if (state.readers.changes === this.#seenChanges || !ports.hasRoom()) return;
    this.#seenChanges = state.readers.changes;
    if (state.outbox.bytes > outboxBytesMax) return;
    const due = [...state.readers.spaces].flatMap(([space, { readers }]) =>
      [...(this.#isFull(space) ? [] : readers.values())]
        .filter((reader) => reader.count > 0)
        .map((reader) => ({ space, reader, turn: this.#turns.get(reader) ?? 0 })),
    );
    let bytesLeft = limits.batchBytesMax;
    for (const { space, reader } of due.sort((one, other) => one.turn - other.turn)) {
      if (bytesLeft <= 0 || !ports.hasRoom()) return;
      this.#turns.set(reader, this.#context.nextSerial());
      bytesLeft -= this.#write(space, reader);
    }
  }

  /** Semantics 12.6: lets readers overflow whose events have no room, and logs limits that have changed. */
  tick(): void {
    this.#seenChanges = -1;
    const { state, ports } = this.#context;
    for (const [space, { bytes, bytesMax, mapTimestampMs }] of state.readers.spaces) {
      const limit = this.#bytesMax(space);
      const isNew = limit !== bytesMax && mapTimestampMs <= ports.map.timestampMs;
      const mustLog = bytes > limit ? this.#isFull(space) : isNew;
      if (mustLog && ports.hasRoom()) this.#log(space, undefined);
    }
  }

  #isFull(space: SpaceId): boolean {
    const { ports } = this.#context;
    return ports.full() !== undefined || ports.exceedsQuota(space);
  }

  /** Logs one batch of a reader's events. Returns their size in bytes. */
  #write(space: SpaceId, reader: NamedReader): number {
    const { ports, limits, partition: source } = this.#context;
    const record = ports.map.spaceById(space);
    if (record === undefined) return 0;
    // Not kept, because a compiled template can need 60 times its size in each partition.
    const maker = new EventTuples(record, source, reader.options);
    const tuples: NewTuple[] = [];
    let [bytes, through] = [0, 0];
    for (let at = 0; at < limits.batchTuplesMax; at += 1) {
      const event = reader.at(at);
      if (event === undefined || (at > 0 && bytes + event.record.length > limits.batchBytesMax))
        break;
      bytes += event.record.length;
      through = event.number;
      const tuple = maker.tupleOf(event.record, this.#context.comparisons);
      if (tuple !== undefined) tuples.push(tuple);
    }
    // Y8: if the slot has moved, all events are forwarded, so none overtakes another.
    const partition = initialPartitionOf(
      maker.slot,
      ports.map.lineage.initialPartitions,
    ) as PartitionId;
    const written = tuples.length > 0 ? { partition, tuples } : undefined;
    const { name, id } = reader.options;
    this.#log(space, { kind: 'advance', name, id, through, written });
    return bytes;
  }

  #log(space: SpaceId, change: ReaderChange | undefined): void {
    const { timestampMs: mapTimestampMs } = this.#context.ports.map;
    const bytesMax = this.#bytesMax(space);
    this.#context.apply({ kind: 'reader', space, bytesMax, mapTimestampMs, change });
  }

  #bytesMax(space: SpaceId): number {
    const { budgets, ports } = this.#context;
    const share = budgets.shareBytes(space);
    return ports.map.quotas.get(space)?.readerBytesMax ?? Math.min(readerBytesDefault, share);
  }

  /** Waits for the tuples in the outbox, because the router counts or removes them next. */
  #answer(from: RouterId, { call, space, request }: ReaderRequest): void {
    const { readers: known = [], bytesMax = 0 } =
      this.#context.state.readers.spaces.get(space) ?? {};
    const readers = [...known.values()]
      .filter(({ options }) => request.kind !== 'create' || options.name === request.options.name)
      .map(({ options, overflowed, count: events, bytes }): ReaderState => {
        return { options, overflowed, events, bytes, oldestMs: 0, bytesMax };
      });
    const answer = { kind: 'readers', readers } as const;
    const send = (): void => this.#context.answer(from, call, answer);
    if (request.kind === 'create') send();
    else if (!this.#outboxMessages.whenAllDelivered(send))
      this.#context.answer(from, call, tooManyDeliveries);
  }
}
