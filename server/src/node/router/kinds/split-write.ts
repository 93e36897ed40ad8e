/** Writes several tuples, and collects their outcomes from the partitions. */
import { assert } from '../../../base/assert.ts';
import type { CallId, PartitionId, SpaceId, Term } from '../../../base/ids.ts';
import type { FromLeader } from '../../../schema/gen/coordination.ts';
import type { NewTuple, Operation } from '../../../schema/gen/log.ts';
import type { Result, WrittenTuple } from '../../../schema/gen/results.ts';
import type { Call, CallPorts } from '../call.ts';
import { type Failure, identityReused, isFailure, rejectedBy } from '../failure.ts';
import type { PlacedTuple } from '../routing.ts';
import { MutationCall } from './mutation.ts';

/**
 * Writes several tuples. Each partition writes all of its tuples or none. The answer has one
 * outcome per tuple.
 */
export class SplitWriteCall implements Call {
  readonly #ports: CallPorts;
  readonly #number: CallId;
  /** The writes without an outcome. */
  readonly #open: Map<PartitionId, MutationCall> = new Map();
  readonly #outcomes: (WrittenTuple | Failure | undefined)[];

  constructor(
    ports: CallPorts,
    number: CallId,
    options: {
      readonly operation: Operation | undefined;
      readonly space: SpaceId;
      readonly tuples: readonly PlacedTuple[];
    },
  ) {
    this.#ports = ports;
    this.#number = number;
    this.#outcomes = options.tuples.map(() => undefined);
    const { operation, space } = options;
    const parts = new Map<PartitionId, { positions: number[]; tuples: NewTuple[] }>();
    for (const [position, { partition, tuple }] of options.tuples.entries()) {
      const part = parts.get(partition) ?? { positions: [], tuples: [] };
      parts.set(partition, part);
      part.positions.push(position);
      part.tuples.push(tuple);
    }
    for (const [partition, { positions, tuples }] of parts) {
      const change = { kind: 'write', space, tuples } as const;
      const settled = (outcome: Result | Failure): void => {
        this.#open.delete(partition);
        const rejection = outcome.kind === 'unchanged' ? outcome.rejection : undefined;
        this.#settled(positions, rejection ? rejectedBy({ partition, ...rejection }) : outcome);
      };
      const mutation = new MutationCall(ports, number, { partition, operation, change, settled });
      this.#open.set(partition, mutation);
    }
  }

  start(): void {
    for (const mutation of this.#open.values()) mutation.start();
  }

  #settled(positions: readonly number[], outcome: Result | Failure): void {
    // A result of another kind means that the same identity was already used for another operation.
    const missing = isFailure(outcome) ? outcome : identityReused;
    const written = outcome.kind === 'written' ? outcome.tuples : [];
    for (const [at, position] of positions.entries())
      this.#outcomes[position] = written[at] ?? missing;
    if (this.#open.size > 0) return;
    const outcomes = this.#outcomes.filter((outcome) => outcome !== undefined);
    assert(outcomes.length === this.#outcomes.length, 'each tuple must have an outcome');
    this.#ports.answer(this.#number, { kind: 'outcomes', outcomes });
  }

  receive(message: FromLeader): void {
    this.#open.get(message.partition)?.receive(message);
  }
  newEpoch(partition: PartitionId, epoch: Term): void {
    this.#open.get(partition)?.newEpoch(partition, epoch);
  }
  linkBroken(partition: PartitionId): void {
    this.#open.get(partition)?.linkBroken(partition);
  }
  giveUp(): void {
    for (const mutation of this.#open.values()) mutation.giveUp();
  }
}
