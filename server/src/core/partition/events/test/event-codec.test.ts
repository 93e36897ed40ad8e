import test from 'ava';
import * as fc from 'fast-check';
import type { LogIndex, Slot, SpaceId, TimestampMs, TupleId } from '../../../../base/ids.ts';
import type { TupleState } from '../../../../schema/gen/results.ts';
import type { TupleColumns } from '../../store/rows.ts';
import { TupleStore } from '../../store/tuple-store.ts';
import {
  decodeEvent,
  dueAt,
  type EventMore,
  eventBytes,
  eventHeadBytes,
  type LoggedEventKind,
  loggedEventKinds,
  placeOf,
  putEvent,
  reasonFor,
} from '../event-codec.ts';

const before = 5;

interface Written {
  readonly kind: LoggedEventKind;
  readonly head: { revision: number; position: number; timestampMs: number };
  readonly columns: TupleColumns;
  readonly bytes: Uint8Array;
  readonly more: EventMore | undefined;
}

/** Encodes the event after other bytes, which must not change. */
function encode(t: { true(value: boolean): void }, event: Written): Uint8Array {
  const tuples = new TupleStore();
  const row = tuples.add(event.columns, event.bytes);
  const length = eventBytes(tuples, row, event.more);
  const bytes = new Uint8Array(before + length).fill(0xee);
  const room = { bytes, view: new DataView(bytes.buffer), writeAt: before };
  putEvent(room, event.kind, event.head, tuples, row, event.more);
  t.true(bytes.subarray(0, before).every((byte) => byte === 0xee));
  return bytes.subarray(before, before + length);
}

test('events are encoded in memory and in snapshots as specified in snapshot.proto', (t) => {
  const columns = {
    id: 0x3102_0304_0506 as TupleId,
    revision: 0x1112_1314_1516 as LogIndex,
    writtenAtMs: 0x2122_2324_2526 as TimestampMs,
    space: 0x3132_3334 as SpaceId,
    slot: 0x0a42 as Slot,
    state: 'ready' as const,
    deliveries: 0x0012_5354,
    failures: 0x0b,
    leaseEndMs: 0x6162_6364_6566,
    dueMs: Number.POSITIVE_INFINITY,
  };
  const head = { revision: 0x7172_7374_7576, position: 0x2_4344, timestampMs: 0x5152_5354_5556 };
  const bytes = new Uint8Array([0xa1, 0xa2, 0xa3]);
  const old = { revision: 0x0d0e_0f10_1112 as LogIndex, bytes: new Uint8Array([0xb1]) };
  const event = encode(t, { kind: 'replaced', head, columns, bytes, more: old });
  const expected = [
    '01 24 42 0a  44 43 02 00', // last, kind and state, slot; position
    '76 75 74 73  56 55 54 53', // revision, timestamp
    '72 71  52 51  34 33 32 31', // their upper halves; space
    '06 05 04 03  02 31 00 00', // id
    '16 15 14 13  26 25 24 23', // revision of the form, written
    '66 65 64 63  12 11  22 21', // lease; upper halves of the two before it
    '54 53 12 0b  03 00 00 00', // deliveries and failures, size
    '62 61  0e 0d  12 11 10 0f', // upper halves of the lease and of the old revision; the latter
    'a1 a2 a3  b1', // the two forms
  ];
  t.is(Buffer.from(event).toString('hex'), expected.join('').replaceAll(' ', ''));
});

const wide = fc.integer({ min: 1, max: 2 ** 48 - 1 });
const word = fc.nat({ max: 2 ** 32 - 1 });
const size = { minLength: 1, maxLength: 300 };
const kinds = Object.keys(loggedEventKinds) as LoggedEventKind[];
const anyRevision = fc.integer({ min: 1, max: 2 ** 52 - 1 }) as fc.Arbitrary<LogIndex>;
const columnsOf = fc.record({
  id: fc.integer({ min: 2 ** 44 + 1, max: 2 ** 52 - 1 }) as fc.Arbitrary<TupleId>,
  revision: anyRevision,
  writtenAtMs: fc.nat({ max: 2 ** 48 - 1 }) as fc.Arbitrary<TimestampMs>,
  space: word as fc.Arbitrary<SpaceId>,
  slot: fc.nat({ max: 4_095 }) as fc.Arbitrary<Slot>,
  state: fc.constantFrom<TupleState[]>('ready', 'handed', 'claimed', 'delayed', 'waiting', 'dead'),
  deliveries: fc.nat({ max: 2 ** 21 - 1 }),
  failures: fc.nat({ max: 255 }),
  dueMs: fc.constant(Number.POSITIVE_INFINITY),
  leaseEndMs: fc.oneof(wide, fc.constant(Number.POSITIVE_INFINITY)),
});

const noJob = { session: undefined, claimedAtMs: undefined, reasons: [], steps: [] };

test('an event is decoded unchanged, whatever its numbers and sizes', async (t) => {
  const event = fc.record({
    kind: fc.constantFrom(...kinds),
    head: fc.record({ revision: anyRevision, position: fc.nat(2 ** 20 - 1), timestampMs: wide }),
    columns: columnsOf,
    bytes: fc.uint8Array(size),
    old: fc.uint8Array(size),
    oldRevision: wide,
  });
  await fc.assert(
    fc.property(event, (all) => {
      const { kind, head, columns, bytes, oldRevision } = all;
      const old = kind === 'replaced' ? all.old : undefined;
      const reason = kind === 'failed' || kind === 'dead' ? 'no disk' : undefined;
      const due = kind === 'written' ? dueAt(oldRevision) : undefined;
      const why = reason === undefined ? due : reasonFor(reason);
      const replaced = old && { revision: oldRevision as LogIndex, bytes: old };
      const record = encode(t, { kind, head, columns, bytes, more: why ?? replaced });
      const { revision, position } = head;
      t.deepEqual(placeOf(record), { revision: revision as LogIndex, position });
      const { leaseEndMs } = columns;
      t.deepEqual(decodeEvent(record), {
        place: { revision: revision as LogIndex, position },
        kind,
        last: true,
        timestampMs: head.timestampMs as TimestampMs,
        space: columns.space,
        slot: columns.slot,
        tuple: {
          id: columns.id,
          revision: columns.revision,
          bytes,
          deliveries: columns.deliveries,
          writtenAtMs: columns.writtenAtMs,
          leaseEndMs: leaseEndMs === Number.POSITIVE_INFINITY ? undefined : leaseEndMs,
          state: columns.state,
          failures: columns.failures === 0 ? undefined : columns.failures,
          job: due && oldRevision > 0 ? { ...noJob, dueMs: oldRevision } : undefined,
          trace: undefined,
          originalId: undefined,
        },
        old: old && { revision: oldRevision, bytes: old },
        reason,
      } as ReturnType<typeof decodeEvent>);
      if (reason !== undefined) t.throws(() => decodeEvent(record.subarray(0, -1)));
      else if (old === undefined) {
        t.throws(() => decodeEvent(record.subarray(0, -1)));
        t.throws(() => decodeEvent(Buffer.concat([record, Buffer.alloc(1)])));
      } else t.throws(() => decodeEvent(record.subarray(0, eventHeadBytes + bytes.length - 1)));
    }),
  );
});
