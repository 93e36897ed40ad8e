/** Splits partitions that stay busy or grow large, and merges those that are small and cold. Runs on the leader of the cluster map. */
import type { Clock } from '../../base/environment.ts';
import type { ClusterMap } from '../../core/cluster/cluster-map.ts';
import { cutText } from '../../core/cluster/describe-cut.ts';
import { mergeCandidates } from '../../core/cluster/plan-merges.ts';
import { type SplitCandidate, splitCandidates } from '../../core/cluster/plan-splits.ts';
import type { Split } from '../../schema/gen/map.ts';
import type { PeerTransport } from '../network/peer-transport.ts';
import type { MapPort } from '../replicas/raft-groups/map-port.ts';
import type { LoadWatch } from './load-watch.ts';

/** Pause before the same partition is asked again for the same reason, in ms. Each attempt can delay its calls. */
const againMs = 8_000;
/** The same for a large partition that can wait. Its leader must scan all its tuples for each attempt. */
const againLargeMs = 60_000;
/** The same after an attempt to merge, which can always wait. */
const againMergeMs = 20_000;

interface LayoutPlannerOptions {
  readonly clock: Clock;
  readonly cluster: ClusterMap;
  readonly planSplit: PeerTransport['planSplit'];
  readonly change: MapPort['change'];
  /** Receives a log line for each split or merge that begins. */
  readonly onPlanned: (message: string) => void;
  /** Called again and again while a partition urgently needs a split, but cannot have one. */
  readonly onBlocked: (message: string) => void;
}

export class LayoutPlanner {
  readonly #options: LayoutPlannerOptions;
  readonly #againAtMs = new Map<string, number>();
  /** When this planner first saw each split. Wall clocks can jump, so ages count from then. */
  readonly #seenMs = new WeakMap<Split, number>();
  #state: 'idle' | 'planning' | 'closed' = 'idle';

  constructor(options: LayoutPlannerOptions) {
    this.#options = options;
  }

  close(): void {
    this.#state = 'closed';
  }

  /** Begins at most one split, or else one merge. */
  async poll(watch: LoadWatch): Promise<void> {
    const { loads, nodes } = watch;
    const { clock, cluster } = this.#options;
    if (this.#state !== 'idle' || loads === 'unknown') return;
    if (cluster.pendingChange !== undefined) return;
    this.#state = 'planning';
    let hasSplit = false;
    for (const candidate of splitCandidates(cluster, loads, nodes)) {
      const key = `${candidate.partition} ${candidate.byLoad} ${candidate.isUseful}`;
      if (
        clock.monotonicMs() < (this.#againAtMs.get(key) ?? 0) ||
        !(candidate.isUseful || candidate.isUrgent)
      )
        continue;
      this.#againAtMs.set(key, clock.monotonicMs() + againMs);
      if (await this.#try(candidate)) {
        watch.expect(candidate.partition, candidate.percent / 100);
        hasSplit = true;
        break;
      }
      if (!candidate.byLoad && !candidate.isUrgent)
        this.#againAtMs.set(key, clock.monotonicMs() + againLargeMs);
      if (this.#state !== 'planning') break;
    }
    if (this.#state === 'planning') this.#state = 'idle';
    if (!hasSplit) this.merge(watch);
  }

  /** Begins at most one merge. Call it after each change of the map, so that the next one need not wait for a round. */
  merge({ loads, nodes }: LoadWatch): void {
    const { clock, cluster, change, onPlanned } = this.#options;
    if (this.#state !== 'idle' || loads === 'unknown' || cluster.pendingChange !== undefined)
      return;
    const nowMs = clock.monotonicMs();
    for (const split of cluster.lineage.splits)
      if (!this.#seenMs.has(split)) this.#seenMs.set(split, nowMs);
    const ageMsOf = (split: Split): number => nowMs - (this.#seenMs.get(split) ?? nowMs);
    for (const { split, cause } of mergeCandidates(cluster, loads, nodes, ageMsOf)) {
      const { parent, child } = split;
      if (nowMs < (this.#againAtMs.get(`${child} merge`) ?? 0)) continue;
      this.#againAtMs.set(`${child} merge`, nowMs + againMergeMs);
      this.#state = 'planning';
      change({ kind: 'begin-merge', child }, ({ kind }) => {
        if (this.#state === 'planning') this.#state = 'idle';
        const what = `partition ${child} (${cutText(cluster, split.cut)})`;
        if (kind !== 'rejected') onPlanned(`merging ${what} into ${parent}: ${cause}`);
      });
      return;
    }
  }

  /** Resolves with whether it has asked the map for the split. */
  async #try({ isUseful, isUrgent, blocker, ...request }: SplitCandidate): Promise<boolean> {
    const { planSplit, change, onPlanned, onBlocked } = this.#options;
    const planned =
      blocker === undefined ? await planSplit(request) : { cut: undefined, text: blocker };
    if (planned?.text === undefined || this.#state === 'closed') return false;
    const { cut, text } = planned;
    const cause = `partition ${request.partition} is too ${request.byLoad ? 'busy' : 'large'}`;
    if (cut === undefined && isUrgent) onBlocked(`${cause}, and ${text}`);
    const dividesTag = cut?.tags?.some(({ hash }) => hash > 0);
    if (cut === undefined || !isUseful || (dividesTag && request.keepsTagsWhole)) return false;
    change({ kind: 'begin-split', parent: request.partition, cut }, (outcome) => {
      if (outcome.kind !== 'rejected') onPlanned(`${cause}: splitting it ${text}`);
      else if (outcome.problem.reason === 'CANNOT_SPLIT')
        onBlocked(`${cause}, and ${outcome.problem.message}`);
    });
    return true;
  }
}
