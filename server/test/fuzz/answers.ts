/** Remembers the answers of a round, and encodes requests that refer to them. */
import { decodeStatus, type ReceivedFailure } from '@tuplet/proto';
import protobuf from 'protobufjs';
import { unreachable } from '../../src/base/assert.ts';
import { Prng } from '../prng.ts';
import type { Content, Part } from './call.ts';
import type { Field, Rpc } from './schema.ts';

type Scalar = number | string | Uint8Array;

export class RoundAnswers {
  readonly space: string;
  /** By the name of a field and then by RPC, its values in the last answer that had it. */
  readonly #values = new Map<string, Map<string, Scalar[]>>();
  #counter = 0;

  constructor(space: string) {
    this.space = space;
  }

  /** The RPCs that have answered with a field of this name. */
  sources(name: string): string[] {
    return [...(this.#values.get(name)?.keys() ?? [])];
  }

  /** Remembers an answer. Returns the names of its fields, and the errors inside it. */
  add(rpc: Rpc, bytes: Uint8Array): { names: string[]; failures: ReceivedFailure[] } {
    const found = new Map<string, Scalar[]>();
    const failures: ReceivedFailure[] = [];
    const visit = (type: protobuf.Type, message: object): void => {
      if (type.name === 'Tuple' || type.name === 'Value' || type.name === 'Template') return;
      const failure = type.name === 'Status' && decodeStatus(type.encode(message).finish());
      if (failure) return void failures.push(failure);
      for (const [name, values] of Object.entries(message)) {
        const its = type.fields[name]?.resolvedType;
        for (const value of [values].flat()) {
          const kept = found.get(name) ?? [];
          found.set(name, kept);
          if (its instanceof protobuf.Type) visit(its, value);
          else if (value.length === undefined) kept.push(Number(value));
          else if (value.length < 10_000) kept.push(Buffer.from(value));
        }
      }
    };
    visit(rpc.response, rpc.response.decode(bytes));
    for (const [name, kept] of found)
      if (kept.length > 0)
        this.#values.set(name, (this.#values.get(name) ?? new Map()).set(rpc.name, kept));
    return { names: [...found.keys()], failures };
  }

  encode(parts: readonly Part[]): Buffer {
    const writer = protobuf.Writer.create();
    this.#write(writer, parts, 0);
    return Buffer.from(writer.finish());
  }

  /** `copy`: the position in a list of distinct elements. */
  #write(writer: protobuf.Writer, parts: readonly Part[], copy: number): void {
    for (const { field, content, times, isDistinct } of parts) {
      for (let at = 0; at < times; at += 1) {
        const its = isDistinct ? copy * times + at : copy;
        if (content.kind === 'message') {
          this.#write(writer.uint32((field.id << 3) | 2).fork(), content.parts, its);
          writer.ldelim();
        } else writeScalar(writer, field, this.#resolve(field, content, its));
      }
    }
  }

  #resolve(field: Field, content: Exclude<Content, { kind: 'message' }>, copy: number): Scalar {
    switch (content.kind) {
      case 'number':
        return content.number + (field.name === 'int_value' ? copy : 0);
      case 'text': {
        const isName = field.isRepeated || field.name === 'name' || field.name === 'key';
        const suffix = isName && copy > 0 ? String(copy) : '';
        return (
          content.head + suffix + content.pad.repeat(Math.max(0, content.count - suffix.length))
        );
      }
      case 'answer': {
        const byRpc = this.#values.get(content.name);
        // A call from another round can name an RPC that has not answered in this one.
        const kept = byRpc?.get(content.rpc) ?? [...(byRpc?.values() ?? [])].at(-1) ?? [];
        const value = kept.at(-1 - ((content.age + copy) % kept.length)) ?? '';
        const isForged = content.damage !== undefined && value instanceof Uint8Array;
        return isForged ? damaged(value, new Prng(content.damage + copy)) : value;
      }
      case 'counter':
        return ++this.#counter;
      case 'space':
        return this.space;
      default:
        return unreachable(content);
    }
  }
}

function writeScalar(writer: protobuf.Writer, field: Field, value: Scalar): void {
  const type = (field.type === 'enum' ? 'int32' : field.type) as keyof typeof protobuf.types.basic;
  writer.uint32((field.id << 3) | protobuf.types.basic[type]);
  if (type === 'bool') writer.bool(Boolean(value));
  else if (type !== 'string' && type !== 'bytes') writer[type](Number(value));
  else if (value instanceof Uint8Array) writer.bytes(value);
  else writer.string(String(value));
}

/** Cuts a message short, or changes one of its bytes. A small number often leaves it valid. */
export function damaged(bytes: Uint8Array, random: Prng): Buffer {
  const at = random.below(bytes.length + 1);
  if (random.chance(1, 4)) return Buffer.from(bytes.subarray(0, at));
  const byte = random.below(random.chance(1, 2) ? 8 : 256);
  return Buffer.concat([bytes.subarray(0, at), Buffer.of(byte), bytes.subarray(at + 1)]);
}
