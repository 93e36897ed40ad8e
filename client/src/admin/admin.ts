/**
 * The calls of `client.admin`, which manage spaces, nodes, the cluster and access rights. The
 * client retries them while the error is retryable.
 */

import { randomBytes } from 'node:crypto';
import { encodeValue, msOfDuration, type SecondsAndNanos } from '@tuplet/proto';
import * as contract from '@tuplet/proto/contract';
import { TupletError } from '../base/error.ts';
import { type Method, rejected } from '../base/error-call-site.ts';
import {
  type CallOptions,
  type Checks,
  callChecks,
  checkedName,
  checkFlag,
  checkOptions,
  checkText,
  type OrderOptions,
  orderChecks,
  rejectOption,
  timeoutOf,
  unchecked,
} from '../base/options.ts';
import { nameOf, numbersByName, required } from '../calls/answer-fields.ts';
import { prepare, toOrder } from '../calls/request-fields.ts';
import { layouts } from '../calls/space-address.ts';
import { timeLeft } from '../calls/time-left.ts';
import { readStream, type ServerStream, type UnaryCall } from '../grpc/grpc-calls.ts';
import { pause } from '../grpc/pause.ts';
import { type Template, templateBytes } from '../tuples/template.ts';
import { toStored, type Writable } from '../tuples/value.ts';
import { type Access, accessMessage, accessOf } from './access.ts';
import type * as cluster from './cluster.ts';
import {
  checkExisting,
  descriptionOf,
  layoutOf,
  quotaChangeMessage,
  type SpaceDescription,
  type SpaceQuotas,
  type SpaceSettings,
  settingsMessage,
} from './space-settings.ts';

/** The calls of the contract. Each has a method of Admin with the same name. */
type Calls = typeof contract.AdminService.methods;
type Request<Name extends keyof Calls> = Parameters<Calls[Name]['request']['encode']>[0];
type Answer<Name extends keyof Calls> = ReturnType<Calls[Name]['response']['decode']>;

/** The unary calls that change nothing. */
const readOnlyCalls = /^(describe|list|explain)/;
const stateNumbers = numbersByName(contract.NodeState);
const roleNumbers = numbersByName(contract.ReplicaRole);

/** `changeAccess` tries this often, with this pause between two tries, in ms. */
const accessTriesMax = 50;
const accessPauseMs = 50;

/** A space, with the initial number of partitions. */
interface RoutedSpaceDescription extends SpaceDescription {
  /** Number of partitions before the first split, 1 to 256. */
  readonly partitions: number;
}

/** Opens a server stream, from any node or from the one at the given address. */
type OpenStream = (path: string, request: Uint8Array, address: string | undefined) => ServerStream;

/** Options of `readDiagnostics`, `snapshotCluster` and `readGroup`. */
export interface ReadNodeOptions {
  /**
   * `host:port` of the node to ask, from `ClusterNode.clientAddress`. Default: the node that the
   * client is connected to.
   */
  readonly address?: string;
  /** Aborts the stream. The loop then rejects with CANCELLED. */
  readonly signal?: AbortSignal;
}
const readNodeChecks: Checks<ReadNodeOptions> = { address: checkText, signal: callChecks.signal };

/** Options of `readGroup`. */
export interface ReadGroupOptions extends ReadNodeOptions {
  /** Reads a partition from this snapshot of `snapshotCluster`. Default: the current state. */
  readonly snapshot?: number;
}
const readGroupChecks: Checks<ReadGroupOptions> = { ...readNodeChecks, snapshot: unchecked };

/** Options of `describeCluster`. */
export interface DescribeClusterOptions extends CallOptions {
  /** Adds the load of each space. Default: false. */
  readonly withSpaces?: boolean;
  /** Adds the calls that wait for a tuple. Default: false. */
  readonly withWaiting?: boolean;
  /** Adds the names of the clients that have opened these sessions, up to 1,000, if you can observe all spaces. */
  readonly sessions?: readonly number[];
}
const describeClusterChecks: Checks<DescribeClusterOptions> = {
  ...callChecks,
  withSpaces: checkFlag,
  withWaiting: checkFlag,
  sessions: unchecked,
};

/** Manages spaces, nodes and the cluster. All methods reject with TupletError. */
export class Admin {
  readonly #unary: UnaryCall;
  readonly #openStream: OpenStream;

  /** Use `Client.admin`. */
  constructor(unary: UnaryCall, openStream: OpenStream) {
    this.#unary = unary;
    this.#openStream = openStream;
  }

