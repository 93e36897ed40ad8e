import fs from 'node:fs';
import { connect, t as formal } from '@tuplet/client';
import * as contract from '@tuplet/proto/contract';
import test from 'ava';
import { pino } from 'pino';
import { BareClient, methods } from '../../../test/gateway/client.ts';
import { turns } from '../../../test/gateway/start.ts';
import { HandClock, template, tuple } from '../../../test/router/bench.ts';
import { present } from '../../base/assert.ts';
import type { Disk, DiskFile } from '../../base/environment.ts';
import type { NodeId } from '../../base/ids.ts';
import { Router } from '../../node/calls/router/router.ts';
import { MemoryDisk } from '../../node/system/memory-disk.ts';
import { writeNodeIdentity } from '../identity.ts';
import { startNode } from '../node.ts';

const space = 'default';

/** A disk whose syncs hang, or whose writes are lost, from some moment on. */
class FaultyDisk extends MemoryDisk {
  hangs = false;
  forgets = false;
  /** Resolves when the first sync hangs. */
  readonly hung: Promise<void>;
  #hang: () => void = () => undefined;

  constructor() {
    super();
    this.hung = new Promise((resolve) => {
      this.#hang = resolve;
    });
  }

  override async open(name: string): Promise<DiskFile> {
    return this.#watched(await super.open(name));
  }

  override async create(name: string): Promise<DiskFile> {
    return this.#watched(await super.create(name));
  }

  #watched(file: DiskFile): DiskFile {
    const sync = (): Promise<void> => {
      if (!this.hangs) return file.sync();
      this.#hang();
      return new Promise(() => undefined);
    };
    return {
      write: async (offset, bytes) => {
        if (!this.forgets) await file.write(offset, bytes);
      },
      read: (offset, size) => file.read(offset, size),
      sync,
      size: () => file.size(),
      truncate: (size) => file.truncate(size),
      close: () => file.close(),
    };
  }
}

test('a node whose disk hangs waits a limited time to close, and reports it', async (t) => {
  const disk: Disk & FaultyDisk = new FaultyDisk();
  const node = await startNode({ disk, listen: '127.0.0.1:0', partitions: 1, closeMs: 50 });
  const client = new BareClient(node.address);
  await client.call(methods.write, { space, items: [{ tuple: tuple('job', 1) }] });
  disk.hangs = true;
  const writing = client.begin(methods.write, { space, items: [{ tuple: tuple('job', 2) }] });
  await disk.hung;
  writing.cancel();
  client.close();
  await t.throwsAsync(node.close(), { message: 'the disk has not answered for 50 ms' });
  await t.throwsAsync(node.close(), { message: /not answered/ }, 'a second call fails alike');
});

// Serial: it changes all routers of this process.
test.serial(
  'the wait for leaders does not count as time of the disk, and a stop takes at most 18 s',
  async (t) => {
    const { settled } = Router.prototype;
    t.teardown(() => Object.assign(Router.prototype, { settled }));
    for (const { leadersMs, diskMs } of [
      { leadersMs: 8_000, diskMs: 10_000 },
      { leadersMs: 15_000, diskMs: 3_000 },
    ]) {
      const clock = Object.assign(new HandClock(), { soon: setImmediate });
      const disk = new FaultyDisk();
      const node = await startNode({ disk, clock, listen: '127.0.0.1:0', partitions: 1 });
      Router.prototype.settled = async () => clock.advance(leadersMs);
      disk.hangs = true;
      let isOver = false;
      const message = `the disk has not answered for ${diskMs} ms`;
      const closed = t.throwsAsync(node.close(), { message }).finally(() => {
        isOver = true;
      });
      await disk.hung;
      for (await turns(1); !isOver; await turns(1)) clock.advance(1_000);
      await closed;
      t.is(clock.monotonicMs(), leadersMs + diskMs);
    }
  },
);

async function hasWaiters(client: BareClient): Promise<boolean> {
  const { partitions } = await client.call(contract.AdminService.methods.describeNode, {});
  // The node itself waits for schedules.
  return partitions.some(({ waiters }) => waiters > 1);
}

// Serial: other tests can block the event loop for longer than a cancelled take waits for its partition.
test.serial('a node closes in time if its disk answers, and its waiting calls end', async (t) => {
  const node = await startNode({ disk: new MemoryDisk(), listen: '127.0.0.1:0', partitions: 1 });
  const client = new BareClient(node.address);
  const taking = client.begin(methods.take, { space, template: template('job', 1) });
  while (!(await hasWaiters(client))) {
    // Each request takes a turn of the node. The take is parked once the node's own session is
    // open.
  }
  const rejected = t.throwsAsync(taking.answer, { message: /the node is shutting down/ });
  await node.close();
  await rejected;
  client.close();
});

