/**
 * Computes majorities of votes and of acknowledged entries. A joint configuration has two, and both
 * must agree (Ongaro 2014 §4.3). An empty half always agrees, so the same rule works for all
 * configurations.
 */

/** The acknowledged index of an empty half. */
const everything = Number.POSITIVE_INFINITY;

export type VoteResult = 'pending' | 'won' | 'lost';

/**
 * Returns the highest number that a majority has reached: of acknowledged indexes, or of answered
 * rounds of heartbeats. Groups have only a few voters, so comparing all with all is fast.
 */
export function majorityReached<What extends string>(
  voters: readonly { readonly [Each in What]: number }[],
  what: What,
): number {
  if (voters.length === 0) return everything;
  let highest = 0;
  for (const voter of voters) {
    const value = voter[what];
    if (value <= highest) continue;
    let count = 0;
    for (const other of voters) if (other[what] >= value) count += 1;
    if (count > voters.length / 2) highest = value;
  }
  return highest;
}

/** The result of an election among `voters` with this many granted and rejected votes. */
export function majorityVote(voters: number, granted: number, rejected: number): VoteResult {
  if (voters === 0) return 'won';
  const needed = Math.floor(voters / 2) + 1;
  if (granted >= needed) return 'won';
  return voters - rejected < needed ? 'lost' : 'pending';
}

/** The candidate must win both halves. If it loses one, it has lost. */
export function jointVote(incoming: VoteResult, outgoing: VoteResult): VoteResult {
  if (incoming === 'lost' || outgoing === 'lost') return 'lost';
  return incoming === 'won' && outgoing === 'won' ? 'won' : 'pending';
}