  /**
   * Creates a space. You can change only its quotas later. Rejects with SPACE_EXISTS if the space
   * exists, unless you set `ifNotExists`.
   *
   * ```ts
   * await client.admin.createSpace('jobs', { ifNotExists: true });
   * ```
   */
  async createSpace(
    name: string,
    settings: SpaceSettings = {},
    options?: CallOptions,
  ): Promise<SpaceDescription> {
    const request = () => ({
      name: checkedName(name),
      settings: settingsMessage(settings),
      requestId: randomBytes(16),
    });
    const left = timeLeft(options);
    try {
      return descriptionOf(await this.#call('createSpace', request, options));
    } catch (error) {
      const failure = TupletError.from(error);
      if (failure.reason !== 'SPACE_EXISTS' || !settings.ifNotExists) throw error;
      const space = await this.describeSpace(name, left());
      checkExisting(space, settings, failure);
      return space;
    }
  }

  /** Lists the spaces in which the client has a right, sorted by name. Administrators see all. */
  async listSpaces(options?: CallOptions): Promise<SpaceDescription[]> {
    const { spaces, mapEpoch } = await this.#call('listSpaces', () => ({}), options);
    return spaces.map((space) => descriptionOf({ space, mapEpoch }));
  }

  /** Describes a space. Rejects with SPACE_NOT_FOUND if it does not exist. */
  async describeSpace(name: string, options?: CallOptions): Promise<RoutedSpaceDescription> {
    const answer = await this.#call('describeSpace', () => ({ name: checkedName(name) }), options);
    const described = { ...descriptionOf(answer), partitions: answer.partitions };
    layouts.set(described, layoutOf(required(answer.space, 'space'), answer));
    return described;
  }

  /**
   * Changes the quotas that you pass, and keeps all others. They apply within about a second. 0 removes
   * a quota.
   *
   * ```ts
   * await client.admin.setSpaceQuotas('jobs', { maxTuples: 0, maxWriteRate: 500 });
   * ```
   */
  async setSpaceQuotas(name: string, quotas: SpaceQuotas, options?: CallOptions): Promise<void> {
    const request = () => ({ name: checkedName(name), ...quotaChangeMessage(quotas) });
    await this.#call('setSpaceQuotas', request, options);
  }

  /** Deletes a space and all its tuples. */
  async dropSpace(name: string, options?: CallOptions): Promise<void> {
    const request = () => ({ name: checkedName(name), requestId: randomBytes(16) });
    await this.#call('dropSpace', request, options);
  }

  /** Describes the node that answers. */
  async describeNode(options?: CallOptions): Promise<cluster.NodeDescription> {
    const { uptime, ...node } = await this.#call('describeNode', () => ({}), options);
    return { ...node, uptimeMs: toMs(uptime) ?? 0 };
  }

  /**
   * Describes the cluster. Lacks data of nodes that the answering node cannot reach, and of spaces
   * that the client has no right to observe.
   */
  async describeCluster(options?: DescribeClusterOptions): Promise<cluster.ClusterDescription> {
    const request = () => options ?? {};
    return clusterOf(await this.#call('describeCluster', request, options, describeClusterChecks));
  }

  /**
   * Tells how takes with a template look for their tuple: which partitions they ask, which index these use,
   * and how many tuples they examine.
   */
  async explainTake(
    space: string,
    template: Template,
    options?: CallOptions & OrderOptions,
  ): Promise<readonly cluster.PartitionSearch[]> {
    const request = () => ({
      space: checkedName(space),
      template: templateBytes(template),
      order: toOrder(prepare(template), options),
    });
    return (await this.#call('explainTake', request, options, { ...callChecks, ...orderChecks }))
      .searches;
  }

  /**
   * Sets a node's state. Its replicas are then moved accordingly, which takes a while. Rejects with
   * NODE_NOT_FOUND or NODE_REMOVED, with NODE_REACHABLE if you set a reachable node to `gone`, and
   * with NODE_NOT_EMPTY if you set a node with replicas to `removed`. Rejects a drain with NO_ROOM if
   * the other nodes lack the memory or the disk space.
   */
  async setNodeState(
    node: number,
    state: cluster.NodeState,
    options?: CallOptions,
  ): Promise<cluster.ClusterNode> {
    const request = () => ({ node, state: stateNumbers[state] });
    const answer = await this.#call('setNodeState', request, options);
    return nodeOf(required(answer.node, 'node'));
  }

  /**
   * Sets the number of replicas of each partition, 1 to 7. The cluster then adds or deletes replicas,
   * which takes a while. Rejects with TOO_FEW_MACHINES if you raise it above 3 and above the number of machines,
   * and with NO_ROOM if the nodes lack the memory or the disk space.
   */
  async setReplicaCount(count: number, options?: CallOptions): Promise<void> {
    await this.#call('setReplicaCount', () => ({ count }), options);
  }

  /**
   * Lets other nodes join a single node, and returns the address for their `--join`. Without `address`,
   * the node uses the port after the one for clients. Rejects with CANNOT_OPEN_PEER_PORT, and says why.
   */
  async openPeerPort(address = '', options?: CallOptions): Promise<string> {
    return (await this.#call('openPeerPort', () => ({ address }), options)).address;
  }

  /**
   * Raises the level of the cluster after an upgrade, or lowers it before you go back to an older
   * version. The cluster then keeps this level. Without `level`, chooses the highest one that all
   * nodes support, and the level can rise by itself again. Returns the level of the cluster. Rejects
   * with LEVEL_UNSUPPORTED if a node does not support it.
   */
  async setLevel(level = 0, options?: CallOptions): Promise<number> {
    return (await this.#call('setLevel', () => ({ level }), options)).level;
  }

  /**
   * Makes a node the leader of a group. Group 0 is the cluster map. Resolves when the node leads.
   */
  async transferLeadership(group: number, node: number, options?: CallOptions): Promise<void> {
    await this.#call('transferLeadership', () => ({ group, node }), options);
  }

  /**
   * Splits a partition in two, or the keys of a tag in the partition that has most of them. Partitions also
   * split by themselves. Rejects with CANNOT_SPLIT, and says why.
   */
  async splitPartition(
    what: { readonly partition: number } | { readonly space: string; readonly tag: Writable },
    options?: CallOptions,
  ): Promise<contract.SplitPartitionResponse> {
    const request = () => {
      const requestId = randomBytes(16);
      if (!('tag' in what)) return { ...what, requestId };
      if (typeof what.space !== 'string')
        rejectOption('space', what.space, "the name of the tag's space, such as 'default'");
      return { space: what.space, tag: encodeValue(toStored(what.tag)), requestId };
    };
    return await this.#call('splitPartition', request, options);
  }

  /**
   * Accepts that tuples were lost in damaged files. Until then, backups fail.
   */
  async acceptLoss(options?: CallOptions): Promise<void> {
    await this.#call('acceptLoss', () => ({}), options);
  }

  /**
   * Skips the log entries at which partitions have stopped, and describes them (semantics 10.16). This
   * cannot be undone. A partition continues when one of its nodes has restarted.
   */
  async skipFailedEntries(options?: CallOptions): Promise<readonly string[]> {
    const request = () => ({ skipEntries: true });
    const method = Admin.prototype.skipFailedEntries;
    return (await this.#call('acceptLoss', request, options, callChecks, method)).skipped;
  }

  /**
   * Streams a consistent snapshot of a group from its leader, for a backup. Group 0 is the cluster
   * map. The format depends on the version of the server. Rejects with NO_LEADER if the node
   * reaches no leader of the group, and with SNAPSHOT_ENDED if it does not have the snapshot in the options.
   */
  async *readGroup(
    group: number,
    options: ReadGroupOptions = {},
  ): AsyncGenerator<Uint8Array, void, undefined> {
    const request = { group, snapshot: options.snapshot };
    yield* this.#read('readGroup', request, ({ chunk }) => chunk, options, readGroupChecks);
  }

  /**
   * Takes a snapshot of all partitions at one instant, for a backup. Yields it every two seconds. The
   * nodes free it when the loop ends. Rejects with NO_LEADER if a partition has no leader,
   * or if another snapshot has just begun: then try again.
   */
  async *snapshotCluster(
    options: ReadNodeOptions = {},
  ): AsyncGenerator<cluster.ClusterSnapshot, void, undefined> {
    yield* this.#read('snapshotCluster', {}, (snapshot) => snapshot, options);
  }

  /**
   * Reads the configuration, metrics and latest log lines of a node, as text files. They contain
   * neither tuples nor secrets.
   */
  async *readDiagnostics(
    options: ReadNodeOptions = {},
  ): AsyncGenerator<{ readonly name: string; readonly text: string }, void, undefined> {
    yield* this.#read('readDiagnostics', {}, (file) => file, options);
  }

  /** Returns all roles and users with their revision. Rejects with NO_LEADER without a quorum. */
  async describeAccess(
    options?: CallOptions,
  ): Promise<{ readonly access: Access; readonly revision: number }> {
    const { access, revision } = await this.#call('describeAccess', () => ({}), options);
    return { revision, access: accessOf(access ?? { roles: [], users: [] }) };
  }

  /**
   * Replaces all roles and users. `revision` comes from `describeAccess`. Rejects with
   * REVISION_CHANGED if they have changed since then, and with ACCESS_INVALID if the new ones are
   * not valid.
   */
  async setAccess(access: Access, revision: number, options?: CallOptions): Promise<void> {
    await this.#call('setAccess', () => ({ access: accessMessage(access), revision }), options);
  }

  /**
   * Changes roles and users. `change` receives the current ones and returns the new ones. If
   * another client changes them at the same time, `change` is called again.
   */
  async changeAccess(change: (access: Access) => Access, options?: CallOptions): Promise<void> {
    const left = timeLeft(options);
    for (let tries = accessTriesMax; ; tries -= 1) {
      const { access, revision } = await this.describeAccess(left());
      const next = change(access);
      try {
        await this.setAccess(next, revision, left());
        return;
      } catch (error) {
        if (tries === 0 || TupletError.from(error).reason !== 'REVISION_CHANGED') throw error;
      }
      // This node may not have the newest roles and users yet.
      await pause(accessPauseMs, options?.signal);
    }
  }

  /** `message` is a function, so that invalid arguments fail the call like any other error. */
  async #call<Name extends keyof Calls>(
    name: Name,
    message: () => Request<Name>,
    options: CallOptions | undefined,
    checks = callChecks,
    method: Method = Admin.prototype[name],
  ): Promise<Answer<Name>> {
    const { path, request, response } = contract.AdminService.methods[name];
    let answer: Uint8Array;
    try {
      checkOptions(options, checks);
      const mutates = !readOnlyCalls.test(name);
      const call = { timeoutMs: timeoutOf(options), signal: options?.signal, mutates };
      answer = await this.#unary(path, request.encode(message() as never), call);
    } catch (error) {
      return rejected(error, method);
    }
    return response.decode(answer) as Answer<Name>;
  }

  async *#read<Name extends keyof Calls, Part>(
    name: Name,
    message: Request<Name>,
    partOf: (answer: Answer<Name>) => Part,
    options: ReadNodeOptions,
    checks = readNodeChecks,
  ): AsyncGenerator<Part, void, undefined> {
    const { path, request, response } = contract.AdminService.methods[name];
    try {
      checkOptions(options, checks);
      const { address, signal } = options;
      const encoded = request.encode(message as never);
      const open = () => this.#openStream(path, encoded, address);
      for await (const bytes of readStream(open, signal))
        yield partOf(response.decode(bytes) as Answer<Name>);
    } catch (error) {
      await rejected(error, Admin.prototype[name]);
    }
  }
}

function clusterOf(answer: contract.DescribeClusterResponse): cluster.ClusterDescription {
  const { nodes, groups, closedGroups, spaces, waiting, ...others } = answer;
  return {
    ...others,
    nodes: nodes.map(nodeOf),
    groups: groups.map(groupOf),
    closedGroups: closedGroups.map(groupOf),
    waiting: waiting.map(({ oldest, ...calls }) => ({ ...calls, oldestMs: toMs(oldest) ?? 0 })),
    spaces: spaces.map((load) => ({ ...withAge(load), tags: load.tags.map(withAge) })),
  };
}

function groupOf({ leader, replicas, ...group }: contract.ClusterGroup): cluster.ClusterGroup {
  const named = replicas.map((each) => ({ ...each, role: nameOf(roleNumbers, each.role) }));
  return { ...group, leader: leader || undefined, replicas: named };
}

function nodeOf({ uptime, ...node }: contract.ClusterNode): cluster.ClusterNode {
  const state = required(nameOf(stateNumbers, node.state), 'state');
  return { ...node, state, uptimeMs: toMs(uptime) };
}

function withAge<Load extends contract.SpaceLoad | contract.TagLoad>(load: Load) {
  const { oldestReady, ...counts } = load;
  return { ...counts, oldestReadyMs: toMs(oldestReady) };
}

function toMs(duration: SecondsAndNanos | null): number | undefined {
  return duration === null ? undefined : msOfDuration(duration);
}
