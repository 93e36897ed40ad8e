import { manyMax } from '@tuplet/proto';
import { groupBy } from '../../../base/group-by.ts';
import { originOf, type PartitionId, type SpaceId } from '../../../base/ids.ts';
import type { ClaimsEnded, ClaimsQuery, JoinedClaim } from '../../../schema/gen/coordination.ts';
import type { ClaimKey, SettledClaim } from '../../../schema/gen/log.ts';
import { claimWork } from '../../partition/entry-work.ts';
import { claimExists, waitExists } from '../../partition/jobs/job-life.ts';
import { batches } from '../../partition/store/batches.ts';
import { noRow, type Row } from '../../partition/store/rows.ts';
import type { LeaderContext } from '../context/leader-context.ts';

/** How often a leader looks for joined claims that it should ask about, in ms. */
const pollMs = 500;
/** A leader does not ask about claims younger than this, in ms: most are still in use. */
const youngMs = 1_000;
/**
 * Maximum number of anchors that a leader follows between two polls. Only chains of joined claims
 * need this. The SDK creates none, so this limits the work that another client can cause.
 */
const stepsMax = 10_000;

/**
 * J2: ends claims that have joined another one which has ended. Usually, the worker ends all of them
 * together. If it has crashed instead, only the partition of the other claim knows, so this partition
 * asks.
 */
export class JoinedClaims {
  readonly #context: LeaderContext;
  #pollAtMs = 0;
  /** The rows that it has not looked at yet. It continues there, because there can be very many. */
  #rows: Iterator<Row> = [].values();
  #stepsLeft = stepsMax;

  constructor(context: LeaderContext) {
    this.#context = context;
  }

  tick(): void {
    const { state, nowMs, partition: from, ports } = this.#context;
    if (state.jobs.joined.size === 0 || nowMs < this.#pollAtMs) return;
    this.#pollAtMs = nowMs + pollMs;
    this.#stepsLeft = stepsMax;
    for (const [partition, claims] of this.#claimsToCheck()) {
      if (partition !== from) ports.sendLeader(partition, { kind: 'claims-query', from, claims });
      else this.ended(this.#answerTo(from, claims));
    }
  }

  /** The next joined claims to ask about, at most `manyMax`, by the partition of their anchors. */
  #claimsToCheck(): Map<PartitionId, JoinedClaim[]> {
    const { state, ports } = this.#context;
    const checked: JoinedClaim[] = [];
    const beforeMs = ports.timestampMs() - youngMs;
    const { joined } = state.jobs;
    for (let left = Math.min(joined.size, manyMax); left > 0; left -= 1) {
      let next = this.#rows.next();
      if (next.done === true) {
        this.#rows = joined.values();
        next = this.#rows.next();
      }
      const row = next.value as Row;
      const { anchor, claimedAtMs = 0 } = state.jobs.of(row).claim ?? {};
      if (anchor === undefined || claimedAtMs > beforeMs) continue;
      const claim = { tuple: state.tuples.idOf(row), revision: state.tuples.rows.revision(row) };
      checked.push({ claim, anchor });
    }
    return byPartition(checked);
  }

  /** Answers only if some have ended. An outdated leader may not know the latest claims (L2). */
  asked({ from, claims }: ClaimsQuery): void {
    this.#context.ports.confirm(() => {
      const answer = this.#answerTo(from, claims);
      if (answer.claims.length > 0) this.#context.ports.sendLeader(from, answer);
    });
  }

  #answerTo(from: PartitionId, claims: readonly JoinedClaim[]): ClaimsEnded {
    const { partition } = this.#context;
    return { kind: 'claims-ended', from: partition, claims: this.#ended(from, claims) };
  }

  /**
   * Returns the claims that end. If an anchor can be in a child, or has itself joined a claim of another
   * partition, that partition answers the request.
   */
  #ended(from: PartitionId, claims: readonly JoinedClaim[]): readonly ClaimKey[] {
    const { state, ports } = this.#context;
    const ending = state.outbox.namedTuples();
    const ended: ClaimKey[] = [];
    const onward: (readonly [PartitionId, JoinedClaim])[] = [];
    // Y7: a message that is still on its way may complete the claim.
    for (const { claim, anchor, others = [] } of claims.filter(
      (each) => !ending.has(each.anchor.tuple),
    )) {
      const isGone = state.tuples.rowOf(anchor.tuple) === noRow;
      const [next, ...rest] = isGone ? [...others, ...state.family.heirsOf(anchor)] : [];
      const last = next === undefined ? this.#lastAnchor(claim, anchor) : 'open';
      if (next !== undefined) onward.push([next, { claim, anchor, others: rest }]);
      else if (last === 'none') ended.push(claim);
      else if (last !== 'open') onward.push([originOf(last), { claim, anchor: last }]);
    }
    for (const [partition, asked] of groupBy(onward, ([to]) => to))
      ports.sendLeader(partition, {
        kind: 'claims-query',
        from,
        claims: asked.map(([, each]) => each),
      });
    return ended;
  }

  /**
   * Follows the anchors in this partition, and returns the first one in another. Claims that have joined each
   * other in a ring have no last anchor, and would never end. There, only the request about the
   * newest tuple goes all the way round.
   */
  #lastAnchor(claim: ClaimKey, anchor: ClaimKey): ClaimKey | 'open' | 'none' {
    const { state } = this.#context;
    for (let last = anchor; ; ) {
      if (!claimExists(state, last)) return waitExists(state, last) ? 'open' : 'none';
      const next = state.jobs.of(state.tuples.rowOf(last.tuple)).claim?.anchor;
      if (next?.tuple === claim.tuple && next.revision === claim.revision) return 'none';
      if (next === undefined || this.#stepsLeft === 0) return 'open';
      this.#stepsLeft -= 1;
      const isHere = state.family.isOnlyHolder(next) || state.tuples.rowOf(next.tuple) !== noRow;
      if (!isHere) return claim.tuple < last.tuple ? 'open' : next;
      last = next;
    }
  }

  /** Returns the tuples to the space. The entry skips claims that have ended meanwhile. */
  ended({ claims }: ClaimsEnded): void {
    const { state } = this.#context;
    const bySpace = new Map<SpaceId, SettledClaim[]>();
    for (const claimed of claims) {
      const row = state.tuples.rowOf(claimed.tuple);
      const anchor = claimExists(state, claimed) ? state.jobs.of(row).claim?.anchor : undefined;
      if (anchor === undefined) continue;
      const settlement = { kind: 'release', retryMs: 0 } as const;
      const ended = { ...anchor, settlement, joined: { claims: [claimed] } };
      const space = state.tuples.rows.space(row);
      const others = bySpace.get(space);
      if (others === undefined) bySpace.set(space, [ended]);
      else others.push(ended);
    }
    for (const [space, ended] of bySpace) {
      for (const batch of batches(state.limits, ended, (claim) => claimWork(state, space, claim))) {
        const command = { kind: 'settle', operation: undefined, space, claims: batch } as const;
        this.#context.propose(command, () => undefined);
      }
    }
  }
}

/** Sorts claims by the partition of their anchors. */
function byPartition(claims: readonly JoinedClaim[]): Map<PartitionId, JoinedClaim[]> {
  return groupBy(claims, ({ anchor }) => originOf(anchor));
}
