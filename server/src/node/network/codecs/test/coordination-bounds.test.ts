import { ok } from 'node:assert';
import { DecodeError, limits as shared } from '@tuplet/proto';
import test from 'ava';
import { Prng } from '../../../../../test/prng.ts';
import type {
  GroupId,
  LogIndex,
  NodeId,
  PartitionId,
  SessionId,
  Slot,
  SpaceId,
  Term,
  TupleId,
} from '../../../../base/ids.ts';
import { requestIdBytesMax, requestUserBytes } from '../../../../base/limits.ts';
import type {
  Announcement,
  Answer,
  Change,
  CoordinationItem,
  Query,
  Read,
  ToLeader,
} from '../../../../schema/gen/coordination.ts';
import type { NewTuple, Operation, PartChange } from '../../../../schema/gen/log.ts';
import type { MapCommand } from '../../../../schema/gen/map.ts';
import type { StoredTuple } from '../../../../schema/gen/results.ts';
import { levels } from '../../../../schema/levels.ts';
import { noLoad } from '../../requests/node-status.ts';
import { bytesTuple, encode, plain, read } from './testing-coordination.ts';
import { answers, template, toLeaders } from './testing-items.ts';

const prng = new Prng(2);
const say = (message: ToLeader): CoordinationItem => ({
  kind: 'to-leader',
  partition: 1 as PartitionId,
  router: 1,
  message,
});
const change = (what: Change): CoordinationItem =>
  say({ ...toLeaders.mutate(prng), operation: undefined, change: what });
const answer = (what: Answer): CoordinationItem => ({
  kind: 'from-leader',
  router: 1,
  message: { call: 1, partition: 1 as PartitionId, epoch: 0 as Term, ...what },
});

/** Tests that the `good` items are accepted, and the `bad` ones beyond a limit are rejected. */
function bound(name: string, good: readonly CoordinationItem[], bad: readonly CoordinationItem[]) {
  test(`${name}: rejected beyond its limits`, (t) => {
    for (const item of good) t.deepEqual(plain(read(encode(item)).items), plain([item]));
    for (const item of bad) t.throws(() => read(encode(item)), { instanceOf: DecodeError });
  });
}

const announces = (part: Partial<Announcement>): CoordinationItem => ({
  ...{ kind: 'announcement', routers: [], leads: [], isLeaving: false, full: undefined },
  clientAddress: '',
  ...part,
});
const led = (group: number): CoordinationItem =>
  announces({ leads: [{ group: group as GroupId, epoch: 1 as Term }] });
const withdrawTo = (partition: number): CoordinationItem => ({
  kind: 'to-leader',
  partition: partition as PartitionId,
  router: 1,
  message: toLeaders.withdraw(prng),
});
const doneBy = (partition: number): CoordinationItem => ({
  kind: 'from-leader',
  router: 1,
  message: { kind: 'done', call: 1, partition: partition as PartitionId, epoch: 1 as Term },
});
const endedAt = (home: number, to = 1): CoordinationItem => ({
  kind: 'between-leaders',
  partition: to as PartitionId,
  message: { kind: 'deliver-end', session: 1 as SessionId, home: home as PartitionId },
});
const asksFor = (group: number, number = 1): CoordinationItem => ({
  kind: 'rpc-call',
  call: number,
  request: { kind: 'read-index', group: group as GroupId },
});
bound(
  'a group',
  [asksFor(0), asksFor(256), led(0), led(256)],
  [asksFor(257), asksFor(0, 0), led(257)],
);
bound(
  'a partition',
  [withdrawTo(256), doneBy(256), endedAt(256, 256)],
  [withdrawTo(0), withdrawTo(257), doneBy(0), doneBy(257), endedAt(257), endedAt(1, 257)],
);
bound(
  'a router',
  [announces({ routers: [1, 2] })],
  [announces({ routers: [0] }), { ...withdrawTo(1), router: 0 } as CoordinationItem],
);

const query: Query = { space: 1 as SpaceId, template: template(prng), max: 1_000, min: 1_000 };
const asks = (part: Partial<Query>): CoordinationItem =>
  say({ ...toLeaders.take(prng), query: { ...query, ...part } });
