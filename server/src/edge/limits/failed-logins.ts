/** How many wrong credentials an address can send in a minute before rejections are delayed. */
const loginsFreeMax = 10;
/** How much longer each subsequent rejection is delayed, in ms. */
const loginDelayStepMs = 100;
/**
 * Maximum delay of a rejection, in ms. If a server is silent for longer, the SDK switches to another
 * one and does not learn the reason.
 */
const loginDelayMsMax = 1_000;
/** Failures older than this do not count, in ms. */
const windowMs = 60_000;
/** Maximum number of addresses to remember. Each needs about 100 bytes. */
const hostsMax = 10_000;

/**
 * Slows down addresses that send wrong credentials again and again. Only the answers to wrong
 * credentials wait, so an attacker cannot lock out other clients behind the same address.
 */
export class FailedLogins {
  readonly #nowMs: () => number;
  readonly #failures = new Map<string, number>();
  #beganMs = 0;

  constructor(nowMs: () => number) {
    this.#nowMs = nowMs;
  }

  /** Counts a failure. Returns how long its answer must wait, in ms. */
  failed(host: string): number {
    const nowMs = this.#nowMs();
    if (nowMs - this.#beganMs >= windowMs || this.#failures.size >= hostsMax) {
      this.#failures.clear();
      this.#beganMs = nowMs;
    }
    const count = (this.#failures.get(host) ?? 0) + 1;
    this.#failures.set(host, count);
    return Math.min(loginDelayMsMax, Math.max(0, count - loginsFreeMax) * loginDelayStepMs);
  }
}
