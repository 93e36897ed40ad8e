/**
 * Connects a node to the other nodes of its cluster, and keeps its replicas where the map wants
 * them.
 */

import { DecodeError } from '@tuplet/proto';
import type { Logger } from 'pino';
import { addressOf, isNodeAddress } from '../base/address.ts';
import { present } from '../base/assert.ts';
import type { Cancel, Clock, Disk, Random } from '../base/environment.ts';
import { dataFormat } from '../base/format-error.ts';
import type { NodeId } from '../base/ids.ts';
import { raftTickMs } from '../base/limits.ts';
import type { ClusterMap } from '../core/cluster/cluster-map.ts';
import { shareMachine } from '../core/cluster/machines.ts';
import { numberProblem } from '../core/cluster/nodes.ts';
import { mapGroup } from '../core/cluster/placement-table.ts';
import type { ClusterPorts } from '../edge/admin/cluster-admin.ts';
import type { Monitor, ServingNode } from '../edge/monitoring/monitor.ts';
import { levelRejection } from '../node/network/connections/handshake.ts';
import { PeerLinks } from '../node/network/connections/peer-links.ts';
import type { JoinVerdict } from '../node/network/connections/peer-server.ts';
import { PeerTransport } from '../node/network/peer-transport.ts';
import { type PeerCredentials, socketFolderOf } from '../node/network/tls/peer-credentials.ts';
import { Allocator } from '../node/placement/allocator.ts';
import { LayoutDriver } from '../node/placement/layout-driver.ts';
import { LayoutPlanner } from '../node/placement/layout-planner.ts';
import { LoadWatch } from '../node/placement/load-watch.ts';
import { Reconciler } from '../node/placement/reconciler.ts';
import { ReplicaLocations } from '../node/placement/replica-locations.ts';
import {
  type HandOverOptions,
  handOverWhile,
  transferLeaderships,
} from '../node/placement/transfer-leaderships.ts';
import type { PartitionHost } from '../node/replicas/partition-host.ts';
import type { HostOptions } from '../node/replicas/ports/host-options.ts';
import { StartError } from '../node/system/start-error.ts';
import { isNodeKey } from '../schema/checks.ts';
import type { Hello, JoinRequest } from '../schema/gen/peer.ts';
import { levels } from '../schema/levels.ts';
import { AddressBook, type Sibling, siblingOf } from './address-book.ts';
import { finishUpgrade } from './finish-upgrade.ts';
import type { NodeLog } from './logging/node-events.ts';
import { grownStart, type NodeStart } from './node-start.ts';
import { type NodeInfoOptions, publishNodeInfo } from './publish-node-info.ts';
import { rejoinProblem } from './rejoin-after-damage.ts';
import { retire } from './retire.ts';
import { StaleDataCheck } from './stale-data-check.ts';

/** How often a new node checks whether the cluster has partitions, in ms. */
const bootstrappedPollMs = 20;
/** How often a node checks whether it must hand over its leaderships, in ms. */
const cutOffPollMs = 1_000;

/** How a node and the other nodes reach each other. */
export interface PeerPort {
  readonly credentials: PeerCredentials;
  /** `host:port` on which this node listens for other nodes. */
  readonly listen: string;
  /** `host:port` to which other nodes connect. */
  readonly advertise: string;
  /** See ClusterOptions. */
  readonly heartbeatMs: number;
}

/** Options for the node's place in its cluster. */
interface MembershipOptions {
  readonly start: NodeStart;
  /** Undefined for a single node, which has no connections to others. */
  readonly peers: PeerPort | undefined;
  /** Name of the node. Undefined keeps the name in the cluster map. */
  readonly name: string | undefined;
  /** Zone of the node. Undefined keeps the zone in the cluster map. */
  readonly zone: string | undefined;
  /** Machine of the node. Undefined keeps the machine in the cluster map. */
  readonly machine: string | undefined;
  /** See ClusterOptions. */
  readonly siblings: readonly Sibling[] | undefined;
  /**
   * When a node has been unreachable for this long, its replicas are moved to other nodes, in ms.
   */
  readonly replaceAfterMs: number;
  /** See ClusterOptions. */
  readonly followsLoad: boolean;
  /**
   * Called when the cluster has removed this node, when its data is an older copy, or when another
   * process runs as the same node. This process must then exit.
   */
  readonly onExpelled: (message: string) => void;
}

