/** Splits and merges the partitions of a node all the time: between slots, and between the keys of each tag that has one. */
import { randomInt } from 'node:crypto';
import { setTimeout as pause } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import type { Lineage } from '../../src/core/cluster/lineage.ts';
import type { RunningNode } from '../../src/lifecycle/node.ts';
import { RoutedSpace } from '../../src/node/router/routing.ts';
import type { PlanSplit } from '../../src/schema/gen/coordination.ts';
import type { MapCommand } from '../../src/schema/gen/map.ts';

/** The `script` for a ServerProcess that churns. */
export const churningServer: string = fileURLToPath(new URL('churning-server.js', import.meta.url));
/** With this many splits, the next change is a merge. */
const splitsMax = 4;

interface ChurnOptions {
  /** The longest pause between two changes, in ms. */
  readonly pauseMsMax: () => number;
  readonly onBegin?: (kind: string) => void;
  readonly signal?: AbortSignal;
}

/**
 * Runs until the signal. A closed partition keeps its number for ten minutes, so the pauses must be long enough that a test
 * does not use up all numbers.
 */
export async function churn(
  node: RunningNode,
  { pauseMsMax, onBegin, signal }: ChurnOptions,
): Promise<void> {
  while (signal?.aborted !== true) {
    const { lineage, pendingChange } = node.map;
    const isMerge = randomInt(splitsMax) < lineage.splits.length;
    const command = pendingChange
      ? undefined
      : await (isMerge ? merge(lineage) : split(node, lineage));
    if (command !== undefined)
      node.peerTransport.change(
        command,
        ({ kind }) => kind === 'rejected' || onBegin?.(command.kind),
      );
    await pause(randomInt(pauseMsMax()), undefined, { ref: false });
  }
}

export interface Churned extends Pick<RunningNode, 'close'> {
  /** Resolves when the node keeps the layout that it has reached. */
  freeze(): Promise<void>;
}

/** Churns a node in this process, until it is closed. */
export function churned(
  node: RunningNode,
  // A short test gets several changes, and a long one still gets its work done.
  pauseMsMax = (): number => Math.ceil(Math.min(2_000, 4 * 1.3 ** node.map.lineage.layout)),
): Churned {
  const stopping = new AbortController();
  const { signal } = stopping;
  const running = churn(node, { pauseMsMax, signal });
  return {
    freeze: async () => {
      stopping.abort();
      await running;
      const isLed = (partition: number): boolean => node.leaders().has(partition);
      do await pause(5);
      while (node.map.pendingChange !== undefined || !node.map.lineage.groups.every(isLed));
    },
    close: () => {
      stopping.abort();
      return node.close();
    },
  };
}

function merge(lineage: Lineage): MapCommand | undefined {
  const undone = pick(lineage.splits.filter((each) => lineage.canUndo(each)));
  return undone && { kind: 'begin-merge', child: undone.child };
}

async function split(node: RunningNode, lineage: Lineage): Promise<MapCommand | undefined> {
  const { peerTransport } = node;
  const used = node.states().filter(({ tuples }) => tuples.count > 1);
  const bySlots = used.map(({ partition }) => ({ partition, only: undefined }));
  const chosen = pick([...keyedTags(node), ...bySlots]);
  if (chosen === undefined || !lineage.partitions.includes(chosen.partition)) return undefined;
  const { cut } = (await peerTransport.planSplit({ ...chosen, byLoad: false, percent: 50 })) ?? {};
  return cut && { kind: 'begin-split', parent: chosen.partition, cut };
}

/** Each defined tag, with each partition that has some of its keys. */
function keyedTags(node: RunningNode): Pick<PlanSplit, 'partition' | 'only'>[] {
  return node.states().flatMap(({ partition, definitions }) =>
    definitions.all().flatMap(({ space, definition: { tags } }) => {
      const record = node.map.spaceById(space);
      const [tag = null] = tags;
      const holders = record && new RoutedSpace(record, node.map).partitionsOfTag(tag);
      return holders?.includes(partition) ? { partition, only: { space, tag } } : [];
    }),
  );
}

function pick<Item>(items: readonly Item[]): Item | undefined {
  return items.length === 0 ? undefined : items[randomInt(items.length)];
}
