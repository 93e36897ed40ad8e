import test from 'ava';
import type { GroupId } from '../../../base/ids.ts';
import { type AlarmKind, Alarms, type NodeCondition } from '../alarms.ts';
import { Delays } from '../disk-and-loop-delays.ts';
import { freeSpaceOf } from '../disk-space.ts';

const healthy: NodeCondition = {
  helpfulNodes: 1,
  busyShare: 0,
  cutOff: [],
  oldCopies: [],
  contradicted: [],
  tainted: [],
  withLostTuples: [],
  stopped: [],
  oldestIntentMs: new Map([[1 as GroupId, 3_000]]),
  lacksOfRoom: [],
  mismatches: [],
  isDiskHung: false,
  full: undefined,
  disk: freeSpaceOf(100e9, 50e9),
  memoryShare: 0.5,
  syncMs: 2,
  loopMs: 1,
  usualLoopMs: 1,
  clockStepMs: 0,
  clockMismatch: undefined,
  cutLinks: [],
  certificates: [],
};

function certificate(hasExpired: boolean, stopsClients: boolean): Partial<NodeCondition> {
  const message = `the certificate in node.pem ${hasExpired ? 'expired' : 'expires'} on 2040-03-01`;
  return { certificates: [{ message, hasExpired, stopsClients }] };
}

const causes: Readonly<
  Record<Exclude<AlarmKind, 'CANNOT_SPLIT' | 'NO_ROOM'>, Partial<NodeCondition>>
> = {
  QUORUM_LOST: { cutOff: [1 as GroupId, 2 as GroupId] },
  PARTITION_STOPPED: { stopped: [1 as GroupId] },
  JOBS_BLOCKED: { lacksOfRoom: ['space shop is full'] },
  OLD_INTENT: { oldestIntentMs: new Map([[1 as GroupId, 30_000]]) },
  OLD_COPY: { oldCopies: ['node-3'] },
  DATA_CONFLICT: { contradicted: [1 as GroupId] },
  DATA_LOST: { withLostTuples: [1 as GroupId] },
  DATA_DAMAGED: { tainted: [1 as GroupId] },
  VERSION_MISMATCH: { mismatches: ['node-2 supports level 12'] },
  DISK_HUNG: { isDiskHung: true },
  DISK_FULL: { full: 'disk' },
  MEMORY_FULL: { full: 'memory' },
  DISK_NEARLY_FULL: { disk: freeSpaceOf(100e9, 9e9) },
  MEMORY_NEARLY_FULL: { memoryShare: 0.9 },
  CPU_STARVED: { usualLoopMs: 80 },
  SLOW_FSYNC: { syncMs: 150 },
  CLOCK_JUMP: { clockStepMs: -5_000 },
  LINK_CUT: { cutLinks: ['node-3'] },
  CERTIFICATE_EXPIRED: certificate(true, false),
  CERTIFICATE_EXPIRING: certificate(false, false),
};

test('each condition raises its own alarm once, until it is over', (t) => {
  const heard: string[] = [];
  const alarms = new Alarms((kind, alarm) => heard.push(`${kind} ${alarm?.message ?? 'over'}`));
  alarms.poll(healthy, 0);
  t.deepEqual(heard, []);
  let nowMs = 0;
  for (const [kind, cause] of Object.entries(causes)) {
    const ill = { ...healthy, ...cause };
    alarms.poll(ill, nowMs);
    alarms.poll(ill, nowMs);
    t.deepEqual(
      alarms.all().map((alarm) => alarm.kind),
      [kind],
    );
    nowMs += 60_000;
    alarms.poll(healthy, nowMs);
    t.regex(heard.splice(0).join('; '), new RegExp(`^${kind} [^;]+; ${kind} over$`));
  }
});

test('slow syncs on a saturated node are not blamed on its disk, which would cost it its leaderships', (t) => {
  const alarms = new Alarms(() => undefined);
  alarms.poll({ ...healthy, syncMs: 150, busyShare: 0.99 }, 0);
  t.false(alarms.has('SLOW_FSYNC'));
});

test('an alarm advises to add nodes only if that helps, and says how many', (t) => {
  const fixWith = (helpfulNodes: number): string => {
    const alarms = new Alarms(() => undefined);
    alarms.poll({ ...healthy, full: 'memory', helpfulNodes }, 0);
    return alarms.all()[0]?.fix ?? '';
  };
  t.notRegex(fixWith(0), /add/);
  t.regex(fixWith(1), /; or add a node: tuplet cluster add$/);
  t.regex(fixWith(3), /; or add 3 nodes/);
});

test('an event raises an alarm until a minute after the time that it names', (t) => {
  const alarms = new Alarms(() => undefined);
  alarms.raise('DATA_DAMAGED', 'a file is damaged', 0);
  alarms.raise('DATA_LOST', 'a history has lost jobs', 23 * 3_600_000);
  const kindsAt = (nowMs: number): readonly string[] => {
    alarms.poll(healthy, nowMs);
    return alarms.all().map(({ kind }) => kind);
  };
  t.deepEqual(kindsAt(59_000), ['DATA_LOST', 'DATA_DAMAGED']);
  t.deepEqual(kindsAt(23 * 3_600_000), ['DATA_LOST']);
  t.deepEqual(kindsAt(24 * 3_600_000), []);
});

