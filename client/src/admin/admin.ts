/**
 * The calls of `client.admin`, which manage spaces, nodes, the cluster and access rights. The
 * client retries them while the error is retryable.
 */

import { randomBytes } from 'node:crypto';
import { type Codec, encodeValue, malformed } from '@tuplet/proto';
import {
  AcceptLossRequest,
  CreateSpaceRequest,
  CreateSpaceResponse,
  DescribeAccessRequest,
  DescribeClusterRequest,
  DescribeNodeRequest,
  DescribeNodeResponse,
  DescribeSpaceRequest,
  DescribeSpaceResponse,
  DropSpaceRequest,
  ExplainTakeRequest,
  ExplainTakeResponse,
  ListSpacesRequest,
  ListSpacesResponse,
  ReadDiagnosticsRequest,
  ReadDiagnosticsResponse,
  ReadGroupRequest,
  ReadGroupResponse,
  SetLevelRequest,
  SetLevelResponse,
  SetNodeStateRequest,
  SetSpaceQuotasRequest,
  SnapshotClusterRequest,
  SnapshotClusterResponse,
  type SpaceDescription as SpaceMessage,
  TransferLeadershipRequest,
} from '@tuplet/proto/contract';
import { failed, type Method } from '../calls/caller.ts';
import { onAbort } from '../calls/on-abort.ts';
import {
  type CallOptions,
  type Checks,
  callChecks,
  checkedName,
  checkFlag,
  checkOptions,
  failureLimit,
  rejectOption,
  timeoutOf,
  unchecked,
} from '../calls/options.ts';
import { timeLeft } from '../calls/time-left.ts';
import { TupletError } from '../error.ts';
import type { ServerStream } from '../events/notify.ts';
import { pause } from '../grpc/pause.ts';
import { type Template, templateBytes } from '../tuples/template.ts';
import { invalidArgument } from '../tuples/value.ts';
import { type Access, accessOf, setAccessRequest } from './access.ts';
import {
  type ClusterDescription,
  type ClusterNode,
  changedNodeOf,
  clusterOf,
  type NodeState,
  wireStateOf,
} from './cluster.ts';
import type { NodeDescription, PartitionSearch } from './node.ts';
import {
  descriptionOf,
  differenceOf,
  keptBy,
  type QuotaChange,
  quotaChangeChecks,
  quotasMessage,
  type SpaceDescription,
  type SpaceSettings,
  settingsChecks,
  storedRule,
  warnOfQuotas,
} from './space-settings.ts';

const service = '/tuplet.v1.AdminService/';
/** The methods that make a unary call. Their names in the contract begin with a capital letter. */
type MethodName = Exclude<keyof Admin, StreamName | 'changeAccess'>;
type StreamName = 'readGroup' | 'snapshotCluster' | 'readDiagnostics';

/** A space, with the number of partitions of the cluster. */
interface RoutedSpaceDescription extends SpaceDescription {
  /** Number of partitions, 1 to 256. */
  readonly partitions: number;
}

/** Sends a unary call, and retries it until `timeoutMs` is over. */
export type UnaryCall = (
  path: string,
  request: Uint8Array,
  options: {
    readonly timeoutMs: number;
    readonly signal: AbortSignal | undefined;
    /**
     * Whether the call changes something. Then an error is definite only if no earlier attempt can
     * have succeeded.
     */
    readonly mutates: boolean;
  },
) => Promise<Uint8Array>;

/** Opens a server stream, from any node or from the one at the given address. */
type OpenStream = (path: string, request: Uint8Array, address: string | undefined) => ServerStream;

/** Options of `readDiagnostics`, and of `readGroup`, which has more. */
export interface ReadNodeOptions {
  /**
   * `host:port` of the node to ask, from `ClusterNode.clientAddress`. Default: the node that the
   * client is connected to.
   */
  readonly address?: string;
  /** Aborts the stream. The loop then rejects with CANCELLED. */
  readonly signal?: AbortSignal;
}
const readNodeChecks: Checks<ReadNodeOptions> = {
  address: (name, address) => {
    if (typeof address !== 'string') rejectOption(name, address, 'host:port');
  },
  signal: callChecks.signal,
};

