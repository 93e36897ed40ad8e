/** Lists what a replica has in files, and reads it for the repair of another replica. */
import { word } from '@tuplet/proto';
import { type FileAddress, placeAt } from '../../../base/file-address.ts';
import type { SpaceId, TupleId } from '../../../base/ids.ts';
import type { Block, SpaceHistory } from '../../../core/partition/history/space-history.ts';
import type { PartitionState } from '../../../core/partition/partition-state.ts';
import { noRow, type Row } from '../../../core/partition/store/rows.ts';
import type { Copy, CopyKey } from '../../../schema/gen/coordination.ts';
import { FileDamaged } from '../../storage/damage.ts';
import { type FileStore, packRecord, unpackRecord } from '../../storage/file-store.ts';

/** `spilledIn` lets its caller pause after this many rows. Checking them takes about 0.1 ms. */
const sliceRows = 4_096;

/** A tuple or a block of finished jobs that is in files. The state can change while it is kept. */
export interface Spilled {
  readonly key: CopyKey;
  /** Size of the contents in bytes. */
  readonly size: number;
  /** See `Copy.version`. */
  readonly version: number;
  /** Its records, first that of the contents. Empty for a block that this replica lacks. */
  readonly addresses: readonly FileAddress[];
  /** Puts the contents into memory, unless the state no longer needs these records. */
  restore(contents: Uint8Array): void;
  /** For a block: stops using its records, and returns how many jobs it has. */
  abandon?(): number;
}

/** Yields all that a state has in files. Yields undefined from time to time, so that the caller can pause. */
export function* spilledIn(state: PartitionState): Generator<Spilled | undefined> {
  const { tuples } = state;
  for (let row = 0 as Row; row < tuples.rows.rowCount && tuples.spilledBytes > 0; row++) {
    if (tuples.fileOf(row) !== undefined) yield spilledTuple(state, row);
    else if (row % sliceRows === 0) yield undefined;
  }
  yield* blocksIn(state);
}

/** Like `spilledIn`, but only the blocks of finished jobs. */
export function* blocksIn({ finished }: PartitionState): Generator<Spilled | undefined> {
  for (const history of [...finished.spaces.values()])
    for (const block of [...history.blocks]) yield spilledBlock(history, block);
}

function spilledTuple(state: PartitionState, row: Row): Spilled {
  const { tuples } = state;
  const id = tuples.idOf(row);
  const address = Uint8Array.from(tuples.addressOf(row) as FileAddress);
  return {
    key: { space: 0, id },
    size: tuples.rows.size(row),
    version: tupleVersion(state, row),
    addresses: [address],
    restore: (contents) => {
      const now = tuples.rowOf(id) === row ? tuples.addressOf(row) : undefined;
      if (now?.every((byte, at) => byte === address[at])) tuples.moveIn(row, contents);
    },
  };
}

/** Undefined if the block is in memory. */
function spilledBlock(history: SpaceHistory, block: Block): Spilled | undefined {
  const { place, first, size, closedAt, count } = block;
  if (place.kind === 'memory') return undefined;
  return {
    key: { space: history.options.space, id: first },
    size,
    version: closedAt,
    addresses:
      place.jobs === undefined ? [] : [place.jobs, ...(place.filter ? [place.filter] : [])],
    restore: (jobs) => history.move(block, { kind: 'memory', jobs }),
    abandon: () => {
      if (place.jobs !== undefined)
        history.move(block, { kind: 'files', jobs: undefined, filter: undefined });
      return count;
    },
  };
}

/** A worker can change a claimed tuple without giving it a new revision. */
function tupleVersion({ tuples: { rows } }: PartitionState, row: Row): number {
  return rows.isHeld(row) ? 0 : rows.revision(row);
}

const absent: Copy = { contents: new Uint8Array(0), version: 0, isDamaged: false };
const damaged: Copy = { ...absent, isDamaged: true };

/** This replica's copy of a tuple or block. Its damage is not noted, or two repairs would never end. */
export function copyOf(state: PartitionState, files: FileStore, { space, id }: CopyKey): Copy {
  const found = (contents: Uint8Array, version: number): Copy => ({
    contents,
    version: state.isTainted ? 0 : version,
    isDamaged: false,
  });
  const spilled = (address: FileAddress | undefined, version: number): Copy => {
    const record = address && files.peek(address);
    if (record === undefined || record instanceof FileDamaged) return damaged;
    return found(unpackRecord(record), version);
  };
  if (space === 0) {
    const row = state.tuples.rowOf(id as TupleId);
    // A tainted replica gets new tuples only from a snapshot, and the asking replica cannot write one without them.
    if (row === noRow) return state.isTainted && !state.isStopped ? damaged : absent;
    const address = state.tuples.addressOf(row);
    const version = tupleVersion(state, row);
    return address ? spilled(address, version) : found(state.tuples.kept(row).bytes, version);
  }
  const block = state.finished.spaces.get(space as SpaceId)?.blockBefore(id + 1);
  if (block?.first !== id) return absent;
  const { place, closedAt } = block;
  return place.kind === 'memory' ? found(place.jobs, closedAt) : spilled(place.jobs, closedAt);
}

/**
 * Whether a copy has the contents that were spilled. The replicas may have applied different
 * entries, so either the version or the checksum of the record must prove it.
 */
export function isCopyOf(spilled: Spilled, { contents, version }: Copy): boolean {
  if (contents.length !== spilled.size) return false;
  if (version > 0 && version === spilled.version) return true;
  const [address] = spilled.addresses;
  if (address === undefined) return false;
  const record = packRecord(spilled.key.space, contents);
  return word(record, 0) === placeAt(address).checksum;
}