/** The node's clock, logs and monitor. */
interface Environment {
  readonly clock: Clock;
  readonly random: Random;
  readonly disk: Disk;
  readonly logger: Logger;
  readonly log: NodeLog;
  readonly monitor: Pick<Monitor, 'health' | 'load' | 'nodesWith' | 'mismatched' | 'blocked'>;
}

const howToContinue =
  'to continue with the data that is left, stop all nodes, delete peers.json in all data folders, and start the nodes';
const mixedCopies =
  'the folders of all processes must be from the same moment: restore the data folder as a whole, or save what is left with `tuplet backup --from-folder`, and start with --restore and another --data';

/** Connects one node to the others. Call `open` first and `close` last. */
export class Membership {
  readonly peerTransport: PeerTransport;
  #options: MembershipOptions;
  readonly #environment: Environment;
  #host: PartitionHost | undefined;
  #links: PeerLinks | undefined;
  #locations: ReplicaLocations | undefined;
  #ends: readonly Cancel[] = [];
  #addressesVersion = -1;
  #isExpelled = false;
  /** Whether this process was ever connected to a majority. */
  #hadQuorum = false;
  #staleDataCheck: StaleDataCheck | undefined;
  #addresses: AddressBook | undefined;

  constructor(options: MembershipOptions, environment: Environment) {
    this.#options = options;
    this.#environment = environment;
    const selfOf = (): NodeId => this.self;
    this.peerTransport = new PeerTransport({
      get self() {
        return selfOf();
      },
      clock: environment.clock,
      nodeOf: (group, replica) => this.#locations?.nodeOf(group, replica),
      onWarning: (message) => environment.log.rejection(message),
      onBug: (effect, error) => environment.log.bug(effect, error),
      onLeaving: (peer) => environment.log.shuttingDown(peer),
      health: () => ({
        ...environment.monitor.health(),
        logFrame: this.#staleDataCheck?.report() ?? 0,
      }),
      load: (details) => environment.monitor.load(details),
    });
  }

