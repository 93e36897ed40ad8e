/** Converts the arguments of calls to the fields of requests. */

import {
  durationOfMs,
  limits,
  manyMax,
  type SecondsAndNanos,
  Writer,
  writeTuple,
} from '@tuplet/proto';
import type { NewTupleInit, OrderInit, ReadRequestInit } from '@tuplet/proto/contract';
import { errorFor } from '../base/error.ts';
import {
  type ManyOptions,
  type OrderOptions,
  type ReadIfExistsOptions,
  rejectOption,
  toStates,
  type WaitOptions,
  type WriteManyOptions,
} from '../base/options.ts';
import { Union } from '../tuples/matched-types.ts';
import { namingOf } from '../tuples/named-fields.ts';
import { PreparedTemplate, type Template } from '../tuples/template.ts';
import { toStoredFields, valueBytes, type Writable } from '../tuples/value.ts';

/** A limit above what a response can hold. A read then returns all matches, or fails if they do not fit. */
export const allMatches: number = manyMax + 1;

/** Small tuples share a buffer of this size, because one for each would cost more than encoding them. */
const slabBytes = 65_536;
/** A larger tuple gets its own buffer. In bytes. */
const sharedBytesMax = 8_192;
let slab = new Writer(slabBytes);

/** Encodes a tuple of the program. Throws EncodeError. */
export function tupleBytes(tuple: unknown): Uint8Array {
  if (typeof tuple === 'function')
    rejectOption('the tuple', tuple, 'a list, or the result of a call such as Seat({ id: 1 })');
  if (Array.isArray(tuple) && namingOf(tuple[0]) !== undefined)
    rejectOption(
      'the tuple',
      tuple,
      'one tuple, such as Seat({ id: 1 }); pass several to writeMany',
    );
  // Read the tuple first, because a getter in it could call the space again.
  const fields = toStoredFields(namingOf(tuple)?.toList(tuple) ?? (tuple as readonly Writable[]));
  if (slab.position + sharedBytesMax > slabBytes) slab = new Writer(slabBytes);
  const start = slab.position;
  writeTuple(slab, fields, limits);
  const { bytes, position } = slab;
  if (position - start <= sharedBytesMax) return bytes.subarray(start, position);
  slab.position = start;
  // Small tuples must not keep a buffer that has grown in memory.
  if (bytes.length > slabBytes) slab = new Writer(slabBytes);
  return bytes.slice(start, position);
}

/** In `put(Seat, { id: 1 })`, the mistake is the first argument, so the second one must not be checked. */
export function optionsFor<Options>(tuple: unknown, options: Options): Options | undefined {
  return typeof tuple === 'function' ? undefined : options;
}

/** Encodes tuples, each with its lease and delay. Throws EncodeError. */
export function toNewTuples(
  tuples: readonly unknown[],
  options: WriteManyOptions | undefined,
): NewTupleInit[] {
  const timeAt = (name: 'leaseMs' | 'delayMs', at: number): SecondsAndNanos | undefined => {
    const times = options?.[name];
    if (typeof times !== 'object') return toDuration(times);
    if (times.length === tuples.length) return toDuration(times[at]);
    const wanted = `one number, or a list with one for each of the ${tuples.length} tuples`;
    return rejectOption(name, times, wanted);
  };
  return tuples.map((tuple, at) => ({
    tuple: tupleBytes(tuple),
    lease: timeAt('leaseMs', at),
    delay: timeAt('delayMs', at),
  }));
}

/** Encodes a tag, or that of a `TupleType`. Throws EncodeError. */
export function tagBytes(tag: unknown): Uint8Array {
  if (tag instanceof Union || (typeof tag !== 'function' && namingOf(tag) !== undefined))
    rejectOption('the tag', tag, 'a tag or its type, followed by the key, such as (Seat, seat.id)');
  return valueBytes(namingOf(tag)?.tag ?? tag);
}

export function isTupleList(tuples: unknown): tuples is readonly unknown[] {
  return Array.isArray(tuples) && tuples.every((each) => Array.isArray(each) || namingOf(each));
}

/** Rejects anything but a list of tuples. Passing a single tuple is a common mistake. */
export function checkTuples(field: string, tuples: readonly unknown[]): void {
  if (isTupleList(tuples)) return;
  rejectOption(field, tuples, 'a list of tuples, such as [["done", 1]] or [Done({ id: 1 })]');
}

/** Encodes a key of a tag, or of a `TupleType`, whose schemas can normalize it. */
export function keyBytes(tag: unknown, key: unknown): Uint8Array {
  if (key !== undefined) return valueBytes(namingOf(tag)?.toStoredKey(key) ?? key);
  const message =
    "the key is missing: pass the tag and the key as two arguments, such as ('user', 42)";
  throw errorFor('REQUEST_INVALID', message, { field: 'key' });
}

/** Checks a template of the program. Throws if it is invalid. */
export function prepare(template: unknown): PreparedTemplate {
  return new PreparedTemplate(template as Template);
}

/** Rounds up to whole milliseconds, as servers count. */
export function toDuration(ms: number | undefined): SecondsAndNanos | undefined {
  return ms === undefined ? undefined : durationOfMs(Math.ceil(ms));
}

export function toOrder(
  template: PreparedTemplate,
  { orderBy, descending }: OrderOptions = {},
): OrderInit | undefined {
  if (orderBy !== undefined) return { field: template.pathOf(orderBy), descending };
  return descending
    ? rejectOption('descending', descending, 'used together with orderBy')
    : undefined;
}

/** The options of all reads and takes. Each method checks that it has got only its own. */
export type FindOptions = ReadIfExistsOptions & ManyOptions & WaitOptions;

/** The fields that say what a read or a take looks for. */
export function toSearch(
  template: PreparedTemplate,
  options: FindOptions | undefined,
): Pick<ReadRequestInit, 'template' | 'order' | 'states' | 'failed' | 'tupleId'> {
  return {
    template: template.encode(),
    order: toOrder(template, options),
    states: toStates(options?.states),
    failed: options?.failed,
    tupleId: options?.id,
  };
}
