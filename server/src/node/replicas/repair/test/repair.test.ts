/** Damaged files on simulated disks, on a single node and in a cluster. */

import { randomBytes } from 'node:crypto';
import { decodeTuple } from '@tuplet/proto';
import test, { type ExecutionContext } from 'ava';
import type { SimDisk } from '../../../../../sim/disk.ts';
import { HostCluster } from '../../../../../sim/host-cluster.ts';
import { defaultSpace, HostWorld, operationOf } from '../../../../../sim/host-world.ts';
import type { ClusterNode } from '../../../../../sim/partition/cluster-node.ts';
import { Prng } from '../../../../../test/prng.ts';
import { type FileAddress, placeAt } from '../../../../base/file-address.ts';
import type { SessionId, TupleId } from '../../../../base/ids.ts';
import { deletion } from '../../../../core/partition/test/testing-changes.ts';
import { StepKind } from '../../../../core/raft/configuration-change.ts';
import type { PartitionHost } from '../../partition-host.ts';
import type { HostEvent } from '../../ports/host-event.ts';
import {
  backlog,
  filesOn,
  job,
  jobsIn,
  p1,
  remove,
  small,
  spilling,
  write,
} from '../../spill/test/testing-files.ts';

/** Longer than the scrubber needs to begin and finish a tour. */
const tourMs = 70_000;

const numbers = (from: number, to: number): number[] =>
  Array.from({ length: to - from }, (_, at) => from + at);

/** Flips a bit in each file that has the contents of a job. */
function damageJob(disk: SimDisk, number: number): void {
  const places = filesOn(disk)
    .map((name) => {
      const contents = Buffer.from(disk.contents(name) ?? []);
      return { name, offset: contents.indexOf(job(number)[2] as Uint8Array) };
    })
    .filter(({ offset }) => offset >= 0);
  if (places.length === 0) throw new Error(`job ${number} is in no file`);
  for (const { name, offset } of places) disk.flipBit(name, offset, 0);
}

function keepHistory(host: PartitionHost): void {
  const quotas = { tuplesMax: 0, bytesMax: 0, writeRateMax: 0, keepDoneMs: 3_600_000 };
  host.map.change({ kind: 'set-quotas', name: 'default', quotas }, () => undefined);
}

/** How many blocks of the history have no contents. */
function lostBlocks(host: PartitionHost): number {
  const blocks = host.stateOfPartition(p1).finished.spaces.get(defaultSpace)?.blocks ?? [];
  return blocks.filter(({ place }) => place.jobs === undefined).length;
}

/** A single node with 100 jobs in files. `losses` are the messages about lost data. */
async function single() {
  const { world, ids } = await backlog(100);
  const losses: string[] = [];
  const onEvent = (event: HostEvent): void => {
    if (event.kind === 'loss') losses.push(event.message);
  };
  const restart = (): Promise<PartitionHost> => {
    world.crash();
    return world.start({ ...small, hashesCuts: false, onEvent });
  };
  return { world, ids, losses, restart, host: await restart() };
}

async function sessionAt(world: HostWorld, host: PartitionHost): Promise<SessionId> {
  const router = world.router(host);
  const answer = await world.answer(router, router.openSession(p1, 600_000));
  if (answer.kind !== 'session-opened') throw new Error(answer.kind);
  return answer.session;
}

test('a single node loses only the damaged tuple, names it, and never hands it over [4.31]', async (t) => {
  const { world, host, ids, losses, restart } = await single();
  const router = world.router(host);
  const operation = operationOf(await sessionAt(world, host), 1);
  damageJob(world.disk, 0);
  const first = router.take(p1, operation, 'job');
  await world.time.run(100);
  t.deepEqual(router.kinds(first), [], 'a router resends the take to the new leadership');
  const answer = await world.answer(router, router.take(p1, operation, 'job'));
  const result = answer.kind === 'result' ? answer.result : undefined;
  const tuples = result?.kind === 'handed' ? result.tuples : [];
  t.deepEqual(
    tuples.map(({ bytes }) => decodeTuple(bytes)),
    [job(1)],
  );
  t.deepEqual(losses, [`tuple ${ids[0]} of space default is lost`]);
  t.deepEqual(jobsIn(await restart()), numbers(1, 100));
  t.deepEqual(world.fatal, []);
});

