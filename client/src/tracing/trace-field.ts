/** Adds the trace to an encoded request, and finds the tags of its tuples (semantics 5.30). */
import { decodeValue, isTracestate, Reader, Writer } from '@tuplet/proto';
import { type CallKind, callKinds } from '../engine/calls.ts';
import type { Body } from '../engine/operation.ts';
import type { Trace } from '../tuples/answers.ts';

/** The number of the field `trace` in all requests that write, and in Completion. */
const traceField = 15;
const lengthDelimited = 2;
/** A larger first field is data rather than a tag. In bytes. */
const tagBytesMax = 128;

/** Leaves out the members of the tracestate that servers would reject. */
export function storableTrace({ traceparent, tracestate }: Trace): Trace {
  let kept = '';
  for (const member of tracestate.split(',')) {
    const longer = kept === '' ? member : `${kept},${member}`;
    if (isTracestate(longer)) kept = longer;
  }
  return { traceparent, tracestate: kept };
}

/** Returns a copy of a request that writes, with an encoded TraceContext. */
export function withTrace(body: Body, trace: Uint8Array): Body {
  const head = Uint8Array.of((traceField << 3) | lengthDelimited);
  const field = new Writer(trace.length + 8);
  field.lengthDelimited(trace);
  return bodyOf([bytesOf(body), head, field.bytes.subarray(0, field.position)], body);
}

/** The tags of the tuples in a request that writes. Undefined for a tuple without one. */
export function tagsOf(kind: CallKind, body: Body): (string | undefined)[] {
  const all = fieldsOf(bytesOf(body)).filter(({ number }) => number === 3);
  return all.map(({ content }) => {
    const tuple = kind === callKinds.writeMany ? firstOf(content) : content;
    const first = firstOf(tuple);
    return first.length > 0 && first.length <= tagBytesMax ? tagOf(decodeValue(first)) : undefined;
  });
}

/** The first field of a tuple, if it is a tag. */
export function tagOf(field: unknown): string | undefined {
  const isTag = typeof field === 'string' && Buffer.byteLength(field) <= tagBytesMax - 2;
  return isTag ? field : undefined;
}

function bytesOf({ bytes, start, end }: Body): Uint8Array {
  return bytes.subarray(start, end);
}

function bodyOf(parts: readonly Uint8Array[], { start, templateEnd }: Body): Body {
  const bytes = Buffer.concat(parts);
  return { bytes, start: 0, end: bytes.length, templateEnd: templateEnd - start };
}

interface Field {
  readonly number: number;
  /** Empty if the field is a number. */
  readonly content: Uint8Array;
}

function fieldsOf(message: Uint8Array): Field[] {
  const fields: Field[] = [];
  const reader = new Reader(message);
  while (reader.position < reader.end) {
    const tag = reader.tag();
    let content = message.subarray(0, 0);
    if ((tag & 7) === lengthDelimited) content = reader.lengthDelimited();
    else reader.skip(tag);
    fields.push({ number: tag >>> 3, content });
  }
  return fields;
}

function firstOf(message: Uint8Array): Uint8Array {
  if (message.length === 0) return message;
  const reader = new Reader(message);
  reader.tag();
  return reader.lengthDelimited();
}
