/** The program of one waiter. It waits as an SDK does: see `client/src/transactions`. */
import { decodeTuple, encodeTemplate, encodeTuple, encodeValue } from '@tuplet/proto';
import { present } from '../../src/base/assert.ts';
import type { TupleId } from '../../src/base/ids.ts';
import { agesPerMs } from '../../src/base/limits.ts';
import { untakenStates } from '../../src/core/partition/store/rows.ts';
import {
  type Answer,
  commitOf,
  type Request,
  type RequestedChange,
  type RequestedTransaction,
  type RequestedWait,
  waitOfTransaction,
} from '../../src/node/calls/router/requests/request.ts';
import type { Place, ReadId } from '../../src/schema/gen/log.ts';
import type { StoredTuple } from '../../src/schema/gen/results.ts';
import { wallOriginMs } from '../partition/settings.ts';
import { outcomeOf } from '../router-client.ts';
import { endOf, placeOf } from '../shop/ends.ts';
import {
  actual,
  type SiteBooks,
  space,
  templateOf,
  things,
  type Waiter,
  type Want,
} from './books.ts';
import { type Calls, type OpenCall, retryMs } from './calls.ts';

export const claimTimeoutMs = 2_000;

/** One run of a transaction. */
interface Run extends RequestedTransaction {
  readonly changes: RequestedChange[];
  readonly reads: ReadId[];
}

/** Why a run has not committed. A wait without a place lasts until a read changes. */
type Interruption =
  | { readonly kind: 'waits'; readonly place: Place | undefined }
  | { readonly kind: 'conflict' | 'failed' };

export class Contender {
  readonly waiter: Waiter;
  readonly #calls: Calls;
  readonly #books: SiteBooks;
  readonly #name: string;
  #job: TupleId | undefined;
  /** Its last call that waits. */
  #open: OpenCall | undefined;
  #isCancelled = false;

  constructor(calls: Calls, books: SiteBooks, waiter: Waiter) {
    this.waiter = waiter;
    this.#calls = calls;
    this.#books = books;
    this.#name = `waiter ${books.site}/${waiter.id}`;
  }

  async run(): Promise<void> {
    const { isJob, wants } = this.waiter;
    if (isJob) await this.#work();
    else if (wants[0]?.verb === 'take') await this.#take(wants[0]);
    else await this.#transact(undefined);
  }

