/** Thrown if a backup cannot be made or used. The message is written for operators. */
export class BackupError extends Error {
  override readonly name = 'BackupError';
}
