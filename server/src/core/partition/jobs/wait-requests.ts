/** Tells the partitions with the matches what a job waits for, and where it stands in their wait queues (protocol A1). */

import {
  decodeValue,
  FieldOffsets,
  floatOf,
  hash32,
  keyOf,
  locate,
  located,
  type Meter,
  numberOf,
  StoredTag,
  type Value,
} from '@tuplet/proto';
import { present } from '../../../base/assert.ts';
import type { PartitionId } from '../../../base/ids.ts';
import type {
  ClaimKey,
  Definition,
  FairKey,
  Wait,
  WaitMessage,
  WaitRequest,
} from '../../../schema/gen/log.ts';
import { numberIn } from '../store/numbers.ts';
import type { Row } from '../store/rows.ts';
import type { JobParts } from './job-parts.ts';

const offsets = new FieldOffsets();

/** What identifies the wait of a job. */
export function keyOfWait({ tuples }: Pick<JobParts, 'tuples'>, row: Row, wait: Wait): ClaimKey {
  return { tuple: tuples.idOf(row), revision: present(wait.revision, 'a wait must have begun') };
}

/** Semantics 7.11: NaN and other kinds count as 0. Infinity would be equal to the position before all jobs. */
export function priorityOf(tuples: JobParts['tuples'], row: Row, { priority }: Definition): number {
  return Math.min((priority && Number(numberIn(tuples, row, priority))) || 0, Number.MAX_VALUE);
}

/** The name under which a definition lists the weight of a tuple's key. `scanned` must have its fields. */
export function weightKeyOf(
  { key: [first] }: Definition,
  bytes: Uint8Array,
  scanned: FieldOffsets,
  meter: Meter,
): string | undefined {
  if (first === undefined || !locate(first, bytes, scanned, meter)) return undefined;
  // Lists and records have no weights, and long ones take long to decode.
  const kind = bytes[located.start];
  if (kind === StoredTag.LIST || kind === StoredTag.RECORD) return undefined;
  const value = decodeValue(bytes.subarray(located.start, located.end));
  return typeof value === 'string' ? value : String(numberOf(value) ?? '');
}

/** The priority with which a job waits. Undefined: 0. */
export function waitPriorityOf({ tuples, definitions }: JobParts, row: Row): Value | undefined {
  const defined = definitions.ofRow(row);
  const priority = defined && priorityOf(tuples, row, defined.definition);
  return priority ? floatOf(priority) : undefined;
}

/** Sends a wait that has begun. `runMs`: see WaitRequest. */
export function sendRequests(
  state: JobParts,
  row: Row,
  wait: Wait,
  { reads, layout, runMs }: Pick<WaitRequest, 'reads' | 'layout' | 'runMs'>,
): void {
  const { rows } = state.tuples;
  const { need, kept, slots, priority, worker = 0 } = wait;
  const { fairKey, limitedKey } = keysOf(state, row);
  send(state, row, wait.partitions, {
    kind: 'request',
    job: keyOfWait(state, row, wait),
    space: rows.space(row),
    need,
    kept,
    reads,
    slots,
    layout,
    priority,
    sinceMs: rows.writtenAtMs(row),
    fairKey,
    // The server runs the steps of all workers alike. The sum stays below 2^53.
    group: wait.name === '' ? rows.slot(row) * 2 ** 32 + worker + limitedKey : state.partition,
    runMs,
    beganMs: state.timestampMs,
  });
}

export function sendEnds(
  state: JobParts,
  row: Row,
  wait: Wait,
  partitions: readonly PartitionId[],
): void {
  send(state, row, partitions, { kind: 'end', job: keyOfWait(state, row, wait) });
}

/** Also uses the outbox for this partition itself, so that a wait works in only one way. */
function send(
  { tuples, outbox, dropped }: JobParts,
  row: Row,
  partitions: readonly PartitionId[],
  wait: WaitMessage,
): void {
  const space = tuples.rows.space(row);
  if (dropped.has(space)) return;
  for (const partition of partitions) outbox.add(partition, { space, tuples: [], wait });
}

/** `limitedKey` is the hash of the key if it has a limit of its own, and otherwise 0. */
function keysOf(
  { tuples, definitions }: JobParts,
  row: Row,
): { readonly fairKey?: FairKey; readonly limitedKey: number } {
  const defined = definitions.ofRow(row);
  if (defined === undefined) return { limitedKey: 0 };
  const { definition } = defined;
  const bytes = tuples.scanWith(row, definition.key, offsets);
  const key = defined.hashKey(bytes, offsets);
  // A rate does not hold back a job that continues after a wait.
  const limitedKey = definition.perKey.atOnce > 0 ? key : 0;
  if (!definition.isFair) return { limitedKey };
  const name = weightKeyOf(definition, bytes, offsets, tuples.comparisons);
  const weight = definition.weights.find((each) => each.key === name)?.weight ?? 1;
  return {
    fairKey: { definition: hash32(keyOf(definition.tags[0] ?? null)), key, weight },
    limitedKey,
  };
}
