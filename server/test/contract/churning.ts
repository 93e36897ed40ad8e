/** One node whose partitions split and merge all the time, between the keys of each tag that has one. */
import { randomInt } from 'node:crypto';
import { setTimeout as pause } from 'node:timers/promises';
import type { ExecutionContext } from 'ava';
import type { NodeId } from '../../src/base/ids.ts';
import { tickMs } from '../../src/base/limits.ts';
import type { Lineage } from '../../src/core/cluster/lineage.ts';
import { type NodeOptions, type RunningNode, startNode } from '../../src/lifecycle/node.ts';
import { RoutedSpace } from '../../src/node/router/routing.ts';
import type { PlanSplit } from '../../src/schema/gen/coordination.ts';
import type { HandClock } from '../../src/testing.ts';
import type { ContractServer } from './setups.ts';
import { Referee } from './three-nodes.ts';

/** With this many splits, the next change is a merge. */
const splitsMax = 4;
/** After this many real ms without progress, a message counts as lost. */
const standstillMs = 30;

/** See `startServer`. */
export async function startChurning(
  t: ExecutionContext,
  options: NodeOptions,
  hand?: HandClock,
): Promise<ContractServer> {
  const logger = new Referee(t).logger(1 as NodeId, options.logger);
  const node = await startNode({ ...options, logger });
  const stopping = new AbortController();
  void churn(node, stopping.signal);
  if (hand !== undefined) void resend(node, hand, stopping.signal);
  return {
    address: node.address,
    map: node.map,
    peerTransport: node.peerTransport,
    states: () => node.states(),
    dueInMs: () => node.dueInMs(),
    close: () => {
      stopping.abort();
      return node.close();
    },
  };
}

async function churn(node: RunningNode, signal: AbortSignal): Promise<void> {
  while (!signal.aborted) {
    const { lineage, pendingChange } = node.map;
    const isMerge = randomInt(splitsMax) < lineage.splits.length;
    if (pendingChange === undefined) await (isMerge ? merge(node, lineage) : split(node, lineage));
    // A closed partition keeps its number for ten minutes, so a long test must not use up all.
    await pause(randomInt(4 + lineage.layout), undefined, { ref: false });
  }
}

/** Partitions repeat a lost message after a while. So the clock of the test moves a little if one stays unanswered. */
async function resend(node: RunningNode, hand: HandClock, signal: AbortSignal): Promise<void> {
  const openWork = (): string =>
    [node.map.pendingChange?.attempt, ...node.states().map(({ outbox }) => outbox.count || '')]
      .filter(Boolean)
      .join();
  for (let before = ''; !signal.aborted; await pause(standstillMs, undefined, { ref: false })) {
    const open = openWork();
    if (open !== '' && open === before) hand.moveTo(hand.monotonicMs() + tickMs);
    before = open;
  }
}

function merge({ peerTransport }: RunningNode, lineage: Lineage): void {
  const undone = pick(lineage.splits.filter((each) => lineage.canUndo(each)));
  if (undone !== undefined)
    peerTransport.change({ kind: 'begin-merge', child: undone.child }, () => undefined);
}

async function split(node: RunningNode, lineage: Lineage): Promise<void> {
  const { peerTransport } = node;
  const used = node.states().filter(({ tuples }) => tuples.count > 1);
  const bySlots = used.map(({ partition }) => ({ partition, only: undefined }));
  const chosen = pick([...keyedTags(node), ...bySlots]);
  if (chosen === undefined || !lineage.partitions.includes(chosen.partition)) return;
  const { cut } = (await peerTransport.planSplit({ ...chosen, byLoad: false, percent: 50 })) ?? {};
  if (cut !== undefined)
    peerTransport.change({ kind: 'begin-split', parent: chosen.partition, cut }, () => undefined);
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
