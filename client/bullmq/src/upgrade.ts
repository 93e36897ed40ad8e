/**
 * Converts the tuples of the versions 0.8.0 to 0.14.0. An atomic call cannot remove them, because they have no keys.
 * So each transaction lists the ones it has converted in a receipt, and the next round removes those. The receipt is
 * never removed: its revision keeps a slow process from converting a tuple again.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { computed, metaOf, t, type Value } from '@tuplet/client';
import {
  adoptId,
  familyWrites,
  logWrite,
  noteKey,
  parsed,
  restoreJob,
  type Write,
} from './adopt.ts';
import { enqueue, park } from './states.ts';
import type { Store } from './store.ts';
import { type Transaction, transact } from './transaction.ts';
import { decodeMeta, entryKey, type Job, type JobKey, type State } from './tuples.ts';

/** The claims of a process that was killed end within 12 s. */
const claimWaitMs = 15_000;
const states = ['ready', 'handed', 'claimed', 'delayed', 'dead'] as const;

interface OldJob extends JobKey {
  readonly name: string;
  /** The rank of a waiting job. */
  readonly priority: number;
  readonly data: string;
  readonly details: Readonly<Record<string, unknown>>;
}

/** For each old tag, what a tuple becomes. The parameters are its other fields. */
const converters: Readonly<Record<string, (...fields: never[]) => Write[]>> = {
  'bullmq/job': (...fields: unknown[]) => [(transaction) => convertJob(transaction, fields)],
  'bullmq/family': (queue: string, id: string, text: string) =>
    familyWrites({ queue, id }, JSON.parse(text)),
  'bullmq/log': (queue: string, id: string, line: string) => [logWrite({ queue, id }, line)],
  'bullmq/scheduler': (queue: string, id: string, number: number, text: string) => [
    (transaction) => transaction.put(entryKey(queue, 'scheduler', id), { number, text }),
  ],
  'bullmq/deduplication': (
    queue: string,
    name: string,
    id: string,
    untilMs: number,
    next: string,
  ) => [
    async (transaction) => {
      if (id === '') return;
      await adoptId(transaction, { queue, id }, name, untilMs ? untilMs - Date.now() : undefined);
      if (next === '') return;
      const text = JSON.stringify(upgradeJob(JSON.parse(next)));
      transaction.put(entryKey(queue, 'deduplication-next', name), { text });
    },
  ],
  'bullmq/id': (queue: string, next: number) => [
    (transaction) => transaction.increment(entryKey(queue, 'counter'), next - 1),
  ],
  'bullmq/queue': (queue: string, _isPaused: boolean, text: string) => [
    async (transaction) => {
      const key = entryKey(queue, 'meta');
      const meta = { ...decodeMeta(await transaction.entry(key)), ...JSON.parse(text) };
      transaction.put(key, { text: JSON.stringify(meta) });
    },
  ],
  'bullmq/limit': (queue: string, taken: number, untilMs: number) => [
    (transaction) => {
      const limit = { number: Math.min(taken, 2 ** 52), leaseMs: untilMs - Date.now() };
      if (limit.leaseMs > 0) transaction.put(entryKey(queue, 'limiter'), limit);
    },
  ],
  'bullmq/metrics': (queue: string, state: string, json: string) => [
    (transaction) => {
      const { count, lastMs, lastCount, points } = JSON.parse(json);
      const text = JSON.stringify({ count: lastCount, data: points });
      transaction.put(entryKey(queue, 'metrics-count', state), { number: count });
      transaction.put(entryKey(queue, 'metrics', state), { number: lastMs, text });
    },
  ],
  'bullmq/move': (
    source: string,
    kind: string,
    text: string,
    value: string | number,
    end: number,
  ) => [
    (transaction) => {
      if (kind === 'setting') transaction.put(noteKey(source, String(value), text));
      else if (kind !== 'ids') transaction.put(noteKey(source, kind), { text });
      else
        transaction.put(noteKey(source, kind, text), {
          number: +value - 1,
          text: String(end - +value),
        });
    },
  ],
};