  /** Cancels or deletes its job, or cancels its call. */
  async quit(): Promise<void> {
    const { waiter } = this;
    const calls = this.#calls;
    waiter.leftMs = Math.min(waiter.leftMs, calls.nowMs);
    while (waiter.isJob && this.#job === undefined) await calls.sleep(retryMs);
    if (this.#job !== undefined) {
      // A deleted job would take the tuples of its step with it.
      const deletes = waiter.wants[0]?.verb !== 'waitFor' && calls.random.chance(1, 2);
      const how = { reason: 'quit', deletes };
      await this.#decide({ kind: 'cancel', space, operation: undefined, tuple: this.#job, ...how });
      if (!deletes) return;
    }
    this.#isCancelled = true;
    this.#open?.cancel();
  }

  async #take({ thing, amount }: Want): Promise<void> {
    const template = templateOf(this.#books.site, thing);
    const take = { template, min: amount, max: amount, waitMs: Infinity };
    while (!this.#isCancelled) {
      // A take that is sent to another gateway is a new waiter.
      const { nowMs } = this.#calls;
      Object.assign(this.waiter, { beganMs: nowMs, placedMs: nowMs, waitsMs: nowMs });
      const answer = await this.#wait({ kind: 'take', space, operation: undefined, ...take });
      if (answer?.kind === 'found') return this.#served();
      await this.#failed();
    }
  }

  // Jobs

  async #work(): Promise<void> {
    const { waiter } = this;
    const { id, team, priority = 0, isOrphan } = waiter;
    const head = [team === undefined ? 'request' : 'team request', team ?? this.#books.site, id];
    const tuples = [{ bytes: encodeTuple([...head, priority]), leaseMs: undefined }];
    const written = await this.#decide({ kind: 'write', space, operation: undefined, tuples });
    if (written.kind !== 'written') throw new Error(`a write has failed: ${outcomeOf(written)}`);
    this.#job = written.ids[0] as TupleId;
    waiter.placedMs = this.#calls.nowMs;
    const template = encodeTemplate([{ matchers: head.map(actual), rest: true }]);
    const claim = { timeoutMs: claimTimeoutMs, failuresMax: 0, detached: true, canEnd: true };
    const take = { template, min: 1, max: 1, waitMs: Infinity, claim };
    while (!this.#isCancelled && !(isOrphan && waiter.waitsMs < Infinity)) {
      const answer = await this.#wait({ kind: 'take', space, operation: undefined, ...take });
      const job = answer?.kind === 'found' ? answer.tuples[0] : undefined;
      if (job === undefined) await this.#failed();
      else if (placeOf(job) && this.#calls.random.chance(1, 6)) await this.#giveBack(job);
      else if (await this.#handle(job)) return;
    }
  }

  /** Releases a woken job unstarted, as a worker does when it closes. The job must keep its turn. */
  async #giveBack(job: StoredTuple): Promise<void> {
    await this.#decide(endOf(space, job, { kind: 'release', retryMs: 0, isUnstarted: true }));
  }

  /** Returns whether the job is complete. */
  async #handle(job: StoredTuple): Promise<boolean> {
    const { waiter } = this;
    const want = present(waiter.wants[0], 'a waiter must want something');
    const [step] = job.job?.steps ?? [];
    if (step !== undefined || job.job?.endingReason !== undefined) {
      const amount = step?.tuples?.length ?? 0;
      const changes = amount > 0 ? [this.#receipt({ ...want, amount })] : [];
      const claimedMs = this.#calls.nowMs;
      if (amount > 0) waiter.servedMs = Math.min(waiter.servedMs, claimedMs);
      else waiter.leftMs = Math.min(waiter.leftMs, claimedMs);
      const answer = await this.#decide(endOf(space, job, { kind: 'complete', changes }));
      return answer.kind === 'committed';
    }
    if (want.verb !== 'waitFor') return this.#transact(job);
    const template = templateOf(this.#books.site, want.thing);
    const { timeoutMs } = waiter;
    if (timeoutMs !== undefined)
      waiter.leftMs = Math.min(waiter.leftMs, this.#calls.nowMs + timeoutMs);
    await this.#suspend(job, {
      kind: 'wait',
      name: 'get',
      template,
      count: want.amount,
      timeoutMs,
    });
    return false;
  }

  async #suspend(job: StoredTuple, wait: RequestedWait): Promise<void> {
    // The jobs of a site have one kind of worker, and its orphans have had another.
    const worker = 2 * this.#books.site + Number(this.waiter.isOrphan === true);
    const answer = await this.#decide(endOf(space, job, { ...wait, worker }));
    if (answer.kind === 'settled') this.#waits();
  }

  // Transactions

  /** Returns whether it has committed. The transaction of a job ends with its first wait. */
  async #transact(job: StoredTuple | undefined): Promise<boolean> {
    const { waiter } = this;
    const calls = this.#calls;
    const age = Math.floor(wallOriginMs + calls.nowMs) * agesPerMs + (waiter.id % agesPerMs);
    let place = job && placeOf(job);
    for (let conflicts = 0; !this.#isCancelled;) {
      waiter.runs += 1;
      await calls.sleep(waiter.runMs ?? 0);
      const run: Run = { age, conflicts, place, changes: [], reads: [] };
      const why = await this.#runOnce(run, job);
      if (why === undefined) return true;
      conflicts = why.kind === 'waits' ? 0 : conflicts + 1;
      if (why.kind === 'failed') {
        await this.#failed();
        if (job !== undefined) return false;
      }
      if (why.kind !== 'waits') continue;
      if (job !== undefined) {
        await this.#suspend(job, waitOfTransaction(run.reads, why.place));
        return false;
      }
      place = why.place ?? place;
      waiter.placedMs = Math.min(waiter.placedMs, calls.nowMs);
      this.#waits();
      const wait = commitOf(space, { ...run, changes: [], place: why.place });
      while (outcomeOf(await this.#wait({ ...wait, waitMs: Infinity })) !== 'CONFLICT') {
        if (this.#isCancelled) return false;
        await this.#failed();
      }
    }
    return false;
  }

  async #runOnce(run: Run, job: StoredTuple | undefined): Promise<Interruption | undefined> {
    const { wants, readsNotice } = this.waiter;
    const keys = [encodeValue(this.#books.site)];
    const notices = readsNotice
      ? await this.#read(run, { kind: 'get', space, tag: encodeValue('notice'), keys })
      : [];
    if ('kind' in notices) return notices;
    for (const want of notices.length === 0 ? wants : []) {
      const why = await this.#ask(run, want);
      if (why !== undefined) return why;
      if (want.verb !== 'tx.look') run.changes.push(this.#receipt(want));
    }
    if (job !== undefined)
      run.changes.unshift({ kind: 'claim', claim: { tuple: job.id, revision: job.revision } });
    const answer = await this.#decide(commitOf(space, { ...run }));
    if (answer.kind !== 'committed') return interruptionOf(answer);
    if (notices.length === 0) this.#served();
    return undefined;
  }

  async #ask(run: Run, { thing, amount, verb }: Want): Promise<Interruption | undefined> {
    const { site } = this.#books;
    const { tags, isCounter } = things[thing];
    const template = templateOf(site, thing, amount);
    if (verb === 'tx.increment') {
      const delta = encodeValue(-amount);
      run.changes.push({ kind: 'increment', template, field: 2, delta, willWait: true });
      return undefined;
    }
    const willWait = verb !== 'tx.retry';
    const max = isCounter ? 1 : amount;
    const query = { template, max, min: willWait ? max : 1, waitMs: 0, states: untakenStates };
    const found = await this.#read(run, {
      kind: 'read',
      space,
      ...query,
      takes: !isCounter,
      willWait,
    });
    if ('kind' in found) return found;
    const [first] = found;
    if (first === undefined || found.length < max) return { kind: 'waits', place: undefined };
    if (!isCounter || verb === 'tx.look') return undefined;
    const bytes = encodeTuple([tags[0], site, Number(decodeTuple(first.bytes)[2]) - amount]);
    run.changes.push({ kind: 'put', tuple: { bytes, leaseMs: undefined }, restarts: false });
    return undefined;
  }

  async #read(
    run: Run,
    request: Extract<Request, { kind: 'get' | 'read' }>,
  ): Promise<readonly StoredTuple[] | Interruption> {
    const transaction = { ...run, changes: [...run.changes], reads: [] };
    const answer = await this.#calls.open(this.#name, { ...request, transaction }).answer;
    if (answer?.kind !== 'found') return interruptionOf(answer);
    const { place, tuples, reads = [] } = answer;
    if (place !== undefined) return { kind: 'waits', place };
    run.reads.push(...reads);
    if (request.kind === 'read' && request.takes && tuples.length > 0)
      run.changes.push({ kind: 'take', reads });
    return tuples;
  }

