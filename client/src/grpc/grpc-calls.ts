/** Calls outside the Exchange stream: unary calls and server streams. */
import { TupletError } from '../base/error.ts';
import { onAbort } from '../base/on-abort.ts';

/** Sends a unary call, and retries it until `timeoutMs` is over. */
export type UnaryCall = (
  path: string,
  request: Uint8Array,
  options: {
    readonly timeoutMs: number;
    readonly signal: AbortSignal | undefined;
    /**
     * Whether the call changes something. Then an error is definite only if no earlier attempt can
     * have succeeded.
     */
    readonly mutates: boolean;
    /** Called before a change is resent that may have succeeded. */
    readonly onDoubt?: (() => void) | undefined;
  },
) => Promise<Uint8Array>;

/** A server stream. Yields messages until it ends, or rejects with TupletError. */
export interface ServerStream extends AsyncIterable<Uint8Array> {
  /** Ends the stream and its iteration. */
  cancel(): void;
}

/** Opens a stream, and cancels it when the loop ends. Rejects with CANCELLED if the signal aborts. */
export async function* readStream(
  open: () => ServerStream,
  signal: AbortSignal | undefined,
): AsyncGenerator<Uint8Array> {
  if (signal?.aborted) throw TupletError.cancelled(signal.reason);
  const stream = open();
  const unlisten = signal && onAbort(signal, () => stream.cancel());
  try {
    yield* stream;
  } finally {
    unlisten?.();
    stream.cancel();
  }
  if (signal?.aborted) throw TupletError.cancelled(signal.reason);
}
