/**
 * Where the certificates and the token of a client come from, and to which servers the token can be
 * sent.
 */
import { readFileSync } from 'node:fs';
import { isIP } from 'node:net';
import { looksSecret } from '@tuplet/proto';
import { errorFor, messageOf } from '../base/error.ts';
import { type Checks, checkFlag, checkOptions, rejectOption, unchecked } from '../base/options.ts';
import { isSocket, type Servers } from './cluster-url.ts';

/**
 * A file with a certificate, key or token. The client reads it again for each new connection or gRPC
 * call, so you can replace it at any time.
 */
export interface FileSource {
  readonly file: string;
}

/** Certificates and keys in PEM format, as text or files. */
export interface TlsOptions {
  /** CAs that the client trusts. Default: those of Node.js. */
  readonly ca?: Uint8Array | string | FileSource;
  /** Certificate of this client, followed by any intermediate ones. Needs `key`. Default: none. */
  readonly cert?: Uint8Array | string | FileSource;
  /** Private key of `cert`. */
  readonly key?: Uint8Array | string | FileSource;
  /**
   * Name that the certificates of all servers must contain. Default: the host in each server's
   * address.
   */
  readonly serverName?: string;
}

const tlsChecks: Checks<TlsOptions> = {
  ca: unchecked,
  cert: unchecked,
  key: unchecked,
  serverName: unchecked,
};

/** The certificates and token for connections. This object can be sent to another thread. */
export interface Security {
  /** Undefined for unencrypted connections. */
  readonly tls: TlsOptions | undefined;
  /** Undefined if calls contain no token. */
  readonly token?: string | FileSource | undefined;
  /** Whether the token may be sent to other machines without encryption. */
  readonly isTokenExposed?: boolean;
}

/** Options of `connect` for encryption and authentication. */
export interface SecurityOptions {
  /**
   * Certificates for a `tuplets://` URL. Default: the files in the environment variables TUPLET_CA,
   * TUPLET_CERT and TUPLET_KEY, and the name in TUPLET_SERVER_NAME.
   */
  readonly tls?: TlsOptions;
  /**
   * Access token of this client, or a file with it in the first non-empty line. Default:
   * TUPLET_TOKEN, or the file in TUPLET_TOKEN_FILE.
   */
  readonly token?: string | FileSource;
  /**
   * Whether to send the token without encryption, even to other machines. Use this only in networks
   * that encrypt all connections. Default: false, so that `connect` rejects such URLs.
   */
  readonly exposeToken?: boolean;
}
export const securityChecks: Checks<SecurityOptions> = {
  tls: (_, tls) => {
    // Errors must not show the value, which may be a key.
    if (typeof tls !== 'object' || tls === null)
      rejectOption('tls', typeof tls, "an object such as { ca: { file: 'ca.crt' } }");
    checkOptions(tls, tlsChecks);
  },
  token: unchecked,
  exposeToken: checkFlag,
};

/**
 * Returns the certificates and token of a client. Uses environment variables for missing options.
 * Throws INVALID_ARGUMENT.
 */
export function securityOf(
  options: SecurityOptions,
  { addresses, isEncrypted }: Servers,
  environment: NodeJS.ProcessEnv = process.env,
): Security {
  const token = tokenOf(options.token, environment);
  const isTokenExposed = options.exposeToken === true;
  const security = { tls: tlsOf(options.tls, isEncrypted, environment), token, isTokenExposed };
  const exposed = addresses.find((address) => !mayDial(security, address));
  if (exposed === undefined) return security;
  return rejectOption(
    'url',
    `tuplet://${exposed}`,
    'tuplets://… if you use a token, because others could read it on the way; or set exposeToken in a network that encrypts connections',
  );
}

/** Whether the client can connect to an address without exposing its token. */
export function mayDial({ tls, token, isTokenExposed }: Security, address: string): boolean {
  if (tls !== undefined || token === undefined || isTokenExposed === true) return true;
  if (isSocket(address)) return true;
  const host = hostOf(address);
  return host === 'localhost' || host === '::1' || (isIP(host) === 4 && host.startsWith('127.'));
}

