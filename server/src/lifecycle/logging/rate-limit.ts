import type { Clock } from '../../base/environment.ts';

/** Log lines that could flood the log are repeated about once in this time, in ms. */
const logRepeatMs = 60_000;
/**
 * How many different lines of this kind are written in that time. Additional ones are only counted.
 */
const logLinesMax = 20;

/** The last written line of a kind, and how many were suppressed since. */
interface Written<Details> {
  atMs: number;
  /** When the newest line arrived, written or not. */
  newestMs: number;
  suppressed: number;
  line: string;
  details: Details;
}

/** The key for all other kinds of lines after `logLinesMax` kinds. */
const others = '';

/**
 * Limits log lines that could flood the log. Writes the first line of each kind at once.
 * Repetitions are written about once per `logRepeatMs`, with the number of suppressed lines.
 */
export class LogRateLimit<Details extends object = object> {
  readonly #clock: Pick<Clock, 'monotonicMs'>;
  readonly #write: (line: string, details: Details) => void;
  /** Sorted by the time of the newest line. */
  readonly #written = new Map<string, Written<Details>>();

  constructor(clock: Pick<Clock, 'monotonicMs'>, write: (line: string, details: Details) => void) {
    this.#clock = clock;
    this.#write = write;
  }

  /** Writes a line, or suppresses and counts it. */
  log(line: string, details: Details): void {
    this.flush();
    const hasPlace = this.#written.has(line) || this.#written.size < logLinesMax;
    const key = hasPlace ? line : others;
    const before = this.#written.get(key);
    const newestMs = this.#clock.monotonicMs();
    if (before === undefined) {
      this.#written.set(key, { atMs: newestMs, newestMs, suppressed: 0, line, details });
      this.#write(line, details);
      return;
    }
    before.suppressed += 1;
    before.newestMs = newestMs;
    before.line = line;
    before.details = details;
    this.#written.delete(key);
    this.#written.set(key, before);
  }

  /**
   * Writes suppressed lines if the oldest of them is due. The newest comes last, so that the log
   * ends with the current state: `full`, then `has room again`.
   */
  flush(): void {
    const nowMs = this.#clock.monotonicMs();
    const isDue = ({ atMs }: Written<Details>): boolean => nowMs - atMs >= logRepeatMs;
    if (![...this.#written.values()].some(isDue)) return;
    for (const [key, written] of this.#written) {
      const { suppressed, line, details, newestMs } = written;
      if (suppressed > 0) {
        this.#write(withNotes(line, suppressed - 1, nowMs - newestMs), details);
        written.atMs = nowMs;
        written.suppressed = 0;
      } else if (isDue(written)) this.#written.delete(key);
    }
  }
}

/** Adds how long ago the line was true, because the log shows the present time. */
function withNotes(line: string, suppressed: number, agoMs: number): string {
  const notes = [
    ...(agoMs < 1_000 ? [] : [`${Math.round(agoMs / 1_000)} s ago`]),
    ...(suppressed === 0 ? [] : [`${suppressed} more since the last such line`]),
  ];
  return notes.length === 0 ? line : `${line} (${notes.join('; ')})`;
}
