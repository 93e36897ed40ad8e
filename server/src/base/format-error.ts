/** The format of this version's data, and the error for data that it cannot read. */

/**
 * The format of data folders, backups and the messages between nodes. All nodes of a cluster must have the same.
 * `schema/test/format.test.ts` fails when it must be raised.
 */
export const dataFormat: number = 29;
/** The oldest format of folders and backups that this version opens: that of 1.0.0-rc.2. */
export const dataFormatMin: number = 27;
/** For messages. */
export const formatsText: string = `formats ${dataFormatMin} to ${dataFormat}`;

/** Whether this version opens folders and backups of a format. */
export function opensFormat(format: unknown): boolean {
  return typeof format === 'number' && format >= dataFormatMin && format <= dataFormat;
}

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

/** Throws FormatError if this version cannot open a file in a data folder. */
export function checkFormat(what: string, found: number, file: string): void {
  if (opensFormat(found)) return;
  const fix = `to keep the data, start the version of tuplet that wrote it, ${exportAdvice}`;
  throw new FormatError({ what, found: `format ${found}`, read: formatsText, file, fix });
}
