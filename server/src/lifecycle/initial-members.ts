/** Waits until all initial members of a new cluster are running. */

import type { Clock } from '../base/environment.ts';
import { dataFormat } from '../base/format-error.ts';
import type { NodeId } from '../base/ids.ts';
import { isNodeName } from '../core/cluster/nodes.ts';
import type { PeerAddresses } from '../node/network/connections/peer-links.ts';
import { type JoinVerdict, PeerServer } from '../node/network/connections/peer-server.ts';
import type { PeerCredentials } from '../node/network/tls/peer-credentials.ts';
import type { JoinRequest } from '../schema/gen/peer.ts';
import { levels } from '../schema/levels.ts';
import type { NodeIdentity } from './identity.ts';
import { LogRateLimit } from './logging/rate-limit.ts';

interface BootstrapperOptions {
  readonly self: NodeId;
  readonly machine?: string | undefined;
  readonly initialMembers: PeerAddresses;
  readonly listen: { readonly host: string; readonly port: number };
  readonly credentials: PeerCredentials;
  readonly clock: Clock;
  /** Receives progress messages for the operator. */
  readonly onWaiting: (message: string) => void;
}

/**
 * Runs on the initial member with the lowest number and waits for all other initial members. Each
 * must have an empty folder and its own key. DESIGN.md explains why this creates the cluster only
 * once.
 */
export class Bootstrapper {
  readonly #options: BootstrapperOptions;
  readonly #requests = new Map<NodeId, JoinRequest>();
  #server: PeerServer | undefined;

  constructor(options: BootstrapperOptions) {
    this.#options = options;
  }

  /** Starts to accept the other initial members. Rejects if the address is not available. */
  async open(): Promise<void> {
    const { self, listen, credentials, clock, onWaiting } = this.#options;
    const limited = new LogRateLimit(clock, onWaiting);
    this.#server = await PeerServer.open({
      listen,
      credentials,
      clock,
      join: (request) => Promise.resolve(this.heard(request)),
      // Nodes from an earlier start may connect. `onConnection` closes the link at once.
      admits: () => undefined,
      welcome: () => ({
        node: self,
        cluster: '',
        life: 1,
        level: 0,
        ...levels,
        format: dataFormat,
      }),
      onConnection: (connection) => connection.close(),
      onRejected: () => undefined,
      onStranger: (host, why) => limited.log(`rejected peer connection from ${host}: ${why}`, {}),
    });
  }

  async close(): Promise<void> {
    await this.#server?.close();
  }

  /**
   * Returns the identity that this node must save when all initial members have arrived. Undefined
   * before that.
   */
  bootstrapped(
    ownKey: string,
  ): Required<Pick<NodeIdentity, 'joined' | 'initialMembers'>> | undefined {
    if (this.#missing.length > 0) return undefined;
    const { self, initialMembers, machine } = this.#options;
    const nodes = [...initialMembers].map(([node, address]) => ({ node, address }));
    const requestOf = (node: NodeId): Pick<JoinRequest, 'key' | 'machine'> | undefined =>
      node === self ? { key: ownKey, machine } : this.#requests.get(node);
    const machines = nodes.flatMap(({ node }) => {
      const machine = requestOf(node)?.machine;
      return machine === undefined ? [] : [{ node, machine }];
    });
    return {
      joined: { cluster: '', node: self, nodes, ...(machines.length > 0 ? { machines } : {}) },
      initialMembers: nodes.map(({ node }) => ({ node, key: requestOf(node)?.key ?? '' })),
    };
  }

  /** Handles a request to join. */
  heard(request: JoinRequest): JoinVerdict {
    const { initialMember, machine } = request;
    const { self, initialMembers } = this.#options;
    const node = initialMember as NodeId;
    if (initialMember !== 0 && (node === self || !initialMembers.has(node))) {
      const message = `initial member ${initialMember} is not another node in the --initial-members of node ${self}: start all initial members with the same list, each with its own --node`;
      return { reason: 'NOT_ADMITTED', message };
    }
    if (machine !== undefined && !isNodeName(machine))
      return { reason: 'NOT_ADMITTED', message: 'the name of its machine is invalid' };
    if (initialMember !== 0) this.#requests.set(node, request);
    const missing = this.#missing;
    return {
      unavailable:
        missing.length === 0
          ? 'the cluster is being created'
          : `there is no cluster yet; missing initial members: ${missing.join(', ')}`,
    };
  }

  get #missing(): string[] {
    const { self, initialMembers } = this.#options;
    return [...initialMembers]
      .filter(([node]) => node !== self && !this.#requests.has(node))
      .map(([node, address]) => `${node} (${address})`);
  }
}
