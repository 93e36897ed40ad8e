/** How nodes authenticate each other, in the form that grpc-js needs. */
import { ChannelCredentials } from '@grpc/grpc-js';
import { omitIpServerName } from '@tuplet/proto/grpc-internals';

/** PEM files. The same certificate is used to listen and to connect. */
export interface Certificates {
  /** CA that signs this cluster's node certificates, and no others. */
  readonly authority: Buffer;
  readonly certificate: Buffer;
  readonly key: Buffer;
}

/** Mutual TLS: both sides present a certificate. */
export interface MutualTls {
  readonly kind: 'mutual-tls';
  /** Read for each connection. It is a new object after the certificates were renewed. */
  readonly current: Certificates;
}

/** Every caller that can connect counts as a node. */
export interface WithoutTls {
  readonly kind: 'insecure';
  /**
   * Set for the processes of a server that runs alone. They connect through Unix sockets in this
   * folder, which other users cannot enter. The port of an address is the name of its socket.
   */
  readonly socketFolder?: string;
}

/** How a node authenticates itself and its peers. */
export type PeerCredentials = WithoutTls | MutualTls;

/** Returns the folder of the Unix sockets, or undefined if nodes connect over TCP. */
export function socketFolderOf(credentials: {
  readonly kind: string;
  readonly socketFolder?: string;
}): string | undefined {
  return credentials.socketFolder;
}

/**
 * Credentials for the connecting side. The peer's certificate must contain the host of its address.
 */
export function channelCredentials(credentials: PeerCredentials): ChannelCredentials {
  if (credentials.kind === 'insecure') return ChannelCredentials.createInsecure();
  const { authority, certificate, key } = credentials.current;
  return omitIpServerName(ChannelCredentials.createSsl(authority, key, certificate));
}