/** The host of `host:port`, without the brackets of an IPv6 address. */
export function hostOf(address: string): string {
  return address.slice(0, address.lastIndexOf(':')).replace(/^\[(.*)\]$/, '$1');
}

/** Whether a text can be sent as a token. */
function isToken(text: string): boolean {
  return /^[!-~]+$/.test(text);
}

function tokenOf(
  token: string | FileSource | undefined,
  { TUPLET_TOKEN, TUPLET_TOKEN_FILE }: NodeJS.ProcessEnv,
): string | FileSource | undefined {
  if (token === undefined) {
    if (TUPLET_TOKEN) return tokenOf(TUPLET_TOKEN.trim(), {});
    return TUPLET_TOKEN_FILE ? { file: TUPLET_TOKEN_FILE } : undefined;
  }
  if (typeof token === 'object' && typeof token?.file === 'string') return token;
  if (typeof token === 'string' && isToken(token)) return token;
  // Do not show the value. It may be a token with a typing error.
  return rejectOption('token', typeof token, 'a text without spaces, or { file }');
}

function tlsOf(
  tls: TlsOptions | undefined,
  isEncrypted: boolean,
  environment: NodeJS.ProcessEnv,
): TlsOptions | undefined {
  if (tls === undefined) return isEncrypted ? environmentTls(environment) : undefined;
  if (!isEncrypted) rejectOption('url', 'tuplet://…', 'tuplets://… if you set tls');
  if ((tls.cert === undefined) !== (tls.key === undefined))
    rejectOption('tls', Object.keys(tls), 'an object with both cert and key, or with neither');
  return tls;
}

function environmentTls({
  TUPLET_CA,
  TUPLET_CERT,
  TUPLET_KEY,
  TUPLET_SERVER_NAME,
}: NodeJS.ProcessEnv): TlsOptions {
  if (!TUPLET_CERT !== !TUPLET_KEY)
    rejectOption(
      TUPLET_CERT ? 'TUPLET_KEY' : 'TUPLET_CERT',
      undefined,
      'set, too: a certificate and its key belong together',
    );
  return {
    ...(TUPLET_CA ? { ca: { file: TUPLET_CA } } : {}),
    ...(TUPLET_CERT && TUPLET_KEY
      ? { cert: { file: TUPLET_CERT }, key: { file: TUPLET_KEY } }
      : {}),
    ...(TUPLET_SERVER_NAME ? { serverName: TUPLET_SERVER_NAME } : {}),
  };
}

/** Returns the first non-empty line of a file. Errors never quote the content, because it is secret. */
export function tokenIn(file: string): string {
  const setting = '--token-file, TUPLET_TOKEN_FILE or the SDK option token';
  const token = contentOf({ file }, setting).toString().trim().split(/\s*\n/, 1)[0] ?? '';
  if (isToken(token)) return token;
  throw errorFor(
    'REQUEST_INVALID',
    `${file} must contain a token, without spaces, in its first non-empty line`,
  );
}

type Source = Uint8Array | string | FileSource | undefined;

export function isFile(source: Source): source is FileSource {
  return typeof source === 'object' && 'file' in source;
}

/** `setting` names the options that can contain the path. */
export function contentOf(source: Uint8Array | string | FileSource, setting: string): Buffer {
  if (!isFile(source)) return Buffer.from(source);
  try {
    return readFileSync(source.file);
  } catch (cause) {
    // The error quotes the path. Some programs get the secret itself instead of a path.
    if (looksSecret(source.file))
      throw errorFor(
        'REQUEST_INVALID',
        `expected the path of a file in ${setting}, got a text that looks like a token or a key`,
      );
    const message = `cannot read the file in ${setting}: ${messageOf(cause)}`;
    throw errorFor('REQUEST_INVALID', message, { cause });
  }
}
