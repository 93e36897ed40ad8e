/** Fills and drains a small disk. With FULL_LENGTH=on, more often, and also with small tuples. */
import { setTimeout as pause } from 'node:timers/promises';
import { connect } from '../patient-client.ts';
import { ServerProcess } from '../process/server-process.ts';
import { testOnDisk } from './disk-test.ts';
import { type Footprint, footprintOf, refill } from './refill.ts';

/** The size of the tuples in each cycle, in bytes. */
const cycles =
  process.env['FULL_LENGTH'] === 'on' ? [200, 20_000, 900_000, 200, 20_000] : [20_000, 900_000];
/** Time after a drain within which the server must have returned disk and memory, in ms. */
const returnMsMax = 90_000;
const title = 'a full disk accepts writes within 5 s after a drain, and disk and memory are freed';

testOnDisk(title, 600, async (t, disk) => {
  t.timeout(600_000);
  // Events for `notify` need memory until this age.
  const server = await ServerProcess.start({ folder: disk.folder, arguments: ['--event-age=15s'] });
  try {
    await using client = await connect(`tuplet://${server.address}`);
    // Until the log has its spare segments.
    await pause(3_000);
    const empty = footprintOf(server, disk);
    const isReturned = ({ diskBytes, memoryBytes }: Footprint): boolean =>
      diskBytes <= 2 * empty.diskBytes && memoryBytes <= 2 * empty.memoryBytes;
    for (const tupleBytes of cycles) {
      const { tuples, rejectedMs } = await refill(client, tupleBytes);
      t.true(tuples > 100, `${tuples} tuples`);
      t.true(rejectedMs < 5_000, `${rejectedMs} ms`);
      const deadlineMs = performance.now() + returnMsMax;
      let drained = footprintOf(server, disk);
      while (!isReturned(drained) && performance.now() < deadlineMs) {
        await pause(500);
        drained = footprintOf(server, disk);
      }
      t.true(isReturned(drained), JSON.stringify({ tupleBytes, empty, drained }));
    }
  } finally {
    await server.stop();
  }
});
