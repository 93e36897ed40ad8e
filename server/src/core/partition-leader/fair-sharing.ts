/**
 * Gives a take the tuples of the tenants with the least work in progress, instead of the oldest
 * ones (semantics 7.11). It only exchanges tuples that the usual search has found. So it never
 * decides whether a take gets a tuple, and needs no log entry.
 */
import {
  equalBytes,
  keyOf,
  matching,
  shapeOf,
  limits as shared,
  type Template,
} from '@tuplet/proto';
import type { SpaceId, TupleId } from '../../base/ids.ts';
import type { Query } from '../../schema/gen/coordination.ts';
import type { FairRule } from '../../schema/gen/map.ts';
import { noRow, type Row } from '../partition/tuples/rows.ts';
import type { RowObserver } from '../partition/tuples/tuple-store.ts';
import { rowBytes, work } from './comparison-budget.ts';
import type { LeaderContext } from './leader-context.ts';
import type { Finder } from './search/finder.ts';
import { FairLine, type FairTag, hasTag } from './search/tenant-queues.ts';

/**
 * Maximum number of templates for which a partition applies a fair rule at the same time. Each needs 8
 * bytes for every ready match.
 */
const fairTemplatesMax = 16;
/** The same for all rules together. Each change of a tuple is passed to all of them. */
const fairTemplatesTotalMax = 256;
/** Maximum number of tenants with their own queue, for all templates of a space in a partition. */
const fairTenantsMax = 32_768;
/** Each template can have this many, even if others have used up the limit. */
const fairTenantsMin = 256;
/** Approximate memory of a tenant's queue, in bytes. */
const tenantBytes = 400;
/** If there are too many templates, one that no take has used for this long makes room, in ms. */
const fairUnusedMs = 10_000;
/**
 * How many new tuples a take sorts by tenant before it chooses. This takes about 4 ms. The
 * templates of a rule share it, because each of them must sort all tuples.
 */
const fairTakeRows = 8_192;

/** The rules of the cluster map with their encoded tags. */
const compiled = new WeakMap<readonly FairRule[], readonly FairTag[]>();
const noRules: readonly FairTag[] = [];

interface RankedLine {
  readonly line: FairLine;
  /** The position of its alternative, or -1 for the whole template. */
  readonly rank: number;
}

/** Keeps a `FairLine` for each template that takes use. */
export class FairSharing implements RowObserver {
  readonly #context: LeaderContext;
  readonly #finder: Finder;
  #lines: readonly RankedLine[] = [];

  constructor(context: LeaderContext, finder: Finder) {
    this.#context = context;
    this.#finder = finder;
  }

