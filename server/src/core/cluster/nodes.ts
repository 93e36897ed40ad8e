/**
 * The nodes in the cluster map: which names and changes of state are valid, and when a node is cut
 * off or has lost quorum.
 */

import { isNodeAddress } from '../../base/address.ts';
import { assert } from '../../base/assert.ts';
import type { NodeId } from '../../base/ids.ts';
import { nodeIdMax, nodesMax, nodeTextBytesMax } from '../../base/limits.ts';
import type { MapProblem } from '../../schema/gen/coordination.ts';
import type {
  AddNodeCommand,
  DescribeNodeCommand,
  MapCommand,
  NodeDescription,
  NodeRecord,
  SetNodeCommand,
} from '../../schema/gen/map.ts';
import { countMachines } from './machines.ts';

const namePattern = /^[A-Za-z0-9][A-Za-z0-9._-]*$/;
const nameForm = 'begin with a letter or digit and contain only letters, digits, ".", "_" and "-"';

/**
 * Returns what is wrong with a node's description, or undefined. Does not compare it with other
 * nodes.
 */
export function nodeProblem(node: NodeDescription): MapProblem | undefined {
  const { name, zone, machine, peerAddress, clientAddress } = node;
  const texts = { name, zone, machine, peerAddress, clientAddress };
  for (const [field, text = ''] of Object.entries(texts)) {
    if (text.length <= nodeTextBytesMax) continue;
    const message = `must have at most ${nodeTextBytesMax} characters, got ${text.length}`;
    return { reason: 'NODE_DESCRIPTION', field: `node.${field}`, message, limit: nodeTextBytesMax };
  }
  if (!namePattern.test(name)) return unfit('name', nameForm);
  if (zone !== '' && !namePattern.test(zone)) return unfit('zone', nameForm);
  if (machine !== undefined && !namePattern.test(machine)) return unfit('machine', nameForm);
  if (!isNodeAddress(peerAddress)) return unfit('peer_address', 'be host:port');
  if (clientAddress !== '' && !isNodeAddress(clientAddress))
    return unfit('client_address', 'be host:port');
  return undefined;
}

function unfit(field: string, form: string): MapProblem {
  const message = `the ${field.replace('_', ' ')} of a node must ${form}`;
  return { reason: 'NODE_DESCRIPTION', field: `node.${field}`, message };
}

/** Whether a text is a valid name for a node, a machine or a zone. */
export function isNodeName(name: string): boolean {
  return name.length <= nodeTextBytesMax && namePattern.test(name);
}

/**
 * Whether fewer than half of the members' machines are reachable. This node is then probably cut
 * off, and the others are not lost.
 */
export function isCutOff(nodes: readonly NodeRecord[], reachable: ReadonlySet<NodeId>): boolean {
  const members = nodes.filter(({ state }) => state === 'member');
  return countMachines(members.filter(({ id }) => reachable.has(id))) * 2 < countMachines(members);
}

/**
 * Whether a node has lost quorum: this node and the reachable ones are neither on most machines nor
 * a majority of the voters of group 0. The voters are checked too, because a single node that adds a
 * second one and loses it still has all data. Unreachable nodes that are draining do not count.
 */
export function hasLostQuorum(
  nodes: readonly Pick<NodeRecord, 'id' | 'state' | 'machine'>[],
  voters: readonly NodeId[],
  reachable: ReadonlySet<NodeId>,
): boolean {
  if (voters.filter((id) => reachable.has(id)).length * 2 > voters.length) return false;
  const counted = nodes.filter(
    ({ id, state }) => state === 'member' || (state === 'draining' && reachable.has(id)),
  );
  const reached = [...reachable].map((id) => nodes.find((node) => node.id === id) ?? { id });
  return countMachines(reached) * 2 <= countMachines(counted);
}

/** Returns an error if no node can have this number. */
export function numberProblem(node: number): MapProblem | undefined {
  return node >= 1 && node <= nodeIdMax ? undefined : noNode(node);
}

/**
 * Returns an error if an operator wants to declare a reachable node lost. It would become a member
 * again at once.
 */
export function reachableProblem(
  command: MapCommand,
  reachable: ReadonlySet<NodeId>,
): MapProblem | undefined {
  if (command.kind !== 'set-node' || command.state !== 'gone') return undefined;
  if (!reachable.has(command.node)) return undefined;
  const message = `node ${command.node} is reachable: drain it instead, or stop it first`;
  return { reason: 'NODE_REACHABLE', field: 'node', message };
}

/** The highest level that all nodes support. Lost nodes do not count. */
export function commonLevel(nodes: readonly Pick<NodeRecord, 'state' | 'levelMax'>[]): number {
  return Math.min(...nodes.filter(isPresent).map(({ levelMax }) => levelMax));
}

/** Whether a node is neither lost nor removed. */
export function isPresent({ state }: Pick<NodeRecord, 'state'>): boolean {
  return state === 'member' || state === 'draining';
}

