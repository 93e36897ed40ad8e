import { blockCount, blockSlots, initialPartitionOf, isErrorReason, limits } from '@tuplet/proto';
import test from 'ava';
import type { LogIndex, NodeId, SpaceId, TimestampMs } from '../../../base/ids.ts';
import { limits as serverLimits, spacesMax } from '../../../base/limits.ts';
import { decodeMessage, encodeMessage } from '../../../base/wire-fields.ts';
import type { MapOutcome, MapProblem } from '../../../schema/gen/coordination.ts';
import {
  type BootstrapCommand,
  type MapCommand,
  readClusterMapState,
  readMapEntry,
  type SpaceRecord,
  type SpaceSettings,
  writeClusterMapState,
  writeMapEntry,
} from '../../../schema/gen/map.ts';
import { levels } from '../../../schema/levels.ts';
import { ClusterMap } from '../cluster-map.ts';
import { partitionIds } from '../partition-ids.ts';
import { spaceNameProblem } from '../space-checks.ts';

const plain: SpaceSettings = {
  like: undefined,
  tupleBytesMax: 1_048_576,
  failuresMax: undefined,
  quotas: undefined,
};

function apply(
  map: ClusterMap,
  command: MapCommand,
  timestampMs = map.timestampMs + 1,
): MapOutcome {
  // Encodes and decodes the command, as a replica would.
  const entry = decodeMessage(
    readMapEntry,
    encodeMessage(writeMapEntry, {
      level: levels.levelMax,
      timestampMs: timestampMs as TimestampMs,
      command,
    }),
  );
  return map.apply((map.appliedIndex + 1) as LogIndex, entry);
}

function found(clusterId: string, partitions: number): BootstrapCommand {
  const description = {
    name: 'node-1',
    zone: '',
    peerAddress: 'one:7448',
    clientAddress: '',
    ...levels,
  };
  const initialMembers = [{ id: 1 as NodeId, ...description }];
  return { kind: 'bootstrap', clusterId, partitions, replicaCount: 3, initialMembers };
}

function bootstrapped(partitions = 16): ClusterMap {
  const map = new ClusterMap();
  apply(map, { kind: 'lead' }, 1_000);
  apply(map, found('0123456789abcdef0123456789abcdef', partitions));
  return map;
}

function create(map: ClusterMap, name: string, settings: Partial<SpaceSettings> = {}): MapOutcome {
  return apply(map, { kind: 'create-space', name, settings: { ...plain, ...settings } });
}

function created(
  map: ClusterMap,
  name: string,
  settings: Partial<SpaceSettings> = {},
): SpaceRecord {
  const outcome = create(map, name, settings);
  if (outcome.kind !== 'created') throw new Error(JSON.stringify(outcome));
  return outcome.space;
}

/** Drops a space, which every partition then confirms. */
function drop(map: ClusterMap, name: string, requestId = ''): void {
  const outcome = apply(map, { kind: 'drop-space', name, ...(requestId && { requestId }) });
  if (outcome.kind !== 'dropped') throw new Error(JSON.stringify(outcome));
  apply(map, { kind: 'forget-space', space: outcome.space.id });
}

function rejection(outcome: MapOutcome): string {
  return outcome.kind === 'rejected'
    ? `${outcome.problem.reason} ${outcome.problem.field}`
    : outcome.kind;
}

test('bootstrap fixes the cluster id and the partitions, and creates the space "default"', (t) => {
  const map = bootstrapped(7);
  t.is(map.lineage.partitions.length, 7);
  t.is(map.clusterId, '0123456789abcdef0123456789abcdef');
  t.is(map.space('default')?.id, 1 as SpaceId);
  t.is(map.epoch, 1);
});

