/** Prints tuples as text or JSON, and tables. */
import { metaOf, type Timestamp, type TupleState, type Value, type Writable } from '@tuplet/client';
import { formatTuple } from './format.ts';
import { formatTemplate } from './format-template.ts';
import { valueToJson } from './value-json.ts';

/** The fields of a tuple from the SDK. Its metadata is in `metaOf(tuple)`. */
export type Tuple = readonly unknown[];

/** Output format: `table` for people, `json` (one object per line) for programs. */
export type Format = 'table' | 'json';

/** All states of a tuple, in the order of the columns of `tuplet jobs`. */
export const tupleStates: readonly TupleState[] = [
  'ready',
  'claimed',
  'waiting',
  'delayed',
  'dead',
  'handed',
];

/** Statistics count ready tuples as `queued` if an order or a limit holds them back, and as `records` if they are no jobs. */
export const countedStates = [
  'ready',
  'claimed',
  'waiting',
  'delayed',
  'queued',
  'dead',
  'handed',
  'records',
] as const;

/** Length of a shortened text, in characters. */
const shortLength = 60;

/** Converts a tuple and its metadata to one JSON object. */
export function tupleJson(tuple: Tuple): object {
  const fields = (tuple as readonly Value[]).map(valueToJson);
  const meta = metaOf(tuple);
  if (meta === undefined) return { tuple: fields };
  const { writtenAt: _, leaseEnd, job, ...others } = meta;
  return {
    tuple: fields,
    ...others,
    leaseEnd: instant(leaseEnd),
    ...(job && {
      job: {
        ...job,
        claimedAt: instant(job.claimedAt),
        due: instant(job.due),
        failedAt: instant(job.failedAt),
        wait: waitJson(job.wait),
        steps: job.steps.map(({ name, result, tuples, wait }) => ({
          name,
          result: result === undefined ? undefined : valueToJson(result as Value),
          tuples: tuples?.map((each) => (each as readonly Value[]).map(valueToJson)),
          wait: waitJson(wait),
        })),
      },
    }),
  };
}

function waitJson(
  wait: { readonly template: Uint8Array | undefined } | undefined,
): object | undefined {
  return wait && { ...wait, template: wait.template && formatTemplate(wait.template) };
}

/** Formats a tuple as one line. */
export function showTuple(tuple: Tuple, format: Format): string {
  return format === 'json' ? JSON.stringify(tupleJson(tuple)) : formatTuple(tuple as Writable[]);
}

/** Shortens a tuple or a message to one line of up to `length` characters and an ellipsis. */
export function shortened(text: string, length: number = shortLength): string {
  const line = text.replace(/\s+/g, ' ');
  return line.length > length ? `${line.slice(0, length)}…` : line;
}

/** Formats a timestamp as ISO 8601. Returns null for undefined. */
export function instant(time: Timestamp | undefined): string | null {
  return time === undefined ? null : new Date(time.toMilliseconds()).toISOString();
}

/** Formats rows as a table with headings and aligned columns. */
export function table(heads: readonly string[], rows: readonly (readonly string[])[]): string {
  const widths = heads.map((head, column) =>
    Math.max(head.length, ...rows.map((row) => row[column]?.length ?? 0)),
  );
  const line = (cells: readonly string[]): string =>
    cells
      .map((cell, column) => cell.padEnd(widths[column] ?? 0))
      .join('  ')
      .trimEnd();
  return [line(heads), ...rows.map(line)].join('\n');
}
