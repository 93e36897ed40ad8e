/** The HTTP server of `tuplet console`: sends the page, and answers its calls. */
import { once } from 'node:events';
import { readFile } from 'node:fs/promises';
import type { IncomingMessage, ServerResponse } from 'node:http';
import { text as textOf } from 'node:stream/consumers';
import { gzipSync } from 'node:zlib';
import { explain } from '../terminal/exit.ts';
import { printable } from '../terminal/terminal.ts';
import type { WantedEvents } from './api.ts';
import type { Authenticator } from './authentication.ts';
import { changingCalls } from './calls.ts';
import { sendEvents } from './events.ts';
import type { UserSession } from './user-session.ts';

export interface ConsoleOptions {
  readonly host: string;
  readonly port: number;
  readonly isReadOnly: boolean;
}

export interface RunningConsole {
  /** The address to open in a browser. It can contain a token. */
  readonly url: string;
  close(): Promise<void>;
}

interface Answer {
  readonly status?: number;
  /** Whether the body is compressed with gzip. */
  readonly isPacked?: boolean;
  readonly type: string;
  readonly body: string | Uint8Array;
}

/** The page only loads its own files, runs no inline scripts, and cannot be framed. */
const headers = new Map([
  [
    'Content-Security-Policy',
    "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src data:; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'",
  ],
  ['Cache-Control', 'no-store'],
  ['Cross-Origin-Opener-Policy', 'same-origin'],
  ['Cross-Origin-Resource-Policy', 'same-origin'],
  ['Referrer-Policy', 'no-referrer'],
  ['X-Content-Type-Options', 'nosniff'],
]);
/** Built by `npm run build`. */
const pageFolder = new URL('./page/', import.meta.url);
const pageFiles = {
  'index.html': 'text/html',
  'main.js': 'text/javascript',
  'style.css': 'text/css',
};
/** Maximum size of a request: a selection of 1,000 tuples needs less than a tenth. */
const requestBytesMax = 1_000_000;
/** Maximum size of a request of strangers. Larger than any token. */
const loginBytesMax = 20_000;

/**
 * Maximum number of streams of a user. Browsers open six connections to a host, and need some for
 * calls.
 */
const streamsMax = 4;

/** `close` also closes the authenticator. Rejects if the port is in use. */
export async function startConsole(
  authenticator: Authenticator,
  files: PageFiles,
  { host, port, isReadOnly }: ConsoleOptions,
): Promise<RunningConsole> {
  const server = authenticator.createServer((request, response) => {
    response.setHeaders(headers);
    const { pathname, searchParams } = addressIn(request);
    const name = /^\/api\/(\w+)$/.exec(pathname)?.[1];
    if (!authenticator.isOwn(request)) reject(response, 403, authenticator.advice);
    // Each state of the page has its own address, so the page answers to all of them.
    else if (name === undefined) send(response, files.get(pathname) ?? files.get('/index.html'));
    else if (name === 'login' || name === 'logout')
      void answer(
        request,
        response,
        (args) => enter(authenticator, { name, args, request, response }),
        loginBytesMax,
      );
    else {
      const given = request.headers.authorization?.slice('Bearer '.length);
      const session = authenticator.findSession(request, given ?? searchParams.get('token') ?? '');
      if (session === undefined)
        reject(response, 401, authenticator.logins === undefined ? authenticator.advice : 'log in');
      else if (isReadOnly && changingCalls.has(name))
        reject(response, 403, 'the console was started with --read-only');
      else serve(session, name, { query: searchParams, request, response });
    }
  });
  server.listen(port, host);
  await once(server, 'listening');
  const address = server.address();
  return {
    url: authenticator.url(
      host,
      typeof address === 'object' && address !== null ? address.port : port,
    ),
    close: async () => {
      server.close();
      server.closeAllConnections();
      await once(server, 'close');
      await authenticator.close();
    },
  };
}

interface Exchange {
  readonly request: IncomingMessage;
  readonly response: ServerResponse;
}

function serve(
  { client, feed, calls, streams, ended }: UserSession,
  name: string,
  { query, request, response }: Exchange & { readonly query: URLSearchParams },
): void {
  if (name === 'feed') {
    // The browser then opens its stream again, and learns that it has to log in.
    ended?.addEventListener('abort', () => response.destroy(), { signal: endOf(response) });
    takeTurn(streams, response);
    const send = sender(response);
    response.once('close', feed.follow(send));
    if (query.has('space'))
      void sendEvents(
        client,
        wantedIn(request, query),
        (news, id) => send(news, { id }),
        endOf(response),
      );
  } else if (!Object.hasOwn(calls, name)) reject(response, 404, `unknown call ${name}`);
  else void answer(request, response, calls[name as keyof typeof calls]);
}

