/**
 * Converts a partition's snapshot between its two forms. On a node's disk, it has the addresses of
 * records in that node's files. On its way to another node or into a backup, it has the records.
 */
import { malformed, type Reader, Writer } from '@tuplet/proto';
import { addressBytes, type FileAddress, placeAt } from '../../../base/file-address.ts';
import type { TupleId } from '../../../base/ids.ts';
import type { PartitionState } from '../../../core/partition/partition-state.ts';
import { ItemStream } from '../../../core/partition/snapshot/item-stream.ts';
import { ItemField, writeRawItem } from '../../../core/partition/snapshot/snapshot-items.ts';
import { LoadedTuple, readTupleFields } from '../../../core/partition/snapshot/tuple-load.ts';
import { noRow } from '../../../core/partition/store/rows.ts';
import { type FileStore, type FileWriter, isIntact, packRecord } from '../../storage/file-store.ts';
import type { OpenSnapshot } from '../../storage/open-snapshot.ts';
import type { SnapshotStore } from '../../storage/snapshots.ts';
import { SavedBlocks } from '../spill/history-spiller.ts';

/** Size of the chunks with records, in bytes. Reading them takes about a millisecond. */
const chunkBytes = 256 * 1_024;
/** Received records are written when they have this size, in bytes. Each write costs a sync. */
const batchBytes = 4 * 1_024 * 1_024;

export type Chunks = AsyncIterable<Uint8Array> | Iterable<Uint8Array>;

const nothing = new Uint8Array(0);
const tuple = new LoadedTuple();

/** The chunks of a snapshot for a backup. Throws like `OpenSnapshot.chunks`, or FileDamaged. */
export function wholeChunks(
  snapshot: OpenSnapshot,
  files: FileStore,
): AsyncGenerator<Uint8Array, void, undefined> {
  const chunks = snapshot.chunks();
  return snapshot.hasFiles ? withRecords(chunks, files) : chunks;
}

/** What the receiver of a snapshot has: the finished jobs up to a log index, and the tuples up to a revision. */
export interface AppliedThere {
  readonly index: number;
  readonly revision: number;
}

/**
 * Replaces addresses by their records, and leaves out those that the receiver has. Each chunk is valid until the next
 * one is requested. Throws FileDamaged.
 */
export async function* withRecords(
  chunks: Chunks,
  files: Pick<FileStore, 'record'>,
  { index, revision }: AppliedThere = { index: 0, revision: 0 },
): AsyncGenerator<Uint8Array, void, undefined> {
  const others = new Writer(chunkBytes);
  const out = new Writer(2 * chunkBytes);
  /** The addresses in this chunk, with their positions in `others`. */
  const found: { readonly at: number; readonly read: () => Uint8Array }[] = [];
  const blocks = new SavedBlocks();
  const readerOf = (address: FileAddress, field: number, reader: Reader): (() => Uint8Array) => {
    const isThere =
      field === ItemField.history ? blocks.isAt(index) : isUnchanged(reader, revision);
    return isThere ? () => nothing : () => files.record(address);
  };
  let address: FileAddress | undefined;
  const items = new ItemStream((field, reader) => {
    const content = contentOf(reader);
    if (field === ItemField.address) {
      address = copyOf(content);
      return;
    }
    if (field === ItemField.history) blocks.see(reader);
    if (address !== undefined)
      found.push({ at: others.position, read: readerOf(address, field, reader) });
    address = undefined;
    writeRawItem(others, field, content);
  });
  for await (const chunk of chunks) {
    items.add(chunk);
    let from = 0;
    for (const each of found.splice(0)) {
      put(out, others.bytes.subarray(from, each.at));
      from = each.at;
      writeRawItem(out, ItemField.record, each.read());
      if (out.position < chunkBytes) continue;
      yield out.view();
      out.reset();
    }
    put(out, others.bytes.subarray(from, others.position));
    others.reset();
    if (out.position > 0) yield out.view();
    out.reset();
  }
}

