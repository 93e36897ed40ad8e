/** `tuplet/postgres`: copies tuples into PostgreSQL tables, and rows into a space. */
export * from '@tuplet/postgres';
