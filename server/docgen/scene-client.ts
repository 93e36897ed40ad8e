/** The clients of a drawing: protocol K1 to K3. */

import { assert } from '../src/base/assert.ts';
import {
  type PartitionId,
  partitionOf,
  type RouterId,
  type Sequence,
  type SessionId,
} from '../src/base/ids.ts';
import type { Change, FromLeader, Query } from '../src/schema/gen/coordination.ts';
import type { SessionOperation } from '../src/schema/gen/log.ts';
import type { StoredTuple } from '../src/schema/gen/results.ts';
import type { Answer, CoordinationGateway } from './scene-gateway.ts';
import type { CoordinationWorld } from './scene-world.ts';

/** One operation of a client. */
export interface SimOperation {
  /** Its sequence numbers. A take gets a new one each time it starts again (K3). */
  readonly sequences: Sequence[];
  readonly partitions: readonly PartitionId[];
  readonly query: Query;
  readonly change: Change | undefined;
  /** `returning`: a take that does not wait begins again after its tuples have returned. */
  state: 'idle' | 'open' | 'returning' | 'receipting' | 'closed';
  isWaitEnded: boolean;
  gateway: CoordinationGateway | undefined;
  tuple: StoredTuple | undefined;
}

/** Sees what a client sends and gets. */
export interface ClientWatcher {
  began(client: CoordinationClient, operation: SimOperation): void;
  got(client: CoordinationClient, operation: SimOperation, tuple: StoredTuple): void;
}

/** One client with its session. */
export class CoordinationClient {
  readonly id: RouterId;
  readonly session: SessionId;
  readonly operations: SimOperation[];
  /** K3: takes that got no answer, and the partitions that have not confirmed their return. */
  readonly returning: Map<Sequence, Set<PartitionId>> = new Map();
  readonly #world: CoordinationWorld;
  readonly #watcher: ClientWatcher;
  #next = 1 as Sequence;

  constructor(options: {
    readonly id: RouterId;
    readonly session: SessionId;
    readonly operations: SimOperation[];
    readonly world: CoordinationWorld;
    readonly watcher: ClientWatcher;
  }) {
    this.id = options.id;
    this.session = options.session;
    this.operations = options.operations;
    this.#world = options.world;
    this.#watcher = options.watcher;
  }

  /** f: the lowest sequence that is open or not used yet. */
  get lowWatermark(): Sequence {
    const open = this.operations
      .filter(({ state }) => state !== 'closed' && state !== 'returning')
      .flatMap(({ sequences }) => sequences.slice(-1));
    return Math.min(this.#next, ...open, ...this.returning.keys()) as Sequence;
  }

  identity({ sequences }: SimOperation): SessionOperation {
    const sequence = sequences.at(-1) ?? (0 as Sequence);
    return { kind: 'session', session: this.session, sequence, lowWatermark: this.lowWatermark };
  }

  /** K1, K3: sends a change again, or returns a take and begins it again, through any gateway. */
  send(operation: SimOperation, gateway: CoordinationGateway): void {
    const { state, change, sequences } = operation;
    if (state !== 'idle' && state !== 'open') return;
    const isRepeated = state === 'open';
    if (isRepeated && change === undefined) {
      this.#return(operation);
      if (operation.isWaitEnded) {
        operation.state = 'returning';
        return;
      }
    }
    if (!isRepeated || change === undefined) {
      sequences.push(this.#next);
      this.#next = (this.#next + 1) as Sequence;
    }
    this.#begin(operation, gateway);
  }

  #begin(operation: SimOperation, gateway: CoordinationGateway): void {
    operation.state = 'open';
    operation.gateway = gateway;
    this.#watcher.began(this, operation);
    const { partitions, query, change } = operation;
    const identity = this.identity(operation);
    const name = `client ${this.id} op ${identity.sequence}`;
    this.#world.bag.push({
      name: `${name} to gateway ${gateway.id}`,
      run: () => {
        gateway.begin({
          operation: identity,
          partitions,
          query,
          change,
          // Read when the request arrives.
          isWaitEnded: operation.isWaitEnded,
          answer: (answer) => this.#answered(operation, answer),
        });
      },
    });
  }

  #return(operation: SimOperation): void {
    const { sequence } = this.identity(operation);
    this.returning.set(sequence, new Set(operation.partitions));
    this.giveBack();
  }

  /** K3: RETURN, until RECEIVED. */
  giveBack(): void {
    for (const [sequence, partitions] of this.returning)
      for (const partition of partitions)
        this.#world.toLeader(this.id, partition, {
          kind: 'acknowledge',
          canWait: false,
          call: -sequence,
          session: this.session,
          lowWatermark: this.lowWatermark,
          receipts: [],
          returned: [sequence],
        });
  }

  /** K2: RECEIPT, until RECEIVED. */
  acknowledge(operation: SimOperation): void {
    const { tuple } = operation;
    if (operation.state !== 'receipting' || tuple === undefined) return;
    const partition = partitionOf(tuple.id);
    const { sequence } = this.identity(operation);
    this.#world.toLeader(this.id, partition, {
      kind: 'acknowledge',
      canWait: true,
      call: sequence,
      session: this.session,
      lowWatermark: this.lowWatermark,
      receipts: [{ sequence, tuple: tuple.id }],
      returned: [],
    });
  }

  /** RECEIVED, or the end of the session. */
  receive(message: FromLeader): void {
    if (message.kind !== 'done') return;
    if (message.call < 0) {
      this.#returned(-message.call as Sequence, message.partition);
      return;
    }
    const operation = this.operations.find(({ sequences }) => sequences.at(-1) === message.call);
    if (operation?.state === 'receipting') operation.state = 'closed';
  }

  #returned(sequence: Sequence, partition: PartitionId): void {
    const partitions = this.returning.get(sequence);
    partitions?.delete(partition);
    if (partitions?.size !== 0) return;
    this.returning.delete(sequence);
    const operation = this.operations.find(({ sequences }) => sequences.at(-1) === sequence);
    if (operation?.state === 'returning') operation.state = 'idle';
  }

  #answered(operation: SimOperation, answer: Answer): void {
    this.#world.bag.push({
      name: `to client ${this.id}: op ${operation.sequences.at(-1)} ${answer.kind}`,
      run: () => this.#hear(operation, answer),
    });
  }

  #hear(operation: SimOperation, answer: Answer): void {
    if (answer.kind === 'found') {
      const [tuple] = answer.tuples;
      assert(tuple !== undefined, 'a hand-over includes a tuple');
      operation.tuple = tuple;
      operation.state = 'receipting';
      this.#watcher.got(this, operation, tuple);
      this.acknowledge(operation);
      return;
    }
    operation.state = 'closed';
  }
}
