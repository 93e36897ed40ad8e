/** Allows for backlogs in the outboxes of a run, which its tiny batches cause. */
import type { PartitionId } from '../src/base/ids.ts';
import type { RunRecord, Seen } from './run-record.ts';
import type { Scheduler } from './scheduler.ts';

/** Longest wait, in ms. A run must fail if its partitions never stop sending. */
const drainMsMax = 120_000;
/** The wait ends if no outbox has delivered a message for this long, in ms. */
const stalledMs = 2_000;
/** How many round trips the checkers of durations allow for the outcome of a transaction. */
const outcomeTripsMax = 3;

/**
 * Records a fault if the outcome of a transaction is far back in an outbox. Its intents last until it arrives, and
 * calls wait for them (protocol T4).
 */
export function noteDelayedOutcomes(record: RunRecord, seen: Seen | undefined): void {
  const isDelayed = seen?.partitions.some((from) => {
    const { outbox, limits } = seen.stateOfPartition(from);
    const ahead = (to: PartitionId): number =>
      outbox.to(to).findLastIndex(({ resolution }) => resolution !== undefined);
    return outbox.receivers().some((to) => ahead(to) > outcomeTripsMax * limits.batchTuplesMax);
  });
  if (isDelayed) record.fault('outcome behind a backlog');
}

/**
 * Continues a run while its outboxes have messages and deliver some. With batches of one tuple, each event
 * of a named reader needs its own round trip, so their backlog can outlast the quiet phase.
 */
export async function drainOutboxes(
  scheduler: Scheduler,
  seen: () => Seen | undefined,
): Promise<void> {
  let before = '';
  for (let waitedMs = 0; waitedMs < drainMsMax; waitedMs += stalledMs) {
    const oldest = oldestMessages(seen());
    if (oldest === '' || oldest === before) return;
    before = oldest;
    await scheduler.run(scheduler.nowUs + stalledMs * 1000);
  }
}

/** Names the oldest message from each partition to each other one. Empty if there is none. */
function oldestMessages(seen: Seen | undefined): string {
  const names = seen?.partitions.flatMap((from) => {
    const { outbox } = seen.stateOfPartition(from);
    return outbox.receivers().map((to) => `${from}>${to}#${outbox.to(to)[0]?.number}`);
  });
  return names?.join() ?? '';
}
