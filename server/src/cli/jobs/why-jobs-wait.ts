/** Says why ready jobs wait: it compares them with the workers that wait or work. */

import {
  type Client,
  metaOf,
  type Space,
  type Template,
  TupletError,
  t,
  type WaitQueue,
  type Writable,
} from '@tuplet/client';
import { allMatchers, mostSimilar, partitionOfId } from '@tuplet/proto';
import {
  type Definition,
  definitionsWith,
  definitionText,
  holdsBack,
} from '../language/definitions.ts';
import { formatValue } from '../language/format.ts';
import { formatMatcher } from '../language/format-template.ts';
import { shortened, type Tuple } from '../language/output.ts';
import { ageText } from '../terminal/durations-and-sizes.ts';
import { type Compared, compare, type Mismatch, mismatchOf } from './explain-mismatch.ts';
import { clientsOf, readSome, readSomeWith } from './find.ts';
import { readDefinitions } from './held-back.ts';
import type { IdleWorker, Kind } from './kinds.ts';
import { shownQueue } from './wait-queues.ts';

/** A worker that waits, but not for this job. */
export interface NearWorker extends Mismatch {
  readonly name: string;
  /** Its template, field by field. */
  readonly fields: readonly string[];
}

/** Why a ready job has not been taken. */
export interface Cause {
  /** One or two sentences. */
  readonly text: string;
  /** Whether it will wait until somebody acts. */
  readonly isStuck: boolean;
  readonly nearest?: NearWorker;
}

/** The idle worker that comes closest to a job, among those with its tag or a similar one. */
function nearestWorker(
  workers: readonly IdleWorker[],
  space: string,
  job: Tuple,
): (Compared & { readonly worker: IdleWorker }) | undefined {
  const distance = ({ fields, worker }: Compared & { readonly worker: IdleWorker }): number =>
    fields.length + (fields.includes(0) ? 10 : 0) + (worker.space === space ? 0 : 20);
  return workers
    .filter((worker) => isRelated(worker, space, job[0]))
    .flatMap((worker) => {
      const found = compare(worker.patterns, job);
      if (found === undefined || (worker.space !== space && found.fields.length > 0)) return [];
      return { ...found, worker };
    })
    .sort((one, other) => distance(one) - distance(other))[0];
}

function isRelated({ space, tags }: IdleWorker, jobSpace: string, tag: unknown): boolean {
  if (typeof tag !== 'string' || tags.length === 0) return space === jobSpace;
  return tags.includes(tag) || (space === jobSpace && mostSimilar(tag, tags) !== undefined);
}

function nearOf(found: Compared & { readonly worker: IdleWorker }, who: string): NearWorker {
  const { rest } = found.pattern;
  const fields = [
    ...allMatchers(found.pattern).map((each) => shortened(formatMatcher(each))),
    ...(rest ? ['...'] : []),
  ];
  return { ...mismatchOf(found, who), name: found.worker.name, fields };
}

/** `kind`: that of the job, if the servers count it. */
export async function causeOfWait(
  client: Pick<Client, 'admin' | 'space'>,
  job: { readonly space: string; readonly tuple: Tuple },
  workers: readonly IdleWorker[],
  kind?: Pick<Kind, 'ready' | 'queued' | 'claimed' | 'donePerMinute'>,
): Promise<Cause> {
  const { tuple } = job;
  const space = client.space(job.space);
  const alike = [tuple[0] as string, t.rest];
  const near = nearestWorker(workers, job.space, tuple);
  const isHere = near?.worker.space === job.space;
  const isWanted = near !== undefined && isHere && near.fields.length === 0;
  const [definition] = definitionsWith(await readDefinitions(space), [tuple[0] as Writable]);
  const areAllQueued = kind?.ready === 0 && kind.queued > 0;
  if (definition !== undefined && holdsBack(definition) && (isWanted || areAllQueued))
    return { text: `A definition holds it back: ${definitionText(definition)}.`, isStuck: false };
  if (isWanted) return { text: `${near.worker.name} is about to get it.`, isStuck: false };
  // Jobs that the idle worker would take, too, are probably with a worker of the same sort.
  const claimed = (await someClaimed(space, alike, kind?.claimed)).filter(
    (each) => near === undefined || !isHere || compare(near.worker.patterns, each)?.fields.length,
  );
  if (claimed.length > 0) {
    if (definition !== undefined && !isOldestFirst(definition)) {
      const text = `The workers are busy. A definition decides which job is next: ${definitionText(definition)}.`;
      return { text, isStuck: false };
    }
    const [names, { tuples: ready, isAll }] = await Promise.all([
      clientsOf(client, claimed),
      readSome(space, alike, 'ready'),
    ]);
    return {
      text: lineText(tuple, [...names.values()], { ready, isAll }, kind?.donePerMinute),
      isStuck: false,
    };
  }
  if (near === undefined) {
    const text = `No worker waits for ${shortened(formatValue(tuple[0] as string))}, and none has claimed one. Start a worker, unless this is a record.`;
    return { text, isStuck: true };
  }
  const { name, space: other } = near.worker;
  if (!isHere) return { text: `${name} asks for it, but in the space ${other}.`, isStuck: true };
  const nearest = nearOf(near, 'the worker');
  if (isAtRest(definition, nearest))
    return { text: `It is a record that no worker asks for now: ${nearest.why}.`, isStuck: false };
  const text = `No worker asks for it. The nearest one is ${name}: ${nearest.why}.`;
  return { text, isStuck: true, nearest };
}

