/** What the leader of a child decides about its merge (protocol M2, M8). */
import type { TimestampMs } from '../../../base/ids.ts';
import { encodeMessage } from '../../../base/wire-fields.ts';
import { writeChildContents } from '../../../schema/gen/snapshot.ts';
import {
  awaitsReceipts,
  contentsBytesMax,
  contentsOf,
  isSmall,
} from '../../partition/splits/close-child.ts';
import type { LeaderBasics } from '../context/leader-basics.ts';
import { hasUnknownSpace, isOwn } from '../context/own-definitions.ts';

/** `isSmall` does not count definitions and the results of sessions, which get this much more, in bytes. */
const restBytesMax = 1_024 * 1_024;

/** Returns the encoded contents for the entry CLOSE, or why the partition cannot close. */
export function encodedContents(context: LeaderBasics): Uint8Array | string {
  const { state } = context;
  if (!isSmall(state)) return 'it has grown';
  if (awaitsReceipts(state))
    return 'a worker or a take has just got a tuple, and has not yet confirmed it';
  if (hasUnknownSpace(context)) return 'its leader has an outdated cluster map';
  const contents = contentsOf(state, (defined) => isOwn(context, defined));
  const encoded = encodeMessage(writeChildContents, contents);
  return encoded.length <= contentsBytesMax + restBytesMax ? encoded : 'it has grown';
}

/**
 * Whether the partition has merged so long ago that no stream and no search needs it. The parent sends streams here
 * for a while after `mergedAtMs`, which an outage can put long after the close.
 */
export function isObsolete({ state, ports }: LeaderBasics, mergedAtMs: TimestampMs): boolean {
  const { family, finished, limits } = state;
  const closedAtMs = family.closing?.timestampMs ?? Number.POSITIVE_INFINITY;
  const hasHistory = [...finished.spaces.values()].some(({ count }) => count > 0);
  const nowMs = ports.timestampMs();
  // A merge far in the future comes from a wrong clock.
  const isRecent = Math.abs(nowMs - mergedAtMs) < limits.eventAgeMs;
  return nowMs >= closedAtMs + limits.eventAgeMs && !isRecent && !hasHistory;
}
