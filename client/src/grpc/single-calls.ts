/** One attempt of a unary call or a server stream, at one server. */
import { clearTimeout, setTimeout } from 'node:timers';
import type { ClientReadableStream, Metadata } from '@grpc/grpc-js';
import { timerMsMax } from '@tuplet/proto';
import { onAbort } from '../calls/on-abort.ts';
import { TupletError } from '../error.ts';
import type { DialedClient } from './dialed-client.ts';
import { errorOfCall } from './errors.ts';
import { asBuffer, plainBytes } from './exchange.ts';

export const connectionLost = 'CONNECTION_LOST';

/**
 * Returns the deadline for grpc-js. A timeout of more than 24 days becomes Infinity, because
 * grpc-js cannot handle it.
 */
function deadlineAfter(timeoutMs: number): number {
  return timeoutMs > timerMsMax ? Number.POSITIVE_INFINITY : Date.now() + timeoutMs;
}

/** The connection broke. The server may still be running. The call can be retried. */
export function lost(message: string, cause?: unknown): TupletError {
  const info = { code: 'UNAVAILABLE', definite: false, retryable: true } as const;
  return new TupletError({ reason: connectionLost, ...info, message, cause });
}

export interface UnaryRequest {
  readonly path: string;
  readonly request: Uint8Array;
  readonly metadata: Metadata;
  readonly timeoutMs: number;
  readonly signal: AbortSignal | undefined;
}

/** Sends a unary call once. */
export function once(client: DialedClient, what: UnaryRequest): Promise<Uint8Array> {
  const { path, request, metadata, timeoutMs, signal } = what;
  return new Promise((resolve, reject) => {
    if (signal?.aborted) {
      reject(TupletError.cancelled(signal.reason));
      return;
    }
    const deadline = { deadline: deadlineAfter(timeoutMs) };
    const abort = (): void => call.cancel();
    const call = client.makeUnaryRequest(
      path,
      asBuffer,
      plainBytes,
      request,
      metadata,
      deadline,
      (error, answer) => {
        unlisten?.();
        if (signal?.aborted) reject(TupletError.cancelled(signal.reason).asIndefinite());
        else if (error !== null) reject(errorOfCall(error));
        else resolve(answer ?? new Uint8Array());
      },
    );
    const unlisten = signal === undefined ? undefined : onAbort(signal, abort);
  });
}

export async function* messagesOf(
  call: ClientReadableStream<Uint8Array>,
  ends: {
    readonly isCancelled: () => boolean;
    readonly errorOf: (error: unknown) => TupletError;
    readonly giveUp: () => void;
    readonly silentMsMax: number | undefined;
  },
): AsyncGenerator<Uint8Array> {
  const { isCancelled, errorOf, giveUp, silentMsMax } = ends;
  // Run the timer only while the loop waits for a message. If the program reads slowly, that does
  // not mean that the server is silent.
  const watch = (): NodeJS.Timeout | undefined =>
    silentMsMax === undefined ? undefined : setTimeout(giveUp, silentMsMax);
  let silent = watch();
  try {
    for await (const bytes of call) {
      clearTimeout(silent);
      yield bytes as Uint8Array;
      silent = watch();
    }
  } catch (error) {
    if (!isCancelled()) throw errorOf(error);
  } finally {
    clearTimeout(silent);
  }
}
