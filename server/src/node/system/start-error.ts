/** Shown if an operator restores the same backup again. */
export const restoredBefore =
  '--restore changed nothing: this folder already has the data of that backup';

/**
 * Thrown if a host cannot start with this data folder and these options. The operator must change
 * something.
 */
export class StartError extends Error {
  override readonly name = 'StartError';
  readonly reason:
    | 'PARTITIONS_FIXED'
    | 'PARTITIONS_RANGE'
    | 'DATA_INCOMPLETE'
    | 'NODE_OTHER'
    | 'INITIAL_MEMBERS_OTHER'
    | 'NOT_BOOTSTRAPPED'
    | 'NOT_JOINED'
    | 'EXPELLED'
    | 'JOIN_REJECTED'
    | 'DATA_LOST'
    | 'FILE_MISSING'
    | 'PROCESS_MISSING'
    | 'KOFFI_MISSING'
    | 'FOLDER_OTHER'
    | 'FOLDER_REPLACED'
    | 'CERTIFICATES'
    | 'CERTIFICATE_EARLY'
    | 'BACKUP_OTHER';

  constructor(reason: StartError['reason'], message: string, options?: ErrorOptions) {
    super(message, options);
    this.reason = reason;
  }
}
