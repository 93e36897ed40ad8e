/**
 * Finds the position where a notify stream starts (semantics 8.3): now, with all present tuples, or
 * after a cursor and the events that the client has received since then.
 */

import type { LogIndex, PartitionId } from '../../../base/ids.ts';
import { notifyMessageBytes } from '../../../base/limits.ts';
import { ancestry, type Lineage, rootOf } from '../../../core/cluster/lineage.ts';
import {
  allListed,
  beginsAtMerge,
  type ReadPlace,
} from '../../../core/partition/notify-listing.ts';
import { beforeMerge } from '../../../core/partition/splits/family.ts';
import { type Failure, invalid, isFailure } from '../../../schema/failure.ts';
import type { Merge, Split } from '../../../schema/gen/map.ts';
import type { EventPlace } from '../../../schema/gen/results.ts';
import type {
  EventReader,
  EventSources,
  EventsBounds,
} from '../../network/event-sources/event-sources.ts';
import type { SpaceRef } from '../router/requests/request.ts';
import { cursorInvalid, queryFingerprint } from '../router/routing/cursors.ts';
import type { SpaceDirectory } from '../router/routing/routing.ts';
import { type CursorPlace, decodeCursor, isLost, type Starts } from './cursor.ts';
import { placeAtBirth, Relatives } from './follow-splits.ts';
import {
  catchingUp,
  cursorCompacted,
  eventsUnavailable,
  type NotifyKind,
  NotifyStream,
  type PresentFilter,
} from './notify.ts';

/** The request that opens a stream. */
export interface NotifyRequest {
  readonly space: SpaceRef;
  /** Undefined for all tuples. */
  readonly template: Uint8Array | undefined;
  /** Empty for all kinds. */
  readonly kinds: ReadonlySet<NotifyKind>;
  /**
   * Undefined to start now. `oldest`: with the oldest events that are kept. `all`: with all present
   * tuples.
   */
  readonly cursor: Uint8Array | 'oldest' | 'all' | undefined;
  readonly present: PresentFilter;
  /** Whether the stream reports when it has caught up (semantics 8.16). */
  readonly sync?: boolean;
  /** Why the client must not read tuples. Undefined: it may. */
  readonly unreadable: Failure | undefined;
  /**
   * Events that the client has received after the cursor. Only the latest of each partition counts.
   */
  readonly seen: readonly {
    readonly partition: number;
    readonly place: Omit<CursorPlace, 'layout' | 'sides'>;
  }[];
}

/** What the client has received from a partition. See `NotifyRequest.cursor`. */
type After = CursorPlace | 'oldest' | 'all' | undefined;

type StartPositions = ReadonlyMap<PartitionId, After>;

const cursorOfOtherCopy: Failure = {
  reason: 'CURSOR_COMPACTED',
  message:
    'the data folder does not have the events before the cursor; it may have been restored from a copy',
};

interface Start {
  readonly partition: PartitionId;
  readonly place: CursorPlace;
  /** The partition's newest event. */
  readonly last: EventPlace;
  readonly eventLog: EventReader;
}

type OpenLogs = Map<PartitionId, Start>;

export interface NotifySources {
  readonly spaces: SpaceDirectory;
  readonly eventSources: EventSources;
  /** Undefined in a cluster, and in memory. */
  readonly starts?: Starts | undefined;
}

/**
 * Opens a stream, or fails. Calls `answer` once, possibly before this returns. Until the stream is
 * closed, `wake` is called when there may be new events.
 */
