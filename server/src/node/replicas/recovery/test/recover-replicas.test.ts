import test from 'ava';
import { DiskWorld } from '../../../../../sim/disk-world.ts';
import type { GroupId, LogIndex, Term, TimestampMs } from '../../../../base/ids.ts';
import { encodeMessage } from '../../../../base/wire-fields.ts';
import { StepKind, Transition } from '../../../../core/raft/configuration-change.ts';
import { encodeChange } from '../../../../core/raft/configuration-change-codec.ts';
import { Entry, EntryKind, noBytes } from '../../../../core/raft/message.ts';
import { writeMapEntry } from '../../../../schema/gen/map.ts';
import { levels } from '../../../../schema/levels.ts';
import { bootstrapWrite, lone } from '../bootstrap.ts';
import { openData, type RecoveredState } from '../recover-replicas.ts';

const group = 0 as GroupId;
const term = 2 as Term;

/** The entry that bootstraps the cluster. */
function bootstrapEntry(index: number): Entry {
  const { initialMembers, replicaCount } = lone;
  const head = { clusterId: 'c'.repeat(32), partitions: 1 };
  const command = { kind: 'bootstrap', ...head, initialMembers, replicaCount } as const;
  const payload = encodeMessage(writeMapEntry, {
    level: levels.levelMax,
    timestampMs: 1 as TimestampMs,
    command,
  });
  return new Entry(term, index, EntryKind.normal, payload);
}

/** An entry that creates a space named `s` and its index. */
function creation(index: number): Entry {
  const settings = { like: undefined, tupleBytesMax: 1_000 };
  const command = { kind: 'create-space', name: `s${index}`, settings } as const;
  const payload = encodeMessage(writeMapEntry, {
    level: levels.levelMax,
    timestampMs: index as TimestampMs,
    command,
  });
  return new Entry(term, index, EntryKind.normal, payload);
}

function learner(index: number): Entry {
  const steps = [{ kind: StepKind.learner, replica: 9 }];
  const payload = encodeChange({ transition: Transition.auto, steps, context: noBytes });
  return new Entry(term, index, EntryKind.change, payload);
}

/** What a start recovers from these entries if `commit` was known. */
async function recoveredFrom(
  initialMembers: readonly number[],
  entries: readonly Entry[],
  commit: number,
): Promise<RecoveredState> {
  const world = new DiskWorld(1);
  const { storage } = await world.openStorage();
  await world.write(storage.log, bootstrapWrite(group, 1, initialMembers));
  await world.write(storage.log, { group, entries, hardState: { term, vote: 1, commit } });
  world.crash();
  const options = { ...world.options(), reserveBytesMin: 16_384 };
  const { recovered } = await world.time.until(openData(world.disk, world.time.clock, options));
  return recovered;
}

test('a single replica treats every durable entry as committed', async (t) => {
  const recovered = await recoveredFrom([1], [bootstrapEntry(2), creation(3), creation(4)], 1);
  const start = recovered.replicas.get(group);
  t.is(start?.applied, 4 as LogIndex);
  t.is(start?.log.hardState.commit, 4);
  t.deepEqual([start?.log.baseIndex, start?.log.baseTerm], [4, 2]);
  t.truthy(recovered.map.space('s4'));
});

test('one of three replicas applies only what is known to be committed (L1)', async (t) => {
  const entries = [bootstrapEntry(4), creation(5), creation(6)];
  const recovered = await recoveredFrom([1, 2, 3], entries, 5);
  const start = recovered.replicas.get(group);
  t.is(start?.applied, 5 as LogIndex);
  t.is(start?.log.hardState.commit, 5);
  t.is(start?.log.hardState.vote, 1);
  t.is(start?.log.baseIndex, 0, 'other replicas may ask for all of the log');
  t.is(start?.log.entries.length, 6);
  t.is(recovered.map.appliedIndex, 5 as LogIndex);
  t.truthy(recovered.map.space('s5'));
  t.falsy(recovered.map.space('s6'));
  t.is(recovered.pastOf(group).appliedTerm, term);
});

test('durable entries count as committed only up to the change that added a second replica', async (t) => {
  const entries = [bootstrapEntry(2), learner(3), creation(4), creation(5)];
  const recovered = await recoveredFrom([1], entries, 1);
  const start = recovered.replicas.get(group);
  t.is(start?.applied, 3 as LogIndex);
  t.deepEqual(start?.configuration.learners, [9]);
  t.is(start?.log.entries.length, 5, 'the learner may need the entries');
  t.true(recovered.map.bootstrapped);
  t.falsy(recovered.map.space('s4'));
});

for (const [initialMembers, opens] of [
  [[1, 2, 3], true],
  [[1], false],
] as const) {
  test(`without a bootstrapped map, a partition ${opens ? 'waits for it' : 'has lost it'}, with ${initialMembers.length} initial members`, async (t) => {
    const world = new DiskWorld(1);
    const { storage } = await world.openStorage();

    for (const each of [group, 1 as GroupId])
      await world.write(storage.log, bootstrapWrite(each, 1, initialMembers));
    world.crash();
    const options = { ...world.options(), reserveBytesMin: 16_384 };
    const opening = world.time.until(openData(world.disk, world.time.clock, options));
    if (!opens) {
      const error = await t.throwsAsync(opening, { name: 'StartError' });
      t.is(error?.message, 'the data folder has partition 1, but no cluster map');
      return;
    }
    const { recovered } = await opening;
    t.false(recovered.map.bootstrapped);
    t.deepEqual([...recovered.replicas.keys()], [0, 1] as never);
  });
}
