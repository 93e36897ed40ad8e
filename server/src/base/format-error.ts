/** The format of this version's data, and the error for data that it cannot read. */

/**
 * The format of data folders, backups and the messages between nodes. A version reads only its own.
 * `schema/test/format.test.ts` fails when it must be raised.
 */
export const dataFormat: number = 27;

/** Describes data of another version, which this one cannot read. */
interface FormatFound {
  /** What the data is, such as `log entry` or `snapshot`. */
  readonly what: string;
  /** Its format, such as `format 2` or `level 3`. */
  readonly found: string;
  /** The formats that this version reads, such as `levels 1 to 2`. */
  readonly read: string;
  /** Name of the file in the data folder, if known. */
  readonly file?: string;
  /** What the operator can do. It becomes part of the message. */
  readonly fix?: string;
}

/**
 * Thrown if data has a format that this version cannot read. The data is not damaged: the version
 * that wrote it can read it.
 */
export class FormatError extends Error {
  override readonly name = 'FormatError';
  readonly format: FormatFound;

  constructor(format: FormatFound, options?: ErrorOptions) {
    const { what, found, read, file, fix } = format;
    const place = file === undefined ? '' : `${file}: `;
    const advice = fix === undefined ? '' : `; ${fix}`;
    super(`${place}the ${what} has ${found}, this version reads ${read}${advice}`, options);
    this.format = format;
  }
}

/** How data gets from a running cluster of another format to this version. */
export const exportAdvice =
  'run `tuplet export all.ndjson` with that version, then start this version with an empty folder and run `tuplet import all.ndjson`';

/** Throws FormatError if a file in a data folder has another format. */
export function checkFormat(what: string, found: number, file: string): void {
  if (found === dataFormat) return;
  const fix = `to keep the data, start the version of tuplet that wrote it, ${exportAdvice}`;
  throw new FormatError({
    what,
    found: `format ${found}`,
    read: `format ${dataFormat}`,
    file,
    fix,
  });
}
