/** Deliberate bugs in meshes, links and the placement of replicas. See table.ts. */
import { type Edit, focused, type Mutant, tested } from './table.ts';

const reconciler = 'server/dist/src/node/placement/reconciler.js';
const allocator = 'server/dist/src/node/placement/allocator.js';
const change = 'server/dist/src/core/cluster/membership-change.js';
const placements = 'server/dist/src/core/cluster/placement-table.js';
const clusterMap = 'server/dist/src/core/cluster/cluster-map.js';
const plan = 'server/dist/src/core/cluster/plan-replica-moves.js';
const machines = 'server/dist/src/core/cluster/machines.js';
const initialPlaces = 'server/dist/src/core/cluster/initial-placement.js';
const peerTransport = 'server/dist/src/node/network/peer-transport.js';
const directory = 'server/dist/src/node/network/peer-directory.js';
const eventSources = 'server/dist/src/node/network/event-sources/cluster-event-reader.js';
const answers = 'server/dist/src/node/network/requests/handlers.js';
const group = 'server/dist/src/node/replicas/raft-groups/group.js';
const partitionHost = 'server/dist/src/node/replicas/partition-host.js';
const starter = 'server/dist/src/node/replicas/group-starter.js';
const snapshotSender = 'server/dist/src/node/replicas/snapshots/snapshot-sender.js';
const dispatcher = 'server/dist/src/node/replicas/turn-loop/dispatcher.js';
const restoredState = 'server/dist/src/core/partition/snapshot/restored-state.js';
const droppedSpaces = 'server/dist/src/node/calls/router/dropped-spaces.js';
const exchange = 'server/dist/src/edge/api/exchange.js';
const router = 'server/dist/src/node/calls/router/router.js';
const laneQueue = 'server/dist/src/node/network/connections/lane-queue.js';

function several(name: string, ...edits: readonly Edit[]): Mutant {
  return { world: 'cluster', name, edits };
}

function one(name: string, file: string, find: string, replace: string): Mutant {
  return several(name, { file, find, replace });
}