/** Only the contents of a claimed tuple can change without a new revision. */
function isUnchanged(reader: Reader, since: number): boolean {
  readTupleFields(reader, tuple);
  return tuple.revision <= since && tuple.state !== 'claimed' && tuple.state !== 'handed';
}

/**
 * Writes the records to files, and replaces them by their addresses. What the sender has left out, or lacks
 * itself, comes from `own`. `writer` then holds all files that the snapshot needs. The caller owns the chunks.
 * Throws DecodeError or DiskError.
 */
export async function* withAddresses(
  chunks: Chunks,
  writer: FileWriter,
  { snapshots }: { readonly snapshots: Pick<SnapshotStore, 'withReserve'> },
  own?: () => PartitionState | undefined,
): AsyncGenerator<Uint8Array, void, undefined> {
  const out = new Writer(chunkBytes);
  /** The records that are not written yet, and where their addresses belong in `out`. */
  const records: Uint8Array[] = [];
  const positions: number[] = [];
  let recordBytes = 0;
  /** What the sender has done with the record of the next item. */
  let itsRecord: 'sent' | 'left out' | 'none' = 'none';
  const blocks = new SavedBlocks();
  const add = (record: Uint8Array): void => {
    writeRawItem(out, ItemField.address, new Uint8Array(addressBytes));
    records.push(record);
    positions.push(out.position - addressBytes);
    recordBytes += record.length;
  };
  const addOwn = (reader: Reader): void => {
    readTupleFields(reader, tuple);
    const tuples = own?.()?.tuples;
    const row = tuples?.rowOf(tuple.id as TupleId) ?? noRow;
    if (tuples === undefined || row === noRow || tuples.rows.revision(row) !== tuple.revision)
      throw malformed('it leaves out a tuple that this replica does not have');
    const address = tuples.addressOf(row);
    if (address === undefined) add(packRecord(0, tuples.bytesOf(row)));
    else {
      writer.files.add(placeAt(address).file);
      writeRawItem(out, ItemField.address, address);
    }
  };
  const addOwnBlock = (): void => {
    const copy = blocks.own(own?.());
    if (copy === undefined && itsRecord === 'left out')
      throw malformed('it leaves out finished jobs that this replica does not have');
    const { address, record } = copy ?? {};
    if (record !== undefined) add(record);
    if (address === undefined) return;
    writer.files.add(placeAt(address).file);
    writeRawItem(out, ItemField.address, address);
  };
  const items = new ItemStream((field, reader) => {
    const content = contentOf(reader);
    if (field === ItemField.address) throw malformed('it has an address of another node');
    if (field === ItemField.record) {
      itsRecord = content.length === 0 ? 'left out' : 'sent';
      if (isIntact(content)) add(copyOf(content));
      else if (itsRecord === 'sent') throw malformed('the checksum of a record is wrong');
      return;
    }
    if (field === ItemField.history) {
      blocks.see(reader);
      if (blocks.needsRecord && itsRecord !== 'sent') addOwnBlock();
    } else if (itsRecord === 'left out') addOwn(reader);
    itsRecord = 'none';
    writeRawItem(out, field, content);
  });
  const flush = async (): Promise<Uint8Array> => {
    const addresses = await snapshots.withReserve(() => writer.append(records));
    for (const [at, address] of addresses.entries()) out.bytes.set(address, positions[at]);
    records.length = positions.length = recordBytes = 0;
    const chunk = copyOf(out.view());
    out.reset();
    return chunk;
  };
  for await (const chunk of chunks) {
    items.add(chunk);
    if (recordBytes >= batchBytes || out.position >= chunkBytes) yield await flush();
  }
  if (!items.isBetweenItems) throw malformed('a snapshot ends early');
  if (out.position > 0) yield await flush();
}

function contentOf({ bytes, position, end }: Reader): Uint8Array {
  return bytes.subarray(position, end);
}

/** The `slice` of a Buffer would not copy. */
function copyOf(bytes: Uint8Array): Uint8Array {
  return new Uint8Array(bytes);
}

function put(writer: Writer, bytes: Uint8Array): void {
  writer.reserve(bytes.length);
  writer.bytes.set(bytes, writer.position);
  writer.position += bytes.length;
}