test('an alarm whose cause comes and goes starts only once', (t) => {
  const heard: string[] = [];
  const alarms = new Alarms((kind, alarm) => heard.push(`${kind} ${alarm !== undefined}`));
  const slow = { ...healthy, ...causes.SLOW_FSYNC };
  for (let nowMs = 0; nowMs < 180_000; nowMs += 2_000) {
    alarms.poll(slow, nowMs);
    alarms.poll(healthy, nowMs + 1_000);
  }
  t.deepEqual(heard, ['SLOW_FSYNC true']);
});

test('a lack of CPU, which also delays syncs, does not count as a slow disk', (t) => {
  const alarms = new Alarms(() => undefined);
  alarms.poll({ ...healthy, syncMs: 300, loopMs: 90 }, 0);
  t.deepEqual(alarms.all(), []);
  alarms.poll({ ...healthy, syncMs: 300, loopMs: 20 }, 0);
  t.true(alarms.has('SLOW_FSYNC'));
});

/** The alarms that start in these seconds. Each has the delay of the event loop, and its syncs in ms. */
function alarmsIn(...seconds: (readonly [number, readonly number[]])[]): readonly string[] {
  const started: string[] = [];
  const alarms = new Alarms((kind) => started.push(kind));
  const delays = new Delays();
  const syncs = { count: 0, sum: 0 };
  for (const [lateMs, syncsMs] of seconds) {
    syncs.count += syncsMs.length;
    for (const ms of syncsMs) syncs.sum += ms / 1_000;
    alarms.poll({ ...healthy, ...delays.poll(lateMs, syncs) }, 0);
  }
  return started;
}

const times = <Item>(count: number, item: Item): Item[] => new Array(count).fill(item);

test('a pause of the process raises no alarm, also if the node is idle afterwards', (t) => {
  const fast = times(5, [0, times(5, 2)] as const);
  const idle = times(20, [0, []] as const);
  t.deepEqual(alarmsIn(...fast, [5_000, [6_000, 2, 2, 2, 2]], ...idle), []);
  t.deepEqual(alarmsIn(...fast, [0, [900, 2, 2, 2, 2]], ...fast), [], 'between two checks');
});

test('slow syncs are blamed on the CPU if the event loop is late, and otherwise on the disk', (t) => {
  const idle = times(20, [0, []] as const);
  const syncsMs = times(5, 200);
  t.deepEqual(alarmsIn(...idle, ...times(10, [90, syncsMs] as const), ...idle), ['CPU_STARVED']);
  t.deepEqual(alarmsIn(...idle, ...times(3, [5, syncsMs] as const)), ['SLOW_FSYNC']);
});

test('a disk or memory that is full raises one alarm, also if it was nearly full before', (t) => {
  for (const full of ['disk', 'memory'] as const) {
    const heard: string[] = [];
    const alarms = new Alarms((kind, alarm) => heard.push(`${kind} ${alarm !== undefined}`));
    const nearly = { ...healthy, disk: freeSpaceOf(100e9, full === 'disk' ? 1e9 : 90e9) };
    const ill = full === 'disk' ? nearly : { ...healthy, memoryShare: 0.99 };
    alarms.poll(ill, 0);
    alarms.poll({ ...ill, full }, 1_000);
    const name = full.toUpperCase();
    t.deepEqual(heard, [
      `${name}_NEARLY_FULL true`,
      `${name}_FULL true`,
      `${name}_NEARLY_FULL false`,
    ]);
    t.deepEqual(
      alarms.all().map(({ kind }) => kind),
      [`${name}_FULL`],
    );
    alarms.poll(ill, 61_000);
    t.true(alarms.has(`${name}_NEARLY_FULL` as AlarmKind), 'it has room again, but not much');
  }
});

test('an alarm that stops service ends with its cause', (t) => {
  const alarms = new Alarms(() => undefined);
  alarms.poll({ ...healthy, ...causes.DISK_HUNG }, 0);
  t.true(alarms.has('DISK_HUNG'));
  alarms.poll(healthy, 1_000);
  t.false(alarms.has('DISK_HUNG'));
});

test('an expired certificate stops service only if clients cannot connect because of it', (t) => {
  for (const stopsClients of [true, false]) {
    const alarms = new Alarms(() => undefined);
    alarms.poll({ ...healthy, ...certificate(true, stopsClients) }, 0);
    t.like(alarms.all(), [{ kind: 'CERTIFICATE_EXPIRED', stopsService: stopsClients }]);
    alarms.poll(healthy, 1_000);
    t.is(alarms.has('CERTIFICATE_EXPIRED'), !stopsClients);
  }
});

test('the message says how much of the disk is free', (t) => {
  const alarms = new Alarms(() => undefined);
  alarms.poll({ ...healthy, ...causes.DISK_NEARLY_FULL }, 0);
  t.is(
    alarms.all()[0]?.message,
    'the disk is nearly full: 9.0 GB of 100.0 GB are free (below 10.0 GB, writes can soon fail)',
  );
  alarms.poll({ ...healthy, disk: freeSpaceOf(800e6, 0) }, 0);
  t.regex(alarms.all()[0]?.message ?? '', /: 0 MB of 800 MB are free \(below 268 MB, /);
});
