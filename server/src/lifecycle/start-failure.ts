/** Explains why a server did not start, and how to fix it. */

import { addressOf } from '../base/address.ts';
import { BackupError } from '../base/backup-error.ts';
import { DiskError } from '../base/environment.ts';
import { exitCodes } from '../base/exit-codes.ts';
import { FormatError } from '../base/format-error.ts';
import { LogDamaged, lossAdvice, SnapshotDamaged } from '../node/storage/damage.ts';
import { StartError } from '../node/system/start-error.ts';

export interface StartPlace {
  readonly dataDir: string;
  /** The addresses of each option, such as `--listen`. */
  readonly listens: Readonly<Record<string, string | readonly string[] | undefined>>;
}

/** All addresses, each with its option. */
export function listenEntries(
  listens: StartPlace['listens'],
): readonly (readonly [option: string, address: string])[] {
  return Object.entries(listens).flatMap(([option, addresses = []]) =>
    [addresses].flat().map((address) => [option, address] as const),
  );
}

/**
 * Explains why a server did not start and how to fix it. Returns one line for the operator, and the
 * exit code.
 */
export function explainStart(
  error: unknown,
  place: StartPlace,
): { readonly code: number; readonly text: string } {
  return {
    code: isPermanent(error) ? exitCodes.permanent : exitCodes.failed,
    text: oneLine(listenFailure(error, place) ?? dataFailure(error, place)),
  };
}

/**
 * Whether a restart fails as well until an operator changes something. A restart can help if a port
 * or the folder is in use, the disk is full or has reported an error, or an address is not known yet.
 */
function isPermanent(error: unknown): boolean {
  // The clock of a machine that has just started may still be wrong.
  if (error instanceof StartError) return error.reason !== 'CERTIFICATE_EARLY';
  const ofData = [BackupError, FormatError, LogDamaged, SnapshotDamaged];
  if (ofData.some((each) => error instanceof each)) return true;
  const code = propertyOf(error instanceof DiskError ? error.cause : error, 'code');
  return permanentCodes.has(code);
}

/** Errors of the file system that last until an operator changes the path or its permissions. */
const permanentCodes: ReadonlySet<unknown> = new Set([
  'EACCES',
  'EPERM',
  'EEXIST',
  'ENOENT',
  'ENOTDIR',
  'EROFS',
  'EISDIR',
  'ELOOP',
  'ENAMETOOLONG',
]);

function listenFailure(error: unknown, place: StartPlace): string | undefined {
  const call = propertyOf(error, 'syscall');
  if (call !== 'listen' && call !== 'bind' && call !== 'getaddrinfo') return undefined;
  // A Unix socket has no port.
  if (propertyOf(error, 'port') === -1)
    return `cannot create a Unix socket: ${messageOf(error)}; ${otherFolder}`;
  const [option, listen] = failedListen(error, place.listens);
  switch (propertyOf(error, 'code')) {
    case 'EADDRINUSE':
      return `${listen} is in use by another process; stop it, or choose another address with ${option}`;
    case 'EACCES':
      return `no permission to listen at ${listen}; choose a port above 1023 with ${option}`;
    case 'EADDRNOTAVAIL':
    case 'ENOTFOUND':
    case 'EAI_AGAIN':
      return `${listen} is not an address of this machine; choose another address with ${option}`;
    default:
      return `cannot listen at ${listen}: ${messageOf(error)}; choose another address with ${option}`;
  }
}

/** Returns the option with the address of this error, and the address. */
function failedListen(error: unknown, listens: StartPlace['listens']): readonly [string, string] {
  const [port, host] = [propertyOf(error, 'port'), propertyOf(error, 'address')];
  const hostname = propertyOf(error, 'hostname');
  const all = listenEntries(listens).map(([option, text]) => ({
    option,
    text,
    ...addressOf(text),
  }));
  const found =
    all.find((each) => each.port === port && each.host === host) ??
    // The option has a name, and the error its IP address.
    all.find((each) => each.port === port) ??
    // The name is unknown, so the error has no port.
    all.find((each) => each.host === hostname);
  return [found?.option ?? '--listen', found?.text ?? String(listens['--listen'])];
}

function dataFailure(error: unknown, { dataDir }: StartPlace): string {
  const message = messageOf(error);
  if (error instanceof BackupError) return `cannot restore the backup: ${message}`;
  if (error instanceof DiskError && error.kind === 'locked')
    return `${message}; stop it, or ${otherFolder}`;
  if (error instanceof StartError && elsewhere.has(error.reason)) return message;
  const fix = fixOf(error);
  return `data folder ${dataDir}: ${message}${fix === undefined ? '' : `; ${fix}`}`;
}

const otherFolder = 'choose another folder with --data';

/** How to fix a problem of the data folder. Undefined if its message says that. */
function fixOf(error: unknown): string | undefined {
  if (error instanceof SnapshotDamaged) return lossAdvice;
  if (error instanceof FormatError) {
    if (error.format.fix !== undefined) return undefined;
    return 'start the version of tuplet that wrote it, or lower the level first: `tuplet cluster downgrade`';
  }
  if (error instanceof StartError) return startFixes[error.reason];
  if (!(error instanceof DiskError)) return undefined;
  const code = propertyOf(error.cause, 'code');
  if (code === 'EMFILE' || code === 'ENFILE') return undefined;
  if (error.kind === 'full') return `free disk space, or ${otherFolder}`;
  return diskFixes.get(code) ?? 'check the disk, then start again';
}

/** The messages of these problems contain the place and the fix. */
const elsewhere: ReadonlySet<StartError['reason']> = new Set([
  ...(['KOFFI_MISSING', 'CERTIFICATES', 'CERTIFICATE_EARLY', 'JOIN_REJECTED'] as const),
  'FOLDER_REPLACED',
]);

const replaceNode = 'run `tuplet cluster replace` for this node, and start with an empty folder';

const startFixes: Readonly<Partial<Record<StartError['reason'], string>>> = {
  PARTITIONS_FIXED: `leave --partitions out, or ${otherFolder}`,
  DATA_INCOMPLETE: lossAdvice,
  FILE_MISSING: 'put it back; to continue without its tuples, create an empty file with this name',
  NODE_OTHER: `start it with the --node of its data, or ${otherFolder}`,
  NOT_BOOTSTRAPPED: replaceNode,
  INITIAL_MEMBERS_OTHER: `use the original --initial-members, or ${otherFolder}`,
  NOT_JOINED: 'use the original command, or choose an empty folder with --data',
  EXPELLED: 'start with an empty folder to join as a new node',
  FOLDER_OTHER: 'choose an empty folder with --data',
  DATA_LOST: replaceNode,
  PROCESS_MISSING: `put the missing data back, or ${lossAdvice}`,
};

const permissionFix =
  'give the folder to the user that runs the server, or choose another with --data';
const fileFix = 'there is a file at this path, choose a folder with --data';
const pathFix = 'the folder cannot be created, choose another with --data';

const diskFixes: ReadonlyMap<unknown, string> = new Map([
  ['EACCES', permissionFix],
  ['EPERM', permissionFix],
  ['EEXIST', fileFix],
  ['ENOTDIR', fileFix],
  ['EISDIR', pathFix],
  ['ELOOP', pathFix],
  ['ENAMETOOLONG', pathFix],
  ['ENOENT', pathFix],
  ['EROFS', 'choose a writable folder with --data'],
]);

function propertyOf(error: unknown, name: string): unknown {
  return typeof error === 'object' && error !== null ? Reflect.get(error, name) : undefined;
}

function messageOf(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}

function oneLine(text: string): string {
  return text.replace(/\s+/g, ' ');
}
