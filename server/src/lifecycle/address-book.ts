import type { NodeId } from '../base/ids.ts';
import type { ClusterMap } from '../core/cluster/cluster-map.ts';
import type { CandidateAddresses } from '../node/network/connections/peer-link.ts';
import type { PeerCandidates } from '../node/network/connections/peer-links.ts';
import type { NodeRecord } from '../schema/gen/map.ts';
import type { NodeStart } from './node-start.ts';

/** The node in another process of this server. */
export interface Sibling {
  /** The key in its data folder. Empty if it has none yet. */
  readonly key: string;
  /** Its number, if its folder has it. */
  readonly node: NodeId | undefined;
  /** `host:port` at which it accepts other nodes now. */
  readonly address: string;
}

/** Returns the sibling that a node of the map is. The map has no keys of initial members. */
export function siblingOf(
  siblings: readonly Sibling[],
  { id, key }: Pick<NodeRecord, 'id' | 'key'>,
): Sibling | undefined {
  return siblings.find((each) => each.node === id || (key !== '' && each.key === key));
}

/** Decides at which addresses to try the other nodes. */
export class AddressBook {
  readonly #map: Pick<ClusterMap, 'bootstrapped' | 'node' | 'nodes'>;
  readonly #start: Pick<NodeStart, 'addresses' | 'isCommanded' | 'seeds'>;
  readonly #siblings: readonly Sibling[];
  /** Addresses of nodes that have connected, but are not in this node's map yet. */
  readonly #met = new Map<NodeId, string>();

  constructor(
    map: Pick<ClusterMap, 'bootstrapped' | 'node' | 'nodes'>,
    start: Pick<NodeStart, 'addresses' | 'isCommanded' | 'seeds'>,
    siblings: readonly Sibling[] = [],
  ) {
    this.#map = map;
    this.#start = start;
    this.#siblings = siblings;
  }

  /** Stores the address of a node that has connected. */
  met(node: NodeId, address: string): void {
    this.#met.set(node, address);
  }

  /**
   * Returns the addresses of each node, in the order in which to try them: from the command line,
   * then from the map. If no other server is `linked`, all may have moved, and each
   * address in `--join` can belong to any of them.
   */
  candidates(linked: ReadonlySet<NodeId>): PeerCandidates {
    const candidates = this.#named();
    for (const [node, address] of this.#met)
      if (this.#map.node(node) === undefined) candidates.set(node, [address]);
      else this.#met.delete(node);
    const isSibling = (id: NodeId): boolean =>
      siblingOf(this.#siblings, this.#map.node(id) ?? { id, key: '' }) !== undefined;
    if ([...linked].every(isSibling))
      for (const [node, named] of candidates)
        if (!isSibling(node)) candidates.set(node, [...named, ...this.#start.seeds]);
    return candidates;
  }

  #named(): Map<NodeId, CandidateAddresses> {
    const { addresses, isCommanded } = this.#start;
    if (!this.#map.bootstrapped)
      return new Map([...addresses].map(([id, address]) => [id, [address]]));
    const candidates = new Map<NodeId, CandidateAddresses>();
    for (const { id, key, state, peerAddress } of this.#map.nodes()) {
      if (state === 'removed') continue;
      const commanded =
        siblingOf(this.#siblings, { id, key })?.address ??
        (isCommanded ? addresses.get(id) : undefined);
      candidates.set(id, commanded === undefined ? [peerAddress] : [commanded, peerAddress]);
    }
    return candidates;
  }
}
