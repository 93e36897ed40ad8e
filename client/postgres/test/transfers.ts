/** A program that runs a pump and a write-behind until it is killed. */
import { connect, t } from '@tuplet/client';
import { pump, writeBehind } from '@tuplet/postgres';
import { Pool } from 'pg';

// The lease is short, because a killed process keeps its claim for so long.
const client = await connect(undefined, { sessionLeaseMs: 1_000, connectTimeoutMs: 600_000 });
const space = client.space('default');
const database = new Pool();
const onFailure = (): void => {};
const moving = pump(space, { database, table: 'outbox', onFailure });
const copying = writeBehind(space, ['item', t.int, t.int], {
  database,
  table: 'items',
  onFailure,
  row: ([, n, version]) => ({ n, version }),
});
await Promise.all([moving.done, copying.done]);
