/** Lets the outboxes of a run deliver their backlog before the final checks. */
import type { Seen } from './run-record.ts';
import type { Scheduler } from './scheduler.ts';

/** Longest wait, in ms. A run must fail if its partitions never stop sending. */
const drainMsMax = 120_000;
/** The wait ends if no outbox has delivered a message for this long, in ms. */
const stalledMs = 2_000;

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
