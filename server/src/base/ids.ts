/**
 * Types for ids and other numbers, so that the compiler reports mixed-up arguments. All are safe
 * integers. Ids of tuples and sessions contain their partition and are never reused.
 */

import { type Brand, idBase, partitionOfId, partitionOfRevision } from '@tuplet/proto';
import { assert } from './assert.ts';
import type { Random } from './environment.ts';

/** A server process of a cluster, from 1. Never reused. */
export type NodeId = Brand<number, 'NodeId'>;
/** A Raft group. 0 is the cluster map, the others are partitions. */
export type GroupId = Brand<number, 'GroupId'>;
/** A partition, 1 to 256. */
export type PartitionId = GroupId & { readonly __partition: true };
/** Number of a leadership, from 1 (Ongaro 2014 §3.3). The protocol calls it epoch. */
export type Term = Brand<number, 'Term'>;
/**
 * Position in the log of a group, from 1. 0 is the position before the first entry. Revisions have this type too, but
 * count commands (protocol Y5).
 */
export type LogIndex = Brand<number, 'LogIndex'>;
/**
 * Milliseconds since 1970 on a partition's own clock, which only advances with its log (semantics
 * 4.24).
 */
export type TimestampMs = Brand<number, 'TimestampMs'>;
/** One of 4,096 hash values (semantics 6.1). */
export type Slot = Brand<number, 'Slot'>;
/** A space, from 1. Never reused. */
export type SpaceId = Brand<number, 'SpaceId'>;
/** Stands for a space that is not known, or for none. */
export const noSpace = 0 as SpaceId;
/** A tuple. See `idIn`. A newer tuple of a partition has a higher id. */
export type TupleId = Brand<number, 'TupleId'>;
/** A session. See `idIn`. */
export type SessionId = Brand<number, 'SessionId'>;
/** Sequence number of an operation in a session, from 1. */
export type Sequence = Brand<number, 'Sequence'>;
/** Identifies a router. After a restart of the process it has a new id. */
export type RouterId = number;
/** Number that a router gives to a call. Unique in this router. */
export type CallId = number;

const partitionNumbers = 256;
/** Counters stay below this, so that ids and revisions fit into 52 bits. */
export const countersMax: number = 2 ** 44 - 2 ** 37;
/** Until its commit, a tuple that a transaction has added has an id above this counter, so that it is the newest. */
export const addedCounter: number = countersMax - 2 ** 20;

/** Returns an id or a revision that a partition assigns. The counter comes first, so that merges keep their order. */
export function idIn(partition: PartitionId, counter: number): number {
  assert(counter > 0, 'a counter must be at least 1');
  assert(counter < countersMax, 'the partition has no ids left');
  return idBase + counter * partitionNumbers + partition;
}

/** Returns the counter in an id. Negative for a number below all ids. */
export function counterOf(id: number): number {
  return Math.floor((id - idBase - 1) / partitionNumbers);
}

/** Like `counterOf`. A plain revision is its own counter. */
export function counterOfRevision(revision: LogIndex): number {
  return revision > idBase ? counterOf(revision) : revision;
}

/** Returns the home of a session, or the partition that has written a tuple. */
export function partitionOf(id: TupleId | SessionId): PartitionId {
  return partitionOfId(id) as PartitionId;
}

/** Returns the partition in which a tuple has got this revision. A split can have moved it since. */
export function originOf(key: {
  readonly tuple: TupleId;
  readonly revision: LogIndex;
}): PartitionId {
  return partitionOfRevision(key.tuple, key.revision) as PartitionId;
}

/**
 * Returns two different ids for the two parts of a node that send calls to leaders. They are above 0,
 * differ from those of all other nodes, and change at each start.
 */
export function routerIds(random: Random, node: NodeId): readonly [RouterId, RouterId] {
  const life = 1 + (random.uint32() >>> 11);
  // These ids are small integers, which waiters store without boxing.
  if (node < 256) return [life * 512 + node, life * 512 + 256 + node];
  const id = node * 2 ** 23 + life * 2;
  return [id, id + 1];
}

/** Returns a random id with 32 hex digits, for a cluster or as the key of a node. */
export function randomId(random: Random): string {
  let id = '';
  for (let word = 0; word < 4; word += 1) id += random.uint32().toString(16).padStart(8, '0');
  return id;
}

/** Identifies a call among those of all routers. */
export function callKey(router: RouterId, call: CallId): string {
  return `${router}/${call}`;
}

/** The program id of a node's own sessions (semantics 4.23, 4.34). Other programs have higher ids. */
export const nodeProgram = 1;
