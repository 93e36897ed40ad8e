/** The summary of many runs, and whether they pass. */
import type { Violation } from './check/history.ts';
import { addCounts, type Counts, type Coverage, nodeCoverage } from './coverage.ts';
import type { RunReport } from './run-record.ts';

/** Number of violations printed; the rest are only counted. */
const shownMax = 20;

/** Summarizes runs. */
export class Totals {
  readonly counts: Counts = new Map();
  readonly violations: { readonly seed: number; readonly violation: Violation }[] = [];
  /** The seeds of one profile do not reach everything, so no minimum applies. */
  readonly #isPartial: boolean;
  readonly #coverage: Coverage;
  seeds = 0;
  operations = 0;
  events = 0;
  virtualMs = 0;
  /** Combines all hashes, independent of the order of runs. */
  hash = 0n;

  constructor(isPartial = false, coverage: Coverage = nodeCoverage) {
    this.#coverage = coverage;
    this.#isPartial = isPartial;
  }

  add(report: RunReport): void {
    this.seeds++;
    this.operations += report.operations;
    this.events += report.events;
    this.virtualMs += report.virtualMs;
    this.hash ^= BigInt(`0x${report.hash}`) * (2n * BigInt(report.seed) + 1n);
    this.hash = BigInt.asUintN(64, this.hash);
    addCounts(this.counts, report.counts);
    for (const violation of report.violations) {
      this.violations.push({ seed: report.seed, violation });
    }
  }

  /** Names of faults and paths that were reached less often than required. */
  get belowFloor(): readonly string[] {
    const floor = this.#floor;
    const { faults, paths } = this.#coverage;
    return [...faults, ...paths].filter((name) => (this.counts.get(name) ?? 0) < floor);
  }

  /** Whether the runs had fewer operations per seed than required, on average. */
  get tooFewOperations(): boolean {
    return this.#floor > 0 && this.operations < this.#coverage.operationsLeast * this.seeds;
  }

  get #floor(): number {
    return this.#isPartial ? 0 : this.#coverage.floorFor(this.seeds);
  }

  get passed(): boolean {
    const reached = this.belowFloor.length === 0 && !this.tooFewOperations;
    return this.violations.length === 0 && reached;
  }

  /** The table, followed by a summary line. */
  text(elapsedMs: number): string {
    const lines: string[] = [];
    const floor = this.#floor;
    const row = (name: string): void => {
      const count = this.counts.get(name) ?? 0;
      const mark = count < floor ? `  below the minimum of ${floor}` : '';
      lines.push(`  ${name.padEnd(46)}${String(count).padStart(9)}${mark}`);
    };
    lines.push('faults');
    for (const name of this.#coverage.faults) row(name);
    lines.push('rare paths that the schedule reached');
    for (const name of this.#coverage.paths) row(name);
    for (const { seed, violation } of this.violations.slice(0, shownMax)) {
      lines.push(`VIOLATION seed ${seed} ${violation.checker}: ${violation.message}`);
    }
    const perMinute = Math.round((this.seeds * 60_000) / Math.max(1, elapsedMs));
    const perSeed = Math.round(this.operations / Math.max(1, this.seeds));
    const hash = this.hash.toString(16).padStart(16, '0');
    const short = this.belowFloor.length;
    lines.push(
      `${this.passed ? 'ok' : 'FAILED'}: ${this.seeds} seeds, ${perSeed} operations per seed, ` +
        `${this.events} events, ${Math.round(this.virtualMs / 1000)} virtual seconds, ` +
        `${perMinute} seeds/minute, ${this.violations.length} violations, ` +
        `${short} counts below their minimum, hash ${hash}`,
    );
    return `${lines.join('\n')}\n`;
  }
}