const years = 3_155_760_000_000;
bound(
  'a query',
  [asks({}), asks({ waitedMs: years })],
  [asks({ max: 1_002 }), asks({ max: 999 }), asks({ min: 0 }), asks({ waitedMs: years + 1 })],
);
bound(
  'a template',
  [asks({})],
  [[], [0x0a, 0], [0x0a, 3, 0x0a, 1, 0], [0x12, 0]].map((raw) => {
    const bytes = Uint8Array.from(raw);
    const broken = Object.assign(template(prng), { bytes, start: 0, end: bytes.length });
    return asks({ template: broken });
  }),
);

const looks = (...states: readonly string[]): CoordinationItem =>
  say({ ...toLeaders.read(prng), states: states as Read['states'] });
bound(
  'states',
  [looks('ready'), looks('handed', 'ready')],
  [looks(), looks('ready', 'ready'), looks('ready', 'handed', 'ready')],
);

const tuple: NewTuple = { slot: 4_095 as Slot, bytes: bytesTuple(20), leaseMs: years };
const writes = (part: Partial<NewTuple>): CoordinationItem =>
  change({ kind: 'write', space: 1 as SpaceId, tuples: [tuple, { ...tuple, ...part }] });
const canonical = tuple.bytes;
/** The same tuple with a field length of two bytes. */
const longer = Uint8Array.of(0x0a, (canonical[1] as number) | 0x80, 0, ...canonical.slice(2));
const tooLarge = Buffer.concat([
  bytesTuple(shared.tupleBytesMax),
  bytesTuple(shared.storedBytesMax - shared.tupleBytesMax + 24),
]);
bound(
  'a tuple to be written',
  [writes({}), writes({ leaseMs: 1 })],
  [
    writes({ slot: 4_096 as Slot }),
    writes({ leaseMs: 0 }),
    writes({ leaseMs: years + 1 }),
    writes({ bytes: longer }),
    writes({ bytes: canonical.slice(0, -1) }),
    writes({ bytes: new Uint8Array(0) }),
    writes({ bytes: tooLarge }),
  ],
);
const writesMany = (count: number): CoordinationItem =>
  change({ kind: 'write', space: 1 as SpaceId, tuples: new Array(count).fill(tuple) });
bound('tuples of a write', [writesMany(1), writesMany(1_000)], [writesMany(0), writesMany(1_001)]);

const commits = (action: PartChange['action']): CoordinationItem => {
  const parts = [{ partition: 1 as PartitionId, changes: [{ position: 0, action }], reads: [] }];
  return change({ kind: 'commit', space: 1 as SpaceId, age: 1, parts });
};
const puts = (part: Partial<NewTuple>): CoordinationItem =>
  commits({ kind: 'put', tuple: { ...tuple, ...part }, restarts: false });
bound(
  'a put',
  [puts({}), puts({ leaseMs: years })],
  [
    puts({ slot: 4_096 as Slot }),
    puts({ bytes: longer }),
    puts({ leaseMs: years + 1 }),
    puts({ leaseMs: 0 }),
  ],
);
const renews = (leaseMs: number): CoordinationItem =>
  change({ kind: 'renew', space: 1 as SpaceId, tuple: 1 as TupleId, leaseMs });
bound('a lease', [renews(1), renews(years)], [renews(0), renews(years + 1)]);
const adds = (...delta: readonly number[]): CoordinationItem =>
  commits({
    kind: 'increment',
    template: query.template,
    field: 1,
    delta: Uint8Array.from(delta),
  });
bound(
  'a delta',
  [adds(0x18, 2)],
  [adds(), adds(0x18, 0x82, 0), adds(0x18), adds(0x18, 2, 0x18, 2)],
);

const asked = (requestId: string, user?: string): CoordinationItem => {
  const operation: Operation = { kind: 'request', requestId, space: 1 as SpaceId, user };
  return say({ ...toLeaders.mutate(prng), operation });
};
bound(
  'a request id',
  [asked('00'), asked('ab'.repeat(requestIdBytesMax), 'ab'.repeat(requestUserBytes))],
  [
    asked(''),
    asked('a'),
    asked('AB'),
    asked('ab'.repeat(requestIdBytesMax + 1)),
    asked('00', 'ab'),
  ],
);
const receives = (count: number): CoordinationItem => {
  const receipts = toLeaders.acknowledge(new Prng(3)).receipts;
  ok(receipts[0] !== undefined);
  return say({ ...toLeaders.acknowledge(prng), receipts: new Array(count).fill(receipts[0]) });
};
bound('receipts', [receives(0), receives(1_000)], [receives(1_001)]);
const opens = (leaseMs: number, name: string): CoordinationItem =>
  say({ kind: 'open-session', call: 1, leaseMs, name });
