/**
 * `tuplet cluster`: adds, drains, replaces and removes nodes and machines, sets the number of replicas,
 * moves leaderships, and completes upgrades.
 */

import type {
  ClusterDescription,
  ClusterGroup,
  ClusterNode,
  NodeState,
} from '@tuplet/client/admin';
import { groupsText } from '@tuplet/proto';
import { type Command, Option } from 'commander';
import { isLoopback } from '../../base/address.ts';
import { exitCodes } from '../../base/exit-codes.ts';
import {
  groupsOf,
  isEmpty,
  isMoving,
  isOn,
  partitionsOn,
  problemsOf,
} from '../cluster-status/cluster-health.ts';
import { bytesToCopy, leftText } from '../cluster-status/cluster-status.ts';
import {
  argumentOf,
  byMachine,
  numbersOf,
  titleOf,
  type Unit,
  unitCalled,
} from '../cluster-status/machines.ts';
import { clientCommand, examples, type Session, withClient } from '../connection/client-command.ts';
import { parseTuple } from '../language/parse.ts';
import { dialArgument, parseReplicas } from '../serve/cluster-options.ts';
import { parseCount } from '../terminal/durations-and-sizes.ts';
import { UsageError } from '../terminal/exit.ts';
import { pause } from '../terminal/pause.ts';
import { say } from '../terminal/terminal.ts';
import { addUp } from './cluster-up.ts';
import { addStatus } from './status-command.ts';
import { addDowngrade, addUpgrade } from './upgrade-commands.ts';

/** Pause between two status requests while a command waits, in ms. */
const pollMs = 500;
/** Longer than a node waits for a split, in ms. */
const splitTimeoutMs = 150_000;

/**
 * A command that waits for the state `member` needs this many such answers in a row, because a node
 * can answer with an outdated state.
 */
const memberPolls = 3;

export function addClusterCommands(program: Command): void {
  const cluster = program.command('cluster').description('show and change a cluster');
  addUp(cluster);
  addStatus(cluster);
  addAdd(cluster);
  addLeave(cluster, 'drain', 'draining', {
    description:
      'move all replicas away from a node or a machine, for example before you remove it',
    noWait: 'do not wait until the node is empty',
    done: 'is draining',
    lines: ['cluster drain node-2', 'cluster drain 2 --no-wait'],
  });
  addChange(cluster, 'undrain', 'member', {
    description: 'cancel a drain: the node or machine gets replicas again',
    done: 'is a member again',
  });
  addLeave(cluster, 'replace', 'gone', {
    description:
      'move the replicas of a failed node or machine to others now, without waiting for --replace-after',
    noWait: 'do not wait until other nodes have its replicas',
    done: 'is being replaced',
    lines: [
      'cluster replace node-2',
      'cluster remove node-2         # once it has no replicas left',
    ],
  });
  addChange(cluster, 'remove', 'removed', {
    description: 'remove an empty node or machine; it cannot rejoin with its data',
    done: 'is removed; if its process still runs, it exits',
  });
  addReplicas(cluster);
  addTransfer(cluster);
  addSplit(cluster);
  addAcceptLoss(cluster);
  addUpgrade(cluster);
  addDowngrade(cluster);
}

function addAdd(cluster: Command): void {
  clientCommand(
    cluster,
    'add',
    'print the command that starts a new node; a single node first opens its peer port',
  )
    .option(
      '--advertise-peer <host:port>',
      'for a single node: address that other nodes will connect to (default: its --listen, with the next port)',
      dialArgument,
    )
    .addHelpText(
      'after',
      examples('cluster add', 'cluster add -s tuplet://a:7447 --advertise-peer a:7448'),
    )
    .action(
      withClient(
        async ({ client, show }, { advertisePeer }: { readonly advertisePeer?: string }) => {
          const { nodes } = await client.admin.describeCluster();
          const seeds = nodes
            .filter((node) => node.state !== 'removed' && node.reachable && node.peerAddress !== '')
            .map(({ peerAddress }) => peerAddress);
          if (seeds.length === 0) seeds.push(await client.admin.openPeerPort(advertisePeer));
          const command = `tuplet serve --join ${seeds.join(',')} --listen-peer HOST:7448 --listen HOST:7447 --data FOLDER`;
          const where = seeds.every(isLoopback)
            ? 'on this machine with an empty folder, 127.0.0.1 as HOST and two free ports'
            : 'on the new machine with an empty folder. HOST is the new machine';
          show(
            { seeds, command },
            `Run this ${where}:
  ${command}
Add the other options of your nodes: for certificates and access control, or --insecure, and for example
--listen-http. For --name, --machine, --zone and --advertise see \`tuplet serve --help\`.`,
          );
        },
      ),
    );
}

