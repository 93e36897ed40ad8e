/** Checks tuples, keys and templates against the named fields of a definition (semantics 7.15 to 7.17). */
import {
  allMatchers,
  type CompiledMatcher,
  type CompiledPattern,
  compareBytes,
  decodeValue,
  decodeValues,
  encodeValue,
  type FieldOffsets,
  type FieldPath,
  fieldPaths,
  isOfKind,
  Kind,
  kindNames,
  matchesNull,
  numberAt,
  type Run,
  StoredTag,
  valueText,
} from '@tuplet/proto';
import type { Definition, FieldDefinition, StoredRejection } from '../../../schema/gen/log.ts';
import { rejected } from '../../../schema/rejections.ts';

/** Larger values are not decoded, in bytes, because a long list takes long. */
const decodedBytesMax = 16 * 1_024;

interface Field extends FieldDefinition {
  /** `values` as they are stored, sorted by these bytes. */
  readonly stored: readonly Uint8Array[];
}

/** Each `check…` method returns why the call must be rejected, or undefined. */
export class NamedFields {
  /** The number of fields in a complete tuple, with its tag. */
  readonly arity: number;
  /** The fields whose contents are checked. Of all others, only the kind is. */
  readonly compared: readonly FieldPath[];
  readonly #tag: string;
  /** The first one is at position 1. */
  readonly #fields: readonly Field[];

  constructor({ tags, fields }: Definition) {
    this.arity = fields.length + 1;
    this.compared = fieldPaths.filter((_, position) => fields[position - 1]?.values.length);
    this.#tag = valueText(tags[0] ?? null);
    this.#fields = fields.map((field) => ({
      ...field,
      stored: field.values
        .map((value) => encodeValue(value))
        .sort((one, other) => compareBytes(one, 0, one.length, other, 0, other.length)),
    }));
  }

  /** Whether the field at a position can hold both ints and floats. */
  isNumber(position: number): boolean {
    return this.#fields[position - 1]?.kind === Kind.NUMBER;
  }

  nameAt(position: number): string | undefined {
    return this.#fields[position - 1]?.name;
  }

  checkTuple(bytes: Uint8Array, offsets: FieldOffsets): StoredRejection | undefined {
    const position = this.#firstMisfit(bytes, offsets);
    if (position === offsets.arity) return this.#checkEnd(position);
    const field = this.#fields[position - 1];
    if (field === undefined) return this.#noField(position);
    const value = { bytes, start: offsets.start(position), end: offsets.end(position) };
    return this.#wrong(field, storedText(value));
  }

  /** Like `checkTuple`, but also for a stub in which the fields `compared` are complete. */
  fits(bytes: Uint8Array, offsets: FieldOffsets): boolean {
    const position = this.#firstMisfit(bytes, offsets);
    return position === offsets.arity && this.#checkEnd(position) === undefined;
  }

  /** Checks a value that is compared with a field, such as a part of a key. */
  checkValue({ field: position, keys }: FieldPath, value: Run): StoredRejection | undefined {
    const field = keys.length === 0 ? this.#fields[position - 1] : undefined;
    return field && !canEqual(field, value) ? this.#wrong(field, storedText(value)) : undefined;
  }

  /** Rejects an alternative of a template that can never match, or names a value that cannot exist. */
  checkPattern(pattern: CompiledPattern): StoredRejection | undefined {
    const all = allMatchers(pattern);
    if (all.length > this.arity) return this.#noField(this.arity);
    for (let position = 1; position < all.length; position += 1) {
      const field = this.#fields[position - 1] as Field;
      const impossible = impossiblePart(field, all[position] as CompiledMatcher);
      if (impossible !== undefined) return this.#wrong(field, impossible);
    }
    return pattern.rest ? undefined : this.#checkEnd(all.length);
  }

  /** Checks a field by which a call sorts. */
  checkPath({ field: position, keys, text }: FieldPath): StoredRejection | undefined {
    if (position >= this.arity) return this.#noField(position);
    const field = this.#fields[position - 1];
    if (field === undefined || keys.length === 0 || canHave(field, Kind.RECORD)) return undefined;
    return this.#wrong(field, `the path ${text}, which needs a record`);
  }

  /** Checks a field that a call adds up or increments. */
  checkNumber(path: FieldPath): StoredRejection | undefined {
    const field = path.keys.length === 0 ? this.#fields[path.field - 1] : undefined;
    if (field === undefined || canHave(field, Kind.NUMBER)) return this.checkPath(path);
    return rejected('field-not-number', this.#tag, field.name, kindNames[field.kind] ?? '');
  }

  /** The position of the first value that does not fit, or else the arity of the tuple. */
  #firstMisfit(bytes: Uint8Array, offsets: FieldOffsets): number {
    for (let position = 1; position < offsets.arity; position += 1) {
      const field = this.#fields[position - 1];
      if (!field || !accepts(field, bytes, offsets.start(position), offsets.end(position)))
        return position;
    }
    return offsets.arity;
  }

  /** Only nullable fields can be left out. */
  #checkEnd(arity: number): StoredRejection | undefined {
    for (let position = arity; position < this.arity; position += 1) {
      const { name, isNullable } = this.#fields[position - 1] as Field;
      if (!isNullable) return rejected('field-missing', this.#tag, name, position);
    }
    return undefined;
  }

  #wrong(field: Field, found: string): StoredRejection {
    return rejected('wrong-field', this.#tag, field.name, typeText(field), found);
  }

  #noField(position: number): StoredRejection {
    const names = this.#fields.map(({ name }) => name).join(', ');
    return rejected('field-unknown', this.#tag, position, names);
  }
}