/** Whether a tuple is a record whose values no worker wants, such as a finished order. */
function isAtRest(definition: Definition | undefined, { isMistake, differs }: Mismatch): boolean {
  return definition?.unique === true && !isMistake && !differs.includes(0);
}

function isOldestFirst(definition: Definition): boolean {
  return !holdsBack(definition) && !definition.fair && definition.priority === undefined;
}

/** A read for more tuples than there are would compare the whole backlog. */
async function someClaimed(
  space: Space,
  template: Template,
  count?: number,
): Promise<readonly Tuple[]> {
  if (count === undefined) return (await readSome(space, template, 'claimed')).tuples;
  if (count === 0) return [];
  const options = { states: ['claimed'], limit: Math.ceil(count / 2) } as const;
  return (await readSomeWith(space, template, options)).tuples;
}

function lineText(
  job: Tuple,
  names: readonly string[],
  { ready, isAll }: { readonly ready: readonly Tuple[]; readonly isAll: boolean },
  donePerMinute: number | null | undefined,
): string {
  const { id = 0 } = metaOf(job) ?? {};
  // Only the ids of one partition tell which tuple is older.
  const older = ready.filter((each) => {
    const meta = metaOf(each);
    return meta !== undefined && partitionOfId(meta.id) === partitionOfId(id) && meta.id < id;
  }).length;
  const isMore = !isAll && !ready.some((each) => metaOf(each)?.id === id);
  const busy = [...new Set(names)].filter((name) => name !== '');
  const who = busy.length === 1 ? `${busy[0]} is` : 'The workers are';
  if (older === 0 && !isMore) return `${who} busy. It is next.`;
  const more = isMore ? 'more than ' : '';
  const waitMs = donePerMinute ? (60_000 * older) / donePerMinute : undefined;
  const time = waitMs === undefined ? '' : `, ${more || 'about '}${ageText(waitMs)}`;
  const jobs = older === 1 ? '1 older job is' : `${older.toLocaleString('en-US')} older jobs are`;
  return `${who} busy: ${more}${jobs} ahead of it${time}.`;
}

/** Jobs of one kind that no worker takes, or that wait for a thing in vain. */
export interface StuckWork {
  readonly space: string;
  readonly tag: string;
  /** The id of the oldest one, if it was read. */
  readonly id: number | undefined;
  readonly message: string;
  readonly fix: string;
  /** The template of that thing. */
  readonly wanted?: string;
}

/** A worker with a wrong type or in the wrong space never gets the job, so this is named early, in ms. */
const mistakeMs = 2_000;
/** Workers restart and pause. After this time, in ms, they are missed. */
const missedMs = 60_000;
/** How long the oldest job of a kind, and the wait queues of a space, are remembered, in ms. */
const oldestKeptMs = 10_000;
/** Number of kinds whose oldest job is read. */
const examinedMax = 20;

/**
 * Finds stuck work in successive samples of a cluster. It reads only the jobs of suspicious kinds.
 */
export class StuckFinder {
  readonly #client: Pick<Client, 'space'>;
  #oldest = new Map<string, { readonly atMs: number; readonly job: Promise<Tuple | undefined> }>();
  #queues = new Map<
    string,
    { readonly atMs: number; readonly all: Promise<readonly WaitQueue[]> }
  >();

  constructor(client: Pick<Client, 'space'>) {
    this.#client = client;
  }

  /** Ready jobs come first, and of those the longest wait. */
  async find(
    kinds: readonly Kind[],
    workers: readonly IdleWorker[],
    nowMs: number = Date.now(),
  ): Promise<StuckWork[]> {
    const found = await Promise.all([this.#ready(kinds, workers), this.#waiting(kinds, nowMs)]);
    return found.flat();
  }

  async #waiting(kinds: readonly Kind[], nowMs: number): Promise<StuckWork[]> {
    this.#queues = new Map(
      [...this.#queues].filter(([, { atMs }]) => performance.now() - atMs < oldestKeptMs),
    );
    const spaces = new Set(kinds.filter(({ waiting }) => waiting > 0).map(({ space }) => space));
    const found = [...spaces].slice(0, examinedMax).map(async (space) =>
      (await this.#queuesOf(space)).flatMap((queue): StuckWork[] => {
        const { template: wanted, waiting, sinceMs, problem: fix } = shownQueue(queue, nowMs);
        const job = queue.waiters.find(({ id }) => id !== undefined);
        if (fix === undefined || job === undefined) return [];
        const who = waiting === 1 ? '1 job' : `${waiting.toLocaleString('en-US')} waiters`;
        const message = `${who} in ${space} ${waiting === 1 ? 'has waited' : 'have waited up to'} ${ageText(nowMs - sinceMs)} for ${shortened(wanted)}`;
        return [{ space, tag: String(job.tuple?.[0]), id: job.id, message, fix, wanted }];
      }),
    );
    return (await Promise.all(found)).flat().slice(0, examinedMax);
  }

