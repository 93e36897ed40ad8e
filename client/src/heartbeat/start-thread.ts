// biome-ignore lint/style/useNodejsImportProtocol: webpack only finds the thread's file with this name
import { Worker } from 'worker_threads';
import type { HeartbeatInput } from './heartbeat-thread.ts';

/** Starts the heartbeat thread, which does not keep the process alive. */
export function startHeartbeatThread(input: HeartbeatInput): Worker {
  const options = {
    name: 'tuplet-heartbeat',
    workerData: input,
    // Do not load modules that the program preloads, such as instrumentation.
    execArgv: [],
  };
  // Bundlers recognize this expression. A CommonJS bundle has no import.meta.url.
  const thread =
    import.meta.url === undefined
      ? new Worker(`${__dirname}/heartbeat-thread.js`, options)
      : new Worker(new URL('./heartbeat-thread.js', import.meta.url), options);
  thread.unref();
  return thread;
}