function addReplicas(cluster: Command): void {
  clientCommand(cluster, 'replicas', 'change the number of replicas of each partition')
    .argument('<count>', '3 replicas survive the loss of one machine, 5 survive two', parseReplicas)
    .option('--no-wait', 'do not wait for the change to complete')
    .addHelpText('after', examples('cluster replicas 5', 'cluster replicas 3 --no-wait'))
    .action(
      withClient(async (session, count: number, { wait }: { readonly wait: boolean }) => {
        const { admin } = session.client;
        const { replicaCount: before, nodes } = await admin.describeCluster();
        await admin.setReplicaCount(count);
        const machines = byMachine(nodes.filter(({ state }) => state === 'member')).length;
        const risk =
          count === 1
            ? 'loses its tuples if that disk fails'
            : `stops if ${Math.ceil(count / 2)} of them ${count > 2 ? 'fail' : 'fails'}`;
        if (count < Math.min(before, machines))
          say(
            `the cluster deletes replicas: each partition keeps ${count} instead of ${before}, and ${risk}`,
          );
        const hasRoom = machines >= count;
        if (wait && hasRoom) return await untilReplicas(session, count);
        const when = hasRoom ? '' : ` when the cluster has ${count} machines`;
        session.show(
          { replicaCount: count },
          `each partition will have ${replicasText(count)}${when}`,
        );
        return exitCodes.ok;
      }),
    );
}

function replicasText(count: number): string {
  return count === 1 ? '1 replica' : `${count} replicas`;
}

/** Waits until each partition has this many replicas, and prints the progress. */
async function untilReplicas(session: Session, count: number): Promise<number> {
  let otherPolls = 0;
  const interrupted = 'the cluster continues to change its replicas';
  return await watchMoves(session, interrupted, (described) => {
    otherPolls = described.replicaCount === count ? 0 : otherPolls + 1;
    if (otherPolls === memberPolls) {
      say(`tuplet: another command has set the number of replicas to ${described.replicaCount}`);
      return exitCodes.failed;
    }
    const left = groupsOf(described).filter(
      (each) => each.group > 0 && (each.replicas.length !== count || isMoving(each)),
    );
    if (left.length === 0) {
      session.show({ replicaCount: count }, `each partition has ${replicasText(count)}`);
      return exitCodes.ok;
    }
    return {
      text: `waiting for ${left.length} of ${groupsOf(described).length - 1} partitions`,
      toCopy: left.filter(
        ({ replicas }) => replicas.filter(({ role }) => role === 'voter').length < count,
      ),
    };
  });
}

/** Adds a command that moves all replicas away from a node, and waits until that is done. */
function addLeave(
  cluster: Command,
  name: string,
  state: NodeState,
  words: {
    readonly description: string;
    readonly noWait: string;
    readonly done: string;
    readonly lines: readonly string[];
  },
): void {
  clientCommand(cluster, `${name} <node>`, words.description)
    .option('--no-wait', words.noWait)
    .addHelpText('after', examples(...words.lines))
    .action(
      withClient(async (session, text: string, { wait }: { readonly wait: boolean }) => {
        const described = await session.client.admin.describeCluster();
        const unit = await setState(session, described, withOthers(described, text), state);
        return wait
          ? await emptied(session, unit, argumentOf(described, unit))
          : told(session, unit, words.done);
      }),
    );
}

function addChange(
  cluster: Command,
  name: string,
  state: NodeState,
  words: { readonly description: string; readonly done: string },
): void {
  clientCommand(cluster, `${name} <node>`, words.description)
    .addHelpText('after', examples(`cluster ${name} node-2`))
    .action(
      withClient(async (session, text: string) => {
        const described = await session.client.admin.describeCluster();
        const unit = await setState(session, described, unitCalled(described, text), state);
        return told(session, unit, words.done);
      }),
    );
}

