/** Gives a worker its next jobs, in BullMQ's order and within the limits of the queue. */
import { setTimeout } from 'node:timers';
import { type Claim, t } from '@tuplet/client';
import { type Held, markMs, tryMark } from './active-jobs.ts';
import { dueAlarms, promoteLate, ring } from './alarm.ts';
import { batched } from './batch.ts';
import type { QueueConnection } from './connection.ts';
import { detailsWith, inQueue, type Job, jobOf, jsonOf, readable, tupleOf, withId } from './job.ts';
import { leftMs, limitOf, limitTuple, noLimit, readLimit, withinWindow } from './limit.ts';
import { areTooMany, byUrgency, mostUrgent, prioritiesIn, prioritiesOf } from './priority.ts';
import { firstOf, partsOf } from './queries.ts';
import { type Settings, settingsIn, settingsOf } from './settings.ts';
import { anyOf, isTooLarge } from './space.ts';
import { endless, releaseAll, Step } from './step.ts';

export interface TakeOptions {
  readonly owner: object;
  readonly worker: string | undefined;
  readonly lockMs: number;
  readonly limiter: { readonly max: number; readonly duration: number } | undefined;
  /** Takes the jobs that other workers have ended, and no others. */
  readonly isCollector: boolean;
}

/** What BullMQ's worker expects: the job, its id, how long the queue is limited, and when a job is due. */
export type Taken = [job: unknown, id: string, limitMs: number, dueAt: number];

/** Why there was no job. This decides what the worker waits for. */
export type Blocker = 'none' | 'paused' | 'full';

/** What a worker must know to end its jobs and to take the next ones. */
export interface View {
  readonly settings: Settings;
  readonly priorities: readonly number[];
  /** Whether a delayed job is due, or a job comes before all others. */
  readonly hasUrgent: boolean;
  /** Whether a job of the queue has a log or children. */
  readonly hasParts: boolean;
  /** When it was read, by the clock of `performance`. */
  readonly atMs: number;
}

/** A claimed job that has not been passed to its worker yet. */
type Claimed = Pick<Held, 'claim' | 'job' | 'isMarked'>;

/** A claimed job, or how long the queue stays rate-limited, in ms. */
export type Offer = Claimed | number;

interface Found {
  readonly jobs: readonly Claimed[];
  readonly limitMs: number;
}

/** Maximum number of templates in one `t.prefer`. */
const templatesMax = 8;
const ready = { states: ['ready'] } as const;
/** How long a view is trusted to show that an unmarked job has no log or children, in ms. */
const recentMs = 50;

/** Whether a worker can simply claim the first job. */
const isOrdinary = ({ settings, hasUrgent }: View): boolean =>
  !hasUrgent && ['paused', 'concurrency', 'max'].every((name) => settings[name] === undefined);

export const giveBack = (offer: Offer | undefined): Promise<void> =>
  releaseAll(typeof offer === 'object' ? [offer.claim] : []);

/** Takes jobs for one worker. Concurrent calls share their requests. */
export class Taker {
  blocker: Blocker = 'none';
  readonly #connection: QueueConnection;
  readonly #queue: string;
  readonly #options: TakeOptions;
  readonly #info: object;
  readonly #parts: object;
  #last: View | undefined;
  /** Jobs that have begun in this turn, and are marked together. */
  #fresh: Held[] | undefined;

  constructor(connection: QueueConnection, queue: string, options: TakeOptions) {
    this.#connection = connection;
    this.#queue = queue;
    this.#options = options;
    this.#info = anyOf([settingsOf(queue), prioritiesOf(queue)]);
    this.#parts = partsOf(queue, t.string);
  }

  /** Reads the view, in one round trip. */
  async poll(): Promise<View> {
    return (await this.#poll(undefined))[0];
  }

  readonly #poll = batched(async (): Promise<View> => {
    const { space } = this.#connection;
    const queue = this.#queue;
    const [info, urgent, part] = await Promise.all([
      space.readMany(this.#info, ready),
      space.read(anyOf([dueAlarms(queue), inQueue(queue, 'front')]), ready),
      space.read(this.#parts),
    ]);
    this.#last = {
      settings: settingsIn(info),
      priorities: prioritiesIn(info),
      hasUrgent: urgent !== undefined,
      hasParts: part !== undefined,
      atMs: performance.now(),
    };
    return this.#last;
  });

