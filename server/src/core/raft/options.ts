/** The options of Raft, such as how much a leader sends to a follower before it answers. */
import { assert } from '../../base/assert.ts';
import type { Random } from '../../base/environment.ts';
import { frameBytesMax, logPayloadBytesMax } from '../../base/limits.ts';
import { electionTicks } from './election-timeout.ts';

/**
 * Maximum size of the appends to a follower without an answer, in bytes. Messages of other groups
 * to the same node wait behind them. With 16 MiB on a slow connection, one follower that was
 * catching up prevented other groups from committing for 10 to 17 s.
 */
const inflightAppendBytesMax = 2 * 1_024 * 1_024;
/**
 * Maximum size of the entries in an append, in bytes. Between two appends, other groups can send to
 * the same node.
 */
const appendBytesMax = 256 * 1_024;
/**
 * Maximum number of appends to a follower without an answer. A leader sends one in each turn with
 * new entries.
 */
const inflightAppendsMax = 256;
assert(inflightAppendBytesMax >= appendBytesMax, 'a full append must fit into the limit in flight');
assert(frameBytesMax > logPayloadBytesMax + appendBytesMax, 'an append must fit into a frame');

/** Options of a replica. All limits apply to this one replica. */
export interface RaftOptions {
  /** Source of random numbers, such as election timeouts. */
  readonly random: Random;
  /**
   * A replica starts an election after this many ticks without a message from the leader. Each
   * timeout is a random number between this and twice as many.
   */
  readonly electionTicks: number;
  /**
   * Before an election, ask whether it can be won. A hopeless one then does not change the term
   * (Ongaro 2014 §9.6).
   */
  readonly preVote: boolean;
  /**
   * A leader without a quorum for an election timeout steps down. Replicas that have contact with
   * their leader ignore vote requests (Ongaro 2014 §6.2, §4.2.3).
   */
  readonly checkQuorum: boolean;
  /**
   * Send the commit index with the next entries, or when the caller calls `tellCommits`. A separate
   * append would cost each follower a message, an answer and a turn. Changes of the configuration
   * are an exception: their commit is sent at once.
   */
  readonly lazyCommits: boolean;
  /**
   * Send new entries at once only to the followers that the last commit needed. The others get them in one
   * append when the caller calls `sendDeferred` (thrifty replication: Moraru et al. 2013, §6.2).
   */
  readonly thrifty: boolean;
  /** Maximum size of the entries in an append, in bytes. A larger entry is sent alone. */
  readonly messageBytesMax: number;
  /** Maximum number of appends to a follower without an answer. */
  readonly inflightMessagesMax: number;
  /** Maximum size of these appends, in bytes. At least `messageBytesMax`. */
  readonly inflightBytesMax: number;
}

/** The options of a server. */
export const raftDefaults: Omit<RaftOptions, 'random'> = {
  electionTicks,
  preVote: true,
  checkQuorum: true,
  lazyCommits: false,
  thrifty: false,
  messageBytesMax: appendBytesMax,
  inflightMessagesMax: inflightAppendsMax,
  inflightBytesMax: inflightAppendBytesMax,
};

/** Asserts that the options are consistent. */
export function assertOptions(options: RaftOptions): void {
  assert(options.electionTicks > 1, 'an election timeout must be longer than a tick');
  assert(options.inflightMessagesMax > 0, 'inflightMessagesMax must be positive');
  assert(
    options.inflightBytesMax >= options.messageBytesMax,
    'inflightBytesMax must be at least messageBytesMax',
  );
}
