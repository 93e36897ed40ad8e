/**
 * `tuplet/testing`: runs a real node inside your test process. It stores its data in memory, listens
 * on a free loopback port, and its clock only moves when the test moves it.
 *
 * ```ts
 * import { startTestNode } from 'tuplet/testing';
 *
 * const node = await startTestNode();
 * const client = await node.connect();
 * // …
 * await node.advance(10_000); // 10 s leases have expired
 * await node.close(); // also closes the client
 * ```
 */
import { startTestNode as start } from './lifecycle/test-node.ts';
import type { TestNode, TestNodeOptions } from './lifecycle/test-node-api.ts';

export type { TestNode, TestNodeOptions };

/** Starts a test node. */
export function startTestNode(options?: TestNodeOptions): Promise<TestNode> {
  // This keeps the internal options out of the published types.
  return start(options);
}
