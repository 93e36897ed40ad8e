/** Splits and merges the partitions of a node all the time: between slots, between tags, and between the keys of each tag that has one. */
import { randomInt } from 'node:crypto';
import { setTimeout as pause } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import type { Lineage } from '../../src/core/cluster/lineage.ts';
import type { RunningNode } from '../../src/lifecycle/node.ts';
import { RoutedSpace } from '../../src/node/calls/router/routing/routing.ts';
import type { PlanSplit } from '../../src/schema/gen/coordination.ts';
import type { MapCommand } from '../../src/schema/gen/map.ts';
import { wholeTagsCut } from './cuts.ts';

/** The `script` for a ServerProcess that churns. */
export const churningServer: string = fileURLToPath(new URL('churning-server.js', import.meta.url));
/** With this many splits, the next change is a merge. */
const splitsMax = 4;

/** A node, or a cluster that looks like one. */
type Churning = Pick<RunningNode, 'map' | 'peerTransport' | 'states'>;

interface ChurnOptions {
  /** The longest pause between two changes, in ms, after so many attempts. */
  readonly pauseMsMax: (rounds: number) => number;
  readonly onBegin?: (kind: string) => void;
  readonly signal?: AbortSignal;
  /** While it is true, no change begins. */
  readonly isPaused?: () => boolean;
}

/**
 * Runs until the signal. A closed partition keeps its number for ten minutes, so the pauses must be long enough that a test
 * does not use up all numbers.
 */
export async function churn(
  node: Churning,
  { pauseMsMax, onBegin, signal, isPaused }: ChurnOptions,
): Promise<void> {
  for (let rounds = 0; signal?.aborted !== true; rounds += 1) {
    const command = await nextChange(node);
    if (command !== undefined && !isPaused?.())
      node.peerTransport.change(
        command,
        ({ kind }) => kind === 'rejected' || onBegin?.(command.kind),
      );
    await pause(randomInt(pauseMsMax(rounds)), undefined, { ref: false });
  }
}

/** A random split or merge. Undefined if the chosen one is not possible now. */
async function nextChange(node: Churning): Promise<MapCommand | undefined> {
  const { lineage, pendingChange } = node.map;
  if (pendingChange) return undefined;
  return randomInt(splitsMax) < lineage.splits.length ? merge(lineage) : await split(node, lineage);
}

export interface Churned {
  /** Ends the churn, and closes the server. */
  close(): Promise<void>;
  /** Begins no change until `run` has ended. */
  withoutChurn(run: () => Promise<void>): Promise<void>;
  /** Tries to begin a change now, also during `withoutChurn`. */
  tryChange(): Promise<void>;
}

/** Churns a server in this process. */
export function churned(
  server: Churning & Pick<RunningNode, 'close'>,
  // A short test gets several changes, and a long one still gets its work done.
  pauseMsMax = (rounds: number): number =>
    Math.ceil(Math.min(2_000, rounds / 4 + 4 * 1.3 ** server.map.lineage.layout)),
): Churned {
  const stopping = new AbortController();
  let pauses = 0;
  void churn(server, { pauseMsMax, signal: stopping.signal, isPaused: () => pauses > 0 });
  return {
    withoutChurn: (run) => {
      pauses += 1;
      return run().finally(() => {
        pauses -= 1;
      });
    },
    tryChange: async () => {
      const command = await nextChange(server);
      if (command !== undefined) server.peerTransport.change(command, () => undefined);
    },
    close: () => {
      stopping.abort();
      return server.close();
    },
  };
}

function merge(lineage: Lineage): MapCommand | undefined {
  const undone = pick(lineage.splits.filter((each) => lineage.canUndo(each)));
  return undone && { kind: 'begin-merge', child: undone.child };
}

async function split(node: Churning, lineage: Lineage): Promise<MapCommand | undefined> {
  const { peerTransport } = node;
  const used = node.states().filter(({ tuples }) => tuples.count > 1);
  const bySlots = used.map(({ partition }) => ({ partition, only: undefined }));
  const chosen = pick([...keyedTags(node), ...bySlots]);
  if (chosen === undefined || !lineage.partitions.includes(chosen.partition)) return undefined;
  const state = used.find(({ partition }) => partition === chosen.partition);
  const cut =
    state !== undefined && randomInt(3) === 0
      ? wholeTagsCut(state, randomInt)
      : (await peerTransport.planSplit({ ...chosen, byLoad: false, percent: 50 }))?.cut;
  return cut && { kind: 'begin-split', parent: chosen.partition, cut };
}

/** Each defined tag, with each partition that has some of its keys. */
function keyedTags(node: Churning): Pick<PlanSplit, 'partition' | 'only'>[] {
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
