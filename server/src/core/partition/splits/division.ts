/**
 * Divides the state of a partition between itself and a child (protocol Y3). The result is the same on every
 * replica. The work is done in slices, because a million tuples take seconds.
 */

import { CompiledCut, FieldOffsets } from '@tuplet/proto';
import { addressOf, placeAt } from '../../../base/file-address.ts';
import { flatMap } from '../../../base/flat-map.ts';
import type { PartitionId, Sequence, SpaceId } from '../../../base/ids.ts';
import type { Cut } from '../../../schema/gen/map.ts';
import { handedBytes } from '../sessions/sessions.ts';
import { recordsOf } from '../store/byte-log.ts';
import { noRow, type Row, RowContent } from '../store/rows.ts';
import { isComplete } from '../store/stub.ts';
import { childrenWith } from './forward.ts';
import type { Division, SplitParts } from './split-parts.ts';

/** How many tuples, or stored results, one slice handles. This takes about a millisecond. */
const sliceItems = 256;
/** A slice of large tuples ends earlier, after this many bytes. Their keys can be as large. */
const sliceBytes = 1_024 * 1_024;

const offsets = new FieldOffsets();

/** Returns a function that says whether a cut moves a tuple. */
export function sideOf({ tuples }: Pick<SplitParts, 'tuples'>, cut: Cut): (row: Row) => boolean {
  const { rows } = tuples;
  const compiled = CompiledCut.of(cut);
  const { space } = compiled;
  if (space === undefined) return (row) => rows.slot(row) >= cut.slot;
  return (row) => {
    if (rows.space(row) !== space) return false;
    // A stub has every tag that a cut can name, so other tags cost no read of a file.
    const stub = tuples.scan(row, offsets);
    const moved = isComplete(stub, offsets.start(0)) && compiled.ofTuple(space, stub, offsets);
    if (!moved || moved.hash === 0) return Boolean(moved);
    return compiled.moves(space, moved.slot, tuples.scanWith(row, moved.key, offsets), offsets);
  };
}

/**
 * Completes the division of a state, and returns the child. Yields after each slice. Until it returns, neither
 * state must be used. `files` has the child's number for each file with tuples of the parent.
 */
export function* divide<State extends SplitParts>(
  parent: State & { emptyChild(partition: PartitionId): State },
  { split }: Division,
  files: ReadonlyMap<number, number>,
): Generator<void, State> {
  const child = parent.emptyChild(split.child);
  const { misses } = parent.files;
  child.appliedIndex = split.index;
  child.revisionOffset = split.counter - split.index;
  // M8: receivers may remember the message numbers of an earlier partition, and would skip lower ones.
  child.outbox.skipNumbers(split.counter);
  const start = { revision: child.revision, position: 0 };
  child.eventLog.loadPlaces(start, start);
  yield* copySettings(parent, child, split.cut);
  const moving = yield* copyTuples(parent, child, split.cut, files);
  yield* child.tuples.finishLoad();
  const inChild = (row: Row): Row => child.tuples.rowOf(parent.tuples.idOf(row));
  yield* divideSessions(parent, child, inChild);
  const returning = parent.returns.takeAll();
  parent.returns.add(returning.filter((row) => inChild(row) === noRow));
  child.returns.add(returning.map(inChild).filter((row) => row !== noRow));
  const endsSlice = sliceCounter();
  for (const row of moving) {
    if (endsSlice(parent.tuples.rows.size(row))) yield;
    const job = parent.jobs.get(row);
    if (job !== undefined) child.jobs.set(inChild(row), job);
    parent.jobs.delete(row);
    parent.tuples.removeMoved(row);
  }
  parent.division = undefined;
  if (parent.files.misses > misses) parent.isTainted = true;
  return child;
}

/** Returns a function that counts a tuple of some size, and says whether it fills a slice. */
function sliceCounter(): (size: number) => boolean {
  let bytes = 0;
  return (size) => {
    bytes += Math.max(size, sliceBytes / sliceItems);
    if (bytes < sliceBytes) return false;
    bytes = 0;
    return true;
  };
}

