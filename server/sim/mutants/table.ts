/**
 * Deliberate bugs. Each replaces a piece of the built code (JavaScript without types) that must
 * occur exactly once in its file. They exist only here, never in the product. A mutant that no
 * longer applies fails the run.
 */

import type { ClusterProfile } from '../partition/settings.ts';
import type { RaftProfile } from '../raft/settings.ts';
import type { Profile } from '../settings.ts';
import type { WorldName } from '../worlds.ts';

/** One replacement. */
export interface Edit {
  /** Path from the repository root, in a package's dist. */
  readonly file: string;
  readonly find: string;
  readonly replace: string;
}

/** One bug. */
export interface Mutant {
  /** The world that runs it; undefined: `node`. */
  readonly world?: WorldName;
  /** What the changed code does wrong. */
  readonly name: string;
  /** Several if a second safeguard would hide the bug. */
  readonly edits: readonly Edit[];
  /** The profile that exercises the changed code most; undefined: each seed draws its own. */
  readonly profile?: Profile | RaftProfile | ClusterProfile;
  /** The built test that must notice the bug, if seeds hardly ever reach it. Path from the repository root. */
  readonly test?: string;
}

/** Gives a mutant the profile that finds its bug soon. Other runs seldom find it. */
export function focused(profile: ClusterProfile, mutant: Mutant): Mutant {
  return { ...mutant, profile };
}

/** Lets a test kill a mutant that seeds hardly ever reach. */
export function tested(test: string, mutant: Mutant): Mutant {
  return { ...mutant, test };
}

const apply = 'server/dist/src/core/partition/apply.js';
const operations = 'server/dist/src/core/partition/transactions/operations.js';
const notify = 'server/dist/src/node/calls/notify/notify.js';
const savedSession = 'server/dist/src/core/partition/sessions/saved-session.js';
const jobLife = 'server/dist/src/core/partition/jobs/job-life.js';
const sessions = 'server/dist/src/core/partition/sessions/sessions.js';
const snapshot = 'server/dist/src/core/partition/snapshot/snapshot.js';
const partitionState = 'server/dist/src/core/partition/partition-state.js';
const offered = 'server/dist/src/node/calls/router/takes/offered-take.js';
const takes = 'server/dist/src/core/partition-leader/tuples/takes.js';
const leader = 'server/dist/src/core/partition-leader/leader.js';
const home = 'server/dist/src/core/partition-leader/sessions/session-home.js';
const reads = 'server/dist/src/core/partition-leader/tuples/reads.js';
const search = 'server/dist/src/core/partition-leader/search/search.js';
const housekeeping = 'server/dist/src/core/partition-leader/housekeeping.js';
const log = 'server/dist/src/node/storage/write-ahead-log.js';
const snapshotter = 'server/dist/src/node/replicas/snapshots/snapshotter.js';
const notifyStart = 'server/dist/src/node/calls/notify/notify-start.js';
const ownSessions = 'server/dist/src/node/calls/router/sessions/node-sessions.js';
const ownTake = 'server/dist/src/node/calls/router/takes/sessionless-take.js';
const clientOutcomes = 'client/dist/src/engine/retry-decisions.js';
const clientSession = 'client/dist/src/engine/session.js';

function one(name: string, file: string, find: string, replace: string, profile?: Profile): Mutant {
  return { name, edits: [{ file, find, replace }], ...(profile === undefined ? {} : { profile }) };
}

const returning: readonly Mutant[] = [
  one(
    'a client takes again without returning the take that got no answer',
    clientSession,
    'this.#unsentReturns.push({ sequence, partition: space?.partitionOf(request) ?? 0 });',
    '',
    'contended',
  ),
];