/** Such as `int`, `string or null` and `"free" or "sold"`. */
export function typeText({ kind, values, isNullable }: FieldDefinition): string {
  const types = values.length > 0 ? values.map(valueText) : [kindNames[kind]];
  return [...types, ...(isNullable ? ['null'] : [])].join(' or ');
}

/** Whether each tuple that fits the fields `before` also fits those `after`, so that none must be checked. */
export function isWidening(
  before: readonly FieldDefinition[],
  after: readonly FieldDefinition[],
): boolean {
  if (after.length === 0) return true;
  if (before.length === 0 || before.length > after.length) return false;
  const isWider = (field: FieldDefinition, at: number): boolean => {
    const old = before[at];
    if (old === undefined) return field.isNullable;
    if (old.isNullable && !field.isNullable) return false;
    const values = new Set(field.values);
    if (values.size > 0)
      return old.values.length > 0 && old.values.every((value) => values.has(value));
    const becomesNumber = field.kind === Kind.NUMBER && isNumeric(old.kind);
    return field.kind === 0 || field.kind === old.kind || becomesNumber;
  };
  return after.every(isWider);
}

function accepts(field: Field, bytes: Uint8Array, start: number, end: number): boolean {
  const tag = bytes[start] as number;
  if (field.kind === 0) return true;
  if (tag === StoredTag.NULL) return field.isNullable;
  if (field.stored.length === 0) return isOfKind(field.kind as Kind, tag);
  // A binary search, because no budget counts this work.
  for (let low = 0, high = field.stored.length; low < high;) {
    const middle = (low + high) >>> 1;
    const value = field.stored[middle] as Uint8Array;
    const order = compareBytes(value, 0, value.length, bytes, start, end);
    if (order === 0) return true;
    if (order < 0) low = middle + 1;
    else high = middle;
  }
  return false;
}

/** Unlike `accepts`, this knows that 1 equals 1.0. */
function canEqual(field: Field, { bytes, start, end }: Run): boolean {
  if (field.kind === Kind.INT && bytes[start] === StoredTag.FLOAT)
    return Number.isInteger(numberAt(bytes, start));
  if (field.kind === Kind.FLOAT && bytes[start] === StoredTag.INT) return true;
  return accepts(field, bytes, start, end);
}

function canHave({ kind }: Field, wanted: Kind): boolean {
  if (kind === 0 || kind === wanted) return true;
  return isNumeric(kind) && isNumeric(wanted) && (kind === Kind.NUMBER || wanted === Kind.NUMBER);
}

function isNumeric(kind: number): boolean {
  return kind === Kind.INT || kind === Kind.FLOAT || kind === Kind.NUMBER;
}

/** Describes the part of a matcher that no value of the field can match. Undefined if there is none. */
function impossiblePart(field: Field, matcher: CompiledMatcher): string | undefined {
  const impossibleKind = (kind: Kind): string | undefined =>
    canHave(field, kind) ? undefined : `the kind ${kindNames[kind]}`;
  switch (matcher.kind) {
    case 'any':
      return undefined;
    case 'actual':
      return canEqual(field, matcher) ? undefined : storedText(matcher);
    case 'any-of': {
      const impossible = valuesIn(matcher.values).find((value) => !canEqual(field, value));
      return impossible && storedText(impossible);
    }
    // With a misspelt value, it would match every tuple.
    case 'negation':
      return matchesNull(matcher.matcher) ? undefined : impossiblePart(field, matcher.matcher);
    case 'formal':
      return matcher.formal === Kind.NULL && field.isNullable
        ? undefined
        : impossibleKind(matcher.formal);
    case 'number-range':
      return impossibleKind(matcher.family);
    case 'octet-range':
    case 'prefix':
      return impossibleKind(kindWithTag(matcher.tag));
    case 'list':
    case 'list-of':
    case 'contains':
      return impossibleKind(Kind.LIST);
    case 'record':
      return impossibleKind(Kind.RECORD);
  }
}

/** The values of an `any-of`. None if they are too large. */
function valuesIn({ bytes, start, end }: Run): readonly Run[] {
  if (end - start > decodedBytesMax) return [];
  return decodeValues(bytes.subarray(start, end)).map((value) => {
    const stored = encodeValue(value);
    return { bytes: stored, start: 0, end: stored.length };
  });
}

function kindWithTag(tag: number): Kind {
  return Object.values(Kind).find((kind) => kind !== Kind.NUMBER && isOfKind(kind, tag)) as Kind;
}

/** Such as `the string "30"`. */
function storedText({ bytes, start, end }: Run): string {
  const kind = kindWithTag(bytes[start] as number);
  if (kind === Kind.NULL) return 'null';
  const isShown = end - start <= decodedBytesMax && kind !== Kind.RECORD && kind !== Kind.TIMESTAMP;
  return isShown
    ? `the ${kindNames[kind]} ${valueText(decodeValue(bytes.subarray(start, end)))}`
    : `the kind ${kindNames[kind]}`;
}
