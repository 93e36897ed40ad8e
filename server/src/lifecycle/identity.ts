/** Reads and writes `node.json`: the identity of a node that has joined a cluster. */

import type { Disk } from '../base/environment.ts';
import type { NodeId } from '../base/ids.ts';
import { StartError } from '../node/system/start-error.ts';
import { isNodeKey } from '../schema/checks.ts';
import type { JoinResponse } from '../schema/gen/peer.ts';
import { type JsonFile, readJson, writeJson } from './json-file.ts';

export interface InitialMemberKey {
  readonly node: NodeId;
  readonly key: string;
}

export interface NodeIdentity {
  /**
   * The node's random key, 32 lower-case hex digits. It identifies the node until the node gets its
   * number.
   */
  readonly key: string;
  /** The cluster's answer to the join request. Undefined until it arrives. */
  readonly joined?: JoinResponse;
  /**
   * The initial members, if this node collected them. Only they may start as initial members, and
   * only once.
   */
  readonly initialMembers?: readonly InitialMemberKey[];
  /**
   * Whether the node has created its log. If its log is lost later, the node must join again with a
   * new number.
   */
  readonly isBegun: boolean;
  /** The number that the node had before its data was damaged, if it was. */
  readonly replaces?: NodeId;
  /** `host:port` at which a node that began alone accepts other nodes, since `tuplet cluster add`. */
  readonly peerAddress?: string;
  /** Why the cluster has expelled the node, if it has. The folder must not be used again. */
  readonly expelled?: string;
}

const identityFile: JsonFile = { name: 'node.json', what: "node's identity" };

/**
 * Reads the identity. Undefined if the folder has none. Rejects with FormatError, DiskError or
 * StartError.
 */
export async function readNodeIdentity(disk: Disk): Promise<NodeIdentity | undefined> {
  const stored = (await readJson(disk, identityFile)) as NodeIdentity | undefined;
  if (stored === undefined) return undefined;
  if (!isNodeKey(stored.key))
    throw new StartError('DATA_LOST', `${identityFile.name} has no valid node key`);
  return stored;
}

/** Writes the identity atomically. Resolves when it is on disk. */
export function writeNodeIdentity(disk: Disk, identity: NodeIdentity): Promise<void> {
  return writeJson(disk, identityFile, identity);
}
