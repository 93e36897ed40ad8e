/** A space with each kind of rule of 0.8.0, and the checks that these rules hold. */
import type * as sdk from '@tuplet/client';
import { type Claim, type Client, t as f, type Space, type Worker } from '@tuplet/client';
import type { ExecutionContext } from 'ava';

const hourMs = 3_600_000;
const keys = [0, 1, 2, 3, 4, 5];
/** Jobs for each key: more than all checks use. */
const backlog = 12;
/** The limit for `call` and `fax`. */
const atOnce = 2;

const settings = {
  rules: ['order', 'step'].map((tag) => ({ tag, spread: 8, fields: [1], ordered: true })),
  takeLimits: [
    { tag: 'call', fields: [1], atOnce },
    { tag: 'fax', atOnce },
    { tag: 'mail', max: 3, perMs: hourMs },
    { tag: 'sms', fields: [1], max: 2, perMs: hourMs },
  ],
  fair: { tag: 'report', by: 1 },
};

/** All jobs are `[tag, key, number]`. Workers of the old SDK do `step` and `fax` all the time. */
export class OldRules {
  /** What the rules must become. */
  static readonly definitions: readonly object[] = [
    { tags: ['call'], key: 1, concurrency: { perKey: atOnce }, version: 0 },
    { tags: ['fax'], concurrency: { total: atOnce }, version: 0 },
    { tags: ['mail'], rate: { total: '3/h' }, version: 0 },
    { tags: ['order'], key: 1, ordered: true, version: 0 },
    { tags: ['report'], key: 1, fair: true, version: 0 },
    { tags: ['sms'], key: 1, rate: { perKey: '2/h' }, version: 0 },
    { tags: ['step'], key: 1, ordered: true, version: 0 },
  ];
  readonly #space: Space;
  readonly #workers: readonly Worker[];
  /** What the workers have seen that the rules forbid. */
  readonly #violations: string[] = [];
  /** The number of the last step of each key. */
  readonly #lastSteps = new Map<number, number>();
  /** Number of running handlers, by what they share. */
  readonly #running = new Map<string, number>();
  #checks = 0;

  private constructor(old: Space, anyInt: typeof f.int, space: Space) {
    this.#space = space;
    this.#workers = ['step', 'fax'].map((tag) =>
      old.worker([tag, anyInt, anyInt], (job) => this.#handle(old, job as Job), {
        concurrency: 16,
      }),
    );
  }

  /** Creates the space with the old SDK. `space` is the same one in the present SDK. */
  static async start(oldSdk: typeof sdk, oldClient: Client, space: Space): Promise<OldRules> {
    await oldClient.admin.createSpace(space.name, settings as object);
    const old = oldClient.space(space.name);
    for (const tag of ['order', 'step', 'call', 'fax', 'mail', 'sms', 'report'])
      for (const key of tag === 'order' || tag === 'step' ? keys : [0, 1])
        await old.writeMany(Array.from({ length: backlog }, (_, number) => [tag, key, number]));
    // The rate limits then have room for one mail, and for one SMS with key 1.
    for (const job of [
      ['mail', 0, 0],
      ['mail', 0, 1],
      ['sms', 0, 0],
      ['sms', 0, 1],
      ['sms', 1, 0],
    ])
      await old.take(job);
    // This claim counts towards its limit until the end.
    await old.claim(['call', 0, 0]);
    return new OldRules(old, oldSdk.t.int, space);
  }

  /** Claims all jobs that can run, checks which these are, and completes them. */
  async check(t: ExecutionContext): Promise<void> {
    const n = this.#checks++;
    const orders = await this.#claimAll('order');
    t.deepEqual(
      shown(orders),
      keys.map((key) => `${key}:${n}`),
    );
    const calls = await this.#claimAll('call');
    t.deepEqual(shown(calls), [`0:${n + 1}`, `1:${2 * n}`, `1:${2 * n + 1}`].sort());
    t.is(await this.#space.takeIfExists(['sms', 0, f.int]), undefined);
    const reports = await this.#claimAll('report', 2);
    t.deepEqual(shown(reports), [`0:${n}`, `1:${n}`]);
    for (const claim of [...orders, ...calls, ...reports]) await claim.complete();
    // The workers still make progress.
    const next = (this.#lastSteps.get(0) ?? 0) + backlog;
    await this.#space.read(['step', 0, f.atLeast(next + 1)]);
    t.deepEqual(this.#violations, []);
  }

  /** Stops the workers, and uses up the rate limits. */
  async finish(t: ExecutionContext): Promise<void> {
    await Promise.all(this.#workers.map((worker) => worker[Symbol.asyncDispose]()));
    t.deepEqual(this.#violations, []);
    t.deepEqual(shown(await this.#claimAll('mail')), ['0:2']);
    t.deepEqual(shown(await this.#claimAll('sms')), ['1:1']);
    t.is(await this.#space.count(['step', f.rest]), keys.length * backlog);
  }

  async #claimAll(tag: string, max = backlog): Promise<Claim[]> {
    const claims: Claim[] = [];
    while (claims.length < max) {
      const claim = await this.#space.claim([tag, f.int, f.int], { waitMs: 0 });
      if (claim === undefined) break;
      claims.push(claim);
    }
    return claims;
  }

  /** The result is another job at the end of the backlog. */
  async #handle(old: Space, [tag, key, number]: Job): Promise<Job[]> {
    const [shared, max] = tag === 'step' ? [`step ${key}`, 1] : [tag, atOnce];
    const running = (this.#running.get(shared) ?? 0) + 1;
    this.#running.set(shared, running);
    if (running > max) this.#violations.push(`${running} jobs of ${shared} ran at once`);
    if (tag === 'step') {
      const last = this.#lastSteps.get(key) ?? -1;
      if (number !== last + 1) this.#violations.push(`${shared}: ${number} ran after ${last}`);
      this.#lastSteps.set(key, number);
    }
    // The work takes as long as a call.
    await old.count(['report', 0, 0]).catch(() => undefined);
    this.#running.set(shared, (this.#running.get(shared) ?? 0) - 1);
    return [[tag, key, number + backlog]];
  }
}

type Job = [tag: string, key: number, number: number];

function shown(claims: readonly Claim[]): string[] {
  return claims.map(({ tuple: [, key, number] }) => `${key}:${number}`).sort();
}
