/** Merges the partitions of a tag for a new definition, and spreads tags on a test server. Works on any node. */
import { CompiledCut, keyOf, type Value, valueText } from '@tuplet/proto';
import type { Cancel } from '../../base/environment.ts';
import type { PartitionId } from '../../base/ids.ts';
import { spreadPrefix } from '../../core/cluster/plan-merges.ts';
import type { MapCommand, Split } from '../../schema/gen/map.ts';
import type { Arranged, Arranger } from '../calls/router/definitions/arrange-call.ts';
import { RoutedSpace } from '../calls/router/routing/routing.ts';
import type { Partitions } from '../network/leader-access.ts';
import type { PeerTransport } from '../network/peer-transport.ts';

/** A test server spreads a tag over this many partitions. */
const spreadPartitions = 3;
/** It stops at this many splits, because each partition slows down the calls without a tag. */
const spreadSplitsMax = 48;
/** Each attempt that fails delays the calls of a partition. */
const failuresMax = 8;
/** Pause after a failed attempt, in ms. It is longer than SDKs delay a receipt, which blocks a merge. */
const retryMs = 300;

interface TagArrangerOptions {
  readonly partitions: Pick<Partitions, 'map' | 'onMapChange' | 'checkMap'>;
  readonly peerTransport: Pick<PeerTransport, 'planSplit' | 'change' | 'directory' | 'statusOf'>;
  /** Whether a split or a merge is running. */
  readonly isChanging: () => boolean;
  readonly spreadsKeys: boolean;
  /** Waits in real time, because the clock of a test node can stand still. */
  readonly pause: (ms: number) => Promise<void>;
  /** Receives a log line for each merge that it asks for. */
  readonly onMerge: (message: string) => void;
}

export class TagArranger implements Arranger {
  readonly spreadsKeys: boolean;
  readonly #options: TagArrangerOptions;

  constructor(options: TagArrangerOptions) {
    this.#options = options;
    this.spreadsKeys = options.spreadsKeys;
  }

  async arrange(
    ...[{ record }, tag, wanted, signal]: Parameters<Arranger['arrange']>
  ): Promise<Arranged> {
    const { partitions, peerTransport, pause, onMerge } = this.#options;
    for (let failures = 0; failures < failuresMax;) {
      await this.#settled(signal);
      const space = new RoutedSpace(record, partitions.map);
      const last = wanted === 'spread' ? undefined : lastSplitOf(space, tag, wanted);
      if (wanted === 'spread' ? space.partsOfTag(tag).length >= spreadPartitions : !last)
        return 'done';
      const command: MapCommand | undefined = last
        ? { kind: 'begin-merge', child: space.lineage.firstToUndo(last).child }
        : await this.#nextSplit(space, tag, signal);
      if (command === undefined || signal.aborted) return 'busy';
      if (command.kind === 'begin-merge') {
        if (await this.#isLarge(command.child)) return 'too-large';
        onMerge(
          `merging partition ${command.child}: tag ${valueText(tag)} of space ${record.name} gets a new definition`,
        );
      }
      await new Promise((resolve) => peerTransport.change(command, resolve));
      await this.#settled(signal);
      if (partitions.map.lineage.layout !== space.lineage.layout) continue;
      failures += 1;
      await pause(retryMs);
    }
    return 'busy';
  }

  /** False if the leader of the partition does not answer. */
  #isLarge(partition: PartitionId): Promise<boolean> {
    const { peerTransport } = this.#options;
    const leader = peerTransport.directory.leaderOf(partition);
    return new Promise((resolve) => {
      if (leader === undefined) return resolve(false);
      peerTransport.statusOf(leader.node, (status) => {
        const load = status?.groups.find(({ group }) => group === partition);
        // A leader reports no size before it serves.
        resolve(load?.bytes !== undefined && load.isSmall !== true);
      });
    });
  }

  async #nextSplit(
    space: RoutedSpace,
    tag: Value,
    signal: AbortSignal,
  ): Promise<MapCommand | undefined> {
    const { peerTransport } = this.#options;
    if (space.lineage.splits.length >= spreadSplitsMax) return undefined;
    const parent = space.partitionsOfTag(tag)[0] as PartitionId;
    const request = {
      partition: parent,
      only: { space: space.id, tag },
      byLoad: false,
      percent: 50,
    };
    const { directory } = peerTransport;
    // After a split, it elects its leader again.
    while (directory.leaderOf(parent) === undefined && !signal.aborted)
      await next((run) => directory.onChange(run), signal);
    const { cut } = (await peerTransport.planSplit(request)) ?? {};
    return (
      cut && {
        kind: 'begin-split',
        parent,
        cut,
        requestId: `${spreadPrefix}${space.lineage.layout}`,
      }
    );
  }

  /** Resolves when this node has the newest map, and no split or merge is running. */
  async #settled(signal: AbortSignal): Promise<void> {
    const { partitions, isChanging } = this.#options;
    await new Promise((resolve) => partitions.checkMap(resolve));
    while (isChanging() && !signal.aborted) await next(partitions.onMapChange, signal);
  }
}

/** Resolves at the next event, or at the signal. */
function next(subscribe: (run: () => void) => Cancel, signal: AbortSignal): Promise<void> {
  return new Promise((resolve) => {
    const end = (): void => {
      cancel();
      signal.removeEventListener('abort', end);
      resolve();
    };
    const cancel = subscribe(end);
    signal.addEventListener('abort', end);
  });
}

/** The newest split that keeps a tag from this layout. */
function lastSplitOf(
  { id, lineage }: RoutedSpace,
  tag: Value,
  layout: 'whole' | 'unmoved',
): Split | undefined {
  return lineage.splits.findLast(({ cut }) => {
    const moved = CompiledCut.of(cut).ofTag(id, keyOf(tag));
    return moved !== undefined && (moved.hash > 0 || layout === 'unmoved');
  });
}
