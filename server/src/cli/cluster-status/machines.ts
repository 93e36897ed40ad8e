/** Groups the nodes of a cluster by machine, and finds those that an operator has named. */
import type { ClusterDescription, ClusterNode } from '@tuplet/client/admin';

/** One node, or all nodes of a machine that has several. */
export interface Unit {
  /** The name of the node or the machine. */
  readonly name: string;
  readonly nodes: readonly [ClusterNode, ...ClusterNode[]];
}

type Nodes = Pick<ClusterDescription, 'nodes'>;

export function presentNodes({ nodes }: Nodes): readonly ClusterNode[] {
  return nodes.filter(({ state }) => state !== 'removed');
}

export function numbersOf({ nodes }: Unit): readonly number[] {
  return nodes.map(({ node }) => node);
}

/** Groups nodes by machine. A node that names no machine counts as one of its own. */
export function byMachine(nodes: readonly ClusterNode[]): readonly Unit[] {
  const units = new Map<string | number, Unit>();
  for (const node of nodes) {
    const key = node.machine || node.node;
    const known = units.get(key)?.nodes;
    units.set(key, known ? { name: node.machine, nodes: [...known, node] } : unitOf(node));
  }
  return [...units.values()];
}

export function unitOf(node: ClusterNode): Unit {
  return { name: node.name, nodes: [node] };
}

/** Joins those of `some` that make up a whole machine. The others stay single nodes. */
export function unitsOf(cluster: Nodes, some: readonly ClusterNode[]): readonly Unit[] {
  const others = presentNodes(cluster).filter((node) => !some.includes(node));
  return byMachine(some).flatMap((unit) =>
    others.some(({ machine }) => machine === unit.nodes[0].machine) ? unit.nodes.map(unitOf) : unit,
  );
}

/** Such as `node-2` or `machine db-1`. */
export function titleOf({ name, nodes }: Unit): string {
  return nodes.length > 1 ? `machine ${name}` : name;
}

/** Such as `machine db-1, node-7`. */
export function namesOf(cluster: Nodes, some: readonly ClusterNode[]): string {
  return unitsOf(cluster, some).map(titleOf).join(', ');
}

/** What names a unit in a command: its name, or the number of a node that is named like a machine. */
export function argumentOf(cluster: Nodes, { name, nodes }: Unit): string {
  const isTaken = presentNodes(cluster).some(
    (each) => each.machine === name && !nodes.some(({ node }) => node === each.node),
  );
  return isTaken ? String(nodes[0].node) : name;
}

/**
 * Finds a machine by its name, or else a node by its name or number. A number is never a machine, so
 * every node can be named. Throws if nothing matches.
 */
export function unitCalled(cluster: Nodes, text: string): Unit {
  const present = presentNodes(cluster);
  const numbered = cluster.nodes.find(({ node }) => String(node) === text);
  const machineAmong = (nodes: readonly ClusterNode[]): Unit | undefined =>
    byMachine(nodes.filter(({ machine }) => machine === text && text !== '' && !numbered))[0];
  const nodeAmong = (nodes: readonly ClusterNode[]): Unit | undefined =>
    nodes
      .filter(({ name }) => name === text)
      .map(unitOf)
      .at(-1);
  // Removed ones come last, so that a repeated `remove` succeeds.
  const found =
    machineAmong(present) ??
    nodeAmong(present) ??
    (numbered && unitOf(numbered)) ??
    machineAmong(cluster.nodes) ??
    nodeAmong(cluster.nodes);
  if (found !== undefined) return found;
  const names = byMachine(present).map(({ name }) => name);
  throw new Error(`no node with the name or number ${text}: choose one of ${names.join(', ')}`);
}