const acceptance: readonly Mutant[] = [
  one(
    'a take accepts two offers at once',
    offered,
    'this.#acceptance !== undefined || isWorse',
    'isWorse',
  ),
  one(
    'an invisible tuple is handed over',
    apply,
    "if (row === noRow || !state.tuples.rows.visible(row, state.timestampMs))\n            return { kind: 'miss' };\n        rows.push(row);",
    "if (row === noRow)\n            return { kind: 'miss' };\n        rows.push(row);",
    'contended',
  ),
];

const cancelling: readonly Mutant[] = [
  one(
    'a take returns "cancelled" while it accepts an offer',
    offered,
    'if (this.#acceptance !== undefined)\n            return false;',
    'if (this.#acceptance !== undefined && !this.#isCancelled)\n            return false;',
    'contended',
  ),
];

const waiting: readonly Mutant[] = [
  one(
    'a take does not register again after MISS',
    offered,
    'this.#mark(at, declined);\n        this.#askDeclined();',
    ';',
    'contended',
  ),
  one('a tuple that becomes ready wakes no take', leader, 'this.#context.freed.push(tuple);', ';'),
  one('a tuple that becomes ready wakes no read', reads, 'waiting.woken = stored;', 'continue;'),
  one(
    'the last waiter is served first',
    'server/dist/src/core/partition-leader/tuples/waiting-takes-and-reads.js',
    'context.ports.timestampMs() - Math.floor(query.waitedMs ?? 0)',
    '-context.nowMs',
    'pinned',
  ),
];

const sessionEnds: readonly Mutant[] = [
  one(
    'the end of a session gives back no tuples',
    sessions,
    'if (record.handed.length > 0)\n                    returned.push(record.handed);',
    '',
    'sessions',
  ),
  one(
    'ended sessions can still take',
    sessions,
    "return this.#ended.has(operation.session) ? 'ended' : 'unknown-session';",
    "return 'ok';",
    'sessions',
  ),
  one(
    'the home tells no partition that a session has ended',
    home,
    'if (ending.left.size === 0)\n            this.#forget(session);',
    'ending.left.clear();\n        this.#forget(session);',
    'sessions',
  ),
  one(
    'a restarted home does not deliver the end of a session',
    home,
    'else\n                this.#deliver(session);',
    '',
  ),
  one(
    'the home ends a session too early',
    home,
    'const { leaseMs } = home;\n        this.#leases.set(session, this.#overMs(leaseMs));',
    'const { leaseMs } = home;\n        this.#leases.set(session, this.#overMs(leaseMs / 4));',
    'sessions',
  ),
  one(
    'a new leader does not give sessions their full lease',
    home,
    "if (state === 'open')\n                this.#leases.set(session, this.#overMs(leftMs?.get(session) ?? leaseMs));",
    "if (state === 'open')\n                this.#leases.set(session, this.#context.nowMs + 1);",
  ),
  one(
    'a client delivers tuples of a lost session',
    'client/dist/src/engine/link.js',
    'this.#host.arriving(this.#heardMs);',
    '',
    'sessions',
  ),
  one('snapshots omit the homes of sessions', snapshot, "yield* this.#put('home', home);", ';'),
];