/** Copies what does not belong to single tuples. A child with some tags needs only their space. */
function* copySettings(parent: SplitParts, child: SplitParts, cut: Cut): Generator<void> {
  const isNeeded = (space: SpaceId): boolean => CompiledCut.of(cut).concerns(space);
  child.level = parent.level;
  child.timestampMs = parent.timestampMs;
  child.tupleCounter = parent.tupleCounter;
  child.dropped.load(parent.dropped.ranges());
  const moved = flatMap(cut.tags ?? [], ({ space, tags }) =>
    flatMap(tags, (tag) => parent.definitions.ofTag(space, tag) ?? []),
  );
  for (const item of parent.definitions.items(cut.tags?.length ? [...new Set(moved)] : undefined)) {
    child.definitions.load(item);
    if (item.kind === 'definition') yield;
  }
  for (const item of parent.readers.items()) child.readers.load(item);
  for (const [space, { options }] of parent.finished.spaces)
    if (isNeeded(space)) child.finished.inherit(options);
  let count = 0;
  for (const wait of parent.waits.all()) {
    if (childrenWith(parent.family.children, wait).some((each) => each.child === child.partition))
      child.waits.add(wait);
    count += 1;
    if (count % sliceItems === 0) yield;
  }
  child.requests.jumpedAtMs = parent.requests.jumpedAtMs;
  for (const share of parent.requests.cut())
    for (const record of recordsOf(share)) {
      child.requests.load(record);
      count += 1;
      if (count % sliceItems === 0) yield;
    }
}

/** Returns the rows of the parent that the child now has, too. */
function* copyTuples(
  parent: SplitParts,
  child: SplitParts,
  cut: Cut,
  files: ReadonlyMap<number, number>,
): Generator<void, readonly Row[]> {
  const { tuples } = parent;
  const moves = sideOf(parent, cut);
  const content = new RowContent();
  const moving: Row[] = [];
  const endsSlice = sliceCounter();
  for (const space of tuples.spaces().filter((each) => CompiledCut.of(cut).concerns(each)))
    for (let row = tuples.oldest(space); row !== noRow; row = tuples.rows.next(row)) {
      if (endsSlice(tuples.rows.size(row))) yield;
      if (!moves(row)) continue;
      moving.push(row);
      tuples.rows.read(row, content);
      const stored = tuples.addressOf(row);
      const place = stored && placeAt(stored);
      const address = place && addressOf({ ...place, file: files.get(place.file) ?? place.file });
      const bytes = address === undefined ? tuples.bytesOf(row) : tuples.stub(row);
      child.tuples.load(
        address === undefined ? content : { ...content, address },
        bytes,
        0,
        bytes.length,
      );
    }
  return moving;
}

/** Both partitions keep all results of changes. Each keeps its own tuples of an unconfirmed take. */
function* divideSessions(
  parent: SplitParts,
  child: SplitParts,
  inChild: (row: Row) => Row,
): Generator<void> {
  for (const [session, endedMs] of parent.sessions.allEnded())
    child.sessions.mark(session, endedMs);
  const bytesOf = (row: Row): number => handedBytes(parent.tuples.rows.size(row));
  for (const known of parent.sessions.allKnown()) {
    const { id: session, lowWatermark, operations } = known;
    child.sessions.know(session, lowWatermark);
    for (const sequence of operations.keys() as Sequence[]) {
      const record = operations.get(sequence);
      if (record === undefined) continue;
      const moved = record.handed.filter((row) => inChild(row) !== noRow);
      const bytes = moved.reduce((sum, row) => sum + bytesOf(row), 0);
      if (record.handed.length > 0) parent.sessions.divideTake(session, sequence);
      if (record.handed.length === 0) child.sessions.add({ session, sequence }, record);
      else if (moved.length === 0) child.sessions.recall(session, sequence);
      else
        child.sessions.add({ session, sequence }, { ...record, handed: moved.map(inChild), bytes });
      for (const row of moved) parent.sessions.receive(session, sequence, row, bytesOf(row));
    }
    child.sessions.divideTake(session, known.dividedTake);
    yield;
  }
}