/**
 * Ends the oldest stream of a user if there are too many. Its browser soon opens it again, which ends
 * the next one.
 */
function takeTurn(streams: Set<ServerResponse>, response: ServerResponse): void {
  streams.add(response);
  response.once('close', () => streams.delete(response));
  const [oldest] = streams;
  if (oldest === undefined || streams.size <= streamsMax) return;
  streams.delete(oldest);
  oldest.end();
}

/** Logs a user in or out. */
async function enter(
  { logins }: Authenticator,
  {
    name,
    args,
    request,
    response,
  }: Exchange & { readonly name: 'login' | 'logout'; readonly args: { readonly token: string } },
): Promise<void> {
  if (logins === undefined) throw new Error('this console has no users');
  const left = await logins.remove(request);
  const found =
    name === 'logout'
      ? { cookie: left }
      : await logins.add(String(args.token), request.socket.remoteAddress ?? '');
  if ('cookie' in found) response.setHeader('Set-Cookie', found.cookie);
  else reject(response, found.status, found.error);
}

/** The files of the page, by their path. */
export type PageFiles = ReadonlyMap<string, Answer>;

/** Rejects if the page is not built. */
export async function readPage(): Promise<PageFiles> {
  const files = Object.entries(pageFiles).map(async ([name, type]) => {
    const body = await readFile(new URL(name, pageFolder)).catch(() => {
      throw new Error('the page of the console is not built: run `npm run build`');
    });
    const page = { type: `${type}; charset=utf-8`, isPacked: true, body: gzipSync(body) };
    return [`/${name}`, page] as const;
  });
  return new Map(await Promise.all(files));
}

function addressIn({ url = '/' }: IncomingMessage): URL {
  return new URL(URL.canParse(url, 'http://console') ? url : '/', 'http://console');
}

/** Answers with the result of `call`, unless it has sent an answer itself. */
async function answer(
  request: IncomingMessage,
  response: ServerResponse,
  call: (args: never) => Promise<unknown>,
  bytesMax = requestBytesMax,
): Promise<void> {
  if (request.method !== 'POST') return reject(response, 405, 'use POST');
  if (!(Number(request.headers['content-length'] ?? Number.NaN) <= bytesMax))
    return reject(response, 413, `a request can have up to ${bytesMax} bytes`);
  try {
    const result = await call(JSON.parse(await textOf(request)) as never);
    if (!response.writableEnded)
      send(response, { type: 'application/json', body: jsonOf(result ?? null) });
  } catch (error) {
    reject(response, 400, explain(error).text);
  }
}

function reject(response: ServerResponse, status: number, error: string): void {
  send(response, { status, type: 'application/json', body: jsonOf({ error }) });
}

function send(response: ServerResponse, found: Answer | undefined): void {
  if (found?.isPacked === true) response.setHeader('Content-Encoding', 'gzip');
  response.writeHead(found?.status ?? 200, { 'Content-Type': found?.type });
  response.end(found?.body);
}

/**
 * Returns a function that sends a sample, or the events up to a position. It returns false, and sends
 * nothing, if the page has fallen behind.
 */
function sender(
  response: ServerResponse,
): (news: object, events?: { readonly id: string | undefined }) => boolean {
  response.writeHead(200, { 'Content-Type': 'text/event-stream' });
  return (news, events) => {
    if (response.writableNeedDrain) return false;
    const kind = events === undefined ? '' : 'event: events\n';
    const id = events?.id === undefined ? '' : `id: ${events.id}\n`;
    response.write(`${kind}${id}data: ${jsonOf(news)}\n\n`);
    return true;
  };
}

function endOf(response: ServerResponse): AbortSignal {
  const end = new AbortController();
  response.once('close', () => end.abort());
  return end.signal;
}

function wantedIn({ headers }: IncomingMessage, query: URLSearchParams): WantedEvents {
  const [id, start] = [query.get('id'), query.get('from')];
  // The browser sends this header after a lost connection.
  const from = headers['last-event-id']?.toString() ?? start;
  return {
    space: query.get('space') ?? 'default',
    template: query.get('template') ?? '',
    ...(id !== null && { id: Number(id) }),
    ...(from !== null && { from }),
  };
}

/** Escapes control characters and characters that reorder text, as the command line does. */
function jsonOf(value: unknown): string {
  return JSON.stringify(value, (_, each: unknown) =>
    typeof each === 'string' ? printable(each) : each,
  );
}
