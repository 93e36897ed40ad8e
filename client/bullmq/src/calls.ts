/**
 * Lets the process whose worker has a job change or end it, because only that process can. Others ask it
 * with a tuple, and it answers with another one.
 */
import { setTimeout as pause } from 'node:timers/promises';
import { t } from '@tuplet/client';
import { markMs } from './active-jobs.ts';
import type { QueueConnection } from './connection.ts';
import { type Code, codes, errorOf, failure } from './failure.ts';
import { extend, finish, tryAgain, waitForChildren } from './finish.ts';
import { inWork, type JobPlace, jobOf, withId } from './job.ts';
import { type Patch, tryChange } from './patch.ts';

const askTag = 'bullmq/ask';
const answerTag = 'bullmq/answer';
/** For how long a request waits for its answer, in ms. */
const answerMs = 5_000;
/** How long a call waits for a worker to mark its new job, in ms. */
const markWaitMs = 1_000;
/** Pause before a job is changed again, because another client was faster, in ms. */
const busyPauseMs = 50;

/** Their arguments and results can be written as JSON. */
interface Calls {
  readonly extend: typeof extend;
  readonly finish: typeof finish;
  readonly tryAgain: typeof tryAgain;
  readonly tryChange: typeof tryChange;
  readonly waitForChildren: typeof waitForChildren;
}

const calls: Calls = { extend, finish, tryAgain, tryChange, waitForChildren };

type Name = keyof Calls;
type Arguments<Its extends Name> =
  Parameters<Calls[Its]> extends [unknown, ...infer Others] ? Others : never;
type Result<Its extends Name> = Awaited<ReturnType<Calls[Its]>>;

interface Answer {
  readonly result?: unknown;
  readonly error?: { readonly message: string; readonly code?: Code | undefined };
}

/** Runs a call in the process whose worker has the job, or here if there is none. */
export async function call<Its extends Name>(
  connection: QueueConnection,
  name: Its,
  ...args: Arguments<Its>
): Promise<Result<Its>> {
  const [job] = args as readonly unknown[] as [JobPlace];
  for (;;) {
    const holder = await otherHolder(connection, job);
    if (holder === undefined) return (await run(connection, name, args)) as Result<Its>;
    const answer = await ask(connection, holder, name, args);
    if (answer?.error !== undefined) throw errorOf(answer.error.message, answer.error.code);
    if (answer !== undefined) return answer.result as Result<Its>;
    if ((await otherHolder(connection, job)) === holder)
      throw new Error(
        `the process whose worker has job ${job.id} did not answer for ${answerMs / 1_000} s, and nothing was changed; its event loop may be blocked`,
      );
  }
}

const run = (connection: QueueConnection, name: Name, args: readonly unknown[]): Promise<unknown> =>
  (calls[name] as (connection: QueueConnection, ...args: readonly unknown[]) => Promise<unknown>)(
    connection,
    ...args,
  );

/** The other connection whose worker has the job, if there is one. */
async function otherHolder(
  connection: QueueConnection,
  { queue, id }: JobPlace,
): Promise<string | undefined> {
  const endMs = performance.now() + markWaitMs;
  while (connection.held(queue, id) === undefined) {
    const tuple = await connection.space.read(withId(queue, id, inWork), { states: ['claimed'] });
    const holder = tuple && jobOf(tuple).details.holder;
    if (tuple === undefined || holder !== undefined || performance.now() > endMs)
      return holder === connection.id ? undefined : holder;
    await pause(markMs);
  }
  return undefined;
}

/** Resolves with undefined if the other process did not begin with the call, and never will. */
async function ask(
  connection: QueueConnection,
  holder: string,
  name: Name,
  args: readonly unknown[],
): Promise<Answer | undefined> {
  const { space, id } = connection;
  const number = connection.nextNumber();
  const request = [askTag, holder, id, number, name, JSON.stringify(args)];
  const written = await space.write(request, { leaseMs: 2 * answerMs });
  const mine = [answerTag, id, number, t.string];
  const found = await space.take(mine, { waitMs: answerMs });
  if (found !== undefined) return JSON.parse(found[3] as string) as Answer;
  if (await space.cancel(written as never)) return undefined;
  const late = await space.take(mine, { waitMs: answerMs });
  if (late !== undefined) return JSON.parse(late[3] as string) as Answer;
  throw new Error(
    `the process whose worker has the job began with ${name}, but did not answer: it may have happened`,
  );
}

const serving = new WeakSet<QueueConnection>();

/** Answers other processes until the client is closed. */
export function serve(connection: QueueConnection): void {
  if (serving.has(connection)) return;
  serving.add(connection);
  const answerAll = async (): Promise<void> => {
    const requests = [askTag, connection.id, t.string, t.int, t.string, t.string];
    for (;;) {
      const request = await connection.space.take(requests, {});
      void answer(connection, request as Request).catch(() => undefined);
    }
  };
  // The next job of this connection tries it again.
  answerAll().catch(() => serving.delete(connection));
}

type Request = readonly [string, string, asker: string, number: number, name: Name, args: string];

async function answer(
  connection: QueueConnection,
  [, , asker, number, name, args]: Request,
): Promise<void> {
  const result = await run(connection, name, JSON.parse(args) as unknown[]).then(
    (value): Answer => ({ result: value }),
    ({ message, code }): Answer => ({ error: { message, code } }),
  );
  const leaseMs = 2 * answerMs;
  await connection.space.write([answerTag, asker, number, JSON.stringify(result)], { leaseMs });
}

/** Changes a job where it is, also while a worker has it. */
export async function changeJob(
  connection: QueueConnection,
  { queue, id }: JobPlace,
  command: string,
  patch: Patch,
): Promise<void> {
  const endMs = performance.now() + answerMs;
  while (!(await call(connection, 'tryChange', { queue, id }, patch))) {
    if ((await connection.space.read(withId(queue, id))) === undefined)
      throw failure(codes.missing, { command, id });
    if (performance.now() > endMs)
      throw new Error(`${command}: other clients kept job ${id} for ${answerMs / 1_000} s`);
    await pause(busyPauseMs);
  }
}
