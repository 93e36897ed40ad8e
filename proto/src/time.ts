/** Converts milliseconds to durations and timestamps of protobuf, and back. */

/** Seconds and nanoseconds, as in `google.protobuf.Duration` and `Timestamp`. */
export interface SecondsAndNanos {
  readonly seconds: number;
  readonly nanos: number;
}

/**
 * Converts milliseconds, which can be fractional or negative, to a duration. Both parts have the
 * same sign, as protobuf requires.
 */
export function durationOfMs(milliseconds: number): SecondsAndNanos {
  const seconds = Math.trunc(milliseconds / 1_000);
  const nanos = Math.round((milliseconds - seconds * 1_000) * 1_000_000);
  if (Math.abs(nanos) < 1_000_000_000) return { seconds: seconds + 0, nanos: nanos + 0 };
  return { seconds: seconds + Math.sign(nanos), nanos: 0 };
}

/** Converts a duration to milliseconds with a fraction. */
export function msOfDuration(duration: SecondsAndNanos): number {
  return duration.seconds * 1_000 + duration.nanos / 1_000_000;
}

/** Converts milliseconds since 1970 to a timestamp. Its nanoseconds are never negative. */
export function timestampOfMs(milliseconds: number): SecondsAndNanos {
  const seconds = Math.floor(milliseconds / 1_000);
  const nanos = Math.round((milliseconds - seconds * 1_000) * 1_000_000);
  return nanos === 1_000_000_000 ? { seconds: seconds + 1, nanos: 0 } : { seconds, nanos };
}

const unitsMs: Readonly<Record<string, number>> = {
  ms: 1,
  s: 1_000,
  m: 60_000,
  h: 3_600_000,
  d: 86_400_000,
};

/** Converts a text such as `250ms`, `5s`, `1.5m`, `30d` or `0` to ms. Undefined for other texts. */
export function msOfText(text: string): number | undefined {
  if (text === '0') return 0;
  const [, count, unit = ''] = /^(\d+(?:\.\d+)?)(ms|s|m|h|d)$/.exec(text) ?? [];
  return count === undefined ? undefined : Number(count) * (unitsMs[unit] ?? 0);
}

/** At most `max` times within any period of `perMs`. */
export interface Rate {
  readonly max: number;
  readonly perMs: number;
}

/** Parses a text such as `5/s` or `100/10m`. Undefined for other texts. */
export function parseRate(text: string): Rate | undefined {
  const [, count, period = ''] = /^([1-9]\d{0,8})\/(.{1,20})$/.exec(text) ?? [];
  const perMs = Math.round(msOfText(/^[a-z]/.test(period) ? `1${period}` : period) ?? 0);
  return perMs >= 1 ? { max: Number(count), perMs } : undefined;
}

/** Converts such a text to the message Rate. Undefined for other texts. */
export function toRate(text = ''): { count: number; period: SecondsAndNanos } | undefined {
  const rate = parseRate(text);
  return rate && { count: rate.max, period: durationOfMs(rate.perMs) };
}

/** Such as `5/s` or `1/250ms`. Empty if `max` is 0. */
export function rateText({ max, perMs }: Rate): string {
  if (max === 0) return '';
  const [unit, ms] = Object.entries(unitsMs).findLast(([, each]) => perMs % each === 0) ?? [
    'ms',
    1,
  ];
  return `${max}/${perMs === ms ? '' : perMs / ms}${unit}`;
}
