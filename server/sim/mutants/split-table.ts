/** Deliberate bugs in splits, in the order of their rules in the protocol. See table.ts. */
import { leader, life, partition } from './shop-table.ts';
import type { Mutant } from './table.ts';

const node = 'server/dist/src/node';
const lineage = 'server/dist/src/core/cluster/lineage.js';
const group = `${node}/groups/partition-group.js`;
const splitter = `${node}/host/splitter.js`;
const division = `${partition}/splits/division.js`;
const forward = `${partition}/splits/forward.js`;
const clusterMap = 'server/dist/src/core/cluster/cluster-map.js';
const blockers = `${partition}/splits/blockers.js`;
const notifyStart = `${node}/notify/notify-start.js`;
const procedures = `${node}/router/procedures`;
const notify = `${node}/notify/notify.js`;

function one(name: string, file: string, find: string, replace: string): Mutant {
  return { name, world: 'cluster', profile: 'splits', edits: [{ file, find, replace }] };
}

function killedBy(test: string, mutants: readonly Mutant[]): Mutant[] {
  return mutants.map(({ name, edits }) => ({ name, edits, world: 'cluster', test }));
}

export const splitMutants: readonly Mutant[] = [
  // Y1
  one(
    'a child votes before its state is on disk',
    `${node}/recovery/restoring.js`,
    'await writeSnapshot(state, mark, { origin, around })',
    '0',
  ),
  one(
    'a node that has missed a split gets no replica of the child',
    `${node}/placement/reconciler.js`,
    '!hasMissedSplit ||',
    'true ||',
  ),
  one(
    'a replica that applies a split again overwrites the child',
    splitter,
    'this.#lacks(child, replica.id) &&',
    '',
  ),
  one('a child uses the files of its parent', splitter, 'files.set(number, linked);', ''),
  one(
    'the links of a child can be removed before its snapshot',
    `${node}/storage/file-store.js`,
    'held.add(linked.number);',
    '',
  ),
  one(
    'a parent applies entries while it links its files and divides',
    group,
    'super.hasCommitted && this.#state.division === undefined',
    'super.hasCommitted',
  ),
  // Y2
  one(
    'a parent keeps its term after a split',
    group,
    'this.#splitTerm === this.replica.term',
    'false',
  ),
  // Y3
  one(
    'a child lacks the results of changes in sessions',
    division,
    'child.sessions.add({ session, sequence }, record);',
    'void 0;',
  ),
  one(
    'a resent write of many returns the ids of other partitions',
    `${node}/router/kinds/write-many.js`,
    'first === undefined || written.length <= part.positions.length',
    'true',
  ),
  one('a child lacks the definitions', division, 'child.definitions.load(item);', 'void 0;'),
  one(
    'a child lacks the recent takes',
    division,
    'child.definitions.load(item);',
    "if (item.kind === 'definition') child.definitions.load(item);",
  ),
  one('a child lacks the waits', division, 'child.waits.add(wait);', 'void 0;'),
  one('a child lacks the named readers', division, 'child.readers.load(item);', 'void 0;'),
  // Y4
  one(
    'a parent accepts calls with an old layout',
    `${leader}/leader.js`,
    'newestChild > (message.layout ?? 0) &&',
    'false &&',
  ),
  one(
    'a take begins again after a split while it accepts an offer',
    `${node}/router/kinds/offered-take.js`,
    'if (this.#acceptance === undefined)\n            return false;',
    'return false;',
  ),
  // Y5
  one(
    'the log of a child continues that of its parent',
    division,
    'child.appliedIndex = (start.revision + counterOf(split.index));',
    'child.appliedIndex = parent.appliedIndex;',
  ),
  one(
    'a call by id goes only to the partition that has written the tuple',
    lineage,
    'split.counter >= counter',
    'false',
  ),
  one(
    'a claim is only looked for where it has begun',
    lineage,
    'split.index >= claim.revision',
    'false',
  ),
  // Y6
  one(
    'a parent keeps the delivered tuples that belong to its child',
    forward,
    'const tuples = movedBy(cut, staying);',
    'const tuples = new Set();',
  ),
  // Y8
  one(
    'the end of a wait does not name the child that has claimed its matches',
    life,
    'hasTaken: partition === from, takenFrom }',
    'hasTaken: partition === from }',
  ),
  one(
    'a parent does not forward the events of its own named readers',
    `${partition}/apply.js`,
    'forward(state, partition, { space, tuples })',
    'tuples',
  ),
  // Y9
  one(
    'the end of a session does not reach the children of other partitions',
    `${leader}/sessions/sessions.js`,
    'from: partition, children }',
    'from: partition }',
  ),
  one(
    'the end of a session does not reach the children of its home',
    `${leader}/sessions/sessions.js`,
    'left.add(child);\n        const ending',
    'void 0;\n        const ending',
  ),
  // Y10
  one('a stream does not follow a split', notify, 'this.#openChild(split);', 'undefined;'),
  one(
    'a stream sends no cursor at a split',
    notify,
    'this.#cursorWanted = true;\n        const eventLog',
    'const eventLog',
  ),
  one(
    'a stream lists the tuples of a child again',
    notify,
    'listed: parent.place.listed,',
    'listed: 0,',
  ),
  // These need a narrow race or a second failure, or the simulator lacks their calls.
  ...killedBy(`${partition}/splits/test/splits.test.js`, [
    one(
      'a partition forgets a split that it has rejected',
      `${partition}/splits/split.js`,
      '    state.splitAttempt = attempt;\n    if (cut === undefined || !canCut(state, cut))\n        return false;',
      '    if (cut === undefined || !canCut(state, cut))\n        return false;\n    state.splitAttempt = attempt;',
    ),
    one('a partition splits while its outbox has messages', blockers, 'outbox.count === 0 &&', ''),
    one(
      'a partition splits while events wait for named readers',
      blockers,
      '&& readers.bytes === 0',
      '',
    ),
    one('a child lacks the results of request ids', division, 'child.requests.load(record);', ''),
    one(
      'a divided take is answered with some of its tuples',
      `${partition}/sessions/sessions.js`,
      'sequence <= known.dividedTake && record',
      'false && record',
    ),
    one(
      'a child does not know which sessions have ended',
      division,
      'child.sessions.mark(session, endedMs);',
      'void 0;',
    ),
    one(
      'a child forgets the low watermarks of sessions',
      division,
      'child.sessions.know(session, lowWatermark);',
      'child.sessions.know(session);',
    ),
    one(
      'a forwarded request replaces a later wait',
      `${partition}/jobs/wait-table.js`,
      'last.job.revision > wait.job.revision',
      'false',
    ),
    one(
      'a stream skips a split while it needs no events',
      `${partition}/notify-listing.js`,
      'if (split !== undefined)',
      'if (split !== undefined && needsEvents)',
    ),
    one(
      'a stream reads a child before the older events of its parent',
      `${partition}/notify-listing.js`,
      'earlier.length > 0',
      'false',
    ),
  ]),
  ...killedBy('server/dist/src/core/cluster/test/plans.test.js', [
    one(
      'replicas move while their partition splits',
      clusterMap,
      'if (group === this.#pendingSplit?.parent)',
      'if (false)',
    ),
    one(
      'a partition splits while its replicas move',
      clusterMap,
      'placement === undefined || isMoving(placement)',
      'placement === undefined',
    ),
  ]),
  ...killedBy(`${node}/groups/test/partition-group.test.js`, [
    one(
      'a parent writes a snapshot before its split is published',
      group,
      'super.canSnapshot && isPublished',
      'super.canSnapshot',
    ),
    one(
      'a parent writes a snapshot before its node has stored the child',
      group,
      '&& this.unstoredChildren === 0',
      '',
    ),
  ]),
  ...killedBy(`${node}/placement/test/split-driver.test.js`, [
    one(
      'a split is published before the child has a leader',
      `${node}/placement/split-driver.js`,
      'else if (family.newestChild < child)\n                this.#report(attempt, undefined);',
      'else\n                this.#report(attempt, family.children.find((split) => split.child === child));',
    ),
  ]),
  ...killedBy(`${node}/storage/test/file-store.test.js`, [
    one(
      'the links of a child are not durable before its snapshot',
      `${node}/storage/file-store.js`,
      'await this.#disk.syncFolder(filesFolder);\n            this.all.set(linked.number, linked);',
      'this.all.set(linked.number, linked);',
    ),
  ]),
  ...killedBy(`${node}/router/test/router.test.js`, [
    one(
      'a router rejects a revision of a child that it does not know yet',
      `${node}/router/router.js`,
      'unknownPartition > 0 &&',
      'false &&',
    ),
  ]),
  ...killedBy(`${node}/peers/requests/test/snapshot-cluster.test.js`, [
    one(
      'a backup has partitions from before and after a split',
      `${node}/peers/requests/snapshot-cluster.js`,
      'newestChild !== (map.splits.at(-1)?.child ?? 0)',
      'false',
    ),
  ]),
  ...killedBy(`${leader}/splits/test/splits.test.js`, [
    one(
      'a parent confirms a message that it still forwards',
      `${leader}/tuples/outbox-delivery.js`,
      'this.whenDelivered(forwarded,',
      'this.whenDelivered([],',
    ),
  ]),
  ...killedBy('server/dist/src/core/raft/test/membership.test.js', [
    one(
      'an empty replica does not vote',
      'server/dist/src/core/raft/election.js',
      'const granted = free &&',
      'const granted = free && raft.self() !== undefined &&',
    ),
  ]),
  ...killedBy('server/dist/test/contract/splits.test.js', [
    one(
      'a child has the history of its parent',
      division,
      'child.finished.inherit(options);',
      'child.finished.spaces.set(space, parent.finished.spaces.get(space));',
    ),
    one(
      'a search of the history asks only the newer partitions',
      `${node}/job-history/history-page.js`,
      'partitionIds(partitions).map(',
      'partitionIds(partitions).map((each) => Math.min(partitions, each + 1)).map(',
    ),
    one(
      'a stream of the oldest events reads a child beside its parent',
      notifyStart,
      'child <= (open.get(parent)?.place.knownChild ?? 0)',
      'true',
    ),
    one(
      'a stream of the oldest events asks only the present partition of a key',
      notifyStart,
      'partitions.flatMap(lineOf)',
      'partitions',
    ),
    one(
      'a stream of the oldest events has a gap at a split',
      notifyStart,
      'isBefore(before.place, atSplit) ? atSplit : before.place',
      'before.place',
    ),
  ]),
  ...killedBy('server/dist/test/contract/one-meaning.test.js', [
    one(
      'T12: a take from several partitions ignores its minimum',
      `${procedures}/take-across.js`,
      'chosen.tuples.length >= min',
      'chosen.tuples.length > 0',
    ),
    one(
      'A5: a wait in several partitions leaves its matches',
      `${procedures}/spread-waits.js`,
      '[claim, ...takes]',
      '[claim]',
    ),
    one(
      'A5: a wait in several partitions times out at its first match',
      life,
      '!isStored && !isLate',
      '!isStored && redrivenWait === undefined',
    ),
    one(
      'G4: each partition gets the whole limit',
      `${leader}/splits/shares.js`,
      'grant.share ?? queue.definition.total',
      'queue.definition.total',
    ),
    one(
      'G4: a share grows while others use more than the limit',
      `${leader}/splits/limiter.js`,
      'Math.min(target, kept + more)',
      'target',
    ),
  ]),
];
