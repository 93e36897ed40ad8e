/** Calls that stay open as long as their gateway lives. A client that polled would hide a lost wake-up. */
import type { Answer, Request } from '../../src/node/calls/router/requests/request.ts';
import { Prng } from '../../test/prng.ts';
import { outcomeOf, type RouterPlace } from '../router-client.ts';
import type { RunRecord } from '../run-record.ts';

/** How soon a client notices that its gateway is gone, and how long it pauses after a failure. In ms. */
export const retryMs = 100;

/** The failures that decide a change. After any other one, the client resends it. */
const verdicts: readonly string[] = [
  'CONFLICT',
  'MUST_WAIT',
  'CLAIM_LOST',
  'JOB_CANCELLED',
  'TUPLE_DELETED',
];

export interface OpenCall {
  /** Undefined if its gateway is gone. */
  readonly answer: Promise<Answer | undefined>;
  cancel(): void;
}

export class Calls {
  readonly random: Prng;
  readonly record: RunRecord;
  readonly #place: RouterPlace;
  /** Each of these ends its call if the gateway is gone. */
  readonly #checks = new Set<() => void>();
  #numbers = 0;

  constructor(place: RouterPlace & { readonly seed: number }) {
    this.#place = place;
    this.random = new Prng(place.seed, 'waiting');
    this.record = place.record;
  }

  get nowMs(): number {
    return this.#place.scheduler.nowMs;
  }

  nextNumber(): number {
    this.#numbers += 1;
    return this.#numbers;
  }

  sleep(ms: number): Promise<void> {
    return new Promise((resolve) => this.#place.scheduler.after(1 + ms * 1_000, resolve));
  }

  /** Call it every `retryMs`. */
  poll(): void {
    for (const check of this.#checks) check();
  }

  open(name: string, request: Request): OpenCall {
    const { gateways } = this.#place;
    if (gateways().length === 0)
      return { answer: this.sleep(retryMs).then(() => undefined), cancel: () => undefined };
    const gateway = this.random.pick(gateways());
    let cancel = (): void => undefined;
    const answer = new Promise<Answer | undefined>((resolve) => {
      const end = (last: Answer | undefined): void => {
        if (!this.#checks.delete(check)) return;
        if (last?.kind === 'found') last.delivery?.delivered();
        const what = last?.kind === 'found' ? last.tuples.map(({ id }) => id) : '';
        this.record.note(
          `${name} at ${Math.round(this.nowMs)} ${request.kind} ${outcomeOf(last)} ${what}`,
        );
        resolve(last);
      };
      const check = (): void => (gateways().includes(gateway) ? undefined : end(undefined));
      this.#checks.add(check);
      cancel = gateway.call(request, end);
    });
    return { answer, cancel };
  }

  /** Resends a change with one request id until it is decided. */
  async decide(name: string, change: Request, onFailure?: () => void): Promise<Answer> {
    const requestId = this.nextNumber().toString(16).padStart(8, '0');
    const request = { ...change, operation: { kind: 'request', requestId } } as const;
    for (; ; await this.sleep(retryMs)) {
      const answer = await this.open(name, request).answer;
      if (answer !== undefined && (answer.kind ?? verdicts.includes(answer.reason))) return answer;
      onFailure?.();
    }
  }
}
