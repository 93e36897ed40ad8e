/**
 * Encodes Exchange messages: everything that is added to a request when it is sent. The field numbers are
 * those in `tuplet/v1/space.proto`. Tests compare them with the contract.
 */
import { copyBytes, DecodeError, durationMsMax, Reader, type Writer } from '@tuplet/proto';
import { controlCalls } from './calls.ts';
import type { Operation } from './operation.ts';
import type { Receipt, ReturnedTake } from './receipts.ts';
import type { Session } from './session.ts';

const CALLS = 0x0a; // ExchangeRequest.calls, and ExchangeResponse.replies
const TOPOLOGY_WANTED = 0x10; // ExchangeRequest.topology
const TOPOLOGY = 0x12; // ExchangeResponse.topology
const VARINT_1 = 0x08;
const VARINT_2 = 0x10;
const VARINT_4 = 0x20;
const VARINT_5 = 0x28;
const LENGTH_1 = 0x0a;
const LENGTH_2 = 0x12;
const LENGTH_3 = 0x1a;
const LENGTH_4 = 0x22;

/** Maximum number of bytes that this adds to a request. */
export const envelopeBytesMax = 256;

/** Size of an integer as a varint. */
function sizeOf(value: number): number {
  if (value < 0x80) return 1;
  if (value < 0x4000) return 2;
  if (value < 0x20_0000) return 3;
  if (value < 0x1000_0000) return 4;
  let size = 4;
  for (let rest = Math.floor(value / 0x1000_0000); rest > 0; rest = Math.floor(rest / 0x80)) {
    size += 1;
  }
  return size;
}

function lengthFieldSize(size: number): number {
  return 1 + sizeOf(size) + size;
}

/** Size of a SessionOperation. */
function identitySize(session: Session, operation: Operation): number {
  return 3 + sizeOf(session.id) + sizeOf(operation.sequence) + sizeOf(session.lowWatermark);
}

function writeIdentity(writer: Writer, session: Session, operation: Operation): void {
  writer.byte(VARINT_1);
  writer.uint64(session.id);
  writer.byte(VARINT_2);
  writer.uint64(operation.sequence);
  writer.byte(VARINT_4);
  writer.uint64(session.lowWatermark);
}

/** Size of a Duration. 0 if the duration is zero. */
function durationSize(seconds: number, nanos: number): number {
  return (seconds === 0 ? 0 : 1 + sizeOf(seconds)) + (nanos === 0 ? 0 : 1 + sizeOf(nanos));
}

/** Writes a Duration as field `field`, rounded up to whole milliseconds. */
export function writeDuration(writer: Writer, field: number, ms: number): void {
  const whole = Math.ceil(ms);
  const seconds = Math.floor(whole / 1_000);
  const nanos = (whole - seconds * 1_000) * 1_000_000;
  writer.uint32((field << 3) | 2);
  writer.uint32(durationSize(seconds, nanos));
  if (seconds > 0) {
    writer.byte(VARINT_1);
    writer.uint64(seconds);
  }
  if (nanos > 0) {
    writer.byte(VARINT_2);
    writer.uint32(nanos);
  }
}

function copy(writer: Writer, source: Uint8Array, start: number, end: number): void {
  const size = end - start;
  writer.reserve(size);
  copyBytes(writer.bytes, writer.position, source, start, end);
  writer.position += size;
}

/** Adds an operation to a batch. */
export function writeCall(writer: Writer, operation: Operation, nowMs: number): void {
  const { body, kind, session, requestId } = operation;
  const space = operation.space.encoded;
  const waitMs = kind.waitField === 0 ? 0 : Math.max(0, operation.waitEndMs - nowMs);
  // If the wait is longer than the contract allows, leave the field out. That means no limit.
  const waits = kind.waitField !== 0 && waitMs < durationMsMax;
  const wholeMs = waits ? Math.ceil(waitMs) : 0;
  const identity = session === undefined ? 0 : identitySize(session, operation);
  const operationIdSize = session === undefined ? (requestId?.length ?? 0) : identity;
  const operationSize =
    operationIdSize === 0 ? 0 : lengthFieldSize(lengthFieldSize(operationIdSize));
  const seconds = Math.floor(wholeMs / 1_000);
  const waitSize = waits
    ? lengthFieldSize(durationSize(seconds, (wholeMs - seconds * 1_000) * 1_000_000))
    : 0;
  const size = space.length + operationSize + (body.end - body.start) + waitSize;
  writeHead(writer, operation.callId, kind.request, size);
  copy(writer, space, 0, space.length);
  if (session !== undefined) {
    writer.byte(LENGTH_2);
    writer.uint32(lengthFieldSize(identity));
    writer.byte(LENGTH_1);
    writer.uint32(identity);
    writeIdentity(writer, session, operation);
  } else if (requestId !== undefined) {
    writer.byte(LENGTH_2);
    writer.uint32(lengthFieldSize(requestId.length));
    writer.byte(LENGTH_2);
    writer.uint32(requestId.length);
    copy(writer, requestId, 0, requestId.length);
  }
  copy(writer, body.bytes, body.start, body.end);
  if (waits) writeDuration(writer, kind.waitField, wholeMs);
}