/** Options of `readGroup`. */
export interface ReadGroupOptions extends ReadNodeOptions {
  /** Reads a partition from this snapshot of `snapshotCluster`. Default: the current state. */
  readonly snapshot?: number;
}
const readGroupChecks: Checks<ReadGroupOptions> = { ...readNodeChecks, snapshot: unchecked };
/** A snapshot of all partitions at one instant. */
export interface ClusterSnapshot {
  /** Number of the snapshot, for `readGroup`. */
  readonly snapshot: number;
  /** The node that has each partition. The first is for partition 1. */
  readonly nodes: readonly number[];
}

/** Options of `describeCluster`. */
export interface DescribeClusterOptions extends CallOptions {
  /** Adds the load of each space. Default: false. */
  readonly withSpaces?: boolean;
  /** Adds the calls that wait for a tuple. Default: false. */
  readonly withWaiting?: boolean;
  /** Adds the names of the clients that have opened these sessions, up to 1,000. */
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
    const request = (): Uint8Array => {
      checkOptions(settings, settingsChecks, 'settings');
      const { like, together, tupleBytesMax, maxErrors } = settings;
      const quotas = quotasMessage(settings);
      const rules = settings.rules?.map(storedRule).map(({ tag, moreTags = [], ...rule }) => ({
        ...rule,
        tag: encodeValue(tag),
        moreTags: moreTags.map((each) => encodeValue(each)),
      }));
      const requestId = randomBytes(16);
      return CreateSpaceRequest.encode({
        name: checkedName(name),
        settings: {
          rules,
          like,
          together,
          tupleBytesMax,
          errorsMax: failureLimit(maxErrors),
          quotas,
        },
        requestId,
      });
    };
    const left = timeLeft(options);
    try {
      const answer = await this.#change('createSpace', request, options);
      return oneSpace(CreateSpaceResponse, answer);
    } catch (error) {
      if (
        Object(settings).ifNotExists !== true ||
        TupletError.from(error).reason !== 'SPACE_EXISTS'
      )
        throw error;
      const space = await this.describeSpace(name, left());
      const difference = differenceOf(settings, space);
      if (difference === undefined) {
        warnOfQuotas(settings, space);
        return space;
      }
      throw new TupletError({
        reason: 'SPACE_EXISTS',
        code: 'ALREADY_EXISTS',
        definite: true,
        retryable: false,
        message: `createSpace: space ${name} exists with ${difference}, and this cannot change later: use another name, or leave the setting out`,
      });
    }
  }

  /** Lists the spaces in which the client has a right, sorted by name. Administrators see all. */
  async listSpaces(options?: CallOptions): Promise<SpaceDescription[]> {
    const answer = await this.#call('listSpaces', () => ListSpacesRequest.encode({}), options);
    const { spaces, mapEpoch } = ListSpacesResponse.decode(answer);
    return spaces.map((space) => descriptionOf(space, mapEpoch));
  }

  /** Describes a space. Rejects with SPACE_NOT_FOUND if it does not exist. */
  async describeSpace(name: string, options?: CallOptions): Promise<RoutedSpaceDescription> {
    const request = (): Uint8Array => DescribeSpaceRequest.encode({ name: checkedName(name) });
    const answer = await this.#call('describeSpace', request, options);
    const { partitions } = DescribeSpaceResponse.decode(answer);
    return { ...oneSpace(DescribeSpaceResponse, answer), partitions };
  }

  /**
   * Changes the quotas that you pass, and keeps all others. They apply within about a second. 0 removes
   * a quota.
   *
   * Take limits and fair rules change only for the tags that you name. To remove one, set its `atOnce` or
   * `by` to 0. An empty list removes all, and `replaceLists` removes those that you do not name.
   *
   * ```ts
   * await client.admin.setSpaceQuotas('jobs', { maxTuples: 0, takeLimits: [{ tag: 'mail', atOnce: 5 }] });
   * ```
   */
  async setSpaceQuotas(name: string, quotas: QuotaChange, options?: CallOptions): Promise<void> {
    const request = (): Uint8Array => {
      checkOptions(quotas, quotaChangeChecks, 'quotas');
      return SetSpaceQuotasRequest.encode({
        name: checkedName(name),
        quotas: quotasMessage(quotas),
        kept: keptBy(quotas),
      });
    };
    await this.#change('setSpaceQuotas', request, options);
  }

  /** Deletes a space and all its tuples. */
  async dropSpace(name: string, options?: CallOptions): Promise<void> {
    const request = (): Uint8Array =>
      DropSpaceRequest.encode({ name: checkedName(name), requestId: randomBytes(16) });
    await this.#change('dropSpace', request, options);
  }

  /** Describes the node that answers. */
  async describeNode(options?: CallOptions): Promise<NodeDescription> {
    const answer = await this.#call('describeNode', () => DescribeNodeRequest.encode({}), options);
    const { uptime, ...node } = DescribeNodeResponse.decode(answer);
    const uptimeMs = uptime === null ? 0 : uptime.seconds * 1_000 + uptime.nanos / 1_000_000;
    return { ...node, uptimeMs };
  }

  /**
   * Describes the cluster. Lacks data of nodes that the answering node cannot reach, and of spaces
   * that the client has no right to observe.
   */
  async describeCluster(options?: DescribeClusterOptions): Promise<ClusterDescription> {
    const request = (): Uint8Array => {
      const { withSpaces, withWaiting, sessions } = options ?? {};
      return DescribeClusterRequest.encode({ withSpaces, withWaiting, sessions });
    };
    const checks = describeClusterChecks;
    return clusterOf(await this.#call('describeCluster', request, options, { checks }));
  }

  /**
   * Tells how takes with a template look for their tuple: which partitions they ask, and how many
   * tuples these examine.
   */
  async explainTake(
    space: string,
    template: Template,
    options?: CallOptions,
  ): Promise<readonly PartitionSearch[]> {
    const request = (): Uint8Array =>
      ExplainTakeRequest.encode({ space: checkedName(space), template: templateBytes(template) });
    const answer = await this.#call('explainTake', request, options);
    return ExplainTakeResponse.decode(answer).searches;
  }

  /**
   * Sets a node's state. Its replicas are then moved accordingly, which takes a while. Rejects with
   * NODE_NOT_FOUND or NODE_REMOVED, with NODE_REACHABLE if you set a reachable node to `gone`, and
   * with NODE_NOT_EMPTY if you set a node with replicas to `removed`.
   */
  async setNodeState(node: number, state: NodeState, options?: CallOptions): Promise<ClusterNode> {
    const request = (): Uint8Array =>
      SetNodeStateRequest.encode({ node, state: wireStateOf(state) });
    return changedNodeOf(await this.#change('setNodeState', request, options));
  }

  /**
   * Raises the level of the cluster after an upgrade, or lowers it before you go back to an older
   * version. The cluster then keeps this level. Without `level`, chooses the highest one that all
   * nodes support, and the level can rise by itself again. Returns the level of the cluster. Rejects
   * with LEVEL_UNSUPPORTED if a node does not support it.
   */
  async setLevel(level = 0, options?: CallOptions): Promise<number> {
    const request = (): Uint8Array => SetLevelRequest.encode({ level });
    return SetLevelResponse.decode(await this.#change('setLevel', request, options)).level;
  }

  /**
   * Makes a node the leader of a group. Group 0 is the cluster map. Resolves when the node leads.
   */
  async transferLeadership(group: number, node: number, options?: CallOptions): Promise<void> {
    const request = (): Uint8Array => TransferLeadershipRequest.encode({ group, node });
    await this.#change('transferLeadership', request, options);
  }

  /** Accepts that tuples were lost in damaged files. Until then, backups fail. */
  async acceptLoss(options?: CallOptions): Promise<void> {
    await this.#change('acceptLoss', () => AcceptLossRequest.encode({}), options);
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
    const { snapshot = 0 } = options;
    const request = (): Uint8Array => ReadGroupRequest.encode({ group, snapshot });
    const decode = (message: Uint8Array): Uint8Array => ReadGroupResponse.decode(message).chunk;
    yield* this.#read('readGroup', request, decode, options, readGroupChecks);
  }

  /**
   * Takes a snapshot of all partitions at one instant, for a backup. Yields it every two seconds. The
   * nodes free it when the loop ends. Rejects with NO_LEADER if a partition has no leader,
   * or if another snapshot has just begun: then try again.
   */
  async *snapshotCluster(
    options: ReadNodeOptions = {},
  ): AsyncGenerator<ClusterSnapshot, void, undefined> {
    const request = (): Uint8Array => SnapshotClusterRequest.encode({});
    const decode = (message: Uint8Array): ClusterSnapshot =>
      SnapshotClusterResponse.decode(message);
    yield* this.#read('snapshotCluster', request, decode, options);
  }

  /**
   * Reads the configuration, metrics and latest log lines of a node, as text files. They contain
   * neither tuples nor secrets.
   */
  async *readDiagnostics(
    options: ReadNodeOptions = {},
  ): AsyncGenerator<{ readonly name: string; readonly text: string }, void, undefined> {
    const request = (): Uint8Array => ReadDiagnosticsRequest.encode({});
    const decode = (message: Uint8Array): ReadDiagnosticsResponse =>
      ReadDiagnosticsResponse.decode(message);
    yield* this.#read('readDiagnostics', request, decode, options);
  }

  async *#read<Part>(
    method: StreamName,
    request: () => Uint8Array,
    decode: (message: Uint8Array) => Part,
    options: ReadNodeOptions,
    checks: Checks<ReadNodeOptions> = readNodeChecks,
  ): AsyncGenerator<Part, void, undefined> {
    let stream: ServerStream | undefined;
    let unlisten: (() => void) | undefined;
    try {
      checkOptions(options, checks);
      const { address, signal } = options;
      const bytes = request();
      if (signal?.aborted) throw TupletError.cancelled(signal.reason);
      stream = this.#openStream(pathOf(method), bytes, address);
      unlisten = signal === undefined ? undefined : onAbort(signal, () => stream?.cancel());
      for await (const message of stream) yield decode(message);
      if (signal?.aborted) throw TupletError.cancelled(signal.reason);
    } catch (error) {
      await failed(invalidArgument(error), methods[method]);
    } finally {
      unlisten?.();
      stream?.cancel();
    }
  }

  /** Returns all roles and users with their revision. Rejects with NO_LEADER without a quorum. */
  async describeAccess(
    options?: CallOptions,
  ): Promise<{ readonly access: Access; readonly revision: number }> {
    const request = (): Uint8Array => DescribeAccessRequest.encode({});
    return accessOf(await this.#call('describeAccess', request, options));
  }

  /**
   * Replaces all roles and users. `revision` comes from `describeAccess`. Rejects with
   * REVISION_CHANGED if they have changed since then, and with ACCESS_INVALID if the new ones are
   * not valid.
   */
  async setAccess(access: Access, revision: number, options?: CallOptions): Promise<void> {
    await this.#change('setAccess', () => setAccessRequest(access, revision), options);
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

  #change(
    method: MethodName,
    request: () => Uint8Array,
    options: CallOptions | undefined,
  ): Promise<Uint8Array> {
    return this.#call(method, request, options, { mutates: true });
  }

  async #call(
    method: MethodName,
    request: () => Uint8Array,
    options: CallOptions | undefined,
    { mutates = false, checks = callChecks } = {},
  ): Promise<Uint8Array> {
    try {
      checkOptions(options, checks);
      const call = { timeoutMs: timeoutOf(options), signal: options?.signal, mutates };
      return await this.#unary(pathOf(method), request(), call);
    } catch (error) {
      return failed(invalidArgument(error), methods[method]);
    }
  }
}

/** The public methods. Errors contain their names. */
const methods: { readonly [Name in MethodName | StreamName]: Method } = Admin.prototype;

/** `changeAccess` tries this often, with this pause between two tries, in ms. */
const accessTriesMax = 50;
const accessPauseMs = 50;

function pathOf(method: string): string {
  return `${service}${method.charAt(0).toUpperCase()}${method.slice(1)}`;
}

function oneSpace(
  codec: Codec<{ readonly space: SpaceMessage | null; readonly mapEpoch: number }, never>,
  answer: Uint8Array,
): SpaceDescription {
  const { space, mapEpoch } = codec.decode(answer);
  if (space === null) throw malformed('the answer does not contain the space');
  return descriptionOf(space, mapEpoch);
}
