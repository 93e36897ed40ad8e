/** Enters the jobs that the log says wait for tuples here, and tells their partitions when to wake them (protocol A1, A2). */
import { Fifo, type Layout, manyMax } from '@tuplet/proto';
import { present } from '../../../base/assert.ts';
import type { PartitionId, SpaceId, TupleId } from '../../../base/ids.ts';
import type { Woken } from '../../../schema/gen/coordination.ts';
import type { ClaimKey, ReadId, WaitRequest } from '../../../schema/gen/log.ts';
import { layoutOf } from '../../cluster/space-checks.ts';
import { templateOf } from '../../partition/jobs/wait-table.ts';
import { rejectionOfFields } from '../context/admission.ts';
import type { LeaderContext } from '../context/leader-context.ts';
import { askAgainMs } from '../context/ports.ts';
import { lookupBytes } from '../search/comparison-costs.ts';
import type { TransactionWaiter, Waker } from './transaction-waiter.ts';
import { rankOfPlace, type WaitingTransactions } from './waiting-transactions.ts';

/** How often the pause before a repeated WAKE doubles. */
const doublingsMax = 3;
/** If a transaction has used the place of a job whose wait then does not end in this many ms, the job enters again. */
const endMsMax = 5_000;

/** A wake-up that the partition of its job has not confirmed. */
interface Unconfirmed {
  readonly job: ClaimKey;
  againAtMs: number;
  sendings: number;
}

export class JobWaiters implements Waker {
  readonly #context: LeaderContext;
  readonly #waiters: WaitingTransactions;
  /** The waits from before this leadership that are not in the queue yet, the newest first. */
  #inherited: WaitRequest[] = [];
  /** The jobs whose waits have changed in the log. */
  readonly #changed = new Fifo<readonly [TupleId, SpaceId]>();
  readonly #unconfirmed = new Map<TransactionWaiter, Unconfirmed>();
  #unsent: Unconfirmed[] = [];
  /** The jobs that have left the queue before the log has said so, each with the monotonic time to look at it again. */
  readonly #left = new Fifo<readonly [ClaimKey, number]>();
  /** Where the tuples of each space are, as far as this partition knows. A split or a merge ends the leadership. */
  readonly #layouts = new Map<SpaceId, Layout>();

  constructor(context: LeaderContext, waiters: WaitingTransactions) {
    this.#context = context;
    this.#waiters = waiters;
  }

  load(): void {
    const { waits } = this.#context.state;
    this.#inherited = waits.all().reverse();
    waits.onChanged = (job, space) => this.#changed.push([job, space]);
  }

  /** Whether some waits from before this leadership are not in the queue yet. */
  get isLoading(): boolean {
    return this.#inherited.length > 0;
  }

  /** Whether `resume` has work for the next turn. */
  get hasSlices(): boolean {
    return this.#inherited.length + this.#changed.size > 0;
  }

  get needsTicks(): boolean {
    return this.#unconfirmed.size + this.#left.size > 0;
  }

  /** Follows the log, for about this much comparing. */
  resume(bytesMax: number): void {
    const { waits } = this.#context.state;
    for (
      const end = this.#context.comparisons.bytes + bytesMax;
      this.hasSlices && this.#context.comparisons.bytes < end;
    ) {
      this.#context.comparisons.add(lookupBytes);
      const [job, space] = this.#changed.shift() ?? [];
      const wait = job === undefined ? this.#inherited.pop() : waits.ofJob(job);
      if (wait !== undefined && waits.get(wait.job) === wait) this.#enter(wait, job === undefined);
      else if (job !== undefined && space !== undefined)
        this.#waiters.leave(this.#waiters.get(space, job));
    }
  }

