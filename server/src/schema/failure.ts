/**
 * Creates the errors that callers get from the router. Each reason is a row of `proto/errors.json`,
 * which defines its gRPC code and whether the call definitely had no effect.
 */

import { type ErrorReason, limits, manyMax } from '@tuplet/proto';
import type { PartitionId } from '../base/ids.ts';
import { nameBytesMax, limits as stateLimits } from '../base/limits.ts';
import type { Place } from './gen/log.ts';
import type { Rejection } from './gen/results.ts';
import { describeRejection, type RequestRejection, rejected } from './rejections.ts';

/** Why a call failed. It is the call's answer. */
export interface Failure {
  /** Other answers have a kind. */
  readonly kind?: undefined;
  readonly reason: ErrorReason;
  /**
   * A readable sentence that starts in lower case and contains no data of other clients (semantics
   * 10.6).
   */
  readonly message: string;
  /** Path of the invalid argument, as named in the API. */
  readonly field?: string;
  /** The limit that the request exceeds. */
  readonly limit?: number;
  /** How long to wait before a retry, in ms. Undefined if a retry does not help. */
  readonly retryMs?: number;
  /** With MUST_WAIT: the transaction must wait with this. */
  readonly place?: Place;
  /** The partition that failed. */
  readonly partition?: PartitionId;
  /** The partition that the request names, if this node's map lacks it. A newer map may have it. */
  readonly unknownPartition?: PartitionId;
}

/** Why a leader rejected a message. `message` names the limit. */
interface LeaderRejection extends RequestRejection {
  readonly partition: PartitionId;
}

/** Whether an outcome is a failure. */
export function isFailure(outcome: object): outcome is Failure {
  return 'reason' in outcome;
}

/** Creates the error for an invalid argument at `field`. */
export function invalid(
  reason: ErrorReason,
  field: string,
  message: string,
  limit?: number,
): Failure {
  return limit === undefined ? { reason, field, message } : { reason, field, message, limit };
}

/**
 * The matches do not fit into one answer. Returning only some of them would look like a complete
 * answer.
 */
export function answerTooLarge(keyCount: number): Failure {
  const message = `the tuples of ${keyCount} keys exceed the 3.25 MiB of an answer; get fewer keys in one call`;
  return invalid('REQUEST_TOO_LARGE', 'keys', message, limits.messageBytesMax);
}

/** A read has more matches than the `fitting` ones that its answer can hold. */
export function tooManyMatches(fitting: number): Failure {
  const message = `too many matches: only ${fitting} fit into one answer (limit ${manyMax} tuples or 3.25 MiB); read them page by page, or set a limit of at most ${fitting}`;
  return invalid('REQUEST_TOO_LARGE', 'limit', message, fitting);
}

/** No leader of the partition is known. The call had no effect. */
export function noLeader(partition: PartitionId): Failure {
  return {
    reason: 'NO_LEADER',
    message: `partition ${partition} has no leader at the moment`,
    retryMs: 100,
    partition,
  };
}

/** The space in the argument at `field` does not exist. */
export function noSpace(name: string, field: string): Failure {
  const message = `no space is called ${name.slice(0, nameBytesMax)}`;
  return { reason: 'SPACE_NOT_FOUND', field, message };
}

/** The cluster map could not be read in time, so it is unknown whether the space exists. */
export const noMapLeader: Failure = {
  reason: 'NO_LEADER',
  message: 'cannot look up the space: the cluster map (group 0) has no leader at the moment',
  retryMs: 100,
  partition: 0 as PartitionId,
};

/**
 * It is unknown whether the call had an effect. If the client repeats the same request, it gets the
 * outcome.
 */
export function outcomeUnknown(partition: PartitionId): Failure {
  return {
    reason: 'OUTCOME_UNKNOWN',
    message: `partition ${partition} has not confirmed the operation yet`,
    retryMs: 100,
    partition,
  };
}

/**
 * A leader rejected a message, but an earlier message or a duplicate can still take effect. The
 * error contains the reason and limit of the rejection.
 */
export function inDoubt({ partition, reason, message }: LeaderRejection): Failure {
  const unknown = outcomeUnknown(partition);
  const why = `partition ${partition} rejected the operation (${reason}: ${message})`;
  const told = `${why}, but an earlier message may have succeeded`;
  return { ...unknown, message: told };
}

/** A call to several partitions has failed in one, but may have taken effect in others. */
export function partlyDone({ message }: Failure): Failure {
  return { reason: 'OUTCOME_UNKNOWN', message: `the call has not finished; repeat it: ${message}` };
}

/** A leader rejected the call. It definitely had no effect. */
export function rejectedBy({ partition, reason, message }: LeaderRejection): Failure {
  return { reason, message, partition };
}

/** The session rejected the operation (protocol E1). */
export function stopped(why: Rejection, partition?: PartitionId): Failure {
  switch (why) {
    case 'closed':
      return {
        reason: 'CLOSED_OPERATION',
        message: 'the client has closed this operation',
      };
    case 'busy':
      return {
        reason: 'SESSION_BUSY',
        message: `the sequence number is ${stateLimits.sessionOperationsMax} or more above the lowest one that the session has open`,
      };
    case 'divided':
      return {
        reason: 'OUTCOME_UNKNOWN',
        message:
          'the partition has split since this take got its tuples; return it, and take again',
        ...(partition && { partition }),
      };
    case 'reused':
      return identityReused;
    case 'ended':
    case 'unknown-session':
      return { reason: 'SESSION_EXPIRED', message: 'the session has ended or never existed' };
  }
}

/** The client has used the same sequence number for two different operations. */
export const identityReused: Failure = {
  reason: 'OPERATION_MISMATCH',
  message: 'this sequence number was already used for a different request; use a new one',
};

export const aborted: Failure = { reason: 'CANCELLED', message: 'the client has ended the call' };

export const claimLost: Failure = describeRejection(rejected('claim-ended'));

/** T12: a take from several partitions may have got only some tuples, so the client must return it (K3). */
export const handedInPart: Failure = {
  reason: 'OUTCOME_UNKNOWN',
  message: 'the take may have got some of its tuples; return it, and take again',
  partition: 0 as PartitionId,
};
