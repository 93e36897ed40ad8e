/** Reads and writes field types that the generated messages do not handle themselves. */
import {
  decodeValue,
  type ErrorReason,
  encodeValue,
  type FieldPath,
  isErrorReason,
  isProblem,
  malformed,
  parseFieldPath,
  type Reader,
  type Template,
  type Value,
  type Writer,
} from '@tuplet/proto';
import { writeBytes, writePresentNumber, writeRun, writeString } from '../base/wire-fields.ts';
import { TemplateCache } from './templates.ts';

/** Writes a reason of errors.json. */
export function writeErrorReason(writer: Writer, field: number, reason: ErrorReason): void {
  writeString(writer, field, reason);
}

/** Reads a reason of errors.json. */
export function readErrorReason(reader: Reader): ErrorReason {
  const reason = reader.string();
  if (!isErrorReason(reason)) throw malformed('an error has an unknown reason');
  return reason;
}

export function writeValue(writer: Writer, field: number, value: Value): void {
  writeBytes(writer, field, encodeValue(value));
}

export function readValue(reader: Reader): Value {
  return decodeValue(reader.lengthDelimited());
}

export function writeFieldPath(writer: Writer, field: number, path: FieldPath): void {
  writeString(writer, field, path.text);
}

export function readFieldPath(reader: Reader): FieldPath {
  const path = parseFieldPath(reader.string());
  if (path === undefined) throw malformed('a field path is invalid');
  return path;
}

/** A flag whose absence differs from false. Other flags are written only if they are true. */
export type ExplicitFlag = boolean;

export function writeExplicitFlag(writer: Writer, field: number, flag: ExplicitFlag): void {
  writePresentNumber(writer, field, flag ? 1 : 0);
}

export function readExplicitFlag(reader: Reader): ExplicitFlag {
  const number = reader.uint64();
  if (number > 1) throw malformed('a flag has a value other than 0 or 1');
  return number === 1;
}

/** Bytes as a Latin-1 string, which needs a fifth of the memory of a short Uint8Array. */
export type ByteString = string;

export function toByteString({ buffer, byteOffset, length }: Uint8Array): ByteString {
  return Buffer.from(buffer, byteOffset, length).toString('latin1');
}

export function fromByteString(text: ByteString): Uint8Array {
  const { buffer, byteOffset, length } = Buffer.from(text, 'latin1');
  return new Uint8Array(buffer, byteOffset, length);
}

export function writeByteString(writer: Writer, field: number, text: ByteString): void {
  writeBytes(writer, field, fromByteString(text));
}

export function readByteString(reader: Reader): ByteString {
  return toByteString(reader.lengthDelimited());
}

/** Templates of waiting calls, and those from other nodes. */
export const templates: TemplateCache = new TemplateCache();

export function writeTemplate(writer: Writer, field: number, template: Template): void {
  writeRun(writer, field, template);
}

/** Reads a template and checks it against every limit (semantics §2). Waiters, reads and intents can keep it. */
export function readTemplate(reader: Reader): Template {
  const start = reader.advance(reader.length());
  const template = templates.compiled({ bytes: reader.bytes, start, end: reader.position }, 'copy');
  if (!isProblem(template)) return template;
  throw malformed(`a template is invalid: ${template.field}: ${template.message}`);
}