bound(
  'a session',
  [opens(1, ''), opens(3_600_000, 'a'.repeat(128))],
  [opens(0, 'a'), opens(3_600_001, 'a'), opens(1, 'a'.repeat(129))],
);

const rejects = (part: object): CoordinationItem =>
  answer({ ...answers.rejected(prng), ...part } as Answer);
bound(
  'a rejection',
  [rejects({}), rejects({ message: 'é'.repeat(2_000) })],
  [rejects({ reason: 'NO_SUCH_REASON' }), rejects({ reason: '' }), rejects({ reason: 'toString' })],
);
const { tuples } = answers.found(new Prng(8));
const found = (count: number): CoordinationItem =>
  answer({ kind: 'found', tuples: new Array(count).fill(tuples[0]), missing: [] });
const handed = (count: number): CoordinationItem =>
  answer({
    kind: 'result',
    result: { kind: 'handed', tuples: new Array(count).fill(tuples[0]) },
  });
const written = (count: number): CoordinationItem => {
  const one = { id: 1 as TupleId, revision: 1 as LogIndex, leaseEndMs: undefined };
  const result = { kind: 'written', tuples: new Array(count).fill(one) } as const;
  return answer({ kind: 'result', result });
};
bound(
  'tuples of an answer',
  [found(0), found(1_001), handed(1), handed(1_000), written(1_000)],
  [found(1_002), handed(0), handed(1_001), written(1_001)],
);

const changesMap = (command: MapCommand): CoordinationItem => ({
  kind: 'rpc-call',
  call: 1,
  request: { kind: 'change-map', command },
});
const drops = (name: string): CoordinationItem => changesMap({ kind: 'drop-space', name });
bound('the name of a space', [drops('n'.repeat(128))], [drops('n'.repeat(129))]);
const described = { name: 'a', zone: 'b', peerAddress: 'c:1', clientAddress: 'd:1' } as const;
const texts = (length: number): CoordinationItem[] =>
  Object.keys(described).flatMap((field) => {
    const node = { ...described, [field]: 'n'.repeat(length) };
    return [
      changesMap({ kind: 'add-node', key: 'ab'.repeat(16), ...node, ...levels }),
      changesMap({ kind: 'describe-node', node: 1 as NodeId, ...node, ...levels }),
    ];
  });
bound('the description of a node', texts(261), texts(262));
const placed = (count: number): CoordinationItem =>
  changesMap({
    kind: 'placed',
    group: 1 as GroupId,
    index: 1 as LogIndex,
    voters: new Array(count).fill(1),
    learners: [],
  });
bound('the replicas of a group', [placed(1_000)], [placed(1_001)]);
const unknownHealth = {
  uptimeMs: 0,
  busyMs: 0,
  memoryUsedBytes: 0,
  memoryLimitBytes: 0,
  diskAvailableBytes: 0,
  diskSizeBytes: 0,
  alarms: [],
  calls: [],
  sharesCapacity: false,
  logFrame: 0,
};
const leads = (count: number): CoordinationItem => {
  const status = { group: 1 as GroupId, term: 1 as Term, committed: 1 as LogIndex, replicas: [] };
  const groups = new Array(count).fill(status);
  const its = {
    groups,
    version: '1',
    wallMs: 1,
    health: unknownHealth,
    sizes: [],
    reachable: [],
    dataLevel: 1,
    ...noLoad,
  };
  return { kind: 'reply', call: 1, answer: { kind: 'read-status', status: its } };
};
bound('the status of a node', [leads(257)], [leads(258)]);

test('a list that is too long is rejected before the rest is decoded', (t) => {
  const invalid = { ...tuples[0], id: 0 as TupleId } as StoredTuple;
  const many = (count: number): CoordinationItem =>
    answer({ kind: 'found', tuples: [...new Array(count).fill(tuples[0]), invalid] });
  t.throws(() => read(encode(many(999))), { message: /id must be at least 1/ });
  t.throws(() => read(encode(many(1_001))), { message: /more than 1001 items/ });
});
