import test from 'ava';
import type { PartitionId, RouterId, Term } from '../../src/base/ids.ts';
import type { RouterPort } from '../../src/node/replicas/turn-loop/attached-routers.ts';
import { Prng } from '../../test/prng.ts';
import { Scheduler, SimProcess } from '../scheduler.ts';
import { Cluster, type ClusterParts } from './cluster.ts';
import type { ClusterNode } from './cluster-node.ts';
import { Wires } from './wires.ts';

test('a router that was paused while a node restarted learns what that node leads', async (t) => {
  const scheduler = new Scheduler(1);
  const random = new Prng(1, 'test');
  const wires = new Wires({
    scheduler,
    random,
    wires: {
      ...{ delayUsMin: 100, delayUsMax: 100, lateOneIn: 0, lateUsMax: 0 },
      ...{ lostOneIn: 0, twiceOneIn: 0, ghostOneIn: 0 },
    },
    fault: () => undefined,
  });
  const cluster = new Cluster({ scheduler, random, wires } as unknown as ClusterParts);
  const partition = 1 as PartitionId;
  const nodeWith = (id: number, epochOf: () => Term | undefined): ClusterNode => {
    const process = new SimProcess(scheduler, `node-${id}`, { driftPpm: 0, wallOriginMs: 0 });
    const attach = (port: RouterPort): (() => void) => {
      const epoch = epochOf();
      if (epoch !== undefined) port.leadership(partition, epoch);
      return () => undefined;
    };
    const host = {
      dispatcher: { attach },
      map: {},
      nodeFound: () => undefined,
      nodeLost: () => undefined,
    };
    return { id, process, alive: true, lives: 1, host } as unknown as ClusterNode;
  };
  let epoch = 1 as Term;
  const at = nodeWith(1, () => undefined);
  const leader = nodeWith(2, () => epoch);
  cluster.nodes.push(at, leader);
  const told: number[] = [];
  cluster.partitionsFor(at).attach({
    id: 1 as RouterId,
    leadership: (_, newer) => told.push(newer),
    linkBroken: () => told.push(0),
    deliver: () => undefined,
  });
  await scheduler.run(1_000);

  at.process.pause(5_000);
  cluster.ended(leader, false);
  leader.lives += 1;
  epoch = 2 as Term;
  cluster.running(leader);
  await scheduler.run(10_000_000);
  t.deepEqual(told, [1, 0, 2]);
});