/** Requests the topology in this batch. */
export function writeTopologyWanted(writer: Writer): void {
  writer.byte(TOPOLOGY_WANTED);
  writer.byte(1);
}

/**
 * Starts a Call: its number, and the header of its request field. The caller then writes `size`
 * bytes.
 */
function writeHead(writer: Writer, callId: number, field: number, size: number): void {
  const tag = (field << 3) | 2;
  writer.byte(CALLS);
  writer.uint32(1 + sizeOf(callId) + sizeOf(tag) + sizeOf(size) + size);
  writer.byte(VARINT_1);
  writer.uint64(callId);
  writer.uint32(tag);
  writer.uint32(size);
}

/**
 * Adds an EndCall, which ends the call with the id `ended`. It has an id of its own, but gets no
 * reply.
 */
export function writeEndCall(writer: Writer, callId: number, ended: number): void {
  writeHead(writer, callId, controlCalls.endCall, 1 + sizeOf(ended));
  writer.byte(VARINT_1);
  writer.uint64(ended);
}

export function writeOpenSession(
  writer: Writer,
  callId: number,
  request: { readonly leaseMs: number; readonly name: string },
): void {
  writer.byte(CALLS);
  const call = writer.open();
  writer.byte(VARINT_1);
  writer.uint64(callId);
  writer.uint32((controlCalls.openSession << 3) | 2);
  const open = writer.open();
  writeDuration(writer, 1, request.leaseMs);
  if (request.name !== '') {
    writer.byte(LENGTH_2);
    writer.string(request.name);
  }
  writer.close(open);
  writer.close(call);
}

export function writeSessionCall(
  writer: Writer,
  callId: number,
  call: 'keepSession' | 'closeSession',
  session: Session,
): void {
  writeHead(writer, callId, controlCalls[call], 1 + sizeOf(session.id));
  writer.byte(VARINT_1);
  writer.uint64(session.id);
}

/** What an Acknowledge tells the server. */
interface Acknowledgement {
  readonly receipts?: readonly Receipt[];
  readonly returned?: readonly ReturnedTake[];
  /** Whether the server can log it together with the next change. */
  readonly canWait?: boolean;
}

export function writeAcknowledge(
  writer: Writer,
  callId: number,
  session: Session,
  { receipts = [], returned = [], canWait = false }: Acknowledgement,
): void {
  let size = (canWait ? 4 : 2) + sizeOf(session.id) + sizeOf(session.lowWatermark);
  for (const { sequence, tupleId } of receipts)
    size += lengthFieldSize(pairSize(sequence, tupleId));
  for (const { sequence, partition } of returned)
    size += lengthFieldSize(pairSize(sequence, partition));
  writeHead(writer, callId, controlCalls.acknowledge, size);
  writer.byte(VARINT_1);
  writer.uint64(session.id);
  writer.byte(VARINT_2);
  writer.uint64(session.lowWatermark);
  for (const { sequence, tupleId } of receipts) writePair(writer, LENGTH_3, sequence, tupleId);
  for (const { sequence, partition } of returned) writePair(writer, LENGTH_4, sequence, partition);
  if (!canWait) return;
  writer.byte(VARINT_5);
  writer.byte(1);
}

function pairSize(one: number, other: number): number {
  return 2 + sizeOf(one) + sizeOf(other);
}

function writePair(writer: Writer, tag: number, one: number, other: number): void {
  writer.byte(tag);
  writer.uint32(pairSize(one, other));
  writer.byte(VARINT_1);
  writer.uint64(one);
  writer.byte(VARINT_2);
  writer.uint64(other);
}

/** One Reply in a message: its call, the field that is set, and the position of its content. */
export interface ReplyRun {
  callId: number;
  /** Field number in Reply. 0 if none is set. */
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
        if (tag === TOPOLOGY) {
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
      if (tag !== CALLS) {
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
    if (tag === VARINT_1) reply.callId = reader.uint64();
    else if ((tag & 7) === 2) {
      const size = reader.length();
      reply.field = tag >>> 3;
      reply.start = reader.advance(size);
      reply.end = reply.start + size;
    } else reader.skip(tag);
  }
}

/** Reads what the answer to an Acknowledge confirms. Throws DecodeError. */
export function readReceived(
  bytes: Uint8Array,
  start: number,
  end: number,
): { readonly receipts: readonly Receipt[]; readonly returned: readonly number[] } {
  const reader = new Reader(bytes, start, end);
  const receipts: Receipt[] = [];
  const returned: number[] = [];
  while (reader.position < end) {
    const tag = reader.tag();
    if (tag !== LENGTH_1 && tag !== LENGTH_2) {
      reader.skip(tag);
      continue;
    }
    const pairEnd = reader.length() + reader.position;
    let sequence = 0;
    let tupleId = 0;
    while (reader.position < pairEnd) {
      const inner = reader.tag();
      if (inner === VARINT_1) sequence = reader.uint64();
      else if (inner === VARINT_2) tupleId = reader.uint64();
      else reader.skip(inner);
    }
    if (tag === LENGTH_1) receipts.push({ sequence, tupleId });
    else returned.push(sequence);
  }
  return { receipts, returned };
}