/** The changed node, or why it cannot be changed. */
export type NodeOutcome = NodeRecord | MapProblem;

/** The cluster's nodes. Removed nodes stay in the list until a new node needs their room. */
export class Nodes {
  // Invariant: sorted by id.
  readonly #byId = new Map<NodeId, NodeRecord>();

  constructor(nodes: readonly NodeRecord[] = []) {
    for (const node of nodes) this.put(node);
  }

  /** All nodes, sorted by id. */
  all(): readonly NodeRecord[] {
    return [...this.#byId.values()];
  }

  get(id: NodeId): NodeRecord | undefined {
    return this.#byId.get(id);
  }

  /** The highest number that a node has got. Numbers are never reused. */
  get lastId(): number {
    return Math.max(0, ...this.#byId.keys());
  }

  /** Whether a node was removed, even if the list no longer has it. */
  wasRemoved(id: NodeId): boolean {
    const node = this.#byId.get(id);
    if (node !== undefined) return node.state === 'removed';
    // Until the list was full, only the numbers between those of initial members are missing.
    return this.lastId > nodesMax && id < this.lastId;
  }

  put(node: NodeRecord): void {
    assert(this.#byId.has(node.id) || node.id > this.lastId, 'node numbers must increase');
    this.#byId.set(node.id, node);
  }

  /**
   * Adds a joining node. A repeated request returns the same node. `placed`: the nodes that still have
   * a replica of the map.
   */
  add(command: AddNodeCommand, placed: readonly NodeId[]): NodeOutcome {
    const { key, zone, machine, peerAddress, clientAddress, levelMin, levelMax } = command;
    const known = this.all().find((node) => node.key === key);
    if (known?.state === 'removed') return removedProblem(known);
    if (known !== undefined) return known;
    const old = command.replaces === undefined ? undefined : this.#living(command.replaces);
    if (old !== undefined && 'reason' in old) return old;
    const { name } = old ?? command;
    const problem = this.#nameProblem(name, old?.id);
    if (problem !== undefined) return problem;
    const id = (this.lastId + 1) as NodeId;
    if (this.#byId.size >= nodesMax) {
      const former = this.all().find(
        (node) => node.state === 'removed' && !placed.includes(node.id),
      );
      if (former === undefined)
        return exhausted(`the cluster has ${nodesMax} nodes, which is the limit: first remove one`);
      this.#byId.delete(former.id);
    }
    if (old !== undefined) {
      const suffix = `.damaged-${old.id}`;
      this.put({
        ...old,
        state: 'gone',
        name: name.slice(0, nodeTextBytesMax - suffix.length) + suffix,
      });
    }
    const node: NodeRecord = {
      id,
      key,
      state: 'member',
      name,
      zone,
      peerAddress,
      clientAddress,
      levelMin,
      levelMax,
      machine,
    };
    this.put(node);
    return node;
  }

  /** Stores what a node has published about itself. */
  describe({ node: id, kind: _, ...description }: DescribeNodeCommand): NodeOutcome {
    const node = this.#living(id);
    if ('reason' in node) return node;
    const problem = this.#nameProblem(description.name, id);
    if (problem !== undefined) return problem;
    const described = { ...node, ...description };
    this.put(described);
    return described;
  }

  /** Changes a node's state. The caller must check that a node to remove is empty. */
  set({ node: id, state, from }: SetNodeCommand): NodeOutcome {
    const known = this.#byId.get(id);
    // The client repeats a request whose answer was lost.
    if (known?.state === state) return known;
    const node = this.#living(id);
    if ('reason' in node) return node;
    if (from !== undefined && node.state !== from) {
      const message = `node ${id} is no longer ${from}: it is ${node.state}`;
      return { reason: 'MOVE_STALE', field: 'node', message };
    }
    const changed = { ...node, state };
    this.put(changed);
    return changed;
  }

  #living(id: NodeId): NodeOutcome {
    const node = this.#byId.get(id);
    if (node === undefined) return noNode(id);
    return node.state === 'removed' ? removedProblem(node) : node;
  }

  #nameProblem(name: string, self: NodeId | undefined): MapProblem | undefined {
    const other = this.all().find((node) => node.name === name && node.state !== 'removed');
    if (other === undefined || other.id === self) return undefined;
    const message = `node ${other.id} already has the name ${name}: start this node with another --name, or remove node ${other.id} first if it is lost`;
    return { reason: 'NODE_NAME_TAKEN', field: 'node.name', message };
  }
}

function exhausted(message: string): MapProblem {
  return { reason: 'NODES_EXHAUSTED', field: '', message, limit: nodesMax };
}

function noNode(id: number): MapProblem {
  return { reason: 'NODE_NOT_FOUND', field: 'node', message: `there is no node ${id}` };
}

function removedProblem({ id, name }: NodeRecord): MapProblem {
  const message = `node ${id} (${name}) was removed from the cluster`;
  return { reason: 'NODE_REMOVED', field: 'node', message };
}