  #queuesOf(space: string): Promise<readonly WaitQueue[]> {
    const list = (): Promise<readonly WaitQueue[]> =>
      this.#client
        .space(space)
        .waitQueues(undefined, { limit: 100, timeoutMs: 2_000 })
        .then(({ queues }) => queues, ifUnanswered([]));
    const known = this.#queues.get(space) ?? { atMs: performance.now(), all: list() };
    this.#queues.set(space, known);
    return known.all;
  }

  async #ready(kinds: readonly Kind[], workers: readonly IdleWorker[]): Promise<StuckWork[]> {
    this.#oldest = new Map(
      [...this.#oldest].filter(([, { atMs }]) => performance.now() - atMs < oldestKeptMs),
    );
    const found = kinds
      .filter(({ role, oldestReadyMs = 0 }) => role !== 'record' && oldestReadyMs >= mistakeMs)
      .toSorted((one, other) => (other.oldestReadyMs ?? 0) - (one.oldestReadyMs ?? 0))
      .map((kind) => {
        // A worker that has jobs in its own space is not looking for these.
        const hasOwn = ({ space, tags }: IdleWorker): boolean =>
          kinds.some(
            (each) =>
              each !== kind && each.space === space && tags.includes(each.tag) && each.done > 0,
          );
        const related = workers.filter(
          (each) =>
            each.tags.length > 0 &&
            isRelated(each, kind.space, kind.tag) &&
            ((each.space === kind.space && each.tags.includes(kind.tag)) ||
              (kind.role === 'untaken' && !hasOwn(each))),
        );
        return { kind, related };
      })
      .filter(({ kind, related }) => related.length > 0 || isMissed(kind))
      .slice(0, examinedMax)
      .map(({ kind, related }) => this.#examine(kind, related));
    return (await Promise.all(found)).flatMap((each) => each ?? []);
  }

  async #examine(kind: Kind, workers: readonly IdleWorker[]): Promise<StuckWork | undefined> {
    const { space, tag, ready, oldestReadyMs = 0 } = kind;
    const job = workers.length === 0 ? undefined : await this.#oldestOf(kind);
    const near = job && nearestWorker(workers, space, job);
    const jobs = `${ready.toLocaleString('en-US')} ${shortened(formatValue(tag))} ${ready === 1 ? 'job' : 'jobs'}`;
    const wait = `${jobs} in ${space} ${ready === 1 ? 'has waited for' : 'have waited for up to'} ${ageText(oldestReadyMs)}`;
    const work = { space, tag, id: job && metaOf(job)?.id, message: wait };
    if (near === undefined) {
      const since = new Date(Date.now() - oldestReadyMs).toTimeString().slice(0, 5);
      const time = oldestReadyMs < 43_200_000 ? ` since ${since}` : '';
      return isMissed(kind)
        ? { ...work, fix: `No worker has taken one${time}. Start a worker.` }
        : undefined;
    }
    const { name, space: other } = near.worker;
    if (other !== space)
      return { ...work, fix: `${name} asks for them, but in the space ${other}.` };
    const mismatch = nearOf(near, name);
    const { why, isMistake, differs } = mismatch;
    if (why === '' || (!isMistake && !differs.includes(0) && oldestReadyMs < missedMs))
      return undefined;
    const [definition] = definitionsWith(await readDefinitions(this.#client.space(space)), [tag]);
    if (isAtRest(definition, mismatch)) return undefined;
    return { ...work, fix: `No worker matches the oldest one: ${why}.` };
  }

  #oldestOf({ space, tag }: Kind): Promise<Tuple | undefined> {
    const key = JSON.stringify([space, tag]);
    const read = (): Promise<Tuple | undefined> =>
      this.#client
        .space(space)
        .readIfExists([tag, t.rest], { states: ['ready'], timeoutMs: 1_000 })
        .catch(ifUnanswered(undefined));
    const known = this.#oldest.get(key) ?? { atMs: performance.now(), job: read() };
    this.#oldest.set(key, known);
    return known.job;
  }
}

/** The sample of the cluster reports nodes that do not answer. */
export function ifUnanswered<Instead>(instead: Instead): (error: unknown) => Instead {
  return (error) => {
    if (error instanceof TupletError) return instead;
    throw error;
  };
}

/** Whether workers have taken such jobs, and have stopped. */
function isMissed({ role, claimed, handed, donePerMinute, oldestReadyMs = 0 }: Kind): boolean {
  return role === 'job' && claimed + handed === 0 && !donePerMinute && oldestReadyMs >= missedMs;
}
