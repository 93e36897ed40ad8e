/**
 * Generates TypeScript for the messages between servers and in their logs: for each message a
 * readonly interface, a function that writes it and one that reads it strictly. options.proto
 * describes the options that refine a field.
 *
 * - A field that is `optional` can be undefined. All others must be set.
 * - A message that consists of a single oneof becomes a union of its alternatives, told apart by
 *   `kind`. Any other oneof becomes a property with such a union.
 * - An enum becomes a union of strings. Its number 0 is invalid.
 *
 * node server/proto/generate.mjs           writes src/schema/gen, which is not in git. Each build runs this
 * node server/proto/generate.mjs --next    writes the messages of a later version, for tests
 * node server/proto/generate.mjs --release also remembers the messages, if the version is final (released.mjs)
 */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import protobuf from 'protobufjs';
import { camel, doc, kebab, load, pascal, writeSource } from '../../proto/tools/names.mjs';
import { descriptorsText } from './descriptors.mjs';
import { problemsOf, writeReleased } from './released.mjs';

/** The .proto files in tuplet/internal/v1 from which TypeScript is generated. */
const SOURCES = ['log', 'results', 'map', 'snapshot', 'coordination', 'peer'];
const internalProtos = [...SOURCES, 'raft'].map((name) => `tuplet/internal/v1/${name}.proto`);

const server = join(import.meta.dirname, '../src');
const exportsOf = (path, what) =>
  [...readFileSync(join(server, path), 'utf8').matchAll(what)].map(([, name]) => name);
const brands = new Set(exportsOf('base/ids.ts', /^export type (\w+)/gm));
/** Branded numbers for which 0 has a meaning. */
const fromZero = new Set(['GroupId', 'LogIndex', 'Slot', 'TimestampMs']);
/** Where generated files import from, and the names that each module offers. */
const modules = [
  ['../../base/ids.ts', brands],
  [
    '../../base/wire-fields.ts',
    new Set(exportsOf('base/wire-fields.ts', /^export function (\w+)/gm)),
  ],
  ['../levels.ts', new Set(exportsOf('schema/levels.ts', /^export function (\w+)/gm))],
  ['../fields.ts', new Set(exportsOf('schema/fields.ts', /^export (?:function|type) (\w+)/gm))],
  [
    '@tuplet/proto',
    new Set([
      'ErrorReason',
      'FieldPath',
      'Template',
      'Value',
      'durationMsMax',
      'failureLimitMax',
      'manyMax',
    ]),
  ],
  ['../../base/limits.ts', new Set(exportsOf('base/limits.ts', /^export const (\w+)/gm))],
  ['../checks.ts', new Set(exportsOf('schema/checks.ts', /^export function (\w+)/gm))],
];

/** The highest level that this version supports. */
const levelMax = Number(
  /levelMax: (\d+)/.exec(readFileSync(join(server, 'schema/levels.ts'), 'utf8'))[1],
);
/**
 * With `--next`, the messages are as a later version might have them, for tests of upgrades. From the
 * next level on, each message has one more field, and the first alternative of each choice and the
 * first value of each enum have new numbers.
 */
const nextLevel = process.argv.includes('--next') ? levelMax + 1 : undefined;
const nextChoice = 998;
const nextField = 999;
/** With `--next`, a call and a setting count as new, so that tests reach the code for `(since)`. */
const nextFeatures = ['ToLeader.get', 'SpaceQuotas.done_bytes_max'];

/** Names that a reader uses itself. */
const RESERVED = new Set(['end', 'message', 'new', 'reader', 'tag']);

const option = (item, name) => item.options?.[`(${name})`];
const sinceOf = (field) =>
  nextFeatures.includes(`${field.parent.name}.${field.name}`) ? nextLevel : option(field, 'since');
const byNumber = (fields) => [...fields].sort((a, b) => a.id - b.id);
const union = (names) => names.map((name) => `\n  | ${name}`).join('');

/** The oneofs of a message, except those that stand for an `optional` field. */
const oneofsOf = (message) => message.oneofsArray.filter((oneof) => !oneof.isProto3Optional);

/** The names and levels of the values that an enum did not have from the start. */
const sincesOf = ({ valuesOptions }) =>
  Object.entries(valuesOptions ?? {}).flatMap(([name, options]) => {
    const since = options?.['(value_since)'];
    return since === undefined ? [] : [[name, since]];
  });

