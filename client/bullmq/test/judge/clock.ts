/** The time of a program. It moves only when a step moves it, so both stores get the same times. */
import { setTimeout as sleep } from 'node:timers/promises';

export const dayMs = 86_400_000;
/** A store expires locks, rate limits and deduplication ids in real time. This TTL never ends. */
export const longMs: number = 10 * dayMs;
/** This TTL ends in the step that sets it: the step must call `outwait`. */
export const shortMs = 1;

/** Before 2039, when Redis's scores of delayed jobs lose their precision. */
const startMs = Date.UTC(2035, 0, 1);
const realNow = Date.now;
let programMs = startMs;

export const clock = {
  now: (): number => programMs,
  reset(): void {
    programMs = startMs;
  },
  advance(ms: number): void {
    programMs += ms;
  },
  /** Waits until `shortMs` has passed on both clocks. */
  async outwait(): Promise<void> {
    const waitMs = 25;
    await sleep(waitMs);
    programMs += waitMs;
  },
  /** Replaces `Date.now` for BullMQ and the adapter. The SDK, gRPC and ioredis keep real time. */
  install(): void {
    const isAffected = /[/\\](node_modules[/\\]bullmq|bullmq[/\\]dist[/\\]src)[/\\]/;
    Date.now = () => (isAffected.test(findCaller(Date.now)) ? programMs : realNow());
  },
};

/** Returns the file that has called a function. */
function findCaller(called: () => unknown): string {
  const { prepareStackTrace, stackTraceLimit } = Error;
  const holder = { stack: '' };
  Error.stackTraceLimit = 1;
  Error.prepareStackTrace = (_, [site]) => site?.getFileName() ?? '';
  Error.captureStackTrace(holder, called);
  // V8 builds the stack when it is first read.
  const file = holder.stack;
  Object.assign(Error, { prepareStackTrace, stackTraceLimit });
  return file;
}
