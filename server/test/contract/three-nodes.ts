/**
 * Three real nodes in this process, which look like one server to a test. Two of them store and lead
 * all partitions. Clients can reach only the third, the entry node. It is drained, so it gets no replica,
 * also after a split or a restart. Every call, answer and event therefore crosses a link, and an entry
 * commits only after a follower has decoded it.
 */
import { readFileSync } from 'node:fs';
import { setTimeout as pause } from 'node:timers/promises';
import { AdminService, NodeState } from '@tuplet/proto/contract';
import { type Level, type Logger, pino } from 'pino';
import { present } from '../../src/base/assert.ts';
import type { Cancel, Clock, Disk } from '../../src/base/environment.ts';
import type { NodeId } from '../../src/base/ids.ts';
import { tickMs } from '../../src/base/limits.ts';
import { mapGroup } from '../../src/core/cluster/placement-table.ts';
import {
  type ClusterOptions,
  type NodeOptions,
  type RunningNode,
  startNode,
} from '../../src/lifecycle/node.ts';
import type { HandClock } from '../../src/lifecycle/test-node.ts';
import { hostClock } from '../../src/node/system/clock.ts';
import { MemoryDisk } from '../../src/node/system/memory-disk.ts';
import { freePorts } from '../cluster/free-ports.ts';
import { BareClient } from '../gateway/client.ts';
import type { ContractServer } from './setups.ts';

const storingIds = [1, 2] as NodeId[];
const entryId = 3 as NodeId;
/** A new cluster starts so much earlier, in ms, so that its test begins at the same time as on one node. */
const headStartMs = 10_000;
/** An address at which nothing listens. The SDK gets it for the leaders, and must use the entry node. */
const unreachable = '127.0.0.1:1';
/** The log lines about rejected messages and entries that are not errors. */
const rejections = /dropped a message|ignored a message|ignored the leader/;
/** Timers of at least this many ms are timeouts of requests to other nodes. */
const timeoutMsMin = 10_000;
/** An answer from another node arrives within so many turns of the event loop. */
const answerTurns = 8;

/** What each node keeps over a restart. */
type Machines = readonly { readonly disk: Disk; readonly address: string }[];
/** By the disk of the first node, which is the one that tests see. */
const clusters = new WeakMap<Disk, Machines>();

/** Starts a cluster, or restarts that of `options.disk`. See `startServer`, and `Referee` for `onFailure`. */
export async function startThreeNodes(
  onFailure: (message: string) => void,
  options: NodeOptions,
  hand?: HandClock,
  { followsLoad = true }: Pick<ClusterOptions, 'followsLoad'> = {},
): Promise<ContractServer> {
  const disk = present(options.disk, 'a cluster needs a disk in memory');
  const isNew = !clusters.has(disk);
  const machines = clusters.get(disk) ?? (await newMachines(disk));
  clusters.set(disk, machines);
  const referee = new Referee(onFailure);
  const start = (id: NodeId): Promise<RunningNode> =>
    startNode({
      ...options,
      ...(hand && { clock: nodeClock(hand) }),
      ...placeOf(id, machines, followsLoad),
      logger: referee.logger(id, options.logger),
    });

  if (isNew) hand?.moveTo(-headStartMs);
  const storing = await whileTimePasses(hand, Promise.all(storingIds.map(start)));
  const entry = await whileTimePasses(hand, start(entryId));
  if (isNew) await whileTimePasses(hand, drain(entry, options));
  const nodes = [...storing, entry];
  while (!hasLeaders(nodes) || hasVote(entry)) await passTime(hand);
  if (isNew) hand?.moveTo(0);
  await hand?.quiet();
  referee.expectsLinks = true;

  const watching = watch(entry, nodes, referee, hand);
  const close = async (): Promise<void> => {
    referee.expectsLinks = false;
    await Promise.all([entry.close(), watching]);
    await whileTimePasses(hand, Promise.all(storing.map((node) => node.close())));
  };
  return {
    address: entry.address,
    map: entry.map,
    peerTransport: entry.peerTransport,
    leaderAddresses: storing.map(({ address }) => address),
    states: () => storing.flatMap(ledStates),
    dueInMs: () => Math.min(...nodes.map((node) => node.dueInMs())),
    close,
  };
}

/** Runs until the cluster stops. */
async function watch(
  entry: RunningNode,
  nodes: readonly RunningNode[],
  referee: Referee,
  hand: HandClock | undefined,
): Promise<void> {
  while (referee.expectsLinks) {
    if (hasVote(entry)) referee.fail('the entry node has a replica, so calls may cross no link');
    // The child of a split must elect its leader, and a closed link must reconnect.
    if (!hasLeaders(nodes) || referee.hasFailed) await passTime(hand);
    else await pause(tickMs);
  }
}

async function newMachines(first: Disk): Promise<Machines> {
  return (await freePorts(3)).map((port, at) => ({
    disk: at === 0 ? first : new MemoryDisk(),
    address: `127.0.0.1:${port}`,
  }));
}

