/**
 * The thread that renews the client's sessions while the event loop of the main thread is blocked
 * (`heartbeat.ts`). It has its own connection during that time. To need little memory, it loads only
 * grpc-js, the contract and a few small files.
 */
import { parentPort, workerData } from 'node:worker_threads';
import { SessionService } from '@tuplet/proto/contract';
import type { DialedClient } from '../grpc/dialed-client.ts';
import { Dialer } from '../grpc/dialer.ts';
import type { Security } from '../grpc/security.ts';
import { HeartbeatMemory, type KeptSession, sharedMs } from './shared-memory.ts';

/** The thread's input at the start. Later it gets new lists of addresses as messages. */
export interface HeartbeatInput {
  readonly memory: SharedArrayBuffer;
  readonly addresses: readonly string[];
  readonly security: Security;
  /** How often the thread checks the main thread, and how often that reports, in ms. */
  readonly tickMs: number;
  readonly keepsPerLease: number;
}

const { keepSession } = SessionService.methods;

const input = workerData as HeartbeatInput;
const memory = new HeartbeatMemory(input.memory);
const dialer = new Dialer(input.security);
let addresses = input.addresses.filter((address) => dialer.mayDial(address));
/** Index of the server that has answered last. */
let best = 0;
/** The connections, by address. */
const clients = new Map<string, DialedClient>();
/** Sessions whose renewal has no answer yet. */
const asked = new Map<number, { requests: number; nextAtMs: number }>();

function poll(): void {
  const nowMs = sharedMs();
  const isBlocked = nowMs - memory.turnedAtMs > 2 * input.tickMs;
  if (!isBlocked || nowMs >= memory.stallsAtMs) {
    hangUp();
    return;
  }
  for (const each of memory.sessions()) {
    const dueAtMs = each.endsAtMs - each.leaseMs * (1 - 1 / input.keepsPerLease);
    // S4: an expired session stays expired.
    if (nowMs >= dueAtMs && nowMs < each.endsAtMs) renew(each, nowMs);
  }
}

function hangUp(): void {
  for (const client of clients.values()) client.hangUp();
  clients.clear();
  asked.clear();
}

/**
 * Asks a server to renew a session. If there is no answer within a fifth of the lease, also asks
 * the next one. The first server may only be slow, so its answer still counts.
 */
function renew(kept: KeptSession, nowMs: number): void {
  const last = asked.get(kept.session) ?? { requests: 0, nextAtMs: nowMs };
  if (nowMs < last.nextAtMs) return;
  const asking = { requests: last.requests + 1, nextAtMs: nowMs + kept.leaseMs / 5 };
  asked.set(kept.session, asking);
  const server = (best + last.requests) % addresses.length;
  const sent = { atMs: sharedMs(), atWallMs: Date.now() };
  clientOf(addresses[server] ?? '').makeUnaryRequest(
    keepSession.path,
    requestOf,
    leaseMsOf,
    kept.session,
    dialer.metadata(),
    { deadline: sent.atWallMs + kept.leaseMs },
    (error, leaseMs) => {
      if (error === null && leaseMs !== undefined) {
        best = server;
        asked.delete(kept.session);
        memory.renewed(kept, sent, leaseMs);
      } else asking.nextAtMs = 0;
    },
  );
}

function clientOf(address: string): DialedClient {
  const client = clients.get(address) ?? dialer.dial(address);
  clients.set(address, client);
  return client;
}

function requestOf(sessionId: number): Buffer {
  return Buffer.from(keepSession.request.encode({ sessionId }));
}

function leaseMsOf(answer: Buffer): number {
  const { lease } = keepSession.response.decode(answer);
  return lease ? lease.seconds * 1_000 + lease.nanos / 1_000_000 : 0;
}

parentPort?.on('message', (learned: readonly string[]) => {
  addresses = learned.filter((address) => dialer.mayDial(address));
});
setInterval(poll, input.tickMs);