const obsoleteTags = ['alarm', 'priority', 'event', 'ask', 'answer'].map(
  (name) => `bullmq/${name}`,
);
const oldTags = [...Object.keys(converters), ...obsoleteTags];
const oldTuples = [t.oneOf(...oldTags), t.rest] as const;

/** Resolves when the space has no old tuples. */
export async function upgrade(store: Store): Promise<void> {
  // Unlike a search, counting a tag needs no index.
  const count = (tag: string): Promise<number> => store.space.count([tag, t.rest], { states });
  while ((await Promise.all(oldTags.map(count))).some(Boolean)) {
    await checkStopped(store);
    const converted = await transact(store, convertOldest);
    await Promise.all(converted.map((id) => store.space.cancel(id)));
  }
}

async function checkStopped({ space }: Store): Promise<void> {
  const problem = 'cannot convert the jobs of @tuplet/bullmq 0.14.0 or older';
  const endMs = performance.now() + claimWaitMs;
  while ((await space.read(oldTuples, { states: ['handed', 'claimed'] })) !== undefined) {
    if (performance.now() > endMs)
      throw new Error(
        `${problem}: a process still works on them. Stop all old workers and producers`,
      );
    await sleep(100);
  }
  // This version counts the progress within a chunk differently.
  const receipts = await space.readMany(['bullmq/move', t.any, 'receipt', t.string]);
  if (receipts.some(([, , , text]) => !JSON.parse(text).isComplete))
    throw new Error(
      `${problem}: \`tuplet-bullmq move\` was interrupted. Run it again with the old version`,
    );
}

/** The space returns its oldest tuples first, so waiting jobs keep their order. Returns the ids of tuples to remove. */
async function convertOldest(transaction: Transaction): Promise<number[]> {
  const { store, limit } = transaction;
  const key = entryKey('', 'move', 'upgrade');
  // The receipt must be read first. Its number counts the finished writes of a tuple that needs several transactions.
  const receipt = await transaction.entry(key);
  const tuples = await store.space.readMany(oldTuples, { limit, states });
  const ids = tuples.map((tuple) => metaOf(tuple)?.id as number);
  const before = new Set<number>(JSON.parse(receipt?.text ?? '[]'));
  if (ids.some((id) => before.has(id))) return ids.filter((id) => before.has(id));
  const converted: number[] = [];
  let [written, room] = [receipt?.number ?? 0, limit];
  for (const [at, [tag, ...fields]] of tuples.entries()) {
    const writes = converters[tag as string]?.(...(fields as never[])) ?? [];
    const some = writes.slice(written, written + room);
    for (const write of some) await write(transaction);
    [written, room] = [written + some.length, room - some.length];
    if (written < writes.length) break;
    written = 0;
    converted.push(ids[at] as number);
  }
  transaction.put(key, { number: written, text: JSON.stringify(converted) });
  return converted;
}

async function convertJob(transaction: Transaction, fields: readonly unknown[]): Promise<void> {
  const [queue, state, id, name, priority, at, data, text, report] = fields;
  if (state === 'reserved') return;
  // Other programs can have written anything. The worker then fails the job.
  const details = parsed(text as string) ?? { deferredFailure: "the job's details are no JSON" };
  const old = {
    queue,
    id: `${id}`,
    name,
    priority: Number(priority) || 0,
    data: `${data}`,
    details,
  };
  let job = upgradeJob(old as OldJob);
  // An old producer that was not stopped can use an id again.
  while (await transaction.job(job, true)) job = { ...job, id: `${job.id}-old` };
  if (state === 'ended') job.result = report as Value;
  if (state === 'front') enqueue(transaction, job, 'front', 0);
  else if (state === 'wait' || state === 'prioritized')
    enqueue(transaction, job, 'back', old.priority);
  // An active job gets no lock, so the check for stalled jobs returns it.
  else park(transaction, job, state as State, state === 'active' ? 0 : Number(at) || 0);
  // Jobs that are due at the same time keep their order.
  if (state === 'delayed') job.place = computed.timestamp;
}

function upgradeJob({ queue, id, name, priority, data, details }: OldJob): Job {
  const { from: _, holder: _holder, progressCount: _count, ...json } = details;
  return restoreJob({ queue, id }, { ...json, name, data, priority: Math.ceil(priority) });
}
