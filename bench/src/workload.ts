/** Loops that put load on a connected client for some time. */
import { Latency } from './latency.ts';
import type { TargetClient } from './target.ts';

/** Number of operations in flight. */
export const lanes = 64;

/** Each lane repeats an operation. Resolves with the number of operations a second. */
export async function perSecond(seconds: number, operation: () => Promise<void>): Promise<number> {
  const beganMs = performance.now();
  let operations = 0;
  const lane = async (): Promise<void> => {
    while (performance.now() < beganMs + seconds * 1_000) {
      await operation();
      operations += 1;
    }
  };
  await Promise.all(Array.from({ length: lanes }, lane));
  return (operations * 1_000) / (performance.now() - beganMs);
}

/**
 * One client waits in a take while another one writes at a fixed rate, without waiting for earlier
 * writes. Resolves with the median time from the call of write until the taker has the tuple.
 */
export async function handOffMs(
  producer: TargetClient,
  taker: TargetClient,
  rate: { readonly perSecond: number; readonly seconds: number },
): Promise<number> {
  const latency = new Latency();
  const total = Math.floor(rate.perSecond * rate.seconds);
  const began = performance.now();
  const taking = (async () => {
    for (let i = 0; i < total; i++) {
      const sentAt = await taker.receive();
      latency.record(performance.now() - sentAt);
    }
  })();
  const sending: Promise<void>[] = [];
  for (let i = 0; i < total; i++) {
    const due = began + (i * 1000) / rate.perSecond;
    const early = due - performance.now();
    if (early > 0) await new Promise((resolve) => setTimeout(resolve, early));
    sending.push(producer.send(performance.now()));
  }
  await Promise.all([taking, ...sending]);
  return latency.percentile(50);
}
