import { Durations } from '../../base/duration-histogram.ts';
import type { Clock } from '../../base/environment.ts';
import type { GroupId } from '../../base/ids.ts';
import { CallMeters } from '../api/call-meters.ts';

/**
 * Upper bounds of the histogram's buckets, in seconds: the powers of 2 that etcd uses, and two more
 * for fast disks.
 */
const bounds = [
  0.000_25, 0.000_5, 0.001, 0.002, 0.004, 0.008, 0.016, 0.032, 0.064, 0.128, 0.256, 0.512, 1.024,
  2.048, 4.096, 8.192,
];

/** Counters and histograms that the parts of a node update while it runs. */
export class Meters {
  readonly calls: CallMeters;
  readonly syncs: Durations = new Durations(bounds);
  /** How late the event loop was, once a second. */
  readonly lags: Durations = new Durations(bounds);
  /** The last known leader of each group, how often it has changed, and since when there is none. */
  readonly #leaders = new Map<GroupId, { lead: number; changes: number; lostMs: number }>();
  readonly #clock: Pick<Clock, 'monotonicMs'>;

  constructor(clock: Pick<Clock, 'monotonicMs'>) {
    this.#clock = clock;
    this.calls = new CallMeters(clock);
  }

  /** How often a group got another leader. */
  leaderChanges(group: GroupId): number {
    return this.#leaders.get(group)?.changes ?? 0;
  }

  /** Records the leader of a group. 0: none. Returns how long there was none before, in ms. */
  led(group: GroupId, lead: number): number {
    const nowMs = this.#clock.monotonicMs();
    const known = this.#leaders.get(group) ?? { lead: 0, changes: 0, lostMs: nowMs };
    this.#leaders.set(group, known);
    const { lostMs } = known;
    known.lostMs = lead === 0 ? Math.min(lostMs, nowMs) : Number.POSITIVE_INFINITY;
    if (lead === 0) return 0;
    if (lead !== known.lead) known.changes += 1;
    known.lead = lead;
    return Math.max(0, nowMs - lostMs);
  }
}