  /**
   * Returns the tuples that a take gets instead of its oldest matches. The caller must lock them. `template`
   * is that of the query, or the alternative that `found` matches.
   */
  choose(query: Query, template: Template, found: readonly TupleId[]): readonly TupleId[] {
    const rules = this.#rulesOf(query.space);
    if (rules.length === 0) return found;
    const { state, limits } = this.#context;
    const { tuples } = state;
    // Leave half of the comparison budget to other calls, or they would have to search in later
    // turns.
    const end = work.comparedEnd - limits.comparedBytesMax / 2;
    const lines = new Map<FairTag | undefined, FairLine | undefined>();
    const chosen = new Set<Row>();
    const reserved = new Set<Row>();
    const isFree = (row: Row): boolean => {
      if (this.#finder.isReserved(row, query)) reserved.add(row);
      return !reserved.has(row) && !chosen.has(row) && this.#finder.isFree(row);
    };
    const oldest = found.map((tuple) => tuples.rowOf(tuple));
    let bytes = 0;
    let spare = 0;
    for (const own of oldest) {
      const content = tuples.bytesWith(own, [0]);
      const rule = rules.find((each) => hasTag(content, each));
      if (rule !== undefined && !lines.has(rule)) {
        const line = this.#lineFor(rule, query, template, found.length);
        const rows = fairTakeRows / this.#linesOf(rule).length;
        if (line !== undefined)
          this.#catchUp(line, Math.min(end, matching.bytes + rows * rowBytes));
        lines.set(rule, line);
      }
      let row = lines.get(rule)?.next(isFree, end) ?? noRow;
      if (row === noRow) row = own;
      while (chosen.has(row)) row = oldest[spare++] as Row;
      this.#begin(row);
      bytes += state.answerBytes(row);
      if (bytes > shared.messageBytesMax && chosen.size > 0) {
        this.#giveBack(row);
        break;
      }
      chosen.add(row);
    }
    // A line forgets the tuples that it skips, but workers with `onDead` must still find these.
    for (const row of reserved) for (const line of lines.values()) line?.changed(row);
    if (chosen.size >= Math.min(query.min, found.length))
      return [...chosen].map((row) => tuples.idOf(row)).sort((one, other) => one - other);
    // The chosen tuples are so large that too few fit into an answer.
    for (const row of chosen) this.#giveBack(row);
    for (const row of oldest) this.#begin(row);
    return found;
  }

  /** Call it when a tuple was unlocked. */
  unlocked(tuple: TupleId): void {
    if (this.#lines.length === 0 || this.#context.locks.isLocked(tuple)) return;
    const row = this.#context.state.tuples.rowOf(tuple);
    if (row !== noRow) this.#giveBack(row);
  }

  /** Counts a tuple as work in progress in each line. Hashes its tenant only once per rule. */
  #begin(row: Row): void {
    const space = this.#context.state.tuples.rows.space(row);
    let rule: FairTag | undefined;
    let tenant: number | undefined;
    for (const { line } of this.#lines) {
      if (line.rule.space !== space) continue;
      tenant = line.begin(row, line.rule === rule ? tenant : undefined);
      rule = line.rule;
    }
  }

  #giveBack(row: Row): void {
    const space = this.#context.state.tuples.rows.space(row);
    for (const { line } of this.#lines) if (line.rule.space === space) line.unlocked(row);
  }

  changed(row: Row): void {
    const space = this.#context.state.tuples.rows.space(row);
    for (const { line } of this.#lines) if (line.rule.space === space) line.changed(row);
  }

  removed(row: Row): void {
    const space = this.#context.state.tuples.rows.space(row);
    for (const { line } of this.#lines) if (line.rule.space === space) line.removed(row);
  }

  /** Whether `resume` has work for the next turn. */
  get isBehind(): boolean {
    for (const { line } of this.#lines) if (line.isBehind) return true;
    return false;
  }

  /** Sorts a slice of new tuples by tenant. */
  resume(): void {
    const end = matching.bytes + this.#context.limits.searchSliceRows * rowBytes;
    for (const { line } of this.#lines) this.#catchUp(line, end);
  }

  /** The templates of a space share one limit for tenants, which its budget can lower. */
  #catchUp(line: FairLine, end: number): void {
    if (!line.isBehind || matching.bytes >= end) return;
    const { space } = line.rule;
    let left = Math.min(fairTenantsMax, this.#context.budgets.shareBytes(space) / tenantBytes);
    for (const { line: other } of this.#lines)
      if (other !== line && other.rule.space === space) left -= other.tenants;
    line.catchUp(end, Math.max(fairTenantsMin, left));
  }

  /** Call it at each tick. Drops the lines of rules that have changed, and stale ones. */
  tick(): void {
    if (this.#lines.length === 0) return;
    this.#lines = this.#lines.filter(
      ({ line }) => !line.isStale && this.#rulesOf(line.rule.space).includes(line.rule),
    );
  }

  #rulesOf(space: SpaceId): readonly FairTag[] {
    const rules = this.#context.ports.map.quotas.get(space)?.fair;
    if (rules === undefined) return noRules;
    let tags = compiled.get(rules);
    if (tags === undefined) {
      tags = rules.map(({ tag, by }) => ({ space, tag: keyOf(tag), by }));
      compiled.set(rules, tags);
    }
    return tags;
  }

  /** Undefined if the take has no choice, or if there are too many lines. */
  #lineFor(rule: FairTag, query: Query, template: Template, count: number): FairLine | undefined {
    const rank = query.template.ranked?.indexOf(template) ?? -1;
    const known = this.#lines.find(
      (each) =>
        each.line.rule === rule && each.rank === rank && areEqual(each.line.template, template),
    );
    let line = known?.line;
    if (line === undefined) {
      if (!this.#hasChoice(rule, { ...query, template }, count) || !this.#makeRoom(rule))
        return undefined;
      line = new FairLine(this.#context.state, rule, template);
      this.#lines = [...this.#lines, { line, rank }];
      this.#context.state.tuples.observers.add(this);
    }
    line.usedMs = this.#context.nowMs;
    return line;
  }

  /** False if the template names the tenant, or matches no more tuples than the take gets. */
  #hasChoice({ by }: FairTag, query: Query, count: number): boolean {
    const [only, ...more] = query.template.alternatives;
    if (only !== undefined && more.length === 0 && shapeOf(only).includes(by)) return false;
    return this.#finder.oldest({ ...query, min: count + 1, max: count + 1 })?.isEnough === true;
  }

  #linesOf(rule: FairTag): readonly RankedLine[] {
    return this.#lines.filter(({ line }) => line.rule === rule);
  }

  #makeRoom(rule: FairTag): boolean {
    const own = this.#linesOf(rule);
    if (own.length < fairTemplatesMax && this.#lines.length < fairTemplatesTotalMax) return true;
    const rivals = own.length < fairTemplatesMax ? this.#lines : own;
    const [oldest] = rivals.toSorted((one, other) => one.line.usedMs - other.line.usedMs);
    if (oldest === undefined || oldest.line.usedMs > this.#context.nowMs - fairUnusedMs)
      return false;
    this.#lines = this.#lines.filter((each) => each !== oldest);
    return true;
  }
}

function areEqual(one: Template, other: Template): boolean {
  return (
    one === other || equalBytes(one.bytes, one.start, one.end, other.bytes, other.start, other.end)
  );
}
