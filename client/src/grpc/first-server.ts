/** Finds the first server of a new client, or says what to do if there is none. */
import { clearTimeout, setTimeout } from 'node:timers';
import { timerMsMax } from '@tuplet/proto';
import { errorFor, TupletError } from '../base/error.ts';
import { backOffMs } from '../engine/back-off.ts';
import { random } from './clock.ts';
import { isSocket } from './cluster-url.ts';
import { type DialedClient, handshakeMs } from './dialed-client.ts';
import type { Dialer } from './dialer.ts';
import { pause } from './pause.ts';

/** If a server has sent nothing for this many ms, the client also tries the next one. */
const dialMs = 1_000;
/** The same for a server that has accepted the TCP connection: it is probably only busy. */
const acceptedMs = 3_000;
/** `connect` says why it waits after this many ms. */
const quietMs = 1_000;

const startHint = 'correct the URL, or start the server';
const othersHint = 'the other servers of the URL have not answered yet';
const openHint = 'check the path, or start `tuplet serve` or a program that opens the folder';
/** What fixes the errors that do not end by themselves. */
const fixes: readonly (readonly [RegExp, string])[] = [
  [/^another service answered/, 'correct the URL'],
  [
    /self.signed|unable to (?:get|verify)/i,
    "set TUPLET_CA or the option `tls.ca` to the CA that signed the server's certificate",
  ],
  [/wrong version number/, 'the server does not use TLS: begin the URL with tuplet://'],
  [/connect EACCES \//, 'only the owner of a folder can connect to it'],
  [/certificate has expired/, "renew the server's certificate"],
  [
    /altnames/,
    "connect to a name in the server's certificate, or set TUPLET_SERVER_NAME or the option `tls.serverName`",
  ],
];

/**
 * Returns the connection to the first Tuplet server that answers. If an address fails or is slow,
 * the next one is added (RFC 8305). Handshakes continue meanwhile, because beginning again would
 * make a busy server even slower.
 *
 * Rejects with CONNECTION_LOST after `timeoutMs`, or as soon as every address has failed in a way
 * that waiting does not fix. Calls `onWaiting` once if it takes long.
 */
export function firstServer(
  addresses: readonly string[],
  dialer: Dialer,
  timeoutMs: number,
  onWaiting: (address: string, reason: string) => void,
): Promise<DialedClient> {
  const over = new AbortController();
  const { signal } = over;
  const hopeless = new Set<string>();
  const failed = new Set<string>();
  let last: { readonly address: string; readonly reason: string } | undefined;
  const tell = (): void =>
    onWaiting(last?.address ?? addresses[0] ?? '', last?.reason ?? 'no server has answered yet');
  const quiet = timeoutMs > quietMs ? setTimeout(tell, quietMs) : undefined;

  return new Promise<DialedClient>((resolve, reject) => {
    function giveUp(what: string): void {
      const reason = last?.reason ?? `no server answered in time; ${startHint}`;
      const message = `${what} to ${addresses.join(', ')}: ${reason}`;
      reject(errorFor('CONNECTION_LOST', message).asDefinite());
    }

    async function keepTrying(address: string, addNext: () => void): Promise<void> {
      for (let attempt = 1; !signal.aborted; attempt += 1) {
        const client = dialer.dial(address);
        if (attempt === 1) void untilSlow(client, signal).then(addNext);
        const why = await whyUnusable(client, attempt * handshakeMs, signal);
        if (signal.aborted) return client.hangUp();
        if (why === undefined) {
          over.abort();
          return resolve(client);
        }
        client.hangUp();
        const fix = fixes.find(([pattern]) => pattern.test(why))?.[1];
        // One node of a cluster can be down although the URL is right.
        const areOthersLeft = failed.add(address).size < new Set(addresses).size;
        const hint = isSocket(address) ? openHint : startHint;
        last = { address, reason: `${why}; ${fix ?? (areOthersLeft ? othersHint : hint)}` };
        if (fix === undefined) hopeless.delete(address);
        else if (hopeless.add(address).size === addresses.length) giveUp('no connection');
        addNext();
        await pause(backOffMs(attempt, random), signal);
      }
    }

    async function addAll(): Promise<void> {
      for (const address of addresses)
        await new Promise<void>((addNext) => keepTrying(address, addNext).catch(reject));
    }

    void addAll();
    // Without a limit, the timer still keeps the process running.
    void pause(timeoutMs, signal).then(() => {
      if (timeoutMs <= timerMsMax) giveUp(`no connection within ${timeoutMs} ms`);
    });
  }).finally(() => {
    clearTimeout(quiet);
    over.abort();
  });
}

/** Waits while a handshake makes progress: another one would only add to the load. */
async function untilSlow(client: DialedClient, signal: AbortSignal): Promise<void> {
  while (!signal.aborted) {
    const before = client.bytesReceived;
    // The random factor spreads clients that start together.
    await pause(dialMs * (1 + Math.random() / 2), signal);
    const isBusy = client.isAccepted && client.ageMs < acceptedMs;
    if (!isBusy && client.bytesReceived === before) return;
  }
}

/**
 * Undefined if a Tuplet server has answered. The request has no name of a space, so the server
 * rejects it. That is enough, because errors of Tuplet have details.
 */
async function whyUnusable(
  client: DialedClient,
  timeoutMs: number,
  signal: AbortSignal,
): Promise<string | undefined> {
  const path = '/tuplet.v1.AdminService/DescribeSpace';
  try {
    await client.unary(path, new Uint8Array(), timeoutMs, signal);
    return undefined;
  } catch (error) {
    const { reason, message } = TupletError.from(error);
    if (reason !== 'CONNECTION_LOST' && reason !== 'DEADLINE') return undefined;
    // Services without HTTP/2, such as most web servers.
    if (/^Protocol error/.test(message)) return 'another service answered';
    if (!/^Failed to connect/.test(message)) return message;
    return 'the server closed the connection; it may require TLS (tuplets://), or be no Tuplet server';
  }
}