export function openNotify(
  sources: NotifySources,
  request: NotifyRequest,
  wake: () => void,
  opened: (outcome: NotifyStream | Failure) => void,
): void {
  const { spaces, eventSources } = sources;
  const space = spaces.resolve(request.space);
  if (isFailure(space)) {
    opened(space);
    return;
  }
  const target =
    request.template === undefined
      ? { template: undefined, partitions: space.everywhere() }
      : space.target(request.template, 'template', true);
  if (isFailure(target)) {
    opened(target);
    return;
  }
  const { template, partitions } = target;
  const { kinds, present } = request;
  const fingerprint = queryFingerprint(space, template, {
    ...present,
    states: [...present.states].sort(),
    kinds: [...kinds].sort(),
  });
  const { lineage } = space;
  const splits = withUndone(lineage);
  // A cursor has only the children that the stream would open at their splits.
  const mayMatch = (partition: PartitionId): boolean =>
    ancestry(splits, partition).every(({ cut }) => space.mayMove(cut, template));
  const places = placesOf(
    request,
    { fingerprint, starts: sources.starts },
    lineage,
    partitions.filter(mayMatch),
    mayMatch,
  );
  if (isFailure(places)) {
    opened(places);
    return;
  }
  const rejection = rejectionOf(request, places);
  if (rejection !== undefined) {
    opened(rejection);
    return;
  }
  const woken = new Set<PartitionId>();
  const wakeFor = (partition: PartitionId): void => {
    woken.add(partition);
    wake();
  };
  // All partitions share the buffer of one stream, so that a slow client does not cost a buffer for
  // each.
  const pageBytes = Math.floor(notifyMessageBytes / places.size);
  const open = (partition: PartitionId): EventReader =>
    eventSources.open(partition, () => wakeFor(partition), pageBytes, space.id);
  const relatives = new Relatives(space, template, open);
  const unknown = [...places].find(
    ([, place]) => typeof place === 'object' && !relatives.knowsSides(place),
  );
  if (unknown !== undefined) {
    opened(cursorCompacted(unknown[0]));
    return;
  }
  const origin = { fingerprint, start: sources.starts?.[0].id };
  const parts = { space: space.id, origin, template, kinds, present, woken, relatives };
  // The stream finds some of these partitions only later, at their splits and merges.
  const parents = partitions.flatMap((each) => ancestry(splits, each).map(({ parent }) => parent));
  const synced = request.sync ? [...places.keys(), ...parents, ...partitions.filter(mayMatch)] : [];
  findEnds(open, synced, lineage, (ends) => {
    if (isFailure(ends)) return opened(ends);
    openEventSources(open, { places, follows: present.follows, lineage }, (starts) => {
      if (isFailure(starts)) return opened(starts);
      const first = request.cursor === 'oldest' ? withoutGaps(starts, lineage) : starts;
      const read = request.sync ? first.map(withEmptyListing) : first;
      opened(new NotifyStream(eventSources, { ...parts, ends, places: read }));
    });
  });
}

function rejectionOf(request: NotifyRequest, places: StartPositions): Failure | undefined {
  if ([...places.values()].some(isListing)) return request.unreadable;
  if (request.present.follows) return request.sync ? request.unreadable : undefined;
  const message = 'present tuples only come if the stream begins with all';
  return invalid('REQUEST_INVALID', 'kinds', message);
}

/** Asks the leaders of these partitions for their last revisions. */
function findEnds(
  open: (partition: PartitionId) => EventReader,
  partitions: readonly PartitionId[],
  lineage: Lineage,
  found: (ends: ReadonlyMap<PartitionId, LogIndex> | Failure) => void,
): void {
  const places = new Map(partitions.map((each) => [each, undefined]));
  if (places.size === 0) found(new Map());
  else
    openEventSources(open, { places, follows: true, lineage }, (starts) => {
      if (isFailure(starts)) return found(starts);
      for (const { eventLog } of starts) eventLog.close();
      found(new Map(starts.map(({ partition, last }) => [partition, last.revision])));
    });
}

function withEmptyListing(start: Start): Start {
  const listed = Math.min(start.place.listed, catchingUp);
  return { ...start, place: { ...start.place, listed } };
}

function isListing(after: After): boolean {
  return after === 'all' || (typeof after === 'object' && after.listed !== allListed);
}

/** The splits whose children still have events, the oldest first. */
function withUndone({ splits, merges }: Lineage): readonly Split[] {
  const undone = merges.flatMap(({ split, removal }) => (removal ? [] : split));
  return [...splits, ...undone].sort((one, other) => one.layout - other.layout);
}

