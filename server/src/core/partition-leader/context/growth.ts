/** How much a change adds to a space, for quotas and full nodes (semantics 10.4, 10.10). */
import type { SpaceId } from '../../../base/ids.ts';
import { tupleOverheadBytes } from '../../../base/limits.ts';
import type { NewTuple, SettledClaim } from '../../../schema/gen/log.ts';
import type { PartitionState } from '../../partition/partition-state.ts';
import type { Footprint } from '../../partition/store/intents.ts';
import { noRow } from '../../partition/store/rows.ts';

export interface Growth {
  readonly space: SpaceId;
  /** Number of tuples that it adds, minus those that it removes. */
  readonly tuples: number;
  /** The same for the size of tuples and steps, in bytes. */
  readonly bytes: number;
  /** The size of the tuples and steps that it stores, in bytes. */
  readonly addedBytes: number;
  /** Of the removed bytes, those in files. A full disk gains nothing from them, until the whole file goes. */
  readonly fileBytes: number;
  /** Number of tuples that count towards the rate of writes. */
  readonly writes: number;
  /** Whether it finishes or continues work that has begun, so that it can use the reserve. */
  readonly isWork: boolean;
  /** Whether it is a copy, to which quotas do not apply. */
  readonly isCopy?: boolean;
}

/** The memory that a change needs, in bytes. Negative if it frees some. */
export function memoryBytes({ tuples, bytes }: Growth): number {
  return tuples * tupleOverheadBytes + bytes;
}

export function growthOfWrites(space: SpaceId, tuples: readonly NewTuple[]): Growth {
  const bytes = tuples.reduce((sum, tuple) => sum + tuple.bytes.length, 0);
  const isCopy = tuples.some(({ original }) => original !== undefined);
  return {
    space,
    tuples: tuples.length,
    bytes,
    addedBytes: bytes,
    fileBytes: 0,
    writes: tuples.length,
    isWork: false,
    isCopy,
  };
}

export function growthOfSettlements(space: SpaceId, claims: readonly SettledClaim[]): Growth {
  let bytes = 0;
  for (const { settlement } of claims) {
    if (settlement.kind === 'step') bytes += settlement.result?.length ?? 0;
    if (settlement.kind === 'wait')
      bytes += settlement.template.length * (1 + settlement.partitions.length);
  }
  return { space, tuples: 0, bytes, addedBytes: bytes, fileBytes: 0, writes: 0, isWork: true };
}

export function growthOfEffects(
  { tuples: store }: Pick<PartitionState, 'tuples'>,
  { space, effects }: Footprint,
  isWork: boolean,
): Growth {
  const growth = { space, tuples: 0, bytes: 0, addedBytes: 0, fileBytes: 0, writes: 0, isWork };
  for (const { kind, tuple, contents, step, completes } of effects) {
    const row = tuple === undefined ? noRow : store.rowOf(tuple);
    if (contents !== undefined) growth.writes += 1;
    // An increment adds at most a few bytes, and counters must work on a full node.
    const stored = kind === 'increment' ? undefined : contents;
    const bytes = (stored?.bytes.length ?? 0) + (step?.result?.length ?? 0);
    growth.tuples += stored === undefined ? 0 : 1;
    growth.bytes += bytes;
    growth.addedBytes += bytes;
    if (row === noRow || kind === 'increment' || (kind === 'none' && !completes)) continue;
    growth.tuples -= 1;
    growth.bytes -= store.rows.size(row);
    if (store.rows.stubBytes(row) > 0)
      growth.fileBytes += store.rows.size(row) - store.rows.stubBytes(row);
  }
  return growth;
}