/** Whether a message consists only of a choice between others. */
function isUnion(message) {
  const [oneof, ...others] = oneofsOf(message);
  return others.length === 0 && oneof?.fieldsArray.length === message.fieldsArray.length;
}

/** The `kind` of each message that is an alternative of a oneof. */
function kindsOf(root) {
  const kinds = new Map();
  const visit = (item) => {
    const isWanted = item instanceof protobuf.Type && !option(item, 'manual');
    for (const oneof of isWanted ? oneofsOf(item) : []) {
      for (const { name, resolvedType, fullName } of oneof.fieldsArray) {
        if (!(resolvedType instanceof protobuf.Type))
          throw new Error(`${fullName}: an alternative is a message`);
        const kind = kebab(name);
        if ((kinds.get(resolvedType) ?? kind) !== kind)
          throw new Error(
            `${fullName}: its message is already ${kinds.get(resolvedType)} elsewhere`,
          );
        kinds.set(resolvedType, kind);
      }
    }
    for (const inner of item.nestedArray ?? []) visit(inner);
  };
  visit(root);
  return kinds;
}

/** How a field appears in TypeScript, and how it is read and written. */
class Field {
  constructor(field) {
    this.id = field.id;
    this.source = field;
    this.name = camel(field.name);
    this.variable = RESERVED.has(this.name) ? `${this.name}_` : this.name;
    this.label = `'${field.parent.name}.${field.name}'`;
    this.isList = field.repeated;
    this.isOptional = field.partOf?.isProto3Optional === true;
    this.wanted = option(field, 'type');
    this.isLevel = option(field, 'is_level') === true;
    this.since = sinceOf(field);
    this.isMessage = field.resolvedType instanceof protobuf.Type;
    this.isEnum = field.resolvedType instanceof protobuf.Enum;
    this.isNumber = field.type.startsWith('uint');
    this.isOwn = this.wanted !== undefined && !brands.has(this.wanted);
    this.element = this.elementType();
    const least = this.element === 'Uint8Array' ? 1 : brands.has(this.wanted) ? 1 : 0;
    this.min = this.isLevel
      ? 1
      : (option(field, 'least') ?? (fromZero.has(this.wanted) || this.isList ? 0 : least));
    this.max = option(field, 'most');
    if (this.isList && this.isEnum && !option(field, 'unique'))
      throw new Error(`${this.label}: a list of enum values must be unique`);
    if (this.since !== undefined && this.hasPresence && !this.isOptional && !this.isList)
      throw new Error(`${this.label}: it must be optional, because older messages lack it`);
  }

  elementType() {
    const { type, resolvedType } = this.source;
    if (this.wanted !== undefined) return this.wanted;
    if (resolvedType !== null) return resolvedType.name;
    if (this.isNumber) return 'number';
    const types = { bool: 'boolean', string: 'string', bytes: 'Uint8Array' };
    if (types[type] === undefined) throw new Error(`${this.label}: ${type} is not supported`);
    return types[type];
  }

  get type() {
    if (this.isList) return `readonly ${this.element}[]`;
    return this.isOptional ? `${this.element} | undefined` : this.element;
  }

  /** Whether a missing field differs from one with the default value. */
  get hasPresence() {
    return this.isOptional || this.isMessage || this.isOwn || this.element === 'Uint8Array';
  }

  get isPacked() {
    return this.isList && (this.isNumber || this.isEnum);
  }

  get tag() {
    const isVarint = this.isNumber || this.isEnum || this.source.type === 'bool';
    return (this.id << 3) | (isVarint && !this.isPacked ? 0 : 2);
  }

  /** Whether `write` first checks that the field is set. */
  get isChecked() {
    return this.since !== undefined && !option(this.source, 'skip');
  }

  /** Writes the field, if the level of the cluster allows it. */
  write() {
    const value = `message.${this.name}`;
    if (this.isLevel) return `writer.level = ${value};\n${this.writeAny()}`;
    if (this.since === undefined) return this.writeAny();
    if (option(this.source, 'skip'))
      return `if (writer.level >= ${this.since}) {\n${this.writeAny()}}\n`;
    const isPresent = option(this.source, 'omit') ? `${value} !== undefined && ` : '';
    const isSet = this.isList
      ? `${isPresent}${value}.length > 0`
      : `${value} !== ${this.isOptional ? 'undefined' : this.empty}`;
    return `if (${isSet}) {\nneedLevel(writer, ${this.since}, ${this.label});\n${this.writeAny()}}\n`;
  }