  /**
   * This node's number. Call it after `open`, because a single node reads its number from the log.
   */
  get self(): NodeId {
    const { start, peers } = this.#options;
    if (peers !== undefined) return start.node;
    return present(this.#host?.replicaOf(mapGroup), 'a single node must have the map').id as NodeId;
  }

  /** The options that the host needs to open its data. */
  get hostOptions(): Pick<HostOptions, 'peers' | 'bootstrap' | 'ifEmpty' | 'heartbeatMs'> {
    const { peers, start } = this.#options;
    // Without peers, the host can drop entries from memory earlier.
    if (peers === undefined) return { heartbeatMs: () => this.heartbeatMs };
    return {
      peers: this.peerTransport,
      bootstrap: start.bootstrap,
      ifEmpty: start.ifEmpty,
      heartbeatMs: () => this.heartbeatMs,
    };
  }

  /**
   * Connects the host to the other nodes. Resolves when the host has the cluster map and its
   * partitions.
   */
  async open(host: PartitionHost): Promise<void> {
    const { start, peers, siblings } = this.#options;
    const { clock, log } = this.#environment;
    this.#host = host;
    const { cluster } = host.map;
    const locations = new ReplicaLocations(cluster);
    this.#locations = locations;
    log.nodeOf = (group, replica) => locations.nodeOf(group, replica);
    if (peers === undefined) {
      this.peerTransport.open(host, undefined);
      this.#ends = [this.#describe(host, {}), this.#finishUpgrade(host)];
      this.#manageLayout(host);
      return;
    }
    checkLog(host, start);
    if (socketFolderOf(peers.credentials) !== undefined)
      checkWhole(cluster, start.node, siblings ?? []);
    await start.begun();
    const links = await this.#openLinks(host, start, peers);
    this.peerTransport.open(host, links);
    this.#dial(host, links);
    while (!host.starter.hasPartitions) {
      await new Promise<void>((resolve) => clock.after(bootstrappedPollMs, resolve));
    }
    if (links.clusterId === '') links.joinCluster(cluster.clusterId);
    this.#begin(host, peers);
  }

  /** Makes a running single node accept other nodes. If this rejects, the node stays as it was. */
  async openPeerPort(peers: PeerPort): Promise<void> {
    const host = present(this.#host, 'the node must be open');
    const start = await grownStart(this.self, peers.advertise, this.#environment);
    const links = await this.#openLinks(host, start, peers);
    try {
      await start.begun();
    } catch (error) {
      await links.close();
      throw error;
    }
    this.#options = { ...this.#options, start, peers };
    this.left();
    this.peerTransport.link(links);
    host.connect(this.peerTransport);
    this.#dial(host, links);
    this.#begin(host, peers);
  }

  /** `host:port` to which the nodes of other servers connect. Undefined if they cannot. */
  get peerAddress(): string | undefined {
    const { peers } = this.#options;
    return peers && socketFolderOf(peers.credentials) === undefined ? peers.advertise : undefined;
  }

  /** Begins to connect to the nodes in the map. */
  #dial({ map }: PartitionHost, links: PeerLinks): void {
    const { start, siblings } = this.#options;
    this.#links = links;
    this.#addresses = new AddressBook(map.cluster, start, siblings);
    this.#ends = [map.onChange(() => this.#mapChanged(map.cluster))];
    this.#mapChanged(map.cluster);
  }

  /** Returns the functions for `tuplet cluster`. Call it after `open`. */
  admin(): Omit<ClusterPorts, 'openPeerPort'> {
    return {
      clock: this.#environment.clock,
      map: present(this.#host, 'the node must be open').map.cluster,
      peerTransport: this.peerTransport,
      hearsOthers: () => this.peerAddress !== undefined,
      nodeOf: (group, replica) => this.#locations?.nodeOf(group, replica),
      statusOf: (...request) => this.#statusOf(...request),
      levelMaxOf: (node) => (node === this.self ? levels.levelMax : this.#links?.levelMaxOf(node)),
    };
  }

  /** The functions that the monitor uses. */
  monitored(): Omit<ServingNode, 'host' | 'router' | 'gateway' | 'watch' | 'clocks'> {
    const { peerTransport } = this;
    return {
      self: this.self,
      hasLostQuorum: () => peerTransport.hasLostQuorum(),
      linked: () => peerTransport.linked(),
      heartbeatMs: () => this.heartbeatMs,
      nodeOf: (group, replica) => this.#locations?.nodeOf(group, replica),
      oldCopies: () => this.#oldCopies(),
      statusOf: (node, answer) => this.#statusOf(node, answer),
    };
  }

  /** Asks a node for its status, and remembers how far it has written its log. */
  #statusOf(...[node, answer, ...rest]: Parameters<PeerTransport['statusOf']>): void {
    const heard: typeof answer = (status) => {
      if (status !== undefined) this.#staleDataCheck?.reported(node, status.health.logFrame);
      answer(status);
    };
    this.peerTransport.statusOf(node, heard, ...rest);
  }

  /** The names of nodes that came with an older copy of their data and were not replaced since. */
  #oldCopies(): readonly string[] {
    const nodes = this.#host?.map.cluster.nodes() ?? [];
    return nodes
      .filter(({ id, state }) =>
        state === 'member' || state === 'draining'
          ? this.#staleDataCheck?.oldCopies.has(id)
          : false,
      )
      .map(({ name }) => name);
  }

  /** Length of a Raft tick, in ms: the largest `--heartbeat` of the connected nodes. */
  get heartbeatMs(): number {
    return this.#links?.heartbeatMs ?? this.#options.peers?.heartbeatMs ?? raftTickMs;
  }

  /**
   * Prepares a shutdown: hands all leaderships over to reachable replicas that have caught up, as
   * far as time allows. Continues with new leaderships until `left` is called.
   */
  async leave(): Promise<void> {
    this.left();
    this.peerTransport.tellLeaving();
    const saved = this.#staleDataCheck?.save();
    const host = this.#host;
    if (host !== undefined) {
      const { done, end } = transferLeaderships(this.#successors(host, () => true));
      this.#ends = [end];
      await done;
    }
    this.peerTransport.leave();
    await saved;
  }

  /** Chooses which replicas can take over leaderships of this node. */
  #successors(host: PartitionHost, isWanted: (node: NodeId) => boolean): HandOverOptions {
    return {
      clock: this.#environment.clock,
      host,
      standingOf: (group, replica) => {
        const node = this.#locations?.nodeOf(group, replica);
        if (node === undefined || this.peerTransport.directory.isLeaving(node) || !isWanted(node))
          return 'away';
        if (this.#links?.isConnected(node) !== true) return 'away';
        return host.isCaughtUp(group, replica) ? 'ready' : 'behind';
      },
      hasRoom: (group, replica) => this.peerTransport.roomAt(group, replica) === 'room',
      isNear: (group, replica) => {
        const { cluster } = host.map;
        const node = this.#locations?.nodeOf(group, replica);
        return node !== undefined && shareMachine(cluster.node(node), cluster.node(this.self));
      },
    };
  }

  /** See RunningNode. */
  retire(): void {
    const { cluster } = present(this.#host, 'the node must be open').map;
    const { change } = this.peerTransport;
    this.#ends = [...this.#ends, retire(this.#environment.clock, this.self, { cluster, change })];
  }

  /** Stops all access to the host, because its log will be closed. */
  left(): void {
    for (const end of this.#ends) end();
    this.#ends = [];
  }

  async close(): Promise<void> {
    this.left();
    this.peerTransport.close();
    await this.#links?.close();
  }

  /** Starts replica placement, and publishes this node's name, place and address. */
  #begin(host: PartitionHost, { advertise }: PeerPort): void {
    const { start, name, zone, machine, replaceAfterMs } = this.#options;
    const { clock, logger, log, monitor } = this.#environment;
    const { cluster } = host.map;
    const { change } = this.peerTransport;
    const common = { self: start.node, clock, change };
    if (start.ifEmpty === 'reject' && start.seeds.length > 0 && cluster.nodes().length === 1)
      logger.warn(
        'ignoring --join: this node already is a cluster of its own; to join another one, start with an empty data folder',
      );
    const reconciler = new Reconciler({
      ...common,
      host,
      onMade: (partition, replica) => log.replicaAdded(partition, replica),
      onBuried: (partition, replica) => log.replicaRemoved(partition, replica),
    });
    const cutOff = (): ReadonlySet<NodeId> => monitor.nodesWith('LINK_CUT');
    const allocator = new Allocator({
      ...common,
      cluster,
      epoch: () => host.map.epoch(),
      linked: () => this.peerTransport.linked(),
      leaders: () => this.peerTransport.directory.leaders(),
      hasLastingRoom: (node) =>
        this.peerTransport.directory.hasLastingRoom(node) && !cutOff().has(node),
      askRoom: (waitMs, answer) => this.peerTransport.askRoom(waitMs, answer),
      onNoRoom: (message) => monitor.blocked('NO_ROOM', message),
      slowDisks: () => monitor.nodesWith('SLOW_FSYNC'),
      watch: this.#manageLayout(host),
      handOver: (move) => this.peerTransport.handOver(move),
      replaceAfterMs,
      onPlanned: (message) => logger.info(message),
    });
    const endDescription = this.#describe(host, {
      peerAddress: advertise,
      ...(name === undefined ? {} : { name }),
      ...(zone === undefined ? {} : { zone }),
      ...(machine === undefined ? {} : { machine }),
    });
    this.#ends = [
      ...this.#ends,
      () => reconciler.close(),
      () => allocator.close(),
      endDescription,
      ...(start.replaces === undefined ? [] : [retire(clock, start.replaces, { cluster, change })]),
      this.#finishUpgrade(host),
      // All leaders must reach each other, and every node must reach all leaders.
      handOverWhile(
        () => cutOff().has(start.node),
        cutOffPollMs,
        this.#successors(host, (node) => !cutOff().has(node)),
      ),
    ];
  }

  /** Starts to measure the load of partitions, and to split and merge them. */
  #manageLayout(host: PartitionHost): LoadWatch {
    const { clock, logger, monitor } = this.#environment;
    const { peerTransport } = this;
    const common = { clock, cluster: host.map.cluster, change: peerTransport.change };
    const driver = new LayoutDriver({ ...common, host, directory: peerTransport.directory });
    const planner = new LayoutPlanner({
      ...common,
      planSplit: (request) => peerTransport.planSplit(request),
      onPlanned: (message) => logger.info(message),
      onBlocked: (message) => monitor.blocked('CANNOT_SPLIT', message),
    });
    const watch: LoadWatch = new LoadWatch({
      ...common,
      isOn: () => this.#options.followsLoad && host.map.epoch() !== undefined,
      reachable: () => peerTransport.reachable(),
      statusOf: (node, answer) => peerTransport.statusOf(node, answer),
      onRound: () => void planner.poll(watch),
    });
    const parts = [driver, planner, watch].map((each) => () => each.close());
    this.#ends = [...this.#ends, ...parts, host.map.onChange(() => planner.merge(watch))];
    return watch;
  }

