/** Describes data of another version, which this one cannot read. */
interface FormatFound {
  /** What the data is, such as `log entry` or `snapshot`. */
  readonly what: string;
  /** Its format, such as `format 2` or `level 18`. */
  readonly found: string;
  /** The formats that this version reads, such as `levels 16 to 17`. */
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

/** Throws FormatError if data has another format than the only one that this version reads. */
export function checkFormat(what: string, found: number, read: number, file?: string): void {
  if (found === read) return;
  const format = { what, found: `format ${found}`, read: `format ${read}` };
  throw new FormatError(file === undefined ? format : { ...format, file });
}
