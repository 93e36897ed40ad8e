/** Maps the named fields of a tag to the columns of a table. */
import { type Pattern, type Space, type Transaction, type TupleType, t } from '@tuplet/client';
import type { FieldDefinition } from '@tuplet/client/internal';
import { misuse, type Row } from './database.ts';
import { idColumn } from './rows.ts';
import type { TableOptions } from './table.ts';

/** What `Space.define` returns for a definition with `fields`. */
export type NamedType = Pick<TupleType, 'tag' | 'fields'> & { where(): unknown } & ((
    fields: never,
  ) => unknown);

/** Options of `load`, and of `writeBehind` for a tag with named fields. */
export interface ColumnOptions extends TableOptions {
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
  const all = fields.map((field) => ({ ...field, column: renamed.get(field.name) ?? field.name }));
  const shared = all.find(({ column }, at) => all.findIndex((each) => each.column === column) < at);
  if (shared !== undefined) throw misuse(`several fields have the column ${shared.column}`);
  return all;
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
    if (column !== undefined && column.kind !== 'any' && column.column !== idColumn) return column;
    throw misuse(
      `part ${column?.name ?? field} of the key of tag ${tag} cannot identify a row; it must be a whole field with a kind, and its column cannot be ${idColumn}`,
    );
  });
}

/** These columns of a tuple with named fields. */
export function rowOf(columns: readonly Column[], tuple: object): Row {
  return Object.fromEntries(columns.map(({ name, column }) => [column, (tuple as Row)[name]]));
}

/** What a space remembers of its last load of a table. */
export interface Loaded {
  /** `tuplet_write_behind` has the same text until the next load, or until `writeBehind` has begun. */
  readonly id: string;
  readonly columns: readonly string[];
  /** The id of its entries in the journal: see `LoadedTuples`. */
  readonly journal: string;
}

/** The first fields of the tuple in which a space keeps that. */
export function loadMarker({ tag }: NamedType, table: string): readonly string[] {
  return ['tuplet/load', tag as string, table];
}

/** The first fields of the tuples that list the changes of a load until it is complete. */
export function journalMarker({ tag }: NamedType, table: string): readonly string[] {
  return ['tuplet/loading', tag as string, table];
}

/** Whether a load has changed tuples, and was not completed. See `LoadedTuples`. */
export async function isLoadUnfinished(space: Space, journal: readonly string[]): Promise<boolean> {
  const traces = t.union([...journal, t.string, t.any], [...journal, true]);
  return (await space.readIfExists(traces)) !== undefined;
}

/** Undefined if the space has never loaded the table. */
export async function lastLoad(
  space: Pick<Transaction, 'readIfExists'>,
  marker: readonly string[],
): Promise<Loaded | undefined> {
  return (await space.readIfExists([...marker, t.any] as Pattern))?.at(-1) as Loaded | undefined;
}
