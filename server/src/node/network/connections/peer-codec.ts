/**
 * Encodes the messages of `PeerService` (peer.proto) for gRPC. Decoded bytes are views.
 */
import { malformed, Reader, Writer } from '@tuplet/proto';
import {
  enter,
  leave,
  lengthTag,
  nextTag,
  openField,
  unknownField,
  writeBytes,
} from '../../../base/wire-fields.ts';
import {
  type Hello,
  readHello,
  readWelcome,
  type SendSnapshotRequest,
  type Welcome,
  writeHello,
  writeWelcome,
} from '../../../schema/gen/peer.ts';
import { snapshotLane } from './lane.ts';

/** The greeting is field 1 of the first message in both directions. */
const greetingTag = lengthTag(1);
const framesTag = lengthTag(2);
/** Maximum size of a frame's tag and length, in bytes. */
const frameHeaderBytesMax = 6;

/** Encodes a message with frames. Without any, the message is a sign of life. */
export function writeFrames(frames: readonly Uint8Array[]): Buffer {
  let size = 0;
  for (const { length } of frames) size += length + frameHeaderBytesMax;
  const writer = new Writer(size);
  for (const frame of frames) writeBytes(writer, 2, frame);
  return bufferOf(writer);
}

/** Decodes the frames of any message but the first. Returns views. Throws DecodeError. */
export function readFrames(bytes: Uint8Array): readonly Uint8Array[] {
  const reader = new Reader(bytes);
  const frames: Uint8Array[] = [];
  for (let tag = 0; reader.position < reader.end;) {
    tag = nextTag(reader, tag, tag === framesTag);
    if (tag !== framesTag) throw unknownField();
    const frame = reader.lengthDelimited();
    if (frame.length === 0) throw malformed('a frame is empty');
    frames.push(frame);
  }
  return frames;
}

/** Encodes the first message of a lane. */
export function encodeHello(hello: Hello): Buffer {
  return encodeBuffer(writeGreeting, (writer) => writeHello(writer, hello));
}

/** Decodes the first message of a lane. Throws DecodeError. */
export function decodeHello(bytes: Uint8Array): Hello {
  return readGreeting(bytes, readHello);
}

/** Encodes the answer to a lane's hello. */
export function encodeWelcome(welcome: Welcome): Buffer {
  return encodeBuffer(writeGreeting, (writer) => writeWelcome(writer, welcome));
}

/** Decodes the answer to a lane's hello. Throws DecodeError. */
export function decodeWelcome(bytes: Uint8Array): Welcome {
  return readGreeting(bytes, readWelcome);
}

/** The hello in the first message of a snapshot's stream. */
export function helloOf({ hello }: SendSnapshotRequest): Hello {
  if (hello?.lane !== snapshotLane) throw malformed('a stream must begin with a hello');
  return hello;
}

/** Like `encodeMessage`, but returns the Buffer that gRPC needs. */
export function encodeBuffer<T>(write: (writer: Writer, message: T) => void, message: T): Buffer {
  const writer = new Writer(256);
  write(writer, message);
  return bufferOf(writer);
}

function bufferOf(writer: Writer): Buffer {
  const { buffer, byteOffset, byteLength } = writer.view();
  return Buffer.from(buffer, byteOffset, byteLength);
}

function writeGreeting(writer: Writer, write: (writer: Writer) => void): void {
  const mark = openField(writer, 1);
  write(writer);
  writer.close(mark);
}

function readGreeting<T>(bytes: Uint8Array, read: (reader: Reader) => T): T {
  const reader = new Reader(bytes);
  if (bytes.length === 0 || reader.tag() !== greetingTag) {
    throw malformed('a stream must begin with a greeting');
  }
  const end = enter(reader);
  const greeting = read(reader);
  leave(reader, end);
  if (reader.position < reader.end)
    throw malformed('the first message of a connection must contain only the greeting');
  return greeting;
}