  #finishUpgrade({ map }: PartitionHost): Cancel {
    return finishUpgrade(this.#environment.clock, map, this.peerTransport.change);
  }

  /** Publishes this node's options in the cluster map. See `publishNodeInfo`. */
  #describe(host: PartitionHost, wanted: NodeInfoOptions['wanted']): Cancel {
    const { clock, logger } = this.#environment;
    return publishNodeInfo({
      self: this.self,
      clock,
      change: this.peerTransport.change,
      cluster: host.map.cluster,
      wanted,
      needsMachine: this.#options.siblings !== undefined,
      onRejected: (message) => logger.error(message),
    });
  }

  /**
   * Handles a connection from a node that this node's map does not contain yet. Stores its address:
   * if all nodes in the map have failed, only the new node can send a newer map.
   */
  #metUnknown({ cluster, from, address }: Hello, links: PeerLinks): void {
    if (cluster === '' || cluster !== links.clusterId || !isNodeAddress(address)) return;
    if (numberProblem(from) !== undefined) return;
    this.#addresses?.met(from, address);
    this.#setAddresses();
  }

  #setAddresses(): void {
    const candidates = this.#addresses?.candidates(this.peerTransport.linked());
    if (candidates === undefined) return;
    this.#links?.setAddresses(candidates);
    // A link to a node that is no longer in the list closes silently, so report it here.
    for (const peer of this.peerTransport.linked())
      if (!candidates.has(peer)) this.peerTransport.broken(peer);
  }

  #mapChanged(cluster: ClusterMap): void {
    const { start } = this.#options;
    if (this.#addressesVersion === cluster.placementVersion) return;
    this.#addressesVersion = cluster.placementVersion;
    if (cluster.bootstrapped) this.#links?.setLevel(cluster.level);
    this.#setAddresses();
    if (cluster.wasRemoved(start.node))
      this.#expelled(`node ${start.node} was removed from the cluster`);
  }

  /**
   * Ends this node, because its data can never be used again. Several nodes can report this, but it
   * runs once.
   */
  #expelled(why: string): void {
    if (this.#isExpelled) return;
    this.#isExpelled = true;
    const end = (): void =>
      this.#options.onExpelled(`${why}; start with an empty folder to join as a new node`);
    // Exit even if this fails. At the next start, the other nodes report it again.
    this.#options.start.expelled(why).then(end, end);
  }

  async #openLinks(
    host: PartitionHost,
    start: NodeStart,
    { listen, advertise, credentials, heartbeatMs }: PeerPort,
  ): Promise<PeerLinks> {
    const { clock, random, disk, log, monitor } = this.#environment;
    const staleDataCheck = await StaleDataCheck.open({
      disk,
      clock,
      ownFrame: () => host.logFrame,
      onWarning: (message) => log.warning(message),
    });
    this.#staleDataCheck = staleDataCheck;
    const { peerTransport } = this;
    const { cluster } = host.map;
    const isAlone = socketFolderOf(credentials) !== undefined;
    /** The nodes that have accepted this run. They can still reject a late message of it. */
    const accepting = new Set<NodeId>();
    const links: PeerLinks = await PeerLinks.open({
      self: {
        node: start.node,
        cluster: cluster.bootstrapped ? cluster.clusterId : start.cluster,
        level: cluster.bootstrapped ? cluster.level : 0,
        ...levels,
        format: dataFormat,
        life: 1 + random.uint32(),
        address: advertise,
        heartbeatMs,
      },
      listen: addressOf(listen),
      credentials,
      clock,
      random,
      onFrame: (peer, lane, bytes) => {
        try {
          peerTransport.frame(peer, lane, bytes);
        } catch (error) {
          if (!(error instanceof DecodeError)) throw error;
          // The message was not applied. Close the link, so that both nodes notice the loss.
          links.break(peer, `it sent an invalid message: ${error.message}`);
        }
      },
      onSnapshot: (peer, header, chunks) => peerTransport.snapshot(peer, header, chunks),
      onConnected: (peer) => {
        accepting.add(peer);
        log.connected(peer);
        peerTransport.connected(peer);
        this.#hadQuorum ||= !peerTransport.hasLostQuorum();
        this.#setAddresses();
      },
      onBroken: (peer, message) => {
        log.disconnected(peer, message);
        peerTransport.broken(peer);
        this.#setAddresses();
      },
      onJoin: (request) => this.#admit(cluster, advertise, request),
      staleDataCheck,
      wasRemoved: (node) => cluster.wasRemoved(node),
      onRejected: (peer, rejection) => {
        log.rejectedBy(peer, rejection);
        if (rejection.reason === 'LEVEL') monitor.mismatched(rejection.message);
        if (rejection.reason === 'REMOVED_NODE') this.#expelled(rejection.message);
        // No other replica can repair this. If the node ran on, its log would grow past the record of
        // its original, and the next start would hide the loss.
        if (rejection.reason === 'OLD_COPY' && isAlone && !accepting.has(peer))
          this.#options.onExpelled(`${rejection.message}; ${mixedCopies}`);
      },
      onExpelled: ({ reason, message }) => {
        if (reason !== 'OLD_COPY')
          this.#options.onExpelled(`${message}; this process started later, so it exits`);
        // If a majority has accepted this node, most folders were restored together. The cluster must
        // go on, even if a node with newer data comes back.
        else if (!this.#hadQuorum && this.peerTransport.hasLostQuorum()) {
          // If nodes reject each other, perhaps a power failure has deleted the last writes of
          // several disks. The operator must decide, so all data must stay usable.
          if (staleDataCheck.oldCopies.size === 0) this.#expelled(message);
          else log.warning(`${message}; this node also rejects others: ${howToContinue}`);
        } else
          log.warning(
            `this node continues with an older copy, because a majority has accepted it: ${message}`,
          );
      },
      onUnreached: (peer, address, message) => log.unreachable(peer, address, message),
      onStranger: (host, message) => log.rejected(host, message),
      onRejecting: (hello, rejection, host) => {
        log.rejected(host, rejection.message, hello?.from);
        if (rejection.reason === 'LEVEL') monitor.mismatched(rejection.message);
        if (hello !== undefined && rejection.reason === 'UNKNOWN_NODE')
          this.#metUnknown(hello, links);
      },
    });
    return links;
  }

  /** Handles a join request by adding the node to the cluster map. */
  #admit(cluster: ClusterMap, advertise: string, request: JoinRequest): Promise<JoinVerdict> {
    const { initialMember, key, name, zone, machine, peerAddress, levelMin, levelMax } = request;
    const { node: self, initialMembers, bootstrap, addresses } = this.#options.start;
    // The key matches, so this is another initial member that has not created its log yet. It only
    // needs the addresses and machines of the initial members.
    if (initialMembers.some((each) => each.node === initialMember && each.key === key)) {
      const nodes = [...addresses].map(([node, address]) => ({ node, address }));
      const machines = bootstrap.initialMembers.flatMap(({ id, machine }) =>
        machine === undefined ? [] : [{ node: id, machine }],
      );
      return Promise.resolve({ cluster: '', node: initialMember as NodeId, nodes, machines });
    }
    if (!cluster.bootstrapped)
      return Promise.resolve({ unavailable: 'it does not belong to a cluster yet' });
    if (!isNodeKey(key))
      return Promise.resolve({
        reason: 'NOT_ADMITTED',
        message: 'the node key must have 32 hexadecimal digits',
      });
    const rejection = levelRejection(name, request, { ...levels, level: cluster.level });
    if (rejection !== undefined) return Promise.resolve(rejection);
    // A joining node finds this node through the map. A node that was single until now must first
    // save its address, and publish it there.
    if (this.#links === undefined || cluster.node(self)?.peerAddress !== advertise)
      return Promise.resolve({
        unavailable: 'it has not published its address in the cluster map yet',
      });
    const objection = rejoinProblem(cluster, this.peerTransport.reachable(), request);
    if (objection !== undefined) return Promise.resolve(objection);
    return new Promise((resolve) => {
      const { replaces } = request;
      const described = { name, zone, machine, peerAddress, clientAddress: '', levelMin, levelMax };
      const command = {
        kind: 'add-node',
        key,
        ...described,
        ...(replaces && { replaces }),
      } as const;
      this.peerTransport.change(command, (outcome) => {
        if (outcome.kind === 'node') {
          resolve({
            cluster: cluster.clusterId,
            node: outcome.node.id,
            nodes: cluster
              .nodes()
              .filter(({ state }) => state !== 'removed')
              .map(({ id, peerAddress }) => ({ node: id, address: peerAddress })),
          });
          return;
        }
        const problem = outcome.kind === 'rejected' ? outcome.problem : undefined;
        const message = problem?.message ?? 'the cluster map did not answer';
        resolve(
          problem !== undefined && isForGood(problem.reason)
            ? { reason: 'NOT_ADMITTED', message }
            : { unavailable: message },
        );
      });
    });
  }
}

