/** Snapshots of the whole cluster during the run, each restored and checked. */
import type { LogIndex, PartitionId } from '../../src/base/ids.ts';
import { partitionIds } from '../../src/core/cluster/partition-ids.ts';
import type { PartitionState } from '../../src/core/partition/partition-state.ts';
import { RestoredState } from '../../src/core/partition/snapshot/restored-state.ts';
import { TupleReader } from '../../src/core/partition/snapshot/tuple-reader.ts';
import type { ClusterSnapshot } from '../../src/node/network/requests/snapshot-cluster.ts';
import { withAddresses } from '../../src/node/replicas/snapshots/snapshot-records.ts';
import { FileDamaged, SnapshotDamaged } from '../../src/node/storage/damage.ts';
import { FileStore, FileWriter } from '../../src/node/storage/file-store.ts';
import { MemoryDisk } from '../../src/node/system/memory-disk.ts';
import type { Prng } from '../../test/prng.ts';
import type { Bank } from '../bank/bank.ts';
import type { ClusterNode } from '../partition/cluster-node.ts';
import type { RunRecord } from '../run-record.ts';
import { bankSpace } from '../workload.ts';
import type { MeshCluster } from './mesh-cluster.ts';

/** Answers can be this late when a snapshot begins, in ms. */
const heldMs = 600;

/** For each restored partition, the numbers of its first and last outbox message to each receiver in the snapshot. */
const numbers = new WeakMap<
  PartitionState,
  Record<'first' | 'last', ReadonlyMap<PartitionId, number>>
>();

/** See the top of the file. */
export class Backups {
  readonly random: Prng;
  readonly #cluster: MeshCluster;
  readonly #record: RunRecord;
  readonly #bank: Bank;

  constructor(place: {
    readonly random: Prng;
    readonly cluster: MeshCluster;
    readonly record: RunRecord;
    readonly bank: Bank;
  }) {
    this.random = place.random;
    this.#cluster = place.cluster;
    this.#record = place.record;
    this.#bank = place.bank;
  }

  /** Takes a snapshot through any node, and checks it. */
  begin(): void {
    const node = this.#cluster.pickAlive();
    if (node?.host === undefined) return;
    this.#record.recorder.fault('a snapshot of the cluster', { forMs: heldMs });
    this.#run(node).catch((error: unknown) => this.#record.bug(error));
  }

