/** Keeps the work of a call from growing. `npm run bench -- counts` prints all counts. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'ava';
import { countOn } from './counts.ts';

/**
 * The most that one operation may cost on each node. The limits are half a unit above today's counts, which leaves room
 * for the timers of a slow machine. Calls that start together must share their entries and disk writes.
 */
const limits: Readonly<Record<string, { entries: number; diskWrites: number }>> = {
  'write-1': { entries: 1.5, diskWrites: 1.5 },
  'write-64': { entries: 0.5, diskWrites: 0.5 },
  'pair-1': { entries: 3.5, diskWrites: 3.5 },
  'pair-64': { entries: 0.5, diskWrites: 1 },
  'job-1': { entries: 3.5, diskWrites: 3.5 },
  'job-64': { entries: 2, diskWrites: 1 },
};

for (const nodes of [1, 3])
  test.serial(`calls need few log entries and disk writes on ${nodes} node(s)`, async (t) => {
    const folder = mkdtempSync(join(tmpdir(), 'tuplet-counts-'));
    t.teardown(() => rmSync(folder, { recursive: true }));
    const rows = await countOn(nodes, folder, { samples: 4, rounds: 3 });
    t.deepEqual(
      rows.map(({ load }) => load),
      Object.keys(limits),
    );
    for (const row of rows)
      for (const name of ['entries', 'diskWrites'] as const) {
        const count = row[name] / nodes;
        const limit = limits[row.load]?.[name] ?? 0;
        t.true(count > 0 && count <= limit, `${row.load}: ${count} ${name}, limit ${limit}`);
      }
  });
