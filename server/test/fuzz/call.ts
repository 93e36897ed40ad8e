/**
 * A call as the fuzzer keeps it: a small, immutable tree that can stand for megabytes. Ids and cursors are
 * references to earlier answers, so a call stays valid in another space.
 */
import { present } from '../../src/base/assert.ts';
import { type Field, fields, messages, type Rpc, rpcNamed } from './schema.ts';

export type Content =
  | { readonly kind: 'number'; readonly number: number }
  /** A string or bytes: `head`, and then `count` times `pad`. */
  | { readonly kind: 'text'; readonly head: string; readonly pad: string; readonly count: number }
  | { readonly kind: 'message'; readonly parts: readonly Part[] }
  /** A field of the last answer of this RPC. If it has several, `age` counts back from the last. */
  | {
      readonly kind: 'answer';
      readonly rpc: string;
      readonly name: string;
      readonly age: number;
      /** The seed for forging a check or a cursor. */
      readonly damage?: number;
    }
  /** A number that is higher each time. */
  | { readonly kind: 'counter' }
  /** The name of the round's space. */
  | { readonly kind: 'space' };

/** A field that is set, or `times` elements of a list. */
export interface Part {
  readonly field: Field;
  readonly content: Content;
  readonly times: number;
  /** Whether the elements get different keys, names and answers. */
  readonly isDistinct?: boolean;
}

export interface Call {
  readonly rpc: Rpc;
  /** The request, or the requests of a stream. */
  readonly parts: readonly Part[];
  /** The seed for damaging the encoded bytes. */
  readonly damage?: number;
}

/** A part of a call, with the positions that lead to it. */
export interface Spot {
  readonly part: Part;
  readonly path: readonly number[];
  /** How often the lists around it repeat it. */
  readonly copies: number;
  /** Whether it is inside a tuple, a template or a value. */
  readonly isData: boolean;
}

export const number = (value: number): Content => ({ kind: 'number', number: value });
export const text = (head: string): Content => ({ kind: 'text', head, pad: 'x', count: 0 });
export const inner = ({ content }: Part): readonly Part[] =>
  content.kind === 'message' ? content.parts : [];

/** Converts an object to a message. Each value can also be a Content, and an element can have `times`. */
export function literal(type: string, object: object): Content & { readonly kind: 'message' } {
  const parts = Object.entries(object).flatMap(([name, values]) => {
    const field = present(fields.get(`${type}.${name}`), `${type} must have the field ${name}`);
    return [values].flat().map((value): Part => {
      if (typeof value === 'string') return { field, times: 1, content: text(value) };
      if (typeof value !== 'object') return { field, times: 1, content: number(Number(value)) };
      const { times = 1, ...rest } = value;
      const content = 'kind' in rest ? rest : literal(field.type, rest);
      return { field, times, content, isDistinct: times > 1 };
    });
  });
  return { kind: 'message', parts };
}

export function literalCall(name: string, request: object): Call {
  const rpc = rpcNamed(name);
  return { rpc, parts: literal(rpc.path, { request }).parts };
}

/** Lists all parts at any depth. */
export function spots(parts: readonly Part[], parent?: Spot): Spot[] {
  const copies = parent === undefined ? 1 : parent.copies * parent.part.times;
  const isData = parent?.isData || /^(Tuple|Template|Value)$/.test(parent?.part.field.type ?? '');
  return parts.flatMap((part, at) => {
    const spot = { part, path: [...(parent?.path ?? []), at], copies, isData };
    return [spot, ...spots(inner(part), spot)];
  });
}

/** Returns a call in which other parts, or none, replace the one at a spot. */
export function replaced(call: Call, spot: Spot, ...others: Part[]): Call {
  const change = (parts: readonly Part[], depth: number): Part[] =>
    parts.flatMap((part, at) => {
      if (at !== spot.path[depth]) return part;
      if (depth === spot.path.length - 1) return others;
      return { ...part, content: { kind: 'message', parts: change(inner(part), depth + 1) } };
    });
  return { ...call, parts: change(call.parts, 0) };
}

/** The number of encoded fields, and about their size. */
export function measure(parts: readonly Part[]): { count: number; bytes: number } {
  const sum = { count: 0, bytes: 0 };
  for (const part of parts) {
    const { content, times } = part;
    let { count, bytes } = measure(inner(part));
    if (content.kind === 'text')
      bytes = content.head.length + Buffer.byteLength(content.pad) * content.count;
    sum.count += times * (count + 1);
    sum.bytes += times * (bytes + 2);
  }
  return sum;
}

/** Prints a call, such as `Write request{items{tuple{…}}×1000}`. */
export function describe({ rpc, parts, damage }: Call): string {
  const print = ({ field, content, times, isDistinct }: Part): string => {
    let value: string = content.kind;
    if (content.kind === 'message') value = `{${content.parts.map(print).join(' ')}}`;
    if (content.kind === 'number') value = String(content.number);
    if (content.kind === 'answer')
      value = `${content.rpc}.${content.name}[-${content.age}]${content.damage ? ' (forged)' : ''}`;
    if (content.kind === 'text') {
      const { head, pad, count } = content;
      value = JSON.stringify(head) + (count > 0 ? `+${count}*${JSON.stringify(pad)}` : '');
    }
    const repeats = times === 1 ? '' : `×${times}${isDistinct ? ' distinct' : ''}`;
    return `${field.name}${messages.has(field.type) ? '' : ':'}${value}${repeats}`;
  };
  return `${rpc.name} ${parts.map(print).join(' ')}${damage === undefined ? '' : ' (damaged)'}`;
}

/** Converts a call to one line of JSON. */
export const stringify = (call: Call): string =>
  JSON.stringify({ ...call, rpc: call.rpc.name }, (key, value) => {
    if (key === 'number') return String(value); // JSON has no NaN and no Infinity.
    return key === 'field' ? value.key : value;
  });

export function parse(line: string): Call {
  const call = JSON.parse(line, (key, value) => {
    if (key === 'number') return Number(value);
    return key === 'field' ? fields.get(value) : value;
  });
  return { ...call, rpc: rpcNamed(call.rpc) };
}
