import { encodeTuple } from '@tuplet/proto';
import test from 'ava';
import {
  type GroupId,
  idIn,
  type PartitionId,
  type Slot,
  type TimestampMs,
  type TupleId,
} from '../../../../base/ids.ts';
import type { SpaceHistory } from '../../../../core/partition/history/space-history.ts';
import { PartitionState } from '../../../../core/partition/partition-state.ts';
import { SnapshotCut } from '../../../../core/partition/snapshot/snapshot.ts';
import { SnapshotLoader } from '../../../../core/partition/snapshot/snapshot-load.ts';
import { stateHashOf } from '../../../../core/partition/snapshot/state-hash.ts';
import { Driver, home } from '../../../../core/partition/test/testing-driver.ts';
import { FileStore, FileWriter } from '../../../storage/file-store.ts';
import { MemoryDisk } from '../../../system/memory-disk.ts';
import { withAddresses, withRecords } from '../../snapshots/snapshot-records.ts';
import { spillBlocks } from '../history-spiller.ts';

const limits = { doneBlockBytes: 1 };
const group = 1 as GroupId;

/**
 * A replica that has finished so many jobs. Each is a block, and the first `spilled` are in a file.
 */
async function replicaOf(jobs: number, spilled: number) {
  const files = await FileStore.open(new MemoryDisk());
  const driver = new Driver();
  const { partition } = driver.state;
  const state = new PartitionState({ partition, limits, read: (address) => files.read(address) });
  driver.state = state;
  const options = {
    space: home,
    mapTimestampMs: 1 as TimestampMs,
    keepMs: 60_000,
    bytesMax: 2 ** 20,
  };
  driver.do({ kind: 'keep-done', ...options });
  const writer = new FileWriter(files, group);
  for (let job = 1; job <= jobs; job += 1) {
    const tuples = [{ slot: 0 as Slot, bytes: encodeTuple(['job', job]), leaseMs: undefined }];
    const others = { operation: undefined };
    driver.do({ kind: 'write', space: home, tuples, ...others });
    driver.delete(idIn(1 as PartitionId, job) as TupleId);
    const append: FileWriter['append'] = (records) => writer.append(records);
    if (job <= spilled) await spillBlocks(historyIn(state), append, async () => true);
  }
  return { files, state };
}

type Replica = Awaited<ReturnType<typeof replicaOf>>;

function historyIn({ finished }: PartitionState): SpaceHistory {
  return finished.spaces.get(home) as SpaceHistory;
}

/** Returns the state that a snapshot of `from` gives `to`. */
async function sent(from: Replica, to: Replica, appliedThere = 0): Promise<PartitionState> {
  const chunk = new SnapshotCut(from.state).next(2 ** 20) as Uint8Array;
  const chunks = withRecords([chunk], from.files, { index: appliedThere, revision: 0 });
  const snapshots = { withReserve: <T>(write: () => Promise<T>) => write() };
  const storage = { files: to.files, snapshots };
  const loader = new SnapshotLoader(limits, (address) => to.files.read(address));
  const writer = new FileWriter(to.files, group);
  for await (const each of withAddresses(chunks, writer, storage, () => to.state)) loader.add(each);
  return loader.finish();
}

test('a follower gets only the blocks that it lacks, wherever it has the others [13.6]', async (t) => {
  const [leader, follower] = [await replicaOf(5, 4), await replicaOf(3, 2)];
  const hash = stateHashOf(leader.state);
  let reads = 0;
  const record = leader.files.record.bind(leader.files);
  leader.files.record = (address) => {
    reads += 1;
    return record(address);
  };
  t.is(stateHashOf(await sent(leader, follower, follower.state.appliedIndex)), hash);
  t.is(reads, 2, 'the fourth block and its filter');
  await t.throwsAsync(sent(leader, await replicaOf(1, 1), follower.state.appliedIndex), {
    message: /leaves out finished jobs/,
  });
});
