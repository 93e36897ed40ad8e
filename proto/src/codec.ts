/**
 * Encodes and decodes generated messages, and decides what happens to unknown fields and values.
 */
import { DecodeError, within } from './problem.ts';
import { malformed, Reader, Writer } from './wire.ts';

/**
 * Encodes and decodes one message of the contract. `T` is a decoded message with all fields. `Init`
 * is the input for encoding, where missing fields get their defaults.
 */
export interface Codec<T, Init = T> {
  /** The message's full name in the contract. */
  readonly name: string;
  /** Encodes a message to new bytes. Throws EncodeError if a value cannot be encoded. */
  encode(message: Init): Uint8Array;
  /** Writes the message at the writer's position, without tag and length. Throws EncodeError. */
  write(writer: Writer, message: Init): void;
  /**
   * Decodes a message; `bytes` fields are views. Throws only DecodeError, if the bytes are invalid.
   * Clients use `pass` to skip the unknown fields of newer servers. Servers use `reject`, so that
   * they never ignore a feature that they do not support.
   */
  decode(bytes: Uint8Array, unknownFields?: 'pass' | 'reject'): T;
  /** Decodes a message in part of `bytes` and skips unknown fields. Throws DecodeError. */
  decodeRun(bytes: Uint8Array, start: number, end: number): T;
}

/** One method of a service, independent of the transport. */
export interface Method<Request, RequestInit, Response, ResponseInit> {
  /** The HTTP/2 path: `/package.Service/Method`. */
  readonly path: string;
  readonly requestStream: boolean;
  readonly responseStream: boolean;
  readonly request: Codec<Request, RequestInit>;
  readonly response: Codec<Response, ResponseInit>;
}

/** The default value of a `bytes` field. */
export const NO_BYTES: Uint8Array = new Uint8Array(0);

const shared = new Writer(16_384);

/** Creates a codec from the generated functions. */
export function codec<T, Init>(
  name: string,
  write: (writer: Writer, message: Init) => void,
  read: (reader: Reader) => T,
): Codec<T, Init> {
  return {
    name,
    write,
    encode(message) {
      shared.reset();
      write(shared, message);
      return shared.finish();
    },
    decode(bytes, unknownFields = 'pass') {
      const reader = new Reader(bytes);
      reader.rejectsUnknown = unknownFields === 'reject';
      return read(reader);
    },
    decodeRun: (bytes, start, end) => read(new Reader(bytes, start, end)),
  };
}

/** Reads a length and a nested message of that length. */
export function nested<T>(reader: Reader, read: (reader: Reader) => T): T {
  const size = reader.length();
  const outer = reader.end;
  reader.end = reader.position + size;
  const message = read(reader);
  reader.end = outer;
  return message;
}

/** Adds the field with this tag to the path of a DecodeError. `names`: the fields of a message by number. */
export function inField(error: unknown, tag: number, names: Record<number, string>): unknown {
  const name = names[tag >>> 3];
  if (name === undefined || !(error instanceof DecodeError)) return error;
  return within(error, error.problem.field === '' ? name : `${name}.`);
}

/**
 * Checks the number of an enum value. Unknown numbers are rejected, because the code handles only
 * the known ones and unsupported features must fail (semantics, introduction).
 */
export function enumOf<T extends number>(known: ReadonlySet<T>, value: number): T {
  if (known.has(value as T)) return value as T;
  throw malformed(`the enum does not define ${value}`, 'ENUM_UNKNOWN');
}

/** Reads one entry of a map. Key and value can come in either order or be missing. */
export function readEntry<T>(
  reader: Reader,
  wire: number,
  empty: T,
  read: () => T,
  entries: Map<string, T>,
): void {
  let key = '';
  let value = empty;
  while (reader.position < reader.end) {
    const tag = reader.tag();
    if (tag === 10) key = reader.string();
    else if (tag === (16 | wire)) value = read();
    else reader.unknown(tag);
  }
  entries.set(key, value);
}