/** Checks that a server that runs alone has all nodes of its cluster in its own processes. */
function checkWhole(cluster: ClusterMap, self: NodeId, siblings: readonly Sibling[]): void {
  const missing = cluster
    .nodes()
    .filter((node) => node.id !== self && node.state !== 'removed' && !siblingOf(siblings, node));
  const [one] = missing;
  if (one === undefined) return;
  const names = missing.map(({ name }) => name).join(', ');
  if (!one.peerAddress.startsWith('local:'))
    throw new StartError(
      'INITIAL_MEMBERS_OTHER',
      `the data belongs to a cluster with the nodes ${names}, but --initial-members and --join are missing`,
    );
  const folder = `process-${addressOf(one.peerAddress).port}`;
  throw new StartError(
    'PROCESS_MISSING',
    `the folder ${folder} with the data of ${names} is missing`,
  );
}

/** Whether a retry with the same request would fail again. */
function isForGood(reason: string): boolean {
  return ['NODE_DESCRIPTION', 'NODE_NAME_TAKEN', 'NODE_REMOVED', 'NODES_EXHAUSTED'].includes(
    reason,
  );
}

/**
 * Checks that the log belongs to this node and this cluster. `node.json` can be missing, or copied
 * from another node.
 */
function checkLog(host: PartitionHost, { node, bootstrap, ifEmpty }: NodeStart): void {
  const replica = host.replicaOf(mapGroup);
  if (replica !== undefined && replica.id !== node) {
    const message = `the data belongs to node ${replica.id}, but the server was started as node ${node}`;
    throw new StartError('NODE_OTHER', message);
  }
  const { cluster } = host.map;
  const named = bootstrap.initialMembers.map(({ id }) => id).join(', ');
  if (named === '' && ifEmpty === 'reject' && !cluster.bootstrapped) {
    const message = `the data belongs to node ${node}, an initial member of a new cluster`;
    throw new StartError('NOT_JOINED', message);
  }
  if (named === '' || !cluster.bootstrapped) return;
  const initialMembers = cluster.initialMembersOf(mapGroup).join(', ');
  if (initialMembers === named) return;
  const message = `the initial members of this cluster are the nodes ${initialMembers}, but --initial-members lists ${named}`;
  throw new StartError('INITIAL_MEMBERS_OTHER', message);
}