  writeAny() {
    const value = `message.${this.name}`;
    const orNone = option(this.source, 'omit') && !this.isChecked ? ' ?? []' : '';
    if (this.isList && !this.isPacked)
      return `for (const each of ${value}${orNone}) ${this.writeOne('each')}\n`;
    if (this.isList && this.isEnum)
      return `writePacked(writer, ${this.id}, ${value}.map((each) => numberOf${this.element}(each)));\n`;
    if (this.isList) return `writePacked(writer, ${this.id}, ${value}${orNone});\n`;
    if (this.isOptional && !this.isEnum)
      return `if (${value} !== undefined) ${this.writeOne(value)}\n`;
    return `${this.writeOne(value)}\n`;
  }

  writeOne(value) {
    const { id, element, source } = this;
    if (this.isMessage)
      return `{ const mark = openField(writer, ${id}); write${element}(writer, ${value}); writer.close(mark); }`;
    if (this.isOwn) return `write${element}(writer, ${id}, ${value});`;
    if (this.isEnum) {
      const needs = sincesOf(source.resolvedType).length > 0;
      const check = needs ? `needLevel(writer, since${element}(${value}), ${this.label}); ` : '';
      const level = nextLevel === undefined ? '' : ', writer.level';
      return `${check}writeNumber(writer, ${id}, numberOf${element}(${value}${level}));`;
    }
    // An empty value must not become a missing one: a leader applies its own command, not the decoded copy.
    const keepsEmpty =
      (this.isList || this.isOptional) && (this.isNumber || source.type === 'string');
    const present = keepsEmpty ? 'Present' : '';
    const name = { bool: 'Flag', string: 'String', bytes: 'Bytes' }[source.type] ?? 'Number';
    return `write${present}${name}(writer, ${id}, ${value});`;
  }

  declare() {
    const { element, variable } = this;
    if (this.isList && !this.isPacked) return `const ${variable}: ${element}[] = [];\n`;
    if (this.isList) return `let ${variable}: ${this.type} = [];\n`;
    if (this.hasPresence || this.isEnum) return `let ${variable}: ${element} | undefined;\n`;
    return `let ${variable} = ${this.empty};\n`;
  }

  get empty() {
    return { bool: 'false', string: "''" }[this.source.type] ?? '0';
  }

  /** The case of the reader's switch. */
  readCase() {
    const { variable, element, source, label } = this;
    // Check the limit before each item, because a small message can contain many empty items.
    const limit = this.max === undefined ? '' : `checkRoom(${variable}, ${this.max}, ${label});\n `;
    const keep = (value) =>
      this.isList && !this.isPacked
        ? `${limit}${variable}.push(${value})`
        : `${variable} = ${value}`;
    if (this.isMessage)
      return `case ${this.tag}: {\n const end = enter(reader);\n ${keep(`read${element}(reader)`)};\n leave(reader, end);\n break;\n }\n`;
    return `case ${this.tag}:\n ${keep(this.value(source.type, element, label))};\n break;\n`;
  }

  /** The expression that reads the field's content. */
  value(type, element, label) {
    if (this.isPacked && this.isEnum) return `readNames(reader, names${element}, ${label})`;
    if (this.isPacked) {
      const least = brands.has(element) && !fromZero.has(element) ? 1 : 0;
      const most = this.max === undefined ? '' : `, ${this.max}`;
      const list = `readPacked(reader, ${label}, ${least}${most})`;
      return element === 'number' ? list : `${list} as ${element}[]`;
    }
    if (this.isOwn) return `read${element}(reader)`;
    if (this.isEnum) return `nameOf(names${element}, reader.uint32())`;
    if (this.isLevel) {
      const what = JSON.stringify(option(this.source, 'called'));
      return `readLevel(reader, ${what})`;
    }
    if (type === 'bool') return 'readFlag(reader)';
    if (type === 'bytes' || type === 'string') {
      const value = type === 'bytes' ? 'reader.lengthDelimited()' : 'reader.string()';
      return this.isOptional ? this.bounded(value, label) : value;
    }
    const value = `reader.${type}()`;
    return this.isOptional ? this.branded(this.checked(value, label)) : value;
  }

