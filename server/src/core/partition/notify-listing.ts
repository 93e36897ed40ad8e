/** Reads what a notify stream sends next: events, or present tuples (semantics 8.11). */

import type { LogIndex } from '../../base/ids.ts';
import { notifyMessageBytes } from '../../base/limits.ts';
import type { EventsOutcome, Listing, TupleSlice } from '../../schema/gen/coordination.ts';
import type { EventPlace, StoredTuple } from '../../schema/gen/results.ts';
import { placeOf } from './events/event-codec.ts';
import { answerBytes, described } from './jobs/describe-tuples.ts';
import type { PartitionState } from './partition-state.ts';
import { noRow, type Row } from './store/rows.ts';

/** How many tuples are compared for one slice. This takes less than 1 ms. */
const rowsMax = 1_000;
/** Maximum number of bytes that templates compare for one slice. See `ComparisonMeter`. */
const comparedMax: number = notifyMessageBytes;

/** Higher than any id: a stream has no more present tuples to send. */
export const allListed: number = Number.MAX_SAFE_INTEGER;

/** Where a stream is in a partition. */
export interface ReadPlace extends EventPlace {
  /** The layout of the partition's last split or merge that the stream has passed (protocol Y10). 0: none. */
  readonly layout: number;
}

/** Events, present tuples, a split, a merge, or that some of the events are no longer kept. */
export type NextRead = Exclude<EventsOutcome, { readonly kind: 'cut' }>;

/** The answer while a damaged file is repaired, or the state is divided. The stream is woken afterwards. */
const nothingYet: NextRead = { kind: 'events', records: [] };

/**
 * Returns the encoded events after a position and up to the revision `until`, like `EventLog.records`. If there are none and the
 * stream also wants present tuples, returns the next ones: at most `tuplesMax`, and about `bytesMax`
 * bytes but at least one.
 */
export function readNext(
  state: PartitionState,
  after: ReadPlace,
  listing: Listing | undefined,
  [countMax, bytesMax]: readonly [number, number],
  until: LogIndex = state.revision,
): NextRead {
  if (state.isTainted || state.division !== undefined) return nothingYet;
  // M8: the stream comes from an earlier partition with this number.
  if (after.layout > 0 && after.layout < (state.family.birth?.layout ?? 0))
    return { kind: 'compacted' };
  // Before its first tuple, a stream needs no events.
  const needsEvents =
    !beginsAtMerge(after) && (listing === undefined || (listing.follows && listing.after > 0));
  const records = needsEvents ? state.eventLog.records(after, countMax, bytesMax, until) : [];
  if (records === 'compacted') return { kind: records };
  // The stream may have listed some of the tuples that this merge has brought.
  const hasMissedMerge = after.layout < state.family.forgottenLayout && !beginsAtMerge(after);
  if (hasMissedMerge && !needsEvents) return { kind: 'compacted' };
  const change = nextChange(state, after.layout);
  const hasMerge = state.family.recentMerges.some(({ layout }) => layout === after.layout + 1);
  if (beginsAtMerge(after) && state.family.layout > after.layout && !hasMerge)
    return { kind: 'compacted' };
  if (change !== undefined) {
    const { revision } = change.kind === 'split' ? change.split : change.merge;
    // The events of a merge's own entry can be about the tuples that it has moved.
    const earlier = records.filter((record) => placeOf(record).revision < revision);
    return earlier.length > 0 ? { kind: 'events', records: earlier } : change;
  }
  // A replica that lags would show the tuples as they were before.
  const revisionMin = Math.max(after.revision, listing?.revisionMin ?? 0);
  const isBehind = state.revision < revisionMin || beginsAtMerge(after);
  if (records.length > 0 || listing === undefined || listing.after === allListed || isBehind)
    return { kind: 'events', records };
  const { misses } = state.files;
  const slice = sliceOf(state, listing, [countMax, bytesMax]);
  return state.files.misses === misses ? slice : nothingYet;
}

/**
 * Y10: the place in a parent of a stream that comes from a child, and needs nothing before their merge. No event has
 * this place, and a stream that still needs the first event has position 0.
 */
export const onlyFromMerge: EventPlace = { revision: 0 as LogIndex, position: 1 };

export function beginsAtMerge({ revision, position }: EventPlace): boolean {
  return revision === onlyFromMerge.revision && position === onlyFromMerge.position;
}

/** The partition's first split or merge after a layout. */
function nextChange(
  { family, partition }: PartitionState,
  layout: number,
): Extract<NextRead, { readonly kind: 'split' | 'merge' }> | undefined {
  if (family.layout <= layout) return undefined;
  const undone = family.recentMerges.flatMap(({ split }) =>
    split.parent === partition ? split : [],
  );
  const [split] = [...family.children, ...undone]
    .filter((each) => each.layout > layout)
    .sort((one, other) => one.layout - other.layout);
  const merge = family.recentMerges.find((each) => each.layout > layout);
  if (merge !== undefined && merge.layout < (split?.layout ?? Number.POSITIVE_INFINITY))
    return { kind: 'merge', merge };
  return split && { kind: 'split', split };
}

function sliceOf(
  state: PartitionState,
  listing: Listing,
  [tuplesMax, bytesMax]: readonly [number, number],
): TupleSlice {
  const { revision } = state;
  const kind = 'tuples';
  const tuples: StoredTuple[] = [];
  const comparedEnd = state.tuples.comparisons.bytes + comparedMax;
  let bytes = 0;
  let last = listing.after;
  let row = state.tuples.after(listing.space, last);
  for (let left = rowsMax; row !== noRow; left -= 1) {
    const isFull = tuples.length === tuplesMax || bytes >= bytesMax;
    if (isFull || left === 0 || state.tuples.comparisons.bytes >= comparedEnd)
      return { kind, revision, tuples, last };
    last = state.tuples.idOf(row);
    if (isWanted(state, listing, row)) {
      bytes += answerBytes(state, row);
      tuples.push(described(state, row));
    }
    row = state.tuples.rows.next(row);
  }
  return { kind, revision, tuples, last: undefined };
}

function isWanted(
  state: PartitionState,
  { template, states, failed, follows }: Listing,
  row: Row,
): boolean {
  const {
    tuples: { rows },
  } = state;
  if (!states.includes(rows.state(row)) || (failed && rows.failures(row) === 0)) return false;
  // A stream with events reports the end of the lease, but others must not return the tuple (4.25).
  if (!follows && rows.leaseEndMs(row) <= state.timestampMs && !rows.outlastsLease(row))
    return false;
  return template === undefined || state.tuples.matches(row, template);
}
