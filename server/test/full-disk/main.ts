/**
 * `npm run suite full-disk`: five cycles on a disk of 600 MB, with tuples of 200 B, 20 kB and 900 kB. Fails
 * if the server keeps more than twice the disk and memory of an empty one.
 */
import { setTimeout as pause } from 'node:timers/promises';
import { connect } from '@tuplet/client';
import { ServerProcess } from '../process/server-process.ts';
import { type Footprint, footprintOf, refill } from './refill.ts';
import { SmallDisk } from './small-disk.ts';

const sizes = process.argv.slice(2).map(Number);
const cycles = sizes.length > 0 ? sizes : [200, 20_000, 900_000, 200, 20_000];

function show({ diskBytes, memoryBytes }: Footprint): string {
  return `disk ${Math.round(diskBytes / 1e6)} MB, memory ${Math.round(memoryBytes / 1e6)} MB`;
}

/** Events for `notify` need memory until this age. */
const eventAgeMs = 15_000;
/** Time after a drain within which the server must have returned disk and memory, in ms. */
const returnMsMax = 90_000;

/** Waits until the server has returned disk and memory. */
async function settle(empty: Footprint): Promise<{ readonly at: Footprint; readonly ms: number }> {
  const begunMs = performance.now();
  for (;;) {
    const at = footprintOf(server, disk as SmallDisk);
    const ms = performance.now() - begunMs;
    if (isReturned(at, empty) || ms > returnMsMax) return { at, ms };
    await pause(500);
  }
}

function isReturned(at: Footprint, empty: Footprint): boolean {
  return at.diskBytes <= empty.diskBytes * 2 && at.memoryBytes <= empty.memoryBytes * 2;
}

function say(line: string): void {
  process.stdout.write(`${line}\n`);
}

const disk = SmallDisk.mount(600);
if (disk === undefined) throw new Error('cannot mount a tmpfs: run this as root');
const server = await ServerProcess.start({
  folder: disk.folder,
  arguments: ['--event-age', `${eventAgeMs}ms`],
});
const client = await connect(`tuplet://${server.address}`);
try {
  // Until the log has its spare segments.
  await pause(3_000);
  const empty = footprintOf(server, disk);
  say(`empty: ${show(empty)}`);
  for (const bytes of cycles) {
    const { tuples, full, drained, rejectedMs } = await refill({ client, server, disk }, bytes);
    say(`${tuples} tuples of ${bytes} B: ${show(full)}`);
    say(`  drained: ${show(drained)}; writes after ${Math.round(rejectedMs)} ms`);
    const { at, ms } = await settle(empty);
    say(`  after ${Math.round(ms / 1_000)} s: ${show(at)}`);
    if (!isReturned(at, empty)) process.exitCode = 1;
  }
} finally {
  await client.close();
  await server.stop();
  disk.unmount();
}
