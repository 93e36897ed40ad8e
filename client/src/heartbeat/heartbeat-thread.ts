/**
 * The thread that renews the client's sessions while the event loop of the main thread is blocked
 * (`heartbeat.ts`). It has its own connections during that time. To need little memory, it loads only
 * grpc-js, the contract and a few small files.
 */
import { parentPort, workerData } from 'node:worker_threads';
import { msOfDuration } from '@tuplet/proto';
import { SessionService } from '@tuplet/proto/contract';
import { sharedMs } from '../grpc/clock.ts';
import type { DialedClient } from '../grpc/dialed-client.ts';
import { Dialer } from '../grpc/dialer.ts';
import type { Beat, HeartbeatInput, KeptSession, Renewal } from './heartbeat.ts';
import { sendReceipts } from './send-receipts.ts';

const { path, request, response } = SessionService.methods.keepSession;
const { security, tickMs, renewals } = workerData as HeartbeatInput;
let dialer: Dialer | undefined;
/** The connections, by address. */
const clients = new Map<string, DialedClient>();
/** Sessions whose renewal has no answer yet. */
const asked = new Map<number, { requests: number; nextAtMs: number }>();
let beat: Beat = { atMs: 0, stallTimeoutMs: 0, addresses: [], sessions: [] };
/** Index of the server that has answered last. */
let best = 0;
/** How far the main thread's clock is ahead at least, in ms. In Bun and Deno, each thread starts its own at 0. */
let aheadMs = 0;

function poll(): void {
  const nowMs = sharedMs() + aheadMs;
  const blockedMs = nowMs - beat.atMs;
  if (blockedMs <= 2 * tickMs || blockedMs >= beat.stallTimeoutMs) {
    for (const client of clients.values()) client.hangUp();
    clients.clear();
    asked.clear();
    return;
  }
  for (const kept of beat.sessions) {
    // Renew after a third of the lease, like the engine. An expired session stays expired (S4).
    const leftMs = kept.endsAtMs - nowMs;
    if (leftMs > 0 && leftMs <= (kept.leaseMs * 2) / 3) void renew(kept, nowMs);
  }
}

/**
 * Asks a server to renew a session. If there is no answer within a fifth of the lease, also asks
 * the next one. The first server may only be slow, so its answer still counts.
 */
async function renew({ session, leaseMs }: KeptSession, nowMs: number): Promise<void> {
  const last = asked.get(session) ?? { requests: 0, nextAtMs: nowMs };
  if (nowMs < last.nextAtMs) return;
  const asking = { requests: last.requests + 1, nextAtMs: nowMs + leaseMs / 5 };
  asked.set(session, asking);
  const server = (best + last.requests) % beat.addresses.length;
  const address = beat.addresses[server] ?? '';
  dialer ??= new Dialer(security);
  const client = clients.get(address) ?? dialer.dial(address);
  clients.set(address, client);
  const wallMs = Date.now();
  try {
    const answer = await client.unary(path, request.encode({ sessionId: session }), leaseMs);
    const { lease } = response.decode(answer);
    const grantedMs = lease ? msOfDuration(lease) : 0;
    best = server;
    asked.delete(session);
    // The lease starts when the request was sent (S4).
    renewed({ session, endsAtMs: nowMs + grantedMs, endsAtWallMs: wallMs + grantedMs });
  } catch {
    asking.nextAtMs = 0;
  }
}

function renewed(renewal: Renewal): void {
  const kept = beat.sessions.find(({ session }) => session === renewal.session);
  // A slow server may answer an earlier request later. Keep the longer lease.
  if (kept === undefined || kept.endsAtMs >= renewal.endsAtMs) return;
  kept.endsAtMs = renewal.endsAtMs;
  renewals.postMessage(renewal);
}

// The thread of `last-receipts.ts` also starts here, so that a bundle needs only one more file.
if ('started' in workerData) sendReceipts(workerData);
else {
  parentPort?.on('message', (next: Beat | 'close') => {
    // This ends only the thread.
    if (next === 'close') process.exit();
    beat = next;
    aheadMs = Math.max(aheadMs, next.atMs - sharedMs());
  });
  setInterval(poll, tickMs);
}