/** All mutants of this file. */
export const clusterMutants: readonly Mutant[] = [
  tested(
    'server/dist/src/node/replicas/test/levels.test.js',
    one(
      'a node writes at the highest level that it supports',
      clusterMap,
      'return Math.min(this.#now.level, levels.levelMax);',
      'return levels.levelMax;',
    ),
  ),
  one(
    'a replica stores entries that its version cannot read',
    partitionHost,
    'if (isIgnored || ',
    'if (',
  ),
  focused(
    'machines',
    one(
      'the first replicas of a partition share a machine',
      initialPlaces,
      ' || shareMachine(each, initialMember)',
      '',
    ),
  ),
  focused(
    'machines',
    one(
      'in a new cluster, all nodes of a machine vote on the map',
      machines,
      'initialMembers.slice(0, at)',
      '[]',
    ),
  ),
  focused(
    'machines',
    one(
      'a replica moves to a machine that already has one',
      placements,
      'stayingOf(placement).some(isNear)',
      'false',
    ),
  ),
  one(
    'a move removes the old replica before the new one has caught up',
    change,
    'if (!missing.every(isReady))',
    'if (leaving.length > 0 && !leaving.includes(status.id)) return change({ removed: leaving });\n    if (!missing.every(isReady))',
  ),
  focused(
    'moves',
    several(
      'a replica is removed as soon as the map does not list it',
      {
        file: reconciler,
        find: 'return placedAt >= replica.lastChangeIndex;',
        replace: 'return true;',
      },
      // The cluster map accepts reports of leaders whose election is not committed.
      { file: change, find: ' || status.isChangePending', replace: '' },
      {
        file: reconciler,
        find: 'if (!this.#options.host.isConfigurationSettled(group))',
        replace: 'if (false)',
      },
    ),
  ),
  one(
    'a leader reports a change before it is committed',
    change,
    'const index = applied;',
    'const index = configurationIndex;',
  ),
  one('a replica number is reused', placements, 'nextReplica: nextReplica + 1', 'nextReplica'),
  one(
    'a move waits for a lost target',
    plan,
    'return (plan.retarget() ??\n        plan.keep',
    'return (plan.keep',
  ),
  one(
    'replicas stay on nodes that are gone',
    plan,
    "plan.fromNodes('gone') ??\n        plan.count()",
    'plan.count()',
  ),
  one('new nodes do not get the cluster map', change, "place.role !== 'joining' &&", 'false &&'),
  one(
    'a node that has returned counts as away',
    allocator,
    'if (this.#awaySinceMs.delete(id))',
    'if (false)',
  ),
  one(
    'a leader that must leave never transfers its leadership',
    change,
    'if (leaving.includes(status.id)) {',
    'if (leaving.includes(status.id)) return undefined;\n    if (false) {',
  ),
  one(
    'a replica that has left its group is never removed',
    reconciler,
    'else if (this.#isBurial(placement, replica))',
    'else if (false)',
  ),
  one(
    'a joining replica gets the number of its node',
    reconciler,
    'host.replicas.create(group, place.replica)',
    'host.replicas.create(group, place.node)',
  ),
  one('routers are not notified of a broken link', peerTransport, 'router.linkBroken(group);', ';'),
  one(
    'the routers of a disconnected node stay attached',
    peerTransport,
    'for (const detach of this.#peers.get(peer)?.routers.values() ?? [])\n            detach();',
    '',
  ),
  one(
    'a leader stays known after its link broke',
    directory,
    'for (const [group] of groups)\n            this.#leaders.delete(group);',
    '',
  ),
  one(
    'an older leadership replaces a newer one',
    directory,
    'each.epoch > (this.#leaders.get(each.group)?.epoch ?? 0)',
    'each.epoch !== this.#leaders.get(each.group)?.epoch',
  ),
  one(
    'a new link does not announce the leaders',
    peerTransport,
    'routers: new Map() });\n        this.#say(peer, this.#own);',
    'routers: new Map() });',
  ),
  one(
    'answers go to the wrong router',
    peerTransport,
    'this.#routers.get(router)?.deliver(messages);',
    '[...this.#routers.values()].at(-1)?.deliver(messages);',
  ),
  one(
    'messages between leaders on different nodes are lost',
    peerTransport,
    "this.#say(leader.node, { kind: 'between-leaders', partition: to, message });",
    '',
  ),
  one(
    'an event log that is read from another node skips an event',
    eventSources,
    'comparePlaces(placeOf(record), after) > 0',
    'comparePlaces(placeOf(record), after) > 1',
  ),
  one(
    'an event log that is read from another node repeats an event',
    eventSources,
    'comparePlaces(placeOf(record), after) > 0',
    'comparePlaces(placeOf(record), after) > ((this.isAgain = !this.isAgain) ? 0 : -1)',
  ),
  one(
    'a stream silently skips events that another node has compacted',
    answers,
    'outcome: found }',
    "outcome: found.kind === 'compacted' ? readNext(host.stateOfPartition(partition), host.stateOfPartition(partition).eventLog.cutPlace, undefined, [500, bytesMax]) : found }",
  ),
  one(
    'a leader waits for a lost snapshot',
    snapshotSender,
    'group.replica.reportSnapshot(message.to, false);',
    ';',
  ),
  one(
    'a leader answers reads without confirming its leadership',
    group,
    'this.replica.confirm(() => settle(index, revision));',
    'settle(index, revision);',
  ),
  one(
    'a joining node bootstraps its own partitions',
    starter,
    'return this.#initialMembersOf(group).includes(this.#bootstrap.replica);',
    'return true;',
  ),
  // The simulator has its own links.
  tested(
    'server/dist/src/node/network/connections/test/peer-links.test.js',
    one(
      'a full lane drops messages without breaking its link',
      laneQueue,
      "return overflow !== 'break';",
      'return true;',
    ),
  ),
  one(
    "the request to drop a space's tuples is not repeated",
    droppedSpaces,
    'for (const space of asked)',
    'for (const space of [])',
  ),
  one(
    'a resent change of the spaces is made again',
    clusterMap,
    'this.#resultOf(command) ?? this.#change(command)',
    'this.#change(command)',
  ),
  one(
    'lost nodes are not replaced automatically',
    allocator,
    "awayMs >= this.#options.replaceAfterMs ? 'gone' : undefined",
    "false ? 'gone' : undefined",
  ),
  focused(
    'backups',
    one(
      'a node sends outbox messages while others begin the same snapshot of the cluster',
      dispatcher,
      'this.#parts.routers.isHolding = true;',
      '',
    ),
  ),
  focused(
    'backups',
    one(
      'a restored cluster forgets the intents that an outbox message will commit',
      restoredState,
      'this.#spaces.has(intent.space)',
      'false',
    ),
  ),
  several(
    'a stopping node answers waiting calls with "cancelled"',
    {
      file: exchange,
      find: 'if (number === undefined || !router.waits(number))',
      replace: 'if (true)',
    },
    { file: router, find: 'open.ending ??= open.request', replace: 'void open.request' },
  ),
];