  /** The property in the message that the reader returns. */
  result() {
    const { name, variable, label } = this;
    const value = this.final(variable, label);
    return value === name ? name : `${name}: ${value}`;
  }

  final(variable, label) {
    if (this.isOptional) return variable;
    if (this.isList) {
      const isUnique = option(this.source, 'unique') && !this.isEnum;
      const whole = isUnique ? `distinct(${variable}, ${label})` : variable;
      return this.min === 0 ? whole : this.bounded(whole, label);
    }
    if (this.element === 'string') return this.bounded(variable, label);
    const value = `required(${variable}, ${label})`;
    if (this.element === 'Uint8Array' && this.max !== undefined) return this.bounded(value, label);
    if (this.hasPresence || this.isEnum) return value;
    return this.isNumber ? this.branded(this.checked(variable, label)) : variable;
  }

  /** A list, string or bytes whose length is checked. */
  bounded(value, label) {
    if (this.min === 0 && this.max === undefined) return value;
    return `sized(${value}, ${this.min}, ${this.max ?? 'Number.MAX_SAFE_INTEGER'}, ${label})`;
  }

  checked(value, label) {
    if (this.max !== undefined) return `bounded(${value}, ${this.min}, ${this.max}, ${label})`;
    return this.min > 0 ? `atLeast(${value}, ${this.min}, ${label})` : value;
  }

  branded(value) {
    return brands.has(this.element) ? `${value} as ${this.element}` : value;
  }
}

/** A oneof next to other fields. It becomes a property with a union type. */
class Choice {
  constructor(oneof) {
    this.source = oneof;
    this.fields = byNumber(oneof.fieldsArray);
    this.id = this.fields[0].id;
    this.name = camel(oneof.name);
    this.type = option(oneof, 'union') ?? pascal(oneof.name);
    this.isFlat = option(oneof, 'flat') === true;
    this.label = `'${oneof.parent.name}.${oneof.name}'`;
  }

  write() {
    return `write${this.type}(writer, message${this.isFlat ? '' : `.${this.name}`});\n`;
  }

  declare() {
    return `let ${this.name}: ${this.type} | undefined;\n`;
  }

  get value() {
    return `required(${this.name}, ${this.label})`;
  }

  result() {
    return `${this.name}: ${this.value}`;
  }
}

/** Whether `--next` adds a field to a message. */
function hasNext(message) {
  return nextLevel !== undefined && !option(message, 'open') && message.fieldsArray.length > 0;
}

class Messages {
  constructor(root, file) {
    this.kinds = kindsOf(root);
    this.items = root
      .lookup('tuplet.internal.v1')
      .nestedArray.filter((item) => item.filename?.endsWith(`/${file}.proto`));
  }

  text() {
    return this.items
      .map((item) => {
        if (item instanceof protobuf.Enum) return this.enumText(item);
        if (!(item instanceof protobuf.Type) || option(item, 'manual')) return '';
        return isUnion(item) ? this.unionText(item) : this.messageText(item);
      })
      .join('\n');
  }

  enumText(item) {
    const { name, comment, values } = item;
    const prefix = `${name.replace(/([a-z0-9])([A-Z])/g, '$1_$2').toUpperCase()}_`;
    const textOf = (key) => `'${key.slice(prefix.length).toLowerCase().replaceAll('_', '-')}'`;
    const names = Object.entries(values)
      .filter(([, number]) => number > 0)
      .map(([key]) => textOf(key));
    const sinces = sincesOf(item).map(([key, since]) => `case ${textOf(key)}: return ${since};\n`);
    const since = `
/** The level from which a value exists. */
export const since${name} = (name: ${name} | undefined): number => {
  switch (name) {\n${sinces.join('')}default: return 0;\n}
};\n`;
    const [all, parameter, number] =
      nextLevel === undefined
        ? [names, '', `names${name}.indexOf(name) + 1`]
        : [
            [...names, names[0]],
            ', level = 0',
            `level >= ${nextLevel} && name === ${names[0]} ? ${names.length + 1} : names${name}.indexOf(name) + 1`,
          ];
    return `${doc(comment)}export type ${name} =${union(names)};
export const names${name}: readonly ${name}[] = [${all.join(', ')}];
export const numberOf${name} = (name: ${name} | undefined${parameter}): number => name === undefined ? 0 : ${number};\n${sinces.length === 0 ? '' : since}`;
  }

