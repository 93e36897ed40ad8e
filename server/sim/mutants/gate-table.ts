/** Deliberate bugs that let something out of a partition before it is durable (protocol L3). See table.ts. */
import { leader, partition } from './shop-table.ts';
import { type Mutant, tested } from './table.ts';

const context = `${leader}/context/leader-context.js`;
const recent = `${leader}/gate/recent-changes.js`;
const node = 'server/dist/src/node';
const gateTest = `${leader}/gate/test/gate.test.js`;
const cutOffTest = `${node}/replicas/test/cut-off-leader.test.js`;

function one(name: string, file: string, find: string, replace: string): Mutant {
  return { world: 'partition', name, edits: [{ file, find, replace }] };
}

export const gateMutants: readonly Mutant[] = [
  one(
    'L3: an answer skips the gate',
    context,
    'this.gate.after(needed, () => this.#ports.send(to, message));',
    'this.#ports.send(to, message);',
  ),
  one(
    'L3: a message to another partition skips the gate',
    context,
    'this.gate.after(revision, () => this.#ports.sendLeader(to, message));',
    'this.#ports.sendLeader(to, message);',
  ),
  tested(
    gateTest,
    one(
      'L3: a get skips the gate',
      recent,
      'revision = Math.max(revision, last);',
      'revision = 0;',
    ),
  ),
  tested(
    gateTest,
    one(
      'L3: a search skips the gate',
      recent,
      'revision = Math.max(revision, this.#changes.get(subject));',
      'revision = 0;',
    ),
  ),
  tested(
    `${partition}/test/durable-reader.test.js`,
    one(
      'L3: the events of a stream skip the gate',
      `${partition}/durable-reader.js`,
      'readNext(state, after, listing, limits, durable);',
      'readNext(state, after, listing, limits, Infinity);',
    ),
  ),
  tested(
    `${partition}/test/durable-reader.test.js`,
    one(
      'L3: the present tuples of a stream skip the gate',
      `${partition}/durable-reader.js`,
      "next.kind !== 'tuples' || next.revision <= durable",
      'true',
    ),
  ),
  tested(
    cutOffTest,
    one(
      'L3: a snapshot, and so a backup, skips the gate',
      `${node}/replicas/snapshots/snapshotter.js`,
      'group.isRemoved || !(await begun.isDurable)',
      'group.isRemoved',
    ),
  ),
  tested(
    cutOffTest,
    one(
      'L3: the finished jobs skip the gate',
      `${node}/network/requests/history-scans.js`,
      'this.#host.whenDurable(request.partition, (isSo) => answer(isSo ? found : undefined));',
      'answer(found);',
    ),
  ),
  one(
    'L3: a former leader keeps entries that were overwritten',
    `${node}/replicas/raft-groups/group.js`,
    'this.isAhead && this.replica.log.term(this.appliedIndex) !== this.#appliedTerm',
    'false',
  ),
];
