/**
 * Computes a hash of a partition's state, which does not depend on its layout in memory: the sum of
 * the hashes of all items in a snapshot. The hash cannot detect state that is missing in snapshots,
 * so tests also compare how partitions behave after loading.
 */
import { type Hash64, hashInto, Writer } from '@tuplet/proto';
import { levels } from '../../../schema/levels.ts';
import type { PartitionState } from '../partition-state.ts';
import { saveKnown } from '../sessions/saved-session.ts';
import { recordsOf } from '../store/byte-log.ts';
import { type Row, RowContent } from '../store/rows.ts';
import {
  jobItems,
  outboxMessageItems,
  returningItems,
  writeHeader,
  writeItem,
  writeTuple,
} from './snapshot-items.ts';

/** A 64-bit sum in two halves. */
class Sum {
  readonly #writer = new Writer(4_096);
  readonly #hash: Hash64 = { low: 0, high: 0 };
  #low = 0;
  #high = 0;

  /** Adds an item. `context` makes equal items in different places different. */
  add(context: number, write: (writer: Writer) => void): void {
    const writer = this.#writer;
    writer.reset();
    // The state can contain more than its level allows, after the level was lowered.
    writer.level = levels.levelMax;
    writer.uint64(context);
    write(writer);
    hashInto(writer.bytes, 0, writer.position, this.#hash);
    this.#low = (this.#low + this.#hash.low) >>> 0;
    this.#high = (this.#high + this.#hash.high) >>> 0;
  }

  get value(): bigint {
    return (BigInt(this.#high) << 32n) | BigInt(this.#low);
  }
}

/** Returns the hash of a state. Reads the whole state. */
export function stateHashOf(state: PartitionState): bigint {
  const sum = new Sum();
  sum.add(0, (writer) => writeHeader(writer, state));
  addTuples(sum, state);
  for (const known of state.sessions.allKnown()) {
    const saved = saveKnown(state, known);
    sum.add(0, (writer) => writeItem(writer, 'known', saved));
    for (const each of saved.operations)
      sum.add(known.id, (writer) => writeItem(writer, 'operation', each));
  }
  for (const home of state.sessions.allHome())
    sum.add(0, (writer) => writeItem(writer, 'home', home));
  let position = 0;
  for (const [session, endedAtMs] of state.sessions.allEnded()) {
    sum.add(position, (writer) => writeItem(writer, 'ended', { session, endedAtMs }));
    position += 1;
  }
  for (const record of state.requests.cut().flatMap((share) => [...recordsOf(share)])) {
    sum.add(position, (writer) => writer.lengthDelimited(record));
    position += 1;
  }
  for (const record of recordsOf(state.eventLog.cut())) {
    sum.add(position, (writer) => writer.lengthDelimited(record));
    position += 1;
  }
  for (const tuples of returningItems(state)) {
    sum.add(position, (writer) => writeItem(writer, 'returning', { tuples }));
    position += 1;
  }
  for (const job of jobItems(state)) sum.add(0, (writer) => writeItem(writer, 'job', job));
  for (const outboxMessage of outboxMessageItems(state))
    sum.add(0, (writer) => writeItem(writer, 'outboxMessage', outboxMessage));
  for (const item of state.readers.items())
    sum.add(0, (writer) => writeItem(writer, 'reader', item));
  for (const intent of state.intents.all())
    sum.add(0, (writer) => writeItem(writer, 'intent', intent));
  for (const wait of state.waits.all()) sum.add(0, (writer) => writeItem(writer, 'wait', wait));
  for (const item of state.definitions.items()) {
    sum.add(position, (writer) => writeItem(writer, 'definition', item));
    position += 1;
  }
  addHistories(sum, state);
  return sum.value;
}

/** Replicas have different blocks in files, so the hash has their jobs, and no filters. */
function addHistories(sum: Sum, { finished, files }: PartitionState): void {
  let space = 0;
  for (const { item, address } of finished.items()) {
    if (item.kind === 'history') space = item.options.space;
    if (item.kind === 'filter') continue;
    const whole = item.kind === 'block' && address ? { ...item, jobs: files.read(address) } : item;
    sum.add(space, (writer) => writeItem(writer, 'history', whole));
  }
}

function addTuples(sum: Sum, state: PartitionState): void {
  const { tuples } = state;
  const { rows } = tuples;
  const content = new RowContent();
  for (let row = 0 as Row; row < rows.rowCount; row = (row + 1) as Row) {
    if (!rows.read(row, content)) continue;
    // Replicas have different tuples in files.
    const whole = content.stubBytes > 0 ? tuples.bytesOf(row) : undefined;
    sum.add(0, (writer) => writeTuple(writer, content, tuples.slabs, whole));
  }
}
