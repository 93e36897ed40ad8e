/**
 * Reads a table's definition from the catalog, and refuses everything that could make a row differ from its tuple
 * without an error.
 */
import { misuse, type Queries, type TableName, type TransferOptions } from './database.ts';
import type { ValueKind } from './values.ts';

/** Options of `load` and `writeBehind`. */
export interface TableOptions extends TransferOptions {
  /** The triggers and cascading foreign keys to accept, by name. They must not change another row with a tuple. */
  readonly allow?: readonly string[];
}

/** A table that is safe to read and write. */
export interface Table extends TableName {
  /** Ids of its files, and of the columns that can hold fields. If one is gone, as after `truncate`, rows or values may be gone too. */
  readonly storage: readonly string[];
  /** Throws if the column is missing, or cannot store a field. */
  column(name: string): TableColumn;
}

export interface TableColumn {
  /** Its type in SQL, without domains and limits. These apply when a value is stored. */
  readonly type: string;
  readonly kind: ValueKind;
  readonly isArray: boolean;
  /** See `TableUse.spelled`. */
  readonly isSpelled?: boolean;
}

/** The types whose values `isSame` can compare. Domains and arrays of them are allowed, too. */
const kindsByType = new Map<string, ValueKind>([
  ...typesOf('number', 'int2 int4 int8 numeric float4 float8'),
  ...typesOf('text', 'text varchar bpchar citext enum bool uuid bytea inet time interval'),
  ...typesOf('instant', 'timestamptz timestamp date'),
  ...typesOf('json', 'json jsonb'),
]);

function typesOf(kind: ValueKind, names: string): [string, ValueKind][] {
  return names.split(' ').map((name) => [name, kind]);
}

interface Catalog {
  readonly storage: readonly string[];
  /** Null if there are none. */
  readonly refusals: readonly string[] | null;
  readonly columns: readonly CatalogColumn[] | null;
}

interface CatalogColumn {
  readonly name: string;
  readonly declared: string;
  /** See `kindsByType`. Null for a type that a user has created. */
  readonly base: string | null;
  readonly type: string;
  readonly isArray: boolean;
  readonly isGenerated: boolean;
  readonly isAlwaysIdentity: boolean;
}

/** Bits of `pg_trigger.tgtype`. A cascade inserts nothing. */
const onUpdateOrDelete = 16 | 8;

/** Other constraints can only reject a change. `reached` adds the tables that a change can cascade to. */
const catalogQuery = `
  with recursive tree as (
    select $1::regclass::oid as oid union select inhrelid from pg_inherits, tree where inhparent = tree.oid
  ), reached as (
    table tree union select conrelid from pg_constraint, reached
      where confrelid = reached.oid and not (confdeltype in ('a', 'r') and confupdtype in ('a', 'r'))
  ), tables as (
    select pg_class.* from tree join pg_class using (oid)
  ), refusals (text) as (
    select format('%s is a %s; use a plain or partitioned table', relname, case relkind when 'v' then 'view'
        when 'm' then 'materialized view' when 'f' then 'foreign table' else 'relation without rows' end)
      from tables where relkind not in ('r', 'p')
    union select format('%s is unlogged or temporary, so it can lose its rows; use a logged table', relname)
      from tables where relpersistence <> 'p'
    union select format('table %s inherits from it; use partitions', relname)
      from tables where oid <> $1::regclass and not relispartition
    union select format('rule %s can redirect changes; drop it', rulename)
      from pg_rewrite where ev_class = $1::regclass and rulename <> '_RETURN'
    union select format('row-level security can hide rows (policies: %s); connect as a user that bypasses it',
        (select coalesce(string_agg(polname, ', '), 'none') from pg_policy where polrelid = $1::regclass))
      where row_security_active($1::regclass)
    union select format('trigger %s can change rows; if it changes no other row with a tuple, pass allow: [%L]', tgname, tgname)
      from pg_trigger where (tgrelid in (table tree) or tgrelid in (table reached) and tgtype & ${onUpdateOrDelete} <> 0)
        and not tgisinternal and tgenabled <> 'D' and tgname <> all($2)
    union select format('foreign key %s can delete or change rows; if it never does so to a row with a tuple, pass allow: [%L]', conname, conname)
      from pg_constraint where conrelid in (table tree) and contype = 'f' and conparentid = 0
        and not (confdeltype in ('a', 'r') and confupdtype in ('a', 'r')) and conname <> all($2)
    union select format('the encoding %s cannot store all strings; use UTF8', getdatabaseencoding())
      where getdatabaseencoding() not in ('UTF8', 'SQL_ASCII')
  ), types as (
    select attnum, atttypid as oid, false as is_array
      from pg_attribute where attrelid = $1::regclass and attnum > 0 and not attisdropped
    union all select attnum, case typtype when 'd' then typbasetype else typelem end, is_array or typtype <> 'd'
      from types join pg_type using (oid) where typtype = 'd' or typcategory = 'A'
  ), columns as (
    select attname as name, format_type(atttypid, atttypmod) as declared,
        case when typtype = 'e' then 'enum' when typnamespace = 'pg_catalog'::regnamespace
          or (typtype, typname) = ('b', 'citext') then typname end as base,
        format('%s.%I', typnamespace::regnamespace, typname) as type, is_array as "isArray",
        attgenerated <> '' as "isGenerated", attidentity = 'a' as "isAlwaysIdentity"
      from types join pg_type using (oid) join pg_attribute using (attnum)
      where attrelid = $1::regclass and typtype <> 'd' and typcategory <> 'A'
  )
  select json_build_object('storage', array(select concat(oid, '/', relfilenode) from tables
      union all select concat_ws('/', attnum, hashtext(attname), atttypid, atttypmod) from pg_attribute
        where attrelid = $1::regclass and attnum > 0 and not attisdropped and (attname = any($3) or $3 = '{}')),
    'refusals', (select json_agg(text order by text) from refusals),
    'columns', (select json_agg(columns) from columns))::text as catalog`;