/**
 * Sets the state of a node, or of all nodes of a machine. Begins with those for which the cluster will
 * reject it, so that such a command changes nothing. A drain can lack room for any of the nodes: it is
 * then cancelled for the others.
 */
export async function setState(
  { client }: Session,
  described: ClusterDescription,
  { name, nodes }: Unit,
  state: NodeState,
): Promise<Unit> {
  const isRejected = ({ node, reachable }: ClusterNode): number =>
    Number(state === 'gone' ? reachable : !isEmpty(described, node));
  const drained: ClusterNode[] = [];
  try {
    for (const each of nodes.toSorted((one, other) => isRejected(other) - isRejected(one))) {
      await client.admin.setNodeState(each.node, state);
      if (state === 'draining' && each.state === 'member') drained.push(each);
    }
  } catch (error) {
    for (const { node, name } of drained)
      await client.admin
        .setNodeState(node, 'member')
        .catch(() => say(`${name} may still be draining; run \`tuplet cluster undrain ${name}\``));
    throw error;
  }
  const [first, ...others] = nodes;
  return { name, nodes: [{ ...first, state }, ...others.map((each) => ({ ...each, state }))] };
}

function addTransfer(cluster: Command): void {
  clientCommand(
    cluster,
    'transfer',
    'make a node the leader of a partition; it must have a replica',
  )
    .argument('<partition>', 'number of the partition; 0 is the cluster map', parseCount(0))
    .argument('<node>', 'name or number of the node, or name of its machine')
    .addHelpText('after', examples('cluster transfer 7 node-3'))
    .action(
      withClient(async ({ client, show }, partition: number, text: string) => {
        const described = await client.admin.describeCluster();
        const { replicas } = groupsOf(described).find(({ group }) => group === partition) ?? {};
        if (replicas === undefined) {
          const known = groupsText(described.groups.slice(1).map(({ group }) => group));
          throw new Error(
            `no partition ${partition}: choose from ${known}, or 0 for the cluster map`,
          );
        }
        const { nodes } = unitCalled(described, text);
        const { node, name } =
          nodes.find((each) =>
            replicas.some(({ node, role }) => node === each.node && role === 'voter'),
          ) ?? nodes[0];
        await client.admin.transferLeadership(partition, node);
        show({ partition, leader: node }, `${name} leads ${groupsText([partition])}`);
      }),
    );
}

function addSplit(cluster: Command): void {
  clientCommand(
    cluster,
    'split',
    'split a partition in two; busy and large ones also split automatically',
  )
    .argument('[partition]', 'number of the partition', parseCount(1))
    .option('--tag <tag>', 'divide the keys of this tag instead, for example before a large import')
    .addOption(
      new Option('--space <name>', 'the space of the tag').env('TUPLET_SPACE').default('default'),
    )
    .addHelpText('after', examples('cluster split 3', 'cluster split --tag order --space shop'))
    .action(
      withClient(
        async ({ client, show }, partition: number | undefined, { tag, space }: SplitOptions) => {
          if ((partition === undefined) === (tag === undefined))
            throw new UsageError('name either a partition, or a tag with --tag');
          const what =
            tag === undefined
              ? { partition: partition ?? 0 }
              : { space, tag: parseTuple(tag)[0] ?? null };
          const { parent, child } = await client.admin.splitPartition(what, {
            timeoutMs: splitTimeoutMs,
          });
          show({ parent, child }, `partition ${parent} has split into ${parent} and ${child}`);
        },
      ),
    );
}

interface SplitOptions {
  readonly tag?: string;
  readonly space: string;
}

function addAcceptLoss(cluster: Command): void {
  clientCommand(cluster, 'accept-loss', 'accept the loss of tuples in damaged files')
    .option('--skip-entries', 'instead, skip the log entries that have stopped partitions')
    .addHelpText('after', examples('cluster accept-loss', 'cluster accept-loss --skip-entries'))
    .action(
      withClient(async ({ client, show }, { skipEntries }: { readonly skipEntries?: true }) => {
        if (skipEntries) {
          const skipped = await client.admin.skipFailedEntries();
          const next = 'now restart a node that has the alarm PARTITION_STOPPED';
          show(
            { skipped },
            skipped.length === 0 ? 'no partition is stopped' : [...skipped, next].join('\n'),
          );
        } else {
          await client.admin.acceptLoss();
          show({ accepted: true }, 'accepted the loss of tuples; their alarm ends within a minute');
        }
      }),
    );
}