  #enter(wait: WaitRequest, isInherited: boolean): void {
    const { job, space, need, kept, priority, sinceMs, fairKey, group, runMs, beganMs } = wait;
    // One entry can change a wait twice.
    if (this.#waiters.get(space, job.tuple)?.job === job) return;
    const { serial, priority: urgency } = rankOfPlace({
      owner: job.tuple,
      priority,
      sinceMs,
    });
    const waiter = this.#waiters.create({
      space,
      owner: job.tuple,
      job,
      priority: urgency,
      sinceMs,
      serial,
      need,
      spansPartitions: this.#spansPartitions(wait),
      group,
      runMs,
      beganMs,
      waker: this,
    });
    this.#waiters.enter(waiter, { kept, fairKey, reads: this.#readsOf(wait, isInherited) });
    // Its search would fail, and with it the job.
    if (need !== undefined && this.#contradictsFields(waiter)) this.#waiters.wake(waiter);
  }

  /** Undefined if a read may be lost: a merge can have brought its tuples here. */
  #readsOf({ reads = [], layout = 0 }: WaitRequest, isInherited: boolean): ReadId[] | undefined {
    const { partition, state } = this.#context;
    if (reads.length > 0 && (isInherited || layout < state.family.layout)) return undefined;
    return reads.filter((read) => read.partition === partition);
  }

  #contradictsFields(waiter: TransactionWaiter): boolean {
    const { space } = waiter;
    if (!waiter.takes || !this.#context.state.definitions.hasSpace(space)) return false;
    return rejectionOfFields(this.#context, { space, template: waiter.template }) !== undefined;
  }

  #spansPartitions({ space: id, need }: WaitRequest): boolean {
    if (need === undefined || need.count === 1) return false;
    const { state, ports } = this.#context;
    const space = ports.map.spaceById(id);
    // With an outdated map, that only wakes the job more often.
    if (space === undefined) return true;
    const lineage = { ...ports.map.lineage, splits: state.family.splits };
    const layout = this.#layouts.get(id) ?? layoutOf(space, lineage);
    this.#layouts.set(id, layout);
    return layout.partitionsOfTemplate(templateOf(need))?.length !== 1;
  }

  // Wake-ups

  ring(waiter: TransactionWaiter): void {
    const job = present(waiter.job, 'only the waiter of a job has this waker');
    const wake = { job, againAtMs: 0, sendings: 0 };
    this.#unconfirmed.set(waiter, wake);
    this.#unsent.push(wake);
  }

  stop(waiter: TransactionWaiter): void {
    const { state, nowMs } = this.#context;
    this.#unconfirmed.delete(waiter);
    if (waiter.job && state.waits.get(waiter.job)) this.#left.push([waiter.job, nowMs + endMsMax]);
  }

  confirmed({ jobs }: Woken): void {
    for (const job of jobs) {
      const space = this.#context.state.waits.get(job)?.space;
      const waiter = space && this.#waiters.get(space, job.tuple);
      if (waiter && this.#unconfirmed.get(waiter)?.job.revision === job.revision)
        this.#unconfirmed.delete(waiter);
    }
  }

  tick(): void {
    const { nowMs, state } = this.#context;
    for (let next = this.#left.first(); next && next[1] <= nowMs; next = this.#left.first()) {
      this.#left.shift();
      const wait = state.waits.get(next[0]);
      if (wait !== undefined) this.#changed.push([wait.job.tuple, wait.space]);
    }
    for (const wake of this.#unconfirmed.values())
      if (wake.sendings > 0 && wake.againAtMs <= nowMs) this.#unsent.push(wake);
  }

  flush(): void {
    if (this.#unsent.length === 0) return;
    const { ports, partition: from, nowMs } = this.#context;
    const targets: (readonly [PartitionId, ClaimKey])[] = [];
    for (const wake of this.#unsent) {
      wake.againAtMs = nowMs + askAgainMs * 2 ** Math.min(wake.sendings, doublingsMax);
      wake.sendings += 1;
      for (const to of ports.map.lineage.holdersOfClaim(wake.job) ?? [])
        targets.push([to, wake.job]);
    }
    this.#unsent = [];
    for (const [to, all] of Map.groupBy(targets, ([partition]) => partition))
      for (let at = 0; at < all.length; at += manyMax) {
        const jobs = all.slice(at, at + manyMax).map(([, job]) => job);
        this.#context.sendLeader(to, { kind: 'wake', from, jobs });
      }
  }
}