  #receipt({ thing, amount }: Want): RequestedChange {
    const bytes = encodeTuple(['receipt', this.#books.site, amount, thing, this.waiter.id]);
    return { kind: 'write', tuple: { bytes, leaseMs: undefined } };
  }

  // Calls and books

  #wait(request: Request): Promise<Answer | undefined> {
    this.#open = this.#calls.open(this.#name, request);
    if (this.#isCancelled) this.#open.cancel();
    return this.#open.answer;
  }

  #decide(request: Request): Promise<Answer> {
    const { failuresMs } = this.#books;
    return this.#calls.decide(this.#name, request, () => failuresMs.push(this.#calls.nowMs));
  }

  async #failed(): Promise<void> {
    if (this.waiter.leftMs > this.#calls.nowMs) this.#books.failuresMs.push(this.#calls.nowMs);
    await this.#calls.sleep(retryMs);
  }

  #waits(): void {
    this.waiter.waitsMs = Math.min(this.waiter.waitsMs, this.#calls.nowMs);
  }

  #served(): void {
    this.waiter.servedMs = this.#calls.nowMs;
  }
}

function interruptionOf(answer: Answer | undefined): Interruption {
  if (answer !== undefined && answer.kind === undefined && answer.reason === 'MUST_WAIT')
    return { kind: 'waits', place: answer.place };
  return { kind: outcomeOf(answer) === 'CONFLICT' ? 'conflict' : 'failed' };
}