/** The options that differ between the nodes. */
function placeOf(id: NodeId, machines: Machines, followsLoad: boolean): NodeOptions {
  const machineOf = (node: NodeId) => present(machines[node - 1], 'each node has a machine');
  const { disk, address } = machineOf(id);
  const initialMembers = new Map(storingIds.map((node) => [node, machineOf(node).address]));
  const port = { listen: address, advertise: address, credentials: { kind: 'insecure' } } as const;
  if (id === entryId)
    return {
      disk,
      cluster: { ...port, way: { kind: 'join', seeds: [...initialMembers.values()] } },
    };
  const way = { kind: 'initialMembers', node: id, initialMembers, replicaCount: 2 } as const;
  const cluster = { ...port, way, followsLoad };
  return { disk, listen: '127.0.0.1:0', advertise: unreachable, cluster };
}

async function drain(entry: RunningNode, { access }: NodeOptions): Promise<void> {
  const token = access?.adminTokenFile && readFileSync(access.adminTokenFile, 'utf8').trim();
  const client = new BareClient(entry.address, token);
  const request = { node: entryId, state: NodeState.DRAINING };
  await client.call(AdminService.methods.setNodeState, request).finally(() => client.close());
}

/** Whether the entry node could lead a partition or the map. */
function hasVote(entry: RunningNode): boolean {
  const inMap = entry.map.placement(mapGroup)?.replicas.find(({ node }) => node === entryId);
  return entry.states().length > 0 || inMap?.role !== 'learner';
}

/** Whether every node knows a leader of every group. */
function hasLeaders(nodes: readonly RunningNode[]): boolean {
  const partitions = nodes.flatMap((node) => node.states().map(({ partition }) => partition));
  const known = nodes.map((node) => node.leaders());
  return [mapGroup, ...partitions].every((group) => known.every((leaders) => leaders.has(group)));
}

function ledStates(node: RunningNode): ReturnType<RunningNode['states']> {
  const leaders = node.leaders();
  return node.states().filter(({ partition }) => leaders.get(partition) === node.record?.id);
}

/** The test's clock as the nodes see it. It stands still or jumps, and links must work with both. */
function nodeClock(hand: HandClock): Clock {
  return {
    monotonicMs: () => hand.monotonicMs() + headStartMs,
    wallMs: () => hand.wallMs(),
    soon: (run) => hand.soon(run),
    after: (delayMs, run) => {
      // Such timers poll for room in a link. Large messages would wait for them forever.
      if (delayMs < tickMs) return hostClock.after(delayMs, run);
      return delayMs < timeoutMsMin ? hand.after(delayMs, run) : afterAnswers(hand, delayMs, run);
    },
  };
}

/** Sets a timer that lets the answers go first that became due in the same jump of the clock. */
function afterAnswers(hand: HandClock, delayMs: number, run: () => void): Cancel {
  let isCancelled = false;
  const runIn = (turns: number): void => {
    if (isCancelled) return;
    if (turns === 0) run();
    else hand.soon(() => runIn(turns - 1));
  };
  const cancel = hand.after(delayMs, () => runIn(answerTurns));
  return () => {
    isCancelled = true;
    cancel();
  };
}

/** Takes one step, and lets its votes arrive. A late vote would set back the clock of its partition. */
async function passTime(hand: HandClock | undefined): Promise<void> {
  hand?.moveTo(hand.monotonicMs() + 2 * tickMs);
  await (hand?.quiet() ?? pause(tickMs));
}

/** Moves the clock until the work is done, for elections and hand-overs. */
async function whileTimePasses<Result>(
  hand: HandClock | undefined,
  work: Promise<Result>,
): Promise<Result> {
  let isOver = false;
  const end = (): void => {
    isOver = true;
  };
  work.then(end, end);
  await hand?.quiet();
  while (!isOver) await passTime(hand);
  return work;
}

/** Calls `onFailure` once, if a node logs a closed link, a rejected message or entry, or any error. */
class Referee {
  /** False while the cluster starts or stops. */
  expectsLinks = false;
  hasFailed = false;
  readonly #onFailure: (message: string) => void;

  constructor(onFailure: (message: string) => void) {
    this.#onFailure = onFailure;
  }

  /** Returns the logger of a node. `copy` also gets its lines. */
  logger(node: NodeId, copy: Logger | undefined): Logger {
    const write = (line: string): void => {
      const { level, msg, ...details } = JSON.parse(line) as { level: Level; msg: string };
      copy?.[level](details, msg);
      const isOfLink = this.expectsLinks && level === 'warn' && 'peer' in details;
      if (isOfLink || level === 'error' || rejections.test(msg))
        this.fail(`node ${node} logged: ${msg}`);
    };
    return pino({ level: 'debug', formatters: { level: (level) => ({ level }) } }, { write });
  }

  fail(message: string): void {
    if (this.hasFailed) return;
    this.hasFailed = true;
    this.#onFailure(message);
  }
}
