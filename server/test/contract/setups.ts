/** The servers that the tests of the contract can run on. */
import type { ExecutionContext } from 'ava';
import type { NodeId } from '../../src/base/ids.ts';
import { tickMs } from '../../src/base/limits.ts';
import { type NodeOptions, type RunningNode, startNode } from '../../src/lifecycle/node.ts';
import type { HandClock, TestedServer } from '../../src/testing.ts';
import { type Churned, churned } from '../layout/churn.ts';
import { setup } from '../setup.ts';
import { Referee, startThreeNodes } from './three-nodes.ts';

/** In real ms. */
const stuckMs = 2_000;

export interface ContractServer extends TestedServer, Pick<RunningNode, 'map' | 'peerTransport'> {
  /** The client addresses of the nodes that lead partitions. Default: `address`. */
  readonly leaderAddresses?: readonly string[];
  readonly freeze?: Churned['freeze'];
}

/** Use it in place of `startNode`. `hand` is the clock of the options, if the test moves it by hand. */
export async function startServer(
  t: ExecutionContext,
  options: NodeOptions,
  hand?: HandClock,
): Promise<ContractServer> {
  if (setup === 'three-nodes') return await startThreeNodes(t, options, hand);
  if (setup !== 'churning') return await startNode(options);
  const logger = new Referee(t).logger(1 as NodeId, options.logger);
  const node = await startNode({ ...options, logger });
  if (hand !== undefined) t.teardown(moveIfStuck(hand));
  return { ...node, ...churned(node) };
}

/**
 * After a split or a merge, a call can wait for a timer, such as the end of a hold. So if a test has not moved its clock for
 * a while, the clock begins to run by itself. Returns a function that ends this.
 */
function moveIfStuck(hand: HandClock): () => void {
  let [seenMs, stillMs] = [hand.monotonicMs(), 0];
  const timer = setInterval(() => {
    stillMs = hand.monotonicMs() === seenMs ? stillMs + tickMs : 0;
    if (stillMs > stuckMs) hand.moveTo(seenMs + tickMs);
    seenMs = hand.monotonicMs();
  }, tickMs);
  return () => clearInterval(timer);
}