test('a tuple that is lost while a client has not confirmed it leaves its take [4.31]', async (t) => {
  const { world, host, restart } = await single();
  const router = world.router(host);
  await world.answer(router, router.take(p1, operationOf(await sessionAt(world, host), 1), 'job'));
  damageJob(world.disk, 0);
  const again = await restart();
  t.deepEqual(jobsIn(again), numbers(1, 100));
  t.notThrows(() => again.stateOfPartition(p1).verify());
});

test('a single node starts although its log needs a damaged tuple that is gone [4.31]', async (t) => {
  const { world, host, ids, losses, restart } = await single();
  await remove(world, world.router(host), ids.slice(0, 2));
  damageJob(world.disk, 0);
  t.deepEqual(jobsIn(await restart()), numbers(2, 100));
  t.deepEqual(losses, []);
});

test('a single node does not start without a file, but with an empty one [4.31]', async (t) => {
  const { world, losses, restart } = await single();
  const [name = ''] = filesOn(world.disk);
  const putBack = world.disk.loseFile(name);
  await t.throwsAsync(restart(), { message: `${name} is missing` });
  putBack();
  world.disk.shorten(name, 0);
  t.deepEqual(jobsIn(await restart()), numbers(losses.length, 100));
  t.is(losses.length, 16, 'the tuples of one file');
});

test('more lost tuples than fit into one entry are all removed [4.31]', async (t) => {
  const world = new HostWorld();
  const host = await world.start({
    ...small,
    stateLimits: { batchTuplesMax: 5 },
    hashesCuts: false,
  });
  await write(world, world.router(host), 40);
  await world.time.run(3_000);
  world.disk.shorten(filesOn(world.disk)[0] ?? '', 0);
  await world.time.run(tourMs);
  t.deepEqual(jobsIn(host), numbers(16, 40));
});

const damages: Record<string, (disk: SimDisk, name: string) => void> = {
  flipped: (disk, name) => disk.flipBit(name, 20, 3),
  cut: (disk, name) => disk.shorten(name, 10),
  deleted: (disk, name) => disk.loseFile(name),
};

test('a running node replaces each damaged file of its log and snapshots by itself [4.31]', async (t) => {
  const names = (await single()).world.disk.files();
  for (const name of names.filter((each) => /^(log|snapshots)\/[\di]/.test(each)))
    for (const [how, damage] of Object.entries(damages)) {
      const { world, restart } = await single();
      damage(world.disk, name);
      await world.time.run(tourMs);
      world.warnings.length = 0;
      t.is(jobsIn(await restart()).length, 100, `${name} was ${how}`);
      const rest = world.warnings.filter((text) => text.includes('damaged'));
      t.deepEqual([...rest, ...world.fatal], [], `${name} was ${how}`);
    }
});

/** Three nodes with 60 jobs in files. */
async function three(seed = 1, jobs = 60) {
  const cluster = await HostCluster.start({
    seed,
    partitions: 1,
    snapshotTailBytes: 20_000,
    eventBytesMax: 10_000,
    spilling: { ...spilling, largeBytesMin: 1_024 },
  });
  const leader = await cluster.leaderOf(p1);
  const ids = await write(cluster, cluster.router(leader), jobs);
  await cluster.run(3_000);
  const followers = cluster.others(leader) as [ClusterNode, ClusterNode];
  return { cluster, leader, followers, ids };
}

/** Removes tuples through whichever node leads, as a router would. */
async function removeAnywhere(cluster: HostCluster, ids: readonly TupleId[]): Promise<void> {
  for (const tuple of ids)
    for (let tries = 0, isDone = false; !isDone; tries += 1) {
      if (tries === 1_000) throw new Error(`tuple ${tuple} cannot be removed`);
      const router = cluster.router(await cluster.leaderOf(p1));
      const call = router.mutate(p1, deletion(tuple));
      await cluster.run(tries === 0 ? 5 : 50);
      isDone = router.last(call)?.kind === 'result';
      router.detach();
    }
}