  /** A message that consists of a single oneof. */
  unionText(message) {
    const [oneof] = oneofsOf(message);
    const { name } = message;
    return `${this.choiceText(name, byNumber(oneof.fieldsArray), message.comment, true)}
export function read${name}(reader: Reader): ${name} {\n return read${name}Field(reader, reader.tag());\n}\n`;
  }

  /** `isLast`: the message has no fields after the choice. */
  choiceText(name, fields, comment, isLast) {
    const renumbered = nextLevel !== undefined && isLast ? fields[0] : undefined;
    const numberOf = (field) =>
      field === renumbered
        ? `writer.level >= ${nextLevel} ? ${nextChoice} : ${field.id}`
        : field.id;
    const types = fields.map((field) => field.resolvedType.name);
    const need = (field) => {
      const since = sinceOf(field);
      return since === undefined ? '' : `needLevel(writer, ${since}, '${kebab(field.name)}');\n`;
    };
    const writes = fields.map(
      (field) =>
        `case '${kebab(field.name)}':\n ${need(field)}mark = openField(writer, ${numberOf(field)});\n write${field.resolvedType.name}(writer, message);\n break;\n`,
    );
    const reads = fields.map(
      (field) =>
        `${field === renumbered ? `case ${(nextChoice << 3) | 2}:\n` : ''}case ${(field.id << 3) | 2}:\n message = read${field.resolvedType.name}(reader);\n break;\n`,
    );
    const numbers = fields.map((field) => `'${kebab(field.name)}': ${field.id}`);
    return `${doc(comment)}export type ${name} =${union(types)};

/** The field number of each kind. */
export const fieldsOf${name}: Readonly<Record<${name}['kind'], number>> = { ${numbers.join(', ')} };

export function write${name}(writer: Writer, message: ${name}): void {
  let mark: number;
  switch (message.kind) {\n${writes.join('')}}
  writer.close(mark);
}

function read${name}Field(reader: Reader, tag: number): ${name} {
  const end = enter(reader);
  let message: ${name};
  switch (tag) {\n${reads.join('')}default:\n throw unknownField();\n}
  leave(reader, end);
  return message;
}\n`;
  }

  messageText(message) {
    const { name } = message;
    const fields = message.fieldsArray.filter(
      ({ partOf }) => partOf === null || partOf.isProto3Optional,
    );
    const choices = oneofsOf(message).map((oneof) => new Choice(oneof));
    const all = byNumber([...fields.map((field) => new Field(field)), ...choices]);
    // Members are written in this order, and a reader rejects a number that is lower than the last.
    const ids = all.flatMap((member) => (member.fields ?? [member.source]).map(({ id }) => id));
    if (ids.some((id, at) => id < ids[at - 1]))
      throw new Error(`${name}: no other field may be numbered between those of a oneof`);
    const kind = this.kinds.get(message);
    const flat = all.find((member) => member.isFlat);
    const properties = all
      .filter((member) => member !== flat)
      .map(({ source, name, type }) => {
        const isOmitted = option(source, 'omit');
        const orNone = isOmitted && source.repeated ? ' | undefined' : '';
        return `${doc(source.comment)}readonly ${name}${isOmitted ? '?' : ''}: ${type}${orNone};\n`;
      });
    const [unused, has] = [
      all.length === 0 ? '_' : '',
      kind === undefined ? '' : `kind: '${kind}'`,
    ];
    return `${choices.map((choice) => this.choiceText(choice.type, choice.fields, choice.source.comment, choice === all.at(-1))).join('')}
${doc(message.comment)}export ${flat ? `type ${name} = ${flat.type} & ` : `interface ${name} `}{\n${has && `readonly ${has};\n`}${properties.join('')}}

export function write${name}(${unused}writer: Writer, ${unused}message: ${name}): void {
${all.map((member) => member.write()).join('')}${hasNext(message) ? `if (writer.level >= ${nextLevel}) writePresentNumber(writer, ${nextField}, 1);\n` : ''}}

export function read${name}(${unused}reader: Reader): ${name} {
${this.readBody(message, all, has)}}\n`;
  }

