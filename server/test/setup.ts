/** The variable TEST_SETUP chooses the servers for the suites of the contract, of conformance and of the guides. */

/** The number of initial partitions in each setup. */
const partitionsIn = { 'one-node': 16, 'one-partition': 1, 'three-nodes': 16, churning: 2 };

const { TEST_SETUP: name = 'one-node' } = process.env;
if (!(name in partitionsIn))
  throw new Error(`TEST_SETUP must be ${Object.keys(partitionsIn).join(' or ')}, got ${name}`);

export const setup = name as keyof typeof partitionsIn;
export const initialPartitions: number = partitionsIn[setup];
