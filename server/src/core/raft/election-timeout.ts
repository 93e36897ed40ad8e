/** How long a replica waits for its leader before it starts an election (Raft §5.2). */
import type { Random } from '../../base/environment.ts';

/**
 * Minimum election timeout, in ticks. Each timeout is a random number between this and twice as
 * many. A leader without answers from a majority steps down after one to two times as many ticks. A
 * link between two nodes also breaks after this many silent ticks.
 */
export const electionTicks = 10;

/** A timeout in ticks, from `ticksMin` to twice as many. Random timeouts make split votes rare. */
export function randomElectionTicks(ticksMin: number, random: Random): number {
  return ticksMin + Math.floor((random.uint32() * ticksMin) / 2 ** 32);
}