const receipts: readonly Mutant[] = [
  // Takes without a session use one of the node's sessions.
  one(
    'a tuple for a disconnected caller counts as received',
    ownTake,
    'operation.lost(tuples);',
    'operation.delivered(tuples);',
  ),
  {
    ...one(
      "the low watermark of a node's session passes an unconfirmed receipt",
      ownSessions,
      'this.proxy.endTake(sequence, tuples);',
      'this.proxy.endTake(sequence, []);',
    ),
    test: 'server/dist/src/node/calls/router/takes/test/taking.test.js',
  },
  one(
    'a receipt ignores its session and sequence number',
    apply,
    'if (state.sessions.receive(session, sequence, row, bytes))',
    'state.sessions.receive(session, sequence, row, bytes);',
    'sessions',
  ),
  one(
    'a receipt is not repeated after a lost connection',
    clientOutcomes,
    "if (operation.stage !== 'sent')",
    "if (operation.request.value.receipts?.length > 0) return this.end(operation); if (operation.stage !== 'sent')",
    'pinned',
  ),
  one(
    'a receipt removes nothing',
    jobLife,
    "state.finished.add(row, 'taken');\n        removeTuple(state, row);",
    '',
  ),
  one(
    'the low watermark passes an unconfirmed receipt',
    clientOutcomes,
    "operation.stage = 'unconfirmed';",
    "operation.stage = 'unconfirmed'; session.leave(operation);",
  ),
  {
    // The low watermark of this client never passes a tuple that was handed over. This mutant's
    // does, to show what the low watermark must do.
    name: 'a tuple that was handed over below the low watermark is not given back',
    edits: [
      {
        file: operations,
        find: 'const held = state.sessions.raiseLowWatermark(session, lowWatermark);\n    if (held.length > 0)\n        returnUnreceived(state, held.flat());',
        replace: 'state.sessions.raiseLowWatermark(session, lowWatermark);',
      },
      {
        file: clientOutcomes,
        find: "operation.stage = 'unconfirmed';",
        replace: "operation.stage = 'unconfirmed'; session.leave(sequence);",
      },
    ],
  },
  one(
    'snapshots omit results',
    savedSession,
    'handed: handed.map((row) => tuples.idOf(row)) }',
    'handed: [] }',
    'snapshots',
  ),
  one(
    'deliveries are not counted',
    'server/dist/src/core/partition/store/rows.js',
    'this.setReturns(row, this.deliveries(row) + 1,',
    'this.setReturns(row, this.deliveries(row),',
  ),
];

const emptiness: readonly Mutant[] = [
  one(
    'a locked tuple counts as absent',
    takes,
    'if (found.hidden !== 0)\n            this.#block(',
    'if (false)\n            this.#block(',
  ),
  one(
    '"nothing" is returned before all partitions have answered',
    offered,
    'else if (this.#isWaitEnded && this.#bits.every((bits) => (bits & empty) !== 0)) {',
    'else if (this.#isWaitEnded) {',
  ),
  one(
    'a read whose wait has ended does not search',
    reads,
    'const isEnough = isTooLarge ||',
    'const isEnough = !waiting.isWaitEnded &&',
  ),
  one(
    'tuples expire by a local clock',
    search,
    'rows.isExpired(row, this.#state.timestampMs)',
    'rows.isExpired(row, this.#state.timestampMs + 5000)',
  ),
  one(
    'a count omits tuples that will expire soon',
    reads,
    'tuples.expiredIn(space, states, timestampMs)',
    'tuples.expiredIn(space, states, timestampMs + 5000)',
  ),
];

const changes: readonly Mutant[] = [
  one(
    'a write takes effect twice',
    operations,
    'if (record === undefined)\n        return undefined;',
    'return undefined;',
  ),
  one(
    'a closed operation takes effect',
    sessions,
    'const lowWatermark = Math.max(known.lowWatermark, operation.lowWatermark);',
    "const lowWatermark = Math.max(known.lowWatermark, operation.lowWatermark);\n        if (sequence - lowWatermark < this.#operationsMax) return 'ok';",
  ),
  one(
    'an increment is lost',
    'server/dist/src/core/partition/transactions/plan.js',
    ': incremented(old, action.field, action.delta, fields);',
    ': this.#state.appliedIndex % 4 === 0 ? { bytes: old.slice() } : incremented(old, action.field, action.delta, fields);',
  ),
];

