/**
 * Strict serializability (Adya 1999): a reader comes after the writer of its version and before that of the next one,
 * and each call comes after those that ended before it began. These constraints must have no cycle.
 */
import { type Entry, hasVersions, type Version } from './books.ts';

/** An entry, or a point in time. */
type Node = Entry | number;

function nameOf({ tag, key, version }: Version): string {
  return `${tag} ${key} v${version}`;
}

function textOf({ name, beganAt, endedAt, reads, writes }: Entry): string {
  const wrote = writes.length === 0 ? '' : ` and wrote ${writes.map(nameOf)}`;
  return `${name} ${beganAt}-${endedAt} read ${reads.slice(0, 4).map(nameOf)}${wrote}`;
}

/** Returns why these entries, which have all taken effect, fit no order. Undefined if they do. */
export function anomalyOf(entries: readonly Entry[]): string | undefined {
  const writers = new Map<string, Entry>();
  for (const entry of entries)
    for (const name of entry.writes.filter(hasVersions).map(nameOf)) {
      const other = writers.get(name);
      if (other !== undefined) return `an update is lost: ${textOf(other)}; ${textOf(entry)}`;
      writers.set(name, entry);
    }
  const graph = graphOfTimes(entries);
  for (const entry of entries)
    for (const read of entry.reads.filter(hasVersions)) {
      const writer = writers.get(nameOf(read));
      if (writer === undefined && read.version > 0) return `no commit wrote what ${textOf(entry)}`;
      graph.order(writer, entry);
      graph.order(entry, writers.get(nameOf({ ...read, version: read.version + 1 })));
    }
  const cycle = graph.cycle().filter((node) => typeof node !== 'number');
  return cycle.length === 0
    ? undefined
    : `each comes before the next: ${cycle.map(textOf).join('; ')}`;
}

function graphOfTimes(entries: readonly Entry[]): Graph {
  const graph = new Graph();
  const times = new Set(entries.flatMap(({ beganAt, endedAt }) => [beganAt, endedAt]));
  const sorted = [...times].sort((a, b) => a - b);
  for (const [at, time] of sorted.entries()) graph.order(sorted[at - 1], time);
  for (const entry of entries) {
    graph.order(entry.beganAt, entry);
    graph.order(entry, entry.endedAt);
  }
  return graph;
}

class Graph {
  readonly #before = new Map<Node, Set<Node>>();
  readonly #after = new Map<Node, Set<Node>>();

  order(first: Node | undefined, second: Node | undefined): void {
    if (first === undefined || second === undefined || first === second) return;
    this.#before.set(second, (this.#before.get(second) ?? new Set()).add(first));
    this.#after.set(first, (this.#after.get(first) ?? new Set()).add(second));
  }

  /** Empty if there is none. Removes the nodes that can come first (Kahn 1962), and walks back through the rest. */
  cycle(): readonly Node[] {
    const before = this.#before;
    const free = [...this.#after.keys()].filter((node) => !before.has(node));
    for (const node of free)
      for (const next of this.#after.get(node) ?? []) {
        before.get(next)?.delete(node);
        if (before.get(next)?.size === 0 && before.delete(next)) free.push(next);
      }
    const path = new Set<Node>();
    let [node] = before.keys();
    for (; node !== undefined && !path.has(node); [node] = before.get(node) ?? []) path.add(node);
    return node === undefined ? [] : [...path].slice([...path].indexOf(node)).reverse();
  }
}
