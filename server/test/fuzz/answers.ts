/** Remembers the answers of a round, and encodes requests that refer to them. */
import { decodeStatus, type ReceivedFailure } from '@tuplet/proto';
import protobuf from 'protobufjs';
import { unreachable } from '../../src/base/assert.ts';
import type { Content, Part } from './call.ts';
import type { Field, Rpc } from './schema.ts';

type Scalar = number | string | Uint8Array;
/** The scalar fields of one message, such as the id and the revision of a claim. */
type Scalars = Record<string, Scalar>;

/** How many values of each field are kept: enough to fill a list with different claims. */
const keptMax = 2_000;

export class RoundAnswers {
  readonly space: string;
  /** The messages that had a field, by the field's name and then by RPC, the latest last. */
  readonly #messages = new Map<string, Map<string, Scalars[]>>();
  #counter = 0;

  constructor(space: string) {
    this.space = space;
  }

  /** The RPCs that have answered with a field of this name. */
  sources(name: string): string[] {
    return [...(this.#messages.get(name)?.keys() ?? [])];
  }

  /** Remembers an answer. Returns the names of its fields, and the errors inside it. */
  add(rpc: Rpc, bytes: Uint8Array): { names: Set<string>; failures: ReceivedFailure[] } {
    const names = new Set<string>();
    const failures: ReceivedFailure[] = [];
    const visit = (type: protobuf.Type, message: object): void => {
      if (type.name === 'Tuple' || type.name === 'Value' || type.name === 'Template') return;
      const failure = type.name === 'Status' && decodeStatus(type.encode(message).finish());
      if (failure) return void failures.push(failure);
      const scalars: Scalars = {};
      for (const [name, values] of Object.entries(message)) {
        const its = type.fields[name]?.resolvedType;
        for (const value of [values].flat()) {
          names.add(name);
          if (its instanceof protobuf.Type) visit(its, value);
          else if (value.length === undefined) scalars[name] = Number(value);
          else if (value.length < 10_000) scalars[name] = Buffer.from(value);
        }
      }
      for (const name of Object.keys(scalars)) this.#keep(name, rpc.name, scalars);
    };
    visit(rpc.response, rpc.response.decode(bytes));
    return { names, failures };
  }

  #keep(name: string, rpc: string, scalars: Scalars): void {
    const byRpc = this.#messages.get(name) ?? new Map<string, Scalars[]>();
    const kept = byRpc.get(rpc) ?? [];
    if (kept.push(scalars) > keptMax) kept.shift();
    this.#messages.set(name, byRpc.set(rpc, kept));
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
        const byRpc = this.#messages.get(content.name);
 // A call from another round can name an RPC that has not answered in this one.
 const kept = byRpc?.get(content.rpc) ?? [...(byRpc?.values() ?? [])].at(-1) ?? [];
        return kept.at(-1 - ((content.age + copy) % kept.length))?.[content.name] ?? '';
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
