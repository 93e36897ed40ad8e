/** Maps the named fields of a tag to the columns of a table. */
import type { FieldDefinition, Space, TupleType } from '@tuplet/client';
import { misuse, type Row, type TransferOptions } from './database.ts';

/** What `Space.define` returns for a definition with `fields`. */
export type NamedType = Pick<TupleType, 'tag' | 'fields'> & { where(): unknown };

/** Options of `load`, and of `writeBehind` for a tag with named fields. */
export interface ColumnOptions extends TransferOptions {
  /** The columns whose names differ from those of their fields: `{ soldAt: 'sold_at' }`. */
  readonly columns?: Readonly<Record<string, string>>;
}

/** A field and its column. */
export interface Column extends FieldDefinition {
  readonly column: string;
}

export function columnsOf({ fields }: NamedType, { columns = {} }: ColumnOptions): Column[] {
  const names = fields.map(({ name }) => name);
  const unknown = Object.keys(columns).find((name) => !names.includes(name));
  if (unknown !== undefined)
    throw misuse(`columns names the field ${unknown}, but the fields are ${names.join(', ')}`);
  const renamed = new Map(Object.entries(columns));
  return fields.map((field) => ({ ...field, column: renamed.get(field.name) ?? field.name }));
}

/** The columns of the tag's unique key. Empty if it has none. */
export async function keyColumnsOf(
  space: Space,
  { tag }: NamedType,
  columns: readonly Column[],
): Promise<Column[]> {
  const definition = (await space.definitions()).find(({ tags }) => tags.includes(tag as string));
  return (definition?.unique ? [definition.key ?? []].flat() : []).map((field) => {
    const column = typeof field === 'number' ? columns[field - 1] : undefined;
    if (column !== undefined) return column;
    throw misuse(`the key of tag ${tag} has the part ${field}, but a column needs a whole field`);
  });
}

/** These columns of a tuple with named fields. */
export function rowOf(columns: readonly Column[], tuple: object): Row {
  return Object.fromEntries(columns.map(({ name, column }) => [column, (tuple as Row)[name]]));
}