test('a restored cluster has exactly the spaces of its backup, with their ids and epoch', (t) => {
  const before = bootstrapped(7);
  apply(before, { kind: 'drop-space', name: 'default' });
  created(before, 'orders', { isSpread: true });
  const like = created(before, 'more', { like: 'orders' });
  const dropped = created(before, 'gone');
  apply(before, { kind: 'drop-space', name: 'gone' });
  const { spaces, nextSpaceId, epoch } = before.state();
  const backup = 'ab'.repeat(32);
  const map = new ClusterMap();
  apply(map, {
    ...found('ee', 7),
    restored: { backup, spaces, nextSpaceId, epoch, idsSkipped: 1 },
  });
  t.deepEqual(map.spaces(), before.spaces());
  t.deepEqual(map.space('more'), like);
  t.is(map.space('default'), undefined);
  t.is(map.epoch, epoch);
  t.deepEqual(map.dropped(), []);
  t.is(map.clusterId, 'ee');
  t.is(map.backup, backup);
  t.is(before.backup, '');
  t.is(
    new ClusterMap(
      decodeMessage(readClusterMapState, encodeMessage(writeClusterMapState, map.state())),
    ).backup,
    backup,
  );
  t.true(created(map, 'new').id > dropped.id);
});

test('a cluster is bootstrapped once: a second attempt changes nothing', (t) => {
  const map = bootstrapped(7);
  const again = found('ff', 16);
  t.is(apply(map, again).kind, 'done');
  t.is(map.lineage.partitions.length, 7);
  t.is(map.clusterId, '0123456789abcdef0123456789abcdef');
  t.is(map.epoch, 1);
});

test('each space has its own routing name, and its id is never reused, even if its name is [6.5, 6.12]', (t) => {
  const map = bootstrapped();
  const first = created(map, 'orders', { isSpread: true });
  t.is(first.routingName, 'orders');
  t.true(first.settings.isSpread);
  drop(map, 'orders');
  t.is(map.space('orders'), undefined);
  t.is(map.spaceById(first.id), undefined);
  const second = created(map, 'orders');
  t.true(second.id > first.id);
});

test('ids are never reused, whatever was dropped [6.12]', (t) => {
  const map = bootstrapped();
  const ids = new Set([map.space('default')?.id]);
  for (let round = 0; round < 5; round += 1) {
    for (const name of ['a', 'b', 'c']) ids.add(created(map, name).id);
    for (const name of ['b', 'a', 'c']) drop(map, name);
  }
  t.is(ids.size, 16);
});

test('each change of the spaces increases the epoch by one, and a rejected one does not', (t) => {
  const map = bootstrapped();
  created(map, 'a');
  t.is(map.epoch, 2);
  create(map, 'a');
  t.is(map.epoch, 2);
  apply(map, { kind: 'drop-space', name: 'a' });
  t.is(map.epoch, 3);
});

test('a chain of spaces created like each other shares the routing of the first, even if that is dropped (§6) [6.5]', (t) => {
  const map = bootstrapped();
  created(map, 'first', { isSpread: true });
  created(map, 'second', { like: 'first' });
  t.is(apply(map, { kind: 'drop-space', name: 'first' }).kind, 'dropped');
  const third = created(map, 'third', { like: 'second' });
  t.is(third.routingName, 'first');
  t.true(third.settings.isSpread);
});

test('a space is spread as its command says, and otherwise as its cluster does [6.13]', (t) => {
  for (const spreads of [false, true]) {
    const map = new ClusterMap();
    apply(map, { ...found('ee', 7), spreads });
    const areSpread = [undefined, false, true].map(
      (isSpread) => created(map, `${isSpread}`, { isSpread }).settings.isSpread,
    );
    t.deepEqual(areSpread, [spreads, false, true]);
  }
});

test('names and settings outside their limits are rejected with reason and field', (t) => {
  const map = bootstrapped();
  created(map, 'taken');
  const cases: [string, Partial<SpaceSettings>, string][] = [
    ['', {}, 'SPACE_NAME name'],
    ['-a', {}, 'SPACE_NAME name'],
    ['a b', {}, 'SPACE_NAME name'],
    ['ä', {}, 'SPACE_NAME name'],
    ['a\n', {}, 'SPACE_NAME name'],
    ['taken', {}, 'SPACE_EXISTS name'],
    ['a', { like: 'nobody' }, 'SPACE_LIKE_NOT_FOUND settings.like'],
    ['a', { like: 'a' }, 'SPACE_LIKE_NOT_FOUND settings.like'],
    ['a', { like: 'taken', isSpread: false }, 'REQUEST_INVALID settings.spread'],
    ['a', { tupleBytesMax: 0 }, 'REQUEST_INVALID settings.tuple_bytes_max'],
    ['a', { tupleBytesMax: 3_145_729 }, 'REQUEST_INVALID settings.tuple_bytes_max'],
  ];
  for (const [name, settings, expected] of cases) {
    t.is(rejection(create(map, name, settings)), expected, JSON.stringify([name, settings]));
  }
  t.is(create(map, `a${'x'.repeat(127)}`).kind, 'created');
  // The router already rejects these.
  t.like(spaceNameProblem('x'.repeat(129), 'name'), { reason: 'SPACE_NAME', limit: 128 });
});

