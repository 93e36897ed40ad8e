import type { ExecutionContext } from 'ava';
import {
  startTestNode,
  type TestNode,
  type TestNodeOptions,
} from '../../src/lifecycle/test-node.ts';
import { BareClient } from './client.ts';
import { waitForTurn } from './turn.ts';

/** A node and one connection to it; both end with the test. */
export interface GatewayBench {
  readonly node: TestNode;
  readonly client: BareClient;
  /** Opens another connection, which ends with the test. */
  connect(): BareClient;
}

/** Starts a node. */
export async function start(
  t: ExecutionContext,
  options: TestNodeOptions = {},
): Promise<GatewayBench> {
  await waitForTurn(t);
  const node = await startTestNode(options);
  const clients: BareClient[] = [];
  const connect = (): BareClient => {
    const client = new BareClient(node.address);
    clients.push(client);
    return client;
  };
  t.teardown(async () => {
    for (const client of clients) client.close();
    await node.close();
  });
  return { node, client: connect(), connect };
}

/** Runs turns of the event loop, so that pending messages arrive. */
export async function turns(count: number): Promise<void> {
  for (let turn = 0; turn < count; turn += 1)
    await new Promise<void>((resolve) => setImmediate(resolve));
}
