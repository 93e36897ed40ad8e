/** Helps to read the messages of the contract. Programs see its enums as names, such as `'draining'`. */
import { malformed } from '@tuplet/proto';

/** The values of an enum by their names in lower case. */
export type Numbers<Enum> = {
  readonly [Key in Exclude<keyof Enum & string, 'UNSPECIFIED'> as Lowercase<Key>]: Enum[Key];
};

export function numbersByName<Enum extends object>(values: Enum): Numbers<Enum> {
  const entries = Object.entries(values).map(([key, number]) => [key.toLowerCase(), number]);
  return Object.fromEntries(entries.filter(([name]) => name !== 'unspecified'));
}

/** Undefined if the field is not set. Decoding has already rejected unknown numbers. */
export function nameOf<Name extends string>(
  numbers: Readonly<Record<Name, number>>,
  number: number,
): Name | undefined {
  return (Object.keys(numbers) as Name[]).find((name) => numbers[name] === number);
}

/** For a field that servers always set. */
export function required<Field>(field: Field | null | undefined, name: string): Field {
  if (field === null || field === undefined) throw malformed(`the answer has no ${name}`);
  return field;
}
