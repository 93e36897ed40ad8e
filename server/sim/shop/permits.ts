/** The steps of the shop that wait for a limit, and their checker (semantics 5.28). */
import type { Answer, Request } from '../../src/node/router/request.ts';
import type { StoredTuple } from '../../src/schema/gen/results.ts';
import type { ShopAtRest } from './checkers.ts';
import { shopName, type stepLimits } from './settings.ts';

/** The clocks of nodes can run faster than that of the simulator, by less than this share. */
const drift = 0.1;
/** These steps never report, so their places are safe for only this many ms. */
const silenceMs = 3_000;

type StepLimit = (typeof stepLimits)[number];

/** A permit that was granted at some time between the request and the answer. Times are in ms. */
interface Grant {
  readonly limit: StepLimit;
  readonly askedMs: number;
  readonly answeredMs: number;
  endedMs: number;
}

export class LimitedCalls {
  readonly #call: (request: Request) => Promise<Answer | undefined>;
  readonly #nowMs: () => number;
  readonly #grants: Grant[] = [];

  constructor(call: (request: Request) => Promise<Answer | undefined>, nowMs: () => number) {
    this.#call = call;
    this.#nowMs = nowMs;
  }

  /** Runs a step of a claimed job if the limit allows it soon. Returns whether it did. */
  async run(job: StoredTuple, limit: StepLimit, step: () => Promise<void>): Promise<boolean> {
    const claim = { tuple: job.id, revision: job.revision };
    const permit = {
      kind: 'permit',
      space: { name: shopName },
      tag: limit.tag,
      claim,
      number: 1,
    } as const;
    const askedMs = this.#nowMs();
    const answer = await this.#call({ ...permit, action: 'acquire', waitMs: 500 });
    const isGranted = answer?.kind === 'permit' && answer.isGranted;
    if (isGranted) {
      const grant = { limit, askedMs, answeredMs: this.#nowMs(), endedMs: 0 };
      this.#grants.push(grant);
      await step();
      grant.endedMs = Math.min(this.#nowMs(), askedMs + silenceMs * (1 - drift));
    }
    await this.#call({ ...permit, action: 'release', waitMs: 0 });
    return isGranted;
  }

  check({ record }: ShopAtRest): void {
    for (const { limit, askedMs, answeredMs } of this.#grants) {
      const { tag, atOnce, max, perMs } = limit;
      const all = this.#grants.filter((other) => other.limit === limit);
      const running = all.filter(
        (each) => each.answeredMs <= answeredMs && answeredMs < each.endedMs,
      );
      const endMs = askedMs + perMs * (1 - drift);
      const inPeriod = all.filter((each) => each.askedMs >= askedMs && each.answeredMs < endMs);
      if (atOnce > 0 && running.length > atOnce)
        record.say('limits', `${running.length} steps ran at once under the limit ${tag}`);
      if (max > 0 && inPeriod.length > max)
        record.say('limits', `${inPeriod.length} steps began in one period of the limit ${tag}`);
      if (running.length === atOnce || inPeriod.length === max)
        record.count('steps reached their limit');
    }
  }
}
