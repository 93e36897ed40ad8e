/**
 * One client process: several workers share one SDK client, and each runs one operation at a time.
 */
import { setTimeout as pause } from 'node:timers/promises';
import { type Client, connect, TupletError } from '@tuplet/client';
import type { Recorder } from '../sim/check/recorder.ts';
import type { Asked } from '../sim/client.ts';
import { isPinned, type Plan, simSpaces, usualWeights, Workload } from '../sim/workload.ts';
import { Prng } from '../test/prng.ts';
import { call, type Ended, endedBy } from './calls.ts';
import { HandOuts } from './hand-outs.ts';
import { fileEnvironment, Journal } from './journal.ts';
import { watchLapses } from './lapses.ts';
import { type ClientSettings, type Order, report, tell } from './messages.ts';
import { TortureWorker } from './worker.ts';

/** Concurrent operations of one process. */
const workers = 10;
/** Longest pause of a worker, in milliseconds: limits the load. */
const thinkMsMax = 60;
/** Longest time in milliseconds until an unlimited wait is aborted. */
const patienceMsMax = 4_000;

/** Milliseconds between two progress messages. */
const progressMs = 500;

const mixture = {
  spaceCount: simSpaces.length,
  waitPercent: 62,
  foreverPercent: 12,
  unpinnedPercent: 75,
  pairPercent: 20,
  leasePercent: 15,
  paddingBytes: 0,
  weights: usualWeights,
} as const;

class TortureClient {
  readonly #client: Client;
  readonly #settings: ClientSettings;
  readonly #journal: Journal;
  readonly #recorder: Recorder;
  readonly #handOuts: HandOuts;
  readonly #random: Prng;
  /** Waiting operations, which can be aborted. */
  readonly #waiting = new Set<AbortController>();
  /** Number of open operations with a time limit. */
  #ending = 0;
  #ok = 0;
  #draining = false;

  constructor(client: Client, settings: ClientSettings, journal: Journal) {
    this.#client = client;
    this.#settings = settings;
    this.#journal = journal;
    this.#recorder = journal.recorder;
    this.#random = new Prng(settings.seed, settings.name);
    this.#handOuts = new HandOuts((operation) =>
      this.#recorder.end(settings.name, 'lost', operation),
    );
  }

  /** The SDK reports that these tuples may be delivered again. */
  unconfirmed(tupleIds: readonly number[]): void {
    if (!this.#settings.hasOutages) this.#handOuts.unconfirmed(tupleIds);
  }

  start(): void {
    for (let at = 0; at < workers; at++) {
      const random = this.#random.fork(`worker ${at}`);
      const workload = new Workload(`${this.#settings.name}.${at}`, random, mixture);
      this.#work(workload, random).catch(report);
    }
    setInterval(() => tell({ kind: 'progress', ok: this.#ok }), progressMs).unref();
    tell({ kind: 'ready' });
  }

  /** Starts no more operations; reports when only unlimited waits are open. */
  drain(): void {
    this.#draining = true;
    this.#tellDrained();
  }

  async finish(): Promise<void> {
    this.#draining = true;
    for (const controller of this.#waiting) controller.abort();
    await this.#client.close();
  }

  async #work(workload: Workload, random: Prng): Promise<void> {
    while (!this.#draining) {
      const plan = workload.next();
      const { outcome, result } = await this.#run(plan, random);
      workload.saw(plan.asked, outcome, result);
      await pause(random.below(thinkMsMax));
    }
  }

  /**
   * Records the invocation, calls the SDK, and records the answer before the SDK sends the receipt
   * in its next turn.
   */
  #run(plan: Plan, random: Prng): Promise<Ended> {
    const { operation, timeoutMs } = plan;
    const { template, pinned } = plan.asked;
    const asked =
      template && pinned === false ? { ...plan.asked, pinned: isPinned(template) } : plan.asked;
    const controller = new AbortController();
    const forEver = asked.waitMs === null;
    const patience = forEver ? this.#abortLater(controller, random) : undefined;
    if (!forEver) this.#ending += 1;
    const id = this.#recorder.invoke(this.#settings.name, operation, asked);
    const space = this.#client.space(asked.space ?? '');
    const end = (ended: Ended): Ended => {
      const handed = isTake(operation) ? (ended.result.found ?? []) : [];
      const session = handed.length > 0 ? id : undefined;
      this.#recorder.complete(id, ended.outcome, ended.result, session);
      this.#handOuts.handed(
        id,
        handed.map((tuple) => tuple.id),
      );
      clearTimeout(patience);
      this.#waiting.delete(controller);
      if (!forEver) this.#ending -= 1;
      if (ended.outcome === 'ok') this.#ok += 1;
      if (this.#draining) this.#tellDrained();
      return ended;
    };
    return call(space, operation, asked, { timeoutMs, signal: controller.signal }).then(
      (answer) => end(this.#isHandedTooLate(operation, answer) ? handedTooLate(answer) : answer),
      (cause: unknown) => {
        const error = TupletError.from(cause);
        if (unexpected.has(error.reason)) report(error);
        return end(endedBy(error));
      },
    );
  }

  /**
   * The process was paused for a lease or longer after the SDK had checked the lease, but before
   * the application got the tuple. No program can rule that out. The tuple is delivered again if the
   * session has ended. If the servers were away too, its receipt can still remove it (S4).
   */
  #isHandedTooLate(operation: Asked, { outcome }: Ended): boolean {
    if (!isTake(operation) || outcome !== 'ok') return false;
    return this.#journal.heldUpMs >= this.#settings.sessionLeaseMs;
  }

  #abortLater(controller: AbortController, random: Prng): NodeJS.Timeout {
    this.#waiting.add(controller);
    const abort = (): void => {
      if (!this.#draining) controller.abort();
    };
    return setTimeout(abort, random.between(100, patienceMsMax));
  }

  #tellDrained(): void {
    if (this.#ending === 0) tell({ kind: 'drained' });
  }
}

function isTake(operation: Asked): boolean {
  return operation === 'take' || operation === 'take-many';
}

function handedTooLate({ result }: Ended): Ended {
  const late = (result.found ?? []).map(({ id }) => id);
  return { outcome: 'unknown', result: { reason: 'STOPPED', late } };
}

/** Errors that the test's faults cannot explain. */
const unexpected = new Set(['INTERNAL', 'ANSWER_UNREADABLE', 'UNKNOWN', 'DATA_LOSS']);

/** Runs a client or a worker until the round ends it. */
export async function runClient(settings: ClientSettings): Promise<void> {
  const journal = new Journal(fileEnvironment(settings.path), settings.name, settings.ordinal);
  journal.startTicking();
  watchLapses(() => journal.recorder.fault('lapse', { process: settings.name }));
  let torture: TortureClient | undefined;
  const { sessionLeaseMs, name } = settings;
  const onUnconfirmed = (tupleIds: readonly number[]): void => torture?.unconfirmed(tupleIds);
  const options = { sessionLeaseMs, name, connectTimeoutMs: 60_000, onUnconfirmed };
  const client = await connect(settings.url, options);
  if (settings.kind === 'client') torture = new TortureClient(client, settings, journal);
  const working = torture ?? new TortureWorker(client, settings, journal);
  process.on('message', (order: Order) => {
    if (order === 'drain') working.drain();
    else working.finish().then(() => process.exit(0), report);
  });
  working.start();
}
