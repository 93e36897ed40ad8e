/** The RPCs and fields of the contract, read from its `.proto` files. */
import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import protobuf from 'protobufjs';
import { present } from '../../src/base/assert.ts';
import { repositoryRoot } from '../repository.ts';

export interface Field {
  /** Unique, such as `WriteRequest.tuple`. */
  readonly key: string;
  readonly name: string;
  readonly id: number;
  /** The name of a message, `enum`, or a scalar type. */
  readonly type: string;
  readonly isRepeated: boolean;
  readonly oneof: string | undefined;
  readonly comment: string;
  /** The values of an enum, or the numbers in the comment, which are usually limits. */
  readonly numbers: readonly number[];
  /** The strings that the comments of the field and of its message quote. */
  readonly examples: readonly string[];
}

export interface Rpc {
  readonly name: string;
  readonly path: string;
  readonly response: protobuf.Type;
  /** Whether its request and its answer share a string or bytes, such as a cursor. */
  readonly hasCursor: boolean;
  /** Whether it can change spaces or nodes. */
  readonly isAdministrative: boolean;
}

/**
 * The fields of each message. A map is a list of entries, as on the wire. The path of an RPC also names a
 * message: its only field holds the request, or all requests of a stream.
 */
export const messages: Map<string, Field[]> = new Map();
export const fields: Map<string, Field> = new Map();
export const rpcs: Rpc[] = [];

function addField(
  message: string,
  some: Pick<Field, 'name' | 'id' | 'type'> & Partial<Field>,
): void {
  const key = `${message}.${some.name}`;
  const usual = { isRepeated: false, oneof: undefined, comment: '', numbers: [], examples: [] };
  const field = { key, ...usual, ...some };
  fields.set(key, field);
  messages.set(message, [...(messages.get(message) ?? []), field]);
}

/** Adds a message and those that it contains. Returns its name. */
function addMessage(message: protobuf.Type): string {
  if (messages.has(message.name)) return message.name;
  messages.set(message.name, []);
  for (const field of message.fieldsArray) {
    const { name, id, resolvedType } = field;
    const comment = field.comment ?? '';
    let { type } = field;
    let numbers = (comment.replaceAll(',', '').match(/\b\d{1,10}\b/g) ?? []).map(Number);
    if (resolvedType instanceof protobuf.Type) type = addMessage(resolvedType);
    if (resolvedType instanceof protobuf.Enum) {
      type = 'enum';
      numbers = Object.values(resolvedType.values);
    }
    if (field instanceof protobuf.MapField) {
      const entry = `${message.name}.${name}.Entry`;
      addField(entry, { name: 'key', id: 1, type: field.keyType });
      addField(entry, { name: 'value', id: 2, type });
      type = entry;
    }
    const examples = `${comment} ${message.comment}`.split('`').filter((_, at) => at % 2 === 1);
    const isRepeated = field.repeated || field.map;
    const oneof = field.partOf?.name;
    addField(message.name, { name, id, type, isRepeated, oneof, comment, numbers, examples });
  }
  return message.name;
}

const folder = join(repositoryRoot, 'proto');
const root = new protobuf.Root();
root.resolvePath = (_, file) => (file.startsWith('google/protobuf/') ? file : join(folder, file));
const files = readdirSync(join(folder, 'tuplet/v1')).map((name) => `tuplet/v1/${name}`);
root.loadSync(files, { keepCase: true, alternateCommentMode: true }).resolveAll();

for (const service of (root.lookup('tuplet.v1') as protobuf.Namespace).nestedArray) {
  if (!(service instanceof protobuf.Service)) continue;
  for (const method of service.methodsArray) {
    const { name } = method;
    const path = `/tuplet.v1.${service.name}/${name}`;
    const type = addMessage(present(method.resolvedRequestType, 'an RPC must have a request'));
    addField(path, { name: 'request', id: 1, type, isRepeated: method.requestStream === true });
    const response = present(method.resolvedResponseType, 'an RPC must have a response');
    rpcs.push({
      name,
      path,
      response,
      hasCursor: response.fieldsArray.some(
        (each) =>
          /^(string|bytes)$/.test(each.type) &&
          fields.has(`${type}.${each.name.replace(/^next_/, '')}`),
      ),
      isAdministrative: service.name === 'AdminService' && !/^(Describe|Explain|List)/.test(name),
    });
  }
}

/** Types that most calls have. Their fields say nothing about an RPC. */
export const commonTypes: ReadonlySet<string> = new Set([
  'OperationId',
  'Duration',
  'Timestamp',
  'Tuple',
  'Template',
  'Value',
]);

/** The fields of a message at any depth, without those inside common types. */
export function fieldsBelow(type: string, seen: Set<string> = new Set(commonTypes)): Field[] {
  if (seen.has(type)) return [];
  seen.add(type);
  return (messages.get(type) ?? []).flatMap((field) => [field, ...fieldsBelow(field.type, seen)]);
}

export const rpcNamed = (name: string): Rpc =>
  present(
    rpcs.find((rpc) => rpc.name === name),
    `the contract must have the RPC ${name}`,
  );