/** Checks that all replicas have these jobs and equal states, also after a restart. */
async function checkWhole(
  t: ExecutionContext,
  cluster: HostCluster,
  jobs: readonly number[],
): Promise<void> {
  for (const isRestarted of [false, true]) {
    if (isRestarted) {
      for (const node of cluster.nodes) node.crash(true);
      await cluster.boot(...cluster.nodes);
    }
    await cluster.run(5_000);
    await cluster.leaderOf(p1);
    t.is(new Set(await cluster.agree(p1)).size, 1);
    for (const host of cluster.nodes.map((node) => cluster.host(node))) {
      t.deepEqual(jobsIn(host), jobs);
      t.is(lostBlocks(host), 0);
    }
  }
  t.deepEqual(cluster.fatal, []);
}

test('the scrubber repairs three replicas that each have another tuple damaged [4.31]', async (t) => {
  const { cluster } = await three();
  for (const node of cluster.nodes) damageJob(node.disk, node.id);
  await cluster.run(tourMs);
  t.deepEqual(
    cluster.nodes.map((node) => cluster.host(node).installedCount(p1)),
    [0, 0, 0],
    'a tuple needs no snapshot',
  );
  await checkWhole(t, cluster, numbers(0, 60));
});

test('followers that need damaged tuples for entries get the state of the leader [4.31]', async (t) => {
  const { cluster, followers, ids } = await three();
  for (const [at, { disk }] of followers.entries()) damageJob(disk, 5 + at);
  await removeAnywhere(cluster, ids.slice(0, 10));
  await checkWhole(t, cluster, numbers(10, 60));
});

test('a leader that finds a damaged tuple lets another replica lead [4.31]', async (t) => {
  const { cluster, leader, followers, ids } = await three();
  followers[0].crash(true);
  damageJob(leader.disk, 0);
  await removeAnywhere(cluster, ids.slice(0, 3));
  await cluster.boot(followers[0]);
  await checkWhole(t, cluster, numbers(3, 60));
});

test('a partition continues if one entry taints all its replicas [4.31]', async (t) => {
  const { cluster, leader } = await three();
  for (const node of cluster.nodes) damageJob(node.disk, node.id);
  // The entry does not name its tuples, so the leader cannot read them first.
  cluster.router(leader).send(p1, { kind: 'drop-space', space: defaultSpace });
  await checkWhole(t, cluster, []);
});

test('a tainted replica with the longest log is elected, although the members have changed since [4.31]', async (t) => {
  const { cluster, leader, followers, ids } = await three();
  const [behind, down] = followers;
  await removeAnywhere(cluster, ids.slice(0, 1));
  for (const kind of [StepKind.learner, StepKind.voter])
    await cluster.change(p1, { kind, replica: down.id });
  await cluster.run(1_000);
  for (const node of followers) node.crash(true);
  cluster.router(leader).mutate(p1, deletion(ids[1] as TupleId));
  await cluster.run(100);
  leader.crash(true);
  damageJob(leader.disk, 0);
  await cluster.boot(leader, behind);
  t.true(cluster.host(leader).stateOfPartition(p1).isTainted);
  t.is(await cluster.leaderOf(p1), behind);
  await cluster.boot(down);
  await checkWhole(t, cluster, numbers(2, 60));
});

test('intact learners get the state of a tainted voter that continues [4.31]', async (t) => {
  const { cluster, leader, followers, ids } = await three(1, 62);
  const make = (kind: StepKind) =>
    cluster.change(p1, ...followers.map(({ id }) => ({ kind, replica: id })));
  await removeAnywhere(cluster, ids.slice(0, 1));
  await make(StepKind.learner);
  await cluster.run(1_000);
  leader.crash(true);
  damageJob(leader.disk, 0);
  await cluster.boot(leader);
  await cluster.leaderOf(p1);
  await cluster.run(5_000);
  await make(StepKind.voter);
  await checkWhole(t, cluster, numbers(1, 62));
});

