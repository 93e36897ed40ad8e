/** Deliberate bugs in splits, in the order of their rules in the protocol. See table.ts. */
import { leader, partition } from './shop-table.ts';
import { type Mutant, tested } from './table.ts';

const node = 'server/dist/src/node';
const lineage = 'server/dist/src/core/cluster/lineage.js';
const group = `${node}/replicas/raft-groups/partition-group.js`;
const splitter = `${node}/replicas/splitter.js`;
const division = `${partition}/splits/division.js`;
const forward = `${partition}/splits/forward.js`;
const clusterMap = 'server/dist/src/core/cluster/cluster-map.js';
const blockers = `${partition}/splits/blockers.js`;
const notifyStart = `${node}/calls/notify/notify-start.js`;
const procedures = `${node}/calls/router/procedures`;
const notify = `${node}/calls/notify/notify.js`;

export function one(name: string, file: string, find: string, replace: string): Mutant {
  return { name, world: 'cluster', profile: 'splits', edits: [{ file, find, replace }] };
}

export function killedBy(test: string, mutants: readonly Mutant[]): Mutant[] {
  return mutants.map(({ name, edits }) => ({ name, edits, world: 'cluster', test }));
}

export const splitMutants: readonly Mutant[] = [
  // Y1
  one(
    'a child votes before its state is on disk',
    `${node}/replicas/recovery/restore-replica.js`,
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
    `${node}/replicas/local-replicas.js`,
    "known.state === 'living' && !isRunning",
    "known.state === 'living'",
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
    'return this.#state.division !== undefined;',
    'return false;',
  ),
  // Y2
  tested(
    'server/dist/test/layout/splits.test.js',
    one(
      'a parent keeps its term after a split',
      group,
      'this.#changeTerm === this.replica.term',
      'false',
    ),
  ),
  // Y3
  one(
    'a split leaves the tuples of a whole tag in the parent',
    division,
    'return Boolean(moved);',
    'return false;',
  ),
  one(
    'a child lacks the results of changes in sessions',
    division,
    'child.sessions.add({ session, sequence }, record);',
    'void 0;',
  ),
  one('a child lacks the definitions', division, 'child.definitions.load(item);', 'void 0;'),
  tested(
    'server/dist/test/contract/one-meaning.test.js',
    one(
      'a child lacks the recent takes',
      division,
      'child.definitions.load(item);',
      "if (item.kind === 'definition') child.definitions.load(item);",
    ),
  ),
  one('a child lacks the waits', division, 'child.waits.add(wait);', 'void 0;'),
  one('a child lacks the named readers', division, 'child.readers.load(item);', 'void 0;'),
  // Y4
  one(
    'a parent accepts calls with an old layout',
    `${leader}/leader.js`,
    'hasMoved(this.#context.state.family, message)',
    'false',
  ),
  one(
    'a take begins again after a split while it accepts an offer',
    `${node}/calls/router/takes/offered-take.js`,
    'if (this.#acceptance === undefined)\n            return false;',
    'return false;',
  ),
  // Y5
  one(
    'the revisions of a child do not name it',
    division,
    'child.revisionOffset = split.counter - split.index;',
    '',
  ),
  one(
    'a call by id goes only to the partition that has written the tuple',
    lineage,
    'split.counter >= counter',
    'false',
  ),
  tested(
    'server/dist/test/layout/splits.test.js',
    one(
      'a claim is only looked for where it has begun',
      lineage,
      'split.revision >= revision',
      'false',
    ),
  ),
  // Y6
  one(
    'a parent keeps the delivered tuples that belong to its child',
    forward,
    'compiled.moves(space, slot, bytes, offsets.scan(bytes))',
    'false',
  ),
  // Y8
  tested(
    'server/dist/src/core/partition/splits/test/splits.test.js',
    one(
      'a parent does not forward the events of its own named readers',
      `${partition}/apply.js`,
      'forward(state, { space, tuples })',
      'tuples',
    ),
  ),
  // Y9
  one(
    'the end of a session does not reach the partitions that have inherited it',
    `${leader}/sessions/session-home.js`,
    'ending.left = new Set(partitions);',
    'void 0;',
  ),
  // Y10
  one(
    'a stream does not follow a split',
    notify,
    'this.#open(split.child, placeAtBirth(split, parent.place));',
    'undefined;',
  ),
  one(
    'a stream sends no cursor at a split',
    notify,
    'this.#cursorWanted = true;\n        if (!this.#relatives.mayMatch',
    'if (!this.#relatives.mayMatch',
  ),
  one(
    'a stream lists the tuples of a child again',
    `${node}/calls/notify/follow-splits.js`,
    'position: 0, listed, layout, sides };',
    'position: 0, listed: 0, layout, sides };',
  ),
  // These need a narrow race or a second failure, or the simulator lacks their calls.
  ...killedBy(`${partition}/splits/test/splits.test.js`, [
    one(
      'a partition forgets a split that it has rejected',
      `${partition}/splits/split.js`,
      '    state.changeAttempt = attempt;\n    if (cut === undefined || !canCut(state, cut))\n        return false;',
      '    if (cut === undefined || !canCut(state, cut))\n        return false;\n    state.changeAttempt = attempt;',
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
      'a stream skips a split while it needs no events',
      `${partition}/notify-listing.js`,
      'if (change !== undefined)',
      'if (change !== undefined && needsEvents)',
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
      'if (group === this.#pendingChange?.parent && this.#pendingChange.cut !== undefined)',
      'if (false)',
    ),
    one(
      'a partition splits while its replicas move',
      clusterMap,
      'if (isMoving(placement))',
      'if (false)',
    ),
  ]),
  ...killedBy(`${node}/replicas/raft-groups/test/partition-group.test.js`, [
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
  ...killedBy(`${node}/placement/test/layout-driver.test.js`, [
    one(
      'a split is published before the child has a leader',
      `${node}/placement/layout-driver.js`,
      'this.#ledState(child)?.family.birth',
      'this.#ledState(parent)?.family.children.at(-1)',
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
  ...killedBy(`${node}/calls/router/test/router.test.js`, [
    one(
      'a router rejects a revision of a child that it does not know yet',
      `${node}/calls/router/router.js`,
      'unknownPartition > 0 &&',
      'false &&',
    ),
  ]),
  ...killedBy(`${node}/network/requests/test/snapshot-cluster.test.js`, [
    one(
      'a backup has partitions from before and after a split',
      `${node}/network/requests/snapshot-cluster.js`,
      'Math.max(0, ...answers.map(([, begun]) => begun?.layout ?? 0)) !== layout',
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
  ...killedBy('server/dist/test/layout/splits.test.js', [
    one(
      'a child has the history of its parent',
      division,
      'child.finished.inherit(options);',
      'child.finished.spaces.set(space, parent.finished.spaces.get(space));',
    ),
    one(
      'a search of the history asks only the newer partitions',
      `${node}/calls/history-page.js`,
      'start(lineage.groups)',
      'start(lineage.groups.slice(1))',
    ),
    one(
      'a stream of the oldest events reads a child beside its parent',
      notifyStart,
      'layout > (open.get(parent)?.place.layout ?? 0)',
      'false',
    ),
    one(
      'a stream of the oldest events asks only the present partition of a key',
      notifyStart,
      'family.map(',
      'partitions.map(',
    ),
    one(
      'a stream of the oldest events has a gap at a split',
      notifyStart,
      'skipTo(open, parent, { ...atSplit, layout });',
      'skipTo(open, parent, { revision: 1, position: 0, layout });',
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
      'G4: each partition gets the whole limit',
      `${leader}/splits/limit-shares.js`,
      'grant.share ?? queue.definition.total',
      'queue.definition.total',
    ),
    one(
      'G4: a share grows while others use more than the limit',
      `${leader}/splits/total-limiter.js`,
      'Math.min(target, kept + more)',
      'target',
    ),
  ]),
];
