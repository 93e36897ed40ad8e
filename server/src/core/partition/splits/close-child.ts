/** The child's half of a merge: collects its contents, and gives them up (protocol M2). */
import { present } from '../../../base/assert.ts';
import { counterOfRevision, type SpaceId } from '../../../base/ids.ts';
import type { CloseCommand } from '../../../schema/gen/log.ts';
import type { ChildContents, MovedTuple } from '../../../schema/gen/snapshot.ts';
import type { Defined } from '../grid/definition-table.ts';
import { savedJob } from '../jobs/job.ts';
import { saveKnown } from '../sessions/saved-session.ts';
import { finite } from '../store/deadlines.ts';
import { noRow, type Row, RowContent } from '../store/rows.ts';
import type { SplitParts } from './split-parts.ts';

/** A child merges only with this many tuples and sessions, so that one entry can move them in about 20 ms. */
const itemsMax = 4_096;
/** The same for the size of its contents, in bytes. */
export const contentsBytesMax: number = 2 * 1_024 * 1_024;
/** Approximate size of a tuple without its fields, and of a session that has ended, in bytes. */
const itemBytes = 32;

/** Whether a partition is a child that may fit into one entry. Cheap. */
export function isSmall(state: SplitParts): boolean {
  const { family, tuples, jobs, sessions, requests } = state;
  if (family.birth === undefined || family.closing !== undefined || state.lostTuples > 0)
    return false;
  const { known, ended } = sessions.counts;
  const items = tuples.count + known;
  const tupleBytes = tuples.spaces().reduce((sum, space) => sum + tuples.bytesIn(space), 0);
  const bytes = tupleBytes + jobs.bytes + requests.bytes + (items + ended) * itemBytes;
  return items <= itemsMax && bytes <= contentsBytesMax;
}

/** Whether a take has tuples that its client has not confirmed. The parent can have a result for the same take, and the two cannot be combined. */
export function awaitsReceipts({ sessions, returns }: SplitParts): boolean {
  const hasHanded = [...sessions.allKnown()].some(({ id }) => !sessions.handedTo(id).next().done);
  return hasHanded || returns.count > 0;
}

/** `isOwn` leaves out the definitions that the child has only copied at its split. */
export function contentsOf(state: SplitParts, isOwn: (defined: Defined) => boolean): ChildContents {
  const { family, definitions, sessions, requests, readers, outbox } = state;
  const { parent } = present(family.birth, 'only a child can close');
  return {
    tuples: rowsOf(state).map((row) => movedTuple(state, row)),
    definitions: definitions.items(definitions.all().filter(isOwn)),
    sessions: Array.from(sessions.allKnown(), (each) => {
      const { id: session, operations, ...known } = saveKnown(state, each);
      return { known: { session, ...known }, operations };
    }),
    ended: [...sessions.allEnded().keys()],
    requests: requests.forParent(state.level),
    overflowed: [...readers.spaces].flatMap(([space, kept]) =>
      [...kept.readers.values()].flatMap(({ overflowed, options: { id } }) =>
        overflowed ? { space, id } : [],
      ),
    ),
    received: outbox.receivedFrom(parent),
  };
}

/** The oldest of each space first. */
function rowsOf({ tuples }: SplitParts): Row[] {
  const all: Row[] = [];
  for (const space of tuples.spaces())
    for (let row = tuples.oldest(space); row !== noRow; row = tuples.rows.next(row)) all.push(row);
  return all;
}

function movedTuple({ tuples, jobs }: SplitParts, row: Row): MovedTuple {
  const content = new RowContent();
  tuples.rows.read(row, content);
  const job = jobs.get(row);
  return {
    ...content,
    leaseEndMs: finite(content.leaseEndMs),
    dueMs: finite(content.dueMs),
    bytes: tuples.kept(row).bytes,
    job: job && savedJob(content.id, job),
  };
}

/**
 * Returns whether the partition has closed. The leader has collected the contents right before this entry. Only the
 * events and the history stay, for streams and searches.
 */
export function applyClose(state: SplitParts, command: CloseCommand): boolean {
  const { attempt, layout, contents } = command;
  const { family, outbox, revision, timestampMs } = state;
  if (attempt <= state.changeAttempt) return false;
  state.changeAttempt = attempt;
  if (contents === undefined) return false;
  const split = present(family.birth, 'only a child can close');
  const counter = 1 + Math.max(state.tupleCounter, counterOfRevision(revision), outbox.lastNumber);
  const merge = { split, layout, counter, timestampMs, revision };
  family.addMerge(merge);
  // Copy the contents, because the memory of the entry is reused.
  const closed = { merge, contents: contents.slice() };
  outbox.add(split.parent, { space: 0 as SpaceId, tuples: [], closed, layout });
  clear(state);
  return true;
}

/** Removes what a merge moves, without events or messages. */
function clear(state: SplitParts): void {
  const { tuples, jobs, definitions, waits, sessions, readers } = state;
  for (const row of rowsOf(state)) {
    jobs.delete(row);
    tuples.removeMoved(row);
  }
  for (const { space } of definitions.all()) definitions.drop(space);
  for (const { job } of waits.all()) waits.delete(job);
  for (const { id } of [...sessions.allKnown()]) sessions.end(id, state.timestampMs);
  for (const space of [...readers.spaces.keys()]) readers.drop(space);
  sessions.forgetEnded();
  state.preparation = undefined;
}