test('the only voter gets a damaged tuple from a learner [4.31]', async (t) => {
  const { cluster, leader, followers } = await three();
  await cluster.change(p1, ...followers.map(({ id }) => ({ kind: StepKind.learner, replica: id })));
  damageJob(leader.disk, 30);
  await cluster.run(tourMs);
  await checkWhole(t, cluster, numbers(0, 60));
});

/** Writes the jobs with these numbers. */
async function writeMore(
  cluster: HostCluster,
  node: ClusterNode,
  jobs: readonly number[],
): Promise<TupleId[]> {
  const router = cluster.router(node);
  const ids: TupleId[] = [];
  for (const number of jobs) {
    const answer = await cluster.answer(router, router.write(p1, job(number)));
    if (answer.kind === 'result' && answer.result.kind === 'written')
      ids.push(...answer.result.tuples.map(({ id }) => id));
  }
  await cluster.run(3_000);
  return ids;
}

test('a tainted leader hands over to a voter that needs no snapshot [4.31]', async (t) => {
  for (const at of [0, 1]) {
    const { cluster, leader, followers, ids } = await three(1, 5);
    const [behind, sound] = [followers[at], followers[1 - at]] as [ClusterNode, ClusterNode];
    behind.crash(true);
    const later = await writeMore(cluster, leader, numbers(100, 160));
    await removeAnywhere(cluster, later.slice(0, 1));
    await cluster.run(1_000);
    sound.crash(true);
    cluster.router(leader).mutate(p1, deletion(ids[1] as TupleId));
    await cluster.run(100);
    leader.crash(true);
    damageJob(leader.disk, 100);
    await cluster.boot(leader, behind);
    await cluster.until(() => cluster.host(leader).replicaOf(p1)?.leads === true, 'it is elected');
    await cluster.boot(sound);
    t.is(await cluster.leaderOf(p1), sound);
  }
});

test('a leader does not wait for the copies of followers that wait for its snapshot [4.31]', async (t) => {
  const { cluster, leader, followers, ids } = await three(1, 62);
  await cluster.run(3_000);
  await removeAnywhere(cluster, ids.slice(0, 2));
  await writeMore(cluster, leader, [100, 101]);
  await cluster.run(3_000);
  for (const [at, node] of followers.entries()) {
    node.crash(true);
    damageJob(node.disk, at);
  }
  damageJob(leader.disk, 100);
  await cluster.boot(...followers);
  await cluster.run(tourMs);
  await checkWhole(t, cluster, [...numbers(2, 62), 101]);
  t.is(cluster.host(leader).stateOfPartition(p1).lostTuples, 1);
});

test('a tuple that is damaged on all replicas is lost, but not while one of them is down [4.31]', async (t) => {
  const { cluster, leader, followers } = await three();
  for (const { disk } of cluster.nodes) damageJob(disk, 0);
  followers[0].crash(true);
  await cluster.run(tourMs);
  t.is(cluster.host(leader).stateOfPartition(p1).tuples.count, 60);
  await cluster.boot(followers[0]);
  await cluster.run(tourMs);
  await checkWhole(t, cluster, numbers(1, 60));
});

test('all replicas count a lost tuple, also in their snapshots, until the loss is accepted [4.31]', async (t) => {
  const { cluster } = await three();
  const counts = (): number[] =>
    cluster.nodes.map((node) => cluster.host(node).stateOfPartition(p1).lostTuples);
  for (const { disk } of cluster.nodes) damageJob(disk, 0);
  await cluster.run(tourMs);
  // So many writes that snapshots replace the entry of the loss.
  await write(cluster, cluster.router(await cluster.leaderOf(p1)), 200);
  await cluster.run(5_000);
  for (const node of cluster.nodes) node.crash(true);
  await cluster.boot(...cluster.nodes);
  const leader = await cluster.leaderOf(p1);
  await cluster.agree(p1);
  t.deepEqual(counts(), [1, 1, 1]);
  cluster.host(leader).logCommand(p1, { kind: 'accept-loss' }, () => undefined);
  await cluster.run(5_000);
  t.deepEqual(counts(), [0, 0, 0]);
});

