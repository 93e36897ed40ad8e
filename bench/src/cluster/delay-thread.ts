/** The thread of a `DelayedNetwork`: proxies that pass each chunk on after a delay, in order. */
import { connect, createServer, type Socket } from 'node:net';
import { parentPort, workerData } from 'node:worker_threads';

/** Its only element is the current delay in ms. */
const delay = workerData as Float64Array;
/** Timers count whole ms, so a chunk can leave this much too early instead of up to 1 ms too late. */
const earlyMs = 0.5;

function pass(from: Socket, to: Socket): void {
  /** An undefined chunk is the end of the connection. */
  const queue: { readonly chunk: Buffer | undefined; readonly dueMs: number }[] = [];
  const flush = (): void => {
    for (let [next] = queue; next !== undefined; [next] = queue) {
      const leftMs = next.dueMs - performance.now();
      if (leftMs > earlyMs) {
        setTimeout(flush, Math.round(leftMs));
        return;
      }
      queue.shift();
      if (next.chunk === undefined) to.end();
      else to.write(next.chunk);
    }
  };
  const add = (chunk?: Buffer): void => {
    if (queue.push({ chunk, dueMs: performance.now() + (delay[0] ?? 0) }) === 1) flush();
  };
  from.setNoDelay(true).on('data', add);
  from.on('close', () => add()).on('error', () => from.destroy());
}

parentPort?.on('message', ({ port, target }: { port: number; target: number }) => {
  const server = createServer((caller) => {
    const callee = connect(target, '127.0.0.1');
    pass(caller, callee);
    pass(callee, caller);
  });
  server.listen(port, '127.0.0.1', () => parentPort?.postMessage(port));
});
