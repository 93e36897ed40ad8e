/** The page docs/reference/api.md: services, messages and fields with their comments, from the .proto files. */
import { join } from 'node:path';
import protobuf from 'protobufjs';
import { repositoryRoot } from '../test/repository.ts';
import { cell, row, tableHead } from './markdown.ts';

const packageName = 'tuplet.v1';
const files = ['space', 'work', 'session', 'admin'];

const head = `# API

The services and messages of \`${packageName}\`. [Semantics](semantics.md) defines what each operation guarantees,
and [Errors](errors.md) lists how calls can fail. \`npm run docs\` generates this page from \`proto/tuplet/v1/*.proto\`.
`;

/** Writes the page. Throws where a file cannot be read or something in it has no comment. */
export function apiPage(): string {
  const found = load().lookup(packageName);
  if (!(found instanceof protobuf.Namespace)) throw new Error(`${packageName} is no package`);
  const all = found.nestedArray;
  const types = all.filter((each) => each instanceof protobuf.Type);
  const enums = all.filter((each) => each instanceof protobuf.Enum);
  return [
    head,
    '## Services',
    '',
    ...all.filter((each) => each instanceof protobuf.Service).flatMap(serviceOf),
    '## Messages',
    '',
    ...types.flatMap(messageOf),
    '## Enumerations',
    '',
    ...enums.flatMap(enumOf),
  ].join('\n');
}

function load(): protobuf.Root {
  const root = new protobuf.Root();
  // The well-known types are bundled; everything else lies below proto/.
  root.resolvePath = (_origin, target) =>
    target.startsWith('google/protobuf/') ? target : join(repositoryRoot, 'proto', target);
  const paths = files.map((name) => `tuplet/v1/${name}.proto`);
  return root.loadSync(paths, { keepCase: true, alternateCommentMode: true });
}

function serviceOf(service: protobuf.Service): string[] {
  const rows = service.methodsArray.map((method) => {
    const request = (method.requestStream ? 'stream ' : '') + link(method.requestType);
    const response = (method.responseStream ? 'stream ' : '') + link(method.responseType);
    return row(`\`${method.name}\``, request, response, comment(method));
  });
  return section(service, tableHead('call', 'request', 'answer', 'what it does'), rows);
}

function messageOf(type: protobuf.Type): string[] {
  if (type.fieldsArray.length === 0) return [...section(type, [], ['No fields.'])];
  const rows = type.fieldsArray.map((field) =>
    row(`\`${field.name}\``, String(field.id), typeOf(field), comment(field)),
  );
  // The parser gives each `optional` field a oneof of its own.
  const oneofs = type.oneofsArray.filter(({ name }) => !name.startsWith('_'));
  const choices = oneofs.map((oneof) => {
    const names = oneof.fieldsArray.map(({ name }) => `\`${name}\``).join(', ');
    return `\`${oneof.name}\`: ${comment(oneof)} Set at most one of ${names}.`;
  });
  const table = [...tableHead('field', 'number', 'type', 'meaning'), ...rows];
  return section(type, table, choices.length === 0 ? [] : ['', ...choices]);
}

function enumOf(type: protobuf.Enum): string[] {
  const rows = Object.entries(type.values).map(([name, number]) =>
    row(`\`${name}\``, String(number), text(type.comments[name], `${type.name}.${name}`)),
  );
  return section(type, tableHead('name', 'number', 'meaning'), rows);
}

function section(
  of: protobuf.ReflectionObject,
  table: readonly string[],
  rows: readonly string[],
): string[] {
  return [`### ${of.name}`, '', comment(of), '', ...table, ...rows, ''];
}

function typeOf(field: protobuf.Field): string {
  if (field instanceof protobuf.MapField) {
    return `map from ${field.keyType} to ${link(field.type)}`;
  }
  return (field.repeated ? 'repeated ' : '') + link(field.type);
}

/** A type's name, as a link where this page has it. */
function link(type: string): string {
  return /^[A-Z]\w*$/.test(type) ? `[${type}](#${type.toLowerCase()})` : type;
}

function comment(of: protobuf.ReflectionObject): string {
  return text(of.comment, of.fullName);
}

function text(found: string | null | undefined, name: string): string {
  if (found === null || found === undefined) throw new Error(`${name} has no comment`);
  return cell(found);
}
