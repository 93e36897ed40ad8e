/** A worker on the real stream `Work`. It loses streams, resumes, drains, quits and dies. */
import { decodeTuple, durationOfMs, encodeTemplate, encodeTuple } from '@tuplet/proto';
import * as contract from '@tuplet/proto/contract';
import { present } from '../../src/base/assert.ts';
import type { Prng } from '../../test/prng.ts';
import type { Link } from '../network.ts';
import { SimProcess } from '../scheduler.ts';
import type { ShopPlace } from './shop.ts';
import { leaseMs, type WorkerBooks, workSpace } from './worker-books.ts';

interface Job {
  readonly assignment: contract.Assignment;
  /** The same object for all jobs of a batch. */
  readonly batch: object;
  /** Set when its handler has ended. */
  end?: contract.ReportInit;
}

export class SimWorker {
  readonly process: SimProcess;
  readonly #place: ShopPlace;
  readonly #books: WorkerBooks;
  readonly #random: Prng;
  readonly #start: contract.WorkStartInit & { readonly concurrency: number };
  /** The jobs whose end has no reply yet, by the id of that report. */
  readonly #jobs = new Map<number, Job>();
  #link: Link | undefined;
  /** A batch that continues in the next message. */
  #batch: contract.Assignment[] = [];
  #session = 0;
  #reports = 0;
  #isDraining = false;

  constructor(place: ShopPlace, books: WorkerBooks, random: Prng, tag: string) {
    this.process = new SimProcess(place.scheduler, tag, { driftPpm: 0, wallOriginMs: 0 });
    this.#place = place;
    this.#books = books;
    this.#random = random;
    const batch = random.pick([0, 0, 3]);
    this.#start = {
      space: workSpace.name,
      template: encodeTemplate([{ matchers: [{ kind: 'actual', value: tag }], rest: true }]),
      concurrency: random.between(1, 5),
      claimOptions: { batch, crashesMax: 100 },
      batchWait: batch === 0 ? null : durationOfMs(random.pick([0, 300])),
      lease: durationOfMs(leaseMs),
    };
    this.#connect();
  }

  /** Causes a random fault, or begins to end. */
  disturb(): void {
    const fault = this.#random.pick(['cut', 'cut', 'zombie', 'zombie', 'pause', 'end'] as const);
    if (fault === 'pause') this.process.pause(this.#random.below(2 * leaseMs));
    else if (fault === 'end') this.end(this.#random.pick(['drain', 'quit', 'die'] as const));
    else {
      // The node of a zombie stream continues to send jobs.
      if (fault === 'cut') this.#link?.close();
      this.#reconnect(this.#random.pick([10, 500]));
    }
  }

  end(how: 'drain' | 'quit' | 'die'): void {
    this.#isDraining = true;
    if (how === 'quit') for (const job of this.#running) this.#books.reported(job.assignment);
    const begun = this.#running.flatMap(({ assignment }) => assignment.claim ?? []);
    if (how !== 'die') this.#send(how === 'quit' ? { quit: true, begun } : { drain: true });
    if (how !== 'drain') this.process.kill();
  }

  get #running(): Job[] {
    return [...this.#jobs.values()].filter(({ end }) => end === undefined);
  }

  #connect(): void {
    const gateways = this.#place.gateways();
    if (gateways.length === 0) {
      this.#after(200, () => this.#connect());
      return;
    }
    const events = {
      message: (bytes: Uint8Array) => link === this.#link && this.#receive(bytes),
      closed: () => link === this.#link && this.#closed(),
      drained: () => {},
    };
    const watch = this.#books.watchStream(() =>
      link === this.#link ? this.#running.map(({ assignment }) => assignment.sessionId) : [],
    );
    const link: Link = this.#random.pick(gateways).connectWorker(this.process, events, watch);
    this.#link = link;
    this.#batch = [];
    const jobs = [...this.#jobs.values()];
    const running = jobs.map(({ assignment }) => ({ ...assignment, stored: null }));
    this.#send({
      start: { ...this.#start, lastSessionId: this.#session, running },
      reports: jobs.flatMap(({ end }) => end ?? []),
      drain: this.#isDraining,
    });
  }

  #closed(): void {
    if (this.#isDraining && this.#jobs.size === 0) this.process.kill();
    else this.#reconnect(200);
  }

  #reconnect(pauseMsMax: number): void {
    if (this.#link !== undefined) this.#after(pauseMsMax, () => this.#connect());
    this.#link = undefined;
  }

  #receive(bytes: Uint8Array): void {
    const { sessionId, jobs, replies, ping } = contract.WorkResponse.decode(bytes);
    this.#session = sessionId || this.#session;
    for (const job of jobs)
      if (this.#batch.push(job) === job.batchSize) this.#run(this.#batch.splice(0));
    for (const reply of replies) this.#replied(reply);
    // Meanwhile, the node sends more jobs that this pong must not confirm.
    const link = this.#link;
    if (ping > 0) this.#after(200, () => link?.send(contract.WorkRequest.encode({ pong: ping })));
  }

  /** The handlers ignore interruptions, so a worker can have two claims of one job. */
  #run(batch: readonly contract.Assignment[]): void {
    for (const assignment of batch) {
      const id = ++this.#reports;
      const job: Job = { assignment, batch };
      this.#jobs.set(id, job);
      this.#books.arrived(assignment);
      this.#after(this.#random.pick([5, 5, 100, 100, 500, 3 * leaseMs]), () => {
        job.end = { id, ...this.#endOf(assignment) };
        this.#books.reported(assignment);
        this.#send({ reports: [job.end] });
      });
    }
    const { record } = this.#place;
    if (batch.length > 1) record.count('a worker got a batch');
    const { size } = new Set(this.#running.map((job) => job.batch));
    if (size > this.#start.concurrency)
      record.say('concurrency', `a worker runs ${size} jobs, limit ${this.#start.concurrency}`);
  }

  #endOf({ claim, stored: tuple }: contract.Assignment): contract.ReportInit {
    const [, ...fields] = decodeTuple(present(tuple?.tuple ?? undefined, 'a job has a tuple'));
    if (claim !== null && this.#random.chance(4, 5)) {
      const result = { kind: 'write', value: { tuple: encodeTuple(['done', ...fields]) } } as const;
      return {
        commit: { changes: [{ kind: { kind: 'complete', value: claim } }, { kind: result }] },
      };
    }
    const retryIn = durationOfMs(0);
    const outcome = { kind: this.#random.pick(['fail', 'release'] as const), value: { retryIn } };
    const batchFailed = outcome.kind === 'fail' && this.#random.chance(1, 2);
    return { settle: { claim, action: outcome }, batchFailed };
  }

  #replied({ id, error, resendIn }: contract.ReportReply): void {
    const { end, assignment } = this.#jobs.get(id) ?? {};
    if (end === undefined) return;
    if (resendIn === null) this.#jobs.delete(id);
    else this.#after(500, () => this.#send({ reports: [end] }));
    if (error === null && assignment?.sessionId !== this.#session)
      this.#place.record.count('a job ended on a later stream');
  }

  #send(request: contract.WorkRequestInit): void {
    if (this.process.alive) this.#link?.send(contract.WorkRequest.encode(request));
  }

  #after(msMax: number, run: () => void): void {
    this.process.after(this.#random.between(1, msMax * 1_000), run);
  }
}
