/** The thread's side of `last-receipts.ts`. It retries until the exit of the program ends it. */
import { setTimeout as pause } from 'node:timers/promises';
import { type AcknowledgeRequest, SessionService } from '@tuplet/proto/contract';
import type { DialedClient } from '../grpc/dialed-client.ts';
import { Dialer } from '../grpc/dialer.ts';
import type { LastReceiptsInput, OwedReceipts } from './last-receipts.ts';

/** A server has this many ms before the next one is asked as well. Each node forwards receipts. */
const nextServerMs = 200;
/** Pause before a server is asked again, in ms. */
const retryMs = 50;

const { path, request, response } = SessionService.methods.acknowledge;

/** Sets `started` at once, and `confirmed` for each client when a server has all its receipts. */
export function sendReceipts({ started, clients }: LastReceiptsInput): void {
  raise(started);
  // If the token file of one client is gone, the others continue.
  void Promise.allSettled(
    clients.map(({ owed, confirmed }) => confirmAll(owed).then(() => raise(confirmed))),
  );
}

async function confirmAll({ security, addresses, requests }: OwedReceipts): Promise<void> {
  const dialer = new Dialer(security);
  const askServer = async (address: string, turn: number): Promise<void> => {
    await pause(turn * nextServerMs);
    const client = dialer.dial(address);
    await Promise.all(requests.map((each) => confirm(client, each)));
  };
  await Promise.any(addresses.map(askServer));
}

async function confirm(client: DialedClient, owed: AcknowledgeRequest): Promise<void> {
  for (;;) {
    const answer = await client.unary(path, request.encode(owed), Infinity).catch(() => undefined);
    if (answer && response.decode(answer).received.length === owed.receipts.length) return;
    await pause(retryMs);
  }
}

function raise(flag: Int32Array): void {
  Atomics.store(flag, 0, 1);
  Atomics.notify(flag, 0);
}
