/**
 * One client call as a state machine, without promises. The router stores the number and
 * deadline of each call, and drives it through this interface. 100,000 waiting calls are normal, so
 * each must use little memory.
 */

import type { Template } from '@tuplet/proto';
import type { Cancel } from '../../../../base/environment.ts';
import type { CallId, PartitionId, SpaceId, Term } from '../../../../base/ids.ts';
import type { FromLeader, ToLeader } from '../../../../schema/gen/coordination.ts';
import type { Answer } from './request.ts';

/** Functions of the router that a call uses. */
export interface CallPorts {
  /** Queues a message for a partition's leader. */
  send(to: PartitionId, message: ToLeader): void;
  /** The epoch of the partition's leader. Undefined if this node knows no leader. */
  epochOf(partition: PartitionId): Term | undefined;
  /** Ends call `number` with its answer. Call this once. */
  answer(number: CallId, answer: Answer): void;
  /** Calls `run` when this node's map has a layout, or a newer one. That can be now. */
  afterLayout(layout: number, run: () => void): void;
  /** Calls `run` after a short time. Only for the few calls that need a timer besides their deadline. */
  after(delayMs: number, run: () => void): Cancel;
  /** Monotonic clock in ms. The router reads it once per event. */
  nowMs(): number;
  /** The age of a transaction that begins now. See `id` in tuplet.v1.Transaction. */
  ageOfNow(): number;
  /** A number of 52 bits that no other call in the cluster gets. */
  uniqueId(call: CallId): number;
}

/**
 * A call. After its answer, the router calls none of these methods. A call leaves out the optional
 * methods that it does not need.
 */
export interface Call {
  /** Where the call searches, and for what. Undefined if it never waits. */
  readonly query?: { readonly space: SpaceId; readonly template?: Template };
  /** If it does not wait: its timeout in ms, if that is longer than usual. */
  readonly timeoutMs?: number | undefined;
  /** Sends the first messages. */
  start(): void;
  /** Handles a message from a leader. */
  receive?(message: FromLeader): void;
  /**
   * Y4: a partition has split or merged. Returns true if the call deals with that. Otherwise the router abandons it, and
   * makes a new one from the request.
   */
  moved?(partition: PartitionId, layout: number): boolean;
  /** Whether it still needs an answer of a partition. Only for calls that wait. */
  awaits?(partition: PartitionId): boolean;
  /** A partition has a new leader. Resends requests that are still open there. */
  newEpoch?(partition: PartitionId, epoch: Term): void;
  /**
   * The link to a partition's leader broke, so requests and answers may be lost. The call resends
   * open requests when a leader is known again, even if it is the same one.
   */
  linkBroken?(partition: PartitionId): void;
  /** The wait has timed out, so answer soon. Only for calls that wait. */
  endWait?(): void;
  /**
   * The client cancels the call. Answers "cancelled", or with the result if there already is one.
   * Only for calls that wait.
   */
  cancel?(): void;
  /** The final deadline has passed. Answer now, even if the outcome is unknown. */
  giveUp(): void;
  /**
   * The client has disconnected. The call sends no answer, but can tell leaders to stop working on
   * it.
   */
  abandon?(): void;
}

/**
 * Returns the epoch of the leader to send to, if any. After a rejection by the leader of epoch
 * `rejectedBy`, it must be newer than that leader and the one that was asked. Otherwise the same
 * rejection would return in an endless loop.
 */
export function leadershipAfter(
  present: Term | undefined,
  asked: Term | undefined,
  rejectedBy: Term | undefined,
): Term | undefined {
  if (present === undefined || rejectedBy === undefined) return present;
  return present > Math.max(asked ?? 0, rejectedBy) ? present : undefined;
}
