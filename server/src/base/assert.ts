/**
 * Thrown for a bug in our own code. The process exits, and recovers its state from the log after a
 * restart. Catch it only where the damaged part can be discarded, and pass it to a `BugListener`.
 */
export class InvariantError extends Error {
  override readonly name = 'InvariantError';
}

/**
 * Throws InvariantError if the condition is false, also in production. Messages are constant
 * strings.
 */
export function assert(condition: boolean, message: string): asserts condition {
  if (!condition) throw new InvariantError(message);
}

/** Returns the value. Throws InvariantError if it is missing. */
export function present<T>(value: T | undefined | null, message: string): T {
  if (value === undefined || value === null) throw new InvariantError(message);
  return value;
}

/** Ends a `switch` over a union. If a case is missing, the compiler reports it. */
export function unreachable(value: never): never {
  throw new InvariantError(`unreachable: ${String(value)}`);
}

/** Called for a bug that the node has survived. `effect` tells the operator what has failed. */
export type BugListener = (effect: string, error: unknown) => void;

/** The default `BugListener`, so that tests and the simulator fail at the first bug. */
export const rethrow: BugListener = (_, error) => {
  throw error;
};