test('a node that starts without its files gets its tuples and its history back [4.31, 13.7]', async (t) => {
  const { cluster, followers, ids } = await three();
  for (const node of cluster.nodes) keepHistory(cluster.host(node));
  await cluster.run(1_000);
  await removeAnywhere(cluster, ids.slice(0, 20));
  await cluster.run(3_000);
  const [node] = followers;
  t.is(
    cluster.host(node).stateOfPartition(p1).finished.spaces.get(defaultSpace)?.blocks.length,
    20,
  );
  node.crash(true);
  for (const name of filesOn(node.disk)) node.disk.loseFile(name);
  await cluster.boot(node);
  await checkWhole(t, cluster, numbers(20, 60));
});

/** Three nodes with 60 blocks of finished jobs, and 60 jobs in files. */
async function threeWithHistory() {
  const started = await three();
  const { cluster, ids } = started;
  for (const node of cluster.nodes) keepHistory(cluster.host(node));
  await cluster.run(1_000);
  await removeAnywhere(cluster, ids);
  // So many writes that snapshots replace the entries of these jobs.
  await write(cluster, cluster.router(await cluster.leaderOf(p1)), 60);
  await cluster.run(5_000);
  return started;
}

function historyFiles(cluster: HostCluster, node: ClusterNode): string[] {
  const history = cluster.host(node).stateOfPartition(p1).finished.spaces.get(defaultSpace);
  const files = history?.blocks.map(({ place }) => placeAt(place.jobs as FileAddress).file);
  return filesOn(node.disk).filter((name) => files?.includes(Number(name.split('-')[1])));
}

/** Restarts a node without the files of its history. */
async function loseHistory(cluster: HostCluster, node: ClusterNode): Promise<void> {
  const names = historyFiles(cluster, node);
  node.crash(true);
  for (const name of names) node.disk.loseFile(name);
  await cluster.boot(node);
}

test('a replica that found no copy of its history gets one soon after another node is back, and keeps it [13.7]', async (t) => {
  const { cluster, leader, followers } = await threeWithHistory();
  for (const node of followers) node.crash(true);
  await loseHistory(cluster, leader);
  await cluster.run(1_000);
  t.true(lostBlocks(cluster.host(leader)) > 0);
  await cluster.boot(...followers);
  await cluster.run(5_000);
  t.is(lostBlocks(cluster.host(leader)), 0);
  for (const node of cluster.nodes) node.crash(true);
  await cluster.boot(leader);
  t.is(lostBlocks(cluster.host(leader)), 0, 'its snapshot has the copies');
});

test('a replica keeps its history if the snapshot of its leader lacks it [13.7]', async (t) => {
  const { cluster, leader, followers } = await threeWithHistory();
  const [keeper, other] = followers;
  keeper.crash(true);
  for (const node of [leader, other]) await loseHistory(cluster, node);
  await write(cluster, cluster.router(await cluster.leaderOf(p1)), 200);
  // The pauses between the attempts grow, so the snapshot arrives before the next one.
  await cluster.run(40_000);
  await cluster.boot(keeper);
  await cluster.run(5_000);
  t.is(cluster.host(keeper).installedCount(p1), 1);
  await cluster.run(60_000);
  t.deepEqual(
    cluster.nodes.map((node) => lostBlocks(cluster.host(node))),
    [0, 0, 0],
  );
});

test('a history is reported as lost once, when the last replica has answered without a copy [13.7]', async (t) => {
  const { cluster, leader, followers } = await threeWithHistory();
  const [last, other] = followers;
  const names = historyFiles(cluster, last);
  last.crash(true);
  for (const node of [leader, other]) await loseHistory(cluster, node);
  await cluster.run(5_000);
  t.deepEqual(leader.losses, []);
  for (const name of names) last.disk.loseFile(name);
  await cluster.boot(last);
  await cluster.run(2 * tourMs);
  leader.crash(true);
  await cluster.boot(leader);
  await cluster.run(tourMs);
  t.deepEqual(leader.losses, ['partition 1 has lost 60 jobs of its histories']);
});