test.serial(
  'starting a node loads no more modules, because other nodes may already rely on it',
  async (t) => {
    // Serial: files are read through an object that all tests of this process share.
    const { readFileSync } = fs;
    const read: unknown[] = [];
    fs.readFileSync = ((...parameters: Parameters<typeof readFileSync>) => {
      read.push(parameters[0]);
      return readFileSync(...parameters);
    }) as typeof readFileSync;
    t.teardown(() => {
      fs.readFileSync = readFileSync;
    });
    const node = await startNode({ disk: new MemoryDisk(), listen: '127.0.0.1:0', partitions: 1 });
    await node.close();
    // The assertion itself loads modules.
    t.deepEqual([...read], []);
  },
);

test('a start logs that an empty disk became a new cluster, and that clients elsewhere cannot connect', async (t) => {
  const disk = new MemoryDisk();
  const said: string[] = [];
  const logger = pino({}, { write: (line: string) => void said.push(JSON.parse(line).msg) });
  const initialMembers = new Map([[1 as NodeId, '192.0.2.1:7448']]);
  const cluster = {
    way: { kind: 'initialMembers', node: 1 as NodeId, initialMembers, replicaCount: 3 },
    credentials: { kind: 'insecure' },
    listen: '127.0.0.1:0',
  } as const;
  const start = async (peerAddress: string): Promise<boolean> => {
    said.length = 0;
    const node = await startNode({
      disk,
      logger,
      listen: '127.0.0.1:0',
      partitions: 1,
      cluster: { ...cluster, advertise: peerAddress },
    });
    await node.close();
    return node.isNew;
  };
  const [isNew, isUnreached] = [
    /^starting a new cluster, because the disk is empty$/,
    /cannot connect to 127\./,
  ];
  const has = (pattern: RegExp): boolean => said.some((line) => pattern.test(line));
  t.true(await start('192.0.2.1:7448'));
  t.deepEqual([has(isNew), has(isUnreached)], [true, true], said.join('\n'));
  t.false(await start('127.0.0.1:7448'));
  t.deepEqual([has(isNew), has(isUnreached)], [false, false], said.join('\n'));
});

test('the debug log contains elections, connections and ended sessions', async (t) => {
  const said: string[] = [];
  const write = (line: string): void => void said.push(JSON.parse(line).msg);
  const node = await startNode({
    disk: new MemoryDisk(),
    logger: pino({ level: 'debug' }, { write }),
    listen: '127.0.0.1:0',
    partitions: 1,
  });
  const client = await connect(`tuplet://${node.address}`, { name: 'billing' });
  const jobs = client.space('default');
  await jobs.write(['job', 1]);
  await jobs.take(['job', formal.int]);
  await client.close();
  await node.close();
  for (const line of [
    /^partition 1: leader in term \d+$/,
    /^client 127\.0\.0\.1:\d+ connected$/,
    /^client 127\.0\.0\.1:\d+ disconnected$/,
    /^session \d+ of client billing ended$/,
  ])
    t.true(
      said.some((each) => line.test(each)),
      `${line}\n${said.join('\n')}`,
    );
});

test('if a start fails after the gateway has opened, the gateway is closed', async (t) => {
  let address = '';
  const write = (line: string): void => {
    const said = JSON.parse(line);
    if (said.msg !== 'serving') return;
    address = said.address;
    throw new Error('the log is full');
  };
  const options = { disk: new MemoryDisk(), listen: '127.0.0.1:0', partitions: 1 };
  await t.throwsAsync(startNode({ ...options, logger: pino({}, { write }) }), {
    message: 'the log is full',
  });
  const node = await startNode({ ...options, listen: address });
  t.is(node.address, address);
  await node.close();
});

test('a node that never joined its cluster bootstraps its own, and serves events', async (t) => {
  const disk = new MemoryDisk();
  const joined = { cluster: 'ab'.repeat(16), node: 2 as NodeId, nodes: [] };
  await writeNodeIdentity(disk, { key: 'ab'.repeat(16), joined, isBegun: false });
  const node = await startNode({ disk, listen: '127.0.0.1:0', partitions: 1 });
  const client = await connect(`tuplet://${node.address}`);
  const jobs = client.space('default');
  const events = jobs.notify(['job', formal.int]);
  await events.ready;
  await jobs.write(['job', 1]);
  for await (const { tuple: written } of events) {
    t.deepEqual(written, ['job', 1]);
    break;
  }
  await client.close();
  await node.close();
});

test('a single node reports lost events at once, before others replace them', async (t) => {
  const disk = new FaultyDisk();
  const options = { disk, listen: '127.0.0.1:0', partitions: 1 };
  const node = await startNode(options);
  const client = await connect(`tuplet://${node.address}`);
  const events = client.space('default').notify();
  await events.ready;
  disk.forgets = true;
  for (let each = 0; each < 20; each += 1) await client.space('default').write(['job', each]);
  for await (const { tuple: written } of events) if (written[1] === 19) break;
  const from = present(events.position, 'the subscription has received events');
  await client.close();
  await node.close();
  disk.forgets = false;
  const again = await startNode(options);
  const next = await connect(`tuplet://${again.address}`);
  const beganMs = performance.now();
  await t.throwsAsync(next.space('default').notify(undefined, { from }).ready, {
    message: /lost events/,
  });
  t.true(performance.now() - beganMs < 10_000);
  await next.close();
  await again.close();
});
