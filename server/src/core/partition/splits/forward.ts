/** Passes on the parts of an outbox message that belong to children of its receiver (protocol Y6). */

import { FieldOffsets, KeyedTags } from '@tuplet/proto';
import { unreachable } from '../../../base/assert.ts';
import { originOf, type PartitionId } from '../../../base/ids.ts';
import type {
  MatchCommand,
  NewTuple,
  OutboxMessage,
  WaitMessage,
} from '../../../schema/gen/log.ts';
import type { Cut } from '../../../schema/gen/map.ts';
import { sendWaitMessage, waitExists } from '../jobs/job-life.ts';
import type { SplitParts } from './split-parts.ts';

type ForwardParts = Pick<SplitParts, 'partition' | 'family' | 'outbox' | 'tuples' | 'jobs'>;

const offsets = new FieldOffsets();

/** Forwards what belongs to children that the sender has not known. Returns the tuples that stay. */
export function forward(
  state: ForwardParts,
  from: PartitionId,
  message: Omit<OutboxMessage, 'number'>,
): readonly NewTuple[] {
  const { space, layout } = message;
  let staying = message.tuples;
  for (const { child, cut } of state.family.unknownChildren(message)) {
    const tuples = movedBy(cut, staying);
    staying = staying.filter((tuple) => !tuples.has(tuple));
    const wait = message.wait && forwardedWait(state, from, message.wait);
    if (tuples.size === 0 && wait === undefined) continue;
    const parts = { tuples: [...tuples], wait };
    state.outbox.add(child, { space, ...parts, layout, isForwarded: true });
  }
  return staying;
}

/**
 * A4, A5, T9: forgets a wait whose last search has found too few matches, whose matches are spread or impossible, or whose
 * reads have changed. Tells its job which children have it too.
 */
export function sendUnmatched(
  state: ForwardParts & Pick<SplitParts, 'waits' | 'dropped'>,
  { job, isSpread, mismatch }: MatchCommand,
): boolean {
  const wait = state.waits.get(job);
  if (wait === undefined) return false;
  if (wait.timedOutAtMs === undefined && !wait.reads?.length && !isSpread && !mismatch)
    return false;
  state.waits.delete(job);
  const children = state.family.unknownChildren(wait).map(({ child }) => child);
  const partitions = [state.partition, ...children];
  const message = { kind: 'unmatched', job, partitions, isSpread, mismatch } as const;
  sendWaitMessage(state, originOf(job), wait.space, message, wait.layout);
  return true;
}

function movedBy({ slot, keys }: Cut, all: readonly NewTuple[]): Set<NewTuple> {
  if (keys === undefined) return new Set(all.filter((tuple) => tuple.slot >= slot));
  const tags = new KeyedTags(keys);
  const moves = ({ bytes }: NewTuple): boolean =>
    tags.has(bytes, offsets.scan(bytes)) && tags.hashTuple(bytes, offsets) >= keys.hash;
  return new Set(all.filter(moves));
}

/** Y8: the child must learn which partitions the message means, because it gets it from another one. */
function forwardedWait(
  state: ForwardParts,
  from: PartitionId,
  wait: WaitMessage,
): WaitMessage | undefined {
  switch (wait.kind) {
    case 'request':
    case 'timeout':
      return wait;
    case 'unmatched':
      return waitExists(state, wait.job) ? undefined : wait;
    case 'matches': {
      if (waitExists(state, wait.job)) return undefined;
      // Copy the tuples, because the memory of the entry is reused.
      return {
        ...wait,
        tuples: wait.tuples.map((tuple) => tuple.slice()),
        from: wait.from ?? from,
      };
    }
    case 'end':
      return wait.hasTaken ? { ...wait, hasTaken: false, takenFrom: state.partition } : wait;
    default:
      return unreachable(wait);
  }
}
