/** Fills a host's disk with tuples, removes them, and checks that the host accepts writes again. */

import { createHash } from 'node:crypto';
import { encodeTuple } from '@tuplet/proto';
import { assert } from '../src/base/assert.ts';
import type {
  CallId,
  PartitionId,
  RouterId,
  Slot,
  SpaceId,
  Term,
  TupleId,
} from '../src/base/ids.ts';
import type { PartitionHost } from '../src/node/replicas/partition-host.ts';
import type { RouterPort } from '../src/node/replicas/turn-loop/attached-routers.ts';
import type { Change, FromLeader } from '../src/schema/gen/coordination.ts';

/** The space `default`, which the normal workload does not use. */
const space = 1 as SpaceId;
/** Tuples that are written or removed together. */
const atOnce = 32;
const tupleBytes = 2_000;
/** It cannot be compressed. */
const noise = createHash('shake256', { outputLength: tupleBytes }).digest();

/** A router that fills and drains the disk. */
export class DiskFiller implements RouterPort {
  readonly id: RouterId;
  readonly #host: PartitionHost;
  readonly #partitions: readonly PartitionId[];
  readonly #epochs = new Map<PartitionId, Term>();
  readonly #waiting = new Map<CallId, (answer: FromLeader) => void>();
  readonly #kept: { readonly partition: PartitionId; readonly tuple: TupleId }[] = [];
  #calls = 0;

  constructor(host: PartitionHost, id: RouterId, partitions: readonly PartitionId[]) {
    this.#host = host;
    this.id = id;
    this.#partitions = partitions;
    host.dispatcher.attach(this);
  }

  leadership(partition: PartitionId, epoch: Term): void {
    this.#epochs.set(partition, epoch);
  }

  deliver(answers: readonly FromLeader[]): void {
    for (const answer of answers) {
      this.#waiting.get(answer.call)?.(answer);
      this.#waiting.delete(answer.call);
    }
  }

  /** Writes to all partitions until one rejects; resolves with the number of tuples. */
  async fill(): Promise<number> {
    for (;;) {
      const writes = Array.from({ length: atOnce }, (_, each) =>
        this.#write(this.#partitions[each % this.#partitions.length] as PartitionId, tupleBytes),
      );
      if ((await Promise.all(writes)).includes(false)) return this.#kept.length;
    }
  }

  /** Removes all tuples that it has written. */
  async drain(): Promise<void> {
    while (this.#kept.length > 0) {
      const removals = this.#kept.splice(0, atOnce).map(({ partition, tuple }) =>
        this.#mutate(partition, {
          kind: 'cancel',
          space,
          tuple,
          reason: 'drained',
          deletes: true,
        }),
      );
      await Promise.all(removals);
    }
  }

  /** The partitions that reject a small write. */
  async rejecting(): Promise<readonly PartitionId[]> {
    const accepted = await Promise.all(this.#partitions.map((each) => this.#write(each, 1)));
    return this.#partitions.filter((_, at) => accepted[at] === false);
  }

  async #write(partition: PartitionId, bytes: number): Promise<boolean> {
    const slot = partition as number as Slot;
    const tuple = { slot, bytes: encodeTuple([noise.subarray(0, bytes)]), leaseMs: undefined };
    const answer = await this.#mutate(partition, { kind: 'write', space, tuples: [tuple] });
    if (answer.kind !== 'result' || answer.result.kind !== 'written') return false;
    for (const { id } of answer.result.tuples) this.#kept.push({ partition, tuple: id });
    return true;
  }

  #mutate(partition: PartitionId, change: Change): Promise<FromLeader> {
    const epoch = this.#epochs.get(partition);
    assert(epoch !== undefined, 'a leader of the partition is known');
    const call = ++this.#calls;
    return new Promise((resolve) => {
      this.#waiting.set(call, resolve);
      const message = { kind: 'mutate', operation: undefined, epoch, m: 1, change, call } as const;
      this.#host.dispatcher.send(partition, this.id, message);
    });
  }
}
