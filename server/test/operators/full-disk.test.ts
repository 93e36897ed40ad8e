/**
 * A full disk from an operator's view. `npm run suite full-disk` runs more cycles, also with smaller
 * tuples.
 */
import { testOnDisk } from '../full-disk/disk-test.ts';
import { refill } from '../full-disk/refill.ts';
import { connect } from '../patient-client.ts';
import { ServerProcess } from '../process/server-process.ts';

/** The disk space of an empty node: log segments, spare segments and the reserve. */
const emptyBytes = 210_000_000;
const title = 'a full disk accepts writes within 5 s after a drain, and its space is given back';

testOnDisk(title, 600, async (t, disk) => {
  const server = await ServerProcess.start({ folder: disk.folder });
  const client = await connect(`tuplet://${server.address}`);
  try {
    const { tuples, drained, rejectedMs } = await refill({ client, server, disk }, 900_000);
    t.true(tuples > 100, `${tuples} tuples`);
    t.true(rejectedMs < 5_000, `${rejectedMs} ms`);
    t.true(drained.diskBytes < 2 * emptyBytes, `${drained.diskBytes} bytes on disk`);
  } finally {
    await client.close();
    await server.stop();
  }
});
