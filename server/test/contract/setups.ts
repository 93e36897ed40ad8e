/** The servers that the tests of the contract can run on. */
import type { ExecutionContext } from 'ava';
import { tickMs } from '../../src/base/limits.ts';
import { type NodeOptions, type RunningNode, startNode } from '../../src/lifecycle/node.ts';
import type { HandClock, TestedServer, TestNode } from '../../src/lifecycle/test-node.ts';
import { type Churned, churned } from '../layout/churn.ts';
import { setup } from '../setup.ts';
import { startThreeNodes } from './three-nodes.ts';

/** In real ms. */
const stuckMs = 2_000;
/** Elections move the clock too, by up to this many ms. */
const electionMsMax = 200;

export interface ContractServer extends TestedServer, Pick<RunningNode, 'map' | 'peerTransport'> {
  /** The client addresses of the nodes that lead partitions. Default: `address`. */
  readonly leaderAddresses?: readonly string[];
  readonly withoutChurn?: Churned['withoutChurn'];
  readonly tryChange?: Churned['tryChange'];
}

interface ServerOptions {
  readonly needsOneNode?: boolean;
  readonly needsOneLayout?: boolean;
  /** Gets what a cluster logs as an error. By default, the test fails. */
  readonly onFailure?: (message: string) => void;
}

/** Use it in place of `startNode`. `hand` is the clock of the options, if the test moves it by hand. */
export async function startServer(
  t: ExecutionContext,
  options: NodeOptions,
  hand?: HandClock,
  { needsOneNode = false, needsOneLayout = false, onFailure = failing(t) }: ServerOptions = {},
): Promise<ContractServer> {
  const isCluster = !needsOneNode && (setup === 'three-nodes' || setup === 'churning');
  // `withoutChurn` could not delay the merges and hand-overs that a cluster begins by itself.
  const followsLoad = setup !== 'churning';
  const server = await (isCluster
    ? startThreeNodes(onFailure, options, hand, { followsLoad })
    : startNode(options));
  if (setup !== 'churning' || needsOneLayout) return server;
  if (hand !== undefined) t.teardown(moveIfStuck(hand));
  return { ...server, ...churned(server) };
}

/**
 * A partition that splits or merges acts late on its deadlines (semantics 6.17), but tests check the time to the tick. So
 * this node finishes such a change at the beginning of `advance`, and begins the next one after it.
 */
export function punctual(node: TestNode, { map, withoutChurn }: ContractServer): TestNode {
  if (withoutChurn === undefined) return node;
  const advance = async (ms: number): Promise<void> => {
    let leftMs = ms;
    await node.advance(0);
    for (; map.pendingChange !== undefined && leftMs >= tickMs; leftMs -= tickMs)
      await node.advance(tickMs);
    await node.advance(leftMs);
  };
  return { ...node, advance: (ms) => withoutChurn(() => advance(ms)) };
}

/** Returns a function with which a node can fail a test. */
export function failing(t: ExecutionContext): (message: string) => void {
  return (message) => {
    try {
      t.fail(message);
    } catch {
      // AVA throws to end the test, but the caller is a node. The test may wait for a lost answer.
      t.timeout(1);
    }
  };
}

/**
 * After a split or a merge, a call can wait for a timer, such as the end of a hold. So if a test has not moved its clock for
 * a while, the clock begins to run by itself. Returns a function that ends this.
 */
function moveIfStuck(hand: HandClock): () => void {
  let [seenMs, stillMs] = [hand.monotonicMs(), 0];
  const timer = setInterval(() => {
    stillMs = hand.monotonicMs() < seenMs + electionMsMax ? stillMs + tickMs : 0;
    if (stillMs > stuckMs) hand.moveTo(hand.monotonicMs() + tickMs);
    seenMs = hand.monotonicMs();
  }, tickMs);
  return () => clearInterval(timer);
}
