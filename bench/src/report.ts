/** Prints results. */
import { arch, cpus, loadavg, release } from 'node:os';
import { type Calibration, calibrate } from './calibrate.ts';

/** Prints a line. */
export function say(text: string): void {
  process.stdout.write(`${text}\n`);
}

/** A calibration in one line. */
function calibrationLine({ cpuMops, cpuShare, syncs, echoes }: Calibration): string {
  const cpu = `cpu ${cpuMops.toFixed(0)} Mops/s (${(cpuShare * 100).toFixed(0)}% of a CPU)`;
  return `${cpu}, ${syncs.toFixed(0)} fdatasyncs/s, ${echoes.toFixed(0)} echoes/s`;
}

/** The machine of a measurement, for the `--json` file. */
export interface Machine {
  readonly node: string;
  readonly cpus: number;
  readonly model: string;
  readonly arch: string;
  readonly kernel: string;
  /**
   * The load average of the last minute. If it exceeds the number of CPUs, other processes were
   * running.
   */
  readonly load: number;
  readonly at: string;
}

/** This machine now. */
export function machine(): Machine {
  const all = cpus();
  return {
    node: process.version,
    cpus: all.length,
    model: all[0]?.model ?? '',
    arch: arch(),
    kernel: release(),
    load: loadavg()[0] ?? 0,
    at: new Date().toISOString(),
  };
}

/** The results of a workload, with the calibrations before and after it. */
export interface Calibrated<Result> {
  readonly before: Calibration;
  readonly after: Calibration;
  readonly result: Result;
}

/** Runs something between two calibrations, and prints both. */
export async function calibrated<Result>(
  folder: string,
  run: () => Promise<Result>,
): Promise<Calibrated<Result>> {
  const before = await calibrate(folder);
  say(`calibration before ${calibrationLine(before)}`);
  const result = await run();
  const after = await calibrate(folder);
  say(`calibration after  ${calibrationLine(after)}`);
  return { before, after, result };
}

/** The longest row of a results file, in characters. A longer value is split into its parts. */
const rowLengthMax = 500;

/** Formats results as JSON with one row per line, which keeps the files short. */
export function jsonRows(value: unknown, indent = ''): string {
  const line = JSON.stringify(value) ?? 'null';
  if (line.length <= rowLengthMax || typeof value !== 'object' || value === null) return line;
  const inner = `${indent} `;
  if (Array.isArray(value)) {
    const rows = value.map((each) => inner + jsonRows(each, inner));
    return `[\n${rows.join(',\n')}\n${indent}]`;
  }
  const rows = Object.entries(value).map(
    ([name, each]) => `${inner}${JSON.stringify(name)}: ${jsonRows(each, inner)}`,
  );
  return `{\n${rows.join(',\n')}\n${indent}}`;
}

/** Formats whether a target was met. */
export function verdict(isMet: boolean): string {
  return isMet ? 'met' : 'MISSED';
}
