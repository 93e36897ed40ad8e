import { constants, type Http2Session } from 'node:http2';
import type { Server, ServerInterceptingCall, ServerInterceptor } from '@grpc/grpc-js';
import {
  http2Stream,
  ignoreNewStreams,
  setResetLimit,
  skipPings,
} from '@tuplet/proto/grpc-internals';

/**
 * How many calls a client can cancel at once, and then in each subsequent second. After that, Node.js breaks the
 * connection, as a protection against floods (CVE-2023-44487).
 */
const resetLimit = { streamResetBurst: 10_000, streamResetRate: 1_000 };
/** Earlier versions of Node.js ignore this limit and have a lower one. */
export const hasResetLimit: boolean = Number.parseInt(process.versions.node, 10) >= 24;

/** Lets clients cancel many calls. Call it before the server accepts connections. */
export function limitResets(server: Server): void {
  setResetLimit(server, resetLimit);
}

/**
 * After this many calls that were cancelled in quick succession, a client must continue on a new
 * connection. Node.js breaks a connection after 1,000, and many can be cancelled at once.
 */
const cancelledCallsMax = 500;
/** How many more calls can be cancelled after each second. Node.js allows 33. */
const cancelledCallsASecond = 30;

/** How many cancelled calls of a connection still count, and when the last one was cancelled. */
interface Cancelled {
  count: number;
  atMs: number;
}

/**
 * Only without `hasResetLimit`: asks a client that cancels calls too quickly to continue on a new connection,
 * while open calls finish on the old one. Otherwise Node.js would break the connection, and all its calls
 * would fail. This must be the first interceptor.
 *
 * One case remains: a grpc-js client with keepalive pings cannot send them on the old connection, and
 * ends its open calls there with UNAVAILABLE.
 */
export function cancelledCalls(nowMs: () => number): ServerInterceptor {
  const connections = new WeakMap<Http2Session, Cancelled>();
  return (_method, call) => {
    const stream = http2Stream(call);
    const { session } = stream;
    stream.once('close', () => {
      if (session === undefined || stream.rstCode === constants.NGHTTP2_NO_ERROR) return;
      const cancelled = connections.get(session) ?? { count: 0, atMs: 0 };
      connections.set(session, cancelled);
      if (cancelled.count >= cancelledCallsMax) return;
      const atMs = nowMs();
      const forgotten = ((atMs - cancelled.atMs) * cancelledCallsASecond) / 1_000;
      cancelled.count = Math.max(0, cancelled.count - forgotten) + 1;
      cancelled.atMs = atMs;
      if (cancelled.count >= cancelledCallsMax) drain(session);
    });
    return call as unknown as ServerInterceptingCall;
  };
}

const draining = new WeakSet<Http2Session>();
/** How long it takes at most to send GOAWAY on a working connection, in ms. */
const closeAfterMs = 100;

/** Accepts no more streams on a connection, and closes it when the open ones have ended. */
export function drain(session: Http2Session): void {
  if (session.destroyed || draining.has(session)) return;
  draining.add(session);
  // The operating system tests the connection instead (`client-port.ts`).
  skipPings(session);
  session.goaway();
  // GOAWAY will reject the streams that are already on their way, and the client then resends them.
  ignoreNewStreams(session);
  // Not at once: Node.js would reset each of these streams from within its parser.
  setTimeout(() => session.close(), closeAfterMs).unref();
}
