/** Decides whether two nodes accept each other: by their cluster, version, number and data. */

import { DecodeError } from '@tuplet/proto';
import { dataFormat } from '../../../base/format-error.ts';
import type { NodeId } from '../../../base/ids.ts';
import type { Hello, Welcome } from '../../../schema/gen/peer.ts';
import { type LevelRange, levelsText, supports } from '../../../schema/levels.ts';

/** Why a node rejects another. The reason is sent in the trailer `tuplet-refusal`. */
export const rejectionReasons = [
  // Also for another data format.
  'LEVEL',
  'CLUSTER',
  'WRONG_NODE',
  'OWN_NODE',
  'TWICE',
  'OLD_COPY',
  'UNKNOWN_NODE',
  'REMOVED_NODE',
  'NOT_ADMITTED',
  'MALFORMED',
] as const;
/** One of the reasons. */
export type RejectionReason = (typeof rejectionReasons)[number];

/** A rejected hello. The operator must fix something before a retry can succeed. */
export interface Rejection {
  readonly reason: RejectionReason;
  readonly message: string;
}

/** This node's identity, as its peers see it. */
export interface Self extends LevelRange {
  /** Its `dataFormat`. */
  readonly format: number;
  /** The cluster's level. 0: unknown. */
  readonly level: number;
  readonly node: NodeId;
  /** The cluster's id; empty: none yet. */
  readonly cluster: string;
  /** At least 1, and different each time the process starts. */
  readonly life: number;
  /** The address at which other nodes can reach it: `host:port`. Empty: not announced. */
  readonly address: string;
  /** Its `--heartbeat`, in ms. */
  readonly heartbeatMs: number;
}

/** What this node knows about a caller. */
export type Standing = 'known' | 'removed' | 'unknown';

/** How this node checks its callers. */
interface CallerChecks {
  standing(node: NodeId): Standing;
  /**
   * The `life` of a node whose link is up. A restarted node is rejected until the link to its
   * previous process has broken.
   */
  lifeOf(node: NodeId): number | undefined;
  /** Whether the caller's data is at least as new as it was before. */
  isCurrent(hello: Hello): boolean;
}

/** Checks the hello of a caller. Returns undefined if it is accepted. */
export function rejectionOfHello(
  hello: Hello,
  self: Self,
  { standing, lifeOf, isCurrent }: CallerChecks,
): Rejection | undefined {
  const { from, to } = hello;
  const cluster =
    formatRejection(`node ${from}`, hello) ??
    clusterRejection(hello.cluster, self.cluster) ??
    levelRejection(`node ${from}`, hello, self);
  if (cluster !== undefined) return cluster;
  if (to !== self.node) {
    return { reason: 'WRONG_NODE', message: `this is node ${self.node}, not node ${to}` };
  }
  if (from === self.node) {
    return {
      reason: 'OWN_NODE',
      message: `the caller claims to be node ${from}, but this node has that number`,
    };
  }
  const caller = standing(from);
  const life = lifeOf(from);
  if (caller === 'known' && life !== undefined && life !== hello.life) {
    const message = `node ${from} is already connected: two processes claim to be node ${from}, perhaps on a copy of its data`;
    return { reason: 'TWICE', message };
  }
  if (caller === 'known') {
    if (life !== undefined || isCurrent(hello)) return undefined;
    const message = `the data of node ${from} is an older copy, without writes that the node has acknowledged`;
    return { reason: 'OLD_COPY', message };
  }
  if (caller === 'removed') {
    return {
      reason: 'REMOVED_NODE',
      message: `node ${from} was removed from the cluster`,
    };
  }
  return { reason: 'UNKNOWN_NODE', message: `node ${self.node} does not know node ${from}` };
}

/** Checks that the right node has answered. Returns undefined if it has. */
export function rejectionOfWelcome(
  welcome: Welcome,
  meant: NodeId,
  self: Self,
): Rejection | undefined {
  const cluster =
    formatRejection(`node ${welcome.node}`, welcome) ??
    clusterRejection(welcome.cluster, self.cluster) ??
    levelRejection(`node ${welcome.node}`, welcome, self);
  if (cluster !== undefined) return cluster;
  if (welcome.node === meant) return undefined;
  const message = `node ${welcome.node} answers at the address of node ${meant}`;
  return { reason: 'WRONG_NODE', message };
}

/** Converts a decoding error into a rejection. Rethrows any other error. */
export function rejectionOfError(error: unknown): Rejection {
  if (error instanceof DecodeError) return { reason: 'MALFORMED', message: error.message };
  throw error;
}

/** Returns why a node cannot be in the cluster: its version has another data format. */
export function formatRejection(
  name: string,
  { format }: Pick<Hello, 'format'>,
): Rejection | undefined {
  if (format === dataFormat) return undefined;
  const message = `${name} has data format ${format}, expected format ${dataFormat}: run the same version on all nodes`;
  return { reason: 'LEVEL', message };
}

/** Returns why a node cannot be in the cluster: its version does not support the cluster's level. */
export function levelRejection(
  name: string,
  other: LevelRange & { readonly level?: number },
  self: LevelRange & { readonly level: number },
): Rejection | undefined {
  // While the level changes, only one of the two may know the new one.
  for (const level of [self.level, other.level ?? 0]) {
    const unfit = [other, self].find((range) => level !== 0 && !supports(range, level));
    if (unfit === undefined) continue;
    const who = unfit === self ? 'this node' : name;
    const message = `the cluster has level ${level}, but ${who} supports ${levelsText(unfit)}: run a version there that supports level ${level}`;
    return { reason: 'LEVEL', message };
  }
  return undefined;
}

function clusterRejection(theirs: string, ours: string): Rejection | undefined {
  if (theirs === ours || theirs === '' || ours === '') return undefined;
  return {
    reason: 'CLUSTER',
    message: `the nodes belong to different clusters, ${theirs} and ${ours}`,
  };
}
