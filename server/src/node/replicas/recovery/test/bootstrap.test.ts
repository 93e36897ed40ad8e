import test from 'ava';
import { DiskWorld } from '../../../../../sim/disk-world.ts';
import type { GroupId, LogIndex } from '../../../../base/ids.ts';
import { bootstrapStart, bootstrapWrite, joiningStart } from '../bootstrap.ts';
import { openData } from '../recover-replicas.ts';

const group = 0 as GroupId;

test('all initial members start with the same log, and differ only in their own id', (t) => {
  const all = [2, 3, 7];
  const writes = all.map((replica) => bootstrapWrite(group, replica, all));
  const [first, ...others] = writes;
  for (const other of others) {
    t.deepEqual(other.entries, first?.entries);
    t.deepEqual(other.hardState, first?.hardState);
  }
  t.deepEqual(
    writes.map(({ replica }) => replica),
    all.map((replica) => ({ replica, state: 'living' })),
  );
  t.deepEqual(first?.hardState, { term: 1, vote: 0, commit: 3 });
  t.deepEqual(
    first?.entries?.map(({ index, term, kind }) => [index, term, kind]),
    [
      [1, 1, 1],
      [2, 1, 1],
      [3, 1, 1],
    ] as never,
  );
});

test('a power cut directly after a group is bootstrapped loses nothing of it', async (t) => {
  for (const all of [[1], [1, 2, 3]]) {
    for (const replica of all) {
      const world = new DiskWorld(replica);
      const { storage } = await world.openStorage();
      await world.write(storage.log, bootstrapWrite(group, replica, all));
      world.crash();
      const options = { ...world.options(), reserveBytesMin: 16_384 };
      const { recovered } = await world.time.until(openData(world.disk, world.time.clock, options));
      const start = recovered.replicas.get(group);
      const made = bootstrapStart(group, replica, all);
      t.is(start?.id, replica);
      t.deepEqual(start?.configuration, made.configuration);
      t.is(start?.applied, made.applied);
      t.is(recovered.map.appliedIndex, all.length as LogIndex);
      t.deepEqual(start?.log.hardState, made.log.hardState);
      t.false(recovered.map.bootstrapped);
      // A single replica needs no applied entries. With several, the others may ask for them.
      t.is(start?.log.entries.length, all.length === 1 ? 0 : all.length);
    }
  }
});

test('a joining replica starts without a term, entries or members', (t) => {
  const { applied, configuration, id, log } = joiningStart(group, 9);
  t.deepEqual([id, applied, log.entries.length] as number[], [9, 0, 0]);
  t.deepEqual(configuration.voters, []);
  t.deepEqual(log.hardState, { term: 0, vote: 0, commit: 0 });
});
