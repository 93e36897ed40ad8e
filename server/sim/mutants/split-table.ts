/** Deliberate bugs in splits, in the order of docs/development/split-model.md. See table.ts. */
import { leader, life, partition } from './shop-table.ts';
import type { Mutant } from './table.ts';

const node = 'server/dist/src/node';
const lineage = 'server/dist/src/core/cluster/lineage.js';
const group = `${node}/groups/partition-group.js`;
const splitter = `${node}/groups/splitter.js`;
const division = `${partition}/splits/division.js`;
const forward = `${partition}/splits/forward.js`;
const notify = `${node}/notify/notify.js`;

function one(name: string, file: string, find: string, replace: string): Mutant {
  return { name, world: 'cluster', profile: 'splits', edits: [{ file, find, replace }] };
}

export const splitMutants: readonly Mutant[] = [
  // Y1
  one(
    'a child votes before its state is on disk',
    `${node}/groups/recovery/restoring.js`,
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
  // Y2
  one('a parent keeps its term after a split', group, 'this.replica.renewTerm();', 'void 0;'),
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
    'child.appliedIndex = (split.child * countersPerPartition);',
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
    'a parent keeps the results that belong to its child',
    forward,
    'const tuples = movedBy(cut, staying);',
    'const tuples = new Set();',
  ),
  // Y7
  one(
    'an anchor counts as ended while its completion is in the outbox',
    `${leader}/joined-claims.js`,
    '!ending.has(each.anchor.tuple)',
    'true',
  ),
  one(
    'a wait counts as ended while its end is in the outbox',
    `${partition}/outbox.js`,
    "wait?.kind === 'end'",
    'false',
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
    `${leader}/sessions.js`,
    'from: partition, children }',
    'from: partition }',
  ),
  one(
    'the end of a session does not reach the children of its home',
    `${leader}/sessions.js`,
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
];
