/** Finds the replies in a message. Each call decodes its own, so an unreadable one fails no other call. */
import { DecodeError, Reader, WireType } from '@tuplet/proto';
import { ExchangeResponseField, ReplyField } from '@tuplet/proto/contract';

const replyTag = (ExchangeResponseField.replies << 3) | WireType.LENGTH;
const topologyTag = (ExchangeResponseField.topology << 3) | WireType.LENGTH;
const callIdTag = (ReplyField.callId << 3) | WireType.VARINT;

/** One Reply in a message: its call, the field that is set, and the position of its content. */
export interface ReplyRun {
  callId: number;
  /** One of ReplyField. 0 if none is set. */
  field: number;
  start: number;
  end: number;
}

/** Returns the replies in an ExchangeResponse one by one. */
export class Replies {
  readonly bytes: Uint8Array;
  readonly #reader: Reader;
  readonly #reply: ReplyRun = { callId: 0, field: 0, start: 0, end: 0 };

  constructor(bytes: Uint8Array) {
    this.bytes = bytes;
    this.#reader = new Reader(bytes);
  }

  /** Position of the topology, if the message contains one. Set by `count`. */
  topology: { readonly start: number; readonly end: number } | undefined;

  /** Counts the replies. If the message is damaged, counts only those before the damage. */
  count(): number {
    const reader = new Reader(this.bytes);
    let count = 0;
    try {
      while (reader.position < reader.end) {
        const tag = reader.tag();
        if (tag === topologyTag) {
          const size = reader.length();
          const start = reader.advance(size);
          this.topology = { start, end: start + size };
        } else {
          reader.skip(tag);
          count += 1;
        }
      }
    } catch (error) {
      if (!(error instanceof DecodeError)) throw error;
    }
    return count;
  }

  /**
   * Returns the next reply, or undefined after the last. Always returns the same object. Throws
   * DecodeError.
   */
  next(): ReplyRun | undefined {
    const reader = this.#reader;
    const end = this.bytes.length;
    while (reader.position < end) {
      const tag = reader.tag();
      if (tag !== replyTag) {
        reader.skip(tag);
        continue;
      }
      const size = reader.length();
      const replyEnd = reader.position + size;
      reader.end = replyEnd;
      readReply(reader, this.#reply);
      reader.end = end;
      reader.position = replyEnd;
      return this.#reply;
    }
    return undefined;
  }
}

function readReply(reader: Reader, reply: ReplyRun): void {
  reply.callId = 0;
  reply.field = 0;
  while (reader.position < reader.end) {
    const tag = reader.tag();
    if (tag === callIdTag) reply.callId = reader.uint64();
    else if ((tag & 7) === WireType.LENGTH) {
      const size = reader.length();
      reply.field = tag >>> 3;
      reply.start = reader.advance(size);
      reply.end = reply.start + size;
    } else reader.skip(tag);
  }
}
