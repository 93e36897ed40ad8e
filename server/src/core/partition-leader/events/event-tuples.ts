/**
 * Turns the events of a named reader into tuples (semantics 12.2):
 *
 *     ['tuplet/event', name, kind, tuple, old, details]
 */

import {
  compileTemplate,
  ELEMENT_TAG,
  encodeTuple,
  eventTag,
  FieldOffsets,
  isCanonicalTuple,
  isProblem,
  limits,
  type Meter,
  matchTuple,
  StoredTag,
  type Template,
  Timestamp,
  type Value,
  Writer,
} from '@tuplet/proto';
import { assert } from '../../../base/assert.ts';
import type { PartitionId, Slot } from '../../../base/ids.ts';
import type { NewTuple, ReaderOptions } from '../../../schema/gen/log.ts';
import type { SpaceRecord } from '../../../schema/gen/map.ts';
import { reasonText } from '../../../schema/job-reasons.ts';
import { decodeEvent, type SpaceEvent, tuplesIn } from '../../partition/events/event-codec.ts';
import { eventSlot } from '../search/job-queues/queued-definitions.ts';

const offsets = new FieldOffsets();
const anySize = { tupleBytesMax: limits.storedBytesMax };
/** A tuple cannot store a time after the year 2262, but a copy or a wrong clock can have one. */
const timestampMsMax = 9_200_000_000_000;
const nullField = encodeTuple([null], limits);

/** Makes the tuples of one reader, for the events of one partition. */
export class EventTuples {
  /** The slot of all these tuples. */
  readonly slot: Slot;
  readonly #source: PartitionId;
  readonly #name: string;
  readonly #readerId: number;
  readonly #template: Template | undefined;

  constructor(space: SpaceRecord, source: PartitionId, { name, id, template }: ReaderOptions) {
    const compiled = template && compileTemplate(template);
    assert(!isProblem(compiled), 'the router must check the template of a reader');
    this.slot = eventSlot(space);
    this.#source = source;
    this.#name = name;
    this.#readerId = id;
    this.#template = compiled;
  }

  /** Undefined if the encoded event does not match the reader's template. */
  tupleOf(record: Uint8Array, meter: Meter): NewTuple | undefined {
    const template = this.#template;
    if (
      template &&
      !tuplesIn(record).some((each) => matchTuple(template, each, offsets.scan(each), meter))
    )
      return undefined;
    const event = decodeEvent(record);
    const { tuple, old } = event;
    const hasOld =
      old !== undefined && tuple.bytes.length + old.bytes.length <= limits.tupleBytesMax;
    const writer = new Writer(record.length + 512);
    writer.raw(encodeTuple([eventTag, this.#name, event.kind], limits));
    writer.raw(asField(tuple.bytes));
    writer.raw(hasOld ? asField(old.bytes) : nullField);
    writer.raw(encodeTuple([this.#detailsOf(event)], limits));
    return {
      slot: this.slot,
      bytes: writer.view(),
      leaseMs: undefined,
    };
  }

  #detailsOf({ place, slot, timestampMs, tuple, reason, outcome }: SpaceEvent): Value {
    const { id, revision, state, deliveries, failures = 0, writtenAtMs } = tuple;
    const details: Record<string, Value> = {
      reader: this.#readerId,
      at: timestampOf(timestampMs),
      place: [this.#source, place.revision, place.position],
      slot,
      id,
      revision,
      state,
      deliveries,
      failures,
      writtenAt: timestampOf(writtenAtMs),
      ...(reason !== undefined && { reason: reasonText(reason) }),
      ...(outcome !== undefined && { outcome }),
    };
    return new Map(Object.entries(details));
  }
}

function timestampOf(ms: number): Timestamp {
  return Timestamp.fromMilliseconds(Math.min(ms, timestampMsMax));
}

/** Encodes a tuple as a list in a field. If that would be nested too deeply, the field has its bytes. */
function asField(tuple: Uint8Array): Uint8Array {
  const value = new Writer(tuple.length + 8);
  // The content of a list has the encoding of a tuple.
  value.byte(StoredTag.LIST);
  value.lengthDelimited(tuple);
  const field = new Writer(tuple.length + 16);
  field.byte(ELEMENT_TAG);
  field.lengthDelimited(value.view());
  return isCanonicalTuple(field.view(), anySize) ? field.view() : encodeTuple([tuple], anySize);
}