  async #run(node: ClusterNode): Promise<void> {
    const survey = this.#bank.beginSurvey('backup');
    const snapshots = this.#cluster.meshOf(node)?.snapshotCluster();
    const first = await snapshots?.next();
    const restored = first?.done === false ? await this.#restoredAll(first.value) : undefined;
    if (restored !== undefined) this.#check(restored, survey);
    // Some clients stop without a word.
    if (this.random.chance(3, 4)) await snapshots?.return(undefined as never);
  }

  /** Undefined if a node has restarted, for example. */
  async #restoredAll(
    snapshot: ClusterSnapshot,
  ): Promise<ReadonlyMap<PartitionId, PartitionState> | undefined> {
    const restored = new Map<PartitionId, PartitionState>();
    for (const partition of partitionIds(snapshot.nodes.length)) {
      if (snapshot.nodes[partition - 1] === 0) continue;
      const state = await this.#restored(snapshot, partition);
      if (state === undefined) return undefined;
      restored.set(partition, state);
    }
    // A real node serves no backup before it has the map.
    return restored.size === 0 ? undefined : restored;
  }

  async #restored(
    { snapshot, nodes }: ClusterSnapshot,
    partition: PartitionId,
  ): Promise<PartitionState | undefined> {
    const host = this.#cluster.nodes.find(({ id }) => id === nodes[partition - 1])?.host;
    const chunks = await host?.stateOf(partition, snapshot);
    if (chunks === undefined || typeof chunks === 'string') return undefined;
    const spaces = new Set(host?.map.cluster.spaces().map(({ id }) => id));
    const files = await FileStore.open(new MemoryDisk());
    const storage = { files, snapshots: { withReserve: <T>(write: () => Promise<T>) => write() } };
    const restoring = new RestoredState(spaces, {}, (address) => files.read(address));
    // A restore drops the requests of waits and adds their ends, so its outboxes do not show what the snapshot has.
    const first = new Map<PartitionId, number>();
    const last = new Map<PartitionId, number>();
    const outbox = new TupleReader({
      begun: (header) => {
        for (const { partition: to, number } of header.outbox.numbers().sent) last.set(to, number);
      },
      tuple: () => undefined,
      outboxMessage: ({ to, outboxMessage }) =>
        first.set(to, first.get(to) ?? outboxMessage.number),
    });
    try {
      for await (const chunk of withAddresses(chunks, new FileWriter(files, partition), storage)) {
        restoring.add(chunk);
        outbox.add(chunk);
      }
    } catch (error) {
      // ReadGroup ends the snapshot of the cluster then, and the backup begins again.
      if (error instanceof FileDamaged || error instanceof SnapshotDamaged) return undefined;
      throw error;
    }
    const state = restoring.finish();
    numbers.set(state, { first, last });
    return state;
  }

  readonly #hasMerged = (partition: PartitionId): boolean =>
    this.#cluster.nodes.some(({ host }) => host?.map.cluster.lineage.mergeOf(partition));

  #check(
    restored: ReadonlyMap<PartitionId, PartitionState>,
    survey: ReturnType<Bank['beginSurvey']>,
  ): void {
    if ([...restored.values()].some(({ intents }) => intents.count > 0))
      this.#record.count('a snapshot of the cluster had an intent');
    checkOutboxMessages(restored, this.#hasMerged, (message) =>
      this.#record.say('backups', message),
    );
    if (deliverAll(restored) > 0)
      this.#record.count('a snapshot of the cluster had results on their way');
    this.#record.count('a snapshot of the cluster was checked');
    // A node that has just restarted may not know the space yet.
    const ids = this.#cluster.nodes.map(({ host }) => host?.map.cluster.space(bankSpace.name)?.id);
    const id = ids.find((each) => each !== undefined);
    // The restored cluster would abort the intents that are left (T5).
    if (id !== undefined) survey(restored.values(), id);
  }
}

/** Every outbox message that one partition has sent is either in its outbox or was received. */
function checkOutboxMessages(
  spaces: ReadonlyMap<PartitionId, PartitionState>,
  hasMerged: (partition: PartitionId) => boolean,
  say: (message: string) => void,
): void {
  for (const [from, sender] of spaces) {
    // The numbers of a child begin here.
    const skipped = sender.family.birth?.counter ?? 0;
    for (const [to, state] of spaces) {
      // M5: the sender may have taken messages back.
      if (hasMerged(to)) continue;
      const last = numbers.get(sender)?.last.get(to) ?? skipped;
      const first = numbers.get(sender)?.first.get(to) ?? last + 1;
      const received = Math.max(skipped, state.outbox.receivedFrom(from));
      if (received < first - 1 || received > last)
        say(
          `${to} has outbox messages up to ${received} of ${from}, which has sent ${last} (left: ${first})`,
        );
    }
  }
}

/**
 * Delivers the outboxes, as the restored cluster would do. Returns the number of outbox messages.
 */
function deliverAll(spaces: ReadonlyMap<PartitionId, PartitionState>): number {
  let count = 0;
  // A child comes after its parent, so it also gets what that one forwards.
  const bornIn = ({ family }: PartitionState): number => family.birth?.layout ?? 0;
  for (const [to, state] of [...spaces].sort(([, one], [, other]) => bornIn(one) - bornIn(other))) {
    for (const [from, { outbox }] of spaces) {
      const outboxMessages = outbox.to(to);
      if (outboxMessages.length === 0 || state.family.closing !== undefined) continue;
      const { level, timestampMs, appliedIndex } = state;
      const command = { kind: 'deliver', from, outboxMessages } as const;
      state.apply((appliedIndex + 1) as LogIndex, { level, timestampMs, command });
      count += outboxMessages.length;
    }
  }
  return count;
}