const time: readonly Mutant[] = [
  {
    name: 'tuples expire too early',
    edits: [
      {
        file: housekeeping,
        find: 'const timestampMs = ports.timestampMs();',
        replace: 'const timestampMs = ports.timestampMs() + 500;',
      },
      {
        file: jobLife,
        find: 'else if (rows.leaseEndMs(row) <= state.timestampMs)',
        replace: 'else if (!rows.isDelayedOrWaiting(row))',
      },
      { file: apply, find: 'rows.deadlineMs(row) <= state.timestampMs', replace: 'false' },
    ],
  },
  one(
    'a tuple that is given back after its lease is ready',
    jobLife,
    'const job = state.jobs.of(row);\n    if (rows.leaseEndMs(row) <= state.timestampMs)',
    'const job = state.jobs.of(row);\n    if (false)',
    'sessions',
  ),
  one('nothing expires', housekeeping, 'nextMs > timestampMs', 'true'),
  {
    name: 'timestamps follow the wall clock',
    edits: [
      {
        file: 'server/dist/src/node/replicas/raft-groups/timestamp-clock.js',
        find: 'Math.max(options.lastTimestampMs, Math.floor(options.wallMs))',
        replace: 'Math.floor(options.wallMs)',
      },
      {
        file: partitionState,
        find: 'if (entry.timestampMs > this.timestampMs)\n            this.timestampMs',
        replace: 'this.timestampMs',
      },
    ],
  },
];

const durability: readonly Mutant[] = [
  one(
    'a write is answered before its fsync',
    log,
    'await file.sync();',
    'file.sync().catch(() => {});',
  ),
  one('the log is never synced', log, 'await file.sync();', ''),
  one(
    'recovery removes a torn tail below the durable mark',
    'server/dist/src/node/storage/recover-log.js',
    'this.#searchBehind(image, from ?? 0);',
    'this.#searchBehind(image, from === undefined ? 0 : this.#lastFrom);',
  ),
  one(
    'the name of a segment is not synced',
    'server/dist/src/node/storage/segments.js',
    'await disk.rename(newName, segmentName(this.#next));\n            await disk.syncFolder(logFolder);',
    'await disk.rename(newName, segmentName(this.#next));',
  ),
  {
    name: 'a full disk stays full after its tuples were taken',
    edits: [
      {
        file: snapshotter,
        find: 'if (this.#isFull)\n            return true;\n        return this.#clock.monotonicMs() - restsSinceMs >= groupRestMs;',
        replace: 'return false;',
      },
      { file: snapshotter, find: 'this.#isFull ? tidySnapshotShare : 1', replace: '1' },
    ],
    profile: 'snapshots',
  },
];

const notification: readonly Mutant[] = [
  one(
    'a resumed stream repeats events',
    notifyStart,
    'if (isBefore(at, place) || at.listed < listed)\n            places.set(partition, { ...at, ...place, listed });',
    '',
  ),
  {
    name: 'a stream sends the events of tuples that come later',
    edits: [
      { file: notify, find: 'label.id > listed && !sides ? undefined : ', replace: '' },
      {
        file: notify,
        find: 'this.#relatives.isListed(reading.place, event.tuple)',
        replace: 'true',
      },
    ],
  },
  one(
    'a stream skips the events before the next present tuples',
    'server/dist/src/core/partition/notify-listing.js',
    ' || (listing.follows && listing.after > 0)',
    '',
  ),
  one(
    'cursors do not move past unwanted events before the next heartbeat',
    'server/dist/src/node/calls/notify/notify.js',
    '!isBehind && ',
    '',
    'pinned',
  ),
  one(
    'a resumed stream skips the events since its cursor',
    notifyStart,
    'const places = new Map(cursor.places);',
    'return new Map([...cursor.places.keys()].map((each) => [each, undefined]));\n    const places = new Map();',
  ),
  one(
    'snapshots omit the recent events',
    snapshot,
    'for (const run of runsOf(this.#eventLog)) {\n            this.#item((writer) => writeEvents(writer, run));\n            yield;\n        }\n        counts.add(ItemField.events, this.#eventLog.count);',
    '',
    'snapshots',
  ),
];

function ofStorage(name: string, file: string, ...changes: readonly [string, string][]): Mutant {
  const path = `server/dist/src/node/storage/${file}`;
  const edits = changes.map(([find, replace]) => ({ file: path, find, replace }));
  return { world: 'storage', name, edits };
}

