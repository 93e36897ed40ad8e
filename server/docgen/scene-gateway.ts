/** The routers of a drawing: they run the real calls. */
import { present } from '../src/base/assert.ts';
import type { PartitionId, RouterId } from '../src/base/ids.ts';
import { takeCall } from '../src/node/calls/router/create-call.ts';
import type { Call, CallPorts } from '../src/node/calls/router/requests/call.ts';
import type { Answer as TakeAnswer } from '../src/node/calls/router/requests/request.ts';
import { ChangeCall } from '../src/node/calls/router/writes/change-call.ts';
import { isFailure } from '../src/schema/failure.ts';
import type { Change, FromLeader, Query } from '../src/schema/gen/coordination.ts';
import type { SessionOperation } from '../src/schema/gen/log.ts';
import type { Result } from '../src/schema/gen/results.ts';
import { type CoordinationWorld, epoch } from './scene-world.ts';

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
}

/** One router. */
export class CoordinationGateway {
  readonly id: RouterId;
  readonly #calls = new Map<number, Open>();
  readonly #ports: CallPorts;
  #count = 0;

  constructor(world: CoordinationWorld, id: RouterId) {
    this.id = id;
    this.#ports = {
      afterLayout: () => undefined,
      // No timer of a call expires in a drawing.
      after: () => () => undefined,
      send: (to, message) => world.toLeader(id, to, message),
      epochOf: () => epoch,
      answer: (number, answer) => this.#answer(number, answer),
      nowMs: () => world.nowMs,
      ageOfNow: () => world.nowMs,
      uniqueId: (call) => call,
    };
  }

  begin(request: Request): void {
    this.#count += 1;
    const number = this.id * 1_000 + this.#count;
    const call = this.#callOf(number, request);
    this.#calls.set(number, { request, call });
    call.start();
  }

  receive(message: FromLeader): void {
    const { call, partition } = message;
    const open = this.#calls.get(call);
    if (open !== undefined) open.call.receive?.(message);
    else if (message.kind === 'offer') {
      this.#ports.send(partition, { kind: 'withdraw', call, operation: message.operation });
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
        // No drawing shows the answer to a write.
        return isFailure(outcome) ? outcome : ({ kind: 'result', result: outcome } as never);
      },
    });
  }
}
