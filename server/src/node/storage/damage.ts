/** Errors for data that the disk lost or changed. The server never serves damaged data. */

/** Where the damage is. */
export interface DamagePlace {
  /** Name of the file in the data folder. */
  readonly file: string;
  /** Offset in the file, in bytes. */
  readonly offset: number;
  /** Number of the frame that should be there, if any. */
  readonly sequence?: number;
}

export const lossAdvice =
  'start with an empty data folder: in a cluster the other nodes send the data, a single node needs a backup (--restore); `tuplet backup --from-folder` saves what is left';

/**
 * Thrown if the log is damaged and acknowledged data may be lost, or if entries are missing. `open`
 * then changes nothing on disk.
 */
export class LogDamaged extends Error {
  override readonly name = 'LogDamaged';
  readonly what: string;
  readonly place: DamagePlace;
  /** The message without the advice. */
  readonly summary: string;
  constructor(what: string, place: DamagePlace, options?: ErrorOptions) {
    const sequence = place.sequence === undefined ? '' : `, frame ${place.sequence}`;
    const summary = `the log is damaged: ${what} (${place.file}, offset ${place.offset}${sequence})`;
    super(`${summary}; nothing was changed; ${lossAdvice}`, options);
    this.what = what;
    this.place = place;
    this.summary = summary;
  }
}

/** Thrown if a file with large tuples or finished jobs is missing or damaged. */
export class FileDamaged extends Error {
  override readonly name = 'FileDamaged';
  constructor(what: string, { file, offset }: DamagePlace) {
    super(`a file is damaged: ${what} (${file}, offset ${offset})`);
  }
}

/** Thrown if a snapshot file is damaged. */
export class SnapshotDamaged extends Error {
  override readonly name = 'SnapshotDamaged';
  readonly place: DamagePlace;
  constructor(what: string, place: DamagePlace) {
    super(`a snapshot is damaged: ${what} (${place.file}, offset ${place.offset})`);
    this.place = place;
  }
}
