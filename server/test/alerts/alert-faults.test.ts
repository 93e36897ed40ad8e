/**
 * Causes the fault of each alert on real nodes, with a Prometheus that watches them. Its rules are
 * those that we publish, except that alerts do not wait.
 */

import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { existsSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { truncate } from 'node:fs/promises';
import { createServer } from 'node:http';
import { type AddressInfo, connect as connectTcp, type Socket } from 'node:net';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { t as m, type Space } from '@tuplet/client';
import test, { type ExecutionContext } from 'ava';
import { dataFormat } from '../../src/base/format-error.ts';
import type { NodeId } from '../../src/base/ids.ts';
import { memoryBytesMin } from '../../src/cli/serve/serve-options.ts';
import { encodeHello } from '../../src/node/network/connections/peer-codec.ts';
import { version as currentVersion } from '../../src/node/system/version.ts';
import type { Hello } from '../../src/schema/gen/peer.ts';
import { freePorts } from '../cluster/free-ports.ts';
import { loseWrites, threeNodes } from '../cluster/old-copies.ts';
import { ServerCluster } from '../cluster/server-cluster.ts';
import { alerts, folderOf, Prometheus, rulesFile } from '../deploy/prometheus.ts';
import { testOnDisk } from '../full-disk/disk-test.ts';
import { connect } from '../patient-client.ts';
import { ServerProcess, type ServerProcessOptions } from '../process/server-process.ts';
import { Authority } from '../transport/authority.ts';
import { endOf } from '../transport/end-of.ts';

/** `tuplet serve` with a disk and a clock that obey messages. */
const script = fileURLToPath(new URL('../../torture/server.js', import.meta.url));
/** The alerts that have fired in the tests of this file. */
const fired = new Set<string>();

/** How a test causes a fault: what it does once, and again and again until the alerts fire. */
interface Fault {
  readonly once?: () => unknown;
  readonly again?: () => unknown;
}

/** Waits for alerts. */
class Watch {
  readonly #t: ExecutionContext;
  readonly #prometheus: Prometheus;
  #hadFault = false;

  private constructor(t: ExecutionContext, prometheus: Prometheus) {
    this.#t = t;
    this.#prometheus = prometheus;
  }

  /** Resolves when Prometheus has the metrics of all these nodes. */
  static async start(t: ExecutionContext, targets: readonly string[]): Promise<Watch> {
    const rules = join(folderOf(t), 'alerts.yaml');
    const text = readFileSync(rulesFile, 'utf8');
    writeFileSync(
      rules,
      text.replaceAll(/for: \w+/g, 'for: 0s').replace('time() - 900', 'time() - 10'),
    );
    const prometheus = await Prometheus.start(t, { targets, rules });
    const names = 'tuplet_node_info and on (instance) up == 1';
    while ((await prometheus.query(names)).length < targets.length) await pause(200);
    return new Watch(t, prometheus);
  }

  /**
   * Causes a fault. Resolves when all these alerts have fired. None may fire before the first fault.
   * Later, waits until those of the last fault have ended.
   */
  async fire(names: readonly string[], { once, again }: Fault): Promise<void> {
    const isFiring = async (): Promise<boolean> =>
      (await this.#prometheus.firing()).some(({ labels }) => names.includes(labels.alertname));
    if (!this.#hadFault) this.#t.false(await isFiring(), 'fires without a fault');
    this.#hadFault = true;
    while (await isFiring()) await pause(200);
    await once?.();
    await this.until(names, again);
  }

  /** Resolves when all these alerts have fired, even if an earlier fault caused them. */
  async until(names: readonly string[], again?: () => unknown): Promise<void> {
    const left = new Set(names);
    while (left.size > 0) {
      for (const { labels, annotations } of await this.#prometheus.firing()) {
        if (!left.delete(labels.alertname)) continue;
        fired.add(labels.alertname);
        this.#t.log(`${labels.alertname}: ${annotations.summary}`);
        this.#t.notRegex(annotations.summary, /<no value>|^ | {2}/);
      }
      if (left.size > 0) await again?.();
      await pause(100);
    }
  }
}

const fromOldNode: Hello = {
  ...{ cluster: '', from: 2 as NodeId, to: 1 as NodeId, life: 1, lane: 1, address: '' },
  ...{ logFrame: 0, heartbeatMs: 100, format: dataFormat, levelMin: 98, levelMax: 99, level: 0 },
};

/** Random, because the server would compress other contents. */
const large = randomBytes(500_000);

/** Writes tuples with different tags, so that all partitions are busy. Ignores failures. */
async function write(space: Space, content: unknown = ''): Promise<void> {
  const tuples = Array.from({ length: 16 }, (_, tag) => [`tag-${tag}`, content] as const);
  await Promise.allSettled(tuples.map((tuple) => space.write(tuple, { timeoutMs: 1_000 })));
}

/** Starts a node and a Prometheus that watches it. */
async function watchedNode(
  t: ExecutionContext,
  { arguments: more = [], ...options }: ServerProcessOptions = {},
): Promise<{ readonly server: ServerProcess; readonly watch: Watch }> {
  // Not port 0: the node must keep its port when it restarts.
  const [port] = await freePorts(1);
  const http = `127.0.0.1:${port}`;
  const server = await ServerProcess.start({
    ...options,
    arguments: ['--listen-http', http, ...more],
  });
  t.teardown(() => server.dispose());
  return { server, watch: await Watch.start(t, [http]) };
}

test.serial('alerts fire for workers, tuples and clients that cause trouble', async (t) => {
  const { server, watch } = await watchedNode(t);
  await using client = await connect(`tuplet://${server.address}`);
  const space = client.space('default');

  const failing = space.worker(['job', m.rest], () => Promise.reject(new Error('no')), {
    onFailure: () => undefined,
  });
  await watch.fire(['TupletWorkersFail'], { again: () => space.write(['job']) });
  await failing.close();

  await watch.fire(['TupletDeadTuples'], {
    once: async () => {
      const claim = await space.claim(['job', m.rest]);
      await claim?.fail('broken', { retry: false });
    },
  });
  await watch.fire(['TupletSpaceNearlyFull'], {
    once: async () => {
      await client.admin.createSpace('small');
      await client.admin.setSpaceQuotas('small', { maxTuples: 100 });
      await client.space('small').writeMany(Array.from({ length: 95 }, () => ['full']));
    },
  });
  await watch.fire(['TupletJobsBlocked'], {
    once: async () => {
      const results = Array.from({ length: 100 }, () => ['result']);
      const worker = client.space('small').worker(['full'], () => results, { onFailure() {} });
      await client.space('small').read(['full'], { states: ['delayed'] });
      await worker.close();
    },
  });
  await watch.fire(['TupletHistoryCut'], {
    once: () => client.admin.createSpace('kept', { keepDone: '1d', maxDoneBytes: 2 ** 20 }),
    again: () => client.space('kept').write(['x'.repeat(600_000)], { leaseMs: 1 }),
  });
  await watch.fire(['TupletBacklogGrows'], {
    once: () => space.writeMany(Array.from({ length: 1_000 }, () => ['waits'])),
    again: () => space.write(['waits']),
  });
  const [host = '', port] = server.address.split(':');
  const sockets = new Set<Socket>();
  t.teardown(() => {
    for (const socket of sockets) socket.destroy();
  });
  await watch.fire(['TupletConnectionsNearlyFull'], {
    // The server closes silent connections, and a busy one does so before it has accepted all.
    again: () => {
      while (sockets.size < 3_900) {
        const socket = connectTcp(Number(port), host).on('error', () => undefined);
        sockets.add(socket.resume().on('close', () => sockets.delete(socket)));
      }
    },
  });
});

test.serial('alerts fire for a wrong clock, too little CPU and repeated restarts', async (t) => {
  const by = Authority.for(t);
  const day = (days: number): string => {
    const date = new Date(Date.now() + days * 86_400_000);
    return `${date.toISOString().replaceAll(/\D/g, '').slice(0, 14)}Z`;
  };
  const { certificate, key } = by.sign('server', { valid: [day(-1), day(365)] });
  const { server, watch } = await watchedNode(t, {
    script,
    arguments: ['--client-tls-cert', certificate, '--client-tls-key', key],
  });
  await watch.fire(['TupletCertificateExpiring'], {
    once: () => by.sign('server', { valid: [day(-300), day(20)] }),
  });
  await watch.fire(['TupletClockJump', 'TupletCertificateExpired'], {
    once: () => server.send({ wallOffMs: 21 * 86_400_000 }),
  });
  await watch.fire(['TupletOverloaded'], {
    // Like a container that can only use a small part of a CPU.
    again: async () => {
      server.signal('SIGSTOP');
      await pause(400);
      server.signal('SIGCONT');
    },
  });
  await watch.fire(['TupletRestartsOften'], {
    again: async () => {
      await server.kill();
      await server.restart();
      // Until Prometheus has collected the metrics.
      await pause(1_500);
    },
  });
});

test.serial(
  'alerts fire for a damaged file, and for the tuples that are lost with it',
  async (t) => {
    const { server, watch } = await watchedNode(t, { arguments: ['--large-memory-bytes', '0'] });
    await using client = await connect(`tuplet://${server.address}`);
    const space = client.space('default');
    const files = join(server.folder, 'files');
    await watch.fire(['TupletDataDamaged', 'TupletDataLost'], {
      once: () => space.write(['scan', large]),
      again: async () => {
        for (const name of existsSync(files) ? readdirSync(files) : [])
          await truncate(join(files, name)).catch(() => undefined);
        await space.read(['scan', m.bytes], { waitMs: 0 });
      },
    });
  },
);

test.serial('alerts fire for full memory, and for the calls that fail because of it', async (t) => {
  const { server, watch } = await watchedNode(t, {
    arguments: ['--memory-bytes', '300MB', '--large-memory-bytes', '1GB'],
  });
  await using client = await connect(`tuplet://${server.address}`);
  await watch.fire(['TupletMemoryFillsUp', 'TupletMemoryFull', 'TupletCallsFail'], {
    again: () => write(client.space('default'), large),
  });
});

test.serial('an alert fires for a tag without a key that fills the memory', async (t) => {
  const { server, watch } = await watchedNode(t, {
    arguments: ['--memory-bytes', '300MB', '--large-memory-bytes', '1GB'],
  });
  await using client = await connect(`tuplet://${server.address}`);
  const tuples = Array.from({ length: 100 }, () => ['scan', 'x'.repeat(20_000)] as const);
  await watch.fire(['TupletCannotSplit'], {
    again: () =>
      client
        .space('default')
        .writeMany(tuples, { timeoutMs: 1_000 })
        .catch(() => undefined),
  });
});

const hasDisk = testOnDisk('alerts fire for a full disk', 600, async (t, disk) => {
  const { server, watch } = await watchedNode(t, { folder: join(disk.folder, 'data') });
  try {
    await using client = await connect(`tuplet://${server.address}`);
    await watch.fire(['TupletDiskFillsUp', 'TupletDiskNearlyFull'], {
      once: () => writeFileSync(join(disk.folder, 'other'), Buffer.alloc(200_000_000)),
    });
    await watch.fire(['TupletDiskFull'], { again: () => write(client.space('default'), large) });
  } finally {
    // Before the disk is gone.
    await server.dispose();
  }
});

test.serial(
  'alerts fire for slow disks, and for nodes that are cut off, paused or gone',
  async (t) => {
    let log = '';
    const servers = await ServerCluster.start(3, {
      ...{ script, isProxied: true },
      arguments: ['--listen-http', '127.0.0.1:0', '--partitions', '4'],
      log: (_node, text) => (log += text),
    });
    t.teardown(() => servers.dispose());
    const targets = [...log.matchAll(/metrics at http:\/\/([\d.:]+)/g)].map(([, at = '']) => at);
    // The metrics of one more node, which gets another version.
    let version = currentVersion;
    const other = createServer((_request, response) => {
      response.end(`tuplet_node_info{name="other"} 1\ntuplet_build_info{version="${version}"} 1\n`);
    });
    other.listen(0, '127.0.0.1');
    await once(other, 'listening');
    const { port } = other.address() as AddressInfo;
    const watch = await Watch.start(t, [...targets, `127.0.0.1:${port}`]);
    await using client = await connect(servers.url());
    const space = client.space('default');
    const [first, second, third] = servers.nodes;
    if (first === undefined || second === undefined || third === undefined) return t.fail();

    await watch.fire(['TupletMixedVersions', 'TupletVersionMismatch'], {
      once: () => (version = '0.0.1'),
      // A node whose version does not support the level of this cluster.
      again: () => endOf(`127.0.0.1:${servers.peerPort(0)}`, encodeHello(fromOldNode)),
    });
    other.close();
    let heal: (() => void) | undefined;
    // First, because nodes later try each other's own addresses, which no proxy can cut.
    await watch.fire(['TupletNodeCutOff', 'TupletNodeDown'], {
      once: () => (heal = servers.cut(0, 'whole')),
    });
    heal?.();
    await watch.fire(['TupletLinkCut'], { once: () => (heal = servers.cut(0, 'one-peer')) });
    heal?.();
    await watch.fire(['TupletDiskSlow'], {
      once: () => third.send({ slowSyncMs: 200 }),
      again: () => write(space),
    });
    await watch.fire(['TupletDiskHung', 'TupletReplicaLagging'], {
      once: () => third.send({ slowSyncMs: 10_000 }),
      // The lag is counted in entries, which concurrent writes would share.
      again: async () => {
        for (const endMs = Date.now() + 2_000; Date.now() < endMs;) await write(space);
      },
    });
    third.send({ slowSyncMs: 0 });
    // It counts the changes of 15 minutes, so the faults above may already have caused it.
    await watch.until(['TupletLeadersChangeOften'], async () => {
      // A node that is never paused would soon lead all partitions, and keep them.
      for (const node of servers.nodes) {
        node.signal('SIGSTOP');
        await pause(3_000);
        node.signal('SIGCONT');
        await pause(1_000);
      }
    });
    await third.kill();
    await watch.fire(['TupletPartitionUnavailable'], { once: () => second.kill() });
    await watch.fire(['TupletDown'], { once: () => first.kill() });
  },
);

test.serial('alerts fire for nodes with older copies of their data', async (t) => {
  // On a busy machine, ten starts of nodes take minutes.
  t.timeout(600_000);
  const ports = await freePorts(3);
  const targets = ports.map((port) => `127.0.0.1:${port}`);
  const { nodes } = await threeNodes(t, (node) => ['--listen-http', targets[node - 1] ?? '']);
  const watch = await Watch.start(t, targets);
  let restore: () => void = () => undefined;
  await watch.fire(['TupletDataConflict'], {
    once: async () => (restore = await loseWrites(t, nodes)),
  });
  const [, , old] = nodes;
  await old.stop();
  restore();
  // It may exit before it serves.
  await old.restart().catch(() => undefined);
  await watch.until(['TupletOldCopy']);
});

test.serial('an alert fires for a stopped partition', async (t) => {
  const target = `127.0.0.1:${(await freePorts(1))[0]}`;
  const script = fileURLToPath(new URL('../operators/buggy-server.js', import.meta.url));
  const server = await ServerProcess.start({ script, arguments: ['--listen-http', target] });
  t.teardown(() => server.dispose());
  const watch = await Watch.start(t, [target]);
  await using client = await connect(`tuplet://${server.address}`);
  await watch.fire(['TupletPartitionStopped'], {
    again: () => write(client.space('default'), 'throws'),
  });
});

test.serial('an alert fires for replicas that a new node has no room for', async (t) => {
  const targets = (await freePorts(2)).map((port) => `127.0.0.1:${port}`);
  const servers = await ServerCluster.start(2, {
    arguments: ['--large-memory-bytes', '1GB'],
    argumentsOf: (node) => ['--listen-http', targets[node - 1] ?? ''],
  });
  t.teardown(() => servers.dispose());
  const watch = await Watch.start(t, targets);
  await using client = await connect(servers.url());
  for (let bytes = 0; bytes < memoryBytesMin; bytes += large.length)
    await client.space('default').write(['large', large]);
  await watch.fire(['TupletNoRoom'], {
    once: () => servers.join(['--memory-bytes', String(memoryBytesMin)]),
  });
});

test('each alert has fired in the tests above', (t) => {
  const onDisk = ['TupletDiskFillsUp', 'TupletDiskNearlyFull', 'TupletDiskFull'];
  // The memory is full too soon, and then this alarm ends. `monitoring.test.ts` checks the rule.
  // So it does for an old intent, which needs a failure between two messages, and then half a minute.
  const left = ['TupletMemoryNearlyFull', 'TupletOldIntent', ...(hasDisk ? [] : onDisk)];
  const names = alerts.map(({ alert }) => alert).filter((name) => !left.includes(name));
  t.deepEqual([...fired].sort(), names.sort());
});
