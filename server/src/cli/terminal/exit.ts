/** Decides the exit code of a command, and explains its error. */
import type { TupletError } from '@tuplet/client';
import { shortMessage } from '@tuplet/proto';
import { exitCodes } from '../../base/exit-codes.ts';

/** The last lines of the help of each command. docs/reference/processes.md lists the same codes. */
export const exitCodesHelp = `
Exit codes:
  0   done
  1   failed; for a server, a restart may help
  2   invalid command line
  3   nothing matched
  4   no answer, or the outcome of the operation is unknown
  78  the server cannot run, and a restart does not help: correct its options, data or certificates`;

/** Thrown for an invalid command line. */
export class UsageError extends Error {}

/** How to fix a system error. The message of the error already names the path or address. */
const systemFixes: ReadonlyMap<unknown, string> = new Map([
  ['ENOENT', 'correct the path, or create the folder first'],
  ['ENOTDIR', 'correct the path: a part of it is a file'],
  ['EACCES', 'change the permissions, or choose another path'],
  ['EPERM', 'change the permissions, or choose another path'],
  ['EROFS', 'choose a path on a writable disk'],
  ['ENOSPC', 'free disk space, or choose another path'],
  ['EADDRINUSE', 'choose another port with --listen'],
]);

/** Not `instanceof`, because servers import this file and start faster without the SDK. */
function isTupletError(error: unknown): error is TupletError {
  return error instanceof Error && error.name === 'TupletError';
}

/** Replaces SDK calls in an error message by the matching command. */
function messageOf({ message, operation }: TupletError): string {
  const text = operation === undefined ? message : message.replace(`${operation}: `, '');
  return text
    .replace(/client\.admin\.createSpace\(.*\)/, '`tuplet space create`')
    .replace(/`?tx\.put`?/, '`tuplet put`');
}

/**
 * Returns the exit code and the message for an error. `isInterrupted`: the user interrupted the
 * command.
 */
export function explain(
  error: unknown,
  isInterrupted = false,
): { readonly code: number; readonly text: string } {
  const isUnknown = isTupletError(error) && !error.definite;
  if (isInterrupted && !isUnknown) return { code: exitCodes.failed, text: 'interrupted' };
  if (error instanceof UsageError)
    return { code: exitCodes.usage, text: shortMessage(error.message) };
  if (!isTupletError(error)) {
    const message = error instanceof Error ? error.message : String(error);
    const fix = systemFixes.get(Object(error).code);
    const text = fix === undefined ? message : `${message}; ${fix}`;
    return { code: exitCodes.failed, text: shortMessage(text) };
  }
  // Some messages of the client already contain this warning.
  const isSaid = !isUnknown || error.message.includes('may have happened');
  const text = `${error.reason}: ${messageOf(error)}${isSaid ? '' : ' (the operation may have happened)'}`;
  if (isUnknown || error.code === 'UNAVAILABLE' || error.code === 'DEADLINE_EXCEEDED') {
    return { code: exitCodes.unavailable, text };
  }
  return { code: error.code === 'INVALID_ARGUMENT' ? exitCodes.usage : exitCodes.failed, text };
}
