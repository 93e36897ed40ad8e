/**
 * The calls of Exchange, with their field numbers in Call and Reply (`tuplet/v1/space.proto`) and
 * the properties that the engine needs.
 */

export interface CallKind {
  /** Name of the call in the contract. */
  readonly name: string;
  /** The field number in Call. */
  readonly request: number;
  /** The field number in Reply. */
  readonly reply: number;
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
  /** Field number of the maximum wait. 0 if the call never waits. */
  readonly waitField: number;
}

function reading(name: string, request: number, waitField: number): CallKind {
  const info = { mutates: false, acts: false, writes: false, handsOver: false, claims: false };
  return { name, request, reply: request + 1, ...info, waitField };
}

/** A change that needs no session, because it can be repeated without harm. */
function repeatable(name: string, request: number, waitField = 0): CallKind {
  return { ...reading(name, request, waitField), acts: true };
}

function changing(name: string, request: number, writes = false): CallKind {
  const info = { mutates: true, acts: true, writes, handsOver: false, claims: false };
  return { name, request, reply: request + 1, ...info, waitField: 0 };
}

function taking(name: string, request: number, waitField: number, claims: boolean): CallKind {
  const info = { mutates: true, acts: true, writes: false, handsOver: true, claims };
  return { name, request, reply: request + 1, ...info, waitField };
}

/** The calls that a program can make. */
export const callKinds: { readonly [Name in OperationName]: CallKind } = {
  write: changing('write', 2, true),
  writeMany: changing('write_many', 3, true),
  writeIfAbsent: changing('write_if_absent', 4, true),
  read: reading('read', 5, 3),
  readMany: reading('read_many', 6, 5),
  take: taking('take', 7, 4, false),
  takeMany: taking('take_many', 8, 6, false),
  claim: taking('take', 7, 4, true),
  claimMany: taking('take_many', 8, 6, true),
  replace: changing('replace', 11),
  increment: changing('increment', 12),
  count: reading('count', 13, 0),
  renew: changing('renew', 14),
  cancel: changing('cancel', 15),
  settleMany: changing('settle_many', 21),
  watchClaim: reading('watch_claim', 22, 3),
  changeJobs: repeatable('change_jobs', 23, 7),
  setSchedule: repeatable('set_schedule', 25),
  deleteSchedule: repeatable('delete_schedule', 26),
  createReader: repeatable('create_reader', 27),
  listReaders: reading('list_readers', 28, 0),
  removeReader: repeatable('remove_reader', 29),
};

export type OperationName =
  | 'write'
  | 'writeMany'
  | 'writeIfAbsent'
  | 'read'
  | 'readMany'
  | 'take'
  | 'takeMany'
  | 'claim'
  | 'claimMany'
  | 'replace'
  | 'increment'
  | 'count'
  | 'renew'
  | 'cancel'
  | 'settleMany'
  | 'watchClaim'
  | 'changeJobs'
  | 'setSchedule'
  | 'deleteSchedule'
  | 'createReader'
  | 'listReaders'
  | 'removeReader';

/** The calls that the engine itself makes, with their field numbers in Call. */
export const controlCalls = {
  acknowledge: 9,
  openSession: 16,
  keepSession: 17,
  closeSession: 18,
  endCall: 19,
} as const;

/** The field of Reply for errors. In all other replies it is the request's field number plus 1. */
export const errorReply = 2;
