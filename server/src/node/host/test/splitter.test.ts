/** A node must never create the same replica twice: once by a split, and once empty because its map names it. */
import { setImmediate as nextTurn } from 'node:timers/promises';
import test from 'ava';
import type { PartitionId } from '../../../base/ids.ts';
import { childReplica } from '../../../core/cluster/placements.ts';
import type { PartitionGroup } from '../../groups/partition-group.ts';
import { Replicas } from '../replicas.ts';
import { Splitter } from '../splitter.ts';

const child = 8 as PartitionId;
const replica = childReplica(0, undefined);

/** A host whose log never confirms a write, and whose splits stop at `spiller.idle` until the test fails them. */
function stalledHost() {
  const failSplits: ((error: Error) => void)[] = [];
  const parts = {
    life: { runs: true, fail() {} },
    storage: { log: { replicaOf: () => ({ replica, state: 'living' }), append() {} } },
    groups: { partition: () => undefined },
    spiller: { idle: () => new Promise((_, reject) => failSplits.push(reject)) },
  };
  const replicas = new Replicas(parts as never, undefined as never);
  const splitter = new Splitter({} as never, { ...parts, replicas } as never, {} as never);
  const split = (): void => {
    const state = { division: { split: { child }, voters: [1] } };
    splitter.divide({ state, replica: { id: 1 } } as unknown as PartitionGroup);
  };
  return { replicas, splitter, split, failSplits };
}

test('a split leaves its child to an empty replica that is being created', (t) => {
  const { replicas, split } = stalledHost();
  let isCreatedBySplit = false;
  replicas.removeOlder = async () => {
    isCreatedBySplit = true;
  };
  replicas.create(child, replica, () => undefined);
  split();
  t.false(isCreatedBySplit);
});

test('a split still creates its child when an older split with the same child has ended', async (t) => {
  const { splitter, split, failSplits } = stalledHost();
  split();
  split();
  await nextTurn();
  failSplits[0]?.(new Error('the older split ends'));
  await nextTurn();
  t.true(splitter.isCreating(child));
});
