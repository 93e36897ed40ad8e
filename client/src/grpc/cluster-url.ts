/** Parses the URL of a cluster, such as `tuplet://host:port`, and sets the default port. */
import { existsSync, realpathSync } from 'node:fs';
import { resolve } from 'node:path';
import { isFolder, socketIn, socketProblem } from '@tuplet/proto';
import { errorFor } from '../base/error.ts';

/** The default port of servers. */
const portDefault = 7447;

/** The URL for programs that pass none. */
export function defaultUrl(): string {
  const { TUPLET_SERVER: url } = process.env;
  return url || `tuplet://127.0.0.1:${portDefault}`;
}

/** The servers in a URL. */
export interface Servers {
  /** Each is `host:port`, or the absolute path of a Unix socket. At least one. */
  readonly addresses: readonly string[];
  /** Whether the connections use TLS. */
  readonly isEncrypted: boolean;
}

/**
 * Parses `tuplet://host[:port][,host[:port]…]`, `tuplets://…` for TLS, or the path of a data folder. Throws
 * INVALID_ARGUMENT if the URL is invalid.
 */
export function serversOf(url: string): Servers {
  if (typeof url === 'string' && isFolder(url)) return serverOfFolder(resolve(url));
  const match = typeof url === 'string' ? /^tuplet(s?):\/\/([^/?#]+)\/?$/.exec(url) : null;
  const hosts = match?.[2]?.split(',') ?? [];
  const addresses = hosts.map(addressOf);
  const valid = addresses.filter((address) => address !== undefined);
  if (valid.length > 0 && valid.length === addresses.length)
    return { addresses: [...new Set(valid)], isEncrypted: match?.[1] === 's' };
  // It can be the URL of another server, such as Redis, with a password.
  const shown = String(url).replace(/^(\w+:\/\/)?.*@/, '$1**@');
  const message = `url must be tuplet://host[:port][,host[:port]…], tuplets://… for TLS, or a folder such as ./data, got ${shown}`;
  const hint = /^[\w.-]+:\d+$/.test(shown) ? `; did you mean tuplet://${shown}?` : '';
  throw errorFor('REQUEST_INVALID', `${message}${hint}`, { field: 'url' });
}

function serverOfFolder(folder: string): Servers {
  const problem = socketProblem(folder);
  if (problem !== undefined) throw errorFor('REQUEST_INVALID', problem, { field: 'url' });
  return { addresses: [socketIn(folder)], isEncrypted: false };
}

/** Where the spaces of a client are. Clients of the same folder, or with the same servers, have equal names. */
export interface Location {
  readonly name: string;
  readonly isFolder: boolean;
}

/** Call it once connected, so that the socket of a folder exists. */
export function locationOf(addresses: readonly string[]): Location {
  const [first = ''] = addresses;
  if (!isSocket(first)) return { name: addresses.toSorted().join(), isFolder: false };
  return { name: existsSync(first) ? realpathSync(first) : first, isFolder: true };
}

/** Whether an address is the path of a Unix socket. */
export function isSocket(address: string): boolean {
  return address.startsWith('/');
}

function addressOf(host: string): string | undefined {
  const match = /^(\[[0-9a-fA-F:.]+\]|[^[\]:@\s]+)(?::(\d{1,5}))?$/.exec(host);
  if (match === null) return undefined;
  const port = match[2] === undefined ? portDefault : Number(match[2]);
  if (port < 1 || port > 65_535) return undefined;
  return `${match[1]}:${port}`;
}
