/** Decodes the calls of an Exchange message lazily, because decoded calls need far more memory than their bytes. */
import { DecodeError, malformed, Reader } from '@tuplet/proto';
import * as contract from '@tuplet/proto/contract';
import { receivedBytes } from '../codecs/decode.ts';
import { reject } from '../codecs/rejected.ts';

/**
 * Maximum number of calls in a message of an Exchange. Enough to start and end all calls that a
 * connection can have in flight.
 */
const callsPerMessageMax = 32_768;

// The fields of ExchangeRequest and Call that this file reads itself.
const callTag = (1 << 3) | 2;
const topologyTag = 2 << 3;
const callIdTag = 1 << 3;

export interface BatchCall extends contract.Call {
  /** Its size on the wire. */
  readonly bytes: number;
  /** Why only this call fails, for example because of a field that this server does not know. */
  readonly error: DecodeError | undefined;
}

/** The calls of an Exchange message that have not started. */
export class CallBatch {
  /** Whether the client asks for the topology. */
  readonly topology: boolean = false;
  readonly #reader: Reader;
  #first: BatchCall | undefined;

  /** Throws RejectedError if the message has too many calls, and DecodeError if it is malformed. */
  constructor(message: Buffer) {
    const reader = new Reader(receivedBytes(message));
    for (let fields = 0; reader.position < reader.end; fields += 1) {
      if (fields === callsPerMessageMax) {
        const text = `a message can have at most ${callsPerMessageMax} calls`;
        reject('REQUEST_TOO_LARGE', 'calls', text, callsPerMessageMax);
      }
      const tag = reader.tag();
      if (tag === callTag) reader.skip(tag);
      else if (tag === topologyTag) this.topology = reader.bool();
      else throw malformed('the message has an unknown field', 'UNKNOWN_FIELD');
    }
    reader.position = 0;
    this.#reader = reader;
  }

  /** The next call, until `shift`. Undefined if there is none. Throws DecodeError if it is malformed. */
  first(): BatchCall | undefined {
    const reader = this.#reader;
    while (this.#first === undefined && reader.position < reader.end) {
      const tag = reader.tag();
      if (tag === callTag) this.#first = decodeCall(reader.lengthDelimited());
      else reader.skip(tag);
    }
    return this.#first;
  }

  shift(): void {
    this.#first = undefined;
  }
}

function decodeCall(call: Uint8Array): BatchCall {
  try {
    const { callId, spaceId, mapEpoch, request } = contract.Call.decode(call, 'reject');
    return { callId, spaceId, mapEpoch, request, bytes: call.length, error: undefined };
  } catch (error) {
    if (!(error instanceof DecodeError) || error.problem.reason === 'MALFORMED_MESSAGE')
      throw error;
    const reader = new Reader(call);
    const callId = reader.tag() === callIdTag ? reader.uint64() : 0;
    return { callId, spaceId: 0, mapEpoch: 0, request: null, bytes: call.length, error };
  }
}
