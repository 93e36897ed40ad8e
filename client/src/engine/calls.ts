/** The calls of Exchange, with the properties that the engine needs. */
import type { CallRequestInit } from '@tuplet/proto/contract';

/** The request of each call, by its name in the contract. */
type Requests = { [Call in CallRequestInit as Call['kind']]: Call['value'] };
/** The calls to a space that the SDK uses. */
type SpaceCall = Exclude<keyof Requests, `${string}Session` | 'acknowledge' | 'endCall' | 'settle'>;

/** The request of each call that a program can make. */
export interface OperationRequests extends Pick<Requests, SpaceCall> {
  claim: Requests['take'];
  claimMany: Requests['takeMany'];
}

export type OperationName = keyof OperationRequests;

export interface CallKind {
  /** Name of the call in the contract. */
  readonly name: SpaceCall;
  /**
   * Whether the call changes tuples. It then has a session and a sequence number.
   */
  readonly mutates: boolean;
  /** Whether the call changes anything, so that its outcome can be unknown. */
  readonly acts: boolean;
  /**
   * Whether the call only writes new tuples. A partition remembers the whole result of such a call
   * without a session (semantics 4.16).
   */
  readonly writes: boolean;
  /** Whether the answer contains taken tuples, which the client must acknowledge (K2). */
  readonly handsOver: boolean;
  /** Whether the call claims its tuples. Ending a claim also acknowledges its tuple. */
  readonly claims: boolean;
  /** Whether the request has the field `wait`. */
  readonly canWait: boolean;
}

const reading = {
  mutates: false,
  acts: false,
  writes: false,
  handsOver: false,
  claims: false,
  canWait: false,
};
/** A change that needs no session, because it can be repeated without harm. */
const repeatable = { ...reading, acts: true };
const changing = { ...repeatable, mutates: true };
const taking = { ...changing, handsOver: true, canWait: true };

/** The calls that a program can make. */
export const callKinds: { readonly [Name in OperationName]: CallKind } = {
  write: { name: 'write', ...changing, writes: true },
  writeMany: { name: 'writeMany', ...changing, writes: true },
  writeIfAbsent: { name: 'writeIfAbsent', ...changing, writes: true },
  read: { name: 'read', ...reading, canWait: true },
  readMany: { name: 'readMany', ...reading, canWait: true },
  take: { name: 'take', ...taking },
  takeMany: { name: 'takeMany', ...taking },
  claim: { name: 'take', ...taking, claims: true },
  claimMany: { name: 'takeMany', ...taking, claims: true },
  replace: { name: 'replace', ...changing },
  increment: { name: 'increment', ...changing },
  count: { name: 'count', ...reading },
  renew: { name: 'renew', ...changing },
  cancel: { name: 'cancel', ...changing },
  settleMany: { name: 'settleMany', ...changing },
  watchClaim: { name: 'watchClaim', ...reading, canWait: true },
  changeJobs: { name: 'changeJobs', ...repeatable, canWait: true },
  setSchedule: { name: 'setSchedule', ...repeatable },
  deleteSchedule: { name: 'deleteSchedule', ...repeatable },
  createReader: { name: 'createReader', ...repeatable },
  listReaders: { name: 'listReaders', ...reading },
  removeReader: { name: 'removeReader', ...repeatable },
};