const storageMutants: readonly Mutant[] = [
  ofStorage(
    'the log continues after a torn tail',
    'recover-log.js',
    ['await trimTail(disk, walk.tornTail())', '[]'],
    [
      'bytes: made }, offset: this.#tailOffset };',
      'bytes: made }, offset: Math.max(this.#tailOffset, ...this.#torn.filter(({ file }) => file === segmentName(number)).map(({ to }) => to)) };',
    ],
  ),
  // The watermark would detect this, too.
  ofStorage(
    'recovery removes damage in the middle of the log',
    'recover-log.js',
    ['frame !== undefined && frame.durable > this.#sequence', 'false'],
    ['!isWhole || this.#sequence < sequence', '!isWhole'],
  ),
  ofStorage('a shortened segment is treated as a torn tail', 'recover-log.js', [
    '>= segmentBytes;',
    '>= 0;',
  ]),
  ofStorage('a log that lost all its frames is treated as new', 'recover-log.js', [
    'if (watermark.sequence === 0)',
    'if (watermark.sequence === 0 || this.#sequence === 0)',
  ]),
  ofStorage('the tombstone of a replica is not written', 'frame-recorder.js', [
    'putReplica(frame, record);',
    "if (record.state === 'living')\n            putReplica(frame, record);",
  ]),
  ofStorage("a replica's files are removed before its tombstone is durable", 'storage.js', [
    'await this.log.save({ group, replica: tombstone });\n        await this.snapshots.removeDead',
    'void this.log.save({ group, replica: tombstone });\n        await this.snapshots.removeDead',
  ]),
  ofStorage('snapshots of a removed replica remain after a power cut', 'storage.js', [
    'await snapshots.removeDead(opened',
    'void (opened',
  ]),
  ofStorage('the log is kept under a snapshot with another term', 'log-contents.js', [
    'return term !== undefined && term !== mark.term;',
    'return false;',
  ]),
  ofStorage('the log is dropped under a snapshot with the same term', 'log-contents.js', [
    'return term !== undefined && term !== mark.term;',
    'return true;',
  ]),
  ofStorage('a small write is split into several frames', 'write-ahead-log.js', [
    'const halves = bytes > this.#writeBytesMax ? halvesOf(write) : [];',
    'const halves = halvesOf(write);',
  ]),
  ofStorage('a repeated append is split into several frames', 'write-ahead-log.js', [
    'this.save({ group, entries })',
    'this.save({ group, entries, hardState: this.#contents.of(group).hardState })',
  ]),
  ofStorage('the first part of a large write has the whole commit index', 'frame-recorder.js', [
    'const commit = Math.min(hardState.commit, first.at(-1)?.index ?? 0);',
    'const { commit } = hardState;',
  ]),
  ofStorage("a snapshot's mark is written before the snapshot is durable", 'snapshot-writer.js', [
    'await this.#file.sync();\n        });',
    '});',
  ]),
];

const fileStore = 'server/dist/src/node/storage/file-store.js';
const spiller = 'server/dist/src/node/replicas/spill/spiller.js';

const fileMutants: readonly Mutant[] = [
  one('a file with tuples is not synced', fileStore, 'await file.sync();', '', 'snapshots'),
  one(
    'a file is removed although a snapshot needs it',
    spiller,
    'storage.snapshots.naming(file)',
    'undefined',
    'snapshots',
  ),
  one(
    'a tuple gets the record of its former content',
    'server/dist/src/core/partition/store/tuple-store.js',
    'this.leaving.delete(row)',
    'undefined',
    'snapshots',
  ),
];

/** All mutants of this file. */
export const mutants: readonly Mutant[] = [
  ...returning,
  ...acceptance,
  ...cancelling,
  ...waiting,
  ...sessionEnds,
  ...receipts,
  ...emptiness,
  ...changes,
  ...time,
  ...durability,
  ...notification,
  ...storageMutants,
  ...fileMutants,
];