/** Finds a node or a machine. Throws if no other node can take over its replicas. */
function withOthers(described: ClusterDescription, text: string): Unit {
  const unit = unitCalled(described, text);
  if (described.nodes.some((other) => other.state === 'member' && !unit.nodes.includes(other)))
    return unit;
  throw new Error(
    `no other node can take over the replicas of ${titleOf(unit)}: first add one, see \`tuplet cluster add\``,
  );
}

function told({ show }: Session, unit: Unit, words: string): number {
  const [node, ...others] = unit.nodes;
  if (others.length === 0) show(node, `${node.name} (${node.node}) ${words}`);
  else show(unit, `${titleOf(unit)} (${unit.nodes.length} nodes) ${words}`);
  return exitCodes.ok;
}

/**
 * Waits until a drained or replaced node or machine has no replicas and no vote, and prints the
 * progress. Fails if it becomes a member again. `called`: what names it in a command.
 */
export async function emptied(session: Session, unit: Unit, called: string): Promise<number> {
  let pollsAsMember = 0;
  const interrupted = `the cluster continues to move replicas; to cancel that: tuplet cluster undrain ${called}`;
  return await watchMoves(session, interrupted, (described) => {
    const current = (node: ClusterNode): ClusterNode =>
      described.nodes.find((each) => each.node === node.node) ?? node;
    const [one, ...others] = unit.nodes;
    const nodes = [current(one), ...others.map(current)] as const;
    const isMember = nodes.some(({ state }) => state === 'member');
    pollsAsMember = isMember ? pollsAsMember + 1 : 0;
    if (pollsAsMember === memberPolls) {
      say(
        `tuplet: ${titleOf(unit)} is a member again and keeps its replicas: it came back, or the drain was cancelled`,
      );
      return exitCodes.failed;
    }
    if (!isMember && nodes.every(({ node }) => isEmpty(described, node)))
      return told(session, { ...unit, nodes }, 'is empty and can be removed');
    const count = partitionsOn(described, ...numbersOf(unit));
    return {
      text: `${titleOf(unit)} still has replicas of ${count} partition${count === 1 ? '' : 's'}`,
      toCopy: groupsOf(described).filter((group) => isOn(group, numbersOf(unit))),
    };
  });
}

/** What a command still waits for. */
interface Waiting {
  readonly text: string;
  readonly toCopy: readonly ClusterGroup[];
}

/** Prints the progress of moving replicas, until `check` returns an exit code. */
async function watchMoves(
  session: Session,
  interrupted: string,
  check: (described: ClusterDescription) => number | Waiting,
): Promise<number> {
  const { signal } = session;
  let said = '';
  let first: { readonly bytes: number; readonly ms: number } | undefined;
  try {
    for (;;) {
      const described = await session.client.admin.describeCluster({ signal });
      if (groupsOf(described).some(isMoving)) session.progress();
      const waiting = check(described);
      if (typeof waiting === 'number') return waiting;
      const bytes = bytesToCopy(waiting.toCopy);
      first ??= { bytes, ms: performance.now() };
      const rest = leftText(bytes, first.bytes - bytes, performance.now() - first.ms);
      const now = progressOf(described, waiting.text, rest);
      if (now !== said && session.format === 'table') session.print(now);
      // The output of `-o json` must be one document, so progress goes to standard error.
      else if (now !== said) say(now);
      said = now;
      await pause(pollMs, signal);
      signal.throwIfAborted();
    }
  } catch (error) {
    if (!signal.aborted) throw error;
    say(`tuplet: interrupted; ${interrupted}`);
    return exitCodes.failed;
  }
}

function progressOf(described: ClusterDescription, text: string, rest: string): string {
  const moving = groupsOf(described).filter(isMoving).length;
  // If no replica is moving, print the problem that prevents it.
  const blockers = moving > 0 ? [] : problemsOf(described).map(({ message }) => message);
  return [`${text}, ${moving} moving${moving > 0 ? `, ${rest}` : ''}`, ...blockers].join('; ');
}
