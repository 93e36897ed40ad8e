/** Shortens a trace so that servers store it, and finds the tags of the tuples in a request (semantics 5.30). */
import { decodeValue, isTracestate, Reader } from '@tuplet/proto';
import type { CallRequestInit } from '@tuplet/proto/contract';
import type { Trace } from '../tuples/answers.ts';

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

/** The tags of the tuples in a request that writes. Undefined for a tuple without one. */
export function tagsOf({ value }: CallRequestInit): (string | undefined)[] {
  const items = 'items' in value ? (value.items ?? []) : [value];
  return items.map((item) => {
    if (!('tuple' in item && item.tuple)) return undefined;
    const first = firstOf(item.tuple);
    return first.length > 0 && first.length <= tagBytesMax ? tagOf(decodeValue(first)) : undefined;
  });
}

/** The first field of a tuple, if it is a tag. */
export function tagOf(field: unknown): string | undefined {
  const isTag = typeof field === 'string' && Buffer.byteLength(field) <= tagBytesMax - 2;
  return isTag ? field : undefined;
}

/** The encoded first field of a tuple. The others can be large, and are not decoded. */
function firstOf(tuple: Uint8Array): Uint8Array {
  const reader = new Reader(tuple);
  reader.tag();
  return reader.lengthDelimited();
}
