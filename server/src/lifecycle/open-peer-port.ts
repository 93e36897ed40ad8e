/** Opens the peer port of a running single node, for `tuplet cluster add`. See DESIGN.md. */
import { addressOf, advertisedAddress, isLoopback, withPort } from '../base/address.ts';
import { InvariantError } from '../base/assert.ts';
import { raftTickMs } from '../base/limits.ts';
import type { ClusterPorts } from '../edge/admin/cluster-admin.ts';
import type { PeerCredentials } from '../node/network/tls/peer-credentials.ts';
import { type Failure, invalid } from '../schema/failure.ts';
import type { Membership } from './membership.ts';

interface OpenerOptions {
  readonly membership: Pick<Membership, 'peerAddress' | 'openPeerPort'>;
  /** Whether the node is one of several processes of its server. */
  readonly hasProcesses: boolean;
  /** `host:port` at which the node listens for clients. */
  readonly clientAddress: () => string;
  /** Loads what protects a peer port with this address. Undefined if it would be unprotected. */
  readonly credentialsFor: (
    advertise: string,
  ) => PeerCredentials | Promise<PeerCredentials> | undefined;
  readonly onOpen: () => void;
}

/** Returns a function that opens the port once. Calls that overlap share their result. */
export function peerPortOpener(options: OpenerOptions): ClusterPorts['openPeerPort'] {
  let opening: Promise<string | Failure> | undefined;
  return (address) => {
    opening ??= open(options, address).finally(() => {
      opening = undefined;
    });
    return opening;
  };
}

async function open(options: OpenerOptions, wanted: string | undefined): Promise<string | Failure> {
  const { membership, hasProcesses, credentialsFor, onOpen } = options;
  if (membership.peerAddress !== undefined) return membership.peerAddress;
  if (hasProcesses)
    return cannot(
      'this server has several processes: restart it with --node 1 --initial-members 1=HOST:7448',
    );
  const clients = options.clientAddress();
  if (clients === '')
    return cannot('this node runs inside a program; serve its folder with `tuplet serve`');
  const advertise = wanted ?? advertisedAddress(withPort(clients, addressOf(clients).port + 1));
  if (advertise === undefined)
    return cannot(`this node listens at ${clients}: name its address with --advertise-peer`);
  if (isLoopback(clients) && !isLoopback(advertise))
    return cannot(
      `this node listens only at ${clients}: restart it with a --listen that other machines can reach`,
    );
  // The host is that for clients, so a node on loopback stays there.
  const listen = withPort(clients, addressOf(advertise).port);
  try {
    const credentials = await credentialsFor(advertise);
    if (credentials === undefined)
      return cannot(
        'a peer port without certificates would bypass the protection of this node: start it with --tls-ca, --tls-cert and --tls-key',
      );
    await membership.openPeerPort({ listen, advertise, credentials, heartbeatMs: raftTickMs });
  } catch (error) {
    if (error instanceof InvariantError || !(error instanceof Error)) throw error;
    const isTaken = 'code' in error && error.code === 'EADDRINUSE';
    return cannot(
      isTaken ? `${listen} is in use: choose a port with --advertise-peer` : error.message,
    );
  }
  onOpen();
  return advertise;
}

function cannot(why: string): Failure {
  return invalid('CANNOT_OPEN_PEER_PORT', '', `cannot accept other nodes: ${why}`);
}
