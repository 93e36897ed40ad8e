/** Lets clients cancel many calls, and ends their connections without breaking open calls. */
import type { Http2Session } from 'node:http2';
import type { Server } from '@grpc/grpc-js';
import { ignoreNewStreams, setResetLimit, skipPings } from '@tuplet/proto/grpc-internals';

/**
 * How many calls a client can cancel at once, and then in each subsequent second. After that, Node.js breaks the
 * connection, as a protection against floods (CVE-2023-44487).
 */
const resetLimit = { streamResetBurst: 10_000, streamResetRate: 1_000 };

/** Lets clients cancel many calls. Call it before the server accepts connections. */
export function limitResets(server: Server): void {
  setResetLimit(server, resetLimit);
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
