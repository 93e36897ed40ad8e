/**
 * Paces the requests that follow a broken stream, and finds one that breaks every stream (thresholds.md).
 * A proxy can limit the bytes of a whole stream. If each new stream repeated all open requests at once,
 * it would break again before the first answer.
 */
import { errorRow } from '@tuplet/proto';
import { errorFor, type TupletError } from '../base/error.ts';

/** A paced stream waits for answers after this many bytes. As in TCP, each round trip doubles that. */
export const firstBytes = 16_384;
/** Pacing ends after this many ms, so that a partition without a leader does not block the others. */
const pacedMs = 2_000;
/** A request fails after it has broken this many streams. Fewer could be a coincidence. */
const breaksMax = 5;
/** If a stream outlives a request by this many ms, that request has not broken it. */
const suspectedMs = 30_000;

export interface PacedRequest {
  readonly requestBytes: number;
  /** How many streams it has broken since its last answer. */
  breaks: number;
}

/** Follows the successive streams of one sender. */
export class SlowStart<Request extends PacedRequest> {
  /** Whether the previous stream ended with more than 16 KiB unanswered. */
  isPaced = false;
  #sentBytes = 0;
  #answeredBytes = 0;
  #firstSentMs = 0;
  /** An open request that is far larger than all that this stream had carried before. */
  #suspect: Request | undefined;

  get pacedUntilMs(): number {
    return this.#firstSentMs + pacedMs;
  }

  /** Returns whether a request can be sent now. If so, counts it as sent. */
  admit(request: Request, nowMs: number): boolean {
    if (this.#sentBytes === 0) this.#firstSentMs = nowMs;
    if (this.isPaced) {
      if (nowMs >= this.pacedUntilMs) this.isPaced = false;
      else if (this.#sentBytes >= firstBytes + 2 * this.#answeredBytes) return false;
      else if (request.requestBytes > Math.max(firstBytes, 4 * this.#sentBytes))
        this.#suspect = request;
    }
    this.#sentBytes += request.requestBytes;
    return true;
  }

  answered(request: Request): void {
    request.breaks = 0;
    this.#answeredBytes += request.requestBytes;
    if (request === this.#suspect) this.#suspect = undefined;
  }

  /** The other side has ended the stream. Returns a request that must not be sent again. */
  blame(error: TupletError, nowMs: number): Request | undefined {
    const suspect = this.#suspect;
    if (suspect === undefined || error.reason !== 'CONNECTION_LOST') return undefined;
    suspect.breaks = nowMs - this.#firstSentMs < suspectedMs ? suspect.breaks + 1 : 0;
    return suspect.breaks >= breaksMax ? suspect : undefined;
  }

  /** Call it after each stream. */
  restart(): void {
    // A server that could not be reached says nothing about the requests.
    if (this.#sentBytes === 0) return;
    this.isPaced = this.#sentBytes - this.#answeredBytes > firstBytes;
    this.#sentBytes = 0;
    this.#answeredBytes = 0;
    this.#suspect = undefined;
  }
}

export function undeliverable({ requestBytes }: PacedRequest, cause: TupletError): TupletError {
  const { action } = errorRow('REQUEST_UNDELIVERABLE');
  const message = `a request of ${requestBytes} bytes broke ${breaksMax} streams (${cause.message}). ${action}`;
  return errorFor('REQUEST_UNDELIVERABLE', message, { cause });
}
