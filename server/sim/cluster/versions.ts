/** Upgrades the nodes of a cluster one by one, changes its level, and lets nodes go back. */

import type { NodeId } from '../../src/base/ids.ts';
import type { ClusterMap } from '../../src/core/cluster/cluster-map.ts';
import { Entry, EntryKind, type Message } from '../../src/core/raft/message.ts';
import type { MapCommand } from '../../src/schema/gen/map.ts';
import { type LevelRange, levels } from '../../src/schema/levels.ts';
import type { Prng } from '../../test/prng.ts';
import { nextLevel, supportLevelsUpTo } from '../../test/supported-levels.ts';
import type { ClusterNode } from '../partition/cluster-node.ts';
import type { RunRecord } from '../run-record.ts';

const { levelMin } = levels;
/** A level that no version supports. */
const unknownLevel = 99;

/** The level in the map, whatever the node makes of it. */
function levelOf(map: ClusterMap): number {
  return map.state().level;
}

export class Versions {
  readonly #record: RunRecord;
  readonly #random: Prng;
  readonly #nodes: () => readonly ClusterNode[];
  readonly #change: (command: MapCommand, done: () => void) => void;
  readonly #boot: (node: ClusterNode) => void;
  /** The nodes with the new version. */
  readonly #upgraded = new Set<ClusterNode>();
  readonly #isNewest: boolean;
  /** The highest levels of the old and of the new version. */
  readonly #oldLevel: number;
  readonly #newLevel: number;

  constructor(options: {
    readonly record: RunRecord;
    readonly random: Prng;
    readonly all: readonly ClusterNode[];
    /** Whether all nodes support the newest level, and keep it. */
    readonly isNewest: boolean;
    /** The nodes that may run. */
    readonly nodes: () => readonly ClusterNode[];
    /** Changes the cluster map. `done` is called if the change was made. */
    readonly change: (command: MapCommand, done: () => void) => void;
    /** Starts a node. */
    readonly boot: (node: ClusterNode) => void;
  }) {
    this.#record = options.record;
    this.#random = options.random;
    this.#nodes = options.nodes;
    this.#change = options.change;
    this.#boot = options.boot;
    this.#isNewest = options.isNewest;
    // Half of the upgrades end at the newest level.
    const isLast = options.isNewest || this.#random.chance(1, 2);
    this.#newLevel = isLast ? nextLevel : this.#random.between(levelMin + 1, nextLevel);
    this.#oldLevel = this.#random.between(levelMin, this.#newLevel - 1);
    const isNew = this.#random.chance(1, 2) || options.isNewest;
    // The cluster is bootstrapped at this level. Often, all nodes already have the new version.
    supportLevelsUpTo(isNew ? this.#newLevel : this.#oldLevel);
    if (isNew || this.#random.chance(1, 3))
      for (const node of options.all) this.#upgraded.add(node);
  }

  /** The levels that a node supports. */
  of(node: ClusterNode): LevelRange {
    return { levelMin, levelMax: this.#upgraded.has(node) ? this.#newLevel : this.#oldLevel };
  }

  /** Makes a random change, and publishes the versions of all nodes. */
  step(map: ClusterMap): void {
    if (this.#isNewest) return;
    supportLevelsUpTo(this.#newLevel);
    this.publish(map);
    const nodes = this.#nodes().filter((node) => node.host !== undefined);
    const old = nodes.filter((node) => !this.#upgraded.has(node));
    const able = nodes.filter((node) => this.#upgraded.has(node) && this.#canGoBack(node));
    if (levelOf(map) === this.#newLevel && old.length === 0) this.#setLevel(this.#oldLevel);
    else if (able.length > 0 && this.#random.chance(1, 6))
      this.#restart(this.#random.pick(able), false);
    else if (old.length > 0) this.#restart(this.#random.pick(old), true);
    else this.#setLevel(this.#newLevel);
  }

  /** Upgrades nodes that would otherwise lag forever. */
  finish(map: ClusterMap): void {
    this.publish(map);
    const old = this.#nodes().find((node) => node.host !== undefined && !this.#upgraded.has(node));
    if (levelOf(map) === this.#newLevel && old !== undefined) this.#restart(old, true);
  }

  /** Nodes repeat this until the map has it. */
  publish(map: ClusterMap): void {
    for (const node of this.#nodes()) {
      const record = map.node(node.id as NodeId);
      const its = this.of(node);
      if (record === undefined || record.state === 'removed' || node.host === undefined) continue;
      if (record.levelMax === its.levelMax) continue;
      const { id, key: _, state: _state, ...described } = record;
      this.#change({ kind: 'describe-node', node: id, ...described, ...its }, () => undefined);
    }
  }

  /** A message as the version of the receiving node reads it. */
  read(node: ClusterNode, message: Message): Message {
    if (this.#upgraded.has(node)) return message;
    const isNew = ({ kind, payload }: Entry): boolean =>
      kind === EntryKind.normal && payload.length > 0 && payload[1] === this.#newLevel;
    if (!message.entries.some(isNew)) return message;
    this.#record.count('a node could not read an entry');
    const entries = message.entries.map((entry) => {
      if (!isNew(entry)) return entry;
      const payload = entry.payload.slice();
      payload[1] = unknownLevel;
      return new Entry(entry.term, entry.index, entry.kind, payload);
    });
    return Object.assign(Object.create(Object.getPrototypeOf(message)), message, { entries });
  }

  #canGoBack({ host }: ClusterNode): boolean {
    const isLow = this.#nodes().every(
      (each) => each.host === undefined || levelOf(each.host.map.cluster) === this.#oldLevel,
    );
    return isLow && host !== undefined && host.dataLevel <= this.#oldLevel;
  }

  #restart(node: ClusterNode, isNew: boolean): void {
    if (isNew) this.#upgraded.add(node);
    else this.#upgraded.delete(node);
    this.#record.count(isNew ? 'a node was upgraded' : 'a node went back to the old version');
    this.#record.note(`version ${isNew ? 'new' : 'old'} at ${node.id}`);
    node.crash(false);
    this.#boot(node);
  }

  #setLevel(level: number): void {
    this.#change({ kind: 'set-level', level, held: false }, () =>
      this.#record.count(
        level === this.#newLevel ? 'the level was raised' : 'the level was lowered',
      ),
    );
  }
}