/** What a transfer needs of its table. */
export interface TableUse {
  readonly keyColumns: readonly string[];
  /** The key columns whose fields are strings. They must keep their spelling, or two tuples would share a row. */
  readonly spelled?: readonly string[];
  /** All columns, if they are known before the first tuple. */
  readonly columns?: readonly string[];
  readonly allow?: readonly string[] | undefined;
}

/** Throws an error that names everything that is refused. */
export async function inspect(
  connection: Queries,
  name: TableName,
  { keyColumns, spelled = [], columns = [], allow = [] }: TableUse,
): Promise<Table> {
  const watched = columns.length > 0 ? [...keyColumns, ...columns] : [];
  const { rows } = await connection.query(catalogQuery, [name.sql, allow, watched]);
  const catalog: Catalog = JSON.parse(String(rows[0]?.['catalog']));
  const found = new Map(catalog.columns?.map((each) => [each.name, each]));
  const check = (column: string): TableColumn | string =>
    checked(column, found.get(column), keyColumns.includes(column));
  const refuse = (refusals: readonly string[]): never => {
    throw misuse(`cannot use the table ${name.name}: ${refusals.join('. Also, ')}`);
  };
  const used = [...new Set([...keyColumns, ...columns])].map(check);
  const refusals = [
    ...(catalog.refusals ?? []),
    ...used.filter((each) => typeof each === 'string'),
  ];
  if (refusals.length > 0) refuse(refusals);
  return {
    ...name,
    storage: catalog.storage,
    column: (column) => {
      const outcome = check(column);
      if (typeof outcome === 'string') return refuse([outcome]);
      return { ...outcome, isSpelled: spelled.includes(column) };
    },
  };
}

/** The column, or why it is refused. */
function checked(
  name: string,
  found: CatalogColumn | undefined,
  isKey: boolean,
): TableColumn | string {
  if (found === undefined)
    return `column ${name} does not exist: add this column to the table, name another one in \`columns\`, or leave it out of the row. Without a unique key, the table needs the primary key \`tuple_id bigint\``;
  const { declared, base, type, isArray } = found;
  const kind = kindsByType.get(base ?? '');
  if (kind === undefined || (isKey && base === 'json'))
    return `column ${name} has the type ${declared}, whose values cannot be compared with fields; use a type such as text, numeric or jsonb`;
  // An insert can override an identity, but an update cannot.
  if (found.isGenerated || (found.isAlwaysIdentity && !isKey))
    return `column ${name} is generated, so it cannot store a field; use a plain column`;
  return { type: isArray ? `${type}[]` : type, kind, isArray };
}
