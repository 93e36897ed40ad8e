/** Loaded into a server with `--import`: on SIGUSR2, collects all garbage and reports the rest on the error output. */
import { getHeapCodeStatistics, getHeapStatistics, setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { isMainThread } from 'node:worker_threads';

/** Finds the report in a server's output: the bytes of its objects and buffers, without compiled code. */
export function liveBytesIn(output: string): number | undefined {
  const [, bytes] = /live bytes: (\d+)/.exec(output) ?? [];
  return bytes === undefined ? undefined : Number(bytes);
}

if (isMainThread && process.argv.includes('serve')) {
  setFlagsFromString('--expose-gc');
  const collect: () => void = runInNewContext('gc');
  process.on('SIGUSR2', () => {
    // The second collection waits until the first one has freed its buffers.
    collect();
    collect();
    const heap = getHeapStatistics();
    const code = getHeapCodeStatistics();
    const codeBytes = code.code_and_metadata_size + code.bytecode_and_metadata_size;
    process.stderr.write(`live bytes: ${heap.used_heap_size + heap.external_memory - codeBytes}\n`);
  });
}
