/** Asks whether an address has a Tuplet server, and says what to do if it has none. */

import { TupletError } from '../error.ts';
import type { DialedClient } from './dialed-client.ts';
import { pause } from './pause.ts';
import { connectionLost, once, type UnaryRequest } from './single-calls.ts';

export const noAnswer = 'no server answered in time';

/** Why a server cannot be used. Undefined if it can. */
export interface Answered {
  /** Undefined if no server has answered in time. */
  readonly client: DialedClient | undefined;
  readonly why: string | undefined;
}

/** Returns the first answer, or that there was none in time. */
export async function firstOf(
  answers: Iterable<Promise<Answered>>,
  timeoutMs: number,
  signal: AbortSignal,
): Promise<Answered> {
  const over = new AbortController();
  const late = pause(timeoutMs, AbortSignal.any([over.signal, signal]));
  try {
    return await Promise.race([
      ...answers,
      late.then(() => ({ client: undefined, why: noAnswer })),
    ]);
  } finally {
    over.abort();
  }
}

/**
 * Returns why a client cannot use a server. Undefined if a Tuplet server has answered. The request
 * has no name of a space, so the server rejects it. That is enough, because errors of Tuplet have
 * details.
 */
export async function whyNot(
  client: DialedClient,
  call: Omit<UnaryRequest, 'path' | 'request'>,
): Promise<string | undefined> {
  const path = '/tuplet.v1.AdminService/DescribeSpace';
  try {
    await once(client, { ...call, path, request: new Uint8Array() });
    return undefined;
  } catch (error) {
    const { reason, message } = TupletError.from(error);
    if (reason === 'DEADLINE') return noAnswer;
    if (reason !== connectionLost) return undefined;
    // Services without HTTP/2, such as most web servers.
    if (/^Protocol error/.test(message)) return 'another service answered';
    // The server has closed the connection at once.
    return /^Failed to connect/.test(message)
      ? `the server closed the connection${tlsHint}`
      : message;
  }
}

export const startHint = 'correct the URL, or start the server';
/** What fixes the errors that do not end by themselves. */
export const fixes: readonly (readonly [RegExp, string])[] = [
  [/^another service answered/, 'correct the URL'],
  [
    /self.signed|unable to (?:get|verify)/i,
    "set TUPLET_CA or the option `ca` to the CA that signed the server's certificate",
  ],
  [/wrong version number/, 'the server does not use TLS: begin the URL with tuplet://'],
  [/certificate has expired/, "renew the server's certificate"],
  [
    /altnames/,
    "connect to a name in the server's certificate, or set TUPLET_SERVER_NAME or the option `serverName`",
  ],
];

const tlsHint = '; it may require TLS (tuplets://), or be no Tuplet server';
