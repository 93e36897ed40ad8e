/** Parses and classifies addresses of the form `host:port`. */

import { nodeTextBytesMax } from './limits.ts';

/** Default listen address. It accepts only connections from this machine. */
export const defaultListen = '127.0.0.1:7447';

/** A host without brackets, and a port. */
export interface Address {
  readonly host: string;
  readonly port: number;
}

/** Splits `host:port`; an IPv6 host must be in brackets. Returns undefined if it is invalid. */
function parsed(address: string): Address | undefined {
  const match = /^(?:\[([0-9a-fA-F:.]+)\]|([^\s:[\]]+)):(\d{1,5})$/.exec(address);
  const host = match?.[1] ?? match?.[2];
  const port = Number(match?.[3]);
  return host !== undefined && port <= 65_535 ? { host, port } : undefined;
}

/** Splits `host:port`. Throws if the address is invalid. */
export function addressOf(address: string): Address {
  const found = parsed(address);
  if (found !== undefined) return found;
  throw new Error(`invalid address "${address}": expected host:port with a port from 0 to 65535`);
}

/** The same host with another port. */
export function withPort(address: string, port: number): string {
  return `${address.slice(0, address.lastIndexOf(':'))}:${port}`;
}

/** Whether a text is a valid address of a node. */
export function isNodeAddress(address: string): boolean {
  return address.length <= nodeTextBytesMax && parsed(address) !== undefined;
}

/** Whether only processes on this machine can connect to an address. */
export function isLoopback(address: string): boolean {
  const { host } = addressOf(address);
  return host === 'localhost' || host === '::1' || /^127(\.\d+){3}$/.test(host);
}

/**
 * The address for clients of a node that listens here. Undefined for a wildcard address such as
 * `0.0.0.0`.
 */
export function advertisedAddress(listen: string): string | undefined {
  const { host } = addressOf(listen);
  return host === '0.0.0.0' || /^[0:]+$/.test(host) ? undefined : listen;
}
