/** A client that calls the routers of random gateways, without a connection or an SDK. */
import type { Answer, Request } from '../src/node/calls/router/requests/request.ts';
import type { Prng } from '../test/prng.ts';
import type { SimGateway } from './gateway.ts';
import type { RunRecord } from './run-record.ts';
import type { Scheduler } from './scheduler.ts';

/** A call without an answer after this time has an unknown outcome, in ms. */
const answerMs = 3_000;

export interface RouterPlace {
  readonly scheduler: Scheduler;
  readonly record: RunRecord;
  readonly gateways: () => readonly SimGateway[];
}

export class RouterClient {
  /** While false, it starts no calls. */
  isOpen = true;
  readonly #name: string;
  readonly #place: RouterPlace;
  readonly #random: Prng;

  constructor(name: string, place: RouterPlace, random: Prng) {
    this.#name = name;
    this.#place = place;
    this.#random = random;
  }

  /** Resolves with undefined if there is no answer in time. */
  call(request: Request): Promise<Answer | undefined> {
    const { scheduler, record, gateways } = this.#place;
    if (!this.isOpen || gateways().length === 0) return Promise.resolve(undefined);
    return new Promise((resolve) => {
      const cancel = scheduler.after(answerMs * 1_000, () => resolve(undefined));
      this.#random.pick(gateways()).call(request, (answer) => {
        cancel();
        if (answer.kind === 'found') answer.delivery?.delivered();
        const what = answer.kind === 'found' ? answer.tuples.map((each) => each.id) : '';
        record.note(`${this.#name} ${request.kind} ${outcomeOf(answer)} ${what}`);
        resolve(answer);
      });
    });
  }

  pause(msMax: number): Promise<void> {
    const us = this.#random.between(1, msMax * 1_000);
    return new Promise((resolve) => this.#place.scheduler.after(us, resolve));
  }

  /** Runs a step again and again, until the client closes. */
  async repeat(pauseMsMax: number, step: () => unknown): Promise<void> {
    for (await this.pause(pauseMsMax); this.isOpen; await this.pause(pauseMsMax)) await step();
  }
}

/** The kind of an answer, or the reason of a failure. */
export function outcomeOf(answer: Answer | undefined): string {
  return answer === undefined ? 'OUTCOME_UNKNOWN' : (answer.kind ?? answer.reason);
}