  readBody(message, members, has) {
    const results = members.map((member) => member.result());
    const value = `{ ${[has, ...results].filter((text) => text !== '').join(', ')} }`;
    if (members.length === 0) return `return ${value};\n`;
    const repeated = members.filter((member) => member.isList && !member.isPacked);
    const repeats = repeated.map(({ tag }) => `tag === ${tag}`).join(' || ');
    const choice = members.find((member) => member instanceof Choice);
    const cases = members.filter((member) => member !== choice).map((member) => member.readCase());
    const unknown = option(message, 'open') ? 'reader.skip(tag);' : 'throw unknownField();';
    const other =
      choice === undefined
        ? unknown
        : `${choice.name} = read${choice.type}Field(reader, once(${choice.name}, tag, ${choice.label}));`;
    // Reserved fields are numbers that older data can contain.
    const skipped = (message.reserved ?? []).map(([number]) => number);
    for (const number of hasNext(message) ? [...skipped, nextField] : skipped)
      cases.push(`case ${number << 3}:\n reader.uint64();\n break;\n`);
    const check = option(message, 'check');
    const build = choice?.isFlat
      ? this.extended(choice, members)
      : `const message: ${message.name} = ${value};\n`;
    const end =
      check || choice?.isFlat
        ? `${build}${check ? `${check}(message);\n` : ''}return message;`
        : `return ${value};`;
    return `${members.map((member) => member.declare()).join('')}for (let tag = 0; reader.position < reader.end; ) {
  tag = nextTag(reader, tag${repeats && `, ${repeats}`});
  switch (tag) {\n${cases.join('')}default:\n${other}\n}
}
${end}\n`;
  }

  /** Adds the other fields to the alternative. */
  extended(choice, members) {
    const others = members.filter((member) => member !== choice);
    const types = others.map(({ name, type }) => `${name}: ${type}`).join('; ');
    const sets = others.map(
      (member) => `message.${member.name} = ${member.final(member.variable, member.label)};\n`,
    );
    return `const message = ${choice.value} as ${choice.type} & { ${types} };\n${sets.join('')}`;
  }
}

/** The import statements for the names that a text uses. */
function importsOf(source, others) {
  const text = source.replace(/\/\*\*[\s\S]*?\*\//g, '');
  const uses = (name) => new RegExp(`\\b${name}\\b`).test(text);
  const lines = [...modules, ...others].map(([path, names]) => {
    const used = [...names].filter(uses).sort();
    const isType = (name) => /^[A-Z]/.test(name);
    const list = used.map((name) => (isType(name) ? `type ${name}` : name));
    return used.length === 0 ? '' : `import { ${list.join(', ')} } from '${path}';\n`;
  });
  return lines.join('');
}

/** The text of each generated file by its path in the repository. */
function internalFiles(root) {
  const texts = new Map(SOURCES.map((name) => [name, new Messages(root, name).text()]));
  const names = (text) =>
    new Set(
      [...text.matchAll(/^export (?:const|function|type|interface) (\w+)/gm)].map(
        ([, name]) => name,
      ),
    );
  return Object.fromEntries(
    [...texts].map(([name, text]) => {
      const others = [...texts]
        .filter(([other]) => other !== name)
        .map(([other, each]) => [`./${other}.ts`, names(each)]);
      const head = `// Generated by server/proto/generate.mjs from ${name}.proto. Do not edit.
import type { Reader, Writer } from '@tuplet/proto';
${importsOf(text, others)}`;
      return [`server/src/schema/gen/${name}.ts`, `${head}\n${text}`];
    }),
  );
}

const internal = load(import.meta.dirname, internalProtos);
const { version } = JSON.parse(readFileSync(join(server, '../package.json'), 'utf8'));
if (process.argv.includes('--release') && !version.includes('-')) writeReleased(internal, levelMax);
const problems = problemsOf(internal, levelMax);
if (problems.length > 0) {
  process.stderr.write(`${problems.join('\n')}\n`);
  process.exit(1);
}
for (const [path, text] of Object.entries(internalFiles(internal))) writeSource(path, text);
writeSource('server/src/schema/gen/descriptors.ts', descriptorsText());
