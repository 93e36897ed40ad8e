/**
 * Keeps a copy of the tuples in SQLite, with one row for each value, and answers queries with SQL. It uses
 * none of Tuplet's code to encode, match or sort.
 */
import { DatabaseSync, type StatementSync } from 'node:sqlite';

export type Scalar = null | boolean | number | Date | string | Uint8Array;
export type Data = Scalar | readonly Data[] | { readonly [name: string]: Data };
/** A tuple with a unique key. */
export type Row = readonly [tag: string, key: number, ...fields: Data[]];
/** The position of a field, followed by names in records. */
export type Path = readonly (number | string)[];
/** An SQL condition for the row of `nodes` that has this alias. */
export type Condition = (node: string) => string;

export interface Order {
  readonly path: Path;
  readonly descending: boolean;
}

/** The kinds of values, in their order (semantics 1.12). */
export const kinds = {
  null: 0,
  bool: 1,
  number: 2,
  timestamp: 3,
  string: 4,
  bytes: 5,
  list: 6,
  record: 7,
} as const;

export function kindOf(value: Data): keyof typeof kinds {
  if (value === null) return 'null';
  if (typeof value === 'boolean') return 'bool';
  if (typeof value === 'number') return 'number';
  if (typeof value === 'string') return 'string';
  if (value instanceof Date) return 'timestamp';
  if (value instanceof Uint8Array) return 'bytes';
  return Array.isArray(value) ? 'list' : 'record';
}

export function isScalar(value: Data): value is Scalar {
  return kinds[kindOf(value)] < kinds.list;
}

/** The elements of a list with their positions, or the values of a record with their names. */
export function childrenOf(value: Data): [number | string, Data][] {
  if (isScalar(value)) return [];
  return Array.isArray(value) ? [...value.entries()] : Object.entries(value);
}

/** Strings become blobs, because SQLite's text functions stop at U+0000. A list or record has its size. */
function cell(value: Data): number | Buffer {
  if (!isScalar(value)) return childrenOf(value).length;
  // The driver binds an empty blob as NULL, so each blob begins with an additional byte.
  if (typeof value === 'string' || value instanceof Uint8Array)
    return Buffer.concat([Buffer.of(0), Buffer.from(value)]);
  return Number(value);
}

/** The SQL for the content of the column `value` or `name`. */
export function literal(value: Data): string {
  const content = cell(value);
  // JavaScript parses the numbers, because SQLite can round their last digit differently.
  if (typeof content !== 'number') return `x'${content.toString('hex')}'`;
  return Number.isSafeInteger(content) ? String(content) : `number('${content}')`;
}

/** The tuples of one tag. Queries return their keys. */
export class Judge {
  readonly #database = new DatabaseSync(':memory:');
  readonly #insert: StatementSync;

  constructor() {
    this.#database.function('number', { deterministic: true }, (text) => Number(text));
    this.#database.exec(`
      CREATE TABLE tuples (age INTEGER PRIMARY KEY AUTOINCREMENT, key UNIQUE, root INTEGER);
      CREATE TABLE nodes (id INTEGER PRIMARY KEY, parent INTEGER, name, kind, value);
      CREATE INDEX children ON nodes (parent, name, kind, value);
      BEGIN`);
    this.#insert = this.#database.prepare('INSERT INTO nodes VALUES (NULL, ?, ?, ?, ?)');
  }

  /** A tuple that replaces another one keeps its age (semantics 7.4). */
  put(row: Row): void {
    this.#database.exec(`
      INSERT INTO tuples (key, root) VALUES (${row[1]}, ${this.#store(0, 0, row)})
      ON CONFLICT (key) DO UPDATE SET root = excluded.root`);
  }

  #store(parent: number, name: number | string, value: Data): number {
    const columns = [parent, cell(name), kinds[kindOf(value)], cell(value)];
    const id = Number(this.#insert.run(...columns).lastInsertRowid);
    for (const [childName, child] of childrenOf(value)) this.#store(id, childName, child);
    return id;
  }

  delete(keys: readonly number[]): void {
    this.#database.exec(`DELETE FROM tuples WHERE key IN (${keys.join()})`);
  }

  /** A missing field counts as null, and only the first 256 bytes of a value decide (semantics 3.39). */
  keys(where: Condition, order?: Order): number[] {
    if (order === undefined) return this.#select('key', [], `${where('n')} ORDER BY age`);
    const direction = order.descending ? 'DESC' : 'ASC';
    const value = `iif(typeof(field.value) = 'blob', substr(field.value, 1, 256), ifnull(field.value, 0))`;
    const by = `ifnull(field.kind, ${kinds.null}) ${direction}, ${value} ${direction}, age`;
    return this.#select('key', order.path, `${where('n')} ORDER BY ${by}`);
  }

  sum(where: Condition, path: Path): number {
    const [sum = 0] = this.#select(
      'total(field.value)',
      path,
      `${where('n')} AND field.kind = ${kinds.number}`,
    );
    return sum;
  }

  /** False if a match has another value than a number or null. */
  canSum(where: Condition, path: Path): boolean {
    const isOther = `field.kind NOT IN (${kinds.null}, ${kinds.number})`;
    return this.#select('key', path, `${where('n')} AND ${isOther} LIMIT 1`).length === 0;
  }

  /** Whether no tuple has a list or a record at this path. The judge cannot sort those. */
  canSort(path: Path): boolean {
    return this.#select('key', path, `field.kind >= ${kinds.list} LIMIT 1`).length === 0;
  }

  /** In the SQL, `n` is a whole tuple, and `field` is its value at the path. */
  #select(answer: string, path: Path, where: string): number[] {
    const field = path.reduce(
      (parent, name) =>
        `(SELECT id FROM nodes WHERE parent = ${parent} AND name = ${literal(name)})`,
      'root',
    );
    const query = this.#database.prepare(`
      SELECT ${answer} AS answer
      FROM tuples CROSS JOIN nodes n ON n.id = root LEFT JOIN nodes field ON field.id = ${field}
      WHERE ${where}`);
    return query.all().map((row) => Number(row['answer']));
  }
}