/** `partitions` can have matches now. */
function placesOf(
  request: NotifyRequest,
  { fingerprint, starts }: { readonly fingerprint: string; readonly starts: Starts | undefined },
  lineage: Lineage,
  partitions: readonly PartitionId[],
  mayMatch: (partition: PartitionId) => boolean,
): StartPositions | Failure {
  const { cursor: given } = request;
  const lines = partitions.map((each) => [
    ...ancestry(lineage.splits, each).map(({ parent }) => parent),
    each,
  ]);
  if (given === undefined || given === 'all')
    return new Map(connected(lines).map((each) => [each, given]));
  if (given === 'oldest') {
    // All that the stream can open at a split, because each may have removed its first events.
    const roots = new Set(lines.map(([root]) => root));
    const splits = withUndone(lineage);
    const family = lineage.groups.filter(
      (each) => mayMatch(each) && roots.has(rootOf(splits, each)),
    );
    return new Map(family.map((each) => [each, given]));
  }
  const cursor = decodeCursor(given);
  if (cursor?.fingerprint !== fingerprint || cursor.places.size === 0) return cursorInvalid;
  // Y10: the stream finds all other partitions at their splits and merges.
  const places = new Map(cursor.places);
  for (const [partition, { layout }] of places) {
    // The cursor can come from a node with a newer map.
    if (lineage.groups.includes(partition) || layout > lineage.layout) continue;
    return lineage.knows(partition) ? cursorCompacted(partition) : cursorInvalid;
  }
  return (
    withSeen(request, places) ??
    (isLost({ ...cursor, places }, starts) ? cursorOfOtherCopy : places)
  );
}

/**
 * The last partitions of these lines of descent, and those that lie between them. A parent waits only for its child at a
 * merge, so a gap could let it overtake a grandchild.
 */
function connected(lines: readonly (readonly PartitionId[])[]): PartitionId[] {
  return [...Map.groupBy(lines, ([root]) => root).values()].flatMap((family) => {
    const [first = []] = family;
    const shared = first.findLastIndex((each, at) => family.every((line) => line[at] === each));
    return family.flatMap((line) => line.slice(shared));
  });
}

/** Moves the positions to the latest events that the client has received. */
function withSeen(
  request: NotifyRequest,
  places: Map<PartitionId, CursorPlace>,
): Failure | undefined {
  for (const [position, { partition, place }] of request.seen.entries()) {
    const at = places.get(partition as PartitionId);
    if (at === undefined) {
      const message = `no tuple in partition ${partition} can match the template`;
      return invalid('REQUEST_INVALID', `seen[${position}].partition`, message);
    }
    const listed = at.listed === allListed ? allListed : place.listed;
    if (isBefore(at, place) || at.listed < listed)
      places.set(partition as PartitionId, { ...at, ...place, listed });
  }
  return undefined;
}

/**
 * Opens the event logs of all partitions. Fails if one of them cannot be read from its position.
 */
function openEventSources(
  open: (partition: PartitionId) => EventReader,
  {
    places,
    follows,
    lineage,
  }: {
    readonly places: StartPositions;
    readonly follows: boolean;
    readonly lineage: Lineage;
  },
  opened: (starts: readonly Start[] | Failure) => void,
): void {
  const readers = [...places].map(([partition, after]) => ({
    partition,
    after,
    eventLog: open(partition),
  }));
  const starts: Start[] = [];
  let isOver = false;
  const fail = (failure: Failure): void => {
    isOver = true;
    for (const { eventLog } of readers) eventLog.close();
    opened(failure);
  };
  for (const { partition, after, eventLog } of readers) {
    // An earlier partition may already have failed the stream.
    if (isOver) return;
    const seen = typeof after === 'object' && needsEvents(after, follows) ? after : undefined;
    eventLog.bounds(seen, (bounds) => {
      if (isOver) return;
      if (bounds === undefined) {
        fail(eventsUnavailable(partition));
        return;
      }
      const place = startOf(partition, { after, seen, layout: lineage.layout }, bounds);
      if (isFailure(place)) fail(place);
      else starts.push({ partition, place, last: bounds.last, eventLog });
      if (starts.length === readers.length) opened(starts);
    });
  }
}

