/**
 * Gateways of the simulation: they run the router's calls, and the schedule advances their clock.
 */

import { present } from '../../src/base/assert.ts';
import type { PartitionId, RouterId, Term } from '../../src/base/ids.ts';
import type { Call, CallPorts } from '../../src/node/router/call.ts';
import { takeCall } from '../../src/node/router/calls.ts';
import { isFailure } from '../../src/node/router/failure.ts';
import { ChangeCall } from '../../src/node/router/kinds/change-call.ts';
import type { Answer as TakeAnswer } from '../../src/node/router/request.ts';
import type { Change, FromLeader, Query } from '../../src/schema/gen/coordination.ts';
import type { SessionOperation } from '../../src/schema/gen/log.ts';
import type { Result } from '../../src/schema/gen/results.ts';
import type { CoordinationWorld } from './world.ts';

/** After the end of its wait, a call must be answered within this time, in ms (semantics 3.20). */
const graceMs = 50;

/** The result of a call, for the client. */
export type Answer = TakeAnswer | { readonly kind: 'result'; readonly result: Result };

/** A client's request to a gateway. */
export interface Request {
  readonly operation: SessionOperation;
  readonly partitions: readonly PartitionId[];
  readonly query: Query;
  /** Undefined: a take. */
  readonly change: Change | undefined;
  readonly isWaitEnded: boolean;
  answer(answer: Answer): void;
}

interface Open {
  readonly request: Request;
  readonly call: Call;
  /** The end of its wait; undefined: it still waits, or is a change. */
  endedMs: number | undefined;
}

/** One life of a gateway process. */
export class CoordinationGateway {
  readonly id: RouterId;
  readonly #world: CoordinationWorld;
  readonly #epochs = new Map<PartitionId, Term>();
  readonly #calls = new Map<number, Open>();
  readonly #timers = new Set<{ readonly dueMs: number; run(): void }>();
  readonly #ports: CallPorts;
  #count = 0;
  isDead = false;

  constructor(world: CoordinationWorld, id: RouterId) {
    this.#world = world;
    this.id = id;
    for (const group of world.groups.values()) this.#epochs.set(group.partition, group.epoch);
    this.#ports = {
      afterLayout: () => undefined,
      after: (delayMs, run) => {
        const timer = { dueMs: world.nowMs + delayMs, run };
        this.#timers.add(timer);
        return () => void this.#timers.delete(timer);
      },
      send: (to, message) => world.toLeader(id, to, message, this.#epochs.get(to)),
      epochOf: (partition) => this.#epochs.get(partition),
      answer: (number, answer) => this.#answer(number, answer),
      nowMs: () => world.nowMs,
      ageOfNow: () => world.nowMs,
    };
  }

  /** Its unfinished calls. */
  *open(): IterableIterator<Request> {
    for (const { request } of this.#calls.values()) yield request;
  }

  begin(request: Request): void {
    if (this.isDead) return;
    this.#count += 1;
    const number = this.id * 1_000 + this.#count;
    const { change, isWaitEnded } = request;
    const isEnded = change === undefined && isWaitEnded;
    const call = this.#callOf(number, request);
    this.#calls.set(number, { request, call, endedMs: isEnded ? this.#world.nowMs : undefined });
    call.start();
  }

  receive(message: FromLeader): void {
    if (this.isDead) return;
    const { call, partition } = message;
    const open = this.#calls.get(call);
    if (open !== undefined) open.call.receive?.(message);
    else if (message.kind === 'offer') {
      this.#ports.send(partition, { kind: 'withdraw', call, operation: message.operation });
    }
  }

  leadership(partition: PartitionId, epoch: Term): void {
    if (this.isDead || epoch <= (this.#epochs.get(partition) ?? 0)) return;
    this.#epochs.set(partition, epoch);
    for (const { call } of this.#calls.values()) call.newEpoch?.(partition, epoch);
  }

  epochOf(partition: PartitionId): Term | undefined {
    return this.#epochs.get(partition);
  }

  relink(partition: PartitionId): void {
    const epoch = this.#epochs.get(partition);
    if (this.isDead || epoch === undefined) return;
    for (const { call } of this.#calls.values()) {
      call.linkBroken?.(partition);
      call.newEpoch?.(partition, epoch);
    }
  }

  waitEnded(operation: SessionOperation): void {
    this.#end(operation, (call) => call.endWait?.());
  }

  cancel(operation: SessionOperation): void {
    this.#end(operation, (call) => call.cancel?.());
  }

  tick(): void {
    if (this.isDead) return;
    for (const timer of this.#timers)
      if (timer.dueMs <= this.#world.nowMs && this.#timers.delete(timer)) timer.run();
    for (const { call, endedMs } of this.#calls.values()) {
      if (endedMs !== undefined && this.#world.nowMs - endedMs >= graceMs) call.giveUp();
    }
  }

  #end(operation: SessionOperation, end: (call: Call) => void): void {
    for (const open of this.#calls.values()) {
      if (!isSame(open.request.operation, operation)) continue;
      open.endedMs ??= this.#world.nowMs;
      end(open.call);
    }
  }

  #answer(number: number, answer: Answer): void {
    const open = this.#calls.get(number);
    this.#calls.delete(number);
    open?.request.answer(answer);
  }

  #callOf(number: number, request: Request): Call {
    const { operation, partitions, change, query } = request;
    if (change === undefined) {
      return takeCall(this.#ports, number, {
        operation,
        partitions,
        query,
        waits: !request.isWaitEnded,
      });
    }
    const plan = [{ partition: partitions[0] as PartitionId, change, layout: undefined }];
    return new ChangeCall(this.#ports, number, operation, plan, {
      plan: () => plan,
      answer: ([ended]) => {
        const { outcome } = present(ended, 'a change must have a part');
        // The schedules check the result itself, not the answer that a client would get.
        return isFailure(outcome) ? outcome : ({ kind: 'result', result: outcome } as never);
      },
    });
  }
}

function isSame(a: SessionOperation, b: SessionOperation): boolean {
  return a.session === b.session && a.sequence === b.sequence;
}