test('the number of spaces is limited, including those that are being dropped', (t) => {
  const map = bootstrapped();
  for (let count = 1; count < spacesMax; count += 1) created(map, `s${count}`);
  t.is(rejection(create(map, 'more')), 'SPACES_EXHAUSTED name');
  const dropped = map.space('s1');
  apply(map, { kind: 'drop-space', name: 's1' });
  t.is(rejection(create(map, 'more')), 'SPACES_EXHAUSTED name');
  if (dropped !== undefined) apply(map, { kind: 'forget-space', space: dropped.id });
  t.is(create(map, 'more').kind, 'created');
});

test('a dropped space is remembered until `forget-space`, and cannot be dropped again', (t) => {
  const map = bootstrapped();
  const space = created(map, 'a');
  apply(map, { kind: 'drop-space', name: 'a' });
  t.deepEqual(map.dropped(), [space.id]);
  t.is(rejection(apply(map, { kind: 'drop-space', name: 'a' })), 'SPACE_NOT_FOUND name');
  apply(map, { kind: 'forget-space', space: space.id });
  t.deepEqual(map.dropped(), []);
});

test('a name can be reused only after every partition has dropped the old space', (t) => {
  const map = bootstrapped();
  const { id } = created(map, 'a');
  apply(map, { kind: 'drop-space', name: 'a' });
  const loaded = new ClusterMap(
    decodeMessage(readClusterMapState, encodeMessage(writeClusterMapState, map.state())),
  );
  for (const each of [map, loaded]) {
    t.true(each.isDropping('a'));
    t.is(rejection(create(each, 'a')), 'SPACE_DROPPING name');
    apply(each, { kind: 'forget-space', space: id });
    t.false(each.isDropping('a'));
    t.is(create(each, 'a').kind, 'created');
  }
});

test('a timestamp never decreases, and a new space records it', (t) => {
  const map = bootstrapped();
  apply(map, { kind: 'lead' }, 5_000);
  apply(map, { kind: 'lead' }, 4_000);
  t.is(map.timestampMs, 5_000 as TimestampMs);
  const outcome = apply(map, { kind: 'create-space', name: 'a', settings: plain }, 4_500);
  t.is(outcome.kind === 'created' ? outcome.space.createdAtMs : 0, 5_000 as TimestampMs);
});

test('a map loaded from its snapshot equals the original and behaves the same', (t) => {
  const map = bootstrapped(33);
  created(map, 'a', { isSpread: true });
  created(map, 'b', { like: 'a', tupleBytesMax: 3_145_728 });
  created(map, 'gone');
  apply(map, { kind: 'drop-space', name: 'gone' });
  const loaded = new ClusterMap(
    decodeMessage(readClusterMapState, encodeMessage(writeClusterMapState, map.state())),
  );
  t.deepEqual(loaded.state(), map.state());
  t.deepEqual(create(loaded, 'next'), create(map, 'next'));
  t.deepEqual(
    encodeMessage(writeClusterMapState, loaded.state()),
    encodeMessage(writeClusterMapState, map.state()),
  );
});

test('a node that joins writes at the lowest level until it knows that of the cluster', (t) => {
  t.is(new ClusterMap().level, levels.levelMin);
  t.is(bootstrapped().level, levels.levelMax);
});

