/** Divides a limit among partitions, by max-min fairness (protocol G4). */

/** What one partition needs of a limit, in jobs. */
export interface Need {
  readonly used: number;
  /** How many more could begin. */
  readonly jobs: number;
  /** How many more a waiting take needs at once. */
  readonly demand: number;
}

interface Part {
  readonly need: Need;
  share: number;
}

/**
 * Returns a share for each need. Their sum is `limit`. Demands come first, as far as the limit is unused. Then the shares
 * are as equal as the jobs allow. `turn` says which partition comes first where the limit does not suffice for all.
 */
export function divide(limit: number, needs: readonly Need[], turn: number): number[] {
  const parts = needs.map((need): Part => ({ need, share: 0 }));
  const first = turn % parts.length;
  const inTurn = [...parts.slice(first), ...parts.slice(0, first)];
  let unused = needs.reduce((rest, { used }) => rest - used, limit);
  for (const part of inTurn) {
    const { used, demand } = part.need;
    if (demand === 0 || demand > unused) continue;
    part.share = used + demand;
    unused -= demand;
  }
  // Running jobs keep their room. If it counted as free, an unused share could take the place of a demand.
  if (parts.some(({ share }) => share > 0)) for (const part of parts) part.share ||= part.need.used;
  fill(inTurn, limit, ({ used, jobs }) => used + jobs);
  // With a spare share, the next job of a partition need not wait for a round.
  fill(inTurn, limit, () => limit);
  return parts.map(({ share }) => share);
}

/** Raises the lowest shares until their sum is `limit`, but none above its maximum. */
function fill(parts: readonly Part[], limit: number, maxOf: (need: Need) => number): void {
  const shareAt = (level: number, { share, need }: Part): number =>
    Math.max(share, Math.min(level, maxOf(need)));
  const sumAt = (level: number): number =>
    parts.reduce((sum, part) => sum + shareAt(level, part), 0);
  let level = 0;
  for (let step = 2 ** Math.floor(Math.log2(limit)); step >= 1; step /= 2)
    if (sumAt(level + step) <= limit) level += step;
  let rest = limit - sumAt(level);
  for (const part of parts) {
    const share = shareAt(level, part);
    const more = Math.min(rest, shareAt(level + 1, part) - share);
    part.share = share + more;
    rest -= more;
  }
}
