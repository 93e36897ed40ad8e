/** Everything that programs can import from this package. */
export type { ColumnOptions, NamedType } from './columns.ts';
export type { Connection, Database, Row, Transfer, TransferOptions } from './database.ts';
export { type LoadOptions, load } from './load.ts';
export { type PumpOptions, pump } from './pump.ts';
export type { TableOptions } from './table.ts';
export { type RowOptions, writeBehind } from './write-behind.ts';