test('another version, and missing or extra bytes, are rejected', (t) => {
  const bytes = encodeMessage(writeClusterMapState, bootstrapped().state());
  t.throws(() => decodeMessage(readClusterMapState, Uint8Array.of(8, 9, ...bytes.subarray(2))), {
    name: 'FormatError',
  });
  t.throws(() => decodeMessage(readClusterMapState, bytes.subarray(0, bytes.length - 1)), {
    name: 'DecodeError',
  });
  t.throws(() => decodeMessage(readClusterMapState, Uint8Array.of(...bytes, 0)), {
    name: 'DecodeError',
  });
  const entry = encodeMessage(writeMapEntry, {
    level: levels.levelMax,
    timestampMs: 1 as TimestampMs,
    command: { kind: 'lead' },
  });
  t.throws(() => decodeMessage(readMapEntry, Uint8Array.of(...entry.subarray(0, 2), 99)), {
    name: 'DecodeError',
  });
});

test('a resent change has the same outcome, and does not affect a later space of that name', (t) => {
  const map = bootstrapped();
  const creation = {
    kind: 'create-space',
    name: 'jobs',
    settings: plain,
    requestId: '0a',
  } as const;
  const removal = { kind: 'drop-space', name: 'jobs', requestId: '0a' } as const;
  const made = apply(map, creation);
  t.like(apply(map, creation), made);
  t.is(rejection(apply(map, { ...creation, requestId: '0b' })), 'SPACE_EXISTS name');
  const gone = apply(map, removal);
  t.is(gone.kind, 'dropped');
  const { epoch } = map;
  // A late resend of the creation gets its first outcome and creates nothing.
  t.like(apply(map, creation), made);
  t.is(map.epoch, epoch);
  apply(map, { kind: 'forget-space', space: 2 as SpaceId });
  const later = created(map, 'jobs');
  // Another leader that started from a snapshot also remembers.
  const other = new ClusterMap(
    decodeMessage(readClusterMapState, encodeMessage(writeClusterMapState, map.state())),
  );
  t.like(apply(other, removal), gone);
  t.deepEqual(other.space('jobs'), later);
  apply(other, { kind: 'lead' }, other.timestampMs + serverLimits.requestResultMs);
  t.deepEqual(other.state().results, []);
  t.is(apply(other, removal).kind, 'dropped');
});

test('a rejected change is evaluated again when it is resent', (t) => {
  const map = bootstrapped();
  const again = {
    kind: 'create-space',
    name: 'default',
    settings: plain,
    requestId: '0a',
  } as const;
  t.is(rejection(apply(map, again)), 'SPACE_EXISTS name');
  drop(map, 'default');
  t.is(apply(map, again).kind, 'created');
});

test('the map remembers a limited number of changes, the most recent ones', (t) => {
  const map = bootstrapped();
  for (let each = 0; each <= 512; each += 1) {
    const requestId = each.toString(16).padStart(4, '0');
    apply(map, { kind: 'create-space', name: 'jobs', settings: plain, requestId });
    apply(map, { kind: 'drop-space', name: 'jobs', requestId });
    const [dropped] = map.dropped();
    if (dropped !== undefined) apply(map, { kind: 'forget-space', space: dropped });
  }
  const { results } = map.state();
  t.is(results.length, 1_024);
  t.is(results[0]?.requestId, '0001');
});

test('each slot has one partition, and partitions differ by at most one block', (t) => {
  for (const partitions of [1, 2, 3, 16, 63, blockCount]) {
    const counts = new Map<number, number>();
    for (let slot = 0; slot < limits.slotCount; slot += 1) {
      const partition = initialPartitionOf(slot, partitions);
      counts.set(partition, (counts.get(partition) ?? 0) + 1);
    }
    t.deepEqual([...counts.keys()], [...partitionIds(partitions)]);
    t.true(Math.max(...counts.values()) - Math.min(...counts.values()) <= blockSlots);
  }
});

test('every reason that the map returns is in the error table (§10)', (t) => {
  const reasons = [
    'REQUEST_INVALID',
    'SPACES_EXHAUSTED',
    'SPACE_DROPPING',
    'SPACE_EXISTS',
    'SPACE_LIKE_NOT_FOUND',
    'SPACE_NAME',
    'SPACE_NOT_FOUND',
    'REQUEST_INVALID',
    'TOO_MANY_IN_FLIGHT',
    'DISK_FULL',
    'SHUTTING_DOWN',
  ] satisfies MapProblem['reason'][];
  for (const reason of reasons) t.true(isErrorReason(reason), reason);
});