/**
 * Y10: moves the starts of a stream of the oldest events forward until the events of each key have no gap. Closes the
 * logs that it must not read, or not yet.
 */
function withoutGaps(starts: readonly Start[], lineage: Lineage): Start[] {
  const open = new Map(starts.map((start) => [start.partition, start]));
  const splits = withUndone(lineage);
  // The newest first, because skipping a split or a merge also skips all earlier events of its parent.
  for (const change of [...splits, ...lineage.merges].sort((a, b) => b.layout - a.layout)) {
    if ('split' in change) skipLostMerge(open, change, splits);
    else skipLostSplit(open, change);
  }
  // The stream opens these children when it reaches their splits.
  for (const { parent, child, layout } of splits)
    if (layout > (open.get(parent)?.place.layout ?? 0)) closeLog(open, child);
  return [...open.values()];
}

/** Begins after a merge, and without its child, if that is removed or the parent begins later anyway. */
function skipLostMerge(open: OpenLogs, merge: Merge, splits: readonly Split[]): void {
  const { parent, child } = merge.split;
  const isReused = splits.some((each) => each.child === parent && each.layout > merge.layout);
  const start = isReused ? undefined : open.get(parent);
  const atMerge = { revision: beforeMerge(merge), position: 0 };
  if (merge.removal === undefined) {
    if (start !== undefined && isBefore(start.place, atMerge)) return;
    closeLog(open, child);
  }
  if (start !== undefined) skipTo(open, start, { ...atMerge, layout: merge.layout });
}

/** Begins the parent after a split if the child does not begin at its birth. */
function skipLostSplit(open: OpenLogs, split: Split): void {
  const { revision, layout } = split;
  const [parent, child] = [open.get(split.parent), open.get(split.child)];
  if (parent === undefined || child === undefined) return;
  const birth = placeAtBirth(split, child.place);
  if (child.place.revision === birth.revision && child.place.layout === 0) return;
  const atSplit = parent.last.revision < revision ? parent.last : { revision, position: 0 };
  skipTo(open, parent, { ...atSplit, layout });
}

function skipTo(open: OpenLogs, start: Start, to: ReadPlace): void {
  if (start.place.layout > to.layout) return;
  const from = isBefore(start.place, to) ? to : start.place;
  open.set(start.partition, { ...start, place: { ...from, listed: allListed, layout: to.layout } });
}

function closeLog(open: OpenLogs, partition: PartitionId): void {
  open.get(partition)?.eventLog.close();
  open.delete(partition);
}

/** A stream that has sent no tuple of a partition, or that sends only tuples, skips old events. */
function needsEvents(place: CursorPlace, follows: boolean): boolean {
  return follows && place.listed > 0 && !beginsAtMerge(place);
}

/** `seen`: the position from which the stream needs all events. */
function startOf(
  partition: PartitionId,
  {
    after,
    seen,
    layout,
  }: { readonly after: After; readonly seen: CursorPlace | undefined; readonly layout: number },
  { cut, last }: EventsBounds,
): CursorPlace | Failure {
  if (after === 'oldest') return { ...cut, listed: allListed, layout: 0 };
  if (typeof after !== 'object')
    return { ...last, listed: after === 'all' ? 0 : allListed, layout };
  if (seen === undefined) return beginsAtMerge(after) ? after : { ...after, ...last };
  if (isBefore(seen, cut)) return cursorCompacted(partition);
  // The client has seen events that this event log has lost. Fail, because the stream would skip
  // the new events that take their place.
  if (isBefore(last, seen)) return cursorLost(partition);
  return seen;
}

function isBefore(a: EventPlace, b: EventPlace): boolean {
  return a.revision < b.revision || (a.revision === b.revision && a.position < b.position);
}

function cursorLost(partition: PartitionId): Failure {
  const message = `partition ${partition} has lost events that came before the cursor`;
  return { reason: 'CURSOR_COMPACTED', message, partition };
}