  /** The last view, if it is only a moment old. */
  get recent(): View | undefined {
    return this.#last && performance.now() - this.#last.atMs < recentMs ? this.#last : undefined;
  }

  /**
   * Claims the next job. Pass the result to `take` or `giveBack`. Without a `view`, this reads one.
   * If the last view was ordinary, it claims while it reads, and releases the job if the new view
   * differs.
   */
  async offer(view?: View): Promise<Offer> {
    if (view !== undefined) {
      const [{ jobs, limitMs }, position] = await this.#offer(view);
      return jobs[position] ?? limitMs;
    }
    const guess = this.#last;
    if (guess === undefined || !isOrdinary(guess) || this.#options.limiter !== undefined)
      return await this.offer(await this.poll());
    const polled = this.poll();
    polled.catch(() => undefined);
    const offer = await this.offer(guess);
    const now = await polled.catch(() => undefined);
    if (now && isOrdinary(now) && now.priorities.length === guess.priorities.length) return offer;
    await giveBack(offer);
    return await this.offer(await polled);
  }

  readonly #offer = batched((views: readonly View[]) =>
    this.#withinLimits(views.at(-1) as View, views.length),
  );

  /** Gives the worker its next job. `early` is an offer that it has already asked for. */
  async take(token: string, early?: Offer): Promise<Taken> {
    let offer = early ?? (await this.offer());
    while (offer === 0 && (await promoteLate(this.#connection.space, this.#queue)))
      offer = await this.offer();
    return this.#begin(offer, token);
  }

  /** Gives the job to the worker, unless its claim is lost. */
  #begin(offer: Offer, token: string): Taken {
    if (typeof offer === 'number') return [null, '', offer, 0];
    if (offer.claim.isLost) return [null, '', 0, 0];
    const { claim, job, isMarked } = offer;
    const held = {
      claim,
      job,
      isMarked,
      owner: this.#options.owner,
      token,
      last: Promise.resolve(),
    };
    this.#connection.hold(held);
    this.#markSoon(held);
    return [jsonOf(job), job.id, 0, 0];
  }

  #markSoon(held: Held): void {
    if (this.#fresh === undefined) {
      const fresh: Held[] = [];
      this.#fresh = fresh;
      process.nextTick(() => {
        this.#fresh = undefined;
      });
      setTimeout(() => {
        const lasting = fresh.filter(({ claim }) => !claim.isSettled);
        for (const each of lasting) void tryMark(each);
        // While the worker is busy, it would not notice a pause.
        if (lasting.length > 0) this.#last = undefined;
      }, markMs).unref();
    }
    this.#fresh.push(held);
  }

  async #withinLimits(view: View, count: number): Promise<Found> {
    const { space } = this.#connection;
    const queue = this.#queue;
    const { limiter, isCollector } = this.#options;
    const { settings } = view;
    if (view.hasUrgent) await ring(space, queue);
    if (isCollector) return { jobs: await this.#claim(inQueue(queue, 'ended'), count), limitMs: 0 };
    this.blocker = settings['paused'] === '1' ? 'paused' : 'none';
    if (this.blocker === 'paused') return { jobs: [], limitMs: 0 };
    const atOnce =
      settings['concurrency'] === undefined ? undefined : Number(settings['concurrency']);
    const max = settings['max'] === undefined ? limiter?.max : Number(settings['max']);
    const duration = limiter?.duration ?? Number(settings['duration'] ?? 0);
    if (atOnce === undefined && max === undefined)
      return { jobs: await this.#next(view, count), limitMs: 0 };
    let jobs: readonly Claimed[] = [];
    // Other workers of the queue must not take a job between the check of the limit and its update.
    const counted = new Step(space).run(async (step) => {
      let limit = readLimit(await step.takeOrCreate(limitOf(queue), limitTuple(queue, noLimit)));
      limit = withinWindow(limit, duration);
      let allowed = Math.min(count, (max ?? Number.POSITIVE_INFINITY) - limit.taken);
      if (atOnce !== undefined && allowed > 0) {
        const free = atOnce - (await space.count(inQueue(queue, 'active'), readable));
        if (free < allowed) this.blocker = 'full';
        allowed = Math.min(allowed, free);
      }
      if (allowed > 0) jobs = await this.#next(view, allowed);
      // The next worker must count them.
      if (atOnce !== undefined) await Promise.all(jobs.map(markNow));
      if (jobs.length > 0 && max !== undefined && duration > 0) {
        const untilMs = limit.untilMs > 0 ? limit.untilMs : Math.ceil(Date.now() + duration);
        limit = { taken: limit.taken + jobs.length, untilMs };
      }
      step.write(limitTuple(queue, limit));
      return { jobs, limitMs: leftMs(limit, max) };
    });
    return await counted.catch((error) => {
      // An active job must reach its worker, even if the limit could not count it.
      if (jobs.length === 0) throw error;
      return { jobs, limitMs: 0 };
    });
  }

  /** Claims up to `count` jobs, the most urgent first. */
  async #next({ hasUrgent, priorities }: View, count: number): Promise<readonly Claimed[]> {
    const { space } = this.#connection;
    const queue = this.#queue;
    const jobs: Claimed[] = [];
    try {
      const front = hasUrgent ? await firstOf(space, queue, 'front', count, true) : [];
      for (const tuple of front.slice(0, count))
        jobs.push(...(await this.#claim(withId(queue, jobOf(tuple).id, 'front'), 1)));
      const templates = byUrgency(queue, priorities);
      for (let from = 0; from < templates.length && jobs.length < count; from += templatesMax) {
        const some = t.prefer(...(templates.slice(from, from + templatesMax) as never[]));
        jobs.push(...(await this.#claim(some, count - jobs.length)));
      }
      while (areTooMany(priorities) && jobs.length < count) {
        const template = await mostUrgent(space, queue);
        if (template === undefined) break;
        jobs.push(...(await this.#claim(template, count - jobs.length)));
      }
    } catch (error) {
      if (jobs.length === 0) throw error;
    }
    return jobs;
  }

  async #claim(template: object, max: number): Promise<Claimed[]> {
    const { lockMs, worker, isCollector } = this.#options;
    const options = { ...endless, waitMs: 0, claimTimeoutMs: Math.max(1, lockMs) };
    const jobs: Claimed[] = [];
    for (const claim of await this.#connection.space.claimMany(template, max, options)) {
      const old = jobOf(claim.tuple);
      const at = Date.now();
      const details = detailsWith(old, {
        from: old.state,
        holder: this.#connection.id,
        processedOn: at,
        attemptsStarted: (old.details.attemptsStarted ?? 0) + 1,
        ...(worker === undefined ? {} : { processedBy: worker }),
      });
      const job: Job = { ...old, state: isCollector ? 'ended' : 'active', at, details };
      if (!isCollector && claim.crashes > (details.stalledCounter ?? 0))
        await markStalled(claim, job);
      else jobs.push({ claim, job, isMarked: false });
    }
    return jobs;
  }
}

async function markNow(claimed: Claimed): Promise<void> {
  await claimed.claim.save(tupleOf(claimed.job));
  claimed.isMarked = true;
}

/** Leaves a job to the check for stalled jobs, because its last worker died before marking it. */
async function markStalled(claim: Claim, job: Job): Promise<void> {
  const details = detailsWith(job, { stalledCounter: claim.crashes - 1 });
  await claim
    .save(tupleOf({ ...job, details }))
    // A job without room for its details would stay the first of its queue forever.
    .catch(async (error) => {
      if (isTooLarge(error)) await claim.fail(error.message, { retry: false });
    })
    // The next worker tries it.
    .catch(() => undefined);
  await releaseAll([claim]);
}