test('a replica copies no history into its memory while its disk is full [13.7]', async (t) => {
  const { cluster, followers } = await threeWithHistory();
  const [node] = followers;
  const names = historyFiles(cluster, node);
  node.crash(true);
  for (const name of [...names, 'snapshots/reserve']) node.disk.loseFile(name);
  const { capacityBytes } = node.disk;
  node.disk.capacityBytes = node.disk.usedBytes() + 10_000;
  await cluster.boot(node);
  await cluster.run(5_000);
  t.is(lostBlocks(cluster.host(node)), 60);
  node.disk.capacityBytes = capacityBytes;
  await cluster.run(tourMs);
  t.is(lostBlocks(cluster.host(node)), 0);
  t.deepEqual(node.losses, []);
});

test('a replica can lead again although the copies of its history do not fit on its disk [13.7]', async (t) => {
  // A reserve that is larger than needed stays complete, so the disk does not count as full.
  const roomy = { ...spilling, largeBytesMin: 1_024, reserveBytesMin: 16 * 2 ** 20 };
  const cluster = await HostCluster.start({
    partitions: 1,
    snapshotTailBytes: 20_000,
    eventBytesMax: 10_000,
    spilling: roomy,
  });
  const leader = await cluster.leaderOf(p1);
  const [node] = cluster.others(leader) as [ClusterNode];
  for (const each of cluster.nodes) keepHistory(cluster.host(each));
  await cluster.run(1_000);
  const router = cluster.router(leader);
  for (const number of numbers(0, 140)) {
    const written = await cluster.answer(
      router,
      router.write(p1, ['job', number, randomBytes(50_000)]),
    );
    if (written.kind === 'result' && written.result.kind === 'written')
      await removeAnywhere(
        cluster,
        written.result.tuples.map(({ id }) => id),
      );
  }
  await write(cluster, router, 30);
  await cluster.run(5_000);
  const names = historyFiles(cluster, node);
  node.crash(true);
  for (const name of names) node.disk.loseFile(name);
  node.disk.capacityBytes = node.disk.usedBytes() + 2 ** 20;
  await cluster.boot(node);
  await cluster.run(10_000);
  t.true(lostBlocks(cluster.host(node)) > 0);
  t.true(cluster.host(leader).isCaughtUp(p1, node.id));
});

test('random damage on two of three nodes under load loses nothing [4.31]', async (t) => {
  const seeds = Number(process.env['DAMAGE_SEEDS'] ?? 8);
  for (let seed = 1; seed <= seeds; seed += 1) {
    const random = new Prng(seed, 'damage');
    const { cluster, ids } = await three(seed);
    for (const node of cluster.nodes) keepHistory(cluster.host(node));
    for (let round = 0; round < 4; round += 1) {
      for (const node of cluster.others(random.pick(cluster.nodes))) {
        const isOfRecords = random.chance(2, 3);
        const names = node.disk.files().filter((name) => name.startsWith('files/') === isOfRecords);
        const name = random.pick(names.filter((each) => !/new|reserve/.test(each)));
        const size = node.disk.contents(name)?.length ?? 0;
        if (size > 0 && random.chance(1, 2)) node.disk.flipBit(name, random.below(size), 0);
        else if (random.chance(1, 2)) node.disk.shorten(name, random.below(size + 1));
        else node.disk.loseFile(name);
        // A node that restarts with a damaged log joins as a new one, which needs more than its host.
        if (!isOfRecords || random.chance(1, 2)) continue;
        node.crash(false);
        await cluster.boot(node);
      }
      await removeAnywhere(cluster, ids.slice(10 * round, 10 * round + 10));
      await cluster.run(tourMs);
    }
    await checkWhole(t, cluster, numbers(40, 60));
  }
});
