/** The servers that the tests of the contract can run on. The variable CONTRACT_SETUP chooses one. */
import type { ExecutionContext } from 'ava';
import { type NodeOptions, type RunningNode, startNode } from '../../src/lifecycle/node.ts';
import type { HandClock, TestedServer } from '../../src/testing.ts';
import { startChurning } from './churning.ts';
import { startThreeNodes } from './three-nodes.ts';

export interface ContractServer extends TestedServer, Pick<RunningNode, 'map' | 'peerTransport'> {
  /** The client addresses of the nodes that lead partitions. Default: `address`. */
  readonly leaderAddresses?: readonly string[];
}

const setups: Readonly<Record<string, typeof startServer>> = {
  'one-node': (_t, options) => startNode(options),
  'three-nodes': startThreeNodes,
  churning: startChurning,
};

/** Use it in place of `startNode`. `hand` is the clock of the options, if the test moves it by hand. */
export function startServer(
  t: ExecutionContext,
  options: NodeOptions,
  hand?: HandClock,
): Promise<ContractServer> {
  const { CONTRACT_SETUP: name = 'one-node' } = process.env;
  const start = setups[name];
  if (start !== undefined) return start(t, options, hand);
  throw new Error(`CONTRACT_SETUP must be ${Object.keys(setups).join(' or ')}, got ${name}`);
}
