/** Records one run, checks it at its end, and returns its report. */
import type { PartitionId } from '../src/base/ids.ts';
import type { ClusterMap } from '../src/core/cluster/cluster-map.ts';
import type { PartitionState } from '../src/core/partition/partition-state.ts';
import { checkHistory } from './check/check.ts';
import { type FoundJson, historyOf, type Line, type Violation } from './check/history.ts';
import { Recorder } from './check/recorder.ts';
import { bump, type Counts } from './coverage.ts';
import { judgeLeftovers } from './leftovers.ts';
import type { Tap } from './tap.ts';
import { Trace } from './trace.ts';
import type { PathWatch } from './watch.ts';
import { tupleOf } from './wire.ts';
import { allSpaces } from './workload.ts';

/** The result of a run. */
export interface RunReport {
  readonly seed: number;
  readonly hash: string;
  readonly operations: number;
  readonly events: number;
  readonly virtualMs: number;
  readonly counts: Counts;
  readonly violations: readonly Violation[];
}

/** Callbacks during a run. */
export interface RunListeners {
  /** Called for each noted line, for a replay. */
  readonly print?: (line: string) => void;
  /** Called for each line of the history. */
  readonly history?: (line: Line) => void;
}

/** The state of all partitions, as their leaders have it. */
export interface Seen {
  readonly map: ClusterMap;
  readonly partitions: readonly PartitionId[];
  stateOfPartition(partition: PartitionId): PartitionState;
}

/** The input of the final checks, once all open calls have ended. */
export interface RunEnd {
  /** Undefined: some partition does not serve. */
  readonly seen: Seen | undefined;
  readonly tap: Tap;
  readonly watch: PathWatch;
}

/** See the top of the file. */
export class RunRecord {
  readonly counts: Counts = new Map();
  readonly trace: Trace;
  readonly recorder: Recorder;
  /** The faults of the servers so far, including changes of leaders. */
  faultCount = 0;
  readonly #lines: Line[] = [];
  readonly #violations: Violation[] = [];
  readonly #onLine: ((line: Line) => void) | undefined;

  constructor({ print, history }: RunListeners, nowNs: () => number) {
    this.trace = new Trace(print);
    this.#onLine = history;
    this.recorder = new Recorder(nowNs, (line) => this.#record(line));
  }

  /** Adds a line to the hash. */
  note(line: string): void {
    this.trace.note(line);
  }

  /** Counts a fault or a rare path. */
  count(name: string): void {
    bump(this.counts, name);
  }

  /** Counts a fault and writes it into the history. */
  fault(name: string, forMs = 0, process?: string): void {
    this.count(name);
    this.recorder.fault(name, process === undefined ? { forMs } : { forMs, process });
  }

  /** An unexpected error. */
  bug(error: unknown): void {
    const text = error instanceof Error ? (error.stack ?? error.message) : String(error);
    this.say('invariant', text);
  }

  /** Surveys all spaces, then runs every checker. */
  judge({ seen, tap, watch }: RunEnd): void {
    if (seen === undefined) this.say('liveness', 'some partitions have no leader at the end');
    else {
      for (const partition of seen.partitions) seen.stateOfPartition(partition).verify();
      judgeLeftovers(this, seen);
      tap.compare(seen);
      if (seen.map.lineage.layout > 0) this.recorder.layout(tap.homesIn(seen.map));
      for (const { name } of allSpaces) this.#survey(seen, name);
    }
    if (tap.isBlind) this.count('the observer received no events');
    this.#violations.push(...tap.violations, ...watch.violations);
    const lines = tap.isBlind
      ? this.#lines.filter((line) => !('process' in line) || line.process !== 'observer')
      : this.#lines;
    this.#violations.push(...checkHistory(historyOf(lines)));
    for (const violation of this.#violations) this.note(`violation ${violation.message}`);
  }

  /** The report of the run. */
  report(run: Pick<RunReport, 'seed' | 'events' | 'virtualMs'>): RunReport {
    return {
      ...run,
      hash: this.trace.hash,
      operations: this.recorder.operations,
      counts: this.counts,
      violations: this.#violations,
    };
  }

  /** Reads all tuples of a space from the partitions themselves. */
  #survey(seen: Seen, space: string): void {
    const record = seen.map.space(space);
    if (record === undefined) return;
    const id = this.recorder.invoke('judge', 'survey', { space });
    const found: FoundJson[] = [];
    for (const partition of seen.partitions) {
      const state = seen.stateOfPartition(partition);
      for (let row = state.tuples.oldest(record.id); row >= 0; row = state.tuples.rows.next(row)) {
        const stored = state.tuples.stored(row);
        if (stored.state === 'prepared')
          this.say('intents', `tuple ${stored.id} is still prepared`);
        found.push({
          id: stored.id,
          partition,
          revision: stored.revision,
          deliveries: stored.deliveries,
          leaseEndMs: stored.leaseEndMs ?? null,
          state: stored.state,
          tuple: tupleOf(stored.bytes),
        });
      }
    }
    this.recorder.complete(id, 'ok', { found });
  }

  #record(line: Line): void {
    this.#lines.push(line);
    if (line.kind === 'fault' && line.process === undefined) this.faultCount += 1;
    this.note(JSON.stringify(line));
    this.#onLine?.(line);
  }

  /** Records a violation that a checker of the world found. */
  say(checker: string, message: string): void {
    this.#violations.push({ checker, message, operations: [] });
  }

  /** Whether any violation was found so far. */
  get hasFailed(): boolean {
    return this.#violations.length > 0;
  }
}
